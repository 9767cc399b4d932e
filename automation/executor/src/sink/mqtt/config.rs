//! The `clientConfiguration` of an MQTT sink.

use std::time::Duration;

use model::fields::Fields;
use model::mqtt::{Filter, check_topic};
use model::{Error, Result};
use mqtt_protocol_core::mqtt::packet::Qos;
use tokio_rustls::rustls::pki_types::ServerName;

use super::loop_guard;
use super::packet::{Connect, Version, is_forbidden};
use crate::envelope::Format;
use crate::sink::credentials::{Credentials, Login};
use crate::sink::tls::TlsOptions;
use crate::sink_context::Context;
use crate::template::{PayloadTemplate, Template, parse_missing};

pub(super) const TOPIC_KEY: &str = "topicName";

const DAY_SEC: u32 = 86_400;
const CLIENT_ID_BYTES_MAX: usize = 1024;

/// It has no `Debug`, because it holds secrets.
#[derive(Clone)]
pub(crate) struct MqttConfig {
    pub(super) broker: Broker,
    pub(super) client_id: String,
    /// `None` never reconnects.
    pub(super) reconnect_period: Option<Duration>,
    pub(super) topic: Template,
    pub(super) qos: Qos,
    pub(super) uses_message_qos: bool,
    pub(super) retain: bool,
    pub(super) uses_message_retain: bool,
    pub(super) format: Format,
    pub(super) payload: Option<PayloadTemplate>,
    pub(super) is_missing_empty: bool,
    pub(super) filters: Vec<Filter>,
    pub(super) is_spread: bool,
    pub(super) pack_timeout: Duration,
}

/// How to reach a broker and log in. It has no `Debug`, because it holds secrets.
#[derive(Clone)]
pub(crate) struct Broker {
    pub(super) host: ServerName<'static>,
    pub(super) port: u16,
    pub(super) tls: Option<TlsOptions>,
    pub(super) version: Version,
    pub(super) user_and_password: Option<(String, String)>,
    pub(super) keep_alive_sec: u16,
    pub(super) connect_timeout: Duration,
}

impl Broker {
    /// Sinks and rule nodes differ in how they write `credentials` and the protocol version.
    pub(crate) fn parse(
        fields: &mut Fields,
        credentials: fn(&mut Fields) -> Result<Credentials>,
        version: fn(&mut Fields) -> Result<Version>,
    ) -> Result<Self> {
        let host = crate::address::host(fields, "host")?;
        let port = short(fields, "port", 1)?.unwrap_or(1883);
        let Credentials { login, tls } = fields.object("credentials", credentials)?;
        let is_tls = fields.boolean("ssl")?.unwrap_or(false);
        if tls.is_set() && !is_tls {
            return Err(fields.invalid("ssl", "must be true if credentials has a certificate"));
        }
        let timeout_sec = fields.integer("connectTimeoutSec", 1..=DAY_SEC)?.unwrap_or(10);
        Ok(Self {
            host,
            port,
            tls: is_tls.then_some(tls),
            version: version(fields)?,
            user_and_password: user_and_password(fields, login)?,
            keep_alive_sec: short(fields, "keepAliveSec", 0)?.unwrap_or(60),
            connect_timeout: Duration::from_secs(timeout_sec.into()),
        })
    }

    /// Reads the keys of a sink or a source.
    pub(crate) fn of_integration(fields: &mut Fields) -> Result<Self> {
        Self::parse(fields, Credentials::parse, version)
    }

    /// The encoded CONNECT of a clean session.
    pub(crate) fn connect_packet(&self, client_id: &str) -> Result<Vec<u8>> {
        self.encode_connect(client_id, false)
    }

    pub(crate) fn persistent_connect_packet(&self, client_id: &str) -> Result<Vec<u8>> {
        self.encode_connect(client_id, true)
    }

    fn encode_connect(&self, client_id: &str, is_persistent: bool) -> Result<Vec<u8>> {
        let user_and_password = self.user_and_password.as_ref();
        let connect =
            Connect { client_id, keep_alive_sec: self.keep_alive_sec, is_persistent, user_and_password };
        self.version.connect(&connect).map_err(Error::internal)
    }
}

impl MqttConfig {
    pub(in crate::sink) fn parse(fields: &mut Fields, context: &Context<'_>) -> Result<Self> {
        let broker = Broker::of_integration(fields)?;
        Ok(Self {
            topic: topic(fields, context, &broker.host.to_str(), broker.port)?,
            broker,
            client_id: client_id(fields)?.ok_or_else(|| fields.invalid("clientId", "is required"))?,
            reconnect_period: reconnect_period(fields)?,
            qos: qos(fields.integer("qos", 0..=2)?.unwrap_or(1)),
            uses_message_qos: fields.boolean("useMsgQoS")?.unwrap_or(true),
            retain: fields.boolean("retained")?.unwrap_or(false),
            uses_message_retain: fields.boolean("useMsgRetain")?.unwrap_or(true),
            format: Format::parse(fields)?,
            payload: PayloadTemplate::parse(fields, context)?,
            is_missing_empty: parse_missing(fields)?,
            filters: context.filters.to_vec(),
            is_spread: context.is_spread,
            pack_timeout: context.delivery.pack_timeout,
        })
    }
}

