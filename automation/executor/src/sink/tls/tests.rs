use pkcs8::der::asn1::AnyRef;
use pkcs8::der::{Decode as _, Encode as _, Tag};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName};
use tokio_rustls::rustls::{ServerConfig, SupportedProtocolVersion, version};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::*;

fn params(common_name: &str, alt_names: &[&str], is_ca: bool) -> CertificateParams {
    let mut params =
        CertificateParams::new(Vec::from_iter(alt_names.iter().map(|name| (*name).to_owned()))).unwrap();
    params.distinguished_name.push(DnType::CommonName, common_name);
    params.is_ca = if is_ca { IsCa::Ca(BasicConstraints::Unconstrained) } else { IsCa::NoCa };
    params
}

/// Removes the version from a certificate without extensions. Its signature becomes wrong.
fn version_1(certificate: &CertificateDer<'_>) -> CertificateDer<'static> {
    let sequence = |content: &[u8]| AnyRef::new(Tag::Sequence, content).unwrap().to_der().unwrap();
    let parts = Vec::<AnyRef<'_>>::from_der(certificate).unwrap();
    let signed = sequence(&parts[0].value()[5..]);
    sequence(&[signed, parts[1].to_der().unwrap(), parts[2].to_der().unwrap()].concat()).into()
}

/// Connects to `db.example`, which presents `certificate` and signs with `key`.
async fn handshake(
    (certificate, key): (&CertificateDer<'static>, &KeyPair),
    trusted: &CertificateDer<'static>,
    version: &'static SupportedProtocolVersion,
) -> Result<(), String> {
    let key = provider().key_provider.load_private_key(key.serialize_der().try_into().unwrap()).unwrap();
    let server = ServerConfig::builder_with_provider(provider().into())
        .with_protocol_versions(&[version])
        .unwrap()
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(SingleCertAndKey::from(CertifiedKey::new(
            vec![certificate.clone()],
            key,
        ))));
    let verifier = Verifier::of_certificates(vec![trusted.clone()]).map(Arc::new);
    let client = TlsOptions { verifier, identity: None }.client_config().unwrap();
    let (near, far) = tokio::io::duplex(1 << 16);
    let connecting =
        TlsConnector::from(Arc::new(client)).connect(ServerName::try_from("db.example").unwrap(), near);
    let (connected, _accepted) = tokio::join!(connecting, TlsAcceptor::from(Arc::new(server)).accept(far));
    connected.map(drop).map_err(|error| Refusal::within(&error).map_or(error.to_string(), Refusal::to_string))
}

#[tokio::test]
async fn a_certificate_that_webpki_refuses_is_explained_and_can_be_trusted_itself() {
    let ca = CertifiedIssuer::self_signed(params("ca", &[], true), KeyPair::generate().unwrap()).unwrap();
    let (key, other_key) = (KeyPair::generate().unwrap(), KeyPair::generate().unwrap());
    let self_signed = |params: CertificateParams| params.self_signed(&key).unwrap().der().clone();
    let issued = params("DB.example", &[], false).signed_by(&key, &ca).unwrap().der().clone();
    for (certificate, problem) in [
        (self_signed(params("*.example", &[], true)), "marked as a CA"),
        (self_signed(params("other", &["db.example"], true)), "marked as a CA"),
        (version_1(&issued), "version 1"),
        (issued, "no subjectAltName"),
    ] {
        for version in [&version::TLS12, &version::TLS13] {
            let refused = handshake((&certificate, &key), ca.der(), version).await.unwrap_err();
            assert!(
                refused.starts_with("invalid peer certificate") && refused.contains(problem),
                "{refused}"
            );
            handshake((&certificate, &key), &certificate, version).await.unwrap();
            let refused = handshake((&certificate, &other_key), &certificate, version).await.unwrap_err();
            assert!(refused.contains("BadSignature"), "{refused}");
        }
    }
}

#[tokio::test]
async fn a_certificate_that_is_trusted_itself_still_needs_its_name_and_dates() {
    let (key, mut expired) = (KeyPair::generate().unwrap(), params("db.example", &[], true));
    expired.not_after = rcgen::date_time_ymd(2001, 1, 1);
    for (params, problem) in [
        (params("other.example", &[], true), "not valid for name"),
        (params("db.example", &["other.example"], true), "not valid for name"),
        (expired, "expired"),
    ] {
        let certificate = params.self_signed(&key).unwrap().der().clone();
        let refused = handshake((&certificate, &key), &certificate, &version::TLS13).await.unwrap_err();
        assert!(refused.contains(problem), "{refused}");
    }
}
