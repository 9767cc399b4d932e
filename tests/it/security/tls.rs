//! TLS on both ports, with certificates generated for each run.

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, KeyUsagePurpose};

use crate::support::{Server, pytest};

#[test]
#[ignore = "real clients: needs Python; run tests/clients/run"]
fn clients_and_certificates() {
    let plain = Server::start();
    let save = |name: &str, chain: String, key: &KeyPair| {
        std::fs::write(plain.scratch().join(format!("{name}.pem")), chain).unwrap();
        std::fs::write(plain.scratch().join(format!("{name}.key")), key.serialize_pem()).unwrap();
    };
    let key = || KeyPair::generate().unwrap();
    let ca = CertifiedIssuer::self_signed(authority("ca"), key()).unwrap();
    save("ca", ca.pem(), ca.key());
    let intermediate = CertifiedIssuer::signed_by(authority("intermediate"), key(), &ca).unwrap();
    let server = CertifiedIssuer::signed_by(subject("server"), key(), &intermediate).unwrap();
    save("server", server.pem() + &intermediate.pem(), server.key());
    for (name, last_year) in [("self-signed", 4000), ("expired", 2000)] {
        let mut params = authority(name);
        params.not_after = rcgen::date_time_ymd(last_year, 1, 1);
        let certified = CertifiedIssuer::self_signed(params, key()).unwrap();
        save(name, certified.pem(), certified.key());
    }
    pytest(&plain, "test_tls.py");
}

fn subject(name: &str) -> CertificateParams {
    let mut params = CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
    params.distinguished_name.push(DnType::CommonName, name);
    params.use_authority_key_identifier_extension = true;
    params
}

fn authority(name: &str) -> CertificateParams {
    let mut params = subject(name);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::DigitalSignature];
    params
}
