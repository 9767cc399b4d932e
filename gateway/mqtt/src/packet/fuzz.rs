//! Feeds mutated packets to the decoder. `FUZZ_CASES` sets the number of cases, and `FUZZ_SEED` the first seed.

use mqtt_protocol_core::mqtt::packet::{v3_1_1 as v3, v5_0 as v5};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};

use super::*;

pub const VERSIONS: [Version; 3] = [Version::V31, Version::V311, Version::V5];

const CONNECTS: &[(u8, &[u8])] = &[
    (0x10, b"\0\x06MQIsdp\x03\xCE\0\x0A\0\x01c\0\x01w\0\x01p\0\x01u\0\x01s"),
    (0x10, b"\0\x06MQIsdp\x83\xC0\0\x0A\0\x01c"),
    (0x10, b"\0\x04MQTT\x84\xCE\0\x0A\0\x01c\0\x01w\0\x01p\0\x01u\0\x01s"),
    (0x10, b"\0\x04MQTT\x05\xCE\0\x0A\x14\x11\0\0\0\x01\x21\0\x02\x27\0\0\x01\0\x22\0\x01\x17\x01\x19\x01\0\x01c\
             \x07\x18\0\0\0\x01\x01\x01\0\x01w\0\x01p\0\x01u\0\x01s"),
    (0x10, b"\0\x04MQTT\x05\x02\0\x0A\x08\x15\0\x01m\x16\0\x01d\0\0"),
];

/// The first byte and the body of packets that are valid in some version, with every property that a client may send.
pub const PACKETS: &[(u8, &[u8])] = &[
    (0x32, b"\0\x03a/b\0\x01\x1D\x01\x01\x02\0\0\0\x09\x03\0\x01t\x08\0\x01r\x09\0\x01c\x23\0\x01\x26\0\x01k\0\x01vpay"),
    (0x35, b"\0\0\0\x02\x03\x23\0\x01"),
    (0x34, b"\0\x01a\0\x02\0pay"),
    (0x33, b"\0\x06$SYS/a\0\x03\0pay"),
    (0x30, b"\0\x01a\x02\x0B\x01"),
    (0x40, b"\0\x01"),
    (0x40, b"\0\x01\x80\x04\x1F\0\x01r"),
    (0x50, b"\0\x02"),
    (0x50, b"\0\x02\x80\x04\x1F\0\x01r"),
    (0x62, b"\0\x02"),
    (0x62, b"\0\x02\x92\0"),
    (0x70, b"\0\x02"),
    (0x70, b"\0\x02\x92\0"),
    (0x82, b"\0\x01\0\x03a/#\x01\0\x01+\x02"),
    (0x82, b"\0\x01\x03\x0B\x81\x01\0\x0A$share/g/t\x29"),
    (0xA2, b"\0\x01\0\0\x01a"),
    (0xC0, b""),
    (0xE0, b"\x04\x05\x11\0\0\0\x01"),
];

/// Runs `case` with one generator for each seed. A failure prints its seed.
pub fn for_each_seed(default_cases: u64, mut case: impl FnMut(&mut StdRng)) {
    struct Seed(u64);
    impl Drop for Seed {
        fn drop(&mut self) {
            if std::thread::panicking() {
                eprintln!("replay with FUZZ_SEED={} FUZZ_CASES=1", self.0);
            }
        }
    }
    let number = |name, default| std::env::var(name).map_or(default, |text| text.parse::<u64>().unwrap());
    let first = number("FUZZ_SEED", 0);
    for seed in (first..first + number("FUZZ_CASES", default_cases)).map(Seed) {
        case(&mut StdRng::seed_from_u64(seed.0));
    }
}

/// A whole packet.
pub fn framed(header: u8, body: &[u8]) -> Vec<u8> {
    let length =
        mqtt_protocol_core::mqtt::packet::VariableByteInteger::from_u32(body.len().try_into().unwrap());
    [&[header], length.unwrap().as_bytes(), body].concat()
}

/// One of `samples` after up to `changes_max` changes. Its length is always right.
pub fn mutated(random: &mut StdRng, samples: &[(u8, &[u8])], changes_max: usize) -> Vec<u8> {
    let &(mut header, body) = samples.choose(random).unwrap();
    let mut body = body.to_vec();
    for _ in 0..random.random_range(0..=changes_max) {
        let at = random.random_range(0..=body.len());
        let byte = [0, 0x80, 0xFF, random.random_range(0..0x2B), random.random()][random.random_range(0..5)];
        match random.random_range(0..8) {
            0 => header = random.random(),
            1 => body.truncate(at),
            2 => body.insert(at, byte),
            3 if at < body.len() => _ = body.remove(at),
            _ => body.get_mut(at).into_iter().for_each(|old| *old = byte),
        }
    }
    framed(header, &body)
}

#[test]
fn the_version_of_a_connect_is_known_early_and_never_changes() {
    for_each_seed(10_000, |random| {
        let input = mutated(random, CONNECTS, 3);
        let version = connect_version(&input);
        let early = connect_version(&input[..random.random_range(0..input.len())]);
        assert!(version != Ok(None) && (early == Ok(None) || early == version), "{input:x?}");
        let Ok(Some(version)) = version else { return };
        if let Ok(connect) = Frame::first(&input, 1_000).unwrap().unwrap().connect(version) {
            assert!(connect.receive_maximum > 0 && connect.packet_bytes_max > 0, "{input:x?}");
            assert!(connect.will.is_none_or(|will| will.message.qos <= 2), "{input:x?}");
        }
    });
}

#[test]
fn an_accepted_message_is_forwarded_unchanged() {
    for_each_seed(20_000, |random| {
        let (input, version) = (mutated(random, PACKETS, 3), *VERSIONS.choose(random).unwrap());
        let decode =
            |bytes: &[u8]| Frame::first(bytes, 1_000).unwrap().unwrap().packet(version, &Message::default());
        assert!(Frame::first(&input[..input.len() - 1], 1_000).unwrap().is_none());
        let Ok(Packet::Publish(Publish { ack, message, .. })) = decode(&input) else { return };

        let mut output = Output::new(version);
        let subscription_ids = &[1, 1 << random.random_range(0..28)];
        let envelope = Envelope { ack, retain: message.retain, is_dup: false, age_sec: 0, subscription_ids };
        assert!(output.publish(&message, &envelope));
        let Ok(Packet::Publish(copy)) = decode(&output.bytes) else { panic!("{input:x?}") };
        assert_eq!((copy.ack, &copy.message), (ack, &message));

        // The library reads the same from both.
        for packet in [&input, &output.bytes] {
            let (flags, body) = (packet[0] & 15, Frame::first(packet, 1_000).unwrap().unwrap().body);
            let (topic, payload) = if version == Version::V5 {
                let publish = v5::Publish::parse(flags, body.into()).unwrap().0;
                (publish.topic_name().to_owned(), publish.payload().as_slice().to_vec())
            } else {
                let publish = v3::Publish::parse(flags, body.into()).unwrap().0;
                (publish.topic_name().to_owned(), publish.payload().as_slice().to_vec())
            };
            assert_eq!((&topic, &payload), (&message.topic, &message.payload));
        }
    });
}
