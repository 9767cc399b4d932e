//! ThingsBoard's gateway API, through which one connection acts for many sub-devices.
//!
//! A message is divided into `reports`, one for each sub-device. The first report of a name adds that device to the catalog
//! (`registry`), and records it as connected through the gateway. Its values are then stored like those of any device, or
//! are `queued` for the rule chains.

mod queued;
mod registry;
mod reports;

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use ingest::messages::{Rejections, Series, json};
use mappings::decoded_bytes;
use mnode::MqttDevice;
use model::mqtt::Message;
use model::{Clock as _, Code, Error, Result};
use row_writer::{Bound, Destination, device_series, is_bad_content};
use serde_json::Value as Json;

use self::registry::{foreign, may_serve};
use self::reports::{Report, Served, reports};
use super::attributes::{client_attributes, request_document, sub_device_query};
use super::decode::document;
use super::known_attributes::KnownAttributes;
use super::publisher::Publisher;
use super::routes::{Target, unawaited_response};
use super::state::{MqttStore, Store};
use crate::device_api::{ApiTopic, GatewayTopic};

/// The most payload bytes of the messages whose new devices are added together.
const LOOK_AHEAD_BYTES_MAX: usize = 64 << 10;

/// A message in its batch.
pub(super) struct Position<'a> {
    pub messages: &'a [Arc<Message>],
    pub index: usize,
    /// The new devices of the messages before this index have been considered.
    pub added_ahead: &'a mut usize,
}

impl MqttStore {
    /// The reply to `v1/gateway/attributes/request`. A request that is malformed, or names a foreign device, has none and
    /// goes to the rejected log.
    ///
    /// # Errors
    /// [`Code::MqttDenied`] unless a gateway asks, or the reason why the device cannot be added or looked up.
    #[inline(never)]
    pub fn sub_device_attributes<'a>(
        &'a self,
        publisher: &'a Publisher,
        message: &'a Message,
    ) -> BoxFuture<'a, Result<Option<Vec<u8>>>> {
        Box::pin(async move {
            let (store, mut rejected) = (&self.0, Rejections::default());
            let gateway = publisher.gateway().ok_or_else(|| Error::of(Code::MqttDenied))?;
            let request = request_document(&message.payload, &mut rejected);
            let report = Report::about_one(&request, &mut rejected);
            let query = report.and_then(|report| {
                sub_device_query(&request).map_err(|error| report.reject(error, &mut rejected)).ok()
            });
            let asked = Vec::from_iter(report.filter(|_| query.is_some()));
            let served = store.serve(gateway, asked, &mut rejected).await?;
            store.writer.record(&publisher.source(Target::Attributes, message), &rejected);
            let (Some(query), Some((_, device))) = (query, served.first()) else { return Ok(None) };
            store.queue_events(store.connect(publisher, gateway, &served).await?).await?;
            let mut reply = store.answer(device, &query).await?;
            reply.insert("id".into(), request.get("id").cloned().unwrap_or_default());
            reply.insert("device".into(), device.name.as_str().into());
            Ok(Some(Json::Object(reply).to_string().into_bytes()))
        })
    }

    /// The sub-devices that are connected through a gateway's connection, and that it may still act for.
    #[must_use]
    pub fn sub_devices(&self, publisher: &Publisher) -> Vec<Arc<KnownAttributes>> {
        let mut all = publisher.connected.all();
        all.retain(|known| self.is_current(publisher, &known.device));
        all
    }

    /// Whether the device `name` is one of [`Self::sub_devices`].
    #[must_use]
    pub fn has_sub_device(&self, publisher: &Publisher, name: &str) -> bool {
        publisher.connected.device(name).is_some_and(|device| self.is_current(publisher, &device))
    }

    /// The names of the gateways on this node through which the device `name` is connected.
    #[must_use]
    pub fn gateways_of(&self, name: &str) -> Vec<String> {
        self.0.gateways.of(name)
    }

    fn is_current(&self, publisher: &Publisher, device: &MqttDevice) -> bool {
        let metadata = self.0.engine.metadata();
        let current =
            metadata.mqtt().device(&device.name).filter(|current| current.created_ms == device.created_ms);
        publisher
            .gateway()
            .zip(current)
            .is_some_and(|(gateway, device)| may_serve(&metadata, gateway, device))
    }
}

