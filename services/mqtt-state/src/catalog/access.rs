//! Authorizes MQTT clients against the current metadata, so that DROP, REVOKE and a new token act at once.

use mnode::{Metadata, MqttGrants};
use model::mqtt::Filter;
use model::{Code, Error, Result};

use super::MqttClient;
use crate::device_api::is_device_api;
use crate::service::MqttState;

const TOPIC_BYTES_SHOWN: usize = 200;

impl MqttState {
    /// Checks that a client may publish to `topic`.
    ///
    /// # Errors
    /// [`Code::MqttDenied`].
    pub fn may_publish(&self, client: &MqttClient, topic: &str) -> Result<()> {
        self.authorize_mqtt(client, "PUBLISH", topic, |grants| grants.may_publish(topic))
    }

    /// Checks that a client may subscribe to `filter`.
    ///
    /// # Errors
    /// [`Code::MqttDenied`].
    pub fn may_subscribe(&self, client: &MqttClient, filter: &Filter) -> Result<()> {
        self.authorize_mqtt(client, "SUBSCRIBE", filter.as_str(), |grants| grants.may_subscribe(filter))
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
            "the device was dropped or has a new token"
        }
        MqttClient::User(session) if session.check_open().is_err() => "the user's session has ended",
        _ => return Ok(()),
    };
    Err(Error::with(Code::MqttDenied, cause).hint("connect again with valid credentials"))
}
