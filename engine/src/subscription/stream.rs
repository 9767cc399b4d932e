//! A consume stream: handles the client's requests, and owns one reader task for each topic and vgroup.

use std::collections::HashMap;
use std::sync::Arc;

use futures::StreamExt as _;
use futures::stream::BoxStream;
use mnode::{ConsumerAssignment, OffsetReset};
use model::{Clock as _, Code, ConsumerId, Error, TopicId, VgroupId};
use proto::v1;
use proto::v1::consume_request::Action;
use proto::v1::consume_response::Event;
use routing::WatchMode;
use tokio::sync::{RwLock, Semaphore, mpsc};
use tokio::task::JoinHandle;

use super::pace::Pace;
use super::reader::{self, StreamContext};
use super::replay::Replay;
use super::split_order::SplitOrder;
use super::{membership, outbox, start_offsets, wire};
use crate::client_memory::ClientAccount;
use crate::engine::Engine;
use crate::session::Session;
use crate::stream_registry::{ReaderStarts, Registration};

/// Credit beyond this many messages is ignored.
const CREDIT_MAX: usize = 1 << 16;
/// Messages buffered between the readers and the transport.
const OUTBOX_MESSAGES: usize = 16;
/// Heartbeats that wait for the mnode. Later ones are dropped while it has no leader.
const HEARTBEATS_QUEUED: usize = 16;

/// Serves a stream until the client leaves, the consumer loses the stream, or the engine shuts down.
pub(super) fn spawn(
    engine: Arc<Engine>,
    session: Session,
    account: Option<ClientAccount>,
    open: v1::ConsumeOpen,
    pace: Pace,
    requests: BoxStream<'static, v1::ConsumeRequest>,
) -> outbox::Receiver {
    let consumer = ConsumerId(open.consumer);
    let starts = ReaderStarts::new(&open);
    let registration = engine.streams.register(&starts);
    let (outbox, responses, closer) = outbox::channel(OUTBOX_MESSAGES);
    let context = Arc::new(StreamContext {
        engine,
        session,
        account,
        consumer,
        fetch_max_wait_ns: i64::from(open.fetch_max_wait_ms) * 1_000_000,
        options: wire::read_options(&open),
        replay: open.replay.then(|| Replay::new(pace)),
        group: open.group,
        credit: Semaphore::new(0),
        schemas: Arc::default(),
        split_order: SplitOrder::default(),
        opening: RwLock::new(()),
        starts,
        outbox,
    });
    let (queue, queued) = mpsc::channel(HEARTBEATS_QUEUED);
    let heartbeats = Heartbeats { queue, has_dropped_poll: false };
    let mut stream = ConsumeStream { context: Arc::clone(&context), readers: HashMap::new(), heartbeats };
    tokio::spawn(async move {
        tokio::select! {
            () = stream.serve(requests) => {}
            () = forward_heartbeats(&context, queued) => {}
            () = start_offsets::store_periodically(&context.engine, &context.starts) => {}
            error = terminated(&context, registration) => closer.close(error),
            () = context.engine.shutting_down() => {}
            () = context.outbox.closed() => {}
        }
    });
    responses
}

/// Follows the assignment, and waits for a reason to end the stream from the server's side. Readers cannot notice one
/// while a slow client blocks them.
async fn terminated(context: &StreamContext, mut registration: Registration) -> Error {
    let mut assignments = context.engine.mnode.watch_assignment(context.consumer, WatchMode::Observer);
    let removed = async move {
        while let Some(assignment) = assignments.next().await {
            match assignment {
                Ok(assignment) => {
                    context.split_order.assign(&assignment);
                    add_starts(context, &assignment);
                    if let Some(replay) = &context.replay {
                        replay.assign(&assignment);
                    }
                }
                Err(error) => return error,
            }
        }
        Error::of(Code::ShuttingDown)
    };
    tokio::select! {
        () = registration.replaced() => {
            let message = "consume stream ended: the consumer opened another one";
            Error::text(Code::Terminated, message).hint("open one stream per consumer")
        }
        error = context.session.terminated() => error,
        error = removed => error,
    }
}

fn add_starts(context: &StreamContext, assignment: &ConsumerAssignment) {
    *context.starts.topics.lock() =
        Vec::from_iter(assignment.topics.iter().map(|assigned| assigned.topic.id));
    for assigned in &assignment.topics {
        for &(vgroup, epoch) in &assigned.vgroups {
            context.add_start(
                (assigned.topic.id, vgroup),
                epoch,
                assignment.offset_reset == OffsetReset::Earliest,
            );
        }
    }
}