impl Store {
    /// The rows for a message on `topic`.
    pub(super) async fn bind_gateway(
        &self,
        publisher: &Publisher,
        topic: GatewayTopic,
        Position { messages, index, added_ahead }: Position<'_>,
        rejected: &mut Rejections,
    ) -> Result<Vec<Bound>> {
        let (Some(gateway), Some(rest @ [message, ..])) = (publisher.gateway(), messages.get(index..)) else {
            return Ok(Vec::new());
        };
        let document = document(&message.payload, rejected);
        let reports = reports(topic, &document, rejected);
        match (topic, reports.first()) {
            (_, None) => return Ok(Vec::new()),
            (GatewayTopic::Disconnect, Some(report)) => {
                return self.events(publisher.connected.remove(report.name).as_slice(), false).await;
            }
            (GatewayTopic::RpcResponse, Some(report)) => {
                if let Err(reason) = self.pass_gateway_response(gateway, report).await {
                    report.reject(reason, rejected);
                }
                return Ok(Vec::new());
            }
            _ => {}
        }
        if index >= *added_ahead && rest.len() > 1 && self.has_new_names(&reports) {
            *added_ahead = index + self.add_ahead(gateway, rest).await?;
        }
        let served = self.serve(gateway, reports, rejected).await?;
        let mut all = self.connect(publisher, gateway, &served).await?;
        match topic {
            GatewayTopic::Telemetry if self.settings.ingests_into_queue => {
                all.extend(
                    self.bind_queued_telemetry(publisher, &served, message.received_ns, rejected).await?,
                );
            }
            GatewayTopic::Telemetry => all.extend(self.bind_telemetry(publisher, &served, rejected).await?),
            GatewayTopic::Attributes => {
                for (report, device) in &served {
                    let mut own = Rejections::default();
                    match self.bind_attributes(report.body, device, message.received_ns, &mut own).await {
                        Err(error) if is_bad_content(&error) => report.reject(error, &mut own),
                        bound => all.extend(bound?),
                    }
                    report.adopt(own, rejected);
                    publisher.note_progress();
                }
            }
            _ => {}
        }
        Ok(all)
    }

    /// Adds the new devices of the first `messages` with one change of the catalog, because a gateway that starts sends a
    /// message for each. Returns how many messages it has considered.
    async fn add_ahead(&self, gateway: &MqttDevice, messages: &[Arc<Message>]) -> Result<usize> {
        let mut bytes = 0;
        let fits = |message: &&Arc<Message>| {
            bytes += message.payload.len();
            bytes <= LOOK_AHEAD_BYTES_MAX
        };
        let messages = Vec::from_iter(messages.iter().take_while(fits));
        let memory =
            self.engine.reserve_request(messages.iter().map(|message| decoded_bytes(&message.payload)).sum());
        // The batch may already hold memory, so it must not wait for more.
        let Some(Ok(_memory)) = memory.now_or_never() else { return Ok(messages.len()) };
        let (mut documents, mut ignored) = (Vec::new(), Rejections::default());
        for message in &messages {
            if let Some(ApiTopic::Gateway(
                topic @ (GatewayTopic::Connect | GatewayTopic::Telemetry | GatewayTopic::Attributes),
            )) = ApiTopic::of(&message.topic, true)
            {
                documents.push((topic, document(&message.payload, &mut ignored)));
            }
        }
        let all =
            Vec::from_iter(documents.iter().flat_map(|(topic, json)| reports(*topic, json, &mut ignored)));
        self.add_devices(gateway, &all).await.map(|_| messages.len())
    }

