//! The log says why a connection was refused.

use std::assert_matches;
use std::io::{ErrorKind, Read, Write};

use super::Version::V5;
use super::frames::{TEXT, WebSocket, request};
use super::limits::wait_until;
use super::scripted::dial;
use super::secured::{Secured, authority, dial_tls, issue};
use super::tls::BARE_CONNECT;
use super::{Client, Login, metric};
use crate::support::Server;

/// Sends `bytes`, and returns what the server sends until it closes. It may also reset the connection.
fn exchange(mut stream: impl Read + Write, bytes: &[u8]) -> String {
    let mut answer = Vec::new();
    let _ = stream.write_all(bytes).and_then(|()| stream.read_to_end(&mut answer));
    String::from_utf8_lossy(&answer).into_owned()
}

fn lines(server: &Server, cause: &str) -> usize {
    let is_refusal = |line: &&str| line.contains("WARN") && line.contains("MQTT connection refused");
    server.log().lines().filter(is_refusal).filter(|line| line.contains(cause)).count()
}

fn await_line(server: &Server, cause: &str) {
    wait_until(cause, || lines(server, cause) > 0);
}

#[test]
fn each_refusal_before_the_login_names_its_cause() {
    let secured = Secured::start("", "https://dashboard.example");
    let (server, upgrade) = (&secured.server, request(""));
    for (listener, bytes, cause) in [
        ("mqtt", upgrade.as_bytes(), "expects an MQTT CONNECT, but the client sent HTTP"),
        ("mqtt", b"\x16\x03\x01", "expects an MQTT CONNECT, but the client sent a TLS handshake"),
        ("mqtt", b"\xff", "first_byte=0xff"),
        ("mqtt", b"\x10\x0c\0\x04MQTT\x09\x02\0\0\0\0", "MQTT 3.1"),
        ("mqtts", BARE_CONNECT, "expects TLS, but the client sent plain MQTT"),
        ("mqtt-ws", BARE_CONNECT, "expects a WebSocket without TLS, but the client sent plain MQTT"),
        ("mqtt-wss", upgrade.as_bytes(), "expects TLS, but the client sent HTTP"),
    ] {
        exchange(dial(secured.address(listener)), bytes);
        await_line(server, cause);
    }

    let response = exchange(dial(secured.address("mqtt-ws")), upgrade.as_bytes());
    assert!(response.starts_with("HTTP/1.1 400 ") && response.contains("subprotocol"), "{response}");
    await_line(server, "subprotocol mqtt is not offered");
    let mut socket = WebSocket::open(dial(secured.address("mqtt-ws")), "");
    socket.send(TEXT, BARE_CONNECT).unwrap();
    await_line(server, "text frame");

    let (tls, stranger) = (secured.address("mqtts"), authority("stranger"));
    exchange(dial_tls(tls, &stranger, None), BARE_CONNECT);
    await_line(server, "the TLS handshake failed: received fatal alert");
    exchange(dial_tls(tls, &secured.ca, Some(&issue("pump", &stranger))), BARE_CONNECT);
    await_line(server, "the TLS handshake failed: invalid peer certificate");

    dial(secured.address("mqtt")).write_all(&BARE_CONNECT[..10]).unwrap();
    await_line(server, "the connection ended within CONNECT");
}

#[test]
fn the_timeout_covers_each_step() {
    let secured = Secured::start("connect_timeout_ms = 1000", "https://dashboard.example");
    let stalled = [
        ("mqtt", b"".as_slice(), "the first byte"),
        ("mqtt", &BARE_CONNECT[..10], "CONNECT"),
        ("mqtt-wss", b"\x16", "the TLS handshake"),
        ("mqtt-ws", b"GET / HTTP/1.1\r\n", "the WebSocket upgrade"),
    ];
    // On a stalled machine, a connection can time out before its bytes are read, and so at an earlier step.
    wait_until("a timeout at each step", || {
        let sockets = stalled.map(|(listener, bytes, _)| {
            let mut socket = dial(secured.address(listener));
            socket.write_all(bytes).unwrap();
            socket
        });
        for mut socket in sockets {
            let ended = socket.read_to_end(&mut Vec::new()).map_err(|error| error.kind());
            assert_matches!(ended, Ok(0) | Err(ErrorKind::ConnectionReset));
        }
        stalled.iter().all(|(_, _, step)| {
            lines(&secured.server, &format!("timed out waiting for {step}: connect_timeout_ms=1000")) > 0
        })
    });
}

#[test]
fn a_flood_is_counted_and_takes_few_lines() {
    let server = super::start();
    // A health check is no refusal.
    drop(dial(server.mqtt_address()));
    for first in 0x20..0xE8 {
        exchange(dial(server.mqtt_address()), &[first]);
    }
    let login = Login::token("unknown-token").with_id("pump7");
    assert!(Client::try_connect(server.mqtt_address(), V5, &login).is_err());
    await_line(&server, r#"client_id="pump7""#);
    assert_eq!(metric(&server, r#"mqtt_refused_connections_total{reason="protocol"}"#), 200.0);
    // The flood may have reached into a second minute.
    assert!((31..=61).contains(&lines(&server, "")), "{}", server.log());
    assert!(server.log().contains("unlogged=") && !server.log().contains("unknown-token"));
}

#[test]
fn an_upgrade_counts_against_max_connections() {
    let server = super::start_with("max_connections = 1\nws_bind = '127.0.0.1:0'");
    let open = || WebSocket::open(dial(server.listener("mqtt-ws").unwrap()), "");
    let _upgraded = open();
    assert_eq!(Client::over(open(), V5).log_in(&Login::root()).err(), Some(0x97));
    assert_eq!(Client::try_connect(server.mqtt_address(), V5, &Login::root()).err(), Some(0x97));
    await_line(&server, "max_connections=1");
}
