//! The `[executor.mqtt]` table: where the MQTT listeners bind, and the settings of [`MqttSettings`].

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use gateway_mqtt::{HttpDevices, MqttSettings};
use model::{Code, Error, Result};
use serde::{Deserialize, Serialize};

use super::address::{is_loopback, optional_address};
use super::kind::non_empty;

/// One of the MQTT listeners, and its names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MqttPort {
    /// The key of its address in the table.
    pub key: &'static str,
    /// The flag of its address, without the leading dashes.
    pub flag: &'static str,
    /// Its name in the ready line.
    pub ready_name: &'static str,
    /// Whether it requires TLS.
    pub has_tls: bool,
    /// Whether its clients open a WebSocket.
    pub is_websocket: bool,
}

impl MqttPort {
    /// In the order of the ready line.
    pub const ALL: [Self; 4] = [
        Self { key: "bind", flag: "mqtt", ready_name: "mqtt", has_tls: false, is_websocket: false },
        Self { key: "tls_bind", flag: "mqtt-tls", ready_name: "mqtts", has_tls: true, is_websocket: false },
        Self { key: "ws_bind", flag: "mqtt-ws", ready_name: "mqtt-ws", has_tls: false, is_websocket: true },
        Self { key: "wss_bind", flag: "mqtt-wss", ready_name: "mqtt-wss", has_tls: true, is_websocket: true },
    ];

    /// The `[executor]` table that `--mqtt` and its siblings stand for. `address` answers for the name of a flag.
    pub fn executor_table(address: impl Fn(&str) -> Option<String>) -> toml::Table {
        let entry = |port: Self| Some((port.key.to_owned(), toml::Value::String(address(port.flag)?)));
        let mqtt: toml::Table = Self::ALL.into_iter().filter_map(entry).collect();
        toml::Table::from_iter([("mqtt".to_owned(), mqtt.into())])
    }
}

/// The keys of the table that [`MqttSettings`] does not have.
#[derive(Debug, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct ListenerKeys {
    bind: String,
    tls_bind: String,
    ws_bind: String,
    wss_bind: String,
    tls_client_ca: PathBuf,
    wss_client_certificates: bool,
}

impl ListenerKeys {
    pub const NAMES: [&str; 6] =
        ["bind", "tls_bind", "ws_bind", "wss_bind", "tls_client_ca", "wss_client_certificates"];
}

impl Default for ListenerKeys {
    fn default() -> Self {
        let off = || "off".to_owned();
        Self {
            bind: off(),
            tls_bind: off(),
            ws_bind: off(),
            wss_bind: off(),
            tls_client_ca: PathBuf::new(),
            wss_client_certificates: true,
        }
    }
}

/// The MQTT listeners of a dnode.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct MqttConfig {
    /// The listeners that are on.
    pub listeners: Vec<(MqttPort, SocketAddr)>,
    /// The issuers of the client certificates that identify devices.
    pub tls_client_ca: Option<PathBuf>,
    /// Whether the WebSocket listener with TLS leaves out `tls_client_ca`. Chromium gives up on a WebSocket when it is
    /// asked for a certificate.
    pub wss_ignores_client_ca: bool,
    /// Authentication, storage and limits.
    pub settings: MqttSettings,
}

impl MqttConfig {
    pub(super) fn new(keys: ListenerKeys, settings: MqttSettings) -> Result<Self> {
        let ListenerKeys { bind, tls_bind, ws_bind, wss_bind, tls_client_ca, wss_client_certificates } = keys;
        let mut listeners = Vec::new();
        for (port, text) in MqttPort::ALL.into_iter().zip([bind, tls_bind, ws_bind, wss_bind]) {
            let address = optional_address(&format!("executor.mqtt.{}", port.key), &text)?;
            listeners.extend(address.map(|address| (port, address)));
        }
        Ok(Self {
            listeners,
            tls_client_ca: non_empty(tls_client_ca),
            wss_ignores_client_ca: !wss_client_certificates,
            settings,
        })
    }

    /// The addresses of the listeners that are on.
    pub fn addresses(&self) -> impl Iterator<Item = SocketAddr> {
        self.listeners.iter().map(|(_, address)| *address)
    }

    /// The issuers of the client certificates that `port` asks for, if it does.
    pub fn client_ca(&self, port: MqttPort) -> Option<&Path> {
        let is_ignored = port.is_websocket && self.wss_ignores_client_ca;
        self.tls_client_ca.as_deref().filter(|_| port.has_tls && !is_ignored)
    }

    /// Why the HTTP port at `http` refuses device tokens, if it does. Unless `http_devices` says so, it must be no weaker
    /// way in than the listeners. TLS needs no check, because a listener with TLS implies it for HTTP.
    pub fn http_refusal(&self, http: SocketAddr) -> Option<Error> {
        let covers_http = |address: SocketAddr| {
            let (ip, http_ip) = (address.ip().to_canonical(), http.ip().to_canonical());
            // `::` takes IPv4 too.
            let is_wider = ip.is_unspecified() && (ip.is_ipv6() || http_ip.is_ipv4());
            ip == http_ip || is_wider || (is_loopback(address) && is_loopback(http))
        };
        let for_tokens = || self.listeners.iter().filter(|(port, _)| self.client_ca(*port).is_none());
        let cause = match self.settings.http_devices {
            HttpDevices::On => return None,
            HttpDevices::Off => "http_devices=off",
            HttpDevices::Auto if self.listeners.is_empty() => "the MQTT listeners are off",
            HttpDevices::Auto if for_tokens().next().is_none() => {
                "every MQTT listener asks for a client certificate"
            }
            HttpDevices::Auto if for_tokens().any(|(_, address)| covers_http(*address)) => return None,
            HttpDevices::Auto => "no MQTT listener for tokens is bound to the IP address of the HTTP port",
        };
        let error = Error::text(Code::MqttDenied, format!("the HTTP device API is off: {cause}"));
        Some(error.hint("set executor.mqtt.http_devices = 'on' to accept device tokens on the HTTP port"))
    }
}
