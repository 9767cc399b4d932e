//! Which servers the client trusts, and why a handshake failed.

use std::error::Error as _;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use model::{Code, Error, Result};
use tokio_rustls::rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use tokio_rustls::rustls::client::{WebPkiServerVerifier, verify_server_name};
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tokio_rustls::rustls::{
    self, AlertDescription, DigitallySignedStruct, Error as TlsError, RootCertStore, SignatureScheme,
};
use tonic::transport::{ClientTlsConfig, Endpoint};

use crate::pem;
use crate::refusal::{CA_HINT, Refusal, is_ca_certificate};

pub(crate) const PLAIN_SERVER_HINT: &str =
    "connect without TLS, or start the server with --tls-cert and --tls-key";

/// Requires a certificate for `name` that `verifier` accepts. Without one, its issuer must be in `ca_file`, or else be
/// trusted by the system.
pub(crate) fn configure(
    endpoint: Endpoint,
    name: &str,
    verifier: Option<Arc<dyn ServerCertVerifier>>,
    ca_file: Option<&Path>,
    timeout: Duration,
) -> Result<Endpoint> {
    let config = ClientTlsConfig::new().domain_name(name).timeout(timeout);
    let invalid = |text| Error::text(Code::InvalidParameters, text).hint(CA_HINT);
    let configured = match (verifier, ca_file) {
        (Some(verifier), _) => endpoint.tls_config_with_verifier(config, verifier),
        (None, Some(file)) => {
            let verifier = pem::read(file)
                .and_then(|text| verifier_trusting(pem::certificates(&text)?))
                .map_err(|e| invalid(format!("cannot use the CA file: path={} cause={e}", file.display())))?;
            endpoint.tls_config_with_verifier(config, verifier)
        }
        (None, None) => endpoint.tls_config(config.with_native_roots()),
    };
    configured
        .map_err(|e| invalid(format!("cannot set up TLS: host={name} cause={}", e.source().unwrap_or(&e))))
}

/// The cause and the remedy, if `error` comes from TLS.
pub(crate) fn explain(error: &io::Error) -> Option<(String, &'static str)> {
    if let Some(refusal) = Refusal::of(error) {
        return Some((refusal.to_string(), refusal.hint()));
    }
    let error = error.get_ref()?.downcast_ref::<TlsError>()?;
    Some(match error {
        TlsError::InvalidMessage(_) => ("the server does not use TLS".into(), PLAIN_SERVER_HINT),
        TlsError::AlertReceived(AlertDescription::NoApplicationProtocol) => {
            ("the port does not serve gRPC".into(), "use the gRPC address that `tidemark serve` prints")
        }
        _ => (format!("TLS failed: {error}"), "the server must offer TLS 1.2 or 1.3"),
    })
}

/// Accepts the certificates of a CA file, and those that they have issued. Not part of the SDK's stable interface.
///
/// # Errors
/// If none of them can be parsed.
pub fn verifier_trusting(trusted: Vec<CertificateDer<'static>>) -> io::Result<Arc<dyn ServerCertVerifier>> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(trusted.iter().cloned());
    #[allow(deprecated, reason = "ring lacks post-quantum key exchange; tonic uses it as well")]
    let provider = rustls::crypto::ring::default_provider();
    let standard = WebPkiServerVerifier::builder_with_provider(roots.into(), provider.into()).build();
    let standard = standard.map_err(|_| io::Error::other("no certificate is valid"))?;
    Ok(Arc::new(FileVerifier { standard, trusted }))
}

/// The standard verification, except that the server may present a certificate of the CA file itself. `openssl req -x509`
/// marks self-signed certificates as CAs; curl accepts those, and webpki alone does not.
#[derive(Debug)]
struct FileVerifier {
    standard: Arc<WebPkiServerVerifier>,
    trusted: Vec<CertificateDer<'static>>,
}

impl ServerCertVerifier for FileVerifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, TlsError> {
        match self.standard.verify_server_cert(certificate, chain, name, ocsp, now) {
            Err(error) if is_ca_certificate(&error) && self.trusted.contains(certificate) => {
                verify_server_name(&certificate.try_into()?, name).map(|()| ServerCertVerified::assertion())
            }
            verified => verified,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, TlsError> {
        self.standard.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, TlsError> {
        self.standard.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.standard.supported_verify_schemes()
    }
}
