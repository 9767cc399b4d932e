//! Batches as producers write them, and damaged ones.

use std::io::Write as _;

use model::varint;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::decompress::XERIAL_MAGIC;
use super::*;
use crate::codec::Writer;

const BASE_MS: i64 = 1_700_000_000_000;
const ATTRIBUTES_AT: usize = 21;
const LAST_OFFSET_DELTA_AT: usize = 23;
const SEQUENCE_AT: usize = 53;
const COUNT_AT: usize = 57;

type Compress = fn(&[u8]) -> Vec<u8>;

/// The attribute bits of each codec, and each way to write it.
const CODECS: [(i16, Compress); 6] = [
    (0, <[u8]>::to_vec),
    (1, |data| {
        let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        encoder.write_all(data).unwrap();
        encoder.finish().unwrap()
    }),
    (2, raw_snappy),
    (2, |data| {
        let mut out = Writer::default();
        out.raw(XERIAL_MAGIC).i32(1).i32(1);
        for block in data.chunks(data.len() / 3 + 1) {
            out.bytes(&raw_snappy(block));
        }
        out.buffer
    }),
    (3, |data| {
        let mut encoder = lz4_flex::frame::FrameEncoder::new(Vec::new());
        encoder.write_all(data).unwrap();
        encoder.finish().unwrap()
    }),
    (4, |data| zstd::encode_all(data, 1).unwrap()),
];

fn raw_snappy(data: &[u8]) -> Vec<u8> {
    snap::raw::Encoder::new().compress_vec(data).unwrap()
}

fn put_varint(out: &mut Vec<u8>, value: i64) {
    varint::put(varint::zigzag(value), out);
}

fn put_bytes(out: &mut Vec<u8>, bytes: Option<&[u8]>) {
    put_varint(out, bytes.map_or(-1, |bytes| i64::try_from(bytes.len()).unwrap()));
    out.extend(bytes.unwrap_or_default());
}

fn record(
    delta_ms: i64,
    key: Option<&[u8]>,
    value: Option<&[u8]>,
    headers: &[(&str, Option<&str>)],
) -> Vec<u8> {
    let (mut fields, mut out) = (vec![0], Vec::new());
    put_varint(&mut fields, delta_ms);
    put_varint(&mut fields, 0);
    put_bytes(&mut fields, key);
    put_bytes(&mut fields, value);
    put_varint(&mut fields, i64::try_from(headers.len()).unwrap());
    for (name, value) in headers {
        put_bytes(&mut fields, Some(name.as_bytes()));
        put_bytes(&mut fields, value.map(str::as_bytes));
    }
    put_bytes(&mut out, Some(&fields));
    out
}

