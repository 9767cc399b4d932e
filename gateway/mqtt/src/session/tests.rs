use std::assert_matches;

use super::*;
use crate::packet::Frame;
use crate::packet::fuzz::{VERSIONS, framed};

pub struct Fixture {
    pub session: Session,
    pub effects: Effects,
    pub now: Now,
}

pub fn terms() -> Terms {
    Terms {
        client_id: Arc::default(),
        client_cert_cn: None,
        keep_alive_sec: 10,
        window: 2,
        is_bridge: false,
        is_gateway: false,
        session_expiry_sec: 0,
        resumed: None,
    }
}

/// A message whose payload is `number`.
pub fn delivery(qos: u8, number: u8) -> Delivery {
    let message = Arc::new(Message { topic: "a".into(), payload: vec![number], ..Message::default() });
    Delivery { message, qos, retain: false, ids: Default::default() }
}

impl Fixture {
    fn new(version: Version, settings: MqttSettings) -> Self {
        Self::with(version, settings, terms())
    }

    fn resumed(version: Version, resumed: Resumed) -> Self {
        Self::with(version, MqttSettings::default(), Terms { resumed: Some(resumed), ..terms() })
    }

    pub fn with(version: Version, settings: MqttSettings, terms: Terms) -> Self {
        let now = Now { instant: Instant::now(), ns: 0 };
        let session = Session::new(Arc::new(settings), terms, Output::new(version), now.instant);
        Self { session, effects: Effects::default(), now }
    }

    pub fn receive(&mut self, input: &[u8]) -> usize {
        let may_publish = |topic: &str| match topic {
            "x" | "$SYS/x" => Err(Error::of(Code::MqttDenied)),
            "?" => Err(Error::of(Code::NotLeader)),
            _ => Ok(()),
        };
        self.session.receive(input, self.now, may_publish, &mut self.effects)
    }

