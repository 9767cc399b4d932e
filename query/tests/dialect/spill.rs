//! Sorts and aggregations of many times the memory, against DataFusion's operators with enough of it.

use std::fs;

use futures::FutureExt as _;
use model::{Code, SqlDialect};
use query::ast::Statement;
use query::engine::{Engine, EngineSettings, QueryRequest, QueryStream, block_on_collect};
use query::memory::SpillSettings;
use query::plan::{Relations, plan, relations_named};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::{Value as Json, json};
use tempfile::TempDir;

use crate::acceptance::{answer, refused};
use crate::oracle::rows;
use crate::store::{Answer, Layout, Store, UNUSUAL_FLOATS};

const MEMORY_BYTES: usize = 512 << 10;
const ROWS: usize = 12_000;

/// An engine, and the directory in which its `tmp` appears when it first spills.
pub(crate) fn spilling(memory_bytes: usize, bytes_max: u64) -> (Engine, TempDir) {
    let dir = tempfile::tempdir().unwrap();
    let spill = SpillSettings { dir: dir.path().join("tmp"), bytes_max };
    (Engine::with_spill(&EngineSettings { parallelism: 2, memory_bytes }, spill).unwrap(), dir)
}

/// The number of spill files. `None` if there has never been one.
pub(crate) fn files(dir: &TempDir) -> Option<usize> {
    fs::read_dir(dir.path().join("tmp")).ok().map(Iterator::count)
}

fn reference() -> Engine {
    Engine::without_rules(&EngineSettings { parallelism: 2, memory_bytes: 1 << 30 }, &["UseSpilling"])
        .unwrap()
}

/// About 5 MB. Times are unique, and most texts occur once or twice.
fn fixture() -> Store {
    let mut random = StdRng::seed_from_u64(23);
    let mut store = Store::with(
        "UTC",
        &["CREATE STABLE m (ts TIMESTAMP, k INT, v DOUBLE, s VARCHAR(2000)) TAGS (g INT)"],
    );
    for table in 0..4 {
        let values = (table..ROWS).step_by(4).map(|ts| {
            let k = random.random_bool(0.95).then(|| random.random_range(-50..50));
            let v = random.random_bool(0.95).then(|| f64::from(random.random_range(-9_000..9_000)) / 4.0);
            let id = random.random_range(0..ROWS);
            let text =
                format!("'{}{id}{}'", "p".repeat(20), "s".repeat(if id % 50 == 0 { 1_900 } else { 350 }));
            let v = if ts % 41 == 0 { UNUSUAL_FLOATS[ts % 6].to_owned() } else { json!(v).to_string() };
            format!("({ts},{},{v},{})", json!(k), if id % 97 == 0 { "NULL" } else { &text })
        });
        let values: String = values.collect();
        store.run(&format!("INSERT INTO t{table} USING m TAGS ({}) VALUES {values}", table % 3)).unwrap();
    }
    store.set_batch_rows(50);
    store
}

fn run(store: &Store, sql: &str) -> Vec<Vec<Json>> {
    rows(&store.query_anew(sql).unwrap_or_else(|error| panic!("{sql}: {error}")))
}

/// Each query must spill, agree with the reference, and leave nothing behind.
fn check(store: &mut Store, dialect: SqlDialect, queries: &[&str]) {
    store.dialect = dialect;
    for sql in queries {
        store.engine = reference();
        let expected = run(store, sql);
        let dir;
        (store.engine, dir) = spilling(MEMORY_BYTES, 1 << 30);
        assert!(run(store, sql) == expected, "{dialect:?}: {sql}");
        assert_eq!((files(&dir), store.engine.memory_used_bytes()), (Some(0), 0), "{dialect:?}: {sql}");
    }
}

#[test]
fn sorts_spill() {
    let queries = [
        "SELECT tbname, ts, s FROM m ORDER BY s, ts",
        "SELECT ts, s FROM m ORDER BY k DESC NULLS LAST, v NULLS FIRST, ts",
        "SELECT ts, s FROM t1 ORDER BY ABS(v) DESC, ts",
        "SELECT ts, s FROM m ORDER BY v, ts LIMIT 10 OFFSET 11000",
        "SELECT ts, s FROM m ORDER BY v DESC NULLS FIRST, ts LIMIT 1500",
        "SELECT ts, s FROM m ORDER BY k NULLS LAST, ts LIMIT 1500",
        "SELECT ts, s FROM (SELECT ts, v, s FROM m ORDER BY s, ts LIMIT 9000) q ORDER BY v, ts",
    ];
    let mut store = fixture();
    check(&mut store, SqlDialect::Tdengine, &queries);
    check(&mut store, SqlDialect::Standard, &queries);
}

