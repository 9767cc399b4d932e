//! Turns the settings into the options of a cluster node.

use std::net::SocketAddr;
use std::sync::Arc;

use model::{Code, Error, Result};
use node::cluster::{CertificateDiagnosis, ClusterOptions, ClusterSecret, Dialer};

use super::config::{Config, zone};
use super::peer_ca::PeerCa;

/// `grpc` is the address that the listener has bound. With `peer_ca`, calls to peers use TLS.
pub(super) fn options(
    config: &Config,
    secret: ClusterSecret,
    peer_ca: Option<Arc<PeerCa>>,
    grpc: SocketAddr,
) -> Result<ClusterOptions> {
    let endpoint = match &config.advertise.value {
        Some(endpoint) => endpoint.clone(),
        None if grpc.ip().is_unspecified() => {
            return Err(Error::with(Code::InvalidConfig, format!("other nodes cannot reach grpc={grpc}"))
                .hint("add --advertise HOST:PORT"));
        }
        None => grpc.to_string(),
    };
    let verifier = peer_ca.as_ref().map(PeerCa::verifier);
    let dialer: Dialer = Arc::new(move |address| client::endpoint_for(address, verifier.clone()));
    // Reports an unusable address now, not at the first call.
    dialer(&endpoint).map_err(|error| error.hint("check advertise"))?;
    let certificate_diagnosis = peer_ca.map(diagnosis);
    let zone = zone::name(config.zone()?).to_owned();
    let defaults = ClusterOptions::new(secret, endpoint, config.join.value.clone(), dialer);
    Ok(ClusterOptions { certificate_diagnosis, zone, ..defaults })
}

fn diagnosis(peer_ca: Arc<PeerCa>) -> CertificateDiagnosis {
    Arc::new(move |failure: &(dyn std::error::Error + 'static)| peer_ca.diagnose(failure))
}

#[cfg(test)]
mod tests {
    use super::super::config::{Layer, Origin};
    use super::*;

    const SECRET: &str = "0123456789abcdef";

    fn config(layer: Layer) -> Config {
        Config::merge(vec![(Origin::Flag, layer)]).unwrap()
    }

    #[test]
    fn a_wildcard_listener_needs_an_advertised_address() {
        let endpoint = |advertise: Option<&str>| {
            let config = config(Layer { advertise: advertise.map(str::to_owned), ..Layer::default() });
            let options =
                options(&config, ClusterSecret::new(SECRET).unwrap(), None, "0.0.0.0:6030".parse().unwrap());
            options.map(|options| options.endpoint).map_err(|error| error.code())
        };
        assert_eq!(endpoint(None), Err(Code::InvalidConfig));
        assert_eq!(endpoint(Some("127.0.0.1:7")), Ok("127.0.0.1:7".into()));
    }
}
