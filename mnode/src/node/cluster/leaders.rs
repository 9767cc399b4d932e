//! BALANCE VGROUP LEADER: the statement, and the leader's task that carries it out.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::{StreamExt, stream};
use model::cold::ColdCollect as _;
use model::{Code, DatabaseId, DnodeId, Error, Result, VgroupId};
use tokio::time::{Instant, sleep};
use tracing::warn;

use super::leader_plan::balance_leaders;
use super::plan::Layout;
use super::view::View;
use super::wait::Progress;
use super::{CALLS_AT_ONCE, POLL, bounded, report};
use crate::node::Inner;
use crate::state::{ChangeId, ClusterCommand, Command, LeaderBalance};

/// How long a balance waits for elections, as after a restart. It then leaves out the vgroups without a leader.
const ELECTION_WAIT_MAX: Duration = Duration::from_secs(30);
/// A failed transfer pauses the vgroup's writes, so it is not repeated without end.
const ATTEMPTS_MAX: u32 = 3;
const RETRY_PAUSE: Duration = Duration::from_secs(1);

pub(super) async fn run(inner: &Inner) {
    let mut changes = inner.notices.changes();
    loop {
        changes.mark_unchanged();
        let Some(balance) = inner.read(|state| state.leader_balance().cloned()) else {
            let _ = changes.changed().await;
            continue;
        };
        if let Err(error) = inner.carry_out_balance(&balance).await {
            warn!(%error, "giving up balancing the leaders");
            inner.notices.statement_failed(balance.id, error);
        }
        while let Err(error) =
            inner.submit_cluster(ClusterCommand::FinishLeaderBalance { id: balance.id }).await
        {
            report("cannot finish balancing the leaders", &error);
            sleep(RETRY_PAUSE).await;
        }
    }
}

impl Inner {
    pub(super) async fn balance_leaders(
        &self,
        change: Option<ChangeId>,
        vgroup: Option<VgroupId>,
        database: Option<String>,
    ) -> Result<()> {
        let command = Command::Cluster(ClusterCommand::BalanceLeaders { vgroup, database });
        let term = self.lead()?;
        self.once(change, Box::pin(self.submit_command(change, command))).await?;
        let Some(id) = self.read(|state| state.leader_balance().map(|balance| balance.id)) else {
            return Ok(());
        };
        self.wait_until(|view| match view.state.leader_balance() {
            Some(balance) if balance.id == id => Progress::Running,
            _ => Progress::Done,
        })
        .await?;
        // Only the leader that finished it knows whether it failed.
        self.check_term(term)?;
        self.notices.take_error(id).map_or(Ok(()), Err)
    }

    async fn carry_out_balance(&self, balance: &LeaderBalance) -> Result<()> {
        let (began, mut attempts) = (Instant::now(), 0);
        loop {
            let Scope { databases, candidates, electable } = self.view(|view| Scope::of(view, balance));
            let leaders = self.leaders(databases.keys().copied().collect()).await;
            if electable.iter().any(|vgroup| !leaders.contains_key(vgroup))
                && began.elapsed() < ELECTION_WAIT_MAX
            {
                sleep(POLL).await;
                continue;
            }
            attempts += 1;
            match self.transfer_leaders(balance_leaders(&leaders, &candidates, &databases)).await {
                Err(_) if attempts < ATTEMPTS_MAX => sleep(RETRY_PAUSE).await,
                outcome => return outcome,
            }
        }
    }

    async fn transfer_leaders(&self, transfers: BTreeMap<VgroupId, DnodeId>) -> Result<()> {
        let transfer = |(vgroup, to): (VgroupId, DnodeId)| async move {
            let transferred = bounded(self.vnodes.transfer_leader(vgroup, to)).await;
            transferred.map_err(|error| {
                // Not the vnode's own code: NotLeader would be taken for a change of the mnode's leader.
                let text = format!(
                    "cannot transfer the leader: vgroup={vgroup} dnode={to} cause={}",
                    error.message()
                );
                Error::text(Code::InvalidVgroup, text).hint("check SHOW VNODES, then run the statement again")
            })
        };
        let results: Vec<_> =
            stream::iter(transfers).map(transfer).buffer_unordered(CALLS_AT_ONCE).collect().await;
        results.into_iter().collect()
    }

    /// The leaders of those `vgroups` that have one.
    pub(super) async fn leaders(&self, vgroups: Vec<VgroupId>) -> BTreeMap<VgroupId, DnodeId> {
        let leader = async |vgroup: VgroupId| {
            let leader = bounded(async { Ok(self.vnodes.leader(vgroup).await) }).await;
            Some((vgroup, leader.ok()??))
        };
        let leaders: Vec<_> =
            stream::iter(vgroups).map(leader).buffer_unordered(CALLS_AT_ONCE).collect().await;
        leaders.into_iter().flatten().cold_collect()
    }
}

/// The vgroups of a balance. Empty if its database was dropped.
struct Scope {
    /// The database of each vgroup whose leader counts.
    databases: BTreeMap<VgroupId, DatabaseId>,
    /// The possible leaders of those that may change.
    candidates: Layout,
    /// The replicated ones with a quorum online, which have a leader or are about to elect one.
    electable: Vec<VgroupId>,
}

impl Scope {
    fn of(view: &View<'_>, balance: &LeaderBalance) -> Self {
        let state = view.state;
        let databases = state.catalog().databases().map(|database| &database.info);
        let named = databases.filter(|info| balance.database.as_ref().is_none_or(|name| *name == info.name));
        let databases: BTreeMap<_, _> =
            named.flat_map(|info| info.vgroups.iter().map(|vgroup| (*vgroup, info.id))).cold_collect();
        let available: Vec<DnodeId> = view.available().filter(|id| view.may_lead(*id)).collect();
        let may_change =
            |v: &&VgroupId| balance.vgroup.is_none_or(|only| only == **v) && state.move_of(**v).is_none();
        let candidates = databases.keys().filter(may_change).map(|&vgroup| {
            (vgroup, state.replicas(vgroup).iter().copied().filter(|id| available.contains(id)).collect())
        });
        let is_electable = |v: &VgroupId| state.replicas(*v).len() > 1 && view.has_quorum(state.replicas(*v));
        let electable = databases.keys().copied().filter(is_electable).collect();
        let candidates = candidates.cold_collect();
        Self { databases, candidates, electable }
    }
}
