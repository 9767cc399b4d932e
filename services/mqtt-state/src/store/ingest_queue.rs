//! With `ingest = "queue"`, turns what a device sends into messages of the queue Main.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future::BoxFuture;
use ingest::{
    Bound, Datum, Receipt, Row, Stored, TIME, Table, bad_payload, device_originator, invalid_timestamp, json,
};
use mnode::MqttDevice;
use model::mqtt::Message as Published;
use model::rules::{MAIN, Message, Originator, POST_ATTRIBUTES, POST_TELEMETRY, Queued, Route, Uuid};
use model::{Clock as _, Code, DatabaseInfo, Error, Precision, Result, Zone};
use routing::relay::rpc;
use serde_json::{Map, Value as Json, json};
use system_logs::{latest_queued_time_ns, queue_rows};

use super::attributes::client_attributes;
use super::routes::{Routes, Target};
use super::{MqttStore, Store};

const RPC_REQUEST: &str = "TO_SERVER_RPC_REQUEST";
/// The payloads of the messages that are queued as one job. It keeps their rows below the limit of one message.
const RUN_BYTES_MAX: usize = 64 << 10;

/// The values of a device at one time.
#[derive(Debug, PartialEq)]
struct Reading {
    /// `None` if the device has sent none.
    ts_ns: Option<i64>,
    /// A JSON object.
    values: Arc<str>,
}

impl MqttStore {
    /// Queues the event that a device has connected or disconnected. Returns `None` unless `ingest` is `"queue"`.
    ///
    /// # Errors
    /// The log of Main cannot be created or reached.
    #[inline(never)]
    pub fn queue_presence<'a>(
        &'a self,
        device: &'a MqttDevice,
        is_connected: bool,
    ) -> BoxFuture<'a, Result<Option<Stored>>> {
        Box::pin(async move {
            if !self.0.settings.ingests_into_queue {
                return Ok(None);
            }
            let now_ns = self.0.engine.clock().now_ns();
            let (kind, key) = if is_connected {
                ("CONNECT_EVENT", "lastConnectTime")
            } else {
                ("DISCONNECT_EVENT", "lastDisconnectTime")
            };
            let data = json!({"active": is_connected, key: Precision::Ms.ticks_from_ns(now_ns)});
            let event = message(Arc::new(device_originator(device)), kind, now_ns, data.to_string());
            let (receipt, stored) = Receipt::new(1);
            let bound = self.0.bind_encoded(&event, vec![encode(&event)?]).await?;
            self.0.writer.queue(self.0.table(&bound).await?, bound, now_ns, receipt.ticket(0)).await?;
            Ok(Some(stored))
        })
    }
}

impl Store {
    /// How many of the first `messages` are telemetry from one socket read that goes only to Main.
    pub(super) fn queued_run_length(
        &self,
        is_device: bool,
        routes: &Routes,
        messages: &[Arc<Published>],
    ) -> usize {
        let is_queued = |first: &&Arc<Published>| {
            self.settings.ingests_into_queue
                && matches!(routes.target(is_device, &first.topic), Target::Telemetry)
                && !routes.has_integration(&first.topic)
        };
        let Some(first) = messages.first().filter(is_queued) else { return 0 };
        let mut bytes = 0;
        let belongs = |message: &&Arc<Published>| {
            bytes += message.payload.len();
            bytes <= RUN_BYTES_MAX && message.received_ns == first.received_ns && message.topic == first.topic
        };
        messages.iter().take_while(belongs).count()
    }

    /// Queues such a run as one job, or none of it. Its first message has the index `first` in `receipt`.
    pub(super) async fn queue_run(
        &self,
        device: &MqttDevice,
        run: &[Arc<Published>],
        receipt: &Arc<Receipt>,
        first: usize,
    ) -> Result<()> {
        let (mut all, now_ns) =
            (Vec::with_capacity(run.len()), run.first().map_or(0, |first| first.received_ns));
        for published in run {
            push_readings(&published.payload, self.engine.time_zone(), &mut all)?;
        }
        let Some(bound) = self.bind_readings(device, all, now_ns).await? else { return Ok(()) };
        let table = self.table(&bound).await?;
        self.writer.queue(table, bound, now_ns, receipt.shared_ticket(first..first + run.len())).await
    }

