//! MQTT over WebSocket: frames, and who may log in from which web page.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use super::Version::{V5, V311};
use super::frames::{BINARY, CLOSE, PING, PONG, TEXT, WebSocket};
use super::scripted::dial;
use super::secured::{Secured, dial_tls, issue};
use super::{Client, Login, Publish, Reply};
use crate::support::{PATIENCE, Server};

fn start() -> Server {
    Server::start_with(&["--mqtt-ws", "127.0.0.1:0"])
}

fn open(server: &Server) -> WebSocket<TcpStream> {
    WebSocket::open(dial(server.listener("mqtt-ws").unwrap()), "")
}

/// Connects with MQTT 3.1.1 as root, with the will `gone` on the topic `will`.
fn open_with_will(server: &Server, keep_alive_sec: u8) -> WebSocket<TcpStream> {
    let start = [b"\0\x04MQTT\x04\xc6\0".as_slice(), &[keep_alive_sec]].concat();
    let body = [start.as_slice(), b"\0\0\0\x04will\0\x04gone\0\x04root\0\x08taosdata"].concat();
    let (mut socket, mut connack) = (open(server), [0; 4]);
    socket.write_all(&[vec![0x10, body.len() as u8], body].concat()).unwrap();
    socket.read_exact(&mut connack).unwrap();
    assert_eq!(connack, [0x20, 2, 0, 0]);
    socket
}

#[test]
fn frames_and_packets_are_independent() {
    let server = start();
    let mut bytewise = open(&server);
    bytewise.frame_bytes = 1;
    let mut subscriber = Client::over(bytewise, V5).log_in(&Login::root()).unwrap();
    assert_eq!(subscriber.subscribe("a", 1), 1);

    // One frame. Its fifth packet is over `max_packet_bytes`, and only that one is lost.
    let mut publisher = Client::connect(&server, V311, &Login::root());
    let payload = |id: u16| vec![id as u8; [1, 1, 1, 1, 2 << 20, 1_000_000, 1, 1, 1, 1][usize::from(id) - 1]];
    let packets = (1..=10).map(|id| publisher.publish_packet(&Publish::new("a", payload(id)), id));
    let frame = Vec::from_iter(packets).concat();
    publisher.send(&frame);
    for id in 1..=10 {
        assert_eq!(publisher.next(), Reply::Puback { id, code: 0 });
        assert!(id == 5 || subscriber.receive().payload == payload(id), "{id}");
    }
    subscriber.ping();
}

#[test]
fn only_disconnect_discards_the_will() {
    let server = start();
    let mut watcher = Client::connect(&server, V5, &Login::root());
    watcher.subscribe("will", 1);

    let mut orderly = open_with_will(&server, 0);
    orderly.send(BINARY, &[0xE0, 0]).unwrap();
    assert_eq!(orderly.receive().unwrap(), (CLOSE, 1000_u16.to_be_bytes().into()));

    for (first, code) in [(CLOSE, 1000_u16), (TEXT, 1003)] {
        let mut socket = open_with_will(&server, 0);
        socket.send(first, b"").unwrap();
        assert_eq!(socket.receive().unwrap(), (CLOSE, code.to_be_bytes().into()));
        assert_eq!(watcher.receive().text(), "gone");
    }
    server.await_log("a WebSocket text frame");

    // Pings of the WebSocket are answered, but do not count for the keep alive.
    let (mut silent, started) = (open_with_will(&server, 1), Instant::now());
    while silent.send(PING, b"p").and_then(|()| silent.receive()).is_ok_and(|(first, _)| first == PONG) {
        assert!(started.elapsed() < PATIENCE);
        std::thread::sleep(Duration::from_millis(100));
    }
    assert_eq!(watcher.receive().text(), "gone");
    watcher.ping();
}

#[test]
fn a_foreign_page_needs_a_password_or_a_token() {
    let secured = Secured::start("anonymous = true", "https://dashboard.example");
    secured.sql("CREATE DATABASE db; CREATE MQTT DEVICE 'pump' TOKEN 'token-of-pump' INTO db.st");
    let pump = issue("pump", &secured.devices);
    for (origin, is_allowed) in [
        ("", true),
        ("Origin: https://dashboard.example\r\n", true),
        ("Origin: https://other.example\r\n", false),
        ("Origin: null\r\n", false),
    ] {
        let plain = || Client::over(WebSocket::open(dial(secured.address("mqtt-ws")), origin), V5);
        let refusal = (!is_allowed).then_some(0x87);
        assert_eq!(plain().log_in(&Login::default()).err(), refusal, "{origin}");
        assert!(plain().log_in(&Login::token("token-of-pump")).is_ok(), "{origin}");

        let tls = dial_tls(secured.address("mqtt-wss"), &secured.ca, Some(&pump));
        let by_certificate = Client::over(WebSocket::open(tls, origin), V5).log_in(&Login::default());
        // Only a device may publish there.
        let stored = by_certificate.map(|mut pump| pump.publish("v1/devices/me/telemetry", r#"{"v":1}"#));
        assert_eq!(stored, refusal.map_or(Ok(Some(0)), Err), "{origin}");
    }
    let logged = r#"foreign_origin="https://other.example""#;
    secured.server.await_log(logged);
}
