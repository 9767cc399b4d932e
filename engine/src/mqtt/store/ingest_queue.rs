//! With `ingest = "queue"`, turns what a device sends into messages of the queue Main.

use std::collections::BTreeMap;
use std::sync::Arc;

use mnode::MqttDevice;
use model::mqtt::Message as Published;
use model::rules::{MAIN, Message, Originator, POST_ATTRIBUTES, POST_TELEMETRY, Queued, Route, Uuid};
use model::{Clock as _, Code, DatabaseInfo, Error, Precision, Result};
use rand::Rng as _;
use serde_json::{Map, Value as Json, json};

use super::attributes::client_attributes;
use super::bind::{Bound, Row, TIME, invalid_timestamp};
use super::datum::Datum;
use super::receipt::Receipt;
use super::routes::Target;
use super::tables::Table;
use super::{MqttStore, Store, Stored, bad_payload, json};
use crate::mqtt::relay::rpc;
use crate::rules::{device_originator, log};

const RPC_REQUEST: &str = "TO_SERVER_RPC_REQUEST";

/// The values of a device at one time.
#[derive(Debug, PartialEq)]
struct Reading {
    /// `None` if the device has sent none.
    ts_ns: Option<i64>,
    values: Map<String, Json>,
}

impl MqttStore {
    /// Queues the event that a device has connected or disconnected. Returns `None` unless `ingest` is `"queue"`.
    ///
    /// # Errors
    /// The log of Main cannot be created or reached.
    pub async fn queue_presence(&self, device: &MqttDevice, is_connected: bool) -> Result<Option<Stored>> {
        if !self.0.settings.ingests_into_queue {
            return Ok(None);
        }
        let now_ns = self.0.engine.clock.now_ns();
        let (kind, key) = if is_connected {
            ("CONNECT_EVENT", "lastConnectTime")
        } else {
            ("DISCONNECT_EVENT", "lastDisconnectTime")
        };
        let data = json!({"active": is_connected, key: Precision::Ms.ticks_from_ns(now_ns)});
        let event = message(&Arc::new(device_originator(device)), kind, now_ns, now_ns, data.to_string());
        let (receipt, stored) = Receipt::new(1);
        for bound in self.0.bind_messages(vec![event]).await? {
            self.0.queue(self.0.table(&bound).await?, bound, now_ns, receipt.ticket(0)).await?;
        }
        Ok(Some(stored))
    }
}

impl Store {
    /// The rows in the log of Main for a message of the device API.
    pub(super) async fn bind_queued(
        &self,
        target: Target<'_>,
        device: &MqttDevice,
        published: &Published,
    ) -> Result<Vec<Bound>> {
        let (document, now_ns) = (json::parse(&published.payload)?, published.received_ns);
        let originator = Arc::new(device_originator(device));
        let received = |kind, data: &Json| message(&originator, kind, now_ns, now_ns, data.to_string());
        let messages = match target {
            Target::Attributes => {
                client_attributes(&document)?;
                vec![received(POST_ATTRIBUTES, &document)]
            }
            Target::RpcRequest(id) => {
                rpc::check_request_id(id).map_err(|error| bad_payload(error.message()))?;
                if !document.get("method").is_some_and(Json::is_string) {
                    return Err(bad_payload("an RPC request needs the string \"method\""));
                }
                let mut request = received(RPC_REQUEST, &document);
                request.message.metadata.set("requestId", id);
                request.message.metadata.set("serviceId", &self.engine.endpoint);
                request.message.metadata.set("sessionId", originator.id().to_string());
                vec![request]
            }
            _ => {
                let readings = readings(document)?;
                let times = self.reading_times(&originator, &readings, now_ns).await?;
                let telemetry = |(reading, ts_ns): (Reading, i64)| {
                    message(
                        &originator,
                        POST_TELEMETRY,
                        now_ns,
                        ts_ns,
                        Json::Object(reading.values).to_string(),
                    )
                };
                readings.into_iter().zip(times).map(telemetry).collect()
            }
        };
        self.bind_messages(messages).await
    }

