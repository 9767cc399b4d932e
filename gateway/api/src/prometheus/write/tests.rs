use std::sync::Arc;

use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, HeaderValue};
use bytes::Bytes;
use ingest::points::{Chunk, ChunkContext, Cursor, Decoder as _, SeriesCache};
use model::{Code, DatabaseId, DatabaseInfo, DatabaseOptions, Result, VgroupId};
use prost::Message;

use super::Declared::{self, Nothing, Version1, Version2};
use super::declared;
use super::decoder::WriteDecoder;
use super::symbols::Symbols;
use crate::prometheus::tests::mutations;
use crate::prometheus::wire::{Label, QueryResult, Sample, TimeSeries};

#[derive(Message)]
struct Request2 {
    #[prost(message, repeated, tag = "5")]
    series: Vec<Series2>,
    #[prost(string, repeated, tag = "4")]
    symbols: Vec<String>,
}

#[derive(Message)]
struct Series2 {
    #[prost(uint32, repeated, tag = "1")]
    references: Vec<u32>,
    #[prost(message, repeated, tag = "2")]
    samples: Vec<Sample>,
}

fn samples() -> Vec<Sample> {
    (0..4).map(|timestamp_ms| Sample { bits: 1.5_f64.to_bits(), timestamp_ms }).collect()
}

/// Three series. A `WriteRequest` has the encoding of a `QueryResult`.
fn request_1() -> Vec<u8> {
    let series = ["a", "b", "ä"].map(|job| TimeSeries {
        labels: [("__name__", "up"), ("job", job)]
            .map(|(name, value)| Label { name: name.into(), value: value.into() })
            .into(),
        samples: samples(),
    });
    QueryResult { series: series.into() }.encode_to_vec()
}

fn request_2(series: &[&[u32]]) -> Vec<u8> {
    let series =
        series.iter().map(|references| Series2 { references: references.to_vec(), samples: samples() });
    let symbols = ["", "__name__", "up", "job", "a", "ä"].map(String::from).into();
    Request2 { series: series.collect(), symbols }.encode_to_vec()
}

fn decoder(body: &[u8], version: Declared) -> Result<WriteDecoder> {
    let body = Bytes::copy_from_slice(body);
    let symbols =
        (version == Version2).then(|| Symbols::read(body.clone(), Box::new(|_| Ok(())))).transpose()?;
    symbols.as_ref().map(|symbols| symbols.check_series(1_000)).transpose()?;
    Ok(WriteDecoder { body, symbols })
}

/// The number of accepted points, and the number of rejected ones.
fn decode(body: &[u8], version: Declared, bytes_max: usize) -> Result<(usize, u64)> {
    let (options, vgroups) = (DatabaseOptions::default(), vec![VgroupId(2)]);
    let database = Arc::new(DatabaseInfo {
        id: DatabaseId(1),
        name: "d".into(),
        options,
        vgroups,
        create_time_ns: 0,
        splits: model::Splits::default(),
    });
    let (decoder, cache) = (decoder(body, version)?, Arc::new(SeriesCache::new(1 << 12)));
    let (mut cursor, mut counts) = (Some(Cursor::default()), (0, 0));
    while let Some(from) = cursor {
        let mut chunk = Chunk::new(ChunkContext {
            database: database.clone(),
            stable: Box::new(|_| None),
            cache: cache.clone(),
            schemas: Arc::default(),
            refused: Arc::default(),
            protocol: decoder.protocol(),
            table_name_key: None,
            retention_policy: None,
            now_ns: 0,
            bytes_max,
            retry: None,
        });
        cursor = decoder.read(from, &mut chunk)?;
        let rejections = chunk.take_rejections();
        counts = (counts.0 + chunk.row_count(), counts.1 + rejections.count());
        for (error, offset) in rejections.into_errors() {
            assert!(decoder.locate(error, offset).to_string().contains("in series {"));
        }
    }
    Ok(counts)
}

#[test]
fn fuzz_write_requests_decode_alike_in_chunks_of_any_size() {
    let request_2 = request_2(&[&[1, 2, 3, 4], &[3, 5, 1, 2], &[1, 2, 3, 0]]);
    for (request, version) in [(request_1(), Version1), (request_2, Version2)] {
        assert_eq!(decode(&request, version, 1).unwrap(), (12, 0));
        for body in mutations(request) {
            let [whole, split] =
                [usize::MAX, 1].map(|bytes| decode(&body, version, bytes).map_err(|error| error.code()));
            assert_eq!(whole, split, "{body:?}");
        }
    }
}

#[test]
fn invalid_references_cost_only_their_series() {
    for invalid in [&[][..], &[3, 4], &[1, 0], &[1, 2, 3], &[1, 2, 3, 6], &[1, 2, 3, 4, 3, 5], &[1, 2, 0, 4]]
    {
        assert_eq!(
            decode(&request_2(&[invalid, &[1, 2]]), Version2, usize::MAX).unwrap(),
            (4, 4),
            "{invalid:?}"
        );
    }
}

#[test]
fn references_may_be_unpacked_and_come_before_their_symbols() {
    let body = [&[0x2a, 6, 0x08, 1, 0x08, 2, 0x12, 0][..], &request_2(&[])].concat();
    assert_eq!(decode(&body, Version2, usize::MAX).unwrap(), (1, 0));
    assert_eq!(decoder(&body, Version2).unwrap().excerpt(0), r#"{__name__="up"}"#);
}

#[test]
fn requests_that_are_refused_whole() {
    let valid = request_2(&[&[1, 2]]);
    for (body, version, code) in [
        (&request_1()[..], Version2, Code::BadRequest),
        (&valid[..], Version1, Code::BadRequest),
        // Without the empty symbol.
        (&valid[2..], Version2, Code::BadRequest),
        (&request_2(&[&[1; 126]])[..], Version2, Code::RequestTooLarge),
    ] {
        assert_eq!(decode(body, version, usize::MAX).unwrap_err().code(), code);
    }
}

#[test]
fn the_content_type_chooses_the_message() {
    for (content_type, expected) in [
        ("application/x-protobuf", Some(Version1)),
        ("application/x-protobuf;proto=prometheus.WriteRequest", Some(Version1)),
        (r#"Application/X-Protobuf; a=b; Proto="io.prometheus.write.v2.Request""#, Some(Version2)),
        ("application/x-protobuf;proto=io.prometheus.write.v3.Request", None),
        ("application/json", None),
        ("text/plain; charset=utf-8", Some(Nothing)),
    ] {
        let headers = HeaderMap::from_iter([(CONTENT_TYPE, HeaderValue::from_static(content_type))]);
        assert_eq!(declared(&headers), expected, "{content_type}");
    }
}
