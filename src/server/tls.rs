//! The server's certificate, which all ports present.

use std::fmt::Display;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use client::pem;
use model::{Code, Error, Result};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::server::WebPkiClientVerifier;
use tokio_rustls::rustls::{RootCertStore, ServerConfig};
use tonic::transport::{Identity, ServerTlsConfig};

const GRPC_HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(20);

/// TLS 1.2 and 1.3 for each listener.
pub(super) struct Tls {
    pub grpc: ServerTlsConfig,
    pub http: TlsAcceptor,
}

impl Tls {
    /// Reads a certificate chain and its key, and checks that they belong together.
    pub fn load(cert_path: &Path, key_path: &Path) -> Result<Self> {
        let bad_cert = |cause: &dyn Display| {
            invalid("tls_cert", cert_path, cause)
                .hint("name a PEM file that starts with the server's certificate")
        };
        let bad_key = |cause: &dyn Display| {
            invalid("tls_key", key_path, cause)
                .hint("name a PEM file with the unencrypted private key of tls_cert")
        };
        let cert_pem = pem::read(cert_path).map_err(|e| bad_cert(&e))?;
        let key_pem = pem::read(key_path).map_err(|e| bad_key(&e))?;
        let chain = pem::certificates(&cert_pem).map_err(|e| bad_cert(&e))?;
        let key = pem::private_key(&key_pem).map_err(|e| bad_key(&e))?;
        #[expect(
            deprecated,
            reason = "ring lacks post-quantum key exchange, but builds much faster than aws-lc"
        )]
        let provider = tokio_rustls::rustls::crypto::ring::default_provider();
        let builder = ServerConfig::builder_with_provider(Arc::new(provider))
            .with_safe_default_protocol_versions()
            .map_err(Error::internal)?;
        let mut http = builder.with_no_client_auth().with_single_cert(chain, key).map_err(|e| match e {
            tokio_rustls::rustls::Error::InvalidCertificate(_) => bad_cert(&e),
            tokio_rustls::rustls::Error::InconsistentKeys(_) => {
                bad_key(&"the key does not match the first certificate")
            }
            _ => bad_key(&e),
        })?;
        http.alpn_protocols = vec![b"http/1.1".to_vec(), b"http/1.0".to_vec()];
        let grpc = ServerTlsConfig::new()
            .identity(Identity::from_pem(cert_pem, key_pem))
            .timeout(GRPC_HANDSHAKE_TIMEOUT);
        Ok(Self { grpc, http: Arc::new(http).into() })
    }

    /// The acceptor of the PostgreSQL port.
    pub fn postgres(&self) -> TlsAcceptor {
        let mut config = ServerConfig::clone(self.http.config());
        config.alpn_protocols = vec![b"postgresql".to_vec()];
        Arc::new(config).into()
    }

    /// The acceptor of the Kafka port, which has no ALPN name.
    pub fn kafka(&self) -> TlsAcceptor {
        let mut config = ServerConfig::clone(self.http.config());
        config.alpn_protocols.clear();
        Arc::new(config).into()
    }

    /// The acceptor of the MQTT port. With `client_ca`, a client may present a certificate that this file has issued.
    pub fn mqtt(&self, client_ca: Option<&Path>) -> Result<TlsAcceptor> {
        let http = self.http.config();
        let provider = http.crypto_provider();
        let verifier = match client_ca {
            None => WebPkiClientVerifier::no_client_auth(),
            Some(path) => {
                let bad_ca = |cause: &dyn Display| {
                    invalid("executor.mqtt.tls_client_ca", path, cause)
                        .hint("name a PEM file with the issuers of the devices' certificates")
                };
                let mut roots = RootCertStore::empty();
                let issuers = pem::read(path).and_then(|text| pem::certificates(&text));
                for issuer in issuers.map_err(|e| bad_ca(&e))? {
                    roots.add(issuer).map_err(|e| bad_ca(&e))?;
                }
                let builder = WebPkiClientVerifier::builder_with_provider(roots.into(), Arc::clone(provider));
                builder.allow_unauthenticated().build().map_err(|e| bad_ca(&e))?
            }
        };
        let config = ServerConfig::builder_with_provider(Arc::clone(provider))
            .with_safe_default_protocol_versions()
            .map_err(Error::internal)?
            .with_client_cert_verifier(verifier)
            .with_cert_resolver(Arc::clone(&http.cert_resolver));
        Ok(Arc::new(config).into())
    }
}

fn invalid(setting: &str, path: &Path, cause: &dyn Display) -> Error {
    Error::with(Code::InvalidConfig, format!("{setting}={} cause={cause}", path.display()))
}
