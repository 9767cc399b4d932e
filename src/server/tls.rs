//! The server's certificate, which all ports present.

use std::fmt::Display;
use std::path::PathBuf;
use std::sync::Arc;

use client::pem;
use model::{Code, Error, Result};
use tokio::sync::watch;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::crypto::CryptoProvider;
use tokio_rustls::rustls::server::WebPkiClientVerifier;
use tokio_rustls::rustls::server::danger::ClientCertVerifier;
use tokio_rustls::rustls::sign::{CertifiedKey, SingleCertAndKey};
use tokio_rustls::rustls::{Error as TlsError, RootCertStore, ServerConfig};

use super::certificate_file::{CertificateFile, Validity};

/// TLS 1.2 and 1.3 for each listener. A listener takes the current acceptor for each new connection.
pub(super) struct Tls([watch::Sender<TlsAcceptor>; 5]);

/// The acceptors for one reading of the files, in the order of [`Protocol`].
pub(super) struct Acceptors([TlsAcceptor; 5]);

#[derive(Clone, Copy, Debug)]
pub(super) enum Protocol {
    Grpc,
    Http,
    Postgres,
    /// Kafka and MQTT have no ALPN name.
    Unnamed,
    /// MQTT, where a client may present a certificate of `tls_client_ca`.
    MqttDevices,
}

pub(super) struct TlsFiles {
    pub certificate: CertificateFile,
    pub key: PathBuf,
    pub device_ca: Option<CertificateFile>,
}

impl Tls {
    pub fn new(acceptors: Acceptors) -> Self {
        Self(acceptors.0.map(watch::Sender::new))
    }

    pub fn acceptor(&self, protocol: Protocol) -> watch::Receiver<TlsAcceptor> {
        self.0[protocol as usize].subscribe()
    }

    /// Earlier TLS sessions cannot be resumed afterwards, so each new connection checks the new certificates.
    pub fn replace(&self, acceptors: Acceptors) {
        for (current, acceptor) in self.0.iter().zip(acceptors.0) {
            current.send_replace(acceptor);
        }
    }
}

impl TlsFiles {
    pub fn read(&self, validities: &mut Vec<Validity>) -> Result<Acceptors> {
        #[expect(
            deprecated,
            reason = "ring lacks post-quantum key exchange, but builds much faster than aws-lc"
        )]
        let provider = Arc::new(tokio_rustls::rustls::crypto::ring::default_provider());
        let identity = Arc::new(SingleCertAndKey::from(self.identity(&provider, validities)?));
        let anybody = WebPkiClientVerifier::no_client_auth();
        let devices = match &self.device_ca {
            Some(file) => device_verifier(file, &provider, validities)?,
            None => Arc::clone(&anybody),
        };
        let acceptor = |alpn: &[&str], clients: &Arc<dyn ClientCertVerifier>| -> Result<TlsAcceptor> {
            let mut config = ServerConfig::builder_with_provider(Arc::clone(&provider))
                .with_safe_default_protocol_versions()
                .map_err(Error::internal)?
                .with_client_cert_verifier(Arc::clone(clients))
                .with_cert_resolver(Arc::<SingleCertAndKey>::clone(&identity));
            config.alpn_protocols = alpn.iter().map(|name| name.as_bytes().to_vec()).collect();
            if alpn.contains(&"http/1.1") {
                // A device that never reads would close with tickets unread. Its system then discards what it has not sent yet.
                config.send_tls13_tickets = 0;
            }
            Ok(Arc::new(config).into())
        };
        Ok(Acceptors([
            acceptor(&["h2"], &anybody)?,
            acceptor(&["http/1.1", "http/1.0"], &anybody)?,
            acceptor(&["postgresql"], &anybody)?,
            acceptor(&[], &anybody)?,
            acceptor(&[], &devices)?,
        ]))
    }

    /// Reads the certificate chain and its key, and checks that they belong together.
    fn identity(&self, provider: &CryptoProvider, validities: &mut Vec<Validity>) -> Result<CertifiedKey> {
        let bad_key = |cause: &dyn Display| {
            Error::with(Code::InvalidConfig, format!("tls_key={} cause={cause}", self.key.display()))
                .hint("name a PEM file with the unencrypted private key of tls_cert")
        };
        let chain = self.certificate.read(validities)?;
        let key = pem::read(&self.key).and_then(|text| pem::private_key(&text)).map_err(|e| bad_key(&e))?;
        CertifiedKey::from_der(chain, key, provider).map_err(|e| match e {
            TlsError::InvalidCertificate(_) => self.certificate.invalid(&e),
            TlsError::InconsistentKeys(_) => bad_key(&"the key does not match the first certificate"),
            _ => bad_key(&e),
        })
    }
}

fn device_verifier(
    file: &CertificateFile,
    provider: &Arc<CryptoProvider>,
    validities: &mut Vec<Validity>,
) -> Result<Arc<dyn ClientCertVerifier>> {
    let mut roots = RootCertStore::empty();
    for issuer in file.read(validities)? {
        roots.add(issuer).map_err(|e| file.invalid(&e))?;
    }
    let builder = WebPkiClientVerifier::builder_with_provider(roots.into(), Arc::clone(provider));
    builder.allow_unauthenticated().build().map_err(|e| file.invalid(&e))
}
