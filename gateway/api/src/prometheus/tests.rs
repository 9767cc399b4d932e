use std::sync::Arc;

use model::{Code, DataType, StableInfo, TableSchema, TableUid};
use prost::Message as _;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::matcher::selectors;
use super::metric::Metric;
use super::wire::{LabelMatcher, Query, ReadRequest};

fn read_request(operator: i32, label: &str, value: &str) -> Vec<u8> {
    let matchers = vec![LabelMatcher { operator, name: label.into(), value: value.into() }];
    let queries = vec![Query { start_ms: 1, end_inclusive_ms: 2, matchers }];
    ReadRequest { queries, accepted_response_types: vec![1, 0] }.encode_to_vec()
}

pub(super) fn mutations(seed: Vec<u8>) -> impl Iterator<Item = Vec<u8>> {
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
fn fuzz_read_requests() {
    for body in mutations(read_request(2, "job", r"(?i:a|\d{2})[^\w-[:upper:]]*\Qä.\E\b\x{41}\101")) {
        let matched = selectors(&body, &mut |_| Ok(())).and_then(|selectors| {
            let mut matchers = selectors.iter().flat_map(|selector| &selector.matchers);
            matchers.try_for_each(|matcher| matcher.matches("Aä.AA", &|| false).map(drop))
        });
        assert_ne!(matched.err().map(|error| error.code()), Some(Code::Internal), "{body:?}");
    }
}

#[test]
fn a_folded_table_has_the_name_that_is_asked_for_and_distinct_labels() {
    let columns = vec![("_ts".into(), DataType::Timestamp), ("_value".into(), DataType::Double)];
    let tags = ["_ts::tag", "_rp", "_rp::tag"].map(|name| (name.into(), DataType::NChar(1)));
    let schema = Arc::new(TableSchema::new(columns, tags.into()));
    let stable = Arc::new(StableInfo {
        uid: TableUid(1),
        name: "a_b".into(),
        schema,
        create_time_ns: 0,
        comment: None,
    });
    for (operator, value, name) in [(0, "a.b", "a.b"), (0, "a_b", "a_b"), (2, "a.b", "a_b")] {
        let selectors = selectors(&read_request(operator, "__name__", value), &mut |_| Ok(())).unwrap();
        let metric = Metric::select(&stable, &selectors[0], &|| false).unwrap().unwrap();
        let labels = metric.series(|_| "x", &|| false).unwrap().unwrap();
        let labels: Vec<_> = labels.iter().map(|label| (&*label.name, &*label.value)).collect();
        assert_eq!(labels, [("_ts", "x"), ("_rp", "x"), ("_rp::tag", "x"), ("__name__", name)]);
    }
}
