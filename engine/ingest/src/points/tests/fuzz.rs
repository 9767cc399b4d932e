use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::*;

/// The codes may differ: a new field with two types has its own only within a chunk.
fn places(written: &Written) -> Vec<(u32, u32)> {
    written.refusals().into_iter().map(|(_, line, column)| (line, column)).collect()
}

/// One chunk reuses series and keys from point to point. Chunks of one point cannot, and must give the same result.
fn fuzz(protocol: Protocol, seed: &str) {
    assert_eq!(write_as(protocol, seed.as_bytes(), 1).unwrap().rows().len(), 3);
    let mut rng = StdRng::seed_from_u64(1);
    let special = b"\\\\\",= \t\n\r#-.09eiuLBG[]{}:\xff\xc3\0";
    for _ in 0..std::env::var("FUZZ_CASES").map_or(2_000, |cases| cases.parse().unwrap()) {
        let mut text = seed.as_bytes().to_vec();
        for _ in 0..rng.random_range(1..4) {
            let (at, byte) = (rng.random_range(0..text.len()), special[rng.random_range(0..special.len())]);
            match rng.random_range(0..10) {
                0 => text.truncate(at + 1),
                1..5 => text.insert(at, byte),
                _ => text[at] = byte,
            }
        }
        let shown = text.escape_ascii();
        match [usize::MAX, 1].map(|bytes_max| write_as(protocol, &text, bytes_max)) {
            [Ok(whole), Ok(split)] => {
                assert_eq!(whole.points, split.points, "{shown}");
                assert_eq!(places(&whole), places(&split), "{shown}");
                assert!(whole.rows().len() <= split.rows().len(), "{shown}");
            }
            failed => assert_eq!(
                failed.map(|result| result.err().map(|error| error.code())),
                [Some(Code::InvalidJson); 2],
                "{shown}"
            ),
        }
    }
}

#[test]
fn fuzz_line_protocol() {
    let seed = r#"m,a=1\,b\=2,p=ä\ x v=-1.5e3,n=7i,s="a\"b" 1
m,a=1\,b\=2,p=ä\ x v=2,n=8i,o=t,w=L"ö" -2
n,p=C:\\ b=B"\x0a",g=G"POINT(1 2)",u=255u8"#;
    fuzz(LINE, seed);
}

#[test]
fn fuzz_telnet() {
    fuzz(Protocol::Telnet, "put a.b 1612137601 1.5 t=ä u=2\na.b 1612137601777 2 t=ä u=2\nc 0 L\"x y\" t=1");
}

#[test]
fn fuzz_json() {
    let seed = r#"[{"metric":"m","timestamp":1612137601,"value":1.5,"tags":{"a":"ä","b":2}},
{"metric":"m","timestamp":{"value":5,"type":"ms"},"value":2,"tags":{"a":"ä","b":2}},
{"metric":"n","timestamp":0,"value":{"value":-7,"type":"i8"},"tags":{"a":{"value":"\\x0a","type":"varbinary"}}}]"#;
    fuzz(Protocol::Json, seed);
}
