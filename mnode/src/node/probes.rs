//! Questions to vnodes that may take seconds to answer. They run in the background, so that the driver never waits.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::task::{Context, Waker};

use model::VgroupId;
use model::cold::ColdCollect as _;

use super::Inner;
use super::jobs::bounded;
use super::running_probes::Probe;

impl Inner {
    /// Probes every vgroup that some group reads. One that is down may still have owners in the state.
    pub(super) fn probe_all(self: &Arc<Self>) {
        let vgroups: BTreeSet<VgroupId> = self.read(|state| {
            let topics: BTreeSet<_> = state.groups().map(|(key, _)| key.topic).cold_collect();
            topics.into_iter().flat_map(|topic| state.catalog().topic_vgroups(topic)).cold_collect()
        });
        vgroups.into_iter().for_each(|vgroup| self.start_probe(Probe::Ready(vgroup)));
    }

    /// Probes the offline vgroups whose retry is due.
    pub(super) fn probe_offline(self: &Arc<Self>) {
        let vgroups = self.notices.coordinator.lock().probes();
        vgroups.into_iter().for_each(|vgroup| self.start_probe(Probe::Ready(vgroup)));
    }

    /// Asks the retired vgroups which groups have drained them.
    pub(super) fn probe_backlogs(self: &Arc<Self>) {
        for (key, epoch, parent) in self.read(|state| self.notices.coordinator.lock().backlog_probes(state)) {
            self.start_probe(Probe::Backlog(key, epoch, parent));
        }
    }

    fn start_probe(self: &Arc<Self>, probe: Probe) {
        if !self.probes.running.lock().insert(probe.clone()) {
            return;
        }
        let mut task = Box::pin(Arc::clone(self).probe(probe));
        // A local vnode answers at once, and the rebalance that follows should know its answer.
        if task.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending() {
            let mut tasks = self.probes.tasks.lock();
            while tasks.try_join_next().is_some() {}
            tasks.spawn(task);
        }
    }

    async fn probe(self: Arc<Self>, probe: Probe) {
        match &probe {
            Probe::Ready(vgroup) => {
                let ready = bounded(self.vnodes.ready(*vgroup)).await;
                self.notices.update_availability(|coordinator| coordinator.probed(*vgroup, ready));
            }
            Probe::Backlog(key, epoch, parent) => match self.needs_parent(key, *parent).await {
                Ok(true) => {}
                Ok(false) => {
                    self.notices.coordinator.lock().drained(key, *epoch, *parent);
                    self.notices.look_at_membership();
                }
                Err(error) => {
                    tracing::debug!(vgroup = %parent, group = key.group, %error, "cannot check the backlog");
                }
            },
        }
        self.probes.running.lock().remove(&probe);
    }
}