/// `None` never reconnects.
pub(crate) fn reconnect_period(fields: &mut Fields) -> Result<Option<Duration>> {
    let seconds = fields.integer("reconnectPeriodSec", 0..=DAY_SEC)?.unwrap_or(5);
    Ok((seconds > 0).then(|| Duration::from_secs(seconds.into())))
}

pub(super) const fn qos(level: u32) -> Qos {
    match level {
        0 => Qos::AtMostOnce,
        1 => Qos::AtLeastOnce,
        _ => Qos::ExactlyOnce,
    }
}

fn short(fields: &mut Fields, key: &str, min: u32) -> Result<Option<u16>> {
    Ok(fields.integer(key, min..=u16::MAX.into())?.and_then(|number| number.try_into().ok()))
}

fn version(fields: &mut Fields) -> Result<Version> {
    match fields.integer("mqttVersion", 4..=5) {
        Ok(Some(5)) => Ok(Version::V5),
        Ok(_) => Ok(Version::V3_1_1),
        Err(_) => {
            Err(fields.invalid("mqttVersion", "must be 4 (MQTT 3.1.1) or 5; MQTT 3.1 is not supported"))
        }
    }
}

pub(crate) fn client_id(fields: &mut Fields) -> Result<Option<String>> {
    let Some(id) = fields.text("clientId")? else { return Ok(None) };
    if id.len() > CLIENT_ID_BYTES_MAX || id.contains(is_forbidden) {
        let problem = format_args!("must have at most {CLIENT_ID_BYTES_MAX} bytes and no control characters");
        return Err(fields.invalid("clientId", problem));
    }
    Ok(Some(id))
}

fn user_and_password(fields: &Fields, login: Option<Login>) -> Result<Option<(String, String)>> {
    let is_long = |text: &str| text.len() > usize::from(u16::MAX);
    match login {
        None => Ok(None),
        Some(Login::Bearer { .. }) => Err(fields
            .invalid("credentials.type", "cannot be bearer for MQTT")
            .hint("use basic, with the token as the user name or the password")),
        Some(Login::Basic { username, .. }) if is_long(&username) || username.contains(is_forbidden) => {
            Err(fields
                .invalid("credentials.username", "must have at most 65535 bytes and no control characters"))
        }
        Some(Login::Basic { password, .. }) if is_long(&password) => {
            Err(fields.invalid("credentials.password", "must have at most 65535 bytes"))
        }
        Some(Login::Basic { username, password }) => Ok(Some((username, password))),
    }
}

fn topic(fields: &mut Fields, context: &Context<'_>, host: &str, port: u16) -> Result<Template> {
    let name = fields.text(TOPIC_KEY)?;
    let uses_message_topic = fields.boolean("useMsgTopicName")?;
    if uses_message_topic == Some(true) && !context.is_mqtt_source() {
        return Err(fields
            .invalid("useMsgTopicName", "cannot be true, because the source is not MQTT")
            .hint("remove it, and set topicName"));
    }
    let (key, text) = if uses_message_topic.unwrap_or(context.is_mqtt_source()) {
        if name.is_some() && uses_message_topic.is_none() {
            fields.warn(TOPIC_KEY, "has no effect unless useMsgTopicName is false");
        }
        ("useMsgTopicName", "${topic}")
    } else {
        (TOPIC_KEY, name.as_deref().unwrap_or("tbmq/messages"))
    };
    let template = Template::of_field(fields, TOPIC_KEY, text, context)?;
    if !is_topic(&template.sample()) {
        return Err(fields.invalid(
            TOPIC_KEY,
            "must be a topic name: without +, # and control characters, and not starting with $",
        ));
    }
    if context.mqtt_listeners.iter().any(|listener| loop_guard::is_listener(host, port, listener))
        && loop_guard::can_match(template.pieces(), context.filters)
    {
        return Err(fields
            .invalid(key, "makes a loop: the broker is this cluster's listener, and the topic can match the source's filters")
            .hint("set useMsgTopicName to false, and topicName to a topic that the filters do not match"));
    }
    Ok(template)
}

pub(crate) fn is_topic(text: &str) -> bool {
    check_topic(text).is_ok() && !text.contains(is_forbidden)
}
