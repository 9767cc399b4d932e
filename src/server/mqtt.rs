//! Binds the MQTT ports and serves them.

use std::net::SocketAddr;
use std::sync::Arc;

use futures::future::join_all;
use gateway_mqtt::{MqttServer, MqttSettings, MqttTransport};
use model::Result;
use services::Services;
use tokio::sync::watch;

use super::accept::Listener;
use super::config::{Config, MqttPort};
use super::descriptors;
use super::tls::{Protocol, Tls};

/// The MQTT ports, before the engine exists.
pub(super) struct MqttListeners {
    listeners: Vec<(MqttPort, Listener, MqttTransport)>,
    pub settings: MqttSettings,
}

impl MqttListeners {
    pub async fn bind(config: &Config, tls: Option<&Tls>) -> Result<Self> {
        let mqtt = &config.executor.mqtt;
        let mut listeners = Vec::new();
        for &(port, address) in &mqtt.listeners {
            let protocol =
                if mqtt.client_ca(port).is_some() { Protocol::MqttDevices } else { Protocol::Unnamed };
            let transport = MqttTransport {
                tls: tls.filter(|_| port.has_tls).map(|tls| tls.acceptor(protocol)),
                is_websocket: port.is_websocket,
                allowed_origins: config.http_allowed_origins.value.clone(),
            };
            listeners.push((port, Listener::bind(port.flag, address).await?, transport));
        }
        Ok(Self { listeners, settings: mqtt.settings.clone() })
    }

    /// The bound addresses, with their names in the ready line.
    pub fn addresses(&self) -> Vec<(&'static str, SocketAddr)> {
        self.listeners.iter().map(|(port, listener, _)| (port.ready_name, listener.address)).collect()
    }

    /// Registers the listeners with the relay. The future serves until the engine has shut down, and then waits for the
    /// last commits of group members and for the relay. `close` ends the connections earlier, and is dropped once they have
    /// ended.
    pub fn start(
        self,
        services: &Arc<Services>,
        mut close: watch::Receiver<()>,
    ) -> impl Future<Output = ()> + use<> {
        let Self { listeners, settings } = self;
        listeners.iter().for_each(|(_, listener, _)| services.mqtt.relay().add_listener(listener.address));
        let services = Arc::clone(services);
        let server = (!listeners.is_empty()).then(|| MqttServer::new(&services, within_file_limit(settings)));
        async move {
            let Some(server) = server else { return };
            let serve =
                |(_, listener, transport): (_, Listener, _)| server.clone().serve(listener.socket, transport);
            let closing = async {
                if close.changed().await.is_ok() {
                    server.close();
                }
                std::future::pending::<()>().await;
            };
            tokio::select! {
                _ = join_all(listeners.into_iter().map(serve)) => {}
                () = closing => {}
            }
            drop(close);
            services.engine.shutting_down().await;
            tokio::join!(services.mqtt.groups().members_left(), services.mqtt.relay().flush());
        }
    }
}

/// Keeps connections from taking the descriptors that the storage needs.
fn within_file_limit(mut settings: MqttSettings) -> MqttSettings {
    if settings.max_connections > descriptors::connections() {
        settings.max_connections = descriptors::connections();
        tracing::warn!(
            max_connections = settings.max_connections,
            open_files_max = descriptors::limit(),
            "the limit on open files lowers executor.mqtt.max_connections; raise it with ulimit -n or LimitNOFILE"
        );
    }
    settings
}
