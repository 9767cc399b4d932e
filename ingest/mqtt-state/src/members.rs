//! Lets MQTT clients join consumer groups.

use engine::Subscriptions;
use model::integration::IntegrationId;
use model::mqtt::Filter;
use model::{Code, Error, Result};
use routing::relay::Relayed;

use crate::catalog::MqttClient;
use crate::service::MqttState;

impl MqttState {
    /// Keeps a new group with this name from skipping the rows that the dropped one has acknowledged, on any node.
    pub fn forget_group(&self, group: String) {
        self.groups.forget_group(Some(&group));
        self.relay.send(Relayed::GroupDropped(group));
    }

    /// The subscription service through which `client` joins `group`. `filter` is its `$share/GROUP/TOPIC`.
    ///
    /// # Errors
    /// As [`Self::may_consume`], or [`Code::ManagedGroup`].
    pub fn subscriptions(&self, client: &MqttClient, filter: &Filter, group: &str) -> Result<Subscriptions> {
        self.may_consume(client, filter)?;
        let session = match client {
            MqttClient::User(session) => session.clone(),
            // A device has no user, and reads with an executor's session, which could join a managed group.
            _ if IntegrationId::of_group(group).is_some()
                || self.engine.metadata().is_managed_group(group) =>
            {
                return Err(Error::with(Code::ManagedGroup, format_args!("group={group}")));
            }
            _ => self.engine.executor_session(),
        };
        Ok(self.engine.subscriptions(session, None))
    }

    /// Checks that `client` may still use the shared subscription `filter`. The subscription service checks a user's
    /// privilege on the topic.
    ///
    /// # Errors
    /// [`Code::MqttDenied`] for an anonymous client or a device without a grant, or as [`Self::check_client`].
    pub fn may_consume(&self, client: &MqttClient, filter: &Filter) -> Result<()> {
        self.check_client(client)?;
        match client {
            MqttClient::User(_) => Ok(()),
            MqttClient::Device(_) => self.may_subscribe(client, filter),
            MqttClient::Anonymous => {
                Err(Error::with(Code::MqttDenied, "an anonymous client cannot join a consumer group")
                    .hint("connect as a user with SUBSCRIBE on the topic"))
            }
        }
    }
}
