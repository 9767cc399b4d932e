//! Tells devices and gateways about changes of shared attributes.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::mqtt::Properties;
use serde_json::json;
use services::{ATTRIBUTE_TOPICS, GATEWAY_ATTRIBUTES, KnownAttributes, MqttStore};

use super::device_link::DeviceLink;

/// The watched devices of one database.
#[derive(Default)]
struct Watched<'a> {
    known: Vec<Arc<KnownAttributes>>,
    /// For each of those, its connection and whether that is its gateway's.
    receivers: Vec<(&'a DeviceLink, bool)>,
}

/// Reads the attributes that the connections watch, and sends what has changed since the last call.
pub(super) async fn report_changes(store: &MqttStore, links: &[Arc<DeviceLink>]) {
    // By database, so that one that is offline does not hold back the devices of the others.
    let mut by_database = BTreeMap::<String, Watched<'_>>::new();
    for link in links {
        let sub_devices =
            if link.watches_sub_devices() { store.sub_devices(&link.publisher) } else { Vec::new() };
        let own = link.own_attributes().map(|known| (known, false));
        for (known, is_sub_device) in sub_devices.into_iter().map(|known| (known, true)).chain(own) {
            let watched = by_database.entry(known.device.database.clone()).or_default();
            watched.known.push(known);
            watched.receivers.push((&**link, is_sub_device));
        }
    }
    let reports = Vec::from_iter(by_database.values().map(|watched| report(store, watched)));
    futures::future::join_all(reports).await;
}

async fn report(store: &MqttStore, watched: &Watched<'_>) {
    let all = match store.attribute_updates(&watched.known).await {
        Ok(all) => all,
        Err(error) => return tracing::debug!(%error, "cannot read the shared attributes of MQTT devices"),
    };
    for ((known, (link, is_sub_device)), updates) in watched.known.iter().zip(&watched.receivers).zip(all) {
        for update in updates {
            let (topics, payload): (&[&str], _) = if *is_sub_device {
                (&[GATEWAY_ATTRIBUTES], json!({"device": known.device.name, "data": update}))
            } else {
                (&ATTRIBUTE_TOPICS, update)
            };
            link.send(topics, payload.to_string().as_bytes(), Properties::default());
        }
    }
}