    /// The rows in the log of Main for a message of the device API.
    pub(super) async fn bind_queued(
        &self,
        target: Target<'_>,
        device: &MqttDevice,
        published: &Published,
    ) -> Result<Vec<Bound>> {
        let now_ns = published.received_ns;
        if matches!(target, Target::Telemetry) {
            let mut readings = Vec::new();
            push_readings(&published.payload, self.engine.time_zone(), &mut readings)?;
            return Ok(Vec::from_iter(self.bind_readings(device, readings, now_ns).await?));
        }
        let document = json::parse(&published.payload)?;
        let received =
            |kind| message(Arc::new(device_originator(device)), kind, now_ns, document.to_string());
        let queued = match target {
            Target::RpcRequest(id) => {
                rpc::check_request_id(id).map_err(|error| bad_payload(error.message()))?;
                if !document.get("method").is_some_and(Json::is_string) {
                    return Err(bad_payload("an RPC request needs the string \"method\""));
                }
                let mut request = received(RPC_REQUEST);
                let Message { metadata, originator, .. } = &mut request.message;
                metadata.set("requestId", id);
                metadata.set("serviceId", self.engine.endpoint());
                metadata.set("sessionId", originator.id().to_string());
                request
            }
            _ => {
                client_attributes(&document)?;
                received(POST_ATTRIBUTES)
            }
        };
        Ok(vec![self.bind_encoded(&queued, vec![encode(&queued)?]).await?])
    }

    /// One row for each reading, if there is any.
    async fn bind_readings(
        &self,
        device: &MqttDevice,
        readings: Vec<Reading>,
        now_ns: i64,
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
            encoded.push(encode(&queued)?);
        }
        self.bind_encoded(&queued, encoded).await.map(Some)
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

fn push_readings(payload: &[u8], zone: Zone, all: &mut Vec<Reading>) -> Result<()> {
    match json::flat_object(payload) {
        Some(values) => all.push(Reading { ts_ns: None, values: values.into() }),
        None => all.extend(readings(json::parse(payload)?, zone)?),
    }
    Ok(())
}

/// One reading for each timestamp, and one for each entry without a time. Entries without values are left out.
fn readings(document: Json, zone: Zone) -> Result<Vec<Reading>> {
    json::telemetry(&document)?;
    let entries = if let Json::Array(entries) = document { entries } else { vec![document] };
    let (mut readings, mut by_time) = (Vec::<(_, Map<_, _>)>::new(), BTreeMap::new());
    for entry in entries {
        let Json::Object(mut values) = entry else { continue };
        let mut time = values.remove(TIME);
        if time.is_some()
            && let Some(Json::Object(nested)) = values.remove("values")
        {
            values = nested;
            match (values.remove(TIME).filter(|inner| !inner.is_null()), &time) {
                (None, _) => {}
                (inner, Some(Json::Null)) => time = inner,
                _ => return Err(bad_payload("a row has two timestamps")),
            }
        }
        let to_ns = |time: Datum<'_>| time.ticks(Precision::Ns, zone).ok_or_else(invalid_timestamp);
        let ts_ns = time.as_ref().and_then(Datum::of_json).map(to_ns).transpose()?;
        if values.values().all(Json::is_null) {
            continue;
        }
        let index = ts_ns.map_or(readings.len(), |ts_ns| *by_time.entry(ts_ns).or_insert(readings.len()));
        match readings.get_mut(index) {
            Some((_, known)) => known.extend(values.into_iter().filter(|(_, value)| !value.is_null())),
            None => readings.push((ts_ns, values)),
        }
    }
    let reading = |(ts_ns, values)| Reading { ts_ns, values: Json::Object(values).to_string().into() };
    Ok(readings.into_iter().map(reading).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(document: Json) -> Result<Vec<(Option<i64>, Json)>> {
        Ok(readings(document, Zone::UTC)?
            .into_iter()
            .map(|reading| (reading.ts_ns, reading.values.parse().unwrap()))
            .collect())
    }

    #[test]
    fn telemetry_becomes_one_reading_for_each_timestamp() {
        let document = json!([
            {"ts": 2, "values": {"a": 1, "b": 1}},
            {"a": 2, "values": 3},
            {"ts": 1, "a": 3},
            {"ts": 2, "values": {"a": 4, "b": null}},
            {"ts": 3, "values": {"a": null}},
            {"a": 5},
        ]);
        let expected = [
            (Some(2_000_000), json!({"a": 4, "b": 1})),
            (None, json!({"a": 2, "values": 3})),
            (Some(1_000_000), json!({"a": 3})),
            (None, json!({"a": 5})),
        ];
        assert_eq!(read(document).unwrap(), expected);
    }

    #[test]
    fn bad_shapes_and_times_are_refused() {
        let twice = json!({"ts": 1, "values": {"ts": 2, "a": 1}});
        for document in [json!([1]), json!({"ts": 1, "values": 2}), json!({"ts": "soon", "a": 1}), twice] {
            assert_eq!(read(document).unwrap_err().code(), Code::MqttPayload);
        }
    }
}
