//! `mqtt`: publishes a message's data with QoS 1.

use std::sync::Arc;

use async_trait::async_trait;
use model::Result;
use model::fields::Fields;
use model::rules::Message;
use rules::{Context, Node, Output, Setup, Template};

use super::{Lazy, for_messages, payload};
use crate::sink::credentials::Credentials;
use crate::sink::mqtt::{Publisher, check_topic, is_topic, push_level};
use crate::sink::mqtt_client::{Broker, Version, client_id};
use crate::{Settings, template};

const TOPIC_KEY: &str = "topicPattern";
const VERSION_KEY: &str = "protocolVersion";

struct Mqtt {
    broker: Broker,
    settings: Arc<Settings>,
    client_id: Option<String>,
    appends_service_id: bool,
    topic: Template,
    /// Whether the topic is one placeholder. Its value may then have several levels.
    is_whole_topic: bool,
    /// See [`check_topic`].
    is_reserved_topic: bool,
    retain: bool,
    is_plain_text: bool,
    publisher: Lazy<Publisher>,
}

pub(super) fn build(setup: &mut Setup<'_>, settings: &Arc<Settings>) -> Result<Box<dyn Node>> {
    let fields = &mut *setup.config;
    if setup.version < 2 && !fields.has(VERSION_KEY) {
        fields
            .warn(VERSION_KEY, "is absent, so MQTT 3.1.1 is used; ThingsBoard uses MQTT 3.1 for such a node");
    }
    if fields.boolean("cleanSession")? == Some(false) {
        fields.warn(
            "cleanSession",
            "has no effect: the node only publishes, and always starts a clean session",
        );
    }
    let topic = fields.text(TOPIC_KEY)?.unwrap_or_else(|| "my-topic".to_owned());
    let topic = template::Template::parse(&topic).map_err(|problem| fields.invalid(TOPIC_KEY, problem))?;
    Ok(Box::new(Mqtt {
        is_reserved_topic: check_topic(fields, TOPIC_KEY, &topic)?,
        broker: Broker::parse(fields, Credentials::parse_for_node, version)?,
        settings: Arc::clone(settings),
        client_id: client_id(fields)?,
        appends_service_id: fields.boolean("appendClientIdSuffix")?.unwrap_or(false),
        is_whole_topic: topic.pieces().len() == 1,
        topic: for_messages(TOPIC_KEY, &topic),
        retain: fields.boolean("retainedMessage")?.unwrap_or(false),
        is_plain_text: fields.boolean("parseToPlainText")?.unwrap_or(false),
        publisher: Lazy::new(),
    }))
}

fn version(fields: &mut Fields) -> Result<Version> {
    let versions = [("MQTT_3_1", None), ("MQTT_3_1_1", Some(Version::V3_1_1)), ("MQTT_5", Some(Version::V5))];
    let version = fields.choice(VERSION_KEY, &versions)?;
    if version == Some(None) {
        fields.warn(VERSION_KEY, "is MQTT 3.1, which is not supported, so MQTT 3.1.1 is used");
    }
    Ok(version.flatten().unwrap_or(Version::V3_1_1))
}

impl Mqtt {
    fn topic(&self, message: &Message) -> Result<String> {
        let topic = self.topic.render_with(message, |_, value, topic| {
            if self.is_whole_topic {
                topic.push_str(value);
            } else {
                push_level(value, topic);
            }
            Ok(())
        })?;
        if is_topic(&topic, self.is_reserved_topic) {
            Ok(topic)
        } else {
            Err(self.topic.unusable("is not a valid MQTT topic"))
        }
    }

    fn client_id(&self, cx: &Context<'_>) -> String {
        match &self.client_id {
            Some(id) if self.appends_service_id => format!("{id}_{}", cx.services.service_id()),
            Some(id) => id.clone(),
            // Every broker accepts 23 letters and digits. The low bits of an id are random.
            None => format!("tm{:020x}", u128::from_be_bytes(cx.services.new_id().0) & ((1 << 80) - 1)),
        }
    }
}

#[async_trait]
impl Node for Mqtt {
    async fn process(&self, message: Message, cx: &Context<'_>) -> Result<Output> {
        let topic = self.topic(&message)?;
        if !cx.services.is_dry_run() {
            let opener = || {
                let (broker, settings) = (self.broker.clone(), Arc::clone(&self.settings));
                let client_id = self.client_id(cx);
                move || Publisher::open(&broker, &client_id, &settings)
            };
            let publisher = self.publisher.get(opener).await?;
            publisher
                .publish(topic, payload(&message.data, self.is_plain_text).as_bytes(), self.retain)
                .await?;
        }
        Ok(Output::success(message))
    }
}
