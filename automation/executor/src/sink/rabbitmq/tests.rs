use std::assert_matches;

use amq_protocol::frame::parse_frame;
use amq_protocol::protocol::AMQPClass::{Basic, Channel, Confirm, Queue, Tx};
use amq_protocol::protocol::{channel, confirm, connection, tx};
use bytes::BytesMut;
use model::Code;
use model::integration::SinkType;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

use super::*;
use crate::Settings;
use crate::item::testing::reading;
use crate::sink::Sink;
use crate::sink::testing::{open_sink, sent};

/// The broker's side of one connection.
struct Broker(TcpStream);

/// A message that the broker has received.
struct Received {
    routing_key: String,
    header: AMQPContentHeader,
    body: Vec<u8>,
}

fn bytes(method: AMQPClass) -> Vec<u8> {
    let (channel, mut out) = (u16::from(!matches!(method, AMQPClass::Connection(_))), Vec::new());
    frame::encode(&AMQPFrame::Method(channel, method), &mut out);
    out
}

fn start() -> Vec<u8> {
    let start = connection::Start { mechanisms: "AMQPLAIN PLAIN".into(), ..Default::default() };
    bytes(AMQPClass::Connection(connection::AMQPMethod::Start(start)))
}

fn tune(frame_max: u32) -> Vec<u8> {
    let tune = connection::Tune { channel_max: 0, frame_max, heartbeat: 1 };
    bytes(AMQPClass::Connection(connection::AMQPMethod::Tune(tune)))
}

fn ack(delivery_tag: u64, multiple: bool) -> Vec<u8> {
    bytes(Basic(basic::AMQPMethod::Ack(basic::Ack { delivery_tag, multiple })))
}

fn channel_close(reply_code: u16, text: &str) -> Vec<u8> {
    let close = channel::Close { reply_code, reply_text: text.into(), ..Default::default() };
    bytes(Channel(channel::AMQPMethod::Close(close)))
}

impl Broker {
    async fn accept(listener: &TcpListener) -> Self {
        let (mut stream, _) = listener.accept().await.unwrap();
        stream.set_nodelay(true).unwrap();
        assert_eq!(stream.read_u64().await.unwrap().to_be_bytes(), *b"AMQP\0\0\x09\x01");
        Self(stream)
    }

    /// Accepts a connection with frames of 4096 bytes, up to the rollback of its probe.
    async fn log_in(listener: &TcpListener) -> Self {
        let mut broker = Self::accept(listener).await;
        broker.write(&start()).await;
        let AMQPClass::Connection(connection::AMQPMethod::StartOk(login)) = broker.method().await else {
            panic!()
        };
        assert_eq!(login.response.as_bytes(), b"\0ann\0hunter2");
        broker.write(&tune(4096)).await;
        broker.method().await;
        broker.reply(AMQPClass::Connection(connection::AMQPMethod::OpenOk(connection::OpenOk {}))).await;
        broker.probe().await;
        broker
    }

    async fn ready(listener: &TcpListener) -> Self {
        let mut broker = Self::log_in(listener).await;
        broker.pass_probe().await;
        broker
    }

    async fn probe(&mut self) {
        self.reply(Channel(channel::AMQPMethod::OpenOk(channel::OpenOk {}))).await;
        self.reply(Tx(tx::AMQPMethod::SelectOk(tx::SelectOk {}))).await;
        assert!(self.message().await.body.is_empty());
        assert_matches!(self.method().await, Tx(tx::AMQPMethod::Rollback(_)));
    }

    async fn pass_probe(&mut self) {
        self.write(&bytes(Tx(tx::AMQPMethod::RollbackOk(tx::RollbackOk {})))).await;
        self.reply(Channel(channel::AMQPMethod::CloseOk(channel::CloseOk {}))).await;
        self.reply(Channel(channel::AMQPMethod::OpenOk(channel::OpenOk {}))).await;
        self.reply(Confirm(confirm::AMQPMethod::SelectOk(confirm::SelectOk {}))).await;
    }

