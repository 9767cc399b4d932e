//! Mutates valid requests of every kind and version, and checks that no decoder panics.
//!
//! `FUZZ_CASES` sets the number of cases, and `FUZZ_SEED` the seed of the first.

use std::panic::{AssertUnwindSafe, catch_unwind};

use bytes::Bytes;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};

use crate::api::Api;
use crate::codec::{Decoded, Writer};
use crate::connection::{self, Header};
use crate::{admin, fetch, groups, metadata, produce, unsupported};

/// In a record batch, where the length and the checksum are. Each covers the bytes after it.
const LENGTH_AT: usize = 8;
const CRC_AT: usize = 17;
/// Counts and lengths that are absurd as integers or as varints.
const EXTREMES: [&[u8]; 8] = [
    b"\x7f\xff\xff\xff",
    b"\x80\0\0\0",
    b"\xff\xff\xff\xff",
    b"\0\0\0\0",
    b"\0\x01\x86\x9f",
    b"\x7f\xff",
    b"\xfe\xff\xff\xff\x0f",
    b"\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01",
];

#[test]
fn no_request_makes_a_decoder_panic() {
    let setting = |name, default: u64| std::env::var(name).map_or(default, |text| text.parse().unwrap());
    let (first, cases) = (setting("FUZZ_SEED", 0), setting("FUZZ_CASES", 5_000));
    let (batches, mut refused) = (produce::sample_batches(), 0);
    for seed in first..first + cases {
        let outcome = catch_unwind(AssertUnwindSafe(|| run(seed, &batches)));
        refused += u64::from(outcome.unwrap_or_else(|_| panic!("FUZZ_SEED={seed} FUZZ_CASES=1")).is_err());
    }
    assert!(cases < 100 || (cases / 10..cases * 9 / 10).contains(&refused), "refused {refused} of {cases}");
}

fn run(seed: u64, batches: &[Vec<u8>]) -> Decoded<()> {
    let rng = &mut StdRng::seed_from_u64(seed);
    // Record batches have most of the decoding.
    let api = if rng.random_bool(0.4) { Api::Produce } else { *Api::ALL.choose(rng).unwrap() };
    let version = rng.random_range(0..=*api.versions().end());
    let mut batch = batches.choose(rng).unwrap().clone();
    let request = |rng: &mut StdRng, batch: &[u8]| {
        let mut out = Writer::default();
        out.i16(api as i16).i16(version).i32(1).string("client");
        out.is_flexible = api.is_flexible(version);
        out.tags();
        generate(layout(api, version).as_bytes(), rng, batch, &mut out);
        out.buffer
    };
    let mut frame = request(rng, &batch);
    assert_eq!(decode(frame.clone()), Ok(()), "{api:?} {version}");
    if api == Api::Produce && rng.random_bool(0.8) {
        mutate(&mut batch, rng);
        seal(&mut batch);
        frame = request(rng, &batch);
    } else {
        mutate(&mut frame, rng);
    }
    decode(frame)
}

fn decode(frame: Vec<u8>) -> Decoded<()> {
    let header = Header::decode(&Bytes::from(frame))?;
    let Some(api) = header.supported() else {
        return unsupported::refuse(header.api, header.version, &header.body, &mut header.response())
            .map(drop);
    };
    let decoder: fn(Api, i16, &[u8]) -> Decoded<()> = match api {
        Api::Produce | Api::InitProducerId => produce::decode,
        Api::Fetch | Api::ListOffsets => fetch::decode,
        Api::Metadata | Api::FindCoordinator => metadata::decode,
        Api::CreateTopics | Api::DeleteTopics | Api::DescribeConfigs => admin::decode,
        Api::SaslHandshake | Api::SaslAuthenticate => connection::decode_login,
        Api::Versions | Api::ConsumerGroupHeartbeat => return Ok(()),
        _ => groups::decode,
    };
    decoder(api, header.version, &header.body)
}

