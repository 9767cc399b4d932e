use model::Code;
use prost::Message as _;
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};

use super::matcher::selectors;
use super::wire::{LabelMatcher, Query, ReadRequest};

fn read_request(pattern: &str) -> Vec<u8> {
    let matchers = vec![LabelMatcher { operator: 2, name: "job".into(), value: pattern.into() }];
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
    for body in mutations(read_request(r"(?i:a|\d{2})[^\w-[:upper:]]*\Qä.\E\b\x{41}\101")) {
        let matched = selectors(&body, &mut |_| Ok(())).and_then(|selectors| {
            let mut matchers = selectors.iter().flat_map(|selector| &selector.matchers);
            matchers.try_for_each(|matcher| matcher.matches("Aä.AA", &|| false).map(drop))
        });
        assert_ne!(matched.err().map(|error| error.code()), Some(Code::Internal), "{body:?}");
    }
}
