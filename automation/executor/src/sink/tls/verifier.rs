//! Decides whether to trust a server's certificate, and says why not.

use std::error::Error as StdError;
use std::sync::Arc;
use std::{fmt, io};

use tokio_rustls::rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use tokio_rustls::rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use tokio_rustls::rustls::crypto::{self, WebPkiSupportedAlgorithms};
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, SubjectPublicKeyInfoDer, UnixTime};
use tokio_rustls::rustls::server::ParsedCertificate;
use tokio_rustls::rustls::{
    CertificateError, DigitallySignedStruct, Error, OtherError, RootCertStore, SignatureScheme,
};

use super::certificate::Certificate;

const TRUST_ITSELF: &str = "put the server's own certificate into caCert, or issue one with a subjectAltName";
const CHECK_DATES: &str = "renew the server's certificate, or correct the executor's clock";
const USE_ITS_NAME: &str = "connect by a name in the certificate, or issue one for this name";

/// The standard verification, except that a server may present one of the configured certificates itself.
///
/// Such a certificate needs only the right dates and name. OpenSSL's commands make certificates that are marked as a CA, are
/// of version 1, or have only a common name. Its clients accept those, and webpki does not.
#[derive(Debug)]
pub(crate) struct Verifier {
    roots: RootCertStore,
    configured: Vec<CertificateDer<'static>>,
    algorithms: WebPkiSupportedAlgorithms,
}

/// Why a server's certificate is not trusted.
#[derive(Debug)]
pub(crate) struct Refusal {
    problem: String,
    pub(crate) remedy: &'static str,
}

impl Verifier {
    /// Trusts these CAs.
    pub(super) fn of_roots(roots: RootCertStore) -> Self {
        Self {
            roots,
            configured: Vec::new(),
            algorithms: super::provider().signature_verification_algorithms,
        }
    }

    /// Trusts these certificates, as CAs and as a server's own. `None` if one is invalid.
    pub(crate) fn of_certificates(configured: Vec<CertificateDer<'static>>) -> Option<Self> {
        let mut roots = RootCertStore::empty();
        let (_, invalid) = roots.add_parsable_certificates(configured.iter().cloned());
        (invalid == 0).then(|| Self { configured, ..Self::of_roots(roots) })
    }

    /// `chain` holds the further certificates that the server has sent.
    pub(crate) fn verify(
        &self,
        der: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        now: UnixTime,
    ) -> Result<(), Refusal> {
        let standard = ParsedCertificate::try_from(der).and_then(|parsed| {
            verify_server_cert_signed_by_trust_anchor(&parsed, &self.roots, chain, now, self.algorithms.all)?;
            verify_server_name(&parsed, name)
        });
        let Err(error) = standard else { return Ok(()) };
        match Certificate::parse(der) {
            Some(certificate) if self.configured.iter().any(|other| **other == **der) => {
                verify_configured(&certificate, der, name, now)
            }
            Some(certificate) if certificate.is_version_1 => {
                Err(Refusal::new("it is of X.509 version 1, which has no subjectAltName", TRUST_ITSELF))
            }
            _ => Err(Refusal::of(&error)),
        }
    }
}

fn verify_configured(
    certificate: &Certificate<'_>,
    der: &CertificateDer<'_>,
    name: &ServerName<'_>,
    now: UnixTime,
) -> Result<(), Refusal> {
    if !certificate.validity.contains(&now.as_secs()) {
        return Err(Refusal::new("it has expired, or is not valid yet", CHECK_DATES));
    }
    if !certificate.is_version_1 {
        match ParsedCertificate::try_from(der).and_then(|parsed| verify_server_name(&parsed, name)) {
            Err(error) if lacks_names(&error) => {}
            verified => return verified.map_err(|error| Refusal::of(&error)),
        }
    }
    let host = name.to_str();
    if certificate.has_common_name(&host) {
        return Ok(());
    }
    let own = certificate.common_name.unwrap_or_default();
    Err(Refusal::new(
        format_args!("it is not valid for name {host:?}; its common name is {own:?}"),
        USE_ITS_NAME,
    ))
}

fn lacks_names(error: &Error) -> bool {
    matches!(error, Error::InvalidCertificate(CertificateError::NotValidForNameContext { presented, .. })
        if presented.is_empty())
}

/// The key of a version 1 certificate, from which webpki would not take it.
fn version_1_key(der: &CertificateDer<'_>) -> Option<SubjectPublicKeyInfoDer<'static>> {
    Certificate::parse(der)
        .filter(|certificate| certificate.is_version_1)
        .map(|certificate| certificate.public_key)
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        der: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        // Any other variant of rustls's error would print the refusal in its debug form.
        self.verify(der, chain, name, now).map_err(|refusal| Error::Other(OtherError(Arc::new(refusal))))?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        der: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let Some(key) = version_1_key(der) else {
            return crypto::verify_tls12_signature(message, der, signed, &self.algorithms);
        };
        let key = webpki::RawPublicKeyEntity::try_from(&key).map_err(|_| CertificateError::BadEncoding)?;
        let of_scheme = self.algorithms.mapping.iter().filter(|(scheme, _)| *scheme == signed.scheme);
        let is_valid = of_scheme
            .flat_map(|(_, algorithms)| algorithms.iter())
            .any(|algorithm| key.verify_signature(*algorithm, message, signed.signature()).is_ok());
        if is_valid {
            Ok(HandshakeSignatureValid::assertion())
        } else {
            Err(CertificateError::BadSignature.into())
        }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        der: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        match version_1_key(der) {
            Some(key) => crypto::verify_tls13_signature_with_raw_key(message, &key, signed, &self.algorithms),
            None => crypto::verify_tls13_signature(message, der, signed, &self.algorithms),
        }
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

impl Refusal {
    /// The refusal that caused a client's `error`, if any.
    pub(crate) fn within<'a>(error: &'a (dyn StdError + 'static)) -> Option<&'a Self> {
        if let Some(Error::Other(other)) = error.downcast_ref::<Error>() {
            return other.0.downcast_ref();
        }
        // The `source` of an I/O error skips the error that it wraps.
        match error.downcast_ref::<io::Error>().and_then(io::Error::get_ref) {
            Some(wrapped) => Self::within(wrapped),
            None => Self::within(error.source()?),
        }
    }

    fn new(problem: impl fmt::Display, remedy: &'static str) -> Self {
        Self { problem: problem.to_string(), remedy }
    }

    fn of(error: &Error) -> Self {
        const REPLACE: &str = "replace the server's certificate";
        let Error::InvalidCertificate(cause) = error else { return Self::new(error, REPLACE) };
        match cause {
            _ if lacks_names(error) => Self::new("it has no subjectAltName", TRUST_ITSELF),
            CertificateError::Other(other)
                if other.0.downcast_ref() == Some(&webpki::Error::CaUsedAsEndEntity) =>
            {
                Self::new("it is marked as a CA, as self-signed ones usually are", TRUST_ITSELF)
            }
            CertificateError::UnknownIssuer | CertificateError::BadSignature => Self::new(
                format_args!("no trusted CA has signed it ({cause})"),
                "put its CA into caCert, and have the server send any intermediate certificates",
            ),
            CertificateError::NotValidForNameContext { .. } => Self::new(cause, USE_ITS_NAME),
            CertificateError::ExpiredContext { .. } | CertificateError::NotValidYetContext { .. } => {
                Self::new(cause, CHECK_DATES)
            }
            _ => Self::new(cause, REPLACE),
        }
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "invalid peer certificate: {}", self.problem)
    }
}

impl StdError for Refusal {}
