use super::fuzz::{PACKETS, VERSIONS, framed};
use super::*;

fn connect(body: &[u8]) -> Result<(Version, Connect), Reason> {
    let input = framed(0x10, body);
    let parse = || -> Result<_, Refusal> {
        let version = connect_version(&input)?.unwrap();
        Ok((version, Frame::first(&input, 1 << 20)?.unwrap().connect(version)?))
    };
    parse().map_err(|refusal| refusal.reason)
}

fn decode(version: Version, header: u8, body: &[u8]) -> Result<Packet, Reason> {
    let input = framed(header, body);
    Frame::first(&input, 1_000)
        .unwrap()
        .unwrap()
        .packet(version, &Message::default())
        .map_err(|why| why.reason)
}

#[test]
fn each_version_connects_with_and_without_the_bridge_bit() {
    for (body, version, is_bridge, expiry_sec) in [
        (&b"\0\x06MQIsdp\x03\x02\0\0\0\x01c"[..], Version::V31, false, 0),
        (b"\0\x06MQIsdp\x83\0\0\0\0\x01c", Version::V31, true, u32::MAX),
        (b"\0\x04MQTT\x04\0\0\0\0\x01c", Version::V311, false, u32::MAX),
        (b"\0\x04MQTT\x84\x02\0\0\0\x01c", Version::V311, true, 0),
        (b"\0\x04MQTT\x05\0\0\0\0\0\x01c", Version::V5, false, 0),
        (b"\0\x04MQTT\x85\x02\0\0\x05\x11\0\0\0\x07\0\x01c", Version::V5, true, 7),
    ] {
        let (found, connect) = connect(body).unwrap();
        assert_eq!((found, connect.is_bridge, connect.session_expiry_sec), (version, is_bridge, expiry_sec));
        assert_eq!(connect.client_id, "c");
    }
    for body in [&b"\0\x06MQIsdp\x04\x02\0\0\0\x01c"[..], b"\0\x04MQTT\x03\x02\0\0\0\x01c", b"\0\x02hj", b""]
    {
        assert_eq!(connect(body).err(), Some(Reason::UnsupportedVersion), "{body:x?}");
    }
}

#[test]
fn mqtt_3_1_allows_what_3_1_1_has_forbidden() {
    let login = |flags: u8, rest: &[u8]| {
        let [old, new] = [&b"\0\x06MQIsdp\x03"[..], b"\0\x04MQTT\x04"]
            .map(|name| connect(&[name, &[flags, 0, 0, 0, 1, b'c'], rest].concat()));
        assert_eq!(new.err(), Some(Reason::Malformed));
        let (_, connect) = old.unwrap();
        (connect.user, connect.password, connect.will.is_some())
    };
    assert_eq!(login(0xC2, b""), (None, None, false));
    assert_eq!(login(0xC2, b"\0\x01u"), (Some("u".into()), None, false));
    assert_eq!(login(0xEB, b"\0\x01u\0\x01p"), (Some("u".into()), Some(b"p".to_vec()), false));
    assert_eq!(connect(b"\0\x06MQIsdp\x03\x02\0\0\0\0").err(), Some(Reason::InvalidClientId));

    for (header, body) in [(0x6A, &b"\0\x01"[..]), (0x8A, b"\0\x01\0\x01a\x02"), (0xAA, b"\0\x01\0\x01a")] {
        assert!(decode(Version::V31, header, body).is_ok());
        assert_eq!(decode(Version::V311, header, body).err(), Some(Reason::Malformed));
    }
}

#[test]
fn connect_has_a_limit_of_its_own() {
    let will = [&b"\0\x04MQTT\x04\x06\0\0\0\x01c\0\x01w\xFF\xFF"[..], &[0; 65_535]].concat();
    assert!(connect(&will).is_ok());
    assert_eq!(connect(&will.repeat(2)).err(), Some(Reason::PacketTooLarge));
}

#[test]
fn connack_mentions_only_what_differs_from_the_standard() {
    let connack = |version, session_expiry_sec| {
        let mut output = Output::new(version);
        output.accept(&Grant {
            is_session_present: true,
            session_expiry_sec,
            assigned_client_id: None,
            keep_alive_sec: None,
            receive_maximum: 1,
            packet_bytes_max: 2,
            topic_alias_max: 3,
        });
        output.bytes
    };
    assert_eq!(connack(Version::V31, Some(9)), b"\x20\x02\0\0");
    assert_eq!(connack(Version::V311, Some(9)), b"\x20\x02\x01\0");
    assert_eq!(connack(Version::V5, None), b"\x20\x0E\x01\0\x0B\x21\0\x01\x27\0\0\0\x02\x22\0\x03");
    assert_eq!(connack(Version::V5, Some(9))[5..10], *b"\x11\0\0\0\x09");
}

