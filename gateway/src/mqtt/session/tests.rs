use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};

use super::*;
use crate::mqtt::packet::connect_version;

struct Fixture {
    session: Session,
    effects: Effects,
    now: Now,
}

impl Fixture {
    fn new(version: Version, settings: MqttSettings) -> Self {
        let now = Now { instant: Instant::now(), ns: 0 };
        let terms = Terms { blank: Message::default(), keep_alive_sec: 10, window: 2 };
        let session = Session::new(Arc::new(settings), terms, Output::new(version), now.instant);
        Self { session, effects: Effects::default(), now }
    }

    fn receive(&mut self, input: &[u8]) -> usize {
        let may_publish = |topic: &str| match topic {
            "x" => Err(Error::of(Code::MqttDenied)),
            "?" => Err(Error::of(Code::NotLeader)),
            _ => Ok(()),
        };
        self.session.receive(input, self.now, may_publish, &mut self.effects)
    }

    /// The first byte, packet id and reason code of each answer to `results`.
    fn answers(&mut self, results: &[Option<Code>]) -> Vec<[u8; 3]> {
        self.session
            .stored(results.iter().map(|code| code.map_or(Ok(()), |code| Err(Error::of(code)))).collect());
        while self.session.advance(self.now.instant, &mut self.effects).is_some() {}
        let output = std::mem::take(&mut self.session.output.bytes);
        let (mut rest, mut answers) = (output.as_slice(), Vec::new());
        while let Some(frame) = Frame::first(rest, u32::MAX).unwrap() {
            let (packet, after) = rest.split_at(frame.bytes);
            let body = &packet[2 + usize::from(packet[1] >= 0x80)..];
            answers.push([packet[0], body.get(1).copied().unwrap_or(0), body.get(2).copied().unwrap_or(0)]);
            rest = after;
        }
        answers
    }

    fn closed(&self) -> Option<Reason> {
        match self.session.finished()? {
            End::Closed(refusal) => Some(refusal.reason),
            _ => None,
        }
    }
}

/// Valid in both versions: the last byte is the payload, or the length of the properties.
fn publish(qos: u8, id: u8, topic: u8) -> [u8; 8] {
    [0x30 | qos << 1, 6, 0, 1, topic, 0, id, 0]
}

#[test]
fn answers_wait_for_the_store_and_keep_their_order() {
    let mut f = Fixture::new(Version::V5, MqttSettings::default());
    f.receive(&[publish(1, 1, b'a'), publish(1, 2, b'x'), publish(1, 3, b'a'), publish(1, 4, b'a')].concat());
    assert_eq!(f.effects.to_store.len(), 3);
    assert!(f.answers(&[]).is_empty() && f.effects.to_forward.is_empty());
    assert_eq!(f.answers(&[None]), [[0x40, 1, 0], [0x40, 2, 0x87]]);
    assert_eq!(f.answers(&[Some(Code::StableExists), None]), [[0x40, 3, 0x83], [0x40, 4, 0]]);
    assert_eq!(f.effects.to_forward.len(), 2);
}

#[test]
fn mqtt_3_acknowledges_nothing_after_a_failure_but_forwards_what_was_stored() {
    let mut f = Fixture::new(Version::V311, MqttSettings::default());
    f.receive(&[publish(1, 1, b'a'), publish(1, 2, b'a'), publish(1, 3, b'a')].concat());
    assert_eq!(f.answers(&[None, Some(Code::NoDiskSpace), None]), [[0x40, 1, 0]]);
    assert_eq!((f.closed(), f.effects.to_forward.len()), (Some(Reason::Failed), 2));
}