    /// The first byte, packet id and reason code of each answer to `results`.
    pub fn answers(&mut self, results: &[Option<Code>]) -> Vec<[u8; 3]> {
        self.session.written(&Vec::from_iter(results.iter().map(Option::is_none)));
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

/// Valid in all versions: the last byte is the payload, or the length of the properties.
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
fn written_messages_are_forwarded_before_their_answers_but_not_before_a_subscribe() {
    let mut f = Fixture::new(Version::V5, MqttSettings::default());
    let subscribe = [0x82, 7, 0, 9, 0, 0, 1, b'a', 0];
    f.receive(&[&publish(1, 1, b'a')[..], &publish(1, 2, b'a'), &subscribe, &publish(1, 3, b'a')].concat());
    f.session.written(&[true; 3]);
    assert!(f.answers(&[]).is_empty());
    assert_eq!(f.effects.to_forward.len(), 2);

    f.session.stored(vec![Ok(()); 2]);
    assert_eq!(f.answers(&[]), [[0x40, 1, 0], [0x40, 2, 0]]);
    assert_eq!(f.effects.to_forward.len(), 3);
}

#[test]
fn consecutive_messages_of_one_read_share_the_check_of_their_topic() {
    let mut f = Fixture::new(Version::V5, MqttSettings::default());
    let input = [publish(1, 1, b'a'), publish(1, 2, b'a'), publish(1, 3, b'b')].concat();
    for _ in 0..2 {
        let (checks, mut effects) = (std::cell::Cell::new(0), Effects::default());
        let may_publish = |_: &str| {
            checks.set(checks.get() + 1);
            Ok(())
        };
        f.session.receive(&input, f.now, may_publish, &mut effects);
        assert_eq!((checks.get(), effects.to_store.len()), (2, 3));
    }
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
    for code in retryable.chain([Code::Damaged, Code::ColdObjectLost, Code::TieringNotConfigured]) {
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
fn a_ping_overtakes_a_slow_store() {
    let mut f = Fixture::new(Version::V311, MqttSettings::default());
    f.receive(&[&publish(1, 1, b'a')[..], &[0xC0, 0]].concat());
    assert!(f.answers(&[]).is_empty());
    assert_eq!(f.session.pings_due(), Some(f.now.instant + Duration::from_millis(2_500)));
    f.now.instant += Duration::from_millis(2_500);
    assert_eq!((f.answers(&[]), f.session.pings_due()), (vec![[0xD0, 0, 0]], None));
    assert_eq!((f.answers(&[None]), f.session.unanswered_bytes), (vec![[0x40, 1, 0]], 0));
}

#[test]
fn messages_whose_answer_is_withheld_or_too_late_are_noted() {
    let noted = |f: &Fixture| Vec::from_iter(f.session.unacknowledged.iter().map(|it| (it.id, it.is_stored)));
    let mut f = Fixture::resumed(Version::V311, Resumed::default());
    f.receive(&[(1, 1), (1, 2), (1, 3), (2, 4), (0, 5)].map(|(qos, id)| publish(qos, id, b'a')).concat());
    f.answers(&[None, Some(Code::Overloaded), None, None, None]);
    assert_eq!(noted(&f), [(2, false), (3, true)]);

    let closed = |reason: Reason| End::Closed(reason.because(""));
    for (end, count) in [
        (End::Lost, 1),
        (closed(Reason::TakenOver), 1),
        (closed(Reason::ShuttingDown), 0),
        (End::Disconnected, 0),
    ] {
        let mut f = Fixture::new(Version::V311, MqttSettings::default());
        f.receive(&[&publish(0, 0, b'a')[..], &[0x3A, 6, 0, 1, b'a', 0, 9, 0]].concat());
        assert_eq!(f.effects.resent, [(1, 9)]);
        f.session.close(end);
        assert_eq!((f.answers(&[None; 2]), noted(&f).len()), (vec![[0x40, 9, 0]], count));
    }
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
    let delivery = delivery(1, 0);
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
        assert_matches!(f.closed(), Some(Reason::Malformed | Reason::ProtocolError), "{input:x?}");
    }
}

#[test]
fn a_message_under_sys_needs_no_grant_and_is_dropped() {
    for version in VERSIONS {
        let mut f = Fixture::new(version, MqttSettings::default());
        f.receive(&[0x31, 0x33, 0x34].map(|header| framed(header, b"\0\x06$SYS/x\0\x01\0")).concat());
        f.receive(&[0x62, 2, 0, 1]);
        assert_eq!(f.answers(&[]), [[0x40, 1, 0], [0x50, 1, 0], [0x70, 1, 0]]);
        assert_eq!((f.effects.ignored, f.effects.to_store.len(), f.effects.refused.len()), (3, 0, 0));
    }
}

#[test]
fn an_oversized_message_is_skipped_and_blocks_nothing() {
    for (version, bytes) in VERSIONS.into_iter().flat_map(|version| [(version, 200), (version, 1 << 20)]) {
        let mut f = Fixture::new(version, MqttSettings { max_packet_bytes: 128, ..Default::default() });
        let large = |header, id| framed(header, &[&[0, 1, b'a', 0, id, 0][..], &vec![b'p'; bytes]].concat());
        let input = [large(0x30, 1), large(0x32, 2), large(0x34, 3), publish(1, 4, b'a').to_vec()].concat();
        let mut buffer = Vec::new();
        for part in input.chunks(10_000) {
            buffer.extend(part);
            let used = f.receive(&buffer);
            buffer.drain(..used);
            assert!(buffer.len() < 70_000);
            // Bytes that arrive count for the keep alive.
            f.now.instant += Duration::from_secs(10);
            f.session.tick(f.now.instant);
        }
        let code = if version == Version::V5 { 0x97 } else { 0 };
        assert_eq!(f.answers(&[None]), [[0x40, 2, code], [0x50, 3, code], [0x40, 4, 0]]);
        assert_eq!((f.closed(), f.effects.to_store.len(), f.effects.refused.len()), (None, 1, 3));
        let [.., (message, error)] = &f.effects.oversized[..] else { panic!("nothing to log") };
        assert!(message.topic == "a" && message.payload.ends_with(b"ppp") && message.payload.len() < 5_000);
        assert!(error.message().contains(&format!("bytes={}", large(0x34, 3).len())), "{error}");
    }
}

#[test]
fn an_oversized_message_sets_its_alias_or_clears_all() {
    let aliased = |topic: &[u8], properties: &[u8], payload: &[u8]| {
        let properties = framed(0, &[b"\x23\0\x01", properties].concat());
        let topic_bytes = u8::try_from(topic.len()).unwrap();
        framed(0x30, &[&[0, topic_bytes], topic, &properties[1..], payload].concat())
    };
    let long_property = [&b"\x26\0\0\xFF\xFF"[..], &[b'v'; 65_535]].concat().repeat(2);
    let mut f = Fixture::new(Version::V5, MqttSettings { max_packet_bytes: 128, ..Default::default() });
    f.receive(&[aliased(b"a", b"", b""), aliased(b"b", b"", &[0; 100_000]), aliased(b"", b"", b"")].concat());
    f.receive(&[aliased(b"c", &long_property, b""), aliased(b"", b"", b"")].concat());
    assert_eq!(Vec::from_iter(f.effects.to_store.iter().map(|message| &message.topic)), ["a", "b"]);
    f.answers(&[None; 2]);
    assert_eq!((f.effects.oversized.len(), f.closed()), (2, Some(Reason::ProtocolError)));
}

#[test]
fn large_messages_pause_the_input_and_a_large_delivery_does_not() {
    let mut f = Fixture::new(Version::V311, MqttSettings::default());
    let message = Arc::new(Message { payload: vec![0; 1 << 20], ..Message::default() });
    f.session.deliver(&Delivery { message, ..delivery(0, 0) }, 0);
    let packet = framed(0x30, &[&b"\0\x01a"[..], &vec![0; 1_000_000]].concat());
    assert_eq!((0..100).take_while(|_| f.receive(&packet) > 0).count(), 17);
    f.answers(&[None]);
    assert!(f.session.wants_input(f.now.instant));
}

#[test]
fn a_qos_2_delivery_holds_its_place_until_pubcomp() {
    let mut f = Fixture::new(Version::V5, MqttSettings::default());
    assert_eq!([0, 1].map(|n| f.session.deliver(&delivery(2, n), 0)), [1, 2].map(|id| Sent::Yes(Some(id))));
    f.session.output.bytes.clear();
    f.receive(&[[0x50, 2, 0, 1], [0x50, 2, 0, 1], [0x50, 2, 0, 9]].concat());
    assert_eq!(f.answers(&[]), [[0x62, 1, 0], [0x62, 1, 0], [0x62, 9, 0x92]]);
    assert!(f.effects.acknowledged == [1] && !f.effects.must_save && !f.session.has_room(2));
    f.receive(&[0x70, 2, 0, 1]);
    assert!(f.session.has_room(2) && f.session.is_in_flight(2));

    // A refusal ends the exchange.
    f.receive(&[0x50, 3, 0, 2, 0x80]);
    assert!(f.answers(&[]).is_empty() && f.effects.acknowledged == [1, 2] && !f.session.is_in_flight(2));

    f.session.deliver(&delivery(2, 0), 0);
    f.receive(&[0x40, 2, 0, 3]);
    assert_eq!((f.closed(), f.effects.acknowledged.len()), (Some(Reason::ProtocolError), 2));
}

#[test]
fn a_resume_repeats_pubrel_in_the_order_of_the_queue() {
    let ids = [32_766, 32_767, 32_768, 32_769].map(queued_id);
    let mut f = Fixture::resumed(Version::V311, Resumed { released: ids.to_vec(), ..Resumed::default() });
    assert_eq!(f.answers(&[]), [0xFE, 0xFF, 0, 1].map(|low| [0x62, low, 0]));
    assert_eq!(f.session.released_ids(), ids);
}

#[test]
fn other_deliveries_stay_out_of_the_ids_of_the_queue() {
    let mut f = Fixture::resumed(Version::V311, Resumed { first_id: 32_767, ..Resumed::default() });
    assert_eq!(
        [0, 1].map(|n| f.session.deliver(&delivery(1, n), 0)),
        [32_767, 1].map(|id| Sent::Yes(Some(id)))
    );
    assert_eq!([0, 32_767, u64::MAX].map(queued_id), [32_768, 65_535, 65_535]);
}

#[test]
fn a_resend_has_dup_and_does_not_expire() {
    let mut f = Fixture::resumed(Version::V311, Resumed::default());
    let mut old = delivery(1, 7);
    Arc::make_mut(&mut old.message).properties.expiry_sec = Some(1);
    assert_eq!(f.session.deliver_queued(&old, 0x8001, false, 5_000_000_000), Sent::Expired);
    assert_eq!(f.session.deliver_queued(&old, 0x8001, true, 5_000_000_000), Sent::Yes(Some(0x8001)));
    assert_eq!(f.session.output.bytes, b"\x3A\x06\0\x01a\x80\x01\x07");
}

#[test]
fn only_the_id_of_a_stored_message_is_saved() {
    let mut f = Fixture::resumed(Version::V311, Resumed::default());
    f.receive(&[1, 2, 3].map(|id| publish(2, id, b'a')).concat());
    assert!(f.session.received_ids().is_empty() && !f.effects.must_save);
    assert_eq!(f.answers(&[None, Some(Code::NotLeader), None]), [[0x50, 1, 0]]);
    assert_eq!((f.session.received_ids(), f.effects.must_save), (vec![1, 3], true));
}

#[test]
fn a_subscription_of_a_persistent_session_counts_after_a_disconnect() {
    for resumed in [None, Some(Resumed::default())] {
        let is_persistent = resumed.is_some();
        let mut f = Fixture::with(Version::V311, MqttSettings::default(), Terms { resumed, ..terms() });
        f.receive(b"\x82\x06\0\x01\0\x01a\x01\xE0\0");
        assert_eq!(f.session.advance(f.now.instant, &mut f.effects).is_some(), is_persistent);
        assert_eq!(f.session.finished(), Some(&End::Disconnected));
    }
}

#[test]
fn disconnect_changes_the_session_expiry_except_from_0() {
    for (at_connect, at_disconnect, expected) in
        [(5, 9, Some(9)), (5, 0, Some(0)), (0, 0, Some(0)), (0, 9, None)]
    {
        let terms = Terms { session_expiry_sec: at_connect, ..terms() };
        let mut f = Fixture::with(Version::V5, MqttSettings::default(), terms);
        f.receive(&[0xE0, 7, 0, 5, 0x11, 0, 0, 0, at_disconnect]);
        assert_eq!(f.session.disconnect_expiry_sec(), expected);
        assert_eq!(f.closed(), expected.is_none().then_some(Reason::ProtocolError));
    }
}

#[test]
fn a_bridge_subscribes_with_no_local_and_retain_as_published() {
    let mut f = Fixture::with(Version::V311, MqttSettings::default(), Terms { is_bridge: true, ..terms() });
    f.receive(&framed(0x82, b"\0\x01\0\x01a\x01\0\x0A$share/g/a\x01"));
    let Some(Request::Subscribe { filters, .. }) = f.session.advance(f.now.instant, &mut f.effects) else {
        panic!("no request")
    };
    let options =
        Vec::from_iter(filters.iter().map(|(_, options)| (options.no_local, options.retain_as_published)));
    assert_eq!(options, [(true, true), (false, true)]);
}
