//! The `clientConfiguration` of a Kafka sink.

use std::ffi::CString;
use std::time::Duration;

use model::cold::ColdCollect as _;
use model::fields::Fields;
use model::{Error, Result};
use tokio_rustls::rustls::pki_types::ServerName;

use super::properties::{self, Properties, kibibytes};
use crate::delivery::Delivery;
use crate::envelope::Format;
use crate::sink_context::Context;
use crate::template::{PayloadTemplate, Template, parse_missing};

const INT_MAX: u32 = i32::MAX.unsigned_abs();
const SERVERS_MAX: usize = 100;
const CLIENT_ID_PREFIX_BYTES_MAX: usize = 255;
const TOPIC_BYTES_MAX: usize = 249;

/// librdkafka's defaults that are replaced.
pub(crate) const CONNECTION_DEFAULTS: [(&str, &str); 2] = [
    // Load balancers drop connections that are idle for 4 minutes without telling either side.
    ("connections.max.idle.ms", "230000"),
    ("reconnect.backoff.max.ms", "1000"),
];
const PRODUCER_DEFAULTS: [(&str, &str); 3] = [
    // Keys land where Java clients put them.
    ("partitioner", "murmur2_random"),
    // A missing topic holds up its pack for this long, and is looked for again at this interval.
    ("topic.metadata.propagation.max.ms", "5000"),
    ("topic.metadata.refresh.interval.ms", "30000"),
];

/// It has no `Debug`, because it holds secrets.
#[derive(Clone)]
pub(crate) struct KafkaConfig {
    pub(super) producer: ProducerConfig,
    pub(super) client_id_prefix: String,
    pub(super) topic: Template,
    pub(super) key: Option<Template>,
    pub(super) headers: Vec<(String, Vec<u8>)>,
    /// Whether unreported records stay in the producer for the next attempt.
    pub(super) keeps_records: bool,
    pub(super) format: Format,
    pub(super) payload: Option<PayloadTemplate>,
    pub(super) is_missing_empty: bool,
}

/// The part that a sink and a rule node share. It has no `Debug`, because it holds secrets.
#[derive(Clone)]
pub(crate) struct ProducerConfig {
    /// Comma-separated `host:port`.
    pub(super) servers: CString,
    pub(super) properties: Properties,
    /// How long an attempt waits for delivery reports. It ends before the pack timeout, so that errors have a cause.
    pub(super) report_timeout: Duration,
    pub(super) buffer_bytes: usize,
    /// Whether a record's timestamp is the time of sending, and not the message's.
    pub(super) uses_sending_time: bool,
    /// The start of the error for properties that librdkafka refuses.
    pub(super) refusal: Error,
}

/// The encoding of header values.
#[derive(Clone, Copy)]
pub(crate) enum Charset {
    /// Up to this code point.
    SingleByte(u8),
    Utf8,
    /// Big-endian with a byte order mark, as in Java.
    Utf16,
    Utf16Be,
    Utf16Le,
}

impl ProducerConfig {
    pub(crate) fn parse(fields: &mut Fields, delivery: Delivery) -> Result<Self> {
        let mut properties = basic_properties(fields)?;
        properties.extend(
            fields.object("otherProperties", |fields| properties::parse(fields, properties::PRODUCER))?,
        );
        let buffer_kib = properties.get("queue.buffering.max.kbytes").and_then(|kib| kib.parse().ok());
        Ok(Self {
            servers: servers(fields)?,
            report_timeout: apply_delivery(fields, delivery, &mut properties)?,
            properties,
            buffer_bytes: buffer_kib.unwrap_or(usize::MAX).saturating_mul(1024),
            uses_sending_time: fields
                .choice("recordTime", &[("message", false), ("sending", true)])?
                .unwrap_or(false),
            refusal: fields.invalid("otherProperties:", ""),
        })
    }
}

impl KafkaConfig {
    pub(in crate::sink) fn parse(fields: &mut Fields, context: &Context<'_>) -> Result<Self> {
        let topic = fields.text("topic")?.unwrap_or_else(|| "tbmq.messages".to_owned());
        let topic = Template::of_field(fields, "topic", &topic, context)?;
        check_topic(fields, "topic", &topic)?;
        let key =
            fields.text("key")?.map(|text| Template::of_field(fields, "key", &text, context)).transpose()?;
        let client_id_prefix = client_id_prefix(fields)?;
        Ok(Self {
            producer: ProducerConfig::parse(fields, context.delivery)?,
            client_id_prefix,
            topic,
            key,
            headers: headers(fields)?,
            keeps_records: keeps_records(context.delivery),
            format: Format::parse(fields)?,
            payload: PayloadTemplate::parse(fields, context)?,
            is_missing_empty: parse_missing(fields)?,
        })
    }
}

