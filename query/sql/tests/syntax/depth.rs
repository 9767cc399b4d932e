//! The limit on nesting. This is no unit test, because the deepest allowed expression needs the stack frames of the
//! optimized library.

use sql::parser::{parse, parse_expr};

#[test]
fn depth_is_bounded() {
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
