//! Statements that are too deep or too large. Standard queries are parsed on the small stack of a test's thread.

use std::assert_matches;

use model::{Code, SqlDialect};

use super::{error, error_in, query, shown};

/// `inner` inside `count` pairs of `open` and `close`.
fn nest(open: &str, inner: &str, close: &str, count: usize) -> String {
    format!("{}{inner}{}", open.repeat(count), close.repeat(count))
}

fn select(open: &str, inner: &str, close: &str, count: usize) -> String {
    format!("SELECT {} FROM t", nest(open, inner, close, count))
}

/// `count` CTEs, in each of which `#` is the one before.
fn chain_of_ctes(body: &str, count: usize) -> String {
    let ctes = (0..count).map(|i| format!(", c{} AS ({})", i + 1, body.replace('#', &format!("c{i}"))));
    format!("WITH c0 AS (SELECT v FROM t){} SELECT * FROM c{count}", ctes.collect::<String>())
}

fn on_server_stack(test: impl FnOnce() + Send + 'static) {
    std::thread::Builder::new().stack_size(8 << 20).spawn(test).unwrap().join().unwrap();
}

fn assert_limit(sql: &str, dialect: SqlDialect) {
    let error = error_in(sql, dialect);
    let is_limit = ["more than", "too long"].iter().any(|words| error.message().contains(words));
    assert!(is_limit, "{dialect}: {}: {error}", shown(sql));
}

#[test]
fn excess_is_refused_in_both_modes() {
    for count in [300, 10_000] {
        for sql in [
            select("(", "v", ")", count),
            select("abs(", "v", ")", count),
            select("", "v", " + v", count),
            select("- ", "v", "", count),
            select("NOT ", "v", "", count),
            select("CASE WHEN v THEN ", "v", " END", count),
            select("CAST(", "v", " AS INT)", count),
            select("(SELECT ", "1", ")", count),
            select("v IN (", "1", ")", count),
            select("sum(v) OVER (), ", "v", "", count),
            nest("SELECT * FROM (", "SELECT 1", ") a", count),
            nest("(", "SELECT 1", ")", count),
            nest("", "SELECT 1", " UNION ALL SELECT 1", count),
            nest("", "SELECT 1 FROM t", " JOIN t ON true", count),
            nest("", "SELECT 1 FROM t", ", t", count),
            // Each level is within the limits on its own.
            nest("(", "SELECT 1", &format!("{})", " UNION SELECT 1".repeat(100)), 9),
            nest("SELECT 1 FROM (", "SELECT 1", &format!(") a{}", ", t".repeat(60)), 9),
            format!("SELECT 1 FROM {}", nest("(", "t", &format!("{})", " JOIN t ON true".repeat(60)), 9)),
        ] {
            // The dialect's parser needs the larger stack. It does not run for the hint of so long a statement.
            assert_limit(&format!("{sql};--{}", "-".repeat(64 << 10)), SqlDialect::Standard);
            on_server_stack(move || assert_limit(&sql, SqlDialect::Tdengine));
        }
    }
    for dialect in [SqlDialect::Tdengine, SqlDialect::Standard] {
        assert_eq!(error_in(&select("", "v", " ", 1 << 20), dialect).code(), Code::SqlTooLong);
    }
}

#[test]
fn long_chains_of_standard_operators_are_refused() {
    for operator in ["::int", " || s", " IS NULL", " IS DISTINCT FROM v", " AT TIME ZONE 'UTC'"] {
        assert_limit(&select("", "v", operator, 8_000), SqlDialect::Standard);
    }
    for sql in [
        select("", "v", " OR v", 5_000),
        select("", "v", " AND v", 10_000),
        select("", "v", ", v", 5_000),
        select("", "v", ".v", 5_000),
        select("ARRAY[", "v", "]", 5_000),
        format!("SELECT 1 FROM t GROUP BY CUBE (v{})", ", v".repeat(30)),
    ] {
        assert_limit(&sql, SqlDialect::Standard);
    }
    // sqlparser has no limit of its own on these.
    for sql in [select("INTERVAL ", "'1'", "", 10_000), select("", "v::int", "[]", 10_000)] {
        assert_matches!(error(&sql).code(), Code::Syntax | Code::NotSupported);
    }
    assert_eq!(error(&select("ARRAY<", "int", ">", 5_000)).code(), Code::NotSupported);
}

#[test]
fn exponential_plans_are_refused() {
    for sql in [
        chain_of_ctes("SELECT * FROM # UNION ALL SELECT * FROM #", 40),
        chain_of_ctes("SELECT a.v FROM # a, # b", 40),
        chain_of_ctes("SELECT (SELECT v FROM #) v FROM #", 20),
        chain_of_ctes("SELECT * FROM #", 100),
        select("coalesce(", "v", ", 1)", 40),
        select("(", "v", " BETWEEN a AND b)", 40),
    ] {
        assert_limit(&sql, SqlDialect::Standard);
    }
}

#[test]
fn backtracking_is_bounded() {
    for sql in [
        select("floor(", "1 1", ")", 60),
        select("position(", "1 1", ")", 60),
        select("substring(", "1 1", ")", 60),
        select("INTERVAL (", "1 1", ")", 60),
        select("CAST(", "1 1", " AS int)", 60),
        select("v IN ((SELECT ", "1 1", "), 1)", 40),
        select("a.", "(1 1)", "", 60),
        nest("SELECT * FROM ((", "SELECT * FROM", "))", 40),
        nest("SELECT * FROM ((", "SELECT * FROM t", ") a CROSS JOIN t)", 30),
    ] {
        assert_matches!(error(&sql).code(), Code::Syntax | Code::NotSupported, "{sql}");
    }
    assert_eq!(query(&select("abs(", "v", ")", 100)).tables.len(), 1);
}

#[test]
fn long_flat_lists_are_accepted() {
    let numbers: Vec<String> = (0..30_000).map(|n| n.to_string()).collect();
    assert_eq!(query(&format!("SELECT v FROM t WHERE v IN ({})", numbers.join(", "))).tables.len(), 1);
    assert!(query(&format!("VALUES ({})", numbers.join("), ("))).tables.is_empty());
}
