//! DROP DNODE: checks that the cluster can do without the dnode, marks it as leaving, and waits until it is drained.
//! KILL TRANSACTION cancels that.

use std::collections::{BTreeMap, BTreeSet};

use futures::{StreamExt, stream};
use model::cold::ColdCollect as _;
use model::{Code, DnodeId, Error, Result, VgroupId};

use super::plan::Planner;
use super::register::normalize;
use super::server_databases::is_managed;
use super::statements::require_mnode_quorum;
use super::view::View;
use super::wait::Progress;
use super::{CALLS_AT_ONCE, bounded};
use crate::node::Inner;
use crate::node::machine::Outcome;
use crate::spec::DnodeRef;
use crate::state::{ChangeId, ClusterCommand, Command, Placement, unknown_dnode};

/// A drop stores no transaction id, so it has this one plus the dnode's. It fits an INT, and no intent or move gets this far.
const TRANSACTION_BASE: u64 = 2_000_000_000;

/// The id of a pending DROP DNODE in SHOW TRANSACTIONS.
pub(in crate::node) fn drop_transaction(dnode: DnodeId) -> u64 {
    TRANSACTION_BASE + u64::from(dnode.0)
}

impl Inner {
    pub(super) async fn drop_dnode(
        &self,
        change: Option<ChangeId>,
        which: &DnodeRef,
        force: bool,
        allow_data_loss: bool,
    ) -> Result<()> {
        let begin = async {
            let dnode = self.view(|view| resolve(view, which, force || allow_data_loss))?;
            self.begin_drain(change, dnode, allow_data_loss).await
        };
        self.once(change, Box::pin(begin)).await?;
        let Ok(dnode) = self.view(|view| resolve(view, which, true)) else { return Ok(()) };
        self.lower_server_databases().await?;
        self.await_drained(dnode).await?;
        if self.read(|state| state.dnode(dnode).is_err()) {
            return Ok(());
        }
        // Not retryable, or a client would start the drop again.
        Err(Error::with(Code::InvalidPlacement, format_args!("the drop of dnode={dnode} was cancelled"))
            .hint("the dnode remains a member of the cluster"))
    }

    pub(super) async fn kill_transaction(&self, change: Option<ChangeId>, id: u64) -> Result<()> {
        let begin = async {
            let leaving = self.view(|view| view.leaving());
            let Some(dnode) = leaving.into_iter().find(|dnode| drop_transaction(*dnode) == id) else {
                let detail = format!("KILL TRANSACTION cancels only a pending DROP DNODE: transaction={id}");
                return Err(Error::with(Code::NotSupported, detail).hint(
                    "SHOW TRANSACTIONS shows which are killable; REDISTRIBUTE VGROUP redirects a move, and other work ends by itself",
                ));
            };
            self.submit_as(change, Command::Cluster(ClusterCommand::CancelDrain { dnode })).await
        };
        self.once(change, Box::pin(begin)).await.map(drop)
    }

    async fn begin_drain(
        &self,
        change: Option<ChangeId>,
        dnode: DnodeId,
        allow_data_loss: bool,
    ) -> Result<Outcome> {
        let lost = self.lost_with(dnode).await;
        if !lost.is_empty() && !allow_data_loss {
            let names: Vec<String> = lost.iter().map(ToString::to_string).collect();
            let detail = format!("dnode={dnode} holds the only replica of these unavailable vgroups:");
            return Err(Error::with(Code::InvalidPlacement, detail).naming(names.iter().map(String::as_str)).hint(
                format!(
                    "bring the dnode back; or make sure that its process is stopped for good, and replace them with \
                     empty vgroups and lose their data: DROP DNODE {dnode} UNSAFE"
                ),
            ));
        }
        let (command, successor) = self.view(|view| plan(view, dnode, &lost))?;
        // A dropped node stops receiving the log, so it cannot be the one that waits for the end.
        if let Some(successor) = successor
            && self.read(|state| state.mnodes() == [dnode])
        {
            self.create_mnode(None, successor).await?;
        }
        self.step_down_if(dnode).await?;
        self.submit_as(change, command).await
    }

    async fn await_drained(&self, dnode: DnodeId) -> Result<()> {
        self.wait_until(|view| {
            if !view.leaving().contains(&dnode) {
                return Progress::Done;
            }
            // A lost vgroup has no move, and stays on the dnode until its replacement is ready.
            let vgroups = hosted(view, dnode).map(|(vgroup, _)| vgroup);
            match (Progress::of_vgroups(view, vgroups), self.mnode_progress(view, dnode)) {
                (blocked @ Progress::Blocked(_), _) | (_, blocked @ Progress::Blocked(_)) => blocked,
                _ => Progress::Running,
            }
        })
        .await
    }

