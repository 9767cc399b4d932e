//! The `[executor.mqtt]` table: where the MQTT listeners bind, and the settings of [`MqttSettings`].

use std::net::SocketAddr;
use std::path::PathBuf;

use gateway::MqttSettings;
use model::{Code, Error, Result};
use serde::{Deserialize, Serialize};

use super::{Config, Roles, is_loopback, non_empty, optional_address};

/// The keys of the table that [`MqttSettings`] does not have.
#[derive(Debug, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct ListenerKeys {
    bind: String,
    tls_bind: String,
    tls_client_ca: PathBuf,
}

impl ListenerKeys {
    pub const NAMES: [&str; 3] = ["bind", "tls_bind", "tls_client_ca"];
}

impl Default for ListenerKeys {
    fn default() -> Self {
        Self { bind: "off".to_owned(), tls_bind: "off".to_owned(), tls_client_ca: PathBuf::new() }
    }
}

/// The MQTT listeners of a dnode.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct MqttConfig {
    /// The address for plain TCP, or `None` if it is off.
    pub bind: Option<SocketAddr>,
    /// The address for TLS, or `None` if it is off.
    pub tls_bind: Option<SocketAddr>,
    /// The issuers of the client certificates that identify devices.
    pub tls_client_ca: Option<PathBuf>,
    /// Authentication, storage and limits.
    pub settings: MqttSettings,
}

impl MqttConfig {
    pub(super) fn new(keys: ListenerKeys, settings: MqttSettings) -> Result<Self> {
        Ok(Self {
            bind: optional_address("executor.mqtt.bind", Some(keys.bind))?.flatten(),
            tls_bind: optional_address("executor.mqtt.tls_bind", Some(keys.tls_bind))?.flatten(),
            tls_client_ca: non_empty(keys.tls_client_ca),
            settings,
        })
    }

    /// The addresses of the listeners that are on.
    pub fn addresses(&self) -> impl Iterator<Item = SocketAddr> {
        self.bind.into_iter().chain(self.tls_bind)
    }

    /// Checks these settings, and that they go with the rest of `config`.
    pub(super) fn check(&self, config: &Config) -> Result<()> {
        let invalid = |detail: &str, hint: &str| Err(Error::with(Code::InvalidConfig, detail).hint(hint));
        self.settings.check()?;
        if self.tls_bind.is_some() && config.tls_cert.value.is_none() {
            return invalid("executor.mqtt.tls_bind needs a certificate", "add --tls-cert and --tls-key");
        }
        if self.tls_client_ca.is_some() && self.tls_bind.is_none() {
            return invalid("executor.mqtt.tls_client_ca needs the TLS listener", "add --mqtt-tls ADDR");
        }
        if config.roles.value == Roles::Executor && self.addresses().next().is_some() {
            return invalid(
                "a process that only runs an executor has no MQTT listener",
                "set the address on a dnode, and add --mqtt off --mqtt-tls off here",
            );
        }
        let exposed = self.addresses().find(|address| !is_loopback(*address));
        match exposed.filter(|_| self.settings.anonymous && !config.insecure.value) {
            Some(address) => invalid(
                &format!("executor.mqtt.anonymous is set, and {address} is not a loopback address"),
                "turn it off, or add --insecure to let anybody on the network publish and subscribe",
            ),
            None => Ok(()),
        }
    }
}