#[test]
fn subscribe_has_at_most_one_identifier() {
    let Ok(Packet::Subscribe { filters, .. }) =
        decode(Version::V5, 0x82, b"\0\x01\x02\x0B\x07\0\x01a\x02\0\x01b\0")
    else {
        panic!("refused")
    };
    let options = Vec::from_iter(filters.iter().map(|(_, options)| (options.qos, options.id)));
    assert_eq!(options, [(2, NonZeroU32::new(7)), (0, NonZeroU32::new(7))]);
    for body in [&b"\0\x01\x04\x0B\x07\x0B\x08\0\x01a\0"[..], b"\0\x01\x02\x0B\0\0\x01a\0"] {
        assert_eq!(decode(Version::V5, 0x82, body).err(), Some(Reason::ProtocolError));
    }
}

#[test]
fn a_shared_subscription_cannot_have_no_local() {
    let refusal = |body: &[u8]| decode(Version::V5, 0x82, body).err();
    assert_eq!(refusal(b"\0\x01\0\0\x0A$share/g/t\x05"), Some(Reason::ProtocolError));
    assert_eq!(refusal(b"\0\x01\0\0\x01a\x05\0\x0A$share/g/t\x01"), None);
}

#[test]
fn qos_0_cannot_have_dup() {
    for header in [0x38, 0x39] {
        let refusals = VERSIONS.map(|version| decode(version, header, b"\0\x01a\0").err());
        assert_eq!(refusals, [None, Some(Reason::Malformed), Some(Reason::Malformed)]);
    }
}

#[test]
fn an_acknowledgement_of_mqtt_3_1_1_ends_with_its_packet_id() {
    for header in [0x40, 0x50, 0x62, 0x70] {
        assert!(decode(Version::V311, header, b"\0\x01").is_ok());
        let refusals = VERSIONS.map(|version| decode(version, header, b"\0\x01\0").err());
        assert_eq!(refusals, [None, Some(Reason::Malformed), None]);
    }
}

#[test]
fn nul_in_a_topic_or_filter_is_malformed() {
    for version in VERSIONS {
        let properties = &[0][..usize::from(version == Version::V5)];
        for (name, refusal) in [(b"\0\x03a-b", None), (b"\0\x03a\0b", Some(Reason::Malformed))] {
            let (name, id) = (&name[..], &[0, 1][..]);
            for (header, body) in [
                (0x32, [name, id, properties].concat()),
                (0x82, [id, properties, name, &[1]].concat()),
                (0xA2, [id, properties, name].concat()),
            ] {
                assert_eq!(decode(version, header, &body).err(), refusal, "{version:?} {header:#x}");
            }
        }
    }
}

#[test]
fn wrong_flags_are_malformed_and_a_wrong_type_is_a_protocol_error() {
    for version in [Version::V311, Version::V5] {
        for &(header, body) in PACKETS.iter().filter(|(header, _)| header >> 4 != 3) {
            for flipped in 1..16 {
                assert_eq!(decode(version, header ^ flipped, body).err(), Some(Reason::Malformed));
            }
        }
        assert_eq!(decode(version, 0xC0, b"\0").err(), Some(Reason::Malformed));
        for header in [0x10, 0x20, 0x90, 0xB0, 0xD0, 0xF0] {
            assert_eq!(decode(version, header, b"").err(), Some(Reason::ProtocolError));
        }
    }
}

#[test]
fn a_delivery_has_its_flags_and_each_identifier_once() {
    let ids = SubscriptionIds::from_iter([200, 1, 200, 1]);
    let subscription_ids = ids.as_slice();
    let envelope = Envelope { ack: Ack::Pubrec(9), retain: true, is_dup: true, age_sec: 0, subscription_ids };
    let message = Message { topic: "a".into(), payload: b"p".to_vec(), ..Message::default() };
    for (version, expected) in [
        (Version::V31, &b"\x3D\x06\0\x01a\0\x09p"[..]),
        (Version::V5, b"\x3D\x0C\0\x01a\0\x09\x05\x0B\x01\x0B\xC8\x01p"),
    ] {
        let mut output = Output::new(version);
        assert!(output.publish(&message, &envelope));
        assert_eq!(output.bytes, expected);
    }
}

#[test]
fn the_maximum_packet_size_counts_every_byte() {
    let envelope =
        Envelope { ack: Ack::Puback(1), retain: false, is_dup: false, age_sec: 0, subscription_ids: &[1] };
    // Around each step in the width of the remaining length.
    for body_bytes in [127, 128, 16_383, 16_384, 2_097_151, 2_097_152] {
        let message = Message { topic: "a".into(), payload: vec![0; body_bytes - 8], ..Message::default() };
        let expected = framed(0x32, &[&b"\0\x01a\0\x01\x02\x0B\x01"[..], &message.payload].concat());
        for limit in [expected.len() - 1, expected.len()] {
            let (_, login) = connect(b"\0\x04MQTT\x05\x02\0\0\0\0\0").unwrap();
            let mut output = Output::new(Version::V5);
            output.limit(&Connect { packet_bytes_max: limit.try_into().unwrap(), ..login });
            let fits = limit == expected.len();
            assert_eq!(output.publish(&message, &envelope), fits);
            assert!(if fits { output.bytes == expected } else { output.bytes.is_empty() }, "{body_bytes}");
        }
    }
}