#[test]
fn aggregations_spill() {
    let queries = [
        "SELECT s, COUNT(*), SUM(v), MIN(k), MIN(v), MAX(v) FROM m GROUP BY s ORDER BY s",
        "SELECT s, k, AVG(v) FROM t1 GROUP BY s, k ORDER BY s, k",
        "SELECT tbname, s, MAX(ts) FROM m GROUP BY tbname, s ORDER BY 3",
        "SELECT g, s, COUNT(*) FROM m WHERE g = 0 GROUP BY g, s ORDER BY s",
        "SELECT COUNT(*), MIN(s) FROM (SELECT DISTINCT s FROM m) q",
        "SELECT COUNT(*) FROM (SELECT s FROM t0 UNION SELECT s FROM m) q",
    ];
    let mut store = fixture();
    check(&mut store, SqlDialect::Tdengine, &queries);
    check(
        &mut store,
        SqlDialect::Tdengine,
        &["SELECT s, LAST(v), FIRST(k), SPREAD(v) FROM m GROUP BY s ORDER BY s"],
    );
    // Both modes group with the same operators.
    check(&mut store, SqlDialect::Standard, &[queries[0], queries[5]]);
    let standard = [
        "SELECT s, count(*) FILTER (WHERE k > 0) FROM t1 GROUP BY s ORDER BY s",
        "SELECT g, s, count(*) FROM m GROUP BY ROLLUP (g, s) ORDER BY 1, 2, 3",
        "SELECT DISTINCT ON (s) ts FROM m ORDER BY s, ts DESC",
    ];
    check(&mut store, SqlDialect::Standard, &standard);
}

#[test]
fn groups_of_a_partly_sorted_input_spill_and_keep_its_order() {
    let mut store = fixture();
    let windows = "SELECT _wstart, s, COUNT(*) FROM t1 PARTITION BY s INTERVAL(6s) ORDER BY 1, 2";
    check(&mut store, SqlDialect::Tdengine, &[windows]);
    // A run of equal keys exceeds the memory, spans a few batches, or is a small part of one.
    for key in ["g", "k", "v"] {
        let groups = format!("FROM (SELECT {key}, s FROM m ORDER BY {key} LIMIT 20000) q GROUP BY {key}, s");
        let counts = format!("SELECT {key}, s, count(*) {groups} ORDER BY 1, 2");
        check(&mut store, SqlDialect::Standard, &[&counts, &format!("SELECT {key} {groups} ORDER BY 1")]);
    }
}

fn two_rows() -> Store {
    let statements = [
        "CREATE STABLE m (ts TIMESTAMP, k INT) TAGS (g INT)",
        "INSERT INTO t0 USING m TAGS (0) VALUES (1, 0) (2, 5)",
    ];
    Store::with("UTC", &statements).standard()
}

#[test]
fn an_empty_input_has_a_grand_total() {
    let store = two_rows();
    for table in ["m", "t0"] {
        for (sets, expected) in [
            ("ROLLUP (k)", json!([[0, null]])),
            ("CUBE (k, ts)", json!([[0, null]])),
            ("GROUPING SETS ((k), (ts))", json!([])),
        ] {
            answer(
                &store,
                &format!("SELECT count(*), max(k) FROM {table} WHERE k > 9 GROUP BY {sets}"),
                expected,
            );
        }
    }
}

#[test]
fn filter_guards_an_argument_that_can_fail() {
    let store = two_rows();
    assert_eq!(run(&store, "SELECT count(10 / k) FILTER (WHERE k <> 0) FROM m"), [[json!(1)]]);
    let sql = "SELECT count(DISTINCT k), count(10 / k) FILTER (WHERE k <> 0) FROM m";
    assert_eq!(run(&store, sql), [[json!(2), json!(1)]]);
}

