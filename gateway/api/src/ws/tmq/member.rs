//! A socket's consumer and its long polls.

use std::sync::Arc;
use std::time::Duration;

use client::{AutoOffsetReset, Consumer, Skipped};
use engine::{ClientAccount, Engine};
use futures::FutureExt as _;
use model::{Code, Error, Result};
use parking_lot::Mutex;
use serde::Deserialize;
use tokio::sync::watch;
use tokio::time::Instant;

use super::delivery::{Delivery, Held, no_message};
use super::split::Format;
use crate::ws::reply::Reply;
use crate::ws::request::Request;

const WAIT_MAX: Duration = Duration::from_hours(24);
/// A poll without a timeout still waits this long for a backlog, because older connectors sleep after an empty reply.
const BACKLOG_WAIT: Duration = Duration::from_millis(50);
/// A long poll restarts this often, so that automatic commits go on.
const POLL_SLICE: Duration = Duration::from_secs(5);

pub(super) struct Member {
    pub consumer: Consumer,
    pub delivery: Mutex<Delivery>,
    /// A waiting poll holds the only receiver, and ends when it is notified.
    interrupt: watch::Sender<()>,
}

impl Member {
    pub fn new(consumer: Consumer, format: Format, account: ClientAccount) -> Self {
        let delivery = Mutex::new(Delivery::new(format, account));
        Self { consumer, delivery, interrupt: watch::Sender::new(()) }
    }

    pub async fn poll(self: Arc<Self>, engine: &Arc<Engine>, request: &Request) -> Result<Reply> {
        #[derive(Deserialize)]
        struct Args {
            /// Milliseconds, or negative for no limit.
            blocking_time: Option<i128>,
            message_id: Option<u64>,
        }
        let args: Args = request.args()?;
        self.end_waiting_poll().await;
        if let Some(reply) = self.delivery.lock().poll(&self.consumer, args.message_id)? {
            return Ok(reply);
        }
        let wait = match u64::try_from(args.blocking_time.unwrap_or(0)) {
            Ok(0) if self.consumer.is_reading() => BACKLOG_WAIT,
            Ok(ms) => Duration::from_millis(ms).min(WAIT_MAX),
            Err(_) => WAIT_MAX,
        };
        let (deadline, engine, mut interrupt) =
            (request.started + wait, Arc::clone(engine), self.interrupt.subscribe());
        let reply = async move {
            tokio::select! {
                biased;
                _ = interrupt.changed() => Ok(no_message()),
                // Connectors repeat an unanswered poll after they reconnect.
                () = engine.shutting_down() => Ok(Reply::None),
                reply = self.next_message(deadline) => reply,
            }
        };
        Ok(Reply::Deferred(reply.boxed()))
    }

    async fn end_waiting_poll(&self) {
        self.interrupt.send_replace(());
        self.interrupt.closed().await;
    }

    async fn next_message(&self, deadline: Instant) -> Result<Reply> {
        loop {
            let wait = deadline.saturating_duration_since(Instant::now());
            let polled = self.consumer.poll(wait.min(POLL_SLICE)).await?;
            self.delivery.lock().trim();
            let message = match polled {
                Some(message) => message,
                None if wait > POLL_SLICE => continue,
                None => return Ok(no_message()),
            };
            // The protocol can tell the client only by an error, which would end a program that has chosen to go on.
            if let Some(Skipped { from, to }) = message.skipped() {
                let (group, topic, vgroup) =
                    (&self.consumer.settings().group, message.topic(), message.vgroup());
                tracing::warn!(
                    group,
                    topic,
                    vgroup,
                    from,
                    to,
                    "a WebSocket consumer passed a gap in the WAL"
                );
                if self.consumer.settings().auto_offset_reset == AutoOffsetReset::None
                    && !message.is_truncation()
                {
                    let detail = format!(
                        "retention has deleted unread records: topic={topic} vgroup={vgroup} from={from} to={to}"
                    );
                    self.delivery.lock().keep(&self.consumer, message);
                    return Err(Error::with(Code::OffsetOutOfRange, detail)
                        .hint("poll again to continue after the gap, and raise WAL_UNREAD_PERIOD"));
                }
            }
            if let Some(reply) = self.delivery.lock().start(&self.consumer, message)? {
                return Ok(reply);
            }
        }
    }

    /// Answers a request for the contents of the last message.
    pub fn fetch(
        &self,
        request: &Request,
        answer: fn(&mut Held, &Request) -> Result<Reply>,
    ) -> Result<Reply> {
        self.delivery.lock().with_part(&self.consumer, request.resource, |held| answer(held, request))?
    }

    pub async fn unsubscribe(&self) -> Result<()> {
        self.end_waiting_poll().await;
        self.delivery.lock().clear();
        self.consumer.unsubscribe().await
    }
}