#[test]
fn a_transient_failure_disconnects_a_publisher_without_an_acknowledgement() {
    let retryable = Code::ALL.iter().copied().filter(|code| code.may_retry());
    for code in retryable.chain([Code::Damaged]) {
        for (version, qos, answer) in
            [(Version::V5, 1, 0x40), (Version::V5, 2, 0x50), (Version::V311, 1, 0x40)]
        {
            let mut f = Fixture::new(version, MqttSettings::default());
            f.receive(&[1, 2, 3].map(|id| publish(qos, id, b'a')).concat());
            assert_eq!(f.answers(&[None, Some(code), None]), [[answer, 1, 0]], "{code:?}");
            assert_eq!(f.closed(), Some(Reason::Failed), "{code:?}");
        }
    }
    // Nobody would send a QoS 0 message again.
    let mut f = Fixture::new(Version::V5, MqttSettings::default());
    f.receive(&publish(0, 0, b'a'));
    assert_eq!((f.answers(&[Some(Code::NotLeader)]), f.closed()), (vec![], None));
}

#[test]
fn a_message_whose_grant_is_unknown_is_not_acknowledged() {
    for version in [Version::V5, Version::V311] {
        let mut f = Fixture::new(version, MqttSettings::default());
        f.receive(&[publish(1, 1, b'a'), publish(1, 2, b'?'), publish(1, 3, b'a')].concat());
        assert_eq!(f.answers(&[None]), [[0x40, 1, 0]]);
        assert_eq!((f.closed(), f.effects.to_store.len()), (Some(Reason::Failed), 1));
    }
}

#[test]
fn a_duplicate_of_a_failed_qos_2_message_is_not_confirmed() {
    let mut f = Fixture::new(Version::V5, MqttSettings::default());
    f.receive(&[publish(2, 7, b'a'), publish(2, 7, b'a')].concat());
    assert_eq!(f.answers(&[Some(Code::StableExists)]), [[0x50, 7, 0x83]; 2]);
    f.receive(&publish(2, 7, b'a'));
    assert_eq!((f.effects.to_store.len(), f.answers(&[None])), (2, vec![[0x50, 7, 0]]));
}

#[test]
fn a_slow_store_pauses_the_input_and_the_keep_alive() {
    let mut f = Fixture::new(Version::V311, MqttSettings { receive_maximum: 2, ..Default::default() });
    assert_eq!(f.receive(&publish(0, 0, b'a').repeat(10)), 3 * 8);
    f.now.instant += Duration::from_secs(100);
    assert_eq!(f.session.tick(f.now.instant), None);
    f.answers(&[None; 3]);
    assert!(f.session.wants_input(f.now.instant));
    let deadline = f.session.tick(f.now.instant).unwrap();
    assert_eq!((deadline - f.now.instant, f.closed()), (Duration::from_secs(15), None));
    f.session.tick(deadline);
    assert_eq!(f.closed(), Some(Reason::KeepAliveTimeout));
}

#[test]
fn the_rate_limit_pauses_mqtt_3() {
    let mut f =
        Fixture::new(Version::V311, MqttSettings { client_rate: "2:60".into(), ..Default::default() });
    let input = publish(1, 1, b'a').repeat(5);
    assert_eq!(f.receive(&input), 2 * 8);
    f.answers(&[None; 2]);
    f.now.instant = f.session.tick(f.now.instant).unwrap();
    f.session.tick(f.now.instant);
    assert_eq!((f.receive(&input), f.closed(), f.effects.refused.len()), (8, None, 0));
}

#[test]
fn packet_ids_in_flight_are_not_reused() {
    let mut f = Fixture::new(Version::V311, MqttSettings::default());
    let delivery = Delivery { message: Arc::default(), qos: 1, retain: false };
    assert_eq!(f.session.deliver(&delivery, 0), Sent::Yes(Some(1)));
    for _ in 0..70_000 {
        let Sent::Yes(Some(id @ 2..)) = f.session.deliver(&delivery, 0) else { panic!("no fresh id") };
        f.session.output.bytes.clear();
        assert!(!f.session.has_room(1) && f.session.has_room(0));
        f.receive(&[[0x40, 2], id.to_be_bytes()].concat());
    }
}

#[test]
fn a_malformed_packet_closes_the_session() {
    for input in [
        &publish(1, 0, b'a')[..],
        &publish(3, 1, b'a'),
        &[0xC1, 0],
        &[0xC0, 1, 0],
        &[0x60, 2, 0, 1],
        &[0x82, 7, 0, 0, 0, 0, 1, b'a', 0],
        &[0x30, 10, 0, 1, b'a', 6, 0x26, 0, 1, 0, 0, 0],
        &[0x30, 0xFF, 0xFF, 0xFF, 0xFF],
    ] {
        let mut f = Fixture::new(Version::V5, MqttSettings::default());
        f.receive(input);
        assert!(matches!(f.closed(), Some(Reason::Malformed | Reason::ProtocolError)), "{input:x?}");
    }
}

