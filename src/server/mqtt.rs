//! Binds the MQTT ports and serves them.

use std::net::SocketAddr;
use std::sync::Arc;

use futures::future::join_all;
use gateway::{MqttServer, MqttSettings};
use model::Result;
use services::Services;
use tokio_rustls::TlsAcceptor;

use super::accept::Listener;
use super::config::MqttConfig;
use super::descriptors;
use super::tls::Tls;

/// The MQTT ports, before the engine exists.
pub(super) struct MqttListeners {
    plain: Option<Listener>,
    tls: Option<(Listener, TlsAcceptor)>,
    settings: MqttSettings,
}

impl MqttListeners {
    pub async fn bind(config: &MqttConfig, tls: Option<&Tls>) -> Result<Self> {
        let mut listeners = Self { plain: None, tls: None, settings: config.settings.clone() };
        if let Some(address) = config.bind {
            listeners.plain = Some(Listener::bind("mqtt", address).await?);
        }
        if let Some((address, tls)) = config.tls_bind.zip(tls) {
            let acceptor = tls.mqtt(config.tls_client_ca.as_deref())?;
            listeners.tls = Some((Listener::bind("mqtt-tls", address).await?, acceptor));
        }
        Ok(listeners)
    }

    /// The addresses for plain TCP and for TLS.
    pub fn addresses(&self) -> [Option<SocketAddr>; 2] {
        [self.plain.as_ref(), self.tls.as_ref().map(|(listener, _)| listener)]
            .map(|listener| listener.map(|listener| listener.address))
    }

    /// Registers the listeners with the relay. The future serves until the engine has shut down, and then waits for the
    /// last commits of group members and for the relay.
    pub fn start(self, services: &Arc<Services>) -> impl Future<Output = ()> + use<> {
        self.addresses()
            .into_iter()
            .flatten()
            .for_each(|address| services.mqtt.relay().add_listener(address));
        let Self { plain, tls, settings } = self;
        let tls = tls.map(|(listener, acceptor)| (listener, Some(acceptor)));
        let listeners = Vec::from_iter(plain.map(|listener| (listener, None)).into_iter().chain(tls));
        let services = Arc::clone(services);
        let server = (!listeners.is_empty()).then(|| MqttServer::new(&services, within_file_limit(settings)));
        async move {
            let Some(server) = server else { return };
            let serve = |(listener, tls): (Listener, _)| server.clone().serve(listener.socket, tls);
            join_all(listeners.into_iter().map(serve)).await;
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