/// Checks the text around the placeholders of the member `key`.
pub(crate) fn check_topic(fields: &Fields, key: &str, topic: &Template) -> Result<()> {
    if is_topic(&topic.sample()) {
        return Ok(());
    }
    Err(fields.invalid(key, "must have 1 to 249 letters, digits, dots, underscores or hyphens"))
}

pub(crate) fn client_id_prefix(fields: &mut Fields) -> Result<String> {
    let prefix = fields.text("clientIdPrefix")?.unwrap_or_else(|| "tidemark".to_owned());
    if prefix.len() > CLIENT_ID_PREFIX_BYTES_MAX || prefix.contains(char::is_control) {
        return Err(fields.invalid("clientIdPrefix", "must have at most 255 bytes and no control characters"));
    }
    Ok(prefix)
}

pub(crate) fn is_topic(name: &str) -> bool {
    let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    name.len() <= TOPIC_BYTES_MAX && name.bytes().all(is_legal) && !matches!(name, "" | "." | "..")
}

pub(crate) fn servers(fields: &mut Fields) -> Result<CString> {
    let text = fields.text("bootstrapServers")?.unwrap_or_else(|| "localhost:9092".to_owned());
    let servers: Vec<_> = text.split(',').map(str::trim).collect();
    let is_server = |server: &&str| {
        let Some((host, port)) = server.rsplit_once(':') else { return false };
        let is_host = match host.strip_prefix('[').and_then(|host| host.strip_suffix(']')) {
            Some(address) => address.parse::<std::net::Ipv6Addr>().is_ok(),
            None => !host.contains(':') && ServerName::try_from(host).is_ok(),
        };
        is_host && port.parse::<u16>().is_ok_and(|port| port > 0)
    };
    let is_valid = servers.len() <= SERVERS_MAX && servers.iter().all(is_server);
    CString::new(servers.join(",")).ok().filter(|_| is_valid).ok_or_else(|| {
        fields.invalid(
            "bootstrapServers",
            format_args!("must be a comma-separated list of up to {SERVERS_MAX} host:port"),
        )
    })
}

/// The properties that have keys of their own, and the defaults.
fn basic_properties(fields: &mut Fields) -> Result<Properties> {
    let defaults = CONNECTION_DEFAULTS.into_iter().chain(PRODUCER_DEFAULTS);
    let mut properties: Properties = defaults.map(|(name, value)| (name, value.to_owned())).cold_collect();
    let acks = fields.scalar_text("acks")?.unwrap_or_else(|| "all".to_owned());
    if !["0", "1", "-1", "all"].contains(&acks.as_str()) {
        return Err(fields.invalid("acks", "must be one of 0, 1, -1, all"));
    }
    let codecs = ["none", "gzip", "snappy", "lz4", "zstd"].map(|name| (name, name));
    let mut size = |key, default| -> Result<u32> {
        Ok(fields.integer(key, 0..=INT_MAX)?.filter(|bytes| *bytes > 0).unwrap_or(default))
    };
    let (batch_bytes, buffer_bytes) = (size("batchSize", 16_384)?, size("bufferMemory", 32 << 20)?);
    properties.extend([
        ("acks", acks),
        ("batch.size", batch_bytes.to_string()),
        ("queue.buffering.max.kbytes", kibibytes(buffer_bytes.into())),
        ("compression.codec", fields.choice("compression", &codecs)?.unwrap_or("none").to_owned()),
        ("linger.ms", fields.integer("linger", 0..=900_000)?.unwrap_or(0).to_string()),
    ]);
    properties.extend(fields.integer("retries", 0..=INT_MAX)?.map(|count| ("retries", count.to_string())));
    // TBMQ's files have these. Both classes leave the bytes as they are.
    let serializers =
        ["String", "ByteArray"].map(|name| format!("org.apache.kafka.common.serialization.{name}Serializer"));
    for key in ["keySerializer", "valueSerializer"] {
        if fields.text(key)?.is_some_and(|class| !serializers.contains(&class)) {
            return Err(fields.invalid(key, "is a Java class, which cannot be run").hint("remove it"));
        }
    }
    Ok(properties)
}

/// The producer would deliver the followers of a record that it gives up, before the next attempt repeats that record.
/// So it must not give up first.
const fn keeps_records(delivery: Delivery) -> bool {
    delivery.is_ordered && delivery.retry.is_some()
}

