//! `kafka`: writes a message's data to a topic.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use model::rules::Message;
use model::{Code, Error, Result};
use rules::{Context, Node, Output, Setup, Template};

use super::{Lazy, for_messages};
use crate::delivery::Delivery;
use crate::sink::kafka::{Charset, KafkaClient, Outgoing, ProducerConfig, check_topic};
use crate::{Settings, template};

const TOPIC_KEY: &str = "topicPattern";
const HEADER_PREFIX: &str = "tb_msg_md_";
/// The queue retries, and not the producer. A node serves several queues, so it cannot use their pack timeouts.
const DELIVERY: Delivery = Delivery {
    retry: None,
    pack_timeout: Duration::from_secs(30),
    pack_messages_max: None,
    is_ordered: true,
    is_per_block: false,
};

struct Kafka {
    config: ProducerConfig,
    settings: Arc<Settings>,
    topic: Template,
    key: Option<Template>,
    /// `None` sends no headers.
    header_charset: Option<Charset>,
    client: Lazy<KafkaClient>,
}

pub(super) fn build(setup: &mut Setup<'_>, settings: &Arc<Settings>) -> Result<Box<dyn Node>> {
    let fields = &mut *setup.config;
    let topic = fields.text(TOPIC_KEY)?.unwrap_or_else(|| "my-topic".to_owned());
    let topic = template::Template::parse(&topic).map_err(|problem| fields.invalid(TOPIC_KEY, problem))?;
    check_topic(fields, TOPIC_KEY, &topic)?;
    // Version 0 has these. ThingsBoard removes them too.
    fields.ignore(&["keySerializer", "valueSerializer"]);
    let has_headers = fields.boolean("addMetadataKeyValuesAsKafkaHeaders")?.unwrap_or(false);
    Ok(Box::new(Kafka {
        config: ProducerConfig::parse(fields, DELIVERY)?,
        settings: Arc::clone(settings),
        topic: for_messages(TOPIC_KEY, &topic),
        key: Template::read(fields, "keyPattern")?,
        header_charset: has_headers.then_some(Charset::parse(fields)?),
        client: Lazy::new(),
    }))
}

impl Kafka {
    fn headers(&self, message: &Message) -> Result<Vec<(String, Vec<u8>)>> {
        let Some(charset) = self.header_charset else { return Ok(Vec::new()) };
        let header = |(key, value): (&str, &str)| {
            let value = charset.encode(value).ok_or_else(|| {
                Error::with(
                    Code::NodeFailed,
                    format_args!("kafkaHeadersCharset lacks a character: key={key}"),
                )
                .hint("set kafkaHeadersCharset to UTF-8")
            })?;
            Ok((format!("{HEADER_PREFIX}{key}"), value))
        };
        message.metadata.iter().map(header).collect()
    }

    async fn client(&self, cx: &Context<'_>) -> Result<Arc<KafkaClient>> {
        let opener = || {
            let (config, settings) = (self.config.clone(), Arc::clone(&self.settings));
            let name = format!("{}/{}", cx.node.chain_name, cx.node.name);
            let client_id = format!("tidemark-{}-{}", cx.node.id.chain, cx.services.service_id());
            move || KafkaClient::open(&config, &name, client_id, &settings)
        };
        let client = self.client.get(opener).await?;
        client.start().await?;
        Ok(client)
    }
}

#[async_trait]
impl Node for Kafka {
    async fn process(&self, mut message: Message, cx: &Context<'_>) -> Result<Output> {
        let (topic, headers) = (self.topic.render(&message)?, self.headers(&message)?);
        let key = self.key.as_ref().map(|key| key.render(&message)).transpose()?;
        if cx.services.is_dry_run() {
            return Ok(Output::success(message));
        }
        let record = Outgoing {
            topic: &topic,
            key: key.as_deref(),
            value: message.data.as_bytes(),
            headers: &headers,
            timestamp_ms: message.ts_ms(),
        };
        let stored = self.client(cx).await?.produce(&record, |problem| self.topic.unusable(problem)).await?;
        message.metadata.set("offset", stored.offset.to_string());
        message.metadata.set("partition", stored.partition.to_string());
        message.metadata.set("topic", topic);
        Ok(Output::success(message))
    }
}
