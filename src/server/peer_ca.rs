//! Checks the certificates of the nodes that this process calls, with issuers that can be reloaded.

use std::error::Error as StdError;
use std::sync::Arc;

use client::Refusal;
use model::{Code, Error, Result};
use parking_lot::RwLock;
use tokio_rustls::rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tokio_rustls::rustls::{DigitallySignedStruct, Error as TlsError, SignatureScheme};

use super::certificate_file::{CertificateFile, Validity};

/// The verifier for one reading of the file.
pub(super) type Issuers = Arc<dyn ServerCertVerifier>;

/// Channels keep their verifier when they reconnect, so the issuers change inside it.
#[derive(Debug)]
pub(super) struct PeerCa {
    file: CertificateFile,
    issuers: RwLock<Issuers>,
}

impl PeerCa {
    pub fn read(file: &CertificateFile, validities: &mut Vec<Validity>) -> Result<Issuers> {
        client::verifier_trusting(file.read(validities)?).map_err(|cause| file.invalid(&cause))
    }

    pub fn new(file: CertificateFile, issuers: Issuers) -> Self {
        Self { file, issuers: RwLock::new(issuers) }
    }

    pub fn replace(&self, issuers: Issuers) {
        *self.issuers.write() = issuers;
    }

    pub fn verifier(self: &Arc<Self>) -> Arc<dyn ServerCertVerifier> {
        Arc::<Self>::clone(self)
    }

    /// What is wrong with a node's certificate and what the operator can do, if that has caused `failure`.
    pub fn diagnose(&self, failure: &(dyn StdError + 'static)) -> Option<Error> {
        let refusal = Refusal::of(failure)?;
        let hint = match refusal {
            Refusal::Expired(_) | Refusal::NotYetValid(_) | Refusal::Other(_) => {
                "check the clocks, or replace that node's tls_cert and send it SIGHUP".to_owned()
            }
            Refusal::SelfSigned | Refusal::UnknownIssuer => format!(
                "the caller trusts only {}={}: add the issuer to its tls_peer_ca and send it SIGHUP",
                self.file.setting,
                self.file.path.display()
            ),
            Refusal::WrongName(_) => {
                "give that node a tls_cert with this host in its subjectAltName and send it SIGHUP".to_owned()
            }
        };
        Some(Error::text(Code::Unreachable, refusal.to_string()).hint(hint))
    }
}

impl ServerCertVerifier for PeerCa {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, TlsError> {
        self.issuers.read().verify_server_cert(certificate, chain, name, ocsp, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, TlsError> {
        self.issuers.read().verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, TlsError> {
        self.issuers.read().verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.issuers.read().supported_verify_schemes()
    }
}
