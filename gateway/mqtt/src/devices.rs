//! The connections of devices that have subscribed to the device API, through which RPC and attributes reach them.
//!
//! One task polls the shared attributes of all of them, and runs only while any is watched. Polling also sees changes that
//! were made through another node.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use model::mqtt::{Filter, Message, Properties};
use parking_lot::Mutex;
use routing::relay::rpc::{DeviceSender, REQUEST_TOPIC, RESPONSE_TOPIC};
use serde_json::{Map, Value as Json, json};
use services::{ATTRIBUTE_TOPICS, GATEWAY_ATTRIBUTES, GATEWAY_RPC, MqttState, Publisher, TopicForm};
use tokio::time::sleep;

use super::attributes::report_changes;
use super::device_link::{DeviceLink, Subscription};
use super::mailbox::Mailbox;
use super::packet::Options;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct Devices {
    /// Weak, because its relay holds this.
    mqtt: Weak<MqttState>,
    registry: Mutex<Registry>,
}

#[derive(Default)]
struct Registry {
    /// By the name of the device. Each has a subscription.
    links: HashMap<String, Vec<Arc<DeviceLink>>>,
    next_id: u64,
    has_poller: bool,
}

/// Ends a subscription when it is dropped.
pub(super) struct DeviceSubscription {
    devices: Arc<Devices>,
    link: Arc<DeviceLink>,
    id: u64,
}

impl Devices {
    /// Lets rule chains reach the devices of this node.
    pub fn start(mqtt: &Arc<MqttState>) -> Arc<Self> {
        let devices = Arc::new(Self { mqtt: Arc::downgrade(mqtt), registry: Mutex::default() });
        mqtt.relay().attach_devices(Arc::clone(&devices) as _);
        devices
    }

    /// `None` unless the client is a device, and the filter can match a topic of the device API or the gateway API. It
    /// gets the changes of shared attributes that are made after this returns.
    pub async fn subscribe(
        self: &Arc<Self>,
        publisher: &Arc<Publisher>,
        mailbox: &Arc<Mailbox>,
        filter: &Filter,
        options: Options,
    ) -> Option<DeviceSubscription> {
        let can_match = matches!(filter.as_str().split('/').next(), Some("v1" | "v2" | "+" | "#"));
        let name = publisher.device_name().filter(|_| can_match)?;
        let link = self.link(publisher);
        let known = match link.as_ref().and_then(|link| link.own_attributes()) {
            _ if !ATTRIBUTE_TOPICS.iter().any(|topic| filter.matches(topic)) => None,
            Some(known) => Some(known),
            None => self.mqtt.upgrade()?.store().own_attributes(publisher).await,
        };
        let is_watch = known.is_some() || filter.matches(GATEWAY_ATTRIBUTES);
        let link =
            link.unwrap_or_else(|| Arc::new(DeviceLink::new(Arc::clone(publisher), Arc::clone(mailbox))));
        let mut registry = self.registry.lock();
        let id = registry.next_id;
        registry.next_id += 1;
        link.subscriptions.lock().insert(id, Subscription { filter: filter.clone(), options, known });
        let links = registry.links.entry(name.to_owned()).or_default();
        if !links.iter().any(|other| Arc::ptr_eq(other, &link)) {
            links.push(Arc::clone(&link));
        }
        if is_watch && !std::mem::replace(&mut registry.has_poller, true) {
            tokio::spawn(Arc::clone(self).poll());
        }
        Some(DeviceSubscription { devices: Arc::clone(self), link, id })
    }

    /// `None` while the connection has no such subscription.
    pub fn link(&self, publisher: &Arc<Publisher>) -> Option<Arc<DeviceLink>> {
        let registry = self.registry.lock();
        let links = registry.links.get(publisher.device_name()?)?;
        links.iter().find(|link| Arc::ptr_eq(&link.publisher, publisher)).cloned()
    }

    fn links(&self, device: &str) -> Vec<Arc<DeviceLink>> {
        self.registry.lock().links.get(device).cloned().unwrap_or_default()
    }

    async fn poll(self: Arc<Self>) {
        loop {
            sleep(POLL_INTERVAL).await;
            let Some((mqtt, links)) = self.mqtt.upgrade().zip(self.watching()) else { return };
            report_changes(mqtt.store(), &links).await;
        }
    }

    /// The connections that watch attributes. With `None`, the poller has to end.
    fn watching(&self) -> Option<Vec<Arc<DeviceLink>>> {
        let mut registry = self.registry.lock();
        let is_watching =
            |link: &&Arc<DeviceLink>| link.own_attributes().is_some() || link.watches_sub_devices();
        let links = Vec::from_iter(registry.links.values().flatten().filter(is_watching).cloned());
        registry.has_poller = !links.is_empty();
        registry.has_poller.then_some(links)
    }

    /// Passes an RPC request to the gateways through which the device is connected.
    fn send_to_gateways(&self, device: &str, id: &str, body: &[u8]) -> Option<bool> {
        let mqtt = self.mqtt.upgrade()?;
        let mut links =
            Vec::from_iter(mqtt.store().gateways_of(device).iter().flat_map(|name| self.links(name)));
        links.retain(|link| mqtt.store().has_sub_device(&link.publisher, device));
        links.first()?;
        let mut data: Map<String, Json> = serde_json::from_slice(body).ok()?;
        data.insert("id".into(), id.parse::<u32>().ok()?.into());
        let payload = json!({"device": device, "data": data}).to_string();
        let sent =
            links.iter().filter(|link| link.send(&[GATEWAY_RPC], payload.as_bytes(), Properties::default()));
        Some(sent.count() > 0)
    }
}

impl DeviceSender for Devices {
    fn send(&self, device: &str, message: &Arc<Message>) -> bool {
        let request_id = message.topic.strip_prefix(REQUEST_TOPIC);
        let response_id = message.topic.strip_prefix(RESPONSE_TOPIC).unwrap_or_default();
        let send = |link: &Arc<DeviceLink>| {
            let send = |topics: &[&str]| link.send(topics, &message.payload, Properties::default());
            match request_id {
                Some(id) => {
                    send(&TopicForm::ALL.map(|form| form.rpc_request(id)).each_ref().map(String::as_str))
                }
                None => {
                    let mut forms = [link.publisher.rpc_form()].into_iter().chain(TopicForm::ALL);
                    forms.any(|form| send(&[form.rpc_response(response_id).as_str()]))
                }
            }
        };
        let is_sent = self.links(device).iter().filter(|link| send(link)).count() > 0;
        is_sent
            | request_id.and_then(|id| self.send_to_gateways(device, id, &message.payload)).unwrap_or(false)
    }
}

impl Drop for DeviceSubscription {
    fn drop(&mut self) {
        let (mut registry, name) =
            (self.devices.registry.lock(), self.link.publisher.device_name().unwrap_or_default());
        let mut subscriptions = self.link.subscriptions.lock();
        subscriptions.remove(&self.id);
        let Some(links) = registry.links.get_mut(name).filter(|_| subscriptions.is_empty()) else { return };
        links.retain(|link| !Arc::ptr_eq(link, &self.link));
        if links.is_empty() {
            registry.links.remove(name);
        }
    }
}
