//! The state that all parts of the store share.

use std::sync::Arc;

use engine::Engine;
use ingest::messages::Rejections;
use model::mqtt::Message;
use model::{Error, Result};
use parking_lot::Mutex;
use routing::relay::MqttRelay;
use row_writer::RowWriter;
use system_logs::SystemLogs;

use super::connected::GatewayIndex;
use super::publisher::Publisher;
use super::routes::{Routes, private_target};
use super::topic_counts::{RetainedTopics, TopicLimit};
use crate::device_api::{ApiTopic, SHORT_PREFIX};
use crate::sessions::PersistentSessions;
use crate::settings::MqttStoreSettings;

/// Stores the messages of all MQTT connections of a node. It runs no task while nothing is queued.
#[derive(Clone)]
pub struct MqttStore(pub(super) Arc<Store>);

pub(super) struct Store {
    pub engine: Arc<Engine>,
    pub logs: Arc<SystemLogs>,
    pub writer: Arc<RowWriter>,
    pub relay: Arc<MqttRelay>,
    pub sessions: Arc<PersistentSessions>,
    pub settings: MqttStoreSettings,
    pub routes: Mutex<Option<Arc<Routes>>>,
    pub retained: RetainedTopics,
    pub topic_limit: TopicLimit,
    /// One line in ten seconds for each cause. A cause names a limit, a stream or a Tidemark topic, so there are few.
    pub logged_causes: model::LogLimit<i64>,
    pub gateways: Arc<GatewayIndex>,
}

impl Store {
    /// Waits until this node has the subscriptions that were acknowledged before `messages` arrived, if a persistent
    /// session could queue one of them.
    pub(super) async fn await_subscriptions(
        &self,
        publisher: &Publisher,
        messages: &[Arc<Message>],
    ) -> Result<()> {
        let cache = self.engine.cache();
        if cache.are_mqtt_sessions_current()
            || messages.iter().all(|message| message.qos == 0 || self.is_private(publisher, &message.topic))
        {
            return Ok(());
        }
        cache.confirm_mqtt_sessions().await
    }

    pub(super) fn reject(&self, publisher: &Publisher, message: &Message, error: Error) {
        let (routes, mut rejected) = (self.routes(), Rejections::default());
        rejected.payload(&message.payload, error);
        let target = routes.target(publisher.device.as_deref(), &message.topic);
        self.writer.record(&publisher.source(target, message), &rejected);
    }

    pub(super) fn is_private(&self, publisher: &Publisher, topic: &str) -> bool {
        let Some(device) = publisher.device.as_deref() else { return false };
        ApiTopic::of(topic, device.is_gateway).is_some()
            || (topic.starts_with(SHORT_PREFIX)
                && private_target(&self.engine.metadata(), device, topic).is_some())
    }

    /// The routes for the current metadata.
    pub(super) fn routes(&self) -> Arc<Routes> {
        let metadata = self.engine.metadata();
        let mut cached = self.routes.lock();
        match cached.as_ref().filter(|routes| routes.is_for(&metadata)) {
            Some(routes) => Arc::clone(routes),
            None => {
                let routes = Routes::new(metadata, self.engine.time_zone(), cached.as_deref());
                Arc::clone(cached.insert(Arc::new(routes)))
            }
        }
    }
}
