use std::sync::Arc;

use model::{Code, DatabaseId, DatabaseInfo, DatabaseOptions, Result, VgroupId};
use prost::Message as _;
use query::schemaless::{Chunk, ChunkContext, Cursor, Decoder as _, SeriesCache};
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};

use super::matcher::selectors;
use super::wire::{Label, LabelMatcher, Query, QueryResult, ReadRequest, Sample, TimeSeries};
use super::write::WriteDecoder;

/// Three series of four samples. A `WriteRequest` has the encoding of a `QueryResult`.
fn write_request() -> Vec<u8> {
    let series = ["a", "b", "ä"].map(|job| TimeSeries {
        labels: [("__name__", "up"), ("job", job)]
            .map(|(name, value)| Label { name: name.into(), value: value.into() })
            .into(),
        samples: (0..4).map(|timestamp_ms| Sample { value: 1.5, timestamp_ms }).collect(),
    });
    QueryResult { series: series.into() }.encode_to_vec()
}

fn read_request(pattern: &str) -> Vec<u8> {
    let matchers = vec![LabelMatcher { operator: 2, name: "job".into(), value: pattern.into() }];
    let queries = vec![Query { start_ms: 1, end_inclusive_ms: 2, matchers }];
    ReadRequest { queries, accepted_response_types: vec![1, 0] }.encode_to_vec()
}

/// The number of accepted points, and the number of rejected ones.
fn decode(body: &[u8], bytes_max: usize) -> Result<(usize, u64)> {
    let (options, vgroups) = (DatabaseOptions::default(), vec![VgroupId(2)]);
    let database = Arc::new(DatabaseInfo {
        id: DatabaseId(1),
        name: "d".into(),
        options,
        vgroups,
        create_time_ns: 0,
        splits: model::Splits::default(),
    });
    let (decoder, cache) = (WriteDecoder(body.to_vec().into()), Arc::new(SeriesCache::new(1 << 12)));
    let (mut cursor, mut counts) = (Some(Cursor::default()), (0, 0));
    while let Some(from) = cursor {
        let mut chunk = Chunk::new(ChunkContext {
            database: database.clone(),
            stable: Box::new(|_| None),
            cache: cache.clone(),
            protocol: decoder.protocol(),
            table_name_key: None,
            now_ns: 0,
            bytes_max,
            retry: None,
        });
        cursor = decoder.read(from, &mut chunk)?;
        let rejections = chunk.take_rejections();
        counts = (counts.0 + chunk.accepted_points().len(), counts.1 + rejections.count());
        for (error, offset) in rejections.into_errors() {
            assert!(decoder.locate(error, offset).to_string().contains("in series {"));
        }
    }
    Ok(counts)
}

fn mutations(seed: Vec<u8>) -> impl Iterator<Item = Vec<u8>> {
    let mut rng = StdRng::seed_from_u64(1);
    (0..std::env::var("FUZZ_CASES").map_or(2_000, |cases| cases.parse().unwrap())).map(move |_| {
        let mut bytes = seed.clone();
        for _ in 0..rng.random_range(1..4) {
            let at = rng.random_range(0..bytes.len());
            match rng.random_range(0..8) {
                0 => bytes.truncate(at + 1),
                1 => bytes.insert(at, rng.random()),
                _ => bytes[at] ^= 1 << rng.random_range(0..8),
            }
        }
        bytes
    })
}

#[test]
fn fuzz_write_requests_decode_alike_in_chunks_of_any_size() {
    assert_eq!(decode(&write_request(), 1).unwrap(), (12, 0));
    for body in mutations(write_request()) {
        let [whole, split] = [usize::MAX, 1].map(|bytes| decode(&body, bytes).map_err(|error| error.code()));
        assert_eq!(whole, split, "{body:?}");
    }
}

#[test]
fn fuzz_read_requests() {
    for body in mutations(read_request(r"(a|\d)[\w-]*\Qä.\E\b")) {
        assert_ne!(selectors(&body).err().map(|error| error.code()), Some(Code::Internal), "{body:?}");
    }
}

#[test]
fn regular_expressions_are_anchored_re2() {
    for (pattern, matching, other) in [
        ("a|b", "b", "ab"),
        ("", "", "a"),
        (".+", "a\nb", ""),
        (r"[\w-]+", "a-1", "ä"),
        (r"\d\\d", r"1\d", r"٣\d"),
        (r"\Qa.b\E\<", "a.b<", "axb<"),
        ("(?i)a", "A", "a\n"),
    ] {
        let matcher = &selectors(&read_request(pattern)).unwrap()[0].matchers[0];
        assert!(matcher.matches(matching) && !matcher.matches(other), "{pattern}");
    }
}