    async fn frame(&mut self) -> AMQPFrame {
        let mut frame = vec![0; 7];
        self.0.read_exact(&mut frame).await.unwrap();
        frame.resize(u32::from_be_bytes(frame[3..].try_into().unwrap()) as usize + FRAME_OVERHEAD, 0);
        assert!(frame.len() <= 4096);
        self.0.read_exact(&mut frame[7..]).await.unwrap();
        parse_frame(&frame[..]).unwrap().1
    }

    async fn method(&mut self) -> AMQPClass {
        loop {
            match self.frame().await {
                AMQPFrame::Method(_, method) => return method,
                frame => assert_eq!(frame, AMQPFrame::Heartbeat),
            }
        }
    }

    async fn message(&mut self) -> Received {
        let Basic(basic::AMQPMethod::Publish(publish)) = self.method().await else { panic!() };
        let AMQPFrame::Header(_, header) = self.frame().await else { panic!() };
        let mut body = Vec::new();
        while (body.len() as u64) < header.body_size {
            let AMQPFrame::Body(_, part) = self.frame().await else { panic!() };
            body.extend(part);
        }
        Received { routing_key: publish.routing_key.into(), header, body }
    }

    async fn reply(&mut self, method: AMQPClass) {
        self.method().await;
        self.write(&bytes(method)).await;
    }

    async fn write(&mut self, bytes: &[u8]) {
        self.0.write_all(bytes).await.unwrap();
    }

    async fn give_back(&mut self, message: &Received) {
        let returned = basic::Return { reply_code: 312, reply_text: "NO_ROUTE".into(), ..Default::default() };
        let mut frames = bytes(Basic(basic::AMQPMethod::Return(returned)));
        frame::encode(&header(message.body.len(), message.header.properties.clone()), &mut frames);
        frame::encode(&AMQPFrame::Body(CHANNEL, message.body.clone()), &mut frames);
        self.write(&frames).await;
    }
}

async fn sink(mut client: Value) -> (Arc<dyn Sink>, TcpListener) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    client["host"] = "127.0.0.1".into();
    client["port"] = listener.local_addr().unwrap().port().into();
    client["credentials"] = json!({"type": "basic", "username": "ann", "password": "hunter2"});
    (open_sink(SinkType::Rabbitmq, &client, &Settings::default()).unwrap(), listener)
}

#[track_caller]
fn assert_results(results: &[Result<()>], expected: &[&str]) {
    assert_eq!(results.len(), expected.len());
    for (result, expected) in results.iter().zip(expected) {
        let text = result.as_ref().map_or_else(|error| error.message(), |()| "delivered");
        assert!(text.contains(expected), "{text}; expected {expected}");
    }
}

