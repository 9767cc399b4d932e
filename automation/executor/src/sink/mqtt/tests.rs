use std::time::Duration;

use model::integration::{SecretJson, SinkType};
use model::mqtt::{Message, Properties};
use mqtt_protocol_core::mqtt::packet::Qos::{self, AtLeastOnce, AtMostOnce, ExactlyOnce};
use mqtt_protocol_core::mqtt::packet::{MessageExpiryInterval, PacketType};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use serde_json::json;
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::session::{Report, Request, Session};
use super::{MqttSink, is_topic, lifetime_left, stall_timeout};
use crate::Settings;
use crate::config::{Config, Input};
use crate::item::testing::published;
use crate::sink::SinkConfig;
use crate::sink::mqtt_client::encode::{PINGREQ, Publish, ack};
use crate::sink::mqtt_client::{Limits, Version};
use crate::sink_context::OpenContext;

const STALL_TIMEOUT: Duration = Duration::from_secs(100);
const KEEP_ALIVE: Option<Duration> = Some(Duration::from_secs(10));

struct Client {
    session: Session,
    now: Instant,
}

impl Client {
    fn new(limits: Limits) -> Self {
        let now = Instant::now();
        let mut session = Session::new(Version::V5, STALL_TIMEOUT, now);
        session.connected(limits, KEEP_ALIVE, now);
        Self { session, now }
    }

    /// Starts an attempt. Each payload is its index.
    fn attempt(&mut self, messages: &[(&str, Qos)]) -> mpsc::Receiver<Report> {
        let (reports, receiver) = mpsc::channel(messages.len());
        let request = |(index, &(topic, qos)): (u8, &(&str, Qos))| Request {
            message: Publish {
                topic: topic.into(),
                payload: [index].into(),
                qos,
                retain: false,
                properties: Vec::new(),
            },
            expires_at: None,
            key: index.into(),
            index: index.into(),
            reports: reports.clone(),
        };
        self.session.enqueue((0..).zip(messages).map(request).collect());
        receiver
    }

    fn output(&mut self) -> Vec<u8> {
        let mut output = Vec::new();
        self.session.fill(&mut output, self.now);
        self.session.flushed();
        output
    }

    /// The indexes of the messages in the next output.
    fn published(&mut self) -> Vec<u8> {
        let (output, mut indexes) = (self.output(), Vec::new());
        let mut rest = output.as_slice();
        while let [header, length, tail @ ..] = rest {
            let body;
            (body, rest) = tail.split_at(usize::from(*length));
            indexes.extend(body.last().filter(|_| header >> 4 == 3));
        }
        indexes
    }

    fn receive(&mut self, bytes: &[u8]) -> Result<(), String> {
        self.session.receive(bytes, self.now)
    }

    fn wait(&mut self, seconds: u64) -> Result<(), String> {
        self.now += Duration::from_secs(seconds);
        self.session.tick(self.now)
    }

    fn reconnect(&mut self) {
        self.session.disconnected();
        self.session.connected(Limits::DEFAULT, KEEP_ALIVE, self.now);
    }
}

#[test]
fn the_receive_maximum_bounds_the_messages_in_flight() {
    let mut client = Client::new(Limits { receive_maximum: 2, ..Limits::DEFAULT });
    let mut reports = client.attempt(&[("a", AtLeastOnce); 4]);
    assert_eq!([client.published(), client.published()], [vec![0, 1], vec![]]);
    client.receive(&[0x40, 3, 0, 2, 0x97, 0x40]).unwrap();
    assert_eq!(reports.try_recv(), Ok((1, Err("PUBACK 0x97 (QuotaExceeded)".into()))));
    assert_eq!(client.published(), [2]);
    client.receive(&[3, 0, 1, 0x10]).unwrap();
    assert_eq!(reports.try_recv(), Ok((0, Ok(()))), "no matching subscribers is a success");
    assert!(client.receive(&[0x40, 2, 0, 1]).unwrap_err().contains("unexpected PUBACK"));
}

#[test]
fn qos_2_is_delivered_at_pubcomp_and_is_not_overtaken() {
    let mut client = Client::new(Limits::DEFAULT);
    let mut reports = client.attempt(&[("a", ExactlyOnce), ("b", AtLeastOnce), ("a", AtMostOnce)]);
    assert_eq!(client.published(), [0, 1]);
    client.receive(&[0x50, 2, 0, 1]).unwrap();
    assert!(reports.is_empty());
    assert!(client.output().starts_with(&ack(PacketType::Pubrel, 1)));
    client.receive(&[0x70, 2, 0, 1]).unwrap();
    assert_eq!([reports.try_recv(), reports.try_recv()], [Ok((2, Ok(()))), Ok((0, Ok(())))]);
}