    /// Rejects the reports about devices that the gateway may not act for, or cannot add.
    async fn serve<'a>(
        &self,
        gateway: &MqttDevice,
        reports: Vec<Report<'a>>,
        rejected: &mut Rejections,
    ) -> Result<Vec<Served<'a>>> {
        let refused = self.add_devices(gateway, &reports).await?;
        let (metadata, mut served) = (self.engine.metadata(), Vec::with_capacity(reports.len()));
        for report in reports {
            match (metadata.mqtt().device(report.name), refused.get(report.name)) {
                (Some(device), _) if may_serve(&metadata, gateway, device) => {
                    served.push((report, Arc::clone(device)))
                }
                (Some(device), _) => report.reject(foreign(gateway, &device.name), rejected),
                (None, Some(reason)) => {
                    if reason.code() == Code::MqttLimit
                        && self.logged_causes.allows_once(reason.message(), self.engine.clock().now_ns())
                    {
                        tracing::warn!(gateway = gateway.name, %reason, "cannot add the sub-device of an MQTT gateway");
                    }
                    report.reject(reason.clone(), rejected);
                }
                (None, None) => {
                    return Err(Error::with(
                        Code::Conflict,
                        format_args!("the device was dropped: device={}", report.name),
                    ));
                }
            }
        }
        Ok(served)
    }

    /// Connects those that are not connected yet, and returns the rows of their events.
    async fn connect(
        &self,
        publisher: &Publisher,
        gateway: &MqttDevice,
        served: &[Served<'_>],
    ) -> Result<Vec<Bound>> {
        let is_new =
            |device: &&Arc<MqttDevice>| publisher.connected.device(&device.name).as_ref() != Some(*device);
        let mut new = Vec::from_iter(served.iter().map(|(_, device)| device).filter(is_new).cloned());
        if new.is_empty() {
            return Ok(Vec::new());
        }
        for known in self.known_attributes(std::mem::take(&mut new)).await {
            let device = Arc::clone(&known.device);
            new.extend(publisher.connected.insert(known, &gateway.name, &self.gateways).then_some(device));
        }
        self.events(&new, true).await
    }

    /// Makes at most one schema change for each super table.
    async fn bind_telemetry(
        &self,
        publisher: &Publisher,
        served: &[Served<'_>],
        rejected: &mut Rejections,
    ) -> Result<Vec<Bound>> {
        let mut by_stable = BTreeMap::<_, (Vec<&Served<'_>>, Vec<Series<'_>>)>::new();
        for entry @ (report, device) in served {
            let mut own = Rejections::default();
            let points = json::telemetry(report.body, &mut own);
            report.adopt(own, rejected);
            let (entries, series) = by_stable.entry((&device.database, &device.stable)).or_default();
            entries.push(entry);
            series.push(Series { points, ..device_series(device) });
        }
        let mut all = Vec::with_capacity(served.len());
        for (entries, series) in by_stable.values() {
            let Some((_, device)) = entries.first() else { continue };
            let to = Destination::of_device(device, self.settings.auto_columns);
            match self.writer.bind(&to, series, rejected).await {
                Err(error) if is_bad_content(&error) => {
                    entries.iter().for_each(|(report, _)| report.reject(error.clone(), rejected));
                }
                bound => {
                    let mut bound = bound?;
                    self.writer.choose_tables_of_message(&to, &mut bound, rejected).await?;
                    all.extend(bound);
                }
            }
            publisher.note_progress();
        }
        Ok(all)
    }

    /// Sets the attributes of one device, or returns the rows that take them to the queue Main.
    async fn bind_attributes(
        &self,
        body: &Json,
        device: &MqttDevice,
        now_ns: i64,
        rejected: &mut Rejections,
    ) -> Result<Option<Bound>> {
        let Some(members) = client_attributes(body.clone(), rejected) else { return Ok(None) };
        if self.settings.ingests_into_queue {
            return self.bind_queued_attributes(device, members, now_ns, rejected).await;
        }
        self.set_attributes(device, &members, rejected).await.map(|()| None)
    }

    /// Passes a sub-device's RPC response to the request that waits for it. Fails with the reason if that is not possible.
    async fn pass_gateway_response(&self, gateway: &MqttDevice, report: &Report<'_>) -> Result<()> {
        let (id, data) = report.rpc_response()?;
        let metadata = self.engine.metadata();
        if metadata.mqtt().device(report.name).is_some_and(|device| !may_serve(&metadata, gateway, device)) {
            return Err(foreign(gateway, report.name));
        }
        let is_taken = self.relay.pass_response(report.name, id, data.as_bytes()).await;
        is_taken.then_some(()).ok_or_else(unawaited_response)
    }
}
