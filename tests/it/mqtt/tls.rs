//! How the MQTT ports are configured and secured.

use std::assert_matches;
use std::net::TcpListener;

use super::Version::{V5, V311};
use super::secured::{Certified, authority, dial_tls, issue};
use super::{Client, LISTEN, Login, Reply, Version};
use crate::support::Server;

const TELEMETRY: &str = "v1/devices/me/telemetry";

fn open(server: &Server, version: Version, ca: &Certified, identity: Option<&Certified>) -> Client {
    Client::over(dial_tls(server.listener("mqtts").unwrap(), ca, identity), version)
}

/// CONNECT for MQTT 3.1.1, without credentials.
pub(super) const BARE_CONNECT: &[u8] = b"\x10\x0c\x00\x04MQTT\x04\x02\x00\x00\x00\x00";

#[test]
fn a_certificate_of_the_client_ca_identifies_a_device() {
    let mut server = Server::start();
    assert_eq!([server.listener("mqtt"), server.listener("mqtts")], [None, None]);
    server.sql("CREATE DATABASE db; CREATE MQTT DEVICE 'pump' TOKEN 'token-of-pump' INTO db.st");
    assert!(server.terminate().success());
    let (ca, devices) = (authority("servers"), authority("devices"));
    let save = |name: &str, text: String| {
        let path = server.scratch().join(name);
        std::fs::write(&path, text).unwrap();
        path.display().to_string()
    };
    let own = issue("server", &ca);
    let (cert, key) = (save("cert.pem", own.pem()), save("key.pem", own.key().serialize_pem()));
    let setting = |path: &str| format!("executor.mqtt.tls_client_ca = '{path}'");
    let good = save("good.toml", setting(&save("devices.pem", devices.pem())));
    let bad = save("bad.toml", setting(&key));
    let args = ["--mqtt-tls", "127.0.0.1:0", "--tls-cert", &cert, "--tls-key", &key, "--config"];
    server.reconfigure(&[&args[..], &[&bad]].concat(), None);
    assert!(server.try_start_again().unwrap_err().contains("executor.mqtt.tls_client_ca"));
    server.reconfigure(&[&args[..], &[&good], &LISTEN].concat(), None);
    server.start_again();

    for version in [V311, V5] {
        let pump = open(&server, version, &ca, Some(&issue("pump", &devices))).log_in(&Login::default());
        assert_eq!(pump.unwrap().publish(TELEMETRY, r#"{"v":1}"#), Some(0));
        let by_token = open(&server, version, &ca, None).log_in(&Login::token("token-of-pump"));
        assert_eq!(by_token.unwrap().publish(TELEMETRY, r#"{"v":2}"#), Some(0));
        for identity in [None, Some(&issue("no such device", &devices))] {
            assert!(open(&server, version, &ca, identity).log_in(&Login::default()).is_err());
        }
    }

    // The device's name from another issuer.
    let mut foreign = open(&server, V311, &ca, Some(&issue("pump", &ca)));
    foreign.send(BARE_CONNECT);
    assert_eq!(foreign.next(), Reply::Closed);

    // Both ports lead to the same subscribers.
    let mut subscriber = open(&server, V5, &ca, None).log_in(&Login::root()).unwrap();
    assert_eq!(subscriber.subscribe("a", 1), 1);
    assert_eq!(Client::connect(&server, V5, &Login::root()).publish("a", "across"), Some(0));
    assert_eq!(subscriber.receive().text(), "across");
}

#[test]
fn unusable_and_unsafe_addresses_stop_the_start() {
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let taken = taken.local_addr().unwrap().to_string();
    for (args, expected) in [
        (["--mqtt", &taken], "choose another with --mqtt"),
        (["--mqtt", "1883"], "executor.mqtt.bind=1883"),
        (["--mqtt", "0.0.0.0:0"], "--insecure"),
        (["--mqtt-tls", "127.0.0.1:0"], "--tls-cert"),
        (["--mqtt-ws", &taken], "choose another with --mqtt-ws"),
        (["--mqtt-ws", "0.0.0.0:0"], "--insecure"),
    ] {
        let refusal = Server::try_start(&args, None).err().expect("the server must not start");
        assert!(refusal.contains(expected), "{args:?}: {refusal}");
    }
}

#[test]
fn connections_leave_descriptors_for_the_storage() {
    let mut server = super::start();
    server.restart_with_ulimit("-n 256");
    let connect = || Client::try_connect(server.mqtt_address(), V5, &Login::root());
    let mut clients = Vec::from_iter((0..128).map(|_| connect().unwrap()));
    let mut refused = Client::open(server.mqtt_address(), V311);
    refused.send(BARE_CONNECT);
    assert_matches!(refused.next(), Reply::Closed | Reply::Connack { code: 3, .. });
    assert_eq!(clients[0].publish("a", "is stored"), Some(0));
    server.await_log("lowers executor.mqtt.max_connections");
}
