//! Turns the settings into the options of a cluster node.

use std::ffi::OsString;
use std::net::SocketAddr;
use std::sync::Arc;

use client::ConnectOptions;
use model::{Code, Error, Result};
use node::cluster::{ClusterOptions, ClusterSecret, Dialer};

use super::config::{Config, read_file, zone};

/// Not a setting, so that `--print-config` and `ps` never show it.
pub(super) const SECRET_VARIABLE: &str = "TIDEMARK_CLUSTER_SECRET";

/// The cluster secret, from [`SECRET_VARIABLE`] or the file. Without one, the server has no peer services.
pub(super) fn secret(config: &Config, variable: Option<OsString>) -> Result<Option<ClusterSecret>> {
    let invalid = |detail: &str, hint: &str| Err(Error::with(Code::InvalidConfig, detail).hint(hint));
    match (variable.filter(|text| !text.is_empty()), &config.cluster_secret_file.value) {
        (Some(_), Some(_)) => {
            invalid("both TIDEMARK_CLUSTER_SECRET and cluster_secret_file are set", "set only one")
        }
        (Some(text), None) => match text.to_str() {
            Some(text) => ClusterSecret::new(text).map(Some),
            None => invalid("TIDEMARK_CLUSTER_SECRET is not UTF-8", "generate one with openssl rand -hex 32"),
        },
        (None, Some(file)) => {
            let secret = ClusterSecret::new(&read_file(file)?);
            secret.map(Some).map_err(|error| error.about(format_args!("path={}", file.display())))
        }
        (None, None) if config.join.value.is_empty() && config.advertise.value.is_none() => Ok(None),
        (None, None) => invalid(
            "join and advertise need a cluster secret",
            "set TIDEMARK_CLUSTER_SECRET or cluster_secret_file, to the same secret on every node",
        ),
    }
}

/// `grpc` is the address that the listener has bound.
pub(super) fn options(config: &Config, secret: ClusterSecret, grpc: SocketAddr) -> Result<ClusterOptions> {
    let endpoint = match &config.advertise.value {
        Some(endpoint) => endpoint.clone(),
        None if grpc.ip().is_unspecified() => {
            return Err(Error::with(Code::InvalidConfig, format!("other nodes cannot reach grpc={grpc}"))
                .hint("add --advertise HOST:PORT"));
        }
        None => grpc.to_string(),
    };
    let ca = config.tls_cert.value.as_ref().and(peer_ca(config));
    let dialer: Dialer = Arc::new(move |address| {
        let host = ca.as_ref().map_or_else(|| address.to_owned(), |ca| format!("https://{address}?ca={ca}"));
        client::endpoint_for(&ConnectOptions { host, ..ConnectOptions::default() })
    });
    // Reports an unusable CA file now, not at the first call.
    dialer(&endpoint).map_err(|error| error.hint("check advertise and tls_peer_ca"))?;
    let zone = zone::name(config.zone()?).to_owned();
    Ok(ClusterOptions { zone, ..ClusterOptions::new(secret, endpoint, config.join.value.clone(), dialer) })
}

/// The file with the issuer of the other nodes' certificates.
pub(super) fn peer_ca(config: &Config) -> Option<String> {
    config
        .tls_peer_ca
        .value
        .as_ref()
        .or(config.tls_cert.value.as_ref())
        .map(|file| file.display().to_string())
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
    fn a_cluster_needs_exactly_one_secret() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("secret");
        std::fs::write(&file, format!("\u{feff}{SECRET}\r\n")).unwrap();
        let with_file = config(Layer { cluster_secret_file: Some(file), ..Layer::default() });
        let joining = config(Layer { join: Some(vec!["127.0.0.1:1".into()]), ..Layer::default() });
        assert!(secret(&config(Layer::default()), Some("".into())).unwrap().is_none());
        assert!(secret(&with_file, None).unwrap().is_some());
        assert!(secret(&joining, Some(SECRET.into())).unwrap().is_some());
        assert_eq!(secret(&joining, None).unwrap_err().code(), Code::InvalidConfig);
        assert_eq!(secret(&with_file, Some(SECRET.into())).unwrap_err().code(), Code::InvalidConfig);
    }

    #[test]
    fn a_wildcard_listener_needs_an_advertised_address() {
        let endpoint = |advertise: Option<&str>| {
            let config = config(Layer { advertise: advertise.map(str::to_owned), ..Layer::default() });
            let options =
                options(&config, ClusterSecret::new(SECRET).unwrap(), "0.0.0.0:6030".parse().unwrap());
            options.map(|options| options.endpoint).map_err(|error| error.code())
        };
        assert_eq!(endpoint(None), Err(Code::InvalidConfig));
        assert_eq!(endpoint(Some("127.0.0.1:7")), Ok("127.0.0.1:7".into()));
    }
}
