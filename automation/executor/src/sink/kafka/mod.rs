//! Writes messages to Kafka with librdkafka. A delivery report without an error means delivered.
//!
//! A broker accepts or refuses a batch as a whole. The records of a refused batch are therefore sent again one by one.

mod callbacks;
mod client;
mod config;
mod guard;
mod producer;
mod properties;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use async_trait::async_trait;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use model::{Code, Result};
use parking_lot::Mutex;
use rdkafka::error::RDKafkaErrorCode;
use tokio::sync::mpsc;

pub(crate) use self::callbacks::{Callbacks, Options};
use self::client::BUFFER_POLL_INTERVAL;
pub(crate) use self::client::{KafkaClient, Outgoing};
pub(crate) use self::config::{
    CONNECTION_DEFAULTS, Charset, KafkaConfig, ProducerConfig, check_topic, client_id_prefix, is_topic,
    servers,
};
pub(crate) use self::guard::bootstrap;
use self::producer::{Producer, Report, Ticket, is_about_batch};
pub(crate) use self::properties::{Properties, parse as other_properties};
use super::interface::Sink;
use crate::envelope::Encoder;
use crate::item::Item;
use crate::pack::{Batching, Results};
use crate::sink_context::OpenContext;
use crate::template::Renderer;

const CHECK_TIMEOUT: Duration = Duration::from_secs(10);
/// The records that are encoded before they are queued.
const ENCODED_MAX: usize = 64;

pub(super) struct KafkaSink {
    config: KafkaConfig,
    client: KafkaClient,
    check_timeout: Duration,
    encoder: Encoder,
    renderer: Renderer,
    /// For each topic and vgroup, the records of an attempt that has ended before their reports came.
    unreported: Mutex<BTreeMap<(String, u32, bool), Batch>>,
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
    /// The topic, the vgroup, and whether the items are retried dead letters, which are sent beside the others.
    partition: (String, u32, bool),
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
        let client_id = format!("{}-{}-{}", config.client_id_prefix, context.id, context.service_id);
        let timeout_limit = Duration::from_secs(context.settings.integrations.connection_timeout_sec.max(1));
        Ok(Self {
            config: config.clone(),
            client: KafkaClient::open(&config.producer, context.name, client_id, context.settings)?,
            check_timeout: CHECK_TIMEOUT.min(timeout_limit),
            encoder: Encoder::new(config.format, context),
            renderer: Renderer::new(config.is_missing_empty, context),
            unreported: Mutex::default(),
        })
    }

    /// Adds the indexes of the records whose batch was refused to `refused`. They get no result.
    async fn deliver(
        &self,
        producer: &Producer,
        items: &[Item],
        results: &Results,
        batch: &mut Option<Batch>,
        refused: &mut Vec<usize>,
    ) {
        let mut is_delivered = vec![false; items.len()];
        if let Some(earlier) = batch {
            // These are waited for and not queued again, so that an outage neither reorders nor multiplies them.
            let indexes: BTreeMap<_, _> =
                items.iter().enumerate().filter_map(|(index, item)| Some((id(item)?, index))).collect();
            while let Some((number, result)) = earlier.reports.recv().await {
                let index = earlier.ids.get(number).and_then(|id| indexes.get(id.as_ref()?));
                if let (Some(&index), Ok(_)) = (index, result)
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
                match result {
                    Ok(_) => results.set(index, Ok(())),
                    Err(code) if is_about_batch(code) => refused.push(index),
                    Err(code) => results.set(index, Err(self.client.undelivered(producer, code))),
                }
            }
        }
        if is_clean {
            producer.clear_connection_error();
        }
    }

    /// Sends the items at the ascending indexes `refused` again, each in a batch of its own.
    async fn deliver_unbatched(&self, items: &[Item], refused: &[usize], results: &Results) -> Result<()> {
        let producer = self.client.unbatched_producer().await?;
        // A record's timeout runs while it is queued, so only a few are queued at a time.
        for indexes in refused.chunks(ENCODED_MAX) {
            let group = Vec::from_iter(indexes.iter().filter_map(|&index| Some((index, items.get(index)?))));
            let (sender, mut reports) = mpsc::channel(indexes.len());
            let sending = async {
                self.enqueue(&producer, group, results, sender).await;
                while let Some((index, result)) = reports.recv().await {
                    results.set(
                        index,
                        result.map(drop).map_err(|code| self.client.undelivered(&producer, code)),
                    );
                }
            };
            results.note_progress();
            let sent = tokio::time::timeout(self.config.producer.report_timeout, sending).await;
            sent.map_err(|_| self.client.unreported(&producer))?;
        }
        producer.clear_connection_error();
        Ok(())
    }

    /// Waits while the producer's buffer is full.
    async fn enqueue(
        &self,
        producer: &Producer,
        items: Vec<(usize, &Item)>,
        results: &Results,
        reports: mpsc::Sender<Report>,
    ) {
        let (mut buffers, mut held_back) = (Vec::new(), BTreeSet::new());
        for chunk in items.chunks(ENCODED_MAX) {
            // Records that are queued in quick succession share a produce request.
            buffers.resize_with(chunk.len(), Encoded::default);
            let encode = |((_, item), encoded)| self.encode(producer, item, encoded);
            let outcomes = Vec::from_iter(chunk.iter().copied().zip(&mut buffers).map(encode));
            for ((&(index, item), encoded), outcome) in chunk.iter().zip(&buffers).zip(outcomes) {
                if held_back.contains(&item.originator()) {
                    continue;
                }
                if let Err(error) = outcome {
                    results.set(index, Err(error));
                    continue;
                }
                let result = loop {
                    let ticket = Ticket { number: index, reports: reports.clone() };
                    match producer.send(self.client.record(&self.outgoing(item, encoded), ticket)) {
                        Err(RDKafkaErrorCode::QueueFull) => tokio::time::sleep(BUFFER_POLL_INTERVAL).await,
                        result => break result,
                    }
                };
                let Err(code) = result else { continue };
                let error = self.client.undelivered(producer, code);
                results.set(index, Err(error.about(format_args!("topic={}", encoded.topic))));
                // A retry of this record can succeed, so it must not be overtaken.
                if self.config.keeps_records && code != RDKafkaErrorCode::MessageSizeTooLarge {
                    held_back.insert(item.originator());
                }
            }
        }
    }

    fn encode(&self, producer: &Producer, item: &Item, encoded: &mut Encoded) -> Result<()> {
        let scope = self.renderer.scope(Some(item));
        encoded.topic = scope.render(&"topic", &self.config.topic)?;
        if self.config.topic.has_placeholders() {
            producer.admit(&encoded.topic).map_err(|problem| scope.unusable(&"topic", &problem))?;
        }
        encoded.key = self.config.key.as_ref().map(|key| scope.render(&"key", key)).transpose()?;
        encoded.value.clear();
        encoded.value.reserve(512);
        match &self.config.payload {
            Some(template) => template.write(&scope, &mut encoded.value)?,
            None => self.encoder.encode(item, &mut encoded.value).map(drop)?,
        }
        if item.mqtt().is_some() && std::str::from_utf8(&encoded.value).is_err() {
            encoded.value = STANDARD.encode(&encoded.value).into();
        }
        self.client.check_size(&encoded.value)
    }

    fn outgoing<'a>(&'a self, item: &Item, encoded: &'a Encoded) -> Outgoing<'a> {
        Outgoing {
            topic: &encoded.topic,
            key: encoded.key.as_deref(),
            value: &encoded.value,
            headers: &self.config.headers,
            timestamp_ms: item.timestamp_ms(),
        }
    }
}

