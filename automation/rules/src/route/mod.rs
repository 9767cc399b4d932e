//! Passes a message from node to node. `router` decides, and this module runs its steps.

mod progress;
mod router;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use model::Result;
use model::rules::{ALARM_EVENT_KEY, Call, DebugEvent, Message, Queue, Queued, Route, Target};
use tokio::time::Instant;

pub use self::progress::{Failure, Outcome, Progress};
use self::router::{Done, Position, Router, Step};
use crate::chain::Chains;
use crate::context::{Context, Services};
use crate::output::{FAILURE, Output, SUCCESS};
use crate::script_lane::{ORDERED_NODES_MAX, Place, ScriptLane};

/// The branches of one message that run at the same time.
const RUNNING_MAX: usize = 256;
/// A message reads the clock after this many steps. So a short chain never yields, and keeps its messages in order.
const STEPS_PER_CLOCK_READ: u32 = 8;
/// A message lets others run after this time, or after this many steps.
const SLICE: Duration = Duration::from_millis(20);
const SLICE_STEPS: u32 = 1024;

impl Chains {
    /// Runs a message of `queue` until all of its branches have ended. Dropping the future cancels the running nodes.
    ///
    /// The future is not boxed, because this runs for each message.
    pub async fn process(
        &self,
        queued: Queued,
        queue: &Arc<Queue>,
        services: &dyn Services,
        progress: &Progress,
    ) -> Outcome {
        let place = ScriptLane::place(services.script_lane());
        let driver = Driver { chains: self, queue, services, progress, place: &place };
        let mut router = Router::new(self, queued, queue, services.is_only_executor());
        if router.is_waiting() && router.has_succeeded() {
            progress.acknowledge();
        }
        let mut slice = Slice::default();
        {
            let mut steps = pin!(async {
                while let Some(step) = router.next_step() {
                    if router.is_waiting() {
                        // Boxed, so that the future of a message without branches stays small.
                        Box::pin(driver.run_branches(step, &mut router, &mut slice)).await;
                    } else {
                        let (at, done) = driver.run(step).await;
                        driver.finish(&mut router, at, done, false);
                        slice.count_step(&place).await;
                    }
                }
            });
            poll_fn(|cx| {
                let polled = steps.as_mut().poll(cx);
                place.end_poll();
                polled
            })
            .await;
        }
        router.into_outcome()
    }
}

struct Driver<'a> {
    chains: &'a Chains,
    queue: &'a Arc<Queue>,
    services: &'a dyn Services,
    progress: &'a Progress,
    place: &'a Place<'a>,
}

impl<'a> Driver<'a> {
    async fn run_branches(&self, first: Step<'a>, router: &mut Router<'a>, slice: &mut Slice) {
        let mut running = FuturesUnordered::new();
        let mut nodes = VecDeque::from([first.at.vertex.info.id]);
        running.push(self.run(first));
        loop {
            while running.len() < RUNNING_MAX
                && let Some(step) = router.next_step()
            {
                nodes.push_back(step.at.vertex.info.id);
                running.push(self.run(step));
            }
            let Some((at, done)) = running.next().await else { return };
            if let Some(index) = nodes.iter().position(|node| *node == at.vertex.info.id) {
                nodes.remove(index);
            }
            // A timeout names a node that is still running.
            if let Some(oldest) = nodes.front() {
                self.progress.enter(*oldest);
            }
            self.finish(router, at, done, !running.is_empty());
            slice.count_step(self.place).await;
        }
    }

    fn finish(&self, router: &mut Router<'a>, at: Position<'a>, done: Done, is_running: bool) {
        router.finish(at, done);
        let has_detached = is_running || router.is_waiting() || router.has_detached_failure();
        if has_detached && router.has_succeeded() {
            self.progress.acknowledge();
        }
    }

