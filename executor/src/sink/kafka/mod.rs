//! Writes messages to Kafka with librdkafka. A delivery report without an error means delivered.

mod config;
mod guard;
mod producer;
mod properties;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use model::{Code, Error, Result};
use parking_lot::Mutex;
use rdkafka::error::RDKafkaErrorCode;
use rdkafka::message::{Header, OwnedHeaders};
use tokio::sync::mpsc;

pub(super) use self::config::KafkaConfig;
use self::producer::{Options, Producer, Record, Report, TOPICS_MAX, Ticket};
use super::address_guard::AddressGuard;
use super::{Batching, OpenContext, Results, Sink};
use crate::envelope::Encoder;
use crate::item::Item;
use crate::template::Renderer;

const CHECK_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause while the producer's buffer is full. librdkafka does not signal free space.
const BUFFER_POLL_INTERVAL: Duration = Duration::from_millis(2);

pub(super) struct KafkaSink {
    config: KafkaConfig,
    options: Options,
    check_timeout: Duration,
    encoder: Encoder,
    renderer: Renderer,
    /// `None` once it is closed.
    producer: tokio::sync::Mutex<Option<Arc<Producer>>>,
    /// For each topic and vgroup, the records of an attempt that has ended before their reports came.
    unreported: Mutex<BTreeMap<(String, u32), Batch>>,
}

/// The records of one attempt.
struct Batch {
    /// By the number in a record's ticket.
    ids: Vec<Option<ItemId>>,
    /// It ends after the last report.
    reports: mpsc::Receiver<Report>,
}

/// The version, the index and the row count of an item. A metadata event has no such identity.
type ItemId = (u64, usize, usize);

/// Keeps an unfinished batch for the partition's next attempt, also if this one is cancelled.
struct Attempt<'a> {
    sink: &'a KafkaSink,
    partition: (String, u32),
    batch: Option<Batch>,
}

/// A record's parts. `value` is reused.
#[derive(Default)]
struct Encoded {
    topic: String,
    key: Option<String>,
    value: Vec<u8>,
}

impl KafkaSink {
    pub(super) fn open(config: &KafkaConfig, context: &OpenContext<'_>) -> Result<Self> {
        let limits = &context.settings.integrations;
        let mut properties = config.properties.clone();
        let client_id = format!("{}-{}-{}", config.client_id_prefix, context.id, context.service_id);
        properties.entry("client.id").or_insert(client_id);
        let limit_ms =
            limits.connection_timeout_sec.saturating_mul(1000).clamp(1000, i32::MAX.unsigned_abs().into());
        let setup = properties.entry("socket.connection.setup.timeout.ms").or_default();
        *setup = setup.parse().map_or(limit_ms, |ms: u64| ms.min(limit_ms)).to_string();
        let guard = AddressGuard { allows_local: limits.allow_local_network_hosts };
        let options = Options { integration: context.name.to_owned(), properties, guard };
        Ok(Self {
            config: config.clone(),
            producer: Some(Arc::new(Producer::new(&options)?)).into(),
            options,
            check_timeout: CHECK_TIMEOUT.min(Duration::from_millis(limit_ms)),
            encoder: Encoder::new(config.format, context),
            renderer: Renderer::new(config.is_missing_empty, context),
            unreported: Mutex::default(),
        })
    }

    /// Replaces a producer that a fatal error has stopped.
    async fn producer(&self) -> Result<Arc<Producer>> {
        let mut slot = self.producer.lock().await;
        let producer =
            slot.as_mut().ok_or_else(|| self.failed(Code::DeliveryFailed, "the producer is closed"))?;
        if producer.is_broken() {
            let options = self.options.clone();
            let fresh = tokio::task::spawn_blocking(move || Producer::new(&options)).await;
            *producer = Arc::new(fresh.map_err(Error::internal)??);
            producer.bootstrap(&self.config.servers);
        }
        Ok(Arc::clone(producer))
    }

