//! Authorizes MQTT clients against the current metadata, so that DROP, REVOKE and a new token act at once.

use mnode::{Metadata, MqttGrants};
use model::mqtt::{Filter, Message, is_system_topic};
use model::{Code, Error, Result};

use super::MqttClient;
use crate::device_api::{ApiTopic, SHORT_PREFIX, is_device_api, is_gateway_api, matches_short_topic};
use crate::service::MqttState;
use crate::store::Publisher;

const TOPIC_BYTES_SHOWN: usize = 200;

impl MqttState {
    /// Checks that a client may publish to `topic`. A system topic needs no grant, because its messages are dropped.
    ///
    /// # Errors
    /// [`Code::MqttDenied`].
    pub fn may_publish(&self, client: &MqttClient, topic: &str) -> Result<()> {
        // Without a grant, a device's message under `v2/` is private.
        let is_free = matches!(client, MqttClient::Device(device) if topic.starts_with(SHORT_PREFIX) || (device.is_gateway && is_gateway_api(topic)));
        if is_free || is_system_topic(topic) {
            return self.check_client(client);
        }
        self.authorize_mqtt(client, "PUBLISH", topic, |grants| grants.may_publish(topic))
    }

    /// Checks that a client may subscribe to `filter`.
    ///
    /// # Errors
    /// [`Code::MqttDenied`].
    pub fn may_subscribe(&self, client: &MqttClient, filter: &Filter) -> Result<()> {
        self.authorize_mqtt(client, "SUBSCRIBE", filter.as_str(), |grants| grants.may_subscribe(filter))
    }

    /// Checks that a client may subscribe to `filter`, and returns whether it then gets only what the server sends to it
    /// as a device. That needs no grant.
    ///
    /// # Errors
    /// [`Code::MqttDenied`], or [`Code::MqttTopic`] for a filter of Protocol Buffers.
    pub fn is_private_filter(&self, client: &MqttClient, filter: &Filter) -> Result<bool> {
        let MqttClient::Device(device) = client else {
            return self.may_subscribe(client, filter).map(|()| false);
        };
        match ApiTopic::of(filter.as_str(), device.is_gateway) {
            Some(ApiTopic::Protobuf) => {
                Err(Error::with(Code::MqttTopic, "Protocol Buffers are not supported")
                    .hint("use the topic for JSON"))
            }
            Some(_) => self.check_client(client).map(|()| true),
            None => match self.may_subscribe(client, filter) {
                Err(_) if matches_short_topic(filter) => self.check_client(client).map(|()| true),
                granted => granted.map(|()| false),
            },
        }
    }

    /// Passes a message that [`Self::may_publish`] has refused to the rejected log.
    pub fn record_denied(&self, client: &MqttClient, publisher: &Publisher, message: &Message) {
        let error =
            self.may_publish(client, &message.topic).err().unwrap_or_else(|| Error::of(Code::MqttDenied));
        self.store().reject_denied(publisher, message, error);
    }

    /// Checks that a client's credentials are still valid.
    ///
    /// # Errors
    /// [`Code::MqttDenied`] once the device was dropped or got a new token, or the user's session has ended.
    pub fn check_client(&self, client: &MqttClient) -> Result<()> {
        check_credentials(&self.engine.metadata(), client)
    }

    fn authorize_mqtt(
        &self,
        client: &MqttClient,
        privilege: &str,
        topic: &str,
        suffice: impl FnOnce(&MqttGrants) -> bool,
    ) -> Result<()> {
        let metadata = self.engine.metadata();
        check_credentials(&metadata, client)?;
        let (mqtt, is_device_api) = (metadata.mqtt(), is_device_api(topic));
        let is_allowed = match client {
            MqttClient::Device(device) => {
                is_device_api || mqtt.device_grants(&device.name).is_some_and(suffice)
            }
            _ if is_device_api => false,
            MqttClient::User(session) => {
                metadata.privileges(&session.user).is_super()
                    || mqtt.user_grants(&session.user).is_some_and(suffice)
            }
            // A shared subscription reads a Tidemark topic, which is not a free topic.
            MqttClient::Anonymous => !topic.starts_with("$share/"),
        };
        if is_allowed {
            return Ok(());
        }
        let hint = match client {
            _ if is_device_api => {
                "only devices can use the device API: log in with a device's token".to_owned()
            }
            MqttClient::Device(device) if !device.is_gateway && is_gateway_api(topic) => {
                format!(
                    "only gateways can use the gateway API: ask root for ALTER MQTT DEVICE '{}' GATEWAY",
                    device.name
                )
            }
            MqttClient::Anonymous => "log in as a user or device".to_owned(),
            _ => format!("ask root for GRANT MQTT {privilege}"),
        };
        let (shown, _) = topic.split_at(topic.floor_char_boundary(TOPIC_BYTES_SHOWN));
        Err(Error::with(Code::MqttDenied, format_args!("topic={shown:?}")).hint(hint))
    }
}

fn check_credentials(metadata: &Metadata, client: &MqttClient) -> Result<()> {
    let cause = match client {
        MqttClient::Device(device) if metadata.mqtt().device(&device.name) != Some(device) => {
            "the device was dropped or altered"
        }
        MqttClient::User(session) if session.check_open().is_err() => "the user's session has ended",
        _ => return Ok(()),
    };
    Err(Error::with(Code::MqttDenied, cause).hint("connect again with valid credentials"))
}
