//! With `ingest = "queue"`, turns what a device sends into messages of the queue Main.

use std::sync::Arc;

use futures::future::BoxFuture;
use ingest::messages::{Rejections, Row, bad_payload, json};
use ingest::{Datum, RejectedValue};
use mnode::MqttDevice;
use model::mqtt::Message as Published;
use model::rules::{MAIN, Message, Originator, POST_ATTRIBUTES, POST_TELEMETRY, Queued, Route, Uuid};
use model::{Clock as _, Code, DatabaseInfo, Error, Precision, Result};
use routing::relay::rpc;
use row_writer::{Bound, Receipt, Table, device_originator};
use serde_json::{Map, Value as Json, json};
use system_logs::{latest_queued_time_ns, queue_rows};

use super::attributes::client_attributes;
use super::decode::document;
use super::publisher::Publisher;
use super::readings::{Reading, Times, push_readings};
use super::routes::{Routes, Target};
use super::state::{MqttStore, Store};
use crate::device_api::GatewayTopic;

const RPC_REQUEST: &str = "TO_SERVER_RPC_REQUEST";
/// The payloads of the messages that are queued as one job. It keeps their rows below the limit of one message.
const RUN_BYTES_MAX: usize = 64 << 10;

impl MqttStore {
    /// Reports that a connection has begun or ended. Its end disconnects the sub-devices of a gateway. With
    /// `ingest = "queue"`, it returns once the events are durable.
    ///
    /// # Errors
    /// The log of Main cannot be created or reached.
    #[inline(never)]
    pub fn report_presence<'a>(
        &'a self,
        publisher: &'a Publisher,
        is_connected: bool,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let mut devices = if is_connected { Vec::new() } else { publisher.connected.remove_all() };
            devices.extend(publisher.device.clone());
            self.0.queue_events(self.0.events(&devices, is_connected).await?).await
        })
    }
}

impl Store {
    /// The rows in the log of Main which say that the devices have connected or disconnected.
    pub(super) async fn events(&self, devices: &[Arc<MqttDevice>], is_connected: bool) -> Result<Vec<Bound>> {
        if !self.settings.ingests_into_queue {
            return Ok(Vec::new());
        }
        let now_ns = self.engine.clock().now_ns();
        let (kind, key) = if is_connected {
            ("CONNECT_EVENT", "lastConnectTime")
        } else {
            ("DISCONNECT_EVENT", "lastDisconnectTime")
        };
        let data = json!({"active": is_connected, key: Precision::Ms.ticks_from_ns(now_ns)});
        let mut all = Vec::with_capacity(devices.len());
        for device in devices {
            let event = message(Arc::new(device_originator(device)), kind, now_ns, data.to_string());
            all.push(self.bind_encoded(&event, vec![encode(&event)?]).await?);
        }
        Ok(all)
    }

    /// Queues the rows of [`Self::events`], and returns once they are durable.
    pub(super) async fn queue_events(&self, events: Vec<Bound>) -> Result<()> {
        let (receipt, stored) = Receipt::new(1);
        for bound in events {
            let now_ns = bound.checked_ns;
            self.writer.queue(self.table(&bound).await?, bound, now_ns, receipt.ticket(0)).await?;
        }
        drop(receipt);
        stored.all().await
    }