    /// The vgroups that do not serve, and whose data no other dnode has.
    pub(super) async fn lost_with(&self, dnode: DnodeId) -> BTreeSet<VgroupId> {
        let (is_online, suspects) = self.view(|view| {
            let suspects = hosted(view, dnode).filter(|(vgroup, placement)| {
                let target = placement.target.as_deref().unwrap_or_default();
                // During a move, the only voter may be on either side.
                let may_be_alone = view.state.replicas(*vgroup).len() == 1 || target.len() == 1;
                let others_online =
                    placement.replicas.iter().chain(target).all(|id| *id == dnode || view.is_online(*id));
                let is_source = view.state.replicas(*vgroup) == [dnode] && placement.target.is_none();
                !placement.creating
                    && !view.state.is_being_replaced(*vgroup)
                    && (is_source || (may_be_alone && others_online))
            });
            let suspects = suspects.map(|(vgroup, placement)| (vgroup, placement.target.is_some()));
            (view.is_online(dnode), suspects.collect::<Vec<_>>())
        });
        let is_lost = async |(vgroup, is_moving): (VgroupId, bool)| {
            let may_serve = is_online || is_moving;
            (!may_serve || bounded(self.vnodes.ready(vgroup)).await.is_err()).then_some(vgroup)
        };
        let lost: Vec<_> =
            stream::iter(suspects).map(is_lost).buffer_unordered(CALLS_AT_ONCE).collect().await;
        lost.into_iter().flatten().cold_collect()
    }
}

fn resolve(view: &View<'_>, which: &DnodeRef, force: bool) -> Result<DnodeId> {
    view.state.require_cluster()?;
    let id = match which {
        DnodeRef::Id(id) => view.state.dnode(*id)?.id,
        DnodeRef::Endpoint(endpoint) => {
            view.state.dnode_at(&normalize(endpoint)?).ok_or_else(|| unknown_dnode(endpoint))?.id
        }
    };
    if !force {
        let hint = format!(
            "start it; or make sure that its process is stopped for good, and run DROP DNODE {id} FORCE"
        );
        view.require_online(&[id]).map_err(|error| error.hint(hint))?;
    }
    Ok(id)
}

pub(super) fn hosted(view: &View<'_>, dnode: DnodeId) -> impl Iterator<Item = (VgroupId, Placement)> {
    view.state.placements().into_iter().filter(move |(vgroup, placement)| {
        placement.is_hosted_on(dnode) || view.state.planned_replicas(*vgroup).contains(&dnode)
    })
}

/// The command that starts the drain, and the dnode that takes over the mnode role.
fn plan(view: &View<'_>, dnode: DnodeId, lost: &BTreeSet<VgroupId>) -> Result<(Command, Option<DnodeId>)> {
    let others: Vec<DnodeId> = view.available().filter(|id| *id != dnode).collect();
    let mut planner = Planner::new(others.iter().copied(), &view.layout());
    let mut leaving = view.leaving();
    leaving.insert(dnode);
    let mut replacements = BTreeMap::new();
    for (vgroup, placement) in hosted(view, dnode) {
        let (database, replica) = (&placement.database.name, placement.database.options.replica);
        let no_spare = || {
            let detail = format!(
                "no online dnode can take the replica: dnode={dnode} vgroup={vgroup} database={database} replica={replica}"
            );
            Error::with(Code::NotEnoughDnodes, detail).hint(if replica > 1 && !lost.is_empty() {
                "add a dnode with --join first, or keep this one and give up only its lost vgroups with DROP VGROUP id UNSAFE"
            } else if replica > 1 {
                "add a dnode with --join first, or run ALTER DATABASE .. REPLICA 1; to rebuild a dead dnode, start an empty one at its address"
            } else {
                "add a dnode with --join first"
            })
        };
        if lost.contains(&vgroup) {
            let host = planner.place(1).and_then(|hosts| hosts.first().copied());
            replacements.insert(vgroup, host.ok_or_else(no_spare)?);
            continue;
        }
        let replicas = view.state.replicas(vgroup);
        if replicas.len() > 1 && !view.has_quorum(replicas) && placement.target.is_none() {
            let detail = format!("vgroup={vgroup} has no quorum, so its replicas cannot change");
            return Err(Error::with(Code::DnodeOffline, detail)
                .hint(format!("start one of its offline dnodes, or drop database {database}")));
        }
        let planned = view.state.planned_replicas(vgroup);
        let fewest = if is_managed(&placement.database) { 1 } else { replica };
        let target = planner.repair(planned, replica.into(), &leaving);
        target.or_else(|| planner.repair(planned, fewest.into(), &leaving)).ok_or_else(no_spare)?;
    }
    let mnodes = view.state.mnodes();
    let successor = others.into_iter().find(|id| mnodes.contains(&dnode) && !mnodes.contains(id));
    let command = Command::Cluster(ClusterCommand::DrainDnode { dnode, successor, lost: replacements });
    view.state.check(&command)?;
    require_mnode_quorum(view, dnode, successor)?;
    Ok((command, successor))
}