/// Runs beside the requests, so that credit keeps flowing while the mnode has no leader. Replies only on request or if
/// the reply has changed. A removed consumer learns that from [`terminated`].
async fn forward_heartbeats(context: &StreamContext, mut heartbeats: mpsc::Receiver<v1::HeartbeatRequest>) {
    let StreamContext { engine, session, outbox, .. } = context;
    let mut last_reply = None;
    let mut unreported_poll = false;
    while let Some(mut heartbeat) = heartbeats.recv().await {
        let wants_reply = heartbeat.answer;
        heartbeat.polled |= unreported_poll;
        unreported_poll = heartbeat.polled;
        let Ok(reply) = membership::heartbeat(engine, &session.user, heartbeat).await else { continue };
        unreported_poll = false;
        if wants_reply || last_reply.as_ref() != Some(&reply) {
            last_reply = Some(reply.clone());
            // Fails only if the client has left.
            let _ = outbox.send(Event::Heartbeat(reply)).await;
        }
    }
}

/// The heartbeats that wait for the mnode.
struct Heartbeats {
    queue: mpsc::Sender<v1::HeartbeatRequest>,
    has_dropped_poll: bool,
}

impl Heartbeats {
    /// A full queue drops the heartbeat. The next one then reports its poll, or the consumer would seem to have paused.
    fn push(&mut self, mut heartbeat: v1::HeartbeatRequest) {
        heartbeat.polled |= self.has_dropped_poll;
        self.has_dropped_poll = self.queue.try_send(heartbeat).is_err_and(|full| full.into_inner().polled);
    }
}

struct ConsumeStream {
    context: Arc<StreamContext>,
    /// By topic and vgroup.
    readers: HashMap<(u64, u32), JoinHandle<()>>,
    heartbeats: Heartbeats,
}

impl ConsumeStream {
    async fn serve(&mut self, mut requests: BoxStream<'static, v1::ConsumeRequest>) {
        while let Some(request) = requests.next().await {
            match request.action {
                Some(Action::Start(start)) => self.start(start),
                Some(Action::Stop(stop)) => self.stop(stop.topic, stop.vgroup),
                Some(Action::Credit(credit)) => self.add_credit(credit.messages),
                Some(Action::Heartbeat(heartbeat)) => self.heartbeats.push(heartbeat),
                Some(Action::Open(_)) | None => {}
            }
        }
    }

    fn start(&mut self, start: v1::ConsumeStart) {
        let (context, key) = (Arc::clone(&self.context), (TopicId(start.topic), VgroupId(start.vgroup)));
        // Before the old reader ends, which the replay would otherwise take for a failure.
        let replay = context.replay.as_ref().map(|replay| replay.start(key, context.engine.clock.now_ns()));
        self.abort(start.topic, start.vgroup);
        context.split_order.restart(key, Some(start.generation));
        self.readers.insert((start.topic, start.vgroup), tokio::spawn(reader::run(context, start, replay)));
    }

    fn stop(&mut self, topic: u64, vgroup: u32) {
        if let Some(replay) = &self.context.replay {
            replay.stop((TopicId(topic), VgroupId(vgroup)));
        }
        self.abort(topic, vgroup);
    }

    fn abort(&mut self, topic: u64, vgroup: u32) {
        if let Some(reader) = self.readers.remove(&(topic, vgroup)) {
            reader.abort();
            self.context.split_order.restart((TopicId(topic), VgroupId(vgroup)), None);
        }
    }

    fn add_credit(&self, messages: u32) {
        let room = CREDIT_MAX.saturating_sub(self.context.credit.available_permits());
        self.context.credit.add_permits(usize::try_from(messages).unwrap_or(CREDIT_MAX).min(room));
    }
}

impl Drop for ConsumeStream {
    fn drop(&mut self) {
        self.readers.values().for_each(JoinHandle::abort);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_poll_of_a_dropped_heartbeat_is_reported_once_by_the_next() {
        let (queue, mut queued) = mpsc::channel(1);
        let mut heartbeats = Heartbeats { queue, has_dropped_poll: false };
        let mut push = |polled| heartbeats.push(v1::HeartbeatRequest { polled, ..Default::default() });
        [false, true, false].into_iter().for_each(&mut push);
        for expected in [false, true, false] {
            assert_eq!(queued.try_recv().unwrap().polled, expected);
            push(false);
        }
    }
}
