//! Plans, starts and finishes moves, a few at a time.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use model::cold::{ColdCollect as _, ColdSort as _};
use model::{DnodeId, Result, VgroupId};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use tracing::{info, warn};

use super::view::View;
use super::{POLL, bounded, report};
use crate::node::Inner;
use crate::state::{ClusterCommand, Move};

/// Moves that copy data at once.
pub(super) const MOVES_MAX: usize = 4;
/// A move that takes longer gives up its slot, so that a damaged vgroup cannot block the queue. It is still retried.
const SLOT_TIME_MAX: Duration = Duration::from_mins(10);

pub(super) async fn run(inner: &Arc<Inner>) {
    let mut changes = inner.notices.changes();
    let mut attempts = JoinSet::new();
    // One attempt for each vgroup: a replaced move's request must end before its successor's begins.
    let mut busy = BTreeSet::new();
    let mut slots = Slots::default();
    loop {
        changes.mark_unchanged();
        let is_cluster = inner.read(|state| state.cluster_id().is_some());
        if is_cluster {
            if let Err(error) = advance_queue(inner, &mut slots).await {
                report("cannot schedule vgroup moves", &error);
            }
            for (vgroup, pending) in inner.view(runnable) {
                if pending.started && busy.insert(vgroup) {
                    attempts.spawn(attempt(Arc::clone(inner), vgroup, pending));
                }
            }
        }
        tokio::select! {
            Some(ended) = attempts.join_next() => match ended {
                Ok(vgroup) => {
                    busy.remove(&vgroup);
                }
                Err(error) => {
                    warn!(%error, "vgroup move panicked; will retry");
                    attempts.shutdown().await;
                    busy.clear();
                    sleep(POLL).await;
                }
            },
            _ = changes.changed() => {}
            () = sleep(POLL), if is_cluster => {}
        }
    }
}

/// Queues the moves that the state calls for, and starts as many as there are free slots.
async fn advance_queue(inner: &Inner, slots: &mut Slots) -> Result<()> {
    let targets = inner.view(|view| view.repairs());
    if !targets.is_empty() {
        inner.submit_cluster(ClusterCommand::PlanMoves { targets }).await?;
    }
    let (started, mut queued): (Vec<_>, Vec<_>) =
        inner.view(runnable).into_iter().partition(|(_, pending)| pending.started);
    inner.move_failures.lock().retain(|id, _| started.iter().any(|(_, pending)| pending.id == *id));
    queued.cold_sort_by_key(|(_, pending)| pending.id);
    let free = MOVES_MAX.saturating_sub(slots.taken_by(&started));
    let ids: BTreeSet<u64> = queued.iter().take(free).map(|(_, pending)| pending.id).cold_collect();
    if ids.is_empty() { Ok(()) } else { inner.submit_cluster(ClusterCommand::StartMoves { ids }).await }
}

/// When this leader first saw each running move. `None` once the move has given up its slot.
#[derive(Default)]
struct Slots(BTreeMap<u64, Option<Instant>>);

impl Slots {
    fn taken_by(&mut self, running: &[(VgroupId, Move)]) -> usize {
        self.0.retain(|id, _| running.iter().any(|(_, pending)| pending.id == *id));
        for (vgroup, pending) in running {
            let since = self.0.entry(pending.id).or_insert_with(|| Some(Instant::now()));
            if since.take_if(|since| since.elapsed() > SLOT_TIME_MAX).is_some() {
                warn!(%vgroup, target = ?pending.target, "vgroup move is slow or stuck; starting the next one");
            }
        }
        self.0.values().flatten().count()
    }
}

/// The moves that no offline dnode blocks.
fn runnable(view: &View<'_>) -> Vec<(VgroupId, Move)> {
    let moves = view.state.moves().filter(|(vgroup, pending)| blocker(view, *vgroup, pending).is_none());
    moves.map(|(vgroup, pending)| (vgroup, pending.clone())).collect()
}

/// An offline dnode without which the move cannot finish.
pub(super) fn blocker(view: &View<'_>, vgroup: VgroupId, pending: &Move) -> Option<DnodeId> {
    let replicas = view.state.replicas(vgroup);
    let offline = |id: &&DnodeId| !view.is_online(**id);
    let new = pending.target.iter().filter(|id| !replicas.contains(id)).find(offline);
    let of_target = pending.target.iter().find(offline).filter(|_| !view.has_quorum(&pending.target));
    // A started move may have switched voters already, and then needs none of the old replicas.
    let of_source = replicas.iter().find(offline).filter(|_| !pending.started && !view.has_quorum(replicas));
    new.or(of_target).or(of_source).copied()
}

async fn attempt(inner: Arc<Inner>, vgroup: VgroupId, Move { id, target, .. }: Move) -> VgroupId {
    let finish = async {
        bounded(inner.vnodes.set_replicas(vgroup, &target)).await?;
        inner.submit_cluster(ClusterCommand::FinishMove { vgroup, id }).await
    };
    match finish.await {
        Ok(()) => {
            info!(%vgroup, replicas = ?target, "vgroup moved");
            metrics::counter!("tidemark_vgroup_moves_total").increment(1);
        }
        Err(error) => {
            inner.move_failures.lock().insert(id, error.message().to_owned());
            report("vgroup move is not finished", &error.about(format_args!("vgroup={vgroup}")));
            sleep(POLL).await;
        }
    }
    vgroup
}