/// The fields of a request: integers of 1, 2, 4 and 8 bytes, `s` a string, `n` a nullable one, `b` bytes, `r` a record
/// batch, `t` the tagged fields of a flexible version, and arrays in brackets.
fn layout(api: Api, version: i16) -> String {
    let between = |first, last, fields| if (first..=last).contains(&version) { fields } else { "" };
    let since = |first, fields| between(first, i16::MAX, fields);
    let parts: Vec<&str> = match api {
        Api::Produce => vec![since(3, "n"), "24[s[4r]]"],
        Api::Fetch => [
            ["444", since(3, "4"), since(4, "1"), since(7, "44"), "[s[4", since(9, "4")],
            ["8", since(5, "8"), "4", "]]", since(7, "[s[4]]"), since(11, "s")],
        ]
        .concat(),
        Api::ListOffsets => vec!["4", since(2, "1"), "[s[4", since(4, "4"), "8", between(0, 0, "4"), "t]t]t"],
        Api::Metadata => vec!["[s]", since(4, "1"), since(8, "11")],
        Api::OffsetCommit => [
            ["s", since(1, "4s"), since(7, "n"), between(2, 4, "8")],
            ["[s[48", since(6, "4"), between(1, 1, "8"), "n]]"],
        ]
        .concat(),
        Api::OffsetFetch | Api::OffsetDelete => vec!["s[s[4]]"],
        Api::FindCoordinator => vec!["s", since(1, "1")],
        Api::JoinGroup => vec!["s4", since(1, "4"), "s", since(5, "n"), "s[sb]"],
        Api::Heartbeat => vec!["s4s", since(3, "n")],
        Api::LeaveGroup => vec!["s", between(0, 2, "s"), since(3, "[sn]")],
        Api::SyncGroup => vec!["s4s", since(3, "n"), "[sb]"],
        Api::DescribeGroups => vec!["[s]", since(3, "1")],
        Api::ListGroups => vec![since(4, "[s]"), "t"],
        Api::Versions | Api::ConsumerGroupHeartbeat => vec![],
        Api::SaslHandshake => vec!["s"],
        Api::CreateTopics => vec!["[s42[4[4]][sn]]4", since(1, "1")],
        Api::DeleteTopics => vec!["[s]4"],
        Api::InitProducerId => vec!["n4", since(3, "82"), "t"],
        Api::DescribeConfigs => vec!["[1s[s]]", since(1, "1")],
        Api::SaslAuthenticate => vec!["b"],
        Api::DeleteGroups => vec!["[s]"],
    };
    parts.concat()
}

/// Writes random values for `fields` up to the bracket that closes them, and returns what follows that.
fn generate<'a>(mut fields: &'a [u8], rng: &mut StdRng, batch: &[u8], out: &mut Writer) -> &'a [u8] {
    while let Some(&field) = fields.split_off_first() {
        let text = *["", "topic", "é", "\0root\0taosdata"].choose(rng).unwrap();
        let number = *[-1, 0, 1, i8::MAX].choose(rng).unwrap();
        match field {
            b'1' => out.i8(number),
            b'2' => out.i16(number.into()),
            b'4' => out.i32(number.into()),
            b'8' => out.i64(number.into()),
            b's' => out.string(text),
            b'n' => out.nullable_string(rng.random_bool(0.5).then_some(text)),
            b'b' if rng.random_bool(0.5) => out.bytes(text.as_bytes()),
            // A consumer's subscription or assignment.
            b'b' => out.bytes(b"\0\0\0\0\0\x01\0\x01t\0\0\0\x01\0\0\0\0\xff\xff\xff\xff"),
            b'r' => out.bytes(batch),
            b't' if out.is_flexible && rng.random_bool(0.5) => out.raw(b"\x01\x07\x02ab"),
            b't' => out.tags(),
            b'[' => {
                let element = fields;
                out.array(0..rng.random_range(1..=2), |out, _| fields = generate(element, rng, batch, out))
            }
            _ => break,
        };
    }
    fields
}

fn mutate(bytes: &mut Vec<u8>, rng: &mut StdRng) {
    for _ in 0..rng.random_range(1..=3) {
        let at = rng.random_range(0..=bytes.len());
        let (removed, inserted) = match rng.random_range(0..8) {
            0 => (bytes.len(), Vec::new()),
            1 => (rng.random_range(1..8), Vec::new()),
            2 => (0, bytes.iter().skip(rng.random_range(0..=at)).take(16).copied().collect()),
            3 | 4 => EXTREMES.choose(rng).map(|extreme| (extreme.len(), extreme.to_vec())).unwrap(),
            _ => (1, vec![rng.random::<u8>()]),
        };
        let end = bytes.len().min(at + removed);
        bytes.splice(at..end, inserted);
    }
}

/// Corrects the length and the checksum of a batch, so that its records are read.
fn seal(batch: &mut [u8]) {
    if batch.len() >= CRC_AT + 4 {
        let (length, crc) =
            (u32::try_from(batch.len() - LENGTH_AT - 4).unwrap(), crc32c::crc32c(&batch[CRC_AT + 4..]));
        batch[LENGTH_AT..LENGTH_AT + 4].copy_from_slice(&length.to_be_bytes());
        batch[CRC_AT..CRC_AT + 4].copy_from_slice(&crc.to_be_bytes());
    }
}
