//! The deepest and largest queries that the parsers accept are planned and run, or refused as too complex.

use model::SqlDialect;

use crate::oracle::rows;
use crate::store::Store;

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

#[test]
fn plans_that_the_optimizer_would_multiply_are_refused() {
    on_server_stack(|| {
        let mut store =
            Store::with("UTC", &["CREATE TABLE t (ts TIMESTAMP, v INT)", "INSERT INTO t VALUES (1, 1)"]);
        let doubling = |levels| nest("SELECT v + v AS v FROM (", "SELECT v FROM t", ") a", levels);
        for dialect in [SqlDialect::Tdengine, SqlDialect::Standard] {
            store.dialect = dialect;
            let error = store.query(&format!("{} WHERE v > 0", doubling(30))).unwrap_err();
            assert!(error.message().contains("too complex"), "{dialect}: {error}");
            assert_eq!(rows(&store.query(&format!("{} WHERE v > 0", doubling(4))).unwrap()).len(), 1);
        }
        store.dialect = SqlDialect::Tdengine;
        for comparison in [" = 1)", " IN (1, 2))"] {
            let error = store.query(&select("(", "v", comparison, 40)).unwrap_err();
            assert!(error.message().contains("too complex"), "{error}");
        }
    });
}

/// Runs `sql` over one row with the stack of a server's thread, and expects one row.
fn assert_runs(sql: String) {
    on_server_stack(move || {
        let setup = ["CREATE TABLE t (ts TIMESTAMP, v INT)", "INSERT INTO t VALUES (1, 1)"];
        let answer = Store::with("UTC", &setup).standard().query_anew(&sql);
        assert_eq!(rows(&answer.unwrap_or_else(|error| panic!("{sql:.200}: {error}"))).len(), 1);
    });
}

#[test]
fn the_deepest_expressions_run() {
    assert_runs(select("abs(", "v", ")", 126));
    assert_runs(select("", "v", " + v", 126));
    assert_runs(select("CASE WHEN v = 1 THEN ", "v", " END", 125));
}

#[test]
fn the_deepest_queries_run() {
    assert_runs(nest("SELECT max(v) AS v FROM (", "SELECT v FROM t", ") a", 63));
    assert_runs(chain_of_ctes("SELECT v + 1 AS v FROM #", 62));
}

#[test]
fn the_longest_conditions_run() {
    let condition = |comparison: &str, connective: &str| {
        let parts: Vec<String> = (0..1_000).map(|n| format!("v {comparison} {}", n + 1)).collect();
        format!("SELECT v FROM t WHERE {}", parts.join(connective))
    };
    assert_runs(condition("=", " OR "));
    assert_runs(condition("<=", " AND "));
}