#[test]
fn messages_beyond_the_brokers_limits_fail_unsent() {
    let mut client = Client::new(Limits { qos: 1, packet_bytes: 10, ..Limits::DEFAULT });
    let mut reports = client.attempt(&[("a", ExactlyOnce), ("long", AtLeastOnce), ("a", AtLeastOnce)]);
    assert_eq!(client.published(), [2]);
    for text in ["Maximum QoS", "Maximum Packet Size"] {
        assert!(reports.try_recv().unwrap().1.unwrap_err().contains(text));
    }
}

#[test]
fn messages_of_an_ended_attempt_are_not_sent() {
    let mut client = Client::new(Limits { receive_maximum: 1, ..Limits::DEFAULT });
    let reports = client.attempt(&[("a", AtLeastOnce); 2]);
    assert_eq!(client.published(), [0]);
    drop(reports);
    client.reconnect();
    assert!(client.published().is_empty());
}

#[test]
fn only_the_message_that_ends_connections_fails() {
    let mut client = Client::new(Limits::DEFAULT);
    let mut reports = client.attempt(&[("a", AtLeastOnce); 3]);
    for _ in 0..2 {
        assert_eq!(client.published(), [0, 1, 2]);
        client.reconnect();
    }
    assert_eq!(client.published(), [0]);
    client.receive(&[0x40, 2, 0, 1]).unwrap();
    // The first of these disconnects could still be due to message 0.
    for _ in 0..2 {
        assert_eq!(client.published(), [1]);
        client.reconnect();
    }
    assert_eq!(client.published(), [2]);
    client.receive(&[0x40, 2, 0, 1]).unwrap();
    let results =
        std::iter::from_fn(|| reports.try_recv().ok()).map(|(index, result)| (index, result.is_ok()));
    assert_eq!(results.collect::<Vec<_>>(), [(0, true), (1, false), (2, true)]);

    // That attempt had disconnects, so it does not count. The next one fails the message without sending it.
    for expected in [vec![0], vec![0, 1]] {
        let _reports = client.attempt(&[("a", AtMostOnce); 2]);
        assert_eq!(client.published(), expected);
    }
}

#[test]
fn a_disconnect_after_a_refusal_is_not_blamed_on_the_followers() {
    let mut client = Client::new(Limits::DEFAULT);
    let _first = client.attempt(&[("a", AtLeastOnce); 5]);
    for first in 0..4 {
        assert_eq!(client.published(), Vec::from_iter(first..5));
        client.receive(&[0x40, 3, 0, 1, 0x87]).unwrap();
        client.reconnect();
    }
    assert_eq!(client.published(), [4]);
    let mut second = client.attempt(&[("a", AtLeastOnce)]);
    assert!(client.published().is_empty());
    assert!(second.try_recv().unwrap().1.unwrap_err().contains("0x87"));
    let _third = client.attempt(&[("a", AtLeastOnce)]);
    assert_eq!(client.published(), [0]);
}

#[test]
fn a_silent_or_stalled_broker_ends_the_connection() {
    let mut client = Client::new(Limits::DEFAULT);
    let _reports = client.attempt(&[("a", AtLeastOnce)]);
    client.output();
    for _ in 0..19 {
        client.wait(5).unwrap();
        assert_eq!(client.output(), PINGREQ);
        client.receive(&[0xd0, 0]).unwrap();
    }
    assert!(client.wait(5).unwrap_err().contains("acknowledged nothing"));
    client.reconnect();
    client.wait(5).unwrap();
    client.wait(9).unwrap();
    assert!(client.wait(1).unwrap_err().contains("PINGREQ"));
}

#[test]
fn a_frozen_broker_is_left_before_the_pack_times_out_even_if_qos_0_goes_on() {
    let pack_timeout = Duration::from_millis(Settings::default().integration_msg.pack_processing_timeout_ms);
    let mut client = Client::new(Limits::DEFAULT);
    client.session = Session::new(Version::V5, stall_timeout(pack_timeout), client.now);
    let _unanswered = client.attempt(&[("a", AtLeastOnce)]);
    let error = (1..pack_timeout.as_secs()).find_map(|_| {
        let _reports = client.attempt(&[("b", AtMostOnce)]);
        client.output();
        client.wait(1).err()
    });
    assert!(error.unwrap().contains("acknowledged nothing"));
}

#[test]
fn unsolicited_messages_are_acknowledged_and_ignored() {
    let mut client = Client::new(Limits::DEFAULT);
    let mut reports = client.attempt(&[("a", AtLeastOnce)]);
    client.output();
    // QoS 0, 1 and 2, and the PUBREL of the last.
    client
        .receive(b"\x30\x05\0\x01t\0p\x32\x07\0\x01t\0\x01\0p\x34\x07\0\x01t\0\x02\0p\x62\x02\0\x02")
        .unwrap();
    // A message of 2 MiB, which is not kept.
    let mut large = b"\x32\x80\x80\x80\x01\0\x01t\0\x03\0".to_vec();
    large.resize(5 + (2 << 20), b'p');
    large.chunks(50_000).for_each(|chunk| client.receive(chunk).unwrap());
    let answers =
        [(PacketType::Puback, 1), (PacketType::Pubrec, 2), (PacketType::Pubcomp, 2), (PacketType::Puback, 3)];
    assert_eq!(client.output(), answers.map(|(kind, id)| ack(kind, id)).concat());
    assert!(reports.is_empty());
    client.receive(&[0x40, 2, 0, 1]).unwrap();
    assert_eq!(reports.try_recv(), Ok((0, Ok(()))));
}