    /// The first `messages`, if they are telemetry from one socket read that goes only to Main.
    pub(super) fn queued_run<'a>(
        &self,
        publisher: &Publisher,
        routes: &Routes,
        messages: &'a [Arc<Published>],
    ) -> &'a [Arc<Published>] {
        let is_queued = |first: &&Arc<Published>| {
            self.settings.ingests_into_queue
                && matches!(
                    routes.target(publisher.device.as_deref(), &first.topic),
                    Target::Telemetry | Target::Gateway(GatewayTopic::Telemetry)
                )
                && !routes.has_integration(&first.topic)
        };
        let Some(first) = messages.first().filter(is_queued) else { return &[] };
        let mut bytes = 0;
        let belongs = |message: &&Arc<Published>| {
            bytes += message.payload.len();
            bytes <= RUN_BYTES_MAX && message.received_ns == first.received_ns && message.topic == first.topic
        };
        messages.get(..messages.iter().take_while(belongs).count()).unwrap_or_default()
    }

    /// The rows in the log of Main for such a run of a device's own telemetry.
    pub(super) async fn bind_run(
        &self,
        device: &MqttDevice,
        run: &[Arc<Published>],
        rejected: &mut Rejections,
    ) -> Result<Option<Bound>> {
        let (times, mut readings) = (self.times(device)?, Vec::with_capacity(run.len()));
        for published in run {
            push_readings(&published.payload, times, &mut readings, rejected);
        }
        self.bind_readings(device, readings, run.first().map_or(0, |first| first.received_ns), rejected).await
    }

    /// The rows in the log of Main for a message of the device API.
    pub(super) async fn bind_queued(
        &self,
        target: Target<'_>,
        device: &MqttDevice,
        published: &Published,
        rejected: &mut Rejections,
    ) -> Result<Option<Bound>> {
        let (payload, now_ns) = (published.payload.as_slice(), published.received_ns);
        match target {
            Target::Telemetry => {
                let mut readings = Vec::new();
                push_readings(payload, self.times(device)?, &mut readings, rejected);
                self.bind_readings(device, readings, now_ns, rejected).await
            }
            Target::RpcRequest(_, id) => {
                rpc::check_request_id(id).map_err(|error| bad_payload(error.message()))?;
                let document = json::parse_lenient(payload, rejected)?;
                if !document.get("method").is_some_and(Json::is_string) {
                    return Err(bad_payload("an RPC request needs the string \"method\""));
                }
                let mut request =
                    message(Arc::new(device_originator(device)), RPC_REQUEST, now_ns, document.to_string());
                let Message { metadata, originator, .. } = &mut request.message;
                metadata.set("requestId", id);
                metadata.set("serviceId", self.engine.endpoint());
                metadata.set("sessionId", originator.id().to_string());
                self.bind_encoded(&request, vec![encode(&request)?]).await.map(Some)
            }
            _ => {
                let Some(members) = client_attributes(document(payload, rejected), rejected) else {
                    return Ok(None);
                };
                self.bind_queued_attributes(device, members, now_ns, rejected).await
            }
        }
    }

    /// The rows in the log of Main for client attributes.
    pub(super) async fn bind_queued_attributes(
        &self,
        device: &MqttDevice,
        members: Map<String, Json>,
        now_ns: i64,
        rejected: &mut Rejections,
    ) -> Result<Option<Bound>> {
        let (data, mut encoded) = (Json::Object(members).to_string(), Vec::new());
        let mut queued = message(Arc::new(device_originator(device)), POST_ATTRIBUTES, now_ns, data);
        encode_values(&mut queued, &mut encoded, rejected)?;
        if encoded.is_empty() { Ok(None) } else { self.bind_encoded(&queued, encoded).await.map(Some) }
    }

    pub(super) fn times(&self, device: &MqttDevice) -> Result<Times<'_>> {
        let catalog = self.engine.cache().catalog();
        let options = &catalog.database(&device.database)?.info.options;
        let now_ns = self.engine.clock().now_ns();
        let oldest = *options.accepted_ticks(now_ns).start();
        Ok(Times {
            rules: self.writer.time_rules(),
            oldest_ns: options.precision.convert(oldest, Precision::Ns),
            received_ns: now_ns,
        })
    }

    /// The rows for the readings, if there is any.
    pub(super) async fn bind_readings(
        &self,
        device: &MqttDevice,
        readings: Vec<Reading>,
        now_ns: i64,
        rejected: &mut Rejections,
    ) -> Result<Option<Bound>> {
        if readings.is_empty() {
            return Ok(None);
        }
        let mut queued = message(Arc::new(device_originator(device)), POST_TELEMETRY, now_ns, String::new());
        let times = self.reading_times(&queued.message.originator, &readings, now_ns).await?;
        let mut encoded = Vec::with_capacity(readings.len());
        for (reading, ts_ns) in readings.into_iter().zip(times) {
            let message = &mut queued.message;
            (message.id, message.ts_ns) = (new_id(now_ns), ts_ns);
            message.data = reading.values;
            message.metadata.set("ts", message.ts_ms().to_string());
            encode_values(&mut queued, &mut encoded, rejected)?;
        }
        if encoded.is_empty() { Ok(None) } else { self.bind_encoded(&queued, encoded).await.map(Some) }
    }

    /// The `encoded` messages have the originator of `sample`.
    async fn bind_encoded(&self, sample: &Queued, encoded: Vec<Vec<u8>>) -> Result<Bound> {
        let (_, stable) = self.logs.ensure_queue_log(MAIN).await?;
        Ok(Bound::of_system_rows(
            queue_rows(stable, sample.partition_key(), encoded),
            self.engine.clock().now_ns(),
        ))
    }

    /// A reading without a time gets one that no other reading of the device has, in its database's precision.
    async fn reading_times(
        &self,
        device: &Originator,
        readings: &[Reading],
        received_ns: i64,
    ) -> Result<Vec<i64>> {
        let database = Arc::clone(&self.engine.cache().catalog().database(&device.database)?.info);
        let (table, precision) =
            (self.writer.cached_table(&database, &device.name)?, database.options.precision);
        if !table.knows_queued_times() {
            Box::pin(self.recover_times(&database, device, &table)).await?;
        }
        let row = |reading: &Reading| Row {
            tick: reading.ts_ns.map(|ns| precision.ticks_from_ns(ns)),
            is_generated: false,
            cells: Vec::new(),
        };
        let mut rows = Vec::from_iter(readings.iter().map(row));
        self.writer.assign_times((&database, &device.name), &table, &mut rows, received_ns).await?;
        let assigned =
            |row: &Row| row.tick.map_or(received_ns, |tick| precision.convert(tick, Precision::Ns));
        Ok(readings
            .iter()
            .zip(&rows)
            .map(|(reading, row)| reading.ts_ns.unwrap_or_else(|| assigned(row)))
            .collect())
    }

    /// The times that the server assigned before its start can be ahead of the clock. They are in the log or the table.
    async fn recover_times(&self, database: &DatabaseInfo, device: &Originator, table: &Table) -> Result<()> {
        let (engine, precision) = (&self.engine, database.options.precision);
        let mut last = 0;
        if let Some(range_ns) = self.writer.recovered_range_ns(precision) {
            let found = engine.lookup_tables(&[(database.id, &device.name)]).await?.pop().flatten();
            let stored = self.writer.last_stored(database, found.as_deref()).await?;
            let (_, log) = self.logs.ensure_queue_log(MAIN).await?;
            let _turn = self.writer.recovery_turn().await?;
            let queued_ns = latest_queued_time_ns(engine, &log, device, range_ns).await?;
            last = stored.max(precision.ticks_from_ns(queued_ns));
        }
        self.writer.set_queued_times(table, precision, last);
        Ok(())
    }
}