    async fn deliver(
        &self,
        producer: &Producer,
        items: &[Item],
        results: &Results,
        batch: &mut Option<Batch>,
    ) {
        let mut is_delivered = vec![false; items.len()];
        if let Some(earlier) = batch {
            // These are waited for and not queued again, so that an outage neither reorders nor multiplies them.
            let indexes: BTreeMap<_, _> =
                items.iter().enumerate().filter_map(|(index, item)| Some((id(item)?, index))).collect();
            while let Some((number, result)) = earlier.reports.recv().await {
                let index = earlier.ids.get(number).and_then(|id| indexes.get(id.as_ref()?));
                if let (Some(&index), Ok(())) = (index, result)
                    && let Some(flag) = is_delivered.get_mut(index)
                {
                    *flag = true;
                    results.set(index, Ok(()));
                }
            }
        }
        let (sender, reports) = mpsc::channel(items.len());
        let batch = batch.insert(Batch { ids: items.iter().map(id).collect(), reports });
        let rest = items
            .iter()
            .enumerate()
            .zip(is_delivered)
            .filter_map(|(item, is_done)| (!is_done).then_some(item));
        self.enqueue(producer, rest.collect(), results, sender).await;
        let (mut reports, mut is_clean) = (Vec::new(), true);
        while batch.reports.recv_many(&mut reports, items.len()).await > 0 {
            for (index, result) in reports.drain(..) {
                is_clean &= result.is_ok();
                results.set(index, result.map_err(|code| self.refused(producer, Code::DeliveryFailed, code)));
            }
        }
        if is_clean {
            producer.clear_connection_error();
        }
    }

    /// Waits while the producer's buffer is full.
    async fn enqueue(
        &self,
        producer: &Producer,
        items: Vec<(usize, &Item)>,
        results: &Results,
        reports: mpsc::Sender<Report>,
    ) {
        let (mut encoded, mut held_back) = (Encoded::default(), BTreeSet::new());
        for (index, item) in items {
            if held_back.contains(&item.originator()) {
                continue;
            }
            if let Err(error) = self.encode(producer, item, &mut encoded) {
                results.set(index, Err(error));
                continue;
            }
            let result = loop {
                let ticket = Ticket { number: index, reports: reports.clone() };
                match producer.send(self.record(item, &encoded, ticket)) {
                    Err(RDKafkaErrorCode::QueueFull) => tokio::time::sleep(BUFFER_POLL_INTERVAL).await,
                    result => break result,
                }
            };
            let Err(code) = result else { continue };
            let error = self.refused(producer, Code::DeliveryFailed, code);
            results.set(index, Err(error.about(format_args!("topic={}", encoded.topic))));
            // A retry of this record can succeed, so it must not be overtaken.
            if self.config.keeps_records && code != RDKafkaErrorCode::MessageSizeTooLarge {
                held_back.insert(item.originator());
            }
        }
    }

    fn encode(&self, producer: &Producer, item: &Item, encoded: &mut Encoded) -> Result<()> {
        let scope = self.renderer.scope(Some(item));
        encoded.topic = scope.render(&"topic", &self.config.topic)?;
        if self.config.topic.has_placeholders() {
            if !config::is_topic(&encoded.topic) {
                return Err(scope.unusable(&"topic", "is not a valid Kafka topic"));
            }
            if !producer.admits(&encoded.topic) {
                return Err(
                    scope.unusable(&"topic", &format!("would exceed the limit of {TOPICS_MAX} topics"))
                );
            }
        }
        encoded.key = self.config.key.as_ref().map(|key| scope.render(&"key", key)).transpose()?;
        encoded.value.clear();
        self.encoder.encode(item, &mut encoded.value)?;
        if item.mqtt().is_some() && std::str::from_utf8(&encoded.value).is_err() {
            encoded.value = STANDARD.encode(&encoded.value).into();
        }
        // librdkafka would report a full buffer for ever.
        if encoded.value.len() > self.config.buffer_bytes {
            let cause =
                format!("the message has {} bytes, which is more than the buffer", encoded.value.len());
            return Err(self.failed(Code::DeliveryFailed, cause).hint("raise bufferMemory"));
        }
        Ok(())
    }