#[test]
fn waiting_lowers_the_expiry_interval_until_the_message_is_dropped() {
    let properties = Properties { expiry_sec: Some(10), ..Properties::default() };
    let item = published(&Message { received_ns: 5_000_000_000, properties, ..Message::default() });
    let left_ms = [0, 7_500, 99_000].map(|now_ms| lifetime_left(&item, now_ms).unwrap().as_millis());
    assert_eq!(left_ms, [10_000, 7_500, 0]);
    assert_eq!(lifetime_left(&published(&Message::default()), 99_000), None);

    let mut client = Client::new(Limits::DEFAULT);
    let (reports, mut receiver) = mpsc::channel(1);
    let properties = vec![MessageExpiryInterval::new(10).unwrap().into()];
    let message =
        Publish { topic: "a".into(), payload: [].into(), qos: AtLeastOnce, retain: false, properties };
    let expires_at = Some(client.now + Duration::from_millis(7_500));
    client.session.enqueue(vec![Request { message, expires_at, key: 0, index: 0, reports }]);
    // The interval is the packet's last byte.
    for interval in [Some(8), Some(4), None] {
        assert_eq!(client.output().pop(), interval);
        client.now += Duration::from_secs(4);
        client.reconnect();
    }
    assert_eq!(receiver.try_recv(), Ok((0, Ok(()))));
}

#[test]
fn only_the_template_can_choose_a_reserved_topic() {
    let item = published(&Message { payload: br#"{"v": "$aws"}"#.as_slice().into(), ..Message::default() });
    let topic = |name: &str| {
        let sink =
            open(&json!({"host": "127.0.0.1", "clientId": "c", "useMsgTopicName": false, "topicName": name}));
        sink.and_then(|sink| sink.message(&item, &mut Vec::new())).ok().map(|message| message.topic)
    };
    assert_eq!(topic("$aws/things/$[v]/shadow/update").unwrap(), "$aws/things/%24aws/shadow/update");
    assert_eq!(topic("$[v]/a").unwrap(), "%24aws/a");
    assert_eq!(["$SYS/a", "$aws/+", "$"].map(topic), [None, None, None]);
    assert!(!is_topic("$aws/a", false));
}

/// A sink for all MQTT messages.
fn open(client: &serde_json::Value) -> model::Result<MqttSink> {
    let (settings, filters) = (&Settings::default(), ["#".parse().unwrap()]);
    let text = SecretJson(json!({"clientConfiguration": client}).to_string());
    let input = Input { filters: &filters, ..Input::default() };
    let Config { sink, metadata, .. } = Config::parse(SinkType::Mqtt, &text, input, settings)?;
    let SinkConfig::Mqtt(config) = sink else { panic!("another sink") };
    MqttSink::open(&config, &OpenContext::for_test("out", settings, &metadata))
}

#[test]
fn a_payload_template_replaces_the_payload_and_its_properties() {
    let client = json!({"host": "127.0.0.1", "clientId": "c", "mqttVersion": 5, "sendOnlyMsgPayload": true,
        "payloadTemplate": r#"{"topic":"${topic}","value":$[v]}"#});
    let item = published(&Message {
        topic: "a/\"".into(),
        payload: br#"{"v": [1]}"#.as_slice().into(),
        properties: Properties { user: vec![("unit".into(), "V".into())], ..Properties::default() },
        ..Message::default()
    });
    let message = open(&client).unwrap().message(&item, &mut Vec::new()).unwrap();
    assert_eq!(&*message.payload, br#"{"topic":"a/\"","value":[1]}"#);
    assert!(message.properties.is_empty());
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 20_000, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]
    #[test]
    fn no_packet_from_a_broker_panics(
        kind in prop::sample::select(vec![0x20, 0x30, 0x32, 0x40, 0x50, 0x62, 0x70, 0xd0, 0xe0, 0]),
        start in prop::sample::select(vec![&[0_u8][..], &[0, 0], &[0, 1, 0]]),
        properties in prop::collection::vec(prop_oneof![0..4_u8, 0..43_u8, any::<u8>()], 0..12),
    ) {
        let length = |bytes: &[u8]| u8::try_from(bytes.len()).unwrap();
        let body = [start, &[length(&properties)], &properties].concat();
        let mut client = Client::new(Limits { receive_maximum: 1, ..Limits::DEFAULT });
        let _reports = client.attempt(&[("a", ExactlyOnce)]);
        client.output();
        drop(client.receive(&[&[kind, length(&body)], body.as_slice()].concat()));
    }
}
