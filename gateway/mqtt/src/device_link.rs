//! The subscriptions through which the server reaches one connection of a device.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::mqtt::{Filter, Message, Properties};
use parking_lot::Mutex;
use services::{GATEWAY_ATTRIBUTES, KnownAttributes, Publisher};
use tokio::time::Instant;

use super::mailbox::{Delivery, Mailbox};
use super::packet::Options;

pub(super) struct DeviceLink {
    pub publisher: Arc<Publisher>,
    mailbox: Arc<Mailbox>,
    /// By an id that rises.
    pub subscriptions: Mutex<BTreeMap<u64, Subscription>>,
}

pub(super) struct Subscription {
    pub filter: Filter,
    pub options: Options,
    /// Set if the filter matches the updates of the device's shared attributes.
    pub known: Option<Arc<KnownAttributes>>,
}

impl DeviceLink {
    pub fn new(publisher: Arc<Publisher>, mailbox: Arc<Mailbox>) -> Self {
        Self { publisher, mailbox, subscriptions: Mutex::default() }
    }

    /// `None` unless the device has subscribed to its shared attributes.
    pub fn own_attributes(&self) -> Option<Arc<KnownAttributes>> {
        self.subscriptions.lock().values().find_map(|subscription| subscription.known.clone())
    }

    /// Whether it is a gateway that has subscribed to the shared attributes of its sub-devices.
    pub fn watches_sub_devices(&self) -> bool {
        self.publisher.is_gateway()
            && self
                .subscriptions
                .lock()
                .values()
                .any(|subscription| subscription.filter.matches(GATEWAY_ATTRIBUTES))
    }

    /// Queues one message on one of `topics`, which are forms of the same. The newest subscription that matches any takes
    /// the first that it matches. Returns whether there is one.
    pub fn send(&self, topics: &[&str], payload: &[u8], properties: Properties) -> bool {
        let subscriptions = self.subscriptions.lock();
        let first_match = |subscription: &Subscription| {
            topics.iter().copied().find(|topic| subscription.filter.matches(topic))
        };
        let Some(topic) = subscriptions.values().rev().find_map(first_match) else { return false };
        let matching = subscriptions.values().filter(|subscription| subscription.filter.matches(topic));
        // These messages are not sent again after a reconnect, which QoS 2 would need.
        let qos = matching.clone().any(|subscription| subscription.options.qos > 0).into();
        let ids = matching.filter_map(|subscription| Some(subscription.options.id?.get())).collect();
        drop(subscriptions);
        let message =
            Message { topic: topic.to_owned(), payload: payload.to_vec(), properties, ..Message::default() };
        self.mailbox.push(Delivery { ids, ..Delivery::new(Arc::new(message), qos) }, Instant::now());
        true
    }
}
