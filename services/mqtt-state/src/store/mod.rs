//! Stores published messages as rows.
//!
//! The task of the publishing connection picks a message's tables (`routes`), decodes it (`mapping`), and hands its rows to
//! the [`RowWriter`]. With `ingest = "queue"`, what a device sends goes to the log of the queue Main (`ingest_queue`).

mod attributes;
mod ingest_queue;
mod mapping;
mod retained;
mod routes;
mod system;
mod topic_limit;

use std::sync::Arc;

use engine::Engine;
use futures::future::BoxFuture;
use ingest::{Bound, Destination, Receipt, RowWriter, Series, Stored, json};
use mnode::MqttDevice;
use model::mqtt::Message;
use model::{Code, Result};
use parking_lot::Mutex;
use routing::relay::MqttRelay;
use system_logs::SystemLogs;

use self::retained::RetainedTopics;
use self::routes::{Routes, Target};
use self::topic_limit::TopicLimit;
use crate::device_api::is_device_api;
use crate::settings::MqttStoreSettings;

/// Stores the messages of all MQTT connections of a node. It runs no task while nothing is queued.
#[derive(Clone)]
pub struct MqttStore(Arc<Store>);

struct Store {
    engine: Arc<Engine>,
    logs: Arc<SystemLogs>,
    writer: Arc<RowWriter>,
    relay: Arc<MqttRelay>,
    settings: MqttStoreSettings,
    routes: Mutex<Option<Arc<Routes>>>,
    retained: RetainedTopics,
    topic_limit: TopicLimit,
}

impl MqttStore {
    pub(crate) fn new(
        engine: Arc<Engine>,
        logs: Arc<SystemLogs>,
        writer: Arc<RowWriter>,
        relay: Arc<MqttRelay>,
        settings: MqttStoreSettings,
    ) -> Self {
        let (routes, retained, topic_limit) = Default::default();
        Self(Arc::new(Store { engine, logs, writer, relay, settings, routes, retained, topic_limit }))
    }

    /// Queues authorized messages in order, and keeps or clears retained messages. Waits while a queue is full or a
    /// schema is extended.
    #[inline(never)]
    #[expect(
        clippy::async_yields_async,
        reason = "the caller queues further messages before it awaits these"
    )]
    pub fn submit<'a>(
        &'a self,
        device: Option<&'a Arc<MqttDevice>>,
        messages: Vec<Arc<Message>>,
    ) -> BoxFuture<'a, Stored> {
        Box::pin(async move {
            let (receipt, stored) = Receipt::new(messages.len());
            let cache = self.0.engine.cache();
            // An old catalog may lack the mapping that a message is meant for.
            if let Err(error) = cache.admit().await {
                (0..messages.len()).for_each(|index| receipt.fail(index, error.clone()));
                return stored;
            }
            let (device, mut rest) = (device.map(Arc::as_ref), messages.as_slice());
            while !rest.is_empty() {
                let (first, routes) = (messages.len() - rest.len(), self.0.routes());
                let length = self.0.queued_run_length(device.is_some(), &routes, rest);
                let run = rest.split_off(..length.max(1)).unwrap_or_default();
                if let Some(device) = device.filter(|_| length > 0) {
                    match self.0.queue_run(device, run, &receipt, first).await {
                        Ok(()) => continue,
                        Err(error) if matches!(error.code(), Code::MqttPayload | Code::MqttTooLarge) => {}
                        // Each message would wait as long for the same error.
                        Err(error) => {
                            let error = cache.explain_now(error);
                            (first..first + run.len()).for_each(|index| receipt.fail(index, error.clone()));
                            continue;
                        }
                    }
                }
                // A run with a bad message comes here too, so that each message gets its own result.
                for (index, message) in (first..).zip(run) {
                    if let Err(error) = self.0.queue_message(device, &routes, message, &receipt, index).await
                    {
                        receipt.fail(index, cache.explain_now(error));
                    }
                }
            }
            stored
        })
    }
}

impl Store {
    /// Queues nothing unless the whole message is valid.
    async fn queue_message(
        &self,
        device: Option<&MqttDevice>,
        routes: &Routes,
        message: &Message,
        receipt: &Arc<Receipt>,
        index: usize,
    ) -> Result<()> {
        let target = routes.target(device.is_some(), &message.topic);
        let is_queued = self.settings.ingests_into_queue;
        let is_unmatched = self.settings.store_unmatched
            && match target {
                Target::RpcRequest(_) | Target::RpcResponse(_) => !is_queued,
                _ => matches!(target, Target::None),
            };
        if let (Target::RpcResponse(id), Some(device)) = (target, device) {
            self.relay.pass_response(&device.name, id, &message.payload).await;
        }
        let is_logged = is_unmatched || routes.has_integration(&message.topic);
        // A retained message of the device API would reach other devices.
        let is_retained = message.retain && !is_device_api(&message.topic);
        let properties = if is_logged || is_retained { system::check_sizes(message)? } else { None };
        let messages = match &routes.messages {
            _ if !is_logged => None,
            Ok(Some(messages)) => Some(messages.clone()),
            _ => Some(self.logs.ensure_mqtt_database().await?),
        };
        let mut bound = match (target, device) {
            (Target::Telemetry | Target::Attributes | Target::RpcRequest(_), Some(device)) if is_queued => {
                self.bind_queued(target, device, message).await?
            }
            (Target::Telemetry, Some(device)) => self.bind_telemetry(device, message).await?,
            (Target::Attributes, Some(device)) => {
                Box::pin(self.set_attributes(device, &message.payload)).await.map(|()| Vec::new())?
            }
            (Target::Mapping(mapping), _) => {
                let payload = mapping.parse(&message.payload)?;
                self.writer.bind(&mapping.destination(), &mapping.series(message, &payload)?).await?
            }
            _ => Vec::new(),
        };
        bound.extend(messages.map(|messages| self.bind_logged(messages, message, properties.as_deref())));
        let mut tables = Vec::with_capacity(bound.len() + usize::from(is_retained));
        for rows in &bound {
            tables.push(self.table(rows).await?);
        }
        if is_retained
            && let Some(rows) = Box::pin(self.bind_retained(message, properties.as_deref())).await?
        {
            tables.push(self.table(&rows).await?);
            bound.push(rows);
        }
        for (table, rows) in tables.into_iter().zip(bound) {
            self.writer.queue(table, rows, message.received_ns, receipt.ticket(index)).await?;
        }
        Ok(())
    }

    async fn bind_telemetry(&self, device: &MqttDevice, message: &Message) -> Result<Vec<Bound>> {
        let document = json::parse(&message.payload)?;
        let series = Series { points: json::telemetry(&document)?, ..Series::of_device(device) };
        let destination = Destination::of_device(device, self.settings.auto_columns);
        self.writer.bind(&destination, &[series]).await
    }

    /// The routes for the current metadata.
    fn routes(&self) -> Arc<Routes> {
        let metadata = self.engine.metadata();
        let mut cached = self.routes.lock();
        match cached.as_ref().filter(|routes| routes.is_for(&metadata)) {
            Some(routes) => Arc::clone(routes),
            None => Arc::clone(cached.insert(Arc::new(Routes::new(metadata)))),
        }
    }
}