#[tokio::test]
async fn acks_nacks_and_returns_settle_their_own_messages() {
    let client =
        json!({"routingKey": "r.${table}", "headers": {"site": "$[site]"}, "sendOnlyMsgPayload": true});
    let (sink, listener) = sink(client).await;
    let long = "x".repeat(5000);
    // Equal messages must not be mistaken for each other.
    let items = [Some("a"), None, Some("a"), Some(long.as_str()), Some("a"), Some("a")].map(reading);
    let broker = async {
        let mut broker = Broker::ready(&listener).await;
        let mut messages = Vec::new();
        for _ in 0..4 {
            messages.push(broker.message().await);
        }
        broker.give_back(&messages[1]).await;
        let nack = basic::Nack { delivery_tag: 3, multiple: false, requeue: false };
        broker
            .write(&[ack(4, false), bytes(Basic(basic::AMQPMethod::Nack(nack))), ack(2, true)].concat())
            .await;
        (broker, messages.remove(0))
    };
    let (results, (_broker, first)) = tokio::join!(sent(&*sink, &items), broker);
    assert_results(
        &results,
        &["delivered", "$[site]", "NO_ROUTE", "does not fit", "basic.nack", "delivered"],
    );
    assert_eq!((&*first.routing_key, &*first.body), ("r.d1", &br#"{"ts":1000,"site":"a"}"#[..]));
    let properties = first.header.properties;
    assert_eq!((*properties.delivery_mode(), *properties.timestamp()), (Some(2), Some(1)));
    assert_eq!(properties.content_type().as_ref().unwrap().as_str(), "application/json");
    assert_eq!(properties.headers().as_ref().unwrap().inner()["site"], AMQPValue::LongString("a".into()));
}

#[tokio::test]
async fn a_routing_key_that_cannot_be_encoded_fails_only_its_message() {
    let (sink, listener) = sink(json!({"routingKey": "r.$[site]"})).await;
    let broker = async {
        let mut broker = Broker::ready(&listener).await;
        let message = broker.message().await;
        broker.write(&ack(1, false)).await;
        (broker, message)
    };
    let long = "x".repeat(254);
    let items = [Some("a\0b"), Some(long.as_str()), Some("a")].map(reading);
    let (results, (_broker, message)) = tokio::join!(sent(&*sink, &items), broker);
    assert_results(&results, &["255 bytes or a NUL", "255 bytes or a NUL", "delivered"]);
    assert_eq!(message.routing_key, "r.a");
}

#[tokio::test]
async fn a_payload_template_is_escaped_for_its_content_type() {
    let client = json!({"exchange": "e", "payloadTemplate": "<s>$[site]</s>", "contentType": "text/xml"});
    let (sink, listener) = sink(client).await;
    let broker = async {
        let mut broker = Broker::ready(&listener).await;
        let message = broker.message().await;
        broker.write(&ack(1, false)).await;
        (broker, message)
    };
    let items = [None, Some("</s>")].map(reading);
    let (results, (_broker, message)) = tokio::join!(sent(&*sink, &items), broker);
    assert_results(&results, &["template=payloadTemplate field=$[site]", "delivered"]);
    assert_eq!(message.body, b"<s>&lt;/s&gt;</s>");
    assert_eq!(message.header.properties.content_type().as_ref().unwrap().as_str(), "text/xml");
}

#[tokio::test]
async fn a_closed_channel_is_due_to_a_message_unless_the_exchange_is_gone() {
    let (sink, listener) = sink(json!({"exchange": "e"})).await;
    let items = [reading(Some(&"x".repeat(10_000)))];
    let close = async |broker: &mut Broker, code, text| {
        assert!(broker.message().await.body.len() > 10_000);
        broker.write(&channel_close(code, text)).await;
        assert_matches!(broker.method().await, Channel(channel::AMQPMethod::CloseOk(_)));
        broker.probe().await;
    };
    let broker = async {
        let mut broker = Broker::ready(&listener).await;
        close(&mut broker, 406, "too large").await;
        broker.pass_probe().await;
        broker
    };
    let (results, mut broker) = tokio::join!(sent(&*sink, &items), broker);
    assert_results(&results, &["406 too large"]);
    assert!(sink.disconnected().unwrap().borrow().is_none());

    tokio::join!(sent(&*sink, &items), async {
        close(&mut broker, 404, "no exchange").await;
        broker.write(&channel_close(404, "no exchange")).await;
    });
    assert!(sink.disconnected().unwrap().borrow().as_ref().unwrap().message().contains("404 no exchange"));
}

#[tokio::test]
async fn a_blocked_broker_is_an_outage_until_it_unblocks() {
    let (sink, listener) = sink(json!({"exchange": "e"})).await;
    let (started, mut broker) = tokio::join!(sink.start(), Broker::ready(&listener));
    started.unwrap();
    let items = [reading(None)];
    let (results, ()) = tokio::join!(sent(&*sink, &items), async {
        broker.message().await;
        let blocked = connection::Blocked { reason: "low on disk".into() };
        broker.write(&bytes(AMQPClass::Connection(connection::AMQPMethod::Blocked(blocked)))).await;
    });
    assert_results(&results, &["low on disk"]);
    let mut outage = sink.disconnected().unwrap();
    assert!(outage.borrow().is_some());

    broker
        .write(&bytes(AMQPClass::Connection(connection::AMQPMethod::Unblocked(connection::Unblocked {}))))
        .await;
    let _broker = Broker::ready(&listener).await;
    outage.wait_for(Option::is_none).await.unwrap();
}

#[tokio::test]
async fn a_check_looks_for_the_queue_of_the_default_exchange() {
    let (sink, listener) = sink(json!({"routingKey": "q"})).await;
    let (checked, ()) = tokio::join!(sink.check(), async {
        let mut broker = Broker::ready(&listener).await;
        assert_matches!(broker.method().await, Queue(_));
        broker.write(&channel_close(404, "no queue")).await;
    });
    assert!(checked.unwrap_err().message().contains("404 no queue"));
}

/// A method whose arguments have a table of arrays that are nested 20,000 deep.
fn nested(before: &[u8], after: &[u8]) -> Vec<u8> {
    let levels = (0..20_000_u32).rev().flat_map(|depth| [&b"A"[..], &(depth * 5).to_be_bytes()].concat());
    let table = Vec::from_iter([1, b'k'].into_iter().chain(levels));
    let length = |bytes: &[u8]| u32::try_from(bytes.len()).unwrap().to_be_bytes();
    let payload = [before, &length(&table), &table, after].concat();
    [&[1, 0, 0][..], &length(&payload), &payload, &[0xce]].concat()
}

#[tokio::test]
async fn a_broken_server_only_fails_the_connection() {
    let (sink, listener) = sink(json!({"exchange": "e"})).await;
    let refused =
        connection::Close { reply_code: 403, reply_text: "no hunter2".into(), ..Default::default() };
    for (greeting, text) in [
        (b"HTTP/1.1 400 Bad Request\r\n\r\n".to_vec(), "not in the protocol"),
        (b"AMQP\0\x01\0\0".to_vec(), "not in the protocol"),
        (b"\x01\0\0\xff\xff\xff\xff".to_vec(), "not in the protocol"),
        (b"\x01\0\0\0\0\0\0\xce".to_vec(), "malformed"),
        (nested(&[0, 10, 0, 10, 0, 9], b"\0\0\0\x03FOO\0\0\0\0"), "FOO, and not PLAIN"),
        (nested(&[0, 10, 0, 11], b""), "unexpected"),
        ([start(), tune(8)].concat(), "unexpected"),
        ([start(), ack(1, true)].concat(), "unexpected"),
        (
            [start(), bytes(AMQPClass::Connection(connection::AMQPMethod::Close(refused)))].concat(),
            "cause=403 ACCESS_REFUSED - the login was refused",
        ),
    ] {
        let (checked, _broker) = tokio::join!(sink.check(), async {
            let mut broker = Broker::accept(&listener).await;
            broker.write(&greeting).await;
            broker
        });
        let error = checked.unwrap_err();
        assert!(error.code() == Code::ConnectionCheck && error.message().contains(text), "{error}");
        assert!(!error.message().contains("hunter2"), "{error}");
    }
}

#[test]
fn a_confirm_or_a_return_of_an_unknown_message_is_refused() {
    let mut confirms = confirms::Confirms::new(1);
    let id = confirms.next_id();
    assert_eq!(confirms.returned(&id, String::new()), None);
    confirms.published(7);
    assert_eq!(confirms.confirmed(u64::MAX, true), None);
    assert_eq!(confirms.returned(&confirms::Confirms::new(2).next_id(), String::new()), None);
    assert_eq!(confirms.confirmed(1, false), Some(vec![confirms::Published { index: 7, returned: None }]));
    assert!(confirms.is_empty());
}

#[test]
fn damaged_frames_are_errors_or_incomplete() {
    let properties =
        AMQPProperties::default().with_headers(FieldTable::default()).with_message_id("id".into());
    let mut valid = [start(), tune(0), ack(1, true), channel_close(404, "gone")].concat();
    frame::encode(&header(0, properties), &mut valid);
    let count = |bytes: &[u8]| {
        let mut input = BytesMut::from(bytes);
        std::iter::from_fn(|| frame::decode(&mut input).ok().flatten()).count()
    };
    assert_eq!(count(&valid), 5);
    let mut random = StdRng::seed_from_u64(1);
    for _ in 0..5000 {
        let mut damaged = valid.clone();
        damaged[random.random_range(0..valid.len())] = random.random();
        assert!(count(&damaged) <= 5);
    }
}
