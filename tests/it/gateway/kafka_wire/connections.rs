//! Login, the order of responses, bad input, and the end of a connection.

use std::io::Write as _;
use std::net::Shutdown;
use std::time::Duration;

use super::raw::{In, Out, Raw};
use super::{
    API_VERSIONS, FETCH, METADATA, PASSWORD, PRODUCE, SASL_HANDSHAKE, TOPIC_AUTHORIZATION_FAILED,
    UNSUPPORTED_VERSION, address, fetch, fetched, root, send_fetch, start,
};
use crate::support::{PATIENCE, Server};

#[test]
fn a_client_logs_in_with_a_password_or_its_own_token() {
    let server = start(&[]);
    let token = server.sql("CREATE TOKEN k FROM USER ann").lines().last().unwrap().to_owned();
    for (user, secret, refusal) in [
        ("ann", PASSWORD, None),
        ("ann", token.as_str(), None),
        ("ann", "wrong", Some(58)),
        ("root", token.as_str(), Some(58)),
    ] {
        assert_eq!(Raw::try_login(address(&server), user, secret).err(), refusal, "{user} {secret}");
    }

    // After SaslHandshake 0, the credentials are a bare frame.
    for (password, reply) in [(PASSWORD, Some(Vec::new())), ("wrong", None)] {
        let mut raw = Raw::connect(address(&server));
        assert_eq!(raw.call(SASL_HANDSHAKE, 0, Out::new().string("PLAIN")).i16(), 0);
        raw.send_frame(format!("\0ann\0{password}").as_bytes());
        assert_eq!(raw.receive_frame(), reply);
        assert!(reply.is_none() || fetch(&mut raw, "p").is_ok());
    }

    let mut reply =
        Raw::connect(address(&server)).call(SASL_HANDSHAKE, 1, Out::new().string("SCRAM-SHA-256"));
    assert_eq!((reply.i16(), reply.array(In::string)), (33, vec!["PLAIN".to_owned()]));

    let mut anonymous = Raw::connect(address(&server));
    anonymous.send(METADATA, 1, Out::new().i32(-1));
    assert!(anonymous.is_closed());
    server.await_log("without logging in");
}

#[test]
fn unsupported_requests_get_an_error() {
    let server = start(&[]);
    for mut raw in [Raw::connect(address(&server)), root(&server)] {
        for (version, code) in [(4, UNSUPPORTED_VERSION), (0, 0)] {
            let mut reply = raw.call(API_VERSIONS, version, Out::new());
            assert_eq!(reply.i16(), code);
            assert!(reply.array(|api| (api.i16(), api.i16(), api.i16())).contains(&(API_VERSIONS, 0, 2)));
            assert!(reply.is_empty());
        }
    }

    let mut raw = root(&server);
    let partition = Out::new().i32(1).string("p").i32(1).i32(0);
    let mut reply = raw.call(FETCH, 0, Out::new().i32(-1).i32(0).i32(0).raw(&partition.0).i64(0).i32(100));
    assert_eq!((reply.take(partition.0.len()), reply.i16()), (partition.0, UNSUPPORTED_VERSION));
    assert!(fetch(&mut raw, "p").is_ok());

    // ConsumerGroupHeartbeat, whose headers end with tagged fields. The response goes on with the throttle time.
    let mut reply = raw.call(68, 1, Out::new().i8(0));
    assert_eq!((reply.take(5), reply.i16()), (vec![0; 5], UNSUPPORTED_VERSION));
    let length = usize::from(reply.take(1)[0]) - 1;
    assert_eq!(reply.take(length), b"set group.protocol=classic");

    for (key, version) in [(FETCH, 12), (29, 0), (-1, -1)] {
        let mut raw = root(&server);
        assert_eq!(raw.call(key, version, Out::new()).i16(), UNSUPPORTED_VERSION);
        assert!(raw.is_closed());
    }
}

