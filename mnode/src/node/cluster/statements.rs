//! The statements that change mnodes, placement and leaders.

use futures::future::BoxFuture;
use model::{Code, DnodeId, Error, Result, VgroupId};

use super::register::normalize;
use super::view::View;
use super::wait::Progress;
use crate::node::machine::Outcome;
use crate::node::{GROUP, Inner, Mnode};
use crate::spec::ClusterChange;
use crate::state::{ChangeId, ClusterCommand, Command, IntentKind, MnodeState};

impl Mnode {
    /// Runs a cluster statement for the superuser `by`, and returns when it is done. Once a change is in the log, it
    /// survives the caller and a crash.
    ///
    /// # Errors
    /// [`Code::NotLeader`], [`Code::NoPrivilege`], or the reason for the refusal. If an offline dnode blocks the work or it
    /// takes too long, the error says that it continues.
    #[inline(never)]
    pub fn change_cluster<'a>(&'a self, by: &'a str, change: ClusterChange) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let (inner, id) = (&self.inner, self.change);
            inner.read_barrier().await?;
            inner.read(|state| state.require_super(by))?;
            match change {
                ClusterChange::CreateDnode { endpoint } => {
                    let command = ClusterCommand::Register { known: None, endpoint: normalize(&endpoint)? };
                    self.submit(Command::Cluster(command)).await.map(drop)
                }
                ClusterChange::DropDnode { dnode, force, allow_data_loss } => {
                    inner.drop_dnode(id, &dnode, force, allow_data_loss).await
                }
                ClusterChange::CreateMnode(dnode) => inner.create_mnode(id, dnode).await,
                ClusterChange::DropMnode(dnode) => inner.drop_mnode(id, dnode).await,
                ClusterChange::Redistribute { vgroup, dnodes } => {
                    inner.redistribute(id, vgroup, dnodes).await
                }
                ClusterChange::BalanceVgroups => inner.balance_vgroups(id).await,
                ClusterChange::BalanceLeaders { vgroup, database } => {
                    inner.balance_leaders(id, vgroup, database).await
                }
                ClusterChange::SplitVgroup(vgroup) => inner.split(id, vgroup).await,
                ClusterChange::DropVgroup(vgroup) => inner.drop_vgroup(id, vgroup).await,
                ClusterChange::KillTransaction(transaction) => inner.kill_transaction(id, transaction).await,
                ClusterChange::FinalizeUpgrade => inner.finalize_upgrade().await,
            }
        })
    }
}

impl Inner {
    pub(super) async fn create_mnode(&self, change: Option<ChangeId>, dnode: DnodeId) -> Result<()> {
        let command = Command::Cluster(ClusterCommand::AddMnodes { dnodes: vec![dnode] });
        let begin = async {
            self.view(|view| view.state.check(&command).and_then(|()| view.require_online(&[dnode])))?;
            self.submit_as(change, command).await
        };
        match self.once(change, Box::pin(begin)).await {
            // A script that replaces an mnode cannot know whether the leader was faster.
            Err(error) if error.code() == Code::MnodeExists && self.is_replacement(dnode) => {}
            outcome => drop(outcome?),
        }
        self.wait_until(|view| self.mnode_progress(view, dnode)).await
    }

    async fn drop_mnode(&self, change: Option<ChangeId>, dnode: DnodeId) -> Result<()> {
        let command = Command::Cluster(ClusterCommand::DropMnode { dnode });
        let begin = async {
            self.view(|view| {
                view.state.check(&command).and_then(|()| require_mnode_quorum(view, dnode, None))
            })?;
            self.submit_as(change, command).await
        };
        self.once(change, Box::pin(begin)).await?;
        self.wait_until(|view| self.mnode_progress(view, dnode)).await
    }

    /// Whether the Raft membership of `dnode` matches the state.
    pub(super) fn mnode_progress(&self, view: &View<'_>, dnode: DnodeId) -> Progress {
        let mnodes = view.state.mnodes();
        let voters = self.group.status().borrow().voters.clone();
        if voters.contains(&dnode) == mnodes.contains(&dnode) {
            return Progress::Done;
        }
        let awaits_successor = voters.contains(&dnode) && view.is_online(dnode);
        let is_needed = |id: &DnodeId| {
            *id == dnode || !view.has_quorum(&mnodes) || (awaits_successor && !voters.contains(id))
        };
        let missing = mnodes.iter().copied().filter(is_needed).find(|id| !view.is_online(*id));
        missing.map_or(Progress::Running, Progress::offline)
    }

    /// Hands over the mnode's leadership if `dnode` has it, and returns the error that sends the caller to the new leader.
    pub(super) async fn step_down_if(&self, dnode: DnodeId) -> Result<()> {
        if self.group.status().borrow().leader != Some(dnode) {
            return Ok(());
        }
        self.group.transfer_leader(None).await?;
        Err(Error::not_leader(GROUP, self.group.status().borrow().leader))
    }

