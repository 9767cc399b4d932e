//! Group commit for the reservation of timestamps. One request is in flight, and the next takes all that wait.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use engine::Engine;
use model::{Code, DatabaseInfo, Error, Result, VgroupId};
use parking_lot::Mutex;
use tokio::sync::oneshot;
use vnode::TimesRequest;

/// The callers that share one request.
const BATCH_MAX: usize = 1_024;

/// The queue of one lane. Each caller waits for its answer, which bounds it.
#[derive(Default)]
pub(super) struct TimeQueue(Mutex<State>);

#[derive(Default)]
struct State {
    waiting: VecDeque<Waiting>,
    has_task: bool,
}

struct Waiting {
    request: TimesRequest,
    reply: oneshot::Sender<Result<Vec<i64>>>,
}

impl TimeQueue {
    /// The final ticks for those that `request` proposes.
    pub async fn reserve(
        self: &Arc<Self>,
        engine: &Arc<Engine>,
        database: &Arc<DatabaseInfo>,
        request: TimesRequest,
    ) -> Result<Vec<i64>> {
        let (reply, answer) = oneshot::channel();
        let has_task = {
            let mut state = self.0.lock();
            state.waiting.push_back(Waiting { request, reply });
            std::mem::replace(&mut state.has_task, true)
        };
        if !has_task {
            tokio::spawn(Arc::clone(self).run(Arc::clone(engine), Arc::clone(database)));
        }
        answer.await.map_err(|_| Error::of(Code::ShuttingDown))?
    }

    async fn run(self: Arc<Self>, engine: Arc<Engine>, database: Arc<DatabaseInfo>) {
        while let Some(batch) = self.next_batch() {
            let layout = engine.cache().layout(database.id).unwrap_or_else(|_| Arc::clone(&database));
            // After a split, the tables of a lane are in several vgroups.
            let mut parts: BTreeMap<VgroupId, Vec<Waiting>> = BTreeMap::new();
            for waiting in batch {
                parts
                    .entry(layout.vgroup_of(&waiting.request.table).unwrap_or_default())
                    .or_default()
                    .push(waiting);
            }
            let sent = parts.into_iter().map(|(vgroup, part)| self.send(&engine, &layout, vgroup, part));
            futures::future::join_all(sent).await;
        }
    }

    /// If there is none, the task must end.
    fn next_batch(&self) -> Option<Vec<Waiting>> {
        let mut state = self.0.lock();
        state.waiting.retain(|waiting| !waiting.reply.is_closed());
        let count = state.waiting.len().min(BATCH_MAX);
        state.has_task = count > 0;
        (count > 0).then(|| state.waiting.drain(..count).collect())
    }

    /// Answers `part`, or queues it again if its vgroup has been split.
    async fn send(&self, engine: &Engine, layout: &DatabaseInfo, vgroup: VgroupId, part: Vec<Waiting>) {
        let requests = Vec::from_iter(part.iter().map(|waiting| waiting.request.clone()));
        let reserved = async { engine.route_part(layout, vgroup)??.reserve_times(requests).await }.await;
        let mut ticks = match reserved {
            Ok(ticks) => Ok(ticks.into_iter()),
            Err(error) => match engine.await_new_layout(layout, error).await {
                Ok(_) => return self.0.lock().waiting.extend(part),
                Err(error) => Err(error),
            },
        };
        for Waiting { request, reply } in part {
            let own = ticks.as_mut().map(|ticks| ticks.take(request.ticks.len()).collect());
            // The connection may have closed.
            let _ = reply.send(own.map_err(|error| error.clone()));
        }
    }
}