#[test]
fn distinct_counts_spill() {
    let queries = [
        "SELECT COUNT(DISTINCT s) FROM m",
        "SELECT COUNT(*), COUNT(DISTINCT s), AVG(k), COUNT(DISTINCT v * 0), COUNT(DISTINCT k) FROM t1",
        "SELECT g, COUNT(DISTINCT s), COUNT(DISTINCT ts), COUNT(*) FROM m GROUP BY g ORDER BY g",
        "SELECT k, COUNT(DISTINCT s), COUNT(*) FROM m GROUP BY k ORDER BY k",
    ];
    let mut store = fixture();
    check(&mut store, SqlDialect::Tdengine, &queries);
    check(&mut store, SqlDialect::Standard, &queries);
}

#[test]
fn distinct_counts_of_many_small_groups_need_little_memory() {
    let mut store = fixture();
    let _dir;
    (store.engine, _dir) = spilling(16 << 20, 0);
    for (dialect, call) in [
        (SqlDialect::Tdengine, "COUNT(DISTINCT tbname)"),
        (SqlDialect::Tdengine, "HYPERLOGLOG(CAST(g AS SMALLINT))"),
        (SqlDialect::Standard, "count(DISTINCT CAST(g AS TEXT))"),
        (SqlDialect::Standard, "approx_distinct(CAST(g AS SMALLINT))"),
    ] {
        store.dialect = dialect;
        let groups = format!("SELECT {call} n, COUNT(*) c FROM m GROUP BY CAST(ts AS BIGINT) % 99991");
        answer(&store, &format!("SELECT SUM(n), SUM(c) FROM ({groups}) q"), json!([[ROWS, ROWS]]));
    }
}

#[test]
fn distinct_counts_of_many_small_windows_need_little_memory() {
    let mut store = fixture();
    let _dir;
    (store.engine, _dir) = spilling(16 << 20, 0);
    // Consecutive rows belong to the four tables in turn, and two of the four have the same tag.
    for (rows, tags) in [(2, 2), (4, 3), (ROWS / 2, 3)] {
        let calls = "_wstart, COUNT(DISTINCT tbname), COUNT(DISTINCT CAST(g AS VARCHAR(4)))";
        let expected: Vec<_> = (0..ROWS).step_by(rows).map(|start| [start, rows.min(4), tags]).collect();
        answer(&store, &format!("SELECT {calls} FROM m COUNT_WINDOW({rows})"), json!(expected));
    }
}

#[test]
fn a_random_order_loses_no_row() {
    let mut store = fixture().standard();
    let dir;
    (store.engine, dir) = spilling(MEMORY_BYTES, 1 << 30);
    let mut times: Vec<_> =
        run(&store, "SELECT ts, s FROM m ORDER BY random()").iter().map(|row| row[0].to_string()).collect();
    times.sort();
    times.dedup();
    assert_eq!((times.len(), files(&dir)), (ROWS, Some(0)));
}

#[test]
fn other_nodes_spill_their_part() {
    let mut store = fixture();
    let queries = [
        "SELECT ts, s FROM m ORDER BY s, ts",
        "SELECT tbname, s, MAX(ts) FROM m GROUP BY tbname, s ORDER BY 3",
    ];
    for sql in queries {
        store.engine = reference();
        let expected = run(&store, sql);
        let mut remote = fixture();
        let (worker, dir) = spilling(2 * MEMORY_BYTES, 1 << 30);
        remote.distribute_to(Layout::Remote, worker);
        assert!(rows(&remote.query(sql).unwrap()) == expected, "{sql}");
        assert!(files(&dir).is_some(), "{sql}");
    }
}

