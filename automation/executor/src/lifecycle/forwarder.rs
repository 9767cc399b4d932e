//! Connects a managed consumer to a sink, and to the integration's events and metrics.

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use client::Message;
use metrics::{Counter, Histogram, counter, histogram};
use model::executor::EventKind;
use model::integration::IntegrationId;
use model::{Error, Result};
use tokio::time::Instant;

use super::Lifecycle;
use super::context::Context;
use super::monitor::{Counters, Monitor};
use crate::envelope::write_payload;
use crate::events::dead_letter;
use crate::item::{Item, Splitter, notifications};
use crate::managed::Handler;
use crate::pack::{Attempt, Attempts, GivenUp, Results, Sender, Settled};
use crate::sink::Sink;
use crate::statistics::Statistics;
use crate::stop::Stop;
use crate::work::{Items, PartitionId};

pub(super) struct Forwarder {
    context: Arc<Context>,
    monitor: Arc<Monitor>,
    id: IntegrationId,
    exported: Vec<Exported>,
    sink: Arc<dyn Sink>,
    attempts: Attempts,
    splitter: Splitter,
    reads_alerts: bool,
    send_seconds: Histogram,
}

impl Forwarder {
    pub(super) fn new(
        lifecycle: &Lifecycle,
        sink: Arc<dyn Sink>,
        is_per_block: bool,
        attempts: Attempts,
    ) -> Self {
        let Lifecycle { context, integration, monitor, .. } = lifecycle;
        let label = label(&integration.name);
        let labels = [("integration", label.clone()), ("type", integration.sink.to_string())];
        Self {
            context: Arc::clone(context),
            monitor: Arc::clone(monitor),
            id: integration.id,
            exported: exported(&label, integration.sink.name(), &context.events.statistics),
            sink,
            attempts,
            splitter: Splitter::new(integration.filters.clone(), is_per_block),
            reads_alerts: integration.reads_alerts(),
            send_seconds: histogram!("tidemark_integration_send_seconds", &labels),
        }
    }
}

/// A name as the value of a label. The exporter takes a backslash as an escape that is already there.
pub(super) fn label(name: &str) -> String {
    name.replace('\\', r"\\")
}

/// A counter of `/metrics` or of the log, and what an attempt adds to it.
pub(super) type Exported = (Counter, fn(&Counters) -> u64);

/// Registers the counters once, because looking them up costs more than a small pack's bookkeeping.
pub(super) fn exported(label: &str, sink: &'static str, statistics: &Statistics) -> Vec<Exported> {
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
        (statistics.activity([sink, "msg_uplink", "success"]), |counters| counters.successful),
        (statistics.activity([sink, "msg_uplink", "failed"]), |counters| counters.given_up()),
    ]
}

#[async_trait]
impl Sender for Forwarder {
    type Item = Item;

    async fn send(&self, items: &[Item], results: &Results) {
        let started = Instant::now();
        self.sink.send(items, results).await;
        self.send_seconds.record(started.elapsed());
    }

    fn attempted(&self, partition: &PartitionId, attempt: &Attempt) {
        let counters = Counters::of(attempt);
        self.exported.iter().for_each(|(counter, added)| counter.increment(added(&counters)));
        self.monitor.attempted(attempt);
        self.monitor
            .set_problem(Some(partition), attempt.errors.first().or(attempt.outage.as_ref()).cloned());
    }
}

#[async_trait]
impl Handler for Forwarder {
    type Item = Item;

    fn items(&self, message: &Message) -> Items<Item> {
        let items = self.splitter.split(message);
        if self.reads_alerts { notifications(items, self.id) } else { items }
    }

    async fn settle(&self, partition: &PartitionId, items: &Arc<Vec<Item>>, stop: &Stop) -> Settled {
        self.attempts.run(self, partition, items, stop).await
    }

    async fn dead_letters(&self, partition: &PartitionId, letters: &[(Item, GivenUp)]) -> Result<()> {
        let event = |(item, given_up): &(Item, GivenUp)| {
            let mut payload = Vec::new();
            write_payload(item, &mut payload);
            let message = String::from_utf8(payload).unwrap_or_default();
            dead_letter(partition, item.position().version, given_up, message, item.to_body())
        };
        let recorded = self.context.record(self.id, letters.iter().map(event).collect()).await;
        recorded.map_err(|error| error.about("recording dead letters"))
    }

    async fn refused_rows(&self, partition: &PartitionId) -> BTreeMap<u64, usize> {
        self.sink.refused_rows(partition).await
    }

    fn take_loss(&self, partition: &PartitionId) -> Option<Error> {
        self.sink.take_loss(partition)
    }

    async fn record_loss(&self, loss: &Error) -> Result<()> {
        tracing::warn!(integration = %self.id, error = %loss, "integration cannot retry some rows");
        let event = EventKind::Error { error: loss.to_string() };
        self.context
            .record(self.id, vec![event])
            .await
            .map_err(|error| error.about("recording an ERROR event"))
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
