//! Connects a managed consumer to a sink, and to the integration's events and metrics.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use client::Message;
use metrics::{Counter, Histogram, counter, histogram};
use model::executor::{Event, EventKind};
use model::integration::IntegrationId;
use model::{Code, Error, Result};
use tokio::time::{Instant, timeout};

use super::monitor::Counters;
use super::{Context, Lifecycle, Monitor};
use crate::envelope::write_payload;
use crate::item::{Item, Splitter};
use crate::managed::{Handler, Items, PartitionId};
use crate::pack::{Attempt, GivenUp, Results};
use crate::sink::Sink;

const DEAD_LETTER_BYTES_MAX: usize = 60_000;
const RECORD_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) struct Forwarder {
    context: Arc<Context>,
    monitor: Arc<Monitor>,
    id: IntegrationId,
    exported: Vec<Exported>,
    sink: Arc<dyn Sink>,
    splitter: Splitter,
    send_seconds: Histogram,
}

impl Forwarder {
    pub(super) fn new(lifecycle: &Lifecycle, sink: Arc<dyn Sink>, is_per_block: bool) -> Self {
        let Lifecycle { context, integration, monitor, .. } = lifecycle;
        // The exporter takes a backslash as an escape that is already there.
        let label = integration.name.replace('\\', r"\\");
        let labels = [("integration", label.clone()), ("type", integration.sink.to_string())];
        Self {
            context: Arc::clone(context),
            monitor: Arc::clone(monitor),
            id: integration.id,
            exported: exported(&label, integration.sink.name()),
            sink,
            splitter: Splitter::new(integration.filters.clone(), is_per_block),
            send_seconds: histogram!("tidemark_integration_send_seconds", &labels),
        }
    }

    /// Returns once the events are stored. No rate limit applies.
    async fn record(&self, events: Vec<Event>) -> Result<()> {
        let recorded = timeout(RECORD_TIMEOUT, self.context.host.record(events)).await;
        recorded.unwrap_or_else(|_| Err(Error::with(Code::Unreachable, "timed out")))
    }
}

/// A counter of `/metrics`, and what an attempt adds to it.
type Exported = (Counter, fn(&Counters) -> u64);

/// Registers the counters once, because looking them up costs more than a small pack's bookkeeping.
fn exported(label: &str, sink: &'static str) -> Vec<Exported> {
    let messages = |outcome: &'static str| {
        let name = label.to_owned();
        counter!("tidemark_integration_messages_total", "integration" => name, "type" => sink, "outcome" => outcome)
    };
    let iterations = |outcome: &'static str| counter!("tidemark_integration_iterations_total", "integration" => label.to_owned(), "outcome" => outcome);
    let events = |state: &'static str| counter!("tidemark_integration_events_total", "name" => "msg_uplink", "state" => state, "type" => sink);
    vec![
        (messages("total"), |counters| counters.total()),
        (messages("successful"), |counters| counters.successful),
        (messages("tmp_failed"), |counters| counters.tmp_failed),
        (messages("tmp_timeout"), |counters| counters.tmp_timeout),
        (messages("failed"), |counters| counters.failed),
        (messages("timeout"), |counters| counters.timeout),
        (iterations("successful"), |counters| counters.successful_iterations),
        (iterations("failed"), |counters| counters.failed_iterations),
        (events("success"), |counters| counters.successful),
        (events("failed"), |counters| counters.given_up()),
    ]
}

#[async_trait]
impl Handler for Forwarder {
    type Item = Item;

    fn items(&self, message: &Message) -> Items<Item> {
        self.splitter.split(message)
    }

    async fn process(&self, items: &[Item], results: &Results) {
        let started = Instant::now();
        self.sink.send(items, results).await;
        self.send_seconds.record(started.elapsed());
    }

    async fn dead_letters(&self, partition: &PartitionId, letters: &[(Item, GivenUp)]) -> Result<()> {
        let event = |(item, given_up): &(Item, GivenUp)| {
            let mut payload = Vec::new();
            write_payload(item, &mut payload);
            let mut message = String::from_utf8(payload).unwrap_or_default();
            message.truncate(message.floor_char_boundary(DEAD_LETTER_BYTES_MAX));
            let kind = EventKind::DeadLetter {
                topic: partition.topic.clone(),
                vgroup: partition.vgroup,
                version: item.position().version,
                attempts: given_up.attempts,
                error: given_up.error.to_string(),
                message,
            };
            self.context.events.event(self.id, kind)
        };
        self.record(letters.iter().map(event).collect())
            .await
            .map_err(|error| error.about("recording dead letters"))
    }

    fn take_loss(&self, partition: &PartitionId) -> Option<Error> {
        let loss = self.sink.take_loss(partition);
        loss.inspect(
            |error| tracing::warn!(integration = %self.id, %error, "integration cannot retry some rows"),
        )
    }

    async fn record_loss(&self, loss: &Error) -> Result<()> {
        let event = self.context.events.event(self.id, EventKind::Error { error: loss.to_string() });
        self.record(vec![event]).await.map_err(|error| error.about("recording an ERROR event"))
    }

    fn attempted(&self, attempt: &Attempt) {
        let counters = Counters::of(attempt);
        self.exported.iter().for_each(|(counter, added)| counter.increment(added(&counters)));
        self.monitor.attempted(attempt);
    }

    fn backlog_lost(&self, error: Error) {
        tracing::warn!(integration = %self.id, %error, "integration lost part of its backlog");
        // Not rate limited: this event is the only record of the loss.
        self.context.events.push(self.id, EventKind::Error { error: error.to_string() });
    }

    fn set_problem(&self, partition: Option<&PartitionId>, problem: Option<Error>) {
        self.monitor.set_problem(partition, problem);
    }
}