#[test]
fn many_vgroups_are_read_in_turn() {
    let store = fixture();
    let (engine, _dir) = spilling(2 * MEMORY_BYTES, 1 << 30);
    for sql in [
        "SELECT ts, s FROM m WHERE k = 1 ORDER BY s, ts",
        "SELECT ts, v FROM m WHERE k = 1 ORDER BY v, ts LIMIT 30 OFFSET 5",
        "SELECT ts FROM m WHERE k = 1 ORDER BY ts",
        "SELECT s, COUNT(*) FROM m WHERE k = 1 GROUP BY s ORDER BY s",
        "SELECT COUNT(DISTINCT s), SUM(v) FROM m WHERE k = 1",
    ] {
        let Ok(Statement::Query(query)) = store.parse(sql) else { panic!("not a query: {sql}") };
        let mut relations = Relations::new();
        for name in relations_named(&query) {
            let mut relation = store.relation(&name).unwrap();
            relation.vnodes = relation.vnodes.iter().cycle().take(9).cloned().collect();
            relations.insert(name, relation);
        }
        let plan = plan(&query, &relations, &store.session).unwrap();
        let lines = futures::executor::block_on(engine.explain(&plan)).unwrap().join("\n");
        assert!(lines.contains("ChainExec: partitions=2, input_partitions=9"), "{sql}\n{lines}");
        let [found, expected] = [&engine, &reference()].map(|engine| {
            rows(&Answer {
                columns: plan.columns().to_vec(),
                batches: block_on_collect(engine, &plan).unwrap(),
            })
        });
        assert!(found == expected, "{sql}");
    }
}

#[test]
fn limits_end_a_query_with_a_remedy() {
    let mut store = fixture();
    for sql in ["SELECT ts, s FROM m ORDER BY s", "SELECT s, COUNT(*) FROM m GROUP BY s"] {
        for (bytes_max, code) in [(1 << 20, Code::NoDiskSpace), (0, Code::OutOfMemory)] {
            let dir;
            (store.engine, dir) = spilling(MEMORY_BYTES, bytes_max);
            let error = store.query_anew(sql).unwrap_err();
            assert_eq!(error.code(), code, "{sql}: {error}");
            assert!(error.help().contains("query_spill_bytes"), "{sql}: {error}");
            assert_eq!((files(&dir).unwrap_or_default(), store.engine.memory_used_bytes()), (0, 0), "{sql}");
            answer(&store, "SELECT COUNT(DISTINCT k) FROM t1", json!([[100]]));
        }
    }
    let _dir;
    (store.engine, _dir) = spilling(MEMORY_BYTES, 1 << 30);
    refused(&store, "SELECT g, MODE(s) FROM m GROUP BY g", Code::OutOfMemory);
}

#[test]
fn a_cancelled_query_removes_its_files() {
    let store = fixture();
    let (engine, dir) = spilling(MEMORY_BYTES, 1 << 30);
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    for sql in ["SELECT ts, s FROM t1 ORDER BY s", "SELECT s, COUNT(*) FROM t1 GROUP BY s"] {
        let Ok(Statement::Query(query)) = store.parse(sql) else { panic!("not a query: {sql}") };
        let relations = store.relations(&query).unwrap();
        let request = QueryRequest { query: *query, relations, session: store.session.clone(), bounds: None };
        runtime.block_on(async {
            let mut stream: QueryStream = engine.answer(request).await.unwrap();
            while files(&dir).unwrap_or_default() == 0 {
                assert!(stream.next().now_or_never().is_none(), "{sql}");
                tokio::task::yield_now().await;
            }
        });
        assert_eq!((files(&dir), engine.memory_used_bytes()), (Some(0), 0), "{sql}");
    }
}

#[test]
fn very_many_groups_are_merged_by_partitions() {
    let mut store = Store::with("UTC", &[]).standard();
    // The second gives up because its groups have many states, and the third because memory runs out.
    for (groups, repeats, memory_bytes) in
        [(140_000, 2, 1 << 30), (135_000, 6, 1 << 30), (900_000, 1, 80 << 20)]
    {
        let dir;
        (store.engine, dir) = spilling(memory_bytes, 1 << 30);
        let half = groups * repeats / 2;
        let rows = format!(
            "SELECT k FROM generate_series(1, {half}) AS a(k) UNION ALL SELECT k + {half} FROM generate_series(1, {half}) AS b(k)"
        );
        let counts = format!("SELECT nullif(k % {groups}, 0) AS k, count(*) AS n FROM ({rows}) GROUP BY 1");
        let sql = format!("SELECT count(*), count(k), min(n), max(n) FROM ({counts})");
        answer(&store, &sql, json!([[groups, groups - 1, repeats, repeats]]));
        assert_eq!(files(&dir), (repeats == 1).then_some(0), "{groups}");
    }
}
