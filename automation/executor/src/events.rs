//! The queue of events on their way to the server, and the rate limit on ERROR events.

use std::fmt::Display;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use metrics::atomics::AtomicU64;
use model::Result;
use model::dead_letter::{BODY_BYTES_MAX, TEXT_BYTES_MAX};
use model::executor::{Event, EventKind};
use model::integration::IntegrationId;
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout};

use crate::pack::GivenUp;
use crate::statistics::Statistics;
use crate::work::PartitionId;
use crate::{Host, Settings};

/// Further events are dropped and counted.
const QUEUE_MAX: usize = 4_096;
const BATCH_MAX: usize = 128;
const ATTEMPTS: u32 = 5;
const RETRY_PAUSE: Duration = Duration::from_secs(1);
const CALL_TIMEOUT: Duration = Duration::from_secs(30);

/// Records events in the background, on a best-effort basis.
#[derive(Debug)]
pub(crate) struct Events {
    service_id: String,
    queue: mpsc::Sender<Event>,
    error_limit: Mutex<RateLimit>,
    notice_period: Duration,
    /// The writer shares it.
    pub(crate) statistics: Arc<Statistics>,
}

impl Events {
    /// Also returns the writer, which ends when `Self` is dropped and the queue is empty.
    pub(crate) fn new(
        host: Arc<dyn Host>,
        settings: &Settings,
    ) -> Result<(Self, impl Future<Output = ()> + use<>)> {
        let (queue, receiver) = mpsc::channel(QUEUE_MAX);
        let error_limit = Mutex::new(RateLimit::new(settings.error_rate_limits()?, Instant::now()));
        let notice_period = Duration::from_secs(settings.events.ttl_minutes.saturating_mul(60));
        let statistics = Arc::new(Statistics::default());
        let writer = write(host, receiver, Arc::clone(&statistics));
        Ok((
            Self { service_id: settings.service_id.clone(), queue, error_limit, notice_period, statistics },
            writer,
        ))
    }

    pub(crate) fn event(&self, integration: IntegrationId, kind: EventKind) -> Event {
        Event { integration, server: self.service_id.clone(), kind }
    }

    pub(crate) fn push(&self, integration: IntegrationId, kind: EventKind) {
        count(&self.statistics.events_total, "total", 1);
        if self.queue.try_send(self.event(integration, kind)).is_err() {
            count(&self.statistics.events_failed, "failed", 1);
        }
        set_queue_size(&self.statistics, QUEUE_MAX - self.queue.capacity());
    }

    /// Records an ERROR event if the rate limits allow it. `last_notice` is when the owner last recorded that they do not.
    pub(crate) fn push_error(
        &self,
        owner: IntegrationId,
        error: &impl Display,
        last_notice: &mut Option<Instant>,
    ) {
        if self.error_limit.lock().admit(Instant::now()) {
            self.push(owner, EventKind::Error { error: error.to_string() });
        } else if last_notice.is_none_or(|at| at.elapsed() >= self.notice_period) {
            *last_notice = Some(Instant::now());
            let error =
                "rate limited: further errors are not recorded; see executor.events.error_rate_limits";
            self.push(owner, EventKind::Error { error: error.to_owned() });
        }
    }
}

/// The event of a message that was given up. `message` is listed, and `body` is what a retry sends.
pub(crate) fn dead_letter(
    partition: &PartitionId,
    version: u64,
    given_up: &GivenUp,
    mut message: String,
    body: Option<Vec<u8>>,
) -> EventKind {
    message.truncate(message.floor_char_boundary(TEXT_BYTES_MAX.into()));
    EventKind::DeadLetter {
        topic: partition.topic.clone(),
        vgroup: partition.vgroup,
        version,
        attempts: given_up.attempts,
        error: given_up.error.to_string(),
        message,
        body: body.filter(|body| body.len() <= BODY_BYTES_MAX),
    }
}

/// About what an event adds to a call.
pub(crate) fn event_bytes(kind: &EventKind) -> usize {
    match kind {
        EventKind::DeadLetter { error, message, body, .. } => {
            error.len() + message.len() + body.as_ref().map_or(0, Vec::len)
        }
        _ => 0,
    }
}

async fn write(host: Arc<dyn Host>, mut queue: mpsc::Receiver<Event>, statistics: Arc<Statistics>) {
    let mut batch = Vec::new();
    while queue.recv_many(&mut batch, BATCH_MAX).await > 0 {
        set_queue_size(&statistics, queue.len());
        for attempt in 1..=ATTEMPTS {
            let error = match timeout(CALL_TIMEOUT, host.record(batch.clone())).await {
                Ok(Ok(())) => {
                    count(&statistics.events_successful, "successful", batch.len());
                    break;
                }
                Ok(Err(error)) => error.to_string(),
                Err(elapsed) => elapsed.to_string(),
            };
            if attempt == ATTEMPTS || queue.is_closed() {
                tracing::warn!(events = batch.len(), error, "cannot record integration events");
                count(&statistics.events_failed, "failed", batch.len());
                break;
            }
            sleep(RETRY_PAUSE).await;
        }
        batch.clear();
    }
}

fn count(logged: &AtomicU64, outcome: &'static str, events: usize) {
    logged.fetch_add(events as u64, Relaxed);
    metrics::counter!("tidemark_executor_event_queue_messages_total", "outcome" => outcome)
        .increment(events as u64);
}

fn set_queue_size(statistics: &Statistics, events: usize) {
    statistics.event_queue_size.store(events as u64, Relaxed);
    metrics::gauge!("tidemark_executor_event_queue_size").set(events as f64);
}

/// Fixed windows that must all have room.
#[derive(Debug)]
struct RateLimit(Vec<Window>);

#[derive(Debug)]
struct Window {
    count_max: u32,
    period: Duration,
    start: Instant,
    count: u32,
}

impl RateLimit {
    fn new(limits: Vec<(u32, Duration)>, now: Instant) -> Self {
        let window = |(count_max, period)| Window { count_max, period, start: now, count: 0 };
        Self(limits.into_iter().map(window).collect())
    }

    fn admit(&mut self, now: Instant) -> bool {
        for window in &mut self.0 {
            if window.count == 0 || now.saturating_duration_since(window.start) >= window.period {
                (window.start, window.count) = (now, 0);
            }
        }
        let has_room = self.0.iter().all(|window| window.count < window.count_max);
        self.0.iter_mut().for_each(|window| window.count += u32::from(has_room));
        has_room
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_window_limits_the_errors() {
        let (start, seconds) = (Instant::now(), Duration::from_secs);
        let mut limit = RateLimit::new(vec![(5, seconds(3_600)), (2, seconds(60))], start);
        let mut admitted = |at| (0..10).filter(|_| limit.admit(start + seconds(at))).count();
        assert_eq!([0, 59, 60, 120, 180, 3_600].map(&mut admitted), [2, 0, 2, 1, 0, 2]);
    }
}