/// The first byte and the body of valid packets of both versions, with every property that a client may send.
const PACKETS: &[(u8, &[u8])] = &[
    (0x10, b"\0\x04MQTT\x04\xCE\0\x0A\0\x01c\0\x01w\0\x01p\0\x01u\0\x01s"),
    (0x10, b"\0\x04MQTT\x05\xCE\0\x0A\x14\x11\0\0\0\x01\x21\0\x02\x27\0\0\x01\0\x22\0\x01\x17\x01\x19\x01\0\x01c\
             \x07\x18\0\0\0\x01\x01\x01\0\x01w\0\x01p\0\x01u\0\x01s"),
    (0x10, b"\0\x04MQTT\x05\x02\0\x0A\x08\x15\0\x01m\x16\0\x01d\0\0"),
    (0x32, b"\0\x03a/b\0\x01\x1D\x01\x01\x02\0\0\0\x09\x03\0\x01t\x08\0\x01r\x09\0\x01c\x23\0\x01\x26\0\x01k\0\x01vpay"),
    (0x35, b"\0\0\0\x02\x03\x23\0\x01"),
    (0x30, b"\0\x01a\x02\x0B\x01"),
    (0x40, b"\0\x01\x80\x04\x1F\0\x01r"),
    (0x62, b"\0\x02\x92\0"),
    (0x82, b"\0\x01\0\x03a/#\x01\0\x01+\x02"),
    (0x82, b"\0\x01\x02\x0B\x01\0\x0A$share/g/t\x2D"),
    (0xA2, b"\0\x01\0\0\x01a"),
    (0xC0, b""),
    (0xE0, b"\x04\x05\x11\0\0\0\x01"),
];

#[test]
fn mutated_packets_never_panic() {
    let mut random = StdRng::seed_from_u64(1);
    let (mut connects, mut messages) = (0, 0);
    for _ in 0..100_000 {
        let (mut header, body) = PACKETS[random.random_range(0..PACKETS.len())];
        let mut body = body.to_vec();
        for _ in 0..random.random_range(0..4) {
            let at = random.random_range(0..=body.len());
            let byte =
                [0, 0x80, 0xFF, random.random_range(0..0x2B), random.random()][random.random_range(0..5)];
            match random.random_range(0..8) {
                0 => header = random.random(),
                1 => body.truncate(at),
                2 => body.insert(at, byte),
                3 if at < body.len() => _ = body.remove(at),
                _ => body.get_mut(at).into_iter().for_each(|old| *old = byte),
            }
        }
        let input = [&[header, u8::try_from(body.len()).unwrap()], body.as_slice()].concat();
        if let Ok(Some(version)) = connect_version(&input) {
            connects += usize::from(Frame::first(&input, 1_000).unwrap().unwrap().connect(version).is_ok());
        }
        for version in [Version::V311, Version::V5] {
            let mut f = Fixture::new(version, MqttSettings::default());
            assert_eq!(f.receive(&input[..input.len() - 1]), 0);
            assert_eq!(f.receive(&input), input.len());
            for message in std::mem::take(&mut f.effects.to_store) {
                // What is accepted can be forwarded, and arrives unchanged.
                let mut output = Output::new(version);
                assert!(output.publish(&message, None, message.retain, 0));
                let frame = Frame::first(&output.bytes, 1_000).unwrap().unwrap();
                let Ok(Packet::Publish { message: copy, .. }) = frame.packet(version, &Message::default())
                else {
                    panic!("{input:x?}")
                };
                assert_eq!(Message { qos: message.qos, ..copy }, *message);
                messages += 1;
            }
            f.answers(&[None]);
        }
    }
    assert!(connects > 1_000 && messages > 1_000, "{connects} {messages}");
}