    fn record<'a>(&self, item: &Item, encoded: &'a Encoded, ticket: Ticket) -> Record<'a> {
        let headers = &self.config.headers;
        let add = |all: OwnedHeaders, (key, value): &(String, Vec<u8>)| {
            all.insert(Header { key, value: Some(value) })
        };
        Record {
            topic: &encoded.topic,
            partition: None,
            payload: Some(&encoded.value),
            key: encoded.key.as_deref(),
            // Kafka has no times before 1970. Without a timestamp, the record gets the current time.
            timestamp: Some(item.timestamp_ms()).filter(|ms| *ms > 0),
            headers: (!headers.is_empty()).then(|| headers.iter().fold(OwnedHeaders::new(), add)),
            delivery_opaque: Box::new(ticket),
        }
    }

    fn refused(&self, producer: &Producer, code: Code, cause: impl Display) -> Error {
        match producer.connection_error() {
            Some(connection) => {
                self.failed(code, format_args!("{cause}; last connection error: {connection}"))
            }
            None => self.failed(code, cause),
        }
    }

    fn failed(&self, code: Code, cause: impl Display) -> Error {
        Error::with(code, format_args!("address={} cause={cause}", self.config.servers.to_string_lossy()))
    }
}

#[async_trait]
impl Sink for KafkaSink {
    fn batching(&self) -> Batching {
        Batching::Pipelined
    }

    async fn send(&self, items: &[Item], results: &Results) {
        let Some(position) = items.first().map(Item::position) else { return };
        let producer = match self.producer().await {
            Ok(producer) => producer,
            Err(error) => return results.set_rest(&Err(error)),
        };
        let partition = (position.topic.to_owned(), position.vgroup);
        let batch = self.unreported.lock().remove(&partition);
        let mut attempt = Attempt { sink: self, partition, batch };
        let timeout = self.config.report_timeout;
        if tokio::time::timeout(timeout, self.deliver(&producer, items, results, &mut attempt.batch))
            .await
            .is_ok()
        {
            attempt.batch = None;
        } else {
            let cause = format_args!("no delivery report within {} ms", timeout.as_millis());
            results.set_rest(&Err(self.refused(&producer, Code::DeliveryFailed, cause)));
        }
    }

    /// Lists the topics, because asking for one could create it.
    async fn check(&self) -> Result<Vec<String>> {
        self.start().await?;
        let (producer, timeout) = (self.producer().await?, self.check_timeout);
        let lister = Arc::clone(&producer);
        let topics = tokio::task::spawn_blocking(move || lister.list_topics(timeout))
            .await
            .map_err(Error::internal)?;
        let topics = topics.map_err(|code| self.refused(&producer, Code::ConnectionCheck, code))?;
        let topic = self.config.topic.sample();
        if self.config.topic.has_placeholders() || topics.contains(&topic) {
            return Ok(Vec::new());
        }
        let error = self.failed(Code::ConnectionCheck, format_args!("the topic {topic} does not exist"));
        Err(error.hint("create the topic, or let this user describe it"))
    }

    async fn start(&self) -> Result<()> {
        self.producer().await?.bootstrap(&self.config.servers);
        Ok(())
    }

    async fn close(&self) {
        let producer = self.producer.lock().await.take();
        if let Some(producer) = producer.and_then(Arc::into_inner) {
            producer.close().await;
        }
    }
}

impl Drop for Attempt<'_> {
    fn drop(&mut self) {
        if let Some(batch) = self.batch.take().filter(|_| self.sink.config.keeps_records) {
            self.sink.unreported.lock().insert(std::mem::take(&mut self.partition), batch);
        }
    }
}

fn id(item: &Item) -> Option<ItemId> {
    let (position, rows) = (item.position(), item.rows().len());
    (rows > 0).then_some((position.version, position.index, rows))
}
