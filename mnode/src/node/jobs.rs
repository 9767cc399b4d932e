//! The two kinds of work on vnodes: a statement's intent, and the hand-over of a group's vgroups.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use model::cold::ColdCollect as _;
use model::{Code, Error, Origin, Result, VgroupId};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tracing::{info, warn};

use super::Inner;
use super::cluster::{create_vgroup, replace_vgroup, split_vgroup};
use super::refusals::Mark;
use super::type_guards::is_refusal;
use crate::state::{Command, GroupKey, Intent, IntentKind, Metadata};
use crate::vnode_control::{StableDdl, TopicDdl, VnodeControl};

/// Vnodes that one job asks at once.
const AT_ONCE: usize = 16;
/// A vnode that has not answered by then counts as failed; the call is repeated later.
const CALL_MAX: Duration = Duration::from_secs(30);

impl Inner {
    /// Drives an intent through its vnodes and finishes it. A failing CREATE is taken back; the rest is tried again.
    pub(super) async fn drive_intent(self: &Arc<Self>, id: u64) -> Result<()> {
        let found = self.read(|state| {
            state.intent(id).map(|intent| {
                (Arc::new(intent.clone()), state.intent_vgroups(intent), state.type_checks(intent))
            })
        });
        let Some((intent, vgroups, checks)) = found else { return Ok(()) };
        let metadata = Arc::clone(&self.machine.read().metadata.borrow());
        let vnodes = &self.vnodes;
        let is_guarded = !checks.is_empty();
        let mut failures = Vec::new();
        if is_guarded {
            failures = self.guard_types(vgroups.clone(), if intent.undo { Vec::new() } else { checks }).await;
        }
        // A guarded intent is undone only in its first phase, so the guards are all that the vnodes have of it.
        if failures.is_empty() && !(is_guarded && intent.undo) {
            failures = on_each(vgroups, |vgroup| {
                let (vnodes, intent, metadata) =
                    (Arc::clone(vnodes), Arc::clone(&intent), Arc::clone(&metadata));
                async move { carry_out(&*vnodes, &metadata, &intent, vgroup).await }
            })
            .await;
        }
        let Some((vgroup, error)) = failures.into_iter().next() else {
            if metadata.is_altering_stable() && intent.kind.alters_stable() && !intent.undo {
                // Once it is finished, a node may write with the new schema before another one has heard of that.
                bounded(vnodes.publish_metadata()).await?;
            }
            return self.submit(&Command::FinishIntent { id }).await.map(|_| ());
        };
        warn!(intent = id, %vgroup, %error, undo = intent.undo, "vnode failed to apply a DDL statement");
        if intent.undo {
            return Err(error);
        }
        self.notices.statement_failed(id, once_logged(&error));
        if intent.can_undo() || is_refusal(&error) {
            return self.submit(&Command::UndoIntent { id }).await.map(|_| ());
        }
        Err(error)
    }

    /// Tells the vnodes their new owners, then puts the assignment in force. Members learn nothing before: a consumer
    /// that lost a vgroup is fenced when the one that got it hears of it. Returns the vnodes that took no owner.
    pub(super) async fn drive_switch(self: &Arc<Self>, key: &GroupKey) -> Result<Vec<(VgroupId, Mark)>> {
        let (epoch, changes) =
            self.read(|state| (state.group(key).map(|g| g.last_epoch()), state.owner_changes(key)));
        let vgroups: Vec<VgroupId> = changes.iter().map(|(vgroup, _)| *vgroup).collect();
        // Before they are asked: what a vnode takes while another is waited for counts.
        let mark = |vgroup: &VgroupId| Some((*vgroup, Mark::of(&*self.vnodes, *vgroup)?));
        let mut marks: Vec<_> = vgroups.iter().filter_map(mark).collect();
        let changes = Arc::new(changes.into_iter().cold_collect::<std::collections::BTreeMap<_, _>>());
        let failures = on_each(vgroups, |vgroup| {
            let (inner, changes) = (Arc::clone(self), Arc::clone(&changes));
            async move {
                let Some(change) = changes.get(&vgroup) else { return Ok(()) };
                if let Some(error) = inner.known_outage(vgroup) {
                    return Err(error);
                }
                inner.vnodes.set_owner(vgroup, change).await?;
                inner.notices.update_availability(|coordinator| coordinator.switched(vgroup));
                Ok(())
            }
        })
        .await;
        if !failures.is_empty() {
            marks.retain(|(vgroup, _)| failures.iter().any(|(failed, _)| failed == vgroup));
            for (vgroup, error) in failures {
                let topic = self.read(|state| state.topic_name(key.topic));
                warn!(group = key.group, topic, %vgroup, %error, "vnode failed to record its assigned consumer");
                self.notices.update_availability(|coordinator| coordinator.switch_failed(key, vgroup, error));
            }
            // The guard is released: the next plan replaces this switch by one without these vnodes.
            self.notices.look_at_membership();
            return Ok(marks);
        }
        let activation = {
            let machine = self.machine.read();
            let coordinator = self.notices.coordinator.lock();
            coordinator.activation(&machine.state, key)
        };
        match activation {
            Some(command @ Command::Activate { epoch: pending, .. }) if Some(pending) == epoch => {
                self.submit(&command).await?;
                let topic = self.read(|state| state.topic_name(key.topic));
                let moved: Vec<u32> = changes.keys().map(|vgroup| vgroup.0).collect();
                info!(group = key.group, topic, epoch = %pending, ?moved, "rebalanced");
            }
            // Dropped meanwhile.
            _ => {}
        }
        Ok(Vec::new())
    }

