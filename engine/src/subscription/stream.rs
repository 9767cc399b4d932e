//! A consume stream: handles the client's requests, and owns one reader task for each topic and vgroup.

use std::collections::HashMap;
use std::sync::Arc;

use futures::StreamExt as _;
use futures::stream::BoxStream;
use model::{Code, ConsumerId, Error};
use proto::v1;
use proto::v1::consume_request::Action;
use proto::v1::consume_response::Event;
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;

use super::reader::{self, StreamContext};
use super::{membership, outbox, wire};
use crate::engine::Engine;
use crate::routing::WatchMode;
use crate::session::Session;
use crate::stream_registry::Registration;

/// Credit beyond this many messages is ignored.
const CREDIT_MAX: usize = 1 << 16;
/// Messages buffered between the readers and the transport.
const OUTBOX_MESSAGES: usize = 16;

/// Serves a stream until the client leaves, the consumer loses the stream, or the engine shuts down.
pub(super) fn spawn(
    engine: Arc<Engine>,
    session: Session,
    open: v1::ConsumeOpen,
    requests: BoxStream<'static, v1::ConsumeRequest>,
) -> outbox::Receiver {
    let consumer = ConsumerId(open.consumer);
    let registration = engine.streams.register(consumer);
    let (outbox, responses, closer) = outbox::channel(OUTBOX_MESSAGES);
    let context = Arc::new(StreamContext {
        engine,
        session,
        consumer,
        fetch_max_wait_ns: i64::from(open.fetch_max_wait_ms) * 1_000_000,
        options: wire::read_options(&open),
        group: open.group,
        credit: Semaphore::new(0),
        schemas: Arc::default(),
        outbox,
    });
    let mut stream =
        ConsumeStream { context: Arc::clone(&context), readers: HashMap::new(), last_reply: None };
    tokio::spawn(async move {
        tokio::select! {
            () = stream.serve(requests) => {}
            error = terminated(&context, registration) => closer.close(error),
            () = context.engine.shutting_down() => {}
            () = context.outbox.closed() => {}
        }
    });
    responses
}

/// Waits for a reason to end the stream from the server's side. Readers cannot notice one while a slow client blocks them.
async fn terminated(context: &StreamContext, mut registration: Registration) -> Error {
    let mut assignments = context.engine.mnode.watch_assignment(context.consumer, WatchMode::Observer);
    let removed = async move {
        while let Some(assignment) = assignments.next().await {
            if let Err(error) = assignment {
                return error;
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

struct ConsumeStream {
    context: Arc<StreamContext>,
    /// By topic and vgroup.
    readers: HashMap<(u64, u32), JoinHandle<()>>,
    last_reply: Option<v1::HeartbeatResponse>,
}

impl ConsumeStream {
    async fn serve(&mut self, mut requests: BoxStream<'static, v1::ConsumeRequest>) {
        while let Some(request) = requests.next().await {
            match request.action {
                Some(Action::Start(start)) => self.start(start),
                Some(Action::Stop(stop)) => self.stop(stop.topic, stop.vgroup),
                Some(Action::Credit(credit)) => self.add_credit(credit.messages),
                Some(Action::Heartbeat(heartbeat)) => self.heartbeat(heartbeat).await,
                Some(Action::Open(_)) | None => {}
            }
        }
    }

    fn start(&mut self, start: v1::ConsumeStart) {
        self.stop(start.topic, start.vgroup);
        self.readers
            .insert((start.topic, start.vgroup), tokio::spawn(reader::run(Arc::clone(&self.context), start)));
    }

    fn stop(&mut self, topic: u64, vgroup: u32) {
        if let Some(reader) = self.readers.remove(&(topic, vgroup)) {
            reader.abort();
        }
    }

    fn add_credit(&self, messages: u32) {
        let room = CREDIT_MAX.saturating_sub(self.context.credit.available_permits());
        self.context.credit.add_permits(usize::try_from(messages).unwrap_or(CREDIT_MAX).min(room));
    }

    /// Replies only on request or if the reply has changed. A removed consumer learns that from [`terminated`].
    async fn heartbeat(&mut self, heartbeat: v1::HeartbeatRequest) {
        let StreamContext { engine, session, outbox, .. } = &*self.context;
        let wants_reply = heartbeat.answer;
        let Ok(reply) = membership::heartbeat(engine, &session.user, heartbeat).await else { return };
        if wants_reply || self.last_reply.as_ref() != Some(&reply) {
            self.last_reply = Some(reply.clone());
            // Fails only if the client has left.
            let _ = outbox.send(Event::Heartbeat(reply)).await;
        }
    }
}

impl Drop for ConsumeStream {
    fn drop(&mut self) {
        self.readers.values().for_each(JoinHandle::abort);
    }
}