fn encode(queued: &Queued) -> Result<Vec<u8>> {
    let too_large = |error: Error| Error::text(Code::MqttTooLarge, error.message());
    queued.encode().map_err(|error| too_large(error).hint("send less in one message"))
}

/// Encodes a message whose data is an object of values. If it is too large, its values are divided among several messages,
/// and those that are too large by themselves are rejected.
fn encode_values(queued: &mut Queued, encoded: &mut Vec<Vec<u8>>, rejected: &mut Rejections) -> Result<()> {
    /// The braces of the data, and the most that its length takes.
    const FRAME_BYTES: usize = 8;
    let reason = match encode(queued) {
        Ok(bytes) => {
            encoded.push(bytes);
            return Ok(());
        }
        Err(reason) => reason,
    };
    let data = std::mem::take(&mut queued.message.data);
    let room = usize::from(Queued::BYTES_MAX).saturating_sub(encode(queued)?.len() + FRAME_BYTES);
    let document = json::parse(data.as_bytes(), rejected)?;
    let (mut parts, mut bytes) = (Vec::<Map<_, _>>::new(), 0);
    for (key, value) in document.as_object().into_iter().flatten() {
        let length = Json::from(key.as_str()).to_string().len() + value.to_string().len() + ":,".len();
        if length > room {
            let datum = Datum::of_json(value).unwrap_or(Datum::Bytes(&[]));
            rejected.push("", RejectedValue::of_datum(key, &datum, reason.clone()));
            continue;
        }
        bytes += length;
        match parts.last_mut().filter(|_| bytes <= room) {
            Some(part) => _ = part.insert(key.clone(), value.clone()),
            None => {
                parts.push(Map::from_iter([(key.clone(), value.clone())]));
                bytes = length;
            }
        }
    }
    for part in parts {
        queued.message.id = new_id(queued.message.ts_ns);
        queued.message.data = Json::Object(part).to_string().into();
        encoded.push(encode(queued)?);
    }
    Ok(())
}

fn new_id(now_ns: i64) -> Uuid {
    let mut random = [0; 10];
    rand::fill(&mut random);
    Uuid::at(now_ns, random)
}

fn message(originator: Arc<Originator>, kind: &str, ts_ns: i64, data: String) -> Queued {
    let metadata = [
        ("deviceName", originator.name.clone()),
        ("deviceType", originator.stable.clone()),
        ("ts", Precision::Ms.ticks_from_ns(ts_ns).to_string()),
    ];
    let message = Message {
        id: new_id(ts_ns),
        ts_ns,
        kind: kind.into(),
        originator,
        data: data.into(),
        metadata: metadata.into_iter().collect(),
        is_stored: false,
    };
    Queued { message, route: Route::default() }
}

#[cfg(test)]
mod tests {
    use model::rules::EntityType;

    use super::*;

    #[test]
    fn values_beyond_one_queued_message_are_divided() {
        let (database, name, stable) = ("d".into(), "a".into(), "s".into());
        let originator = Arc::new(Originator { entity: EntityType::Device, database, name, stable });
        let text = |length| "x".repeat(length);
        let data = json!({"a": 1, "b": text(65_450), "c": text(40_000), "d": text(40_000), "e": 2});
        let (mut encoded, mut rejected) = (Vec::new(), Rejections::default());
        encode_values(
            &mut message(originator, POST_TELEMETRY, 7, data.to_string()),
            &mut encoded,
            &mut rejected,
        )
        .unwrap();
        let keys = |bytes: &Vec<u8>| {
            let message = Queued::decode(bytes).unwrap().message;
            assert_eq!(message.ts_ns, 7);
            String::from_iter(message.data.parse::<Map<_, _>>().unwrap().keys().cloned())
        };
        assert_eq!(Vec::from_iter(encoded.iter().map(keys)), ["ac", "de"]);
        assert_eq!(Vec::from_iter(rejected.entries().iter().map(|(_, value)| &value.key)), ["b"]);
    }
}
