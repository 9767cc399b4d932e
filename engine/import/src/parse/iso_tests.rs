//! [`IsoParser`] reads a subset of what [`Calendar`] reads, with the same result.

use rand::prelude::*;
use text::time::IsoParser;

use super::calendar::{Calendar, DateOrder};
use super::local_time::WallTime;

#[test]
fn agrees_with_the_general_parser() {
    let (mut random, mut parser) = (StdRng::seed_from_u64(1), IsoParser::default());
    for valid in [
        "2026-01-25 08:00:00",
        "2024-02-29T00:00:00Z",
        "1969/12/31 23:59:59.123456789+05:30",
        "2026-01-25 00:00:00-08",
        "2026-01-25T00:00:00.5-0800",
    ] {
        assert!(parser.parse(valid.as_bytes()).is_some(), "{valid}");
        for _ in 0..5_000 {
            let mut text = valid.as_bytes().to_vec();
            for _ in 0..random.random_range(0..3) {
                text[random.random_range(0..valid.len())] =
                    *b"01234569-/:.,+ TZa".choose(&mut random).unwrap();
            }
            text.truncate(random.random_range(18..50));
            let text = String::from_utf8(text).unwrap();
            if let Some(time) = parser.parse(text.as_bytes()) {
                let general = Calendar::parse(&text).filter(|calendar| !calendar.needs_order());
                assert_eq!(
                    Some(WallTime::from(time)),
                    general.and_then(|calendar| calendar.read(DateOrder::Ymd)),
                    "{text}"
                );
            }
        }
    }
}