    /// The messages have one originator.
    async fn bind_messages(&self, messages: Vec<Queued>) -> Result<Vec<Bound>> {
        let Some(first) = messages.first() else { return Ok(Vec::new()) };
        let (_, stable) = self.engine.ensure_queue_log(MAIN).await?;
        let rows = log::rows(stable, &first.message.originator, &messages).map_err(|error| {
            Error::text(Code::MqttTooLarge, error.message()).hint("send less in one message")
        })?;
        Ok(vec![rows.bind(self.engine.clock.now_ns())])
    }

    /// A reading without a time gets one that no other reading of the device has, in its database's precision.
    async fn reading_times(
        &self,
        device: &Originator,
        readings: &[Reading],
        received_ns: i64,
    ) -> Result<Vec<i64>> {
        let database = Arc::clone(&self.engine.cache.catalog().database(&device.database)?.info);
        let (table, precision) = (self.cached_table(&database, &device.name)?, database.options.precision);
        if !table.knows_queued_times() {
            Box::pin(self.recover_times(&database, device, &table)).await?;
        }
        let row = |reading: &Reading| Row {
            tick: reading.ts_ns.map(|ns| precision.ticks_from_ns(ns)),
            cells: Vec::new(),
        };
        let mut rows = Vec::from_iter(readings.iter().map(row));
        self.assign_times(&table, precision, &mut rows, received_ns).await;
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
        if let Some(range_ns) = self.recovered_range_ns(precision) {
            let found = engine.lookup_tables(&[(database.id, &device.name)]).await?.pop().flatten();
            let stored = self.last_stored(database, found.as_deref()).await?;
            let (_, log) = engine.ensure_queue_log(MAIN).await?;
            let _turn = self.recovery_turn().await?;
            let queued_ns = log::latest_time_ns(engine, &log, device, range_ns).await?;
            last = stored.max(precision.ticks_from_ns(queued_ns));
        }
        table.set_queued_times(last);
        Ok(())
    }
}

fn message(originator: &Arc<Originator>, kind: &str, now_ns: i64, ts_ns: i64, data: String) -> Queued {
    let metadata = [
        ("deviceName", originator.name.clone()),
        ("deviceType", originator.stable.clone()),
        ("ts", Precision::Ms.ticks_from_ns(ts_ns).to_string()),
    ];
    let message = Message {
        id: Uuid::at(now_ns, rand::rng().random()),
        ts_ns,
        kind: kind.into(),
        originator: Arc::clone(originator),
        data: data.into(),
        metadata: metadata.into_iter().collect(),
        is_stored: false,
    };
    Queued { message, route: Route::default() }
}

/// One reading for each timestamp, and one for each entry without a time. Entries without values are left out.
fn readings(document: Json) -> Result<Vec<Reading>> {
    json::telemetry(&document)?;
    let entries = if let Json::Array(entries) = document { entries } else { vec![document] };
    let (mut readings, mut by_time) = (Vec::<Reading>::new(), BTreeMap::new());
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
        let to_ns = |time: Datum<'_>| time.ticks(Precision::Ns).ok_or_else(invalid_timestamp);
        let ts_ns = time.as_ref().and_then(Datum::of_json).map(to_ns).transpose()?;
        if values.values().all(Json::is_null) {
            continue;
        }
        let index = ts_ns.map_or(readings.len(), |ts_ns| *by_time.entry(ts_ns).or_insert(readings.len()));
        match readings.get_mut(index) {
            Some(reading) => reading.values.extend(values.into_iter().filter(|(_, value)| !value.is_null())),
            None => readings.push(Reading { ts_ns, values }),
        }
    }
    Ok(readings)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(document: Json) -> Result<Vec<(Option<i64>, Json)>> {
        Ok(readings(document)?.into_iter().map(|reading| (reading.ts_ns, reading.values.into())).collect())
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