    /// Why it is no use to wait for a vgroup. A probe finds out when it is back.
    fn known_outage(&self, vgroup: VgroupId) -> Option<Error> {
        let coordinator = self.notices.coordinator.lock();
        coordinator.offline(vgroup).filter(|_| !coordinator.should_offer_owner(vgroup)).cloned()
    }

    /// Repeats a group's owner to a vnode that does not have it.
    pub(super) async fn restore_owner(&self, key: &GroupKey, vgroup: VgroupId) -> Result<()> {
        match self.read(|state| self.notices.coordinator.lock().take_missed_owner(state, key, vgroup)) {
            Some(change) => bounded(self.vnodes.set_owner(vgroup, &change)).await,
            None => Ok(()),
        }
    }
}

/// A vnode's error as the statement's. The statement is in the log, so its error must not say that nothing was applied.
fn once_logged(error: &Error) -> Error {
    match error.code() {
        Code::NotLeader | Code::Unreachable => Error::text(Code::OutcomeUnknown, error.message()),
        _ => error.clone(),
    }
}

/// Fails a vnode request after [`CALL_MAX`].
pub(super) async fn bounded<T>(call: impl Future<Output = Result<T>>) -> Result<T> {
    let late = |_| Error::text(Code::InvalidVgroup, "vnode request timed out");
    timeout(CALL_MAX, call).await.map_err(late)?
}

/// One intent on one vnode.
async fn carry_out(
    vnodes: &dyn VnodeControl,
    metadata: &Metadata,
    intent: &Intent,
    vgroup: VgroupId,
) -> Result<()> {
    match (&intent.kind, intent.undo) {
        (IntentKind::CreateDatabase { .. }, false) => create_vgroup(vnodes, metadata, vgroup).await,
        (IntentKind::ReplaceVgroup { .. }, false) => replace_vgroup(vnodes, metadata, vgroup).await,
        (IntentKind::SplitVgroup { children, .. }, _) => {
            split_vgroup(vnodes, metadata, vgroup, *children).await
        }
        (IntentKind::CreateDatabase { .. } | IntentKind::ReplaceVgroup { .. }, true)
        | (IntentKind::DropDatabase { .. } | IntentKind::DropVgroups { .. }, _) => {
            vnodes.drop_vnode(vgroup).await
        }
        (IntentKind::AlterDatabase { database }, _) => vnodes.alter_vnode(database, vgroup).await,
        (IntentKind::Stable(ddl), undo) => apply_stable(vnodes, vgroup, ddl, undo, Origin::Client).await,
        (IntentKind::ReplicatedStable(ddl), undo) => {
            apply_stable(vnodes, vgroup, ddl, undo, Origin::Replication).await
        }
        (IntentKind::Topic(TopicDdl::Create(topic)), true) => {
            vnodes.apply_topic(vgroup, &TopicDdl::Drop(topic.id)).await
        }
        (IntentKind::Topic(ddl), _) => vnodes.apply_topic(vgroup, ddl).await,
        (IntentKind::DropGroup { key }, _) => vnodes.drop_group(vgroup, key.topic, &key.group).await,
    }
}

async fn apply_stable(
    vnodes: &dyn VnodeControl,
    vgroup: VgroupId,
    ddl: &StableDdl,
    undo: bool,
    origin: Origin,
) -> Result<()> {
    match ddl {
        StableDdl::Create(stable) if undo => {
            let undo = StableDdl::Drop { uid: stable.uid, name: stable.name.clone() };
            vnodes.apply_stable(vgroup, &undo, origin).await
        }
        ddl => vnodes.apply_stable(vgroup, ddl, origin).await,
    }
}

/// Runs a call for each vnode, some at once, and gathers what failed. All are asked, so that one bad vnode does not
/// leave the others waiting.
pub(super) async fn on_each<F>(vgroups: Vec<VgroupId>, call: impl Fn(VgroupId) -> F) -> Vec<(VgroupId, Error)>
where
    F: Future<Output = Result<()>> + Send + 'static,
{
    let mut rest = vgroups.into_iter();
    let mut running = JoinSet::new();
    let mut failures = Vec::new();
    loop {
        while running.len() < AT_ONCE
            && let Some(vgroup) = rest.next()
        {
            let call = bounded(call(vgroup));
            running.spawn(async move { (vgroup, call.await) });
        }
        match running.join_next().await {
            None => return failures,
            Some(Ok((_, Ok(())))) => {}
            Some(Ok((vgroup, Err(error)))) => failures.push((vgroup, error)),
            // A call that panicked: its vnode is unknown, so nothing may rest on this pass.
            Some(Err(e)) => failures.push((VgroupId(0), Error::internal(format_args!("vnode request: {e}")))),
        }
    }
}
