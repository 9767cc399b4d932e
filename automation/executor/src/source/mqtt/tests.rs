use std::assert_matches;

use model::Code;
use model::integration::SinkType;
use model::source_pack::Messages;
use proptest::prelude::*;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::session::Acks;
use super::*;
use crate::sink::mqtt_client::encode::PINGREQ;
use crate::sink::mqtt_client::{CUT_BYTES, Version};
use crate::source::testing::{Server, open, reading};
use crate::source::{Client, Source};

const GRANTED: [u8; 5] = [0x90, 3, 0, 1, 1];

fn source(keys: &Value, is_spread: bool, retired: &[&str]) -> Result<Source> {
    let mut client = json!({"host": "broker.example"});
    client.as_object_mut().unwrap().extend(keys.as_object().unwrap().clone());
    let retired: Vec<_> = retired.iter().map(|&filter| filter.to_owned()).collect();
    open(SinkType::Mqtt, &json!({"clientConfiguration": client, "delivery": {"spread": is_spread}}), &retired)
}

fn subscription(filters: &str, retired: &[&str]) -> Subscription {
    match source(&json!({"filters": filters}), false, retired).unwrap().client {
        Client::Mqtt(source) => source.subscription.clone(),
        Client::Kafka(_) => panic!("not MQTT"),
    }
}

/// A short PUBLISH of version 3.1.1 with QoS 1 or 2.
fn publish(first: u8, topic: &str, id: u8, payload: &str) -> Vec<u8> {
    let length = |bytes: usize| u8::try_from(bytes).unwrap();
    let body = [&[0, length(topic.len())][..], topic.as_bytes(), &[0, id], payload.as_bytes()].concat();
    [vec![first, length(body.len())], body].concat()
}

fn feed(session: &mut Session<'_>, bytes: &[u8], batch: &mut Batch<Acks>) -> Result<(), Fault> {
    session.receive(bytes, Instant::now());
    session.decode(batch)
}

fn payloads(batch: &Batch<Acks>) -> Vec<&[u8]> {
    batch.contents().0.iter().map(|message| message.payload).collect()
}

#[test]
fn invalid_keys_are_named() {
    for (keys, is_spread, text) in [
        (json!({}), false, "filters is required"),
        (json!({"filters": "a/#/b"}), false, "not a topic filter"),
        (json!({"filters": "$share//a"}), false, "not a topic filter"),
        (json!({"filters": "$share/g"}), false, "not a topic filter"),
        (json!({"filters": 5}), false, "filters must list"),
        (json!({"filters": "a", "qos": 2}), false, "qos must be"),
        (json!({"filters": "$share/g/a, b"}), true, "must all start with $share"),
    ] {
        let error = source(&keys, is_spread, &[]).err().unwrap();
        assert!(error.code() == Code::IntegrationConfig && error.message().contains(text), "{keys}: {error}");
    }
    let warnings = source(&json!({"filters": ["a/#", "a/b,c"]}), false, &[]).unwrap().warnings;
    assert_matches!(warnings.as_slice(), [warning] if warning.contains("overlap"), "{warnings:?}");
}

#[test]
fn every_session_has_one_executor() {
    for count in 1..=SPREAD_SESSIONS + 2 {
        for session in 0..SPREAD_SESSIONS {
            assert_eq!((0..count).filter(|&index| is_own(session, Some(Share { index, count }))).count(), 1);
        }
    }
}

#[test]
fn new_filters_are_subscribed_before_old_ones_are_removed() {
    let subscription = subscription("a", &["b", "a"]);
    let output = |version| Session::new(version, &subscription, None, Instant::now()).output;
    assert_eq!(output(Version::V3_1_1), b"\x82\x06\0\x01\0\x01a\x01\xa2\x05\0\x02\0\x01b");
    assert_eq!(output(Version::V5), b"\x82\x07\0\x01\0\0\x01a\x21\xa2\x06\0\x02\0\0\x01b");
}

#[test]
fn a_resend_within_a_connection_is_stored_and_acknowledged_once() {
    let subscription = subscription("a", &[]);
    let mut session = Session::new(Version::V3_1_1, &subscription, None, Instant::now());
    let mut batch = Batch::new(100);
    // The first is a resend from an earlier connection. The last two are new messages that reuse the id.
    let sent = [(0x3A, "x"), (0x3A, "x"), (0x32, "x"), (0x3A, "y")];
    let bytes = sent.map(|(first, payload)| publish(first, "a", 1, payload)).concat();
    feed(&mut session, &bytes, &mut batch).unwrap();
    assert_eq!(payloads(&batch).concat(), b"xxy");
    assert_eq!(batch.receipt, [0x40_u8, 2, 0, 1].repeat(3));
}

#[test]
fn skipped_messages_are_acknowledged_in_order_also_before_suback() {
    let subscription = subscription("$share/g/new/#", &["old/#", "new/+"]);
    let bytes = [
        publish(0x32, "new/1", 1, "kept"),
        publish(0x33, "new/1", 2, "retained"),
        publish(0x32, "old/1", 3, "removed"),
        GRANTED.to_vec(),
        publish(0x34, "rewritten", 4, "kept too"),
    ]
    .concat();
    for chunk_bytes in 1..=bytes.len() {
        let mut session = Session::new(Version::V3_1_1, &subscription, None, Instant::now());
        let mut batch = Batch::new(100);
        session.output.clear();
        bytes.chunks(chunk_bytes).for_each(|chunk| feed(&mut session, chunk, &mut batch).unwrap());
        assert_eq!(payloads(&batch), [&b"kept"[..], b"kept too"]);
        assert_eq!(batch.receipt, [0x40, 2, 0, 1, 0x40, 2, 0, 2, 0x40, 2, 0, 3, 0x50, 2, 0, 4]);
        assert!(session.is_subscribed() && session.output.is_empty(), "nothing is acknowledged yet");
    }
}

