//! The settings and services that all MQTT connections of a node share.

use std::sync::Arc;

use engine::{ClientMemory, Engine};
use metrics::{Counter, counter};
use model::mqtt::Message;
use model::{Clock as _, Error};
use parking_lot::Mutex;
use services::{MqttState, MqttStore, Publisher, Services};
use tokio::sync::{Semaphore, watch};
use tokio::time::Instant;

use super::devices::Devices;
use super::hub::Hub;
use super::interner::Interner;
use super::lost_wills::LostWills;
use super::mailbox::{Mailbox, UNCOUNTED_BYTES_MAX, message_bytes};
use super::packet::Refusal;
use super::peer::Peer;
use super::refusals::RefusalLog;
use super::resends::Resends;
use super::session::Now;
use super::settings::MqttSettings;
use super::throttle::{FailedLogins, client_log_limit};

/// Each such read can hold one packet outside the memory for clients.
const UNRESERVED_READS_MAX: usize = 4;
/// Each such SUBSCRIBE can take the memory for clients past its budget by all of its retained messages.
const LARGE_SUBSCRIBES_MAX: usize = 2;

pub(super) struct State {
    pub engine: Arc<Engine>,
    pub memory: ClientMemory,
    /// Turns to read the small messages of a session's backlog while `memory` has no room.
    pub unreserved_reads: Semaphore,
    /// Turns to load more retained messages than a connection may hold uncounted.
    pub large_subscribes: Semaphore,
    pub mqtt: Arc<MqttState>,
    pub settings: Arc<MqttSettings>,
    pub store: MqttStore,
    pub hub: Arc<Hub>,
    pub devices: Arc<Devices>,
    pub failed_logins: Mutex<FailedLogins>,
    pub refusals: RefusalLog,
    pub resends: Resends,
    /// One permit for each will that may wait for its delay, or for the mnode's leader.
    pub delayed_wills: Semaphore,
    pub lost_wills: LostWills,
    /// Set if the connections end before the engine shuts down.
    pub is_closing: watch::Sender<bool>,
    pub accepted: Counter,
    pub delivered: Counter,
    log_limit: model::LogLimit,
    loaded: Interner,
}

impl State {
    pub fn new(services: &Services, settings: MqttSettings) -> Self {
        let mqtt = Arc::clone(&services.mqtt);
        let store = mqtt.store().clone();
        let hub = Hub::new(Arc::clone(mqtt.groups()), mqtt.relay(), &settings);
        let devices = Devices::start(&mqtt);
        Self {
            engine: Arc::clone(&services.engine),
            memory: services.engine.client_memory(),
            unreserved_reads: Semaphore::new(UNRESERVED_READS_MAX),
            large_subscribes: Semaphore::new(LARGE_SUBSCRIBES_MAX),
            mqtt,
            devices,
            store,
            hub,
            failed_logins: Mutex::default(),
            refusals: RefusalLog::default(),
            resends: Resends::default(),
            delayed_wills: Semaphore::new(settings.max_connections.min(Semaphore::MAX_PERMITS)),
            lost_wills: LostWills::default(),
            is_closing: watch::Sender::new(false),
            settings: Arc::new(settings),
            accepted: counter!("tidemark_mqtt_accepted_messages_total"),
            delivered: counter!("tidemark_mqtt_delivered_messages_total"),
            log_limit: client_log_limit(),
            loaded: Interner::default(),
        }
    }

    /// Returns once the connections must end.
    pub async fn stopping(&self) {
        let mut is_closing = self.is_closing.subscribe();
        let closing = async { is_closing.wait_for(|is_set| *is_set).await.is_ok() };
        tokio::select! {
            _ = closing => {}
            () = self.engine.shutting_down() => {}
        }
    }

    pub fn now(&self) -> Now {
        Now { instant: Instant::now(), ns: self.engine.clock().now_ns() }
    }

    /// Passes stored messages to the subscribers of all nodes. Those of the device API are private.
    pub fn forward(&self, publisher: &Publisher, messages: &[Arc<Message>], from: Option<&Arc<Mailbox>>) {
        self.accepted.increment(messages.len() as u64);
        let public = messages.iter().filter(|message| !self.store.is_private(publisher, &message.topic));
        if public.clone().next().is_some() {
            self.hub.forward(self.mqtt.relay(), public, from);
        }
    }

    /// Counts a message that was read from a table for a subscriber. Subscribers share one copy of a large one.
    pub fn count_loaded(&self, message: &mut Arc<Message>) {
        let bytes = message_bytes(message);
        if bytes > UNCOUNTED_BYTES_MAX {
            self.loaded.intern(message);
        }
        self.memory.charge_shared(&message.charge, bytes);
    }

    /// Counts and logs a message that was not stored.
    pub fn refused(&self, peer: &Peer, topic: &str, refusal: &Refusal) {
        count_refused(refusal);
        if self.may_log(peer) {
            let (client, reason) = (&peer.name, refusal.details());
            tracing::warn!(client, peer = %peer.address, topic, reason, "MQTT message refused");
        }
    }

    pub fn may_log(&self, peer: &Peer) -> bool {
        self.may_log_about(&peer.name)
    }

    pub fn may_log_about(&self, client: &str) -> bool {
        self.log_limit.allows_once(client, Instant::now().into_std())
    }

    /// The error of an operation that took longer than `timeout_ms`.
    pub fn timed_out(&self) -> Error {
        self.settings.timed_out()
    }
}

pub(super) fn count_refused(refusal: &Refusal) {
    counter!("tidemark_mqtt_refused_messages_total", "reason" => refusal.reason.label()).increment(1);
}
