//! The limit on nesting.

use sql::parser::{parse, parse_expr};

/// What the server gives its threads. An unoptimized parser needs more than half of it.
const STACK_BYTES: usize = 8 << 20;

#[test]
fn depth_is_bounded() {
    std::thread::Builder::new().stack_size(STACK_BYTES).spawn(parse_deep_texts).unwrap().join().unwrap();
}

fn parse_deep_texts() {
    let deep = 100_000;
    for sql in [
        "(".repeat(deep),
        format!("{}1{}", "(".repeat(deep), ")".repeat(deep)),
        format!("{}1", "-".repeat(deep).replace("--", "- ")),
        format!("{}1", "NOT ".repeat(deep)),
        format!("1{}", " + 1".repeat(deep)),
        format!("{}1{}", "abs(".repeat(deep), ")".repeat(deep)),
        "CASE WHEN ".repeat(deep),
    ] {
        let error = parse_expr(&sql).unwrap_err();
        assert!(error.message().contains("levels deep"), "{error}");
    }
    for sql in [
        format!("SELECT * FROM {}", "(SELECT * FROM ".repeat(deep)),
        format!("SELECT * FROM {}t", "(".repeat(deep)),
        "(".repeat(deep),
    ] {
        assert!(parse(&sql).is_err());
    }
    assert!(parse_expr(&format!("{}1{}", "(".repeat(100), ")".repeat(100))).is_ok());
}
