//! The MQTT catalog: its statements, and the authentication and authorization of clients.

mod access;
mod inspect;
mod login;
mod sessions;
mod show;
mod statement;
mod tables;

use std::sync::Arc;

use engine::Session;
use mnode::{MqttDevice, MqttOwner, MqttSessionKey};
use ring::digest::{SHA256, digest};

pub use self::inspect::MappingStatus;
pub use self::login::MqttLogin;
use crate::store::Publisher;

/// Who an MQTT connection belongs to.
#[derive(Clone, Debug)]
pub enum MqttClient {
    /// A device, as it was defined when it logged in.
    Device(Arc<MqttDevice>),
    /// A user.
    User(Session),
    /// A client without credentials.
    Anonymous,
}

impl MqttClient {
    /// The key of this client's persistent session.
    #[must_use]
    pub fn session_key(&self, client_id: Arc<str>) -> MqttSessionKey {
        let owner = match self {
            Self::Device(device) => MqttOwner::Device(device.name.as_str().into()),
            Self::User(session) => MqttOwner::User(Arc::clone(&session.user)),
            Self::Anonymous => MqttOwner::Anonymous,
        };
        MqttSessionKey { owner, client_id }
    }

    /// The client as the store knows it. Each connection needs its own.
    #[must_use]
    pub fn publisher(&self) -> Arc<Publisher> {
        Arc::new(match self {
            Self::Device(device) => Publisher::new(Some(Arc::clone(device)), None),
            Self::User(session) => Publisher::new(None, Some(Arc::clone(&session.user))),
            Self::Anonymous => Publisher::new(None, None),
        })
    }
}

/// The stored form of a device's token.
fn token_hash(token: &str) -> [u8; 32] {
    let mut hash = [0; 32];
    hash.copy_from_slice(digest(&SHA256, token.as_bytes()).as_ref());
    hash
}