/// Sets idempotence, retries and timeouts so that the producer keeps the order. Returns the report timeout.
fn apply_delivery(fields: &Fields, delivery: Delivery, properties: &mut Properties) -> Result<Duration> {
    let number = |name| properties.get(name).and_then(|value| value.parse::<f64>().ok());
    let milliseconds = |name| number(name).and_then(|ms| Duration::try_from_secs_f64(ms / 1000.0).ok());
    let limit = delivery.pack_timeout.mul_f64(0.9).max(Duration::from_millis(1));
    let timeout =
        milliseconds("message.timeout.ms").filter(|timeout| !timeout.is_zero()).unwrap_or(limit).min(limit);
    if milliseconds("linger.ms").is_some_and(|linger| linger.as_millis() >= timeout.as_millis()) {
        return Err(
            fields.invalid("linger", "must be below delivery.timeout.ms and 90% of packProcessingTimeoutMs")
        );
    }
    let has_retries = number("retries").is_some_and(|count| count > 0.0);
    let is_pipelined = number("max.in.flight").is_some_and(|count| count > 1.0);
    let is_acked_by_all = properties.get("acks").is_some_and(|acks| acks == "all" || acks == "-1");
    let is_idempotent = properties
        .get("enable.idempotence")
        .map_or(is_acked_by_all, |flag| ["true", "t", "1"].contains(&flag.to_ascii_lowercase().as_str()));
    if delivery.is_ordered && !is_idempotent {
        if is_pipelined {
            return Err(fields
                .invalid(
                    "otherProperties.max.in.flight.requests.per.connection",
                    "must be 1 without idempotence",
                )
                .hint("remove it, set acks to all, or set ordering to none"));
        }
        properties.insert("max.in.flight", "1".to_owned());
    }
    properties.insert("enable.idempotence", is_idempotent.to_string());
    let mut lifetime = timeout;
    if let Some(retry) = delivery.retry.filter(|_| keeps_records(delivery)) {
        properties.insert("retries", INT_MAX.to_string());
        // 0 is unlimited for both.
        lifetime = (timeout + retry.pause_max)
            .saturating_mul(retry.retries.saturating_add(u32::from(retry.retries > 0)));
    } else if !properties.contains_key("retries") {
        // Only the timeout ends the wait for missing replicas, as in Kafka's own client.
        properties.insert("retries", if is_acked_by_all || is_idempotent { INT_MAX } else { 0 }.to_string());
    } else if is_idempotent && !has_retries {
        properties.insert("retries", "1".to_owned());
    }
    properties.insert("message.timeout.ms", lifetime.as_millis().min(INT_MAX.into()).to_string());
    Ok(timeout)
}

fn headers(fields: &mut Fields) -> Result<Vec<(String, Vec<u8>)>> {
    let charset = Charset::parse(fields)?;
    fields.object("kafkaHeaders", |fields| {
        let headers = fields.remaining_texts()?.into_iter().map(|(name, text)| match charset.encode(&text) {
            Some(value) => Ok((name, value)),
            None => Err(fields.invalid(&name, "has a character that kafkaHeadersCharset lacks")),
        });
        headers.collect()
    })
}

impl Charset {
    pub(crate) fn parse(fields: &mut Fields) -> Result<Self> {
        let charsets = [
            ("US-ASCII", Self::SingleByte(0x7f)),
            ("ISO-8859-1", Self::SingleByte(0xff)),
            ("UTF-8", Self::Utf8),
            ("UTF-16", Self::Utf16),
            ("UTF-16BE", Self::Utf16Be),
            ("UTF-16LE", Self::Utf16Le),
        ];
        Ok(fields.choice("kafkaHeadersCharset", &charsets)?.unwrap_or(Self::Utf8))
    }

    /// `None` if it lacks a character.
    pub(crate) fn encode(self, text: &str) -> Option<Vec<u8>> {
        let units = text.encode_utf16();
        match self {
            Self::SingleByte(max) => {
                text.chars().map(|c| u8::try_from(c).ok().filter(|byte| *byte <= max)).collect()
            }
            Self::Utf8 => Some(text.into()),
            Self::Utf16 => Some([0xfeff].into_iter().chain(units).flat_map(u16::to_be_bytes).collect()),
            Self::Utf16Be => Some(units.flat_map(u16::to_be_bytes).collect()),
            Self::Utf16Le => Some(units.flat_map(u16::to_le_bytes).collect()),
        }
    }
}