#[test]
fn a_filter_that_only_the_broker_understands_keeps_every_message() {
    assert!(subscription("$queue/a", &["a"]).takes("a", false));
}

#[test]
fn a_refused_filter_is_fatal_and_a_lower_qos_is_noted() {
    let subscription = subscription("a", &[]);
    let session = || Session::new(Version::V3_1_1, &subscription, None, Instant::now());
    let refused = feed(&mut session(), &[0x90, 3, 0, 1, 0x80], &mut Batch::new(1));
    assert_matches!(&refused, Err(Fault::Fatal(error)) if error.message().contains("\"a\""));
    let mut downgraded = session();
    feed(&mut downgraded, &[0x90, 3, 0, 1, 0], &mut Batch::new(1)).unwrap();
    assert_eq!(downgraded.downgraded, ["a"]);
}

#[test]
fn a_message_that_is_too_large_becomes_a_dead_letter() {
    let subscription = subscription("a", &[]);
    let mut session = Session::new(Version::V3_1_1, &subscription, None, Instant::now());
    let (body_bytes, mut batch) = (1 << 26, Batch::new(100));
    assert!(body_bytes > Messages::MESSAGE_BYTES_MAX);
    feed(&mut session, b"\x32\x80\x80\x80\x20\0\x01a\0\x09", &mut batch).unwrap();
    let chunk = vec![b'x'; CUT_BYTES];
    feed(&mut session, &chunk[5..], &mut batch).unwrap();
    assert_eq!((batch.contents().1.len(), batch.receipt.as_slice()), (1, &[0x40, 2, 0, 9][..]));

    let mut batch = Batch::new(100);
    (1..body_bytes / CUT_BYTES).for_each(|_| feed(&mut session, &chunk, &mut batch).unwrap());
    feed(&mut session, &publish(0x32, "a", 10, "next"), &mut batch).unwrap();
    assert_eq!(payloads(&batch), [b"next"]);
}

#[test]
fn a_paused_session_keeps_pinging_and_does_not_time_out() {
    let (subscription, start) = (subscription("a", &[]), Instant::now());
    let mut session = Session::new(Version::V3_1_1, &subscription, Some(Duration::from_secs(10)), start);
    feed(&mut session, &GRANTED, &mut Batch::new(1)).unwrap();
    let at = |seconds| start + Duration::from_secs(seconds);
    for seconds in (5..=100).step_by(5) {
        session.output.clear();
        session.tick(false, at(seconds)).unwrap();
        assert_eq!(session.output, PINGREQ);
    }
    session.tick(true, at(114)).unwrap();
    assert_matches!(session.tick(true, at(115)), Err(Fault::Lost(_)));
}

proptest! {
    #[test]
    fn any_bytes_give_no_more_acknowledgements_than_packets(
        packets in prop::collection::vec((0x30..=0x3f_u8, prop::collection::vec(0..6_u8, 0..12)), 1..6),
        is_v5: bool,
    ) {
        let subscription = subscription("a", &[]);
        let version = if is_v5 { Version::V5 } else { Version::V3_1_1 };
        let (mut session, mut batch) = (Session::new(version, &subscription, None, Instant::now()), Batch::new(100));
        let bytes: Vec<_> = packets
            .iter()
            .flat_map(|(first, body)| [vec![*first, u8::try_from(body.len()).unwrap()], body.clone()].concat())
            .collect();
        let result = feed(&mut session, &bytes, &mut batch);
        prop_assert!(!matches!(result, Err(Fault::Fatal(_))) && batch.receipt.len() <= 4 * packets.len());
    }
}

#[tokio::test]
async fn the_server_knows_a_session_before_the_broker_gets_a_filter() {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let keys = json!({"host": "127.0.0.1", "port": listener.local_addr().unwrap().port(), "filters": "a"});
    let Client::Mqtt(mqtt) = source(&keys, false, &[]).unwrap().client else { panic!("not MQTT") };
    let server = Arc::new(Server::default());
    server.0.lock().refuses_next_session = true;
    let (shared, _running) = reading(&server, 10);
    let (_stop_sender, stop) = watch::channel(None);
    let shared = Arc::new(Reading { stop: Stop(stop.clone()), ..Arc::into_inner(shared).unwrap() });
    let (_lease_sender, lease) =
        watch::channel(Lease { end: Instant::now() + STOP_GRACE * 100, shares: Vec::new() });
    let subscriber = Subscriber::new(&mqtt, 0, &shared, lease, Stop(stop));
    let broker = async {
        let (mut socket, _) = listener.accept().await.unwrap();
        let mut header = [0; 2];
        socket.read_exact(&mut header).await.unwrap();
        let mut connect = vec![0; usize::from(header[1])];
        socket.read_exact(&mut connect).await.unwrap();
        socket.write_all(&[0x20, 2, 0, 0]).await.unwrap();
        socket.read_u8().await.unwrap()
    };
    tokio::select! {
        ended = Box::pin(subscriber.run()) => panic!("{ended:?}"),
        first_byte = broker => assert_eq!(first_byte, 0x82, "SUBSCRIBE"),
    }
    assert_eq!(server.0.lock().sessions, 1);
}
