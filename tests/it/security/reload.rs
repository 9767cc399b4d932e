//! SIGHUP replaces the certificates of a running server.

use std::io::{Read as _, Write as _};

use client::{Connection, ConnectionSettings};
use tokio_rustls::rustls::pki_types::UnixTime;

use crate::mqtt::secured::{Certified, authority, dial_tls, issue, issue_until};
use crate::mqtt::{Client, Login, Version};
use crate::support::{Server, number, query};

const EXPIRY: &str = r#"certificate_expiry_timestamp_seconds{setting="tls_cert",path="#;

/// Fails unless every port presents `certificate`, which `ca` has issued.
fn assert_presents(server: &Server, certificate: &Certified, ca: &Certified) {
    let optional = ["mqtts", "mqtt-wss", "postgres", "kafka"].map(|name| server.listener(name).unwrap());
    for address in [server.address(), server.http_address()].into_iter().chain(optional) {
        let mut stream = dial_tls(address, ca, None);
        stream.conn.complete_io(&mut stream.sock).unwrap_or_else(|error| panic!("{address}: {error}"));
        assert_eq!(&stream.conn.peer_certificates().unwrap()[0], certificate.der(), "{address}");
    }
}

/// The value of the series that begins with `tidemark_PREFIX`.
fn metric(server: &Server, ca: &Certified, prefix: &str) -> Option<u64> {
    let (mut stream, mut response) = (dial_tls(server.http_address(), ca, None), Vec::new());
    stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").unwrap();
    // An end without close_notify is an error, but the response is complete.
    let _ = stream.read_to_end(&mut response);
    let response = String::from_utf8(response).unwrap();
    let line = response.lines().find(|line| line.starts_with(&format!("tidemark_{prefix}")))?;
    line.rsplit(' ').next()?.parse().ok()
}

#[tokio::test(flavor = "multi_thread")]
async fn every_port_gets_the_new_certificate_unless_a_file_is_bad() {
    let dir = tempfile::tempdir().unwrap();
    let save = |name: &str, text: &str| {
        let path = dir.path().join(name);
        std::fs::write(&path, text).unwrap();
        path.display().to_string()
    };
    let [old_ca, new_ca, old_devices, new_devices] =
        ["old", "new", "old devices", "new devices"].map(authority);
    let [soon, later] = [10, 90].map(|days: u64| UnixTime::now().as_secs() + days * 86_400);
    let (old, new) = (issue_until("server", &old_ca, soon), issue_until("server", &new_ca, later));
    let (cert, key) = (save("cert.pem", &old.pem()), save("key.pem", &old.key().serialize_pem()));
    let devices = save("devices.pem", &old_devices.pem());
    let config = save("tidemark.toml", &format!("executor.mqtt.tls_client_ca = '{devices}'"));
    let mut args = vec!["--config", &config, "--tls-cert", &cert, "--tls-key", &key];
    for flag in ["--mqtt-tls", "--mqtt-wss", "--postgres", "--kafka"] {
        args.extend([flag, "127.0.0.1:0"]);
    }
    let server = Server::start_with(&args);
    let log = server.await_log("a certificate expires soon");
    assert!(log.contains(&format!("path={cert} not_after=")), "{log}");
    let mut settings = ConnectionSettings::new(server.address());
    settings.tls_ca_file = Some(save("ca.pem", &old_ca.pem()).into());
    let connection = Connection::open(settings).await.unwrap();
    query(&connection, "CREATE DATABASE db VGROUPS 1").await;
    query(&connection, "CREATE MQTT DEVICE 'pump' TOKEN 'token-of-pump' INTO db.st").await;

    // The key has not been replaced yet.
    save("cert.pem", &new.pem());
    let failure = server.reload().unwrap_err();
    assert!(failure.contains(&key) && failure.contains("does not match"), "{failure}");
    assert_presents(&server, &old, &old_ca);
    assert_eq!(["reload_failed", EXPIRY].map(|name| metric(&server, &old_ca, name)), [Some(1), Some(soon)]);

    save("key.pem", &new.key().serialize_pem());
    save("devices.pem", &new_devices.pem());
    server.reload().unwrap();
    assert_presents(&server, &new, &new_ca);
    assert_eq!(["reload_failed", EXPIRY].map(|name| metric(&server, &new_ca, name)), [Some(0), Some(later)]);
    let pump = dial_tls(server.listener("mqtts").unwrap(), &new_ca, Some(&issue("pump", &new_devices)));
    assert!(Client::over(pump, Version::V5).log_in(&Login::default()).is_ok());
    // It trusts only the old issuer, so it could not reconnect.
    assert_eq!(number(&connection, "SELECT 7").await, 7);
}
