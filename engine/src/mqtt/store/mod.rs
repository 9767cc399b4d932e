//! Stores published messages as rows.
//!
//! The task of the publishing connection picks a message's tables (`routes`), decodes it (`json`, `mapping`), checks it
//! against the super table and extends that (`bind`, `evolve`). So a bad or slow message affects only its connection.
//! Its rows then join the queue of their vgroup (`tables`, `lane`), which writes everything that has gathered from all
//! connections as one columnar request (`blocks`).
//!
//! Rule chains write through the same lanes (`chains`), and so do devices whose messages go to a queue (`ingest_queue`).

mod attributes;
mod bind;
mod blocks;
mod chains;
mod datum;
mod evolve;
mod ingest_queue;
mod json;
mod lane;
mod mapping;
mod receipt;
mod retained;
mod routes;
mod system;
mod tables;
mod topic_limit;

use std::fmt::{self, Display};
use std::sync::{Arc, OnceLock};

use mnode::MqttDevice;
use model::mqtt::Message;
use model::{Code, Error, Result};
use parking_lot::Mutex;

pub(crate) use self::attributes::{named_tags, tag_name};
pub use self::attributes::{scope_of, to_json};
use self::bind::Bound;
pub(crate) use self::chains::{ChainTable, SchemaOwner, SystemRows, Telemetry};
use self::datum::Series;
use self::evolve::Destination;
pub(crate) use self::evolve::normal_owner;
use self::receipt::Receipt;
pub use self::receipt::Stored;
use self::retained::RetainedTopics;
use self::routes::{Routes, Target};
use self::tables::Tables;
use self::topic_limit::TopicLimit;
use crate::engine::Engine;

/// The most rows that one message may hold.
const MESSAGE_ROWS_MAX: usize = 10_000;
/// The most memory that the rows of one message may take. A template can repeat a long value in each row.
const MESSAGE_BYTES_MAX: usize = 16 << 20;

/// How messages become rows.
#[derive(Clone, Debug)]
pub struct MqttStoreSettings {
    /// Whether a message that no mapping or integration matches is stored in `_mqtt.messages`.
    pub store_unmatched: bool,
    /// Whether an unknown telemetry key adds a column. Otherwise it is dropped.
    pub auto_columns: bool,
    /// Whether a JSON string that spells a number counts as that number.
    pub type_cast: bool,
    /// Whether an integer gets a BIGINT column instead of a DOUBLE.
    pub integers_as_bigint: bool,
    /// The longest text value, or 0 for the limit of a column.
    pub max_string_bytes: usize,
    /// The most topics with a retained message.
    pub retained_max: usize,
    /// The most child tables in `_mqtt`. A topic has one in `messages`, and one in `retained`.
    pub topics_max: usize,
    /// Whether what devices send goes to the queue Main instead of their tables.
    pub ingests_into_queue: bool,
}

impl Default for MqttStoreSettings {
    fn default() -> Self {
        Self {
            store_unmatched: true,
            auto_columns: true,
            type_cast: true,
            integers_as_bigint: false,
            max_string_bytes: 0,
            retained_max: 100_000,
            topics_max: 1_000_000,
            ingests_into_queue: false,
        }
    }
}

/// What the MQTT listener and the rule chains of a node share.
#[derive(Default)]
pub(crate) struct SharedStore {
    chain_settings: OnceLock<MqttStoreSettings>,
    tables: Tables,
}

impl fmt::Debug for SharedStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SharedStore").finish_non_exhaustive()
    }
}

impl Engine {
    /// Sets how rule chains save telemetry and attributes. Only the first call has an effect.
    pub fn set_store_settings(&self, settings: MqttStoreSettings) {
        self.store.chain_settings.get_or_init(|| settings);
    }
}

/// Stores the messages of all MQTT connections of a node. It runs no task while nothing is queued.
#[derive(Clone)]
pub struct MqttStore(Arc<Store>);

struct Store {
    engine: Arc<Engine>,
    settings: MqttStoreSettings,
    routes: Mutex<Option<Arc<Routes>>>,
    retained: RetainedTopics,
    topic_limit: TopicLimit,
}

impl MqttStore {
    /// Creates nothing until the first message arrives.
    #[must_use]
    pub fn new(engine: Arc<Engine>, settings: MqttStoreSettings) -> Self {
        let (routes, retained, topic_limit) = Default::default();
        Self(Arc::new(Store { engine, settings, routes, retained, topic_limit }))
    }

    /// The store for the writes of rule chains.
    pub(crate) fn of(engine: &Arc<Engine>) -> Self {
        Self::new(Arc::clone(engine), engine.store.chain_settings.get().cloned().unwrap_or_default())
    }

    /// Queues authorized messages in order, and keeps or clears retained messages. Waits while a queue is full or a
    /// schema is extended.
    pub async fn submit(&self, device: Option<&Arc<MqttDevice>>, messages: Vec<Arc<Message>>) -> Stored {
        let (receipt, stored) = Receipt::new(messages.len());
        let (device, mut rest) = (device.map(Arc::as_ref), messages.as_slice());
        while !rest.is_empty() {
            let (first, routes) = (messages.len() - rest.len(), self.0.routes());
            let length = self.0.queued_run_length(device.is_some(), &routes, rest);
            let run = rest.split_off(..length.max(1)).unwrap_or_default();
            if let Some(device) = device.filter(|_| length > 0)
                && self.0.queue_run(device, run, &receipt, first).await.is_ok()
            {
                continue;
            }
            // A run that has failed comes here too, so that each message gets its own result.
            for (index, message) in (first..).zip(run) {
                if let Err(error) = self.0.queue_message(device, &routes, message, &receipt, index).await {
                    receipt.fail(index, error);
                }
            }
        }
        stored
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
            Box::pin(self.engine.mqtt_relay().pass_response(&device.name, id, &message.payload)).await;
        }
        let is_logged = is_unmatched || routes.has_integration(&message.topic);
        // A retained message of the device API would reach other devices.
        let is_retained = message.retain && !super::is_device_api(&message.topic);
        let properties = if is_logged || is_retained { system::check_sizes(message)? } else { None };
        let messages = match &routes.messages {
            _ if !is_logged => None,
            Ok(Some(messages)) => Some(messages.clone()),
            _ => Some(Box::pin(self.engine.ensure_mqtt_database()).await?),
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
                self.bind(&mapping.destination(), &mapping.series(message, &payload)?).await?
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
            self.queue(table, rows, message.received_ns, receipt.ticket(index)).await?;
        }
        Ok(())
    }

    async fn bind_telemetry(&self, device: &MqttDevice, message: &Message) -> Result<Vec<Bound>> {
        let document = json::parse(&message.payload)?;
        let series = Series { points: json::telemetry(&document)?, ..Series::of_device(device) };
        let destination = Destination::of_device(device, self.settings.auto_columns);
        self.bind(&destination, &[series]).await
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

fn bad_payload(detail: impl Display) -> Error {
    Error::with(Code::MqttPayload, detail).hint("docs/mqtt-tables.md lists the payload formats and types")
}

/// Fails if `count` is above `max`.
fn check_size(what: impl Display, count: usize, max: usize) -> Result<()> {
    if count <= max {
        return Ok(());
    }
    Err(Error::with(Code::MqttTooLarge, format_args!("{what}={count} limit={max}"))
        .hint("send less in one message; docs/mqtt-tables.md lists the limits"))
}