    async fn run(&self, Step { at, message, is_enqueued }: Step<'a>) -> (Position<'a>, Done) {
        let vertex = at.vertex;
        let cx = Context {
            services: self.services,
            node: &vertex.info,
            queue: Some(self.queue),
            callers: &at.callers,
            executions: at.executions,
            attempt: self.progress.attempt.as_ref(),
        };
        self.progress.enter(vertex.info.id);
        let is_ordered = at.executions <= ORDERED_NODES_MAX;
        if is_ordered
            && self.place.is_line_used()
            && (is_enqueued || vertex.debug.is_set() || !vertex.node.is_pure())
        {
            self.place.turn(vertex.info.id).await;
        }
        if is_enqueued {
            let stored = Box::pin(self.enqueue(&at, message, &cx)).await;
            return (at, Done::Enqueued(stored));
        }
        // A kept input makes the node copy the metadata that it changes.
        let input = (vertex.debug.is_set() || at.handles_failure()).then(|| message.clone());
        let started = vertex.stats.is_sampled().then(Instant::now);
        let result = if self.is_taken_for_reading(&at, &message) {
            Ok(Output::verdict(message, false))
        } else {
            let _hold = (is_ordered && vertex.node.runs_script()).then(|| self.place.hold());
            vertex.node.process(message, &cx).await.map(|output| at.refuse_loop(output))
        };
        let elapsed = started.map(|started| started.elapsed());
        let has_failed = matches!(result, Err(_) | Ok(Output::Failure(..)));
        vertex.stats.record(&vertex.info, has_failed, elapsed);
        if let Some(elapsed) = elapsed {
            self.chains.timings.record(self.queue.id, vertex.info.id, elapsed);
        }
        self.services.observe(&vertex.info, &result);
        if let (Ok(Output::Leave(_)), Some(caller)) = (&result, at.callers.last()) {
            self.services.observe_return(*caller, &vertex.info.name);
        }
        if let Some(input) = &input
            && vertex.debug.is_set()
            && vertex.debug.records(has_failed, self.services.now_ns())
        {
            Box::pin(self.record_debug(debug_events(&vertex.info.name, input, &result), &cx)).await;
        }
        (at, Done::Ran(result, input))
    }

    /// Whether the event about an alarm has reached an alarm node without a check of its type. The chain has then found
    /// a reading without values in it, and would clear or raise the originator's other alarms.
    fn is_taken_for_reading(&self, at: &Position<'a>, message: &Message) -> bool {
        let mut callers = at.callers.iter().filter_map(|caller| self.chains.vertex(*caller));
        !at.vertex.follows_type_check
            && at.vertex.node.changes_alarms()
            && message.metadata.get(ALARM_EVENT_KEY).is_some()
            && !callers.any(|caller| caller.follows_type_check)
    }

    async fn enqueue(&self, at: &Position<'a>, message: Message, cx: &Context<'_>) -> Result<()> {
        let before = Some(Target { node: at.vertex.info.id, is_singleton: at.vertex.is_singleton });
        let route = Route { after: None, before, callers: at.callers.clone(), executions: at.executions };
        let queued = Box::new(Queued { message: Message { id: self.services.new_id(), ..message }, route });
        cx.call(Call::Enqueue { queue: self.queue.name.clone(), queued }).await.map(drop)
    }

    /// An event that cannot be stored does not fail its message.
    async fn record_debug(&self, events: Vec<DebugEvent>, cx: &Context<'_>) {
        if self.services.is_dry_run() || !self.chains.debug_limit.admits(events.len(), self.services.now_ns())
        {
            return;
        }
        let results = join_all(events.into_iter().map(|event| cx.call(Call::Debug(Box::new(event))))).await;
        if let Some(error) = results.into_iter().find_map(Result::err) {
            tracing::debug!(chain = cx.node.chain_name, node = cx.node.name, %error, "cannot store a debug event");
        }
    }
}

/// One event for the input, and one for each message and relation of the result.
fn debug_events(node: &str, input: &Message, result: &Result<Output>) -> Vec<DebugEvent> {
    let event = |message: &Message, relation: Option<&str>, error: Option<&model::Error>| DebugEvent {
        node: node.to_owned(),
        relation: relation.map(str::to_owned),
        message: message.clone(),
        error: error.map(ToString::to_string),
    };
    let mut events = vec![event(input, None, None)];
    match result {
        Err(error) => events.push(event(input, Some(FAILURE), Some(error))),
        Ok(Output::Failure(message, error)) => events.push(event(message, Some(FAILURE), Some(error))),
        Ok(Output::Next(message, relation)) => events.push(event(message, Some(relation), None)),
        Ok(Output::Switch(message, relations)) => {
            events.extend(relations.iter().map(|relation| event(message, Some(relation), None)));
        }
        Ok(Output::Split(messages)) => {
            events.extend(messages.iter().map(|part| event(part, Some(SUCCESS), None)))
        }
        Ok(Output::Acknowledge(message)) => events.push(event(message, Some(SUCCESS), None)),
        Ok(Output::Done | Output::Enter(..) | Output::Leave(_)) => {}
    }
    events
}

/// Keeps a message with many steps from holding its thread.
#[derive(Default)]
struct Slice {
    steps: u32,
    started: Option<Instant>,
}

impl Slice {
    async fn count_step(&mut self, place: &Place<'_>) {
        self.steps += 1;
        if !self.steps.is_multiple_of(STEPS_PER_CLOCK_READ) {
            return;
        }
        let now = Instant::now();
        let is_over = now.duration_since(*self.started.get_or_insert(now)) >= SLICE;
        // A message in the line has spent that time waiting, and would lose its place.
        if self.steps >= SLICE_STEPS || (is_over && !place.is_in_line()) {
            *self = Self::default();
            tokio::task::yield_now().await;
        }
    }
}