fn two_records() -> Vec<u8> {
    let first = record(-5, Some(b"k"), Some(br#"{"v":1}"#), &[("site", Some("north")), ("none", None)]);
    [first, record(1 << 40, None, None, &[])].concat()
}

/// A batch of producer 7, from sequence 10.
fn batch(attributes: i16, count: i32, data: &[u8]) -> Vec<u8> {
    let mut out = Writer::default();
    out.i64(0).i32(0).i32(-1).i8(MAGIC).i32(0).i16(attributes).i32(count - 1).i64(BASE_MS).i64(BASE_MS);
    out.i64(7).i16(0).i32(10).i32(count).raw(data);
    sealed(out.buffer)
}

/// Sets the length and the checksum.
fn sealed(mut batch: Vec<u8>) -> Vec<u8> {
    let (length, crc) = (u32::try_from(batch.len() - 12).unwrap(), crc32c::crc32c(&batch[CRC_START..]));
    batch[8..12].copy_from_slice(&length.to_be_bytes());
    batch[CRC_START - 4..CRC_START].copy_from_slice(&crc.to_be_bytes());
    batch
}

fn patched(at: usize, bytes: &[u8]) -> Vec<u8> {
    let mut batch = batch(0, 2, &two_records());
    batch[at..at + bytes.len()].copy_from_slice(bytes);
    sealed(batch)
}

/// A valid batch for each codec.
pub(crate) fn sample_batches() -> Vec<Vec<u8>> {
    CODECS.iter().map(|(bits, compress)| batch(*bits, 2, &compress(&two_records()))).collect()
}

fn read(batch: &[u8], bytes_max: usize) -> Result<Option<Records>, ErrorCode> {
    let batch = Batch::parse(&Bytes::copy_from_slice(batch));
    batch.and_then(|batch| batch.records(bytes_max)).map_err(|refusal| refusal.code)
}

#[test]
fn every_codec_gives_the_keys_values_headers_and_times() {
    let message = |key: Option<&'static [u8]>, payload: &'static [u8], delta_ms: i64| {
        let record = KafkaRecord { key, partition: 0, offset: -1, timestamp_ms: Some(BASE_MS + delta_ms) };
        Message { topic: "t", payload, record: Some(record) }
    };
    for batch in sample_batches() {
        let messages = read(&batch, 1_000).unwrap().unwrap().messages("t").unwrap();
        let expected = [message(Some(b"k"), br#"{"v":1}"#, -5), message(None, b"", 1 << 40)];
        assert_eq!(Vec::from_iter(messages.iter()), expected);
        assert_eq!(Vec::from_iter(messages.headers(0)), [("site", b"north".as_slice())]);
    }
}

#[test]
fn output_is_limited_exactly_for_every_codec() {
    let data = record(0, None, Some(&vec![0; 300_000]), &[]);
    for (bits, compress) in CODECS {
        let batch = batch(bits, 1, &compress(&data));
        assert_eq!(read(&batch, data.len()).unwrap().unwrap().bytes(), data.len());
        assert!(read(&batch, data.len() - 1).unwrap().is_none());
        assert!(read(&batch, 1_000).unwrap().is_none());
    }
    // Five bytes of snappy that claim 4 GiB.
    assert!(read(&batch(2, 1, b"\xff\xff\xff\xff\x0f"), 1 << 20).unwrap().is_none());
}

#[test]
fn each_fault_has_kafkas_error() {
    let whole = batch(0, 2, &two_records());
    let mut flipped = whole.clone();
    *flipped.last_mut().unwrap() ^= 1;
    let mut many_headers = vec![0, 0, 0, 1, 1];
    put_varint(&mut many_headers, i64::MAX);
    let mut huge = Vec::new();
    put_bytes(&mut huge, Some(&many_headers));
    let cases = [
        (flipped, ErrorCode::CorruptMessage),
        (patched(ATTRIBUTES_AT, &[0, 5]), ErrorCode::UnsupportedCompressionType),
        (patched(ATTRIBUTES_AT, &[0, 0x10]), ErrorCode::TransactionalIdAuthorizationFailed),
    ];
    let invalid = [
        whole.repeat(2),
        patched(16, &[1]),
        patched(ATTRIBUTES_AT, &[0, 0x20]),
        patched(ATTRIBUTES_AT, &[0, 1]),
        patched(LAST_OFFSET_DELTA_AT, &[1]),
        patched(SEQUENCE_AT, &[0xff]),
        patched(COUNT_AT, &[0x80, 0, 0, 0]),
        batch(0, 0, &[]),
        batch(0, 1, &two_records()),
        batch(0, i32::MAX, &two_records()),
        batch(0, 1, &huge),
        batch(0, 1, &[0xff; 20]),
    ];
    let invalid = invalid.map(|batch| (batch, ErrorCode::InvalidRecord));
    for (index, (batch, code)) in cases.into_iter().chain(invalid).enumerate() {
        assert_eq!(read(&batch, 1_000).unwrap_err(), code, "{index}");
    }
}

#[test]
fn a_truncated_batch_never_gives_fewer_records() {
    for batch in sample_batches() {
        let fingerprint = read(&batch, 1_000).unwrap().unwrap().fingerprint;
        for end in 0..batch.len() {
            assert_eq!(read(&batch[..end], 1_000).unwrap_err(), ErrorCode::InvalidRecord);
            // LZ4 does not miss the mark that ends a frame.
            if end >= CRC_START
                && let Ok(Some(records)) = read(&sealed(batch[..end].to_vec()), 1_000)
            {
                assert_eq!(records.fingerprint, fingerprint, "{end}");
            }
        }
    }
}

#[test]
fn a_mutated_batch_is_refused_or_is_whole_and_within_the_limit() {
    let (samples, mut random, mut accepted) = (sample_batches(), StdRng::seed_from_u64(1), 0);
    for _ in 0..3_000 {
        let mut batch = samples[random.random_range(0..samples.len())].clone();
        for _ in 0..random.random_range(1..4) {
            let at = random.random_range(CRC_START..batch.len());
            batch[at] = [0, 0x7f, 0x80, 0xff, random.random()][random.random_range(0..5_usize)];
        }
        if let Ok(Some(records)) = read(&sealed(batch), 100) {
            assert!(records.bytes() <= 100);
            assert_eq!(records.messages("t").unwrap().len(), records.count);
            accepted += 1;
        }
    }
    assert!(accepted > 100, "{accepted}");
}

#[test]
fn the_fingerprint_covers_the_content_but_not_the_time() {
    let of = |delta_ms, key: &[u8], value: &[u8]| {
        read(&batch(0, 1, &record(delta_ms, Some(key), Some(value), &[])), 100).unwrap().unwrap().fingerprint
    };
    assert_eq!(of(0, b"a", b"b"), of(900, b"a", b"b"));
    assert_ne!(of(0, b"a", b"b"), of(0, b"a", b"c"));
    assert_ne!(of(0, b"a", b"b"), of(0, b"ab", b""));
}

#[test]
fn sequence_numbers_wrap_to_zero() {
    let batch = Batch::parse(&patched(SEQUENCE_AT, &i32::MAX.to_be_bytes()).into()).unwrap();
    assert_eq!(batch.sequence, Some(Sequence { producer: 7, epoch: 0, first: i32::MAX, next: 1 }));
}