    async fn redistribute(
        &self,
        change: Option<ChangeId>,
        vgroup: VgroupId,
        dnodes: Vec<DnodeId>,
    ) -> Result<()> {
        if !(1..=3).contains(&dnodes.len()) {
            return Err(Error::of(Code::RedistributeDnodes));
        }
        let command =
            Command::Cluster(ClusterCommand::PlanMoves { targets: [(vgroup, dnodes.clone())].into() });
        let begin = self.submit_when_free(change, || {
            self.view(|view| {
                view.state.check(&command)?;
                view.require_online(&dnodes)?;
                let replicas = view.state.replicas(vgroup);
                let can_move = view.has_quorum(replicas) || view.state.move_of(vgroup).is_some();
                if can_move { Ok(()) } else { view.require_online(replicas) }
            })?;
            Ok(command.clone())
        });
        self.once(change, Box::pin(begin)).await?;
        self.wait_until(|view| Progress::of_vgroups(view, [vgroup])).await?;
        self.read(|state| {
            state.catalog().vgroup_database(vgroup)?;
            if state.replicas(vgroup).iter().all(|id| dnodes.contains(id)) {
                return Ok(());
            }
            Err(Error::with(
                Code::InvalidPlacement,
                format_args!("a later statement redirected vgroup={vgroup}"),
            ))
        })
    }

    async fn balance_vgroups(&self, change: Option<ChangeId>) -> Result<()> {
        let targets = self.view(|view| {
            let placements = view.state.placements();
            let mut movable = view.layout();
            movable.retain(|vgroup, replicas| {
                // A vgroup that fails this check is being created, split or repaired.
                let stay = ClusterCommand::PlanMoves { targets: [(*vgroup, replicas.clone())].into() };
                view.state.check(&Command::Cluster(stay)).is_ok()
                    && view.has_quorum(replicas)
                    && placements.get(vgroup).is_some_and(|placement| view.has_quorum(&placement.replicas))
            });
            view.planner().balance(movable)
        });
        let begin = async {
            if targets.is_empty() {
                return Ok(Outcome::default());
            }
            self.submit_as(change, Command::Cluster(ClusterCommand::PlanMoves { targets })).await
        };
        self.once(change, Box::pin(begin)).await?;
        // The plan counts earlier moves as done, so the cluster is balanced only after those too.
        let vgroups: Vec<VgroupId> = self.read(|state| state.moves().map(|(vgroup, _)| vgroup).collect());
        self.wait_until(|view| Progress::of_vgroups(view, vgroups.iter().copied())).await
    }

    async fn split(&self, change: Option<ChangeId>, vgroup: VgroupId) -> Result<()> {
        let database =
            self.read(|state| state.catalog().vgroup_database(vgroup).map(|d| d.info.name.clone()));
        let begin = async {
            let database = database.clone()?;
            // The parent takes no writes from its seal until the children serve, so every replica should be there.
            self.view(|view| view.require_online(view.state.replicas(vgroup)))?;
            self.submit_on(change, &database, Command::Cluster(ClusterCommand::Split { vgroup })).await
        };
        let is_splitting = |state: &MnodeState| {
            state
                .intents()
                .any(|i| matches!(i.kind, IntentKind::SplitVgroup { parent, .. } if parent == vgroup))
        };
        match self.statement(change, Box::pin(begin)).await {
            // The leader retries the split, so a slow copy or an election is no reason to give up.
            Err(error) if error.code().may_retry() && self.read(is_splitting) => {
                let progress = |view: &View<'_>| {
                    let replicas = view.state.replicas(vgroup);
                    match replicas.iter().find(|id| !view.is_online(**id)) {
                        _ if !is_splitting(view.state) => Progress::Done,
                        Some(dnode) if !view.has_quorum(replicas) => Progress::offline(*dnode),
                        _ => Progress::Running,
                    }
                };
                let cause = format!("last_error=\"{}\"", error.message());
                self.wait_until(progress).await.map_err(|late| late.about(cause))?;
            }
            outcome => drop(outcome?),
        }
        // A resend can find that the parent is gone already.
        let Ok(database) = database else { return Ok(()) };
        // DROP DATABASE cancels a split.
        let id = self.read(|state| state.catalog().database(&database).map(|database| database.info.id))?;
        self.wait_until(|view| if view.state.is_altering(id) { Progress::Running } else { Progress::Done })
            .await
    }
}

/// Checks that the mnodes have a quorum after `dnode` has given its role to `successor`, or to nobody.
pub(super) fn require_mnode_quorum(
    view: &View<'_>,
    dnode: DnodeId,
    successor: Option<DnodeId>,
) -> Result<()> {
    let others = view.state.mnodes().into_iter().filter(|id| *id != dnode);
    let remaining: Vec<DnodeId> = others.chain(successor).collect();
    if view.has_quorum(&remaining) {
        return Ok(());
    }
    view.require_online(&remaining).map_err(|error| {
        error
            .about("(the remaining mnodes would have no quorum)")
            .hint("start the offline mnode, or drop it first")
    })
}