#[async_trait]
impl Sink for KafkaSink {
    fn batching(&self) -> Batching {
        Batching::Pipelined
    }

    async fn send(&self, items: &[Item], results: &Results) {
        let Some(position) = items.first().map(Item::position) else { return };
        let producer = match self.client.producer().await {
            Ok(producer) => producer,
            Err(error) => return results.set_rest(&Err(error)),
        };
        let partition =
            (position.topic.to_owned(), position.vgroup, items.first().is_some_and(Item::is_retry));
        let batch = self.unreported.lock().remove(&partition);
        let mut attempt = Attempt { sink: self, partition, batch };
        let mut refused = Vec::new();
        let delivering = self.deliver(&producer, items, results, &mut attempt.batch, &mut refused);
        let is_reported = tokio::time::timeout(self.config.producer.report_timeout, delivering).await.is_ok();
        if is_reported {
            attempt.batch = None;
        }
        refused.sort_unstable();
        if !refused.is_empty()
            && let Err(error) = self.deliver_unbatched(items, &refused, results).await
        {
            results.set_rest(&Err(error));
        }
        if !is_reported {
            results.set_rest(&Err(self.client.unreported(&producer)));
        }
    }

    /// Lists the topics, because asking for one could create it.
    async fn check(&self) -> Result<Vec<String>> {
        let topics = self.client.check(self.check_timeout).await?;
        let topic = self.config.topic.sample();
        if self.config.topic.has_placeholders() || topics.contains(&topic) {
            return Ok(Vec::new());
        }
        let error =
            self.client.failed(Code::ConnectionCheck, format_args!("the topic {topic} does not exist"));
        Err(error.hint("create the topic, or let this user describe it"))
    }

    async fn start(&self) -> Result<()> {
        self.client.start().await
    }

    async fn close(&self) {
        self.client.close().await;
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
