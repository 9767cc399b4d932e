//! The subscriptions of connected devices to the device API, through which RPC reaches them.

use std::collections::HashMap;
use std::sync::Arc;

use model::mqtt::{Filter, Message};
use parking_lot::Mutex;
use routing::relay::rpc::DeviceSender;
use tokio::time::Instant;

use super::mailbox::{Delivery, Mailbox};

/// By the name of the device.
#[derive(Default)]
pub(super) struct Devices(Mutex<HashMap<String, Vec<Arc<Subscription>>>>);

struct Subscription {
    mailbox: Arc<Mailbox>,
    filter: Filter,
    qos: u8,
}

/// Ends a subscription when it is dropped.
pub(super) struct DeviceGuard {
    devices: Arc<Devices>,
    device: String,
    subscription: Arc<Subscription>,
}

impl Devices {
    pub fn subscribe(
        self: &Arc<Self>,
        device: &str,
        mailbox: Arc<Mailbox>,
        filter: Filter,
        qos: u8,
    ) -> DeviceGuard {
        let subscription = Arc::new(Subscription { mailbox, filter, qos });
        self.0.lock().entry(device.to_owned()).or_default().push(Arc::clone(&subscription));
        DeviceGuard { devices: Arc::clone(self), device: device.to_owned(), subscription }
    }
}

impl DeviceSender for Devices {
    fn send(&self, device: &str, message: &Arc<Message>) -> bool {
        let mut matches = self.0.lock().get(device).cloned().unwrap_or_default();
        matches.retain(|subscription| subscription.filter.matches(&message.topic));
        // Of a connection's overlapping subscriptions, the one with the highest QoS applies.
        matches.sort_unstable_by_key(|subscription| (Arc::as_ptr(&subscription.mailbox), !subscription.qos));
        matches.dedup_by_key(|subscription| Arc::as_ptr(&subscription.mailbox));
        for subscription in &matches {
            let delivery = Delivery { message: Arc::clone(message), qos: subscription.qos, retain: false };
            subscription.mailbox.push(delivery, Instant::now());
        }
        !matches.is_empty()
    }
}

impl Drop for DeviceGuard {
    fn drop(&mut self) {
        let mut devices = self.devices.0.lock();
        let Some(subscriptions) = devices.get_mut(&self.device) else { return };
        subscriptions.retain(|subscription| !Arc::ptr_eq(subscription, &self.subscription));
        if subscriptions.is_empty() {
            devices.remove(&self.device);
        }
    }
}