#[test]
fn bad_frames_close_only_their_connection() {
    let server = start(&[]);
    let mut bystander = root(&server);
    let header = |key, version| Out::new().i16(key).i16(version).i32(1).i16(-1);
    let frame = |fields: Out| Out::new().bytes(&fields.0);
    for (is_logged_in, bytes) in [
        (false, Out::new().i32((64 << 10) + 1)),
        (false, Out::new().raw(b"GET / HTTP/1.1\r\n\r\n")),
        (false, frame(header(SASL_HANDSHAKE, 1).i16(i16::MAX))),
        (true, Out::new().i32(-1)),
        (true, Out::new().i32(0)),
        (true, Out::new().i32((32 << 20) + 1)),
        (true, Out::new().i32((4 << 20) + 1).i16(METADATA)),
        (true, frame(header(METADATA, 1).i32(i32::MAX))),
        (true, frame(header(FETCH, 4).i32(-1))),
        (
            true,
            frame(header(PRODUCE, 3).i16(-1).i16(1).i32(0).i32(1).string("m").i32(1).i32(0).i32(i32::MAX)),
        ),
    ] {
        let mut raw = if is_logged_in { root(&server) } else { Raw::connect(address(&server)) };
        raw.socket.write_all(&bytes.0).unwrap();
        assert!(raw.is_closed(), "{:?}", bytes.0);
    }

    let mut truncated = root(&server);
    truncated.socket.write_all(&Out::new().i32(100).i16(METADATA).0).unwrap();
    truncated.socket.shutdown(Shutdown::Write).unwrap();
    assert!(truncated.is_closed());
    assert!(fetch(&mut bystander, "p").is_ok());
}

#[test]
fn a_size_alone_reserves_no_memory() {
    let server = start(&["--query-memory-bytes", "16777216"]);
    let stalled = Vec::from_iter((0..8).map(|_| {
        let mut raw = root(&server);
        raw.socket.write_all(&Out::new().i32(7 << 20).i16(PRODUCE).0).unwrap();
        raw
    }));
    // Decoders ignore what follows a request.
    assert_eq!(root(&server).call(API_VERSIONS, 0, Out(vec![0; 3 << 20])).i16(), 0);
    drop(stalled);
}

#[test]
fn responses_keep_the_order_of_pipelined_requests() {
    let server = start(&[]);
    let mut raw = root(&server);
    send_fetch(&mut raw, "p", 1);
    for _ in 0..40 {
        raw.send(
            PRODUCE,
            3,
            Out::new().i16(-1).i16(1).i32(0).i32(1).string("missing").i32(1).i32(0).bytes(&[]),
        );
    }
    raw.send(API_VERSIONS, 0, Out::new());
    server.sql("INSERT INTO d.t VALUES (now + 1s, 2)");
    assert!(!fetched(&mut raw).unwrap().is_empty());
    for _ in 0..40 {
        let mut reply = raw.receive();
        assert_eq!((reply.i32(), reply.string()), (1, "missing".to_owned()));
    }
    assert_eq!(raw.receive().i16(), 0);
}

#[test]
fn a_long_poll_ends_with_its_client_its_user_or_the_server() {
    let mut server = start(&[]);
    let waiting = |server: &Server, user, password| {
        let mut raw = Raw::login(address(server), user, password);
        send_fetch(&mut raw, "p", 1);
        raw
    };
    let is_listed = || server.sql("SHOW CONNECTIONS").contains("Kafka protocol");
    let leaving = waiting(&server, "ann", PASSWORD);
    assert!(is_listed());
    drop(leaving);
    eventually(|| !is_listed());

    let mut ann = Raw::login(address(&server), "ann", PASSWORD);
    assert!(fetch(&mut ann, "p").is_ok());
    server.sql("REVOKE SUBSCRIBE ON p FROM ann");
    assert_eq!(fetch(&mut ann, "p"), Err(TOPIC_AUTHORIZATION_FAILED));

    server.sql("GRANT SUBSCRIBE ON p TO ann");
    let mut polling = waiting(&server, "ann", PASSWORD);
    server.sql("DROP USER ann");
    // The poll may first be answered with its error.
    assert!(ann.is_closed() && (polling.is_closed() || polling.is_closed()));

    let mut last = waiting(&server, "root", "taosdata");
    assert!(server.terminate().success());
    assert!(last.is_closed() || last.is_closed());
}

#[test]
fn connections_beyond_the_limit_are_closed() {
    let server = start(&["--kafka-connections-max", "1"]);
    let mut first = root(&server);
    assert!(Raw::connect(address(&server)).is_closed());
    assert!(fetch(&mut first, "p").is_ok());
}

#[test]
fn the_port_is_off_by_default_and_guards_the_default_password() {
    assert_eq!(Server::start().listener("kafka"), None);
    let refusal = Server::try_start(&["--kafka", "0.0.0.0:0"], None).err().unwrap();
    assert!(refusal.contains("default password"), "{refusal}");
}

fn eventually(holds: impl Fn() -> bool) {
    let started = std::time::Instant::now();
    while !holds() {
        assert!(started.elapsed() < PATIENCE);
        std::thread::sleep(Duration::from_millis(20));
    }
}
