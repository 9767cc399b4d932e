//! Joins: the rules of each kind, and merge joins against a nested loop.

use model::Code;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::{Value as Json, json};

use crate::acceptance::{answer, refused};
use crate::oracle::rows;
use crate::store::{Layout, Store};

/// 2024-03-01T00:00:00Z.
const START: i64 = 1_709_251_200_000;

fn at(second: i64) -> i64 {
    START + second * 1000
}

/// `l` has rows at seconds 1, 2, 3, 5 and 8, `r` at 1, 3, 4, 5 and 9.
fn fixture() -> Store {
    let insert = |table: &str, rows: [(i64, &str); 5]| {
        let rows = rows.map(|(second, values)| format!("({}, {values})", at(second)));
        format!("INSERT INTO {table} VALUES {}", rows.join(" "))
    };
    Store::with(
        "UTC",
        &[
            "CREATE TABLE l (ts TIMESTAMP, k INT, v INT)",
            "CREATE TABLE r (ts TIMESTAMP, k BIGINT, v INT)",
            "CREATE TABLE e (ts TIMESTAMP, k INT, v INT)",
            &insert("l", [(1, "1, 10"), (2, "2, 20"), (3, "1, 30"), (5, "NULL, 50"), (8, "3, 80")]),
            &insert("r", [(1, "1, 100"), (3, "2, 300"), (4, "1, 400"), (5, "NULL, NULL"), (9, "3, 900")]),
        ],
    )
}

#[track_caller]
fn column(store: &Store, sql: &str, expected: Json) {
    let values = expected.as_array().unwrap().iter().map(|value| json!([value])).collect();
    answer(store, sql, values);
}

#[test]
fn asof_join_finds_the_nearest_row() {
    let s = fixture();
    column(&s, "SELECT r.v FROM l LEFT ASOF JOIN r", json!([100, 100, 300, null, null]));
    column(&s, "SELECT l.v FROM l RIGHT ASOF JOIN r", json!([10, 30, 30, 50, 80]));
    column(&s, "SELECT r.v FROM l LEFT ASOF JOIN r ON r.ts > l.ts", json!([300, 300, 400, 900, 900]));
    column(&s, "SELECT r.v FROM l LEFT ASOF JOIN r ON l.k = r.k", json!([100, null, 100, null, null]));
    column(&s, "SELECT COUNT(r.ts) FROM l LEFT ASOF JOIN r JLIMIT 0", json!([0]));
    column(&s, "SELECT COUNT(*) FROM l LEFT ASOF JOIN e", json!([5]));
    column(&s, "SELECT l.v FROM e LEFT ASOF JOIN l", json!([]));
    let truncated = "ON TIMETRUNCATE(l.ts, 1m) = TIMETRUNCATE(r.ts, 1m)";
    column(&s, &format!("SELECT SUM(r.v) FROM l LEFT ASOF JOIN r {truncated} JLIMIT 2"), json!([2000]));
}

#[test]
fn where_filters_pairs_and_does_not_change_the_match() {
    let s = fixture();
    column(&s, "SELECT l.v FROM l LEFT ASOF JOIN r WHERE r.v = 100", json!([10, 20]));
    column(&s, "SELECT l.v FROM l LEFT ASOF JOIN r WHERE r.v IS NULL AND l.v > 50", json!([80]));
    column(&s, &format!("SELECT r.v FROM l LEFT ASOF JOIN r WHERE l.ts = {}", at(2)), json!([100]));
    let window = "l LEFT WINDOW JOIN r WINDOW_OFFSET(-1s, 1s)";
    column(&s, &format!("SELECT r.v FROM {window} WHERE l.ts = {}", at(2)), json!([100, 300]));
    column(&s, &format!("SELECT r.v FROM {window} WHERE 1 = 0"), json!([]));
    column(&s, &format!("SELECT b FROM (SELECT l.v a, r.v b FROM {window}) WHERE a = 80"), json!([900]));
}

#[test]
fn window_join_aggregates_for_each_driving_row() {
    let s = fixture();
    let from = "FROM l LEFT WINDOW JOIN r WINDOW_OFFSET(2s, 1s)";
    answer(
        &s,
        &format!("SELECT l.v, COUNT(*), COUNT(r.ts), FIRST(r.v), LAST(r.v) {from}"),
        json!([
            [10, 1, 1, 300, 300],
            [20, 2, 2, 300, 400],
            [30, 2, 2, 400, 400],
            [50, 1, 0, null, null],
            [80, 1, 1, 900, 900]
        ]),
    );
    answer(&s, &format!("SELECT l.* {from} HAVING SUM(r.v) > 700"), json!([[at(8), 3, 80]]));
    answer(&s, &format!("SELECT r.ts, MAX(r.v) {from} LIMIT 2"), json!([[at(3), 300], [at(4), 400]]));
    column(&s, &format!("SELECT SUM(r.v) {from} ORDER BY l.ts DESC LIMIT 2"), json!([900, null]));
    let inner = format!("SELECT l.ts, COUNT(r.ts) c {from}");
    column(&s, &format!("SELECT SUM(c) FROM ({inner}) INTERVAL(5s)"), json!([5, 1]));
    refused(&s, &format!("SELECT r.v, COUNT(*) {from}"), Code::NotSingleGroup);
    column(&s, "SELECT COUNT(*) FROM e LEFT WINDOW JOIN r WINDOW_OFFSET(0s, 1s)", json!([]));
    let all = "WINDOW_OFFSET(-9000000000000000000w, 9000000000000000000w)";
    column(&s, &format!("SELECT COUNT(*) FROM l LEFT WINDOW JOIN r {all}"), json!([5, 5, 5, 5, 5]));
}

#[test]
fn driving_timestamp_is_the_timeline() {
    let s = fixture();
    column(
        &s,
        "SELECT COUNT(*) FROM (SELECT r.ts a, l.ts b FROM l LEFT ASOF JOIN r) INTERVAL(8s)",
        json!([4, 1]),
    );
    column(&s, "SELECT DIFF(r.v) FROM l LEFT ASOF JOIN r ON l.ts < r.ts", json!([0, 100, 500, 0]));
}

#[test]
fn other_clauses_apply_to_the_joined_rows() {
    let s = fixture();
    let asof = "FROM l LEFT ASOF JOIN r JLIMIT 2";
    column(&s, &format!("SELECT COUNT(*) {asof} INTERVAL(5s)"), json!([4, 4]));
    column(&s, &format!("SELECT COUNT(*) {asof} SESSION(l.ts, 1s)"), json!([4, 2, 2]));
    column(&s, &format!("SELECT LAST(r.ts) {asof}"), json!([at(5)]));
    column(&s, &format!("SELECT r.v {asof} PARTITION BY l.k LIMIT 1"), json!([400, 100, 100, 400]));
    column(&s, &format!("SELECT DISTINCT r.v {asof} ORDER BY r.v"), json!([null, 100, 300, 400]));
    column(&s, &format!("SELECT r.v {asof} WHERE l.v = (SELECT MAX(v) FROM l)"), json!([400, null]));
    column(
        &s,
        &format!("SELECT ROW_NUMBER() OVER (ORDER BY l.ts, r.ts) {asof} WHERE l.v = 30"),
        json!([1, 2]),
    );
}

#[test]
fn window_join_takes_other_aggregates() {
    let s = fixture();
    let from = "FROM l LEFT WINDOW JOIN r WINDOW_OFFSET(-1s, 1s)";
    column(&s, &format!("SELECT TOP(r.v, 1) {from}"), json!([100, 300, 400, 400, 900]));
    column(&s, &format!("SELECT LAST_ROW(r.v) {from}"), json!([100, 300, 400, null, 900]));
    column(&s, &format!("SELECT l.v + COUNT(DISTINCT r.k) {from} LIMIT 2"), json!([11.0, 22.0]));
    column(&s, &format!("SELECT DISTINCT COUNT(*) c {from} ORDER BY c"), json!([1, 2]));
    refused(&s, &format!("SELECT TWA(r.v) {from}"), Code::NotSupported);
}

#[test]
fn composite_keys_and_json_tags_can_be_joined() {
    let s = Store::with(
        "UTC",
        &[
            "CREATE STABLE c (ts TIMESTAMP, id INT PRIMARY KEY, v INT) TAGS (j JSON)",
            r#"CREATE TABLE c1 USING c TAGS ('{"k":1}') c2 USING c TAGS ('{"x":1}')"#,
            &format!("INSERT INTO c1 VALUES ({0}, 2, 20) ({0}, 1, 10) ({1}, 1, 30)", at(0), at(1)),
            &format!("INSERT INTO c2 VALUES ({}, 1, 40)", at(0)),
        ],
    );
    column(&s, "SELECT b.v FROM c1 a LEFT ASOF JOIN c1 b ON a.ts > b.ts", json!([null, null, 20]));
    column(&s, "SELECT SUM(b.v) FROM c1 a LEFT WINDOW JOIN c1 b WINDOW_OFFSET(0s, 0s)", json!([30, 30, 30]));
    column(&s, "SELECT a.v FROM c1 a LEFT SEMI JOIN c1 b ON a.ts = b.ts", json!([10, 20, 30]));
    let on = "ON a.ts = b.ts AND a.j->'k' = b.j->'k'";
    column(&s, &format!("SELECT COUNT(*) FROM c a JOIN c b {on}"), json!([5]));
    column(
        &s,
        &format!("SELECT b.v FROM c a LEFT ASOF JOIN c b {on} ORDER BY a.v"),
        json!([10, 10, 30, null]),
    );
}

#[test]
fn semi_and_anti_joins_show_the_other_side() {
    let s = fixture();
    column(&s, "SELECT r.v FROM l LEFT SEMI JOIN r ON l.ts = r.ts", json!([100, 300, null]));
    column(&s, "SELECT l.v FROM l RIGHT SEMI JOIN r ON l.ts = r.ts AND r.v > 100", json!([30]));
    column(&s, "SELECT r.v FROM l LEFT ANTI JOIN r ON l.ts = r.ts", json!([null, null]));
    let descending = "(SELECT ts, v FROM r ORDER BY ts DESC) b";
    column(
        &s,
        &format!("SELECT b.v FROM l LEFT SEMI JOIN {descending} ON l.ts = b.ts ORDER BY l.ts"),
        json!([100, 300, null]),
    );
}

#[test]
fn joins_of_the_first_release_keep_their_results() {
    let s = fixture();
    column(&s, "SELECT v FROM l LEFT SEMI JOIN r ON l.ts = r.ts", json!([10, 30, 50]));
    answer(&s, "SELECT * FROM l RIGHT SEMI JOIN r ON l.ts = r.ts AND l.k = r.k", json!([[at(1), 1, 100]]));
    answer(
        &s,
        "SELECT LAST(*) FROM l LEFT SEMI JOIN r ON l.ts = r.ts AND l.k = r.k",
        json!([[at(1), 1, 10]]),
    );
    column(&s, "SELECT COUNT(*) FROM l JOIN r ON DATE(l.ts) = DATE(r.ts)", json!([25]));
    column(&s, "SELECT SUM(v) FROM l LEFT SEMI JOIN r ON DATE(l.ts) = DATE(r.ts)", json!([190]));
    column(&s, "SELECT COUNT(*) FROM l, r, l x WHERE l.ts = r.ts", json!([15]));
}

#[test]
fn inner_join_takes_the_time_equality_from_on_or_where() {
    let s = fixture();
    column(&s, "SELECT l.v FROM l JOIN r ON l.k = r.k WHERE l.ts = r.ts", json!([10]));
    column(&s, "SELECT l.v FROM l JOIN r ON l.ts = r.ts AND (l.v = 10 OR r.v = 300)", json!([10, 30]));
    column(
        &s,
        "SELECT l.v FROM l JOIN r ON l.ts = r.ts JOIN l m ON m.k = r.k WHERE m.ts = l.ts",
        json!([10]),
    );
}

#[test]
fn equal_instants_match_across_precisions() {
    let mut s = fixture();
    let insert = format!("INSERT INTO fine.f VALUES ({}, 1) ({}, 2)", at(2) * 1000, at(3) * 1000 + 1);
    for sql in [
        "CREATE DATABASE fine PRECISION 'us' KEEP 36500",
        "CREATE TABLE fine.f (ts TIMESTAMP, v INT)",
        &insert,
    ] {
        s.run(sql).unwrap();
    }
    column(&s, "SELECT f.v FROM l LEFT ASOF JOIN fine.f f", json!([null, 1, 1, 2, 2]));
    column(&s, "SELECT f.v FROM l LEFT SEMI JOIN fine.f f ON l.ts = f.ts", json!([1]));
    column(
        &s,
        "SELECT f.v FROM l LEFT WINDOW JOIN fine.f f WINDOW_OFFSET(0s, 1u)",
        json!([null, 1, 2, null, null]),
    );
}

#[test]
fn invalid_joins_are_refused() {
    let s = fixture();
    for (from, code) in [
        ("l, r", Code::CrossJoin),
        ("l LEFT SEMI JOIN r", Code::CrossJoin),
        ("l JOIN r ON l.k = r.k", Code::JoinCondition),
        ("l, r, e WHERE l.k = r.k", Code::JoinCondition),
        ("l LEFT ANTI JOIN r ON l.ts > r.ts", Code::JoinCondition),
        ("l JOIN r ON l.ts = r.ts OR l.k = r.k", Code::JoinConditionUnsupported),
        ("l LEFT ASOF JOIN r ON l.ts > r.ts AND l.ts < r.ts", Code::JoinConditionUnsupported),
        ("l LEFT ASOF JOIN r ON l.ts <> r.ts", Code::JoinConditionUnsupported),
        ("l LEFT ASOF JOIN r ON l.ts > r.ts + 1s", Code::JoinConditionUnsupported),
        ("l LEFT ASOF JOIN r ON l.v > r.v", Code::JoinConditionUnsupported),
        ("l LEFT ASOF JOIN r ON l.k + 1 = r.k", Code::JoinConditionUnsupported),
        ("l LEFT WINDOW JOIN r ON l.ts = r.ts WINDOW_OFFSET(0s, 1s)", Code::JoinConditionUnsupported),
        ("l LEFT ASOF JOIN r JLIMIT 1025", Code::InvalidOperation),
        ("l LEFT ASOF JOIN r WINDOW_OFFSET(0s, 1s)", Code::InvalidOperation),
        ("l LEFT JOIN r ON l.ts = r.ts JLIMIT 1", Code::InvalidOperation),
        ("l LEFT WINDOW JOIN r", Code::InvalidOperation),
        ("l LEFT WINDOW JOIN r WINDOW_OFFSET(0s, 1s) GROUP BY l.v", Code::InvalidOperation),
        ("l LEFT WINDOW JOIN r WINDOW_OFFSET(0s, 1n)", Code::WindowOffsetUnit),
        ("l LEFT ASOF JOIN (SELECT ts FROM r) b", Code::JoinInput),
        ("l LEFT ASOF JOIN r JOIN e ON e.ts = l.ts", Code::JoinInput),
        ("l LEFT ASOF JOIN l", Code::DuplicateAlias),
    ] {
        refused(&s, &format!("SELECT l.v FROM {from}"), code);
    }
}

#[test]
fn single_tables_are_merged_without_sorting() {
    let s = fixture();
    for sql in [
        "SELECT l.ts, r.v FROM l LEFT ASOF JOIN r",
        "SELECT l.ts, r.v FROM l LEFT WINDOW JOIN r WINDOW_OFFSET(-1s, 1s) WHERE l.v > 1",
    ] {
        let plan = s.explain(sql).join("\n");
        assert!(plan.contains("MergeJoinExec") && !plan.contains("SortExec"), "{plan}");
    }
}

#[test]
fn window_larger_than_a_batch_is_resumed() {
    let values: Vec<_> = (0..150).map(|i| format!("({}, {i})", at(i))).collect();
    let insert = format!("INSERT INTO t VALUES {}", values.join(" "));
    let s = Store::with("UTC", &["CREATE TABLE t (ts TIMESTAMP, v INT)", &insert]);
    let pairs = "SELECT a.v x, b.v y FROM t a LEFT WINDOW JOIN t b WINDOW_OFFSET(-1h, 1h)";
    answer(&s, &format!("SELECT COUNT(*), SUM(x * y) FROM ({pairs})"), json!([[22_500, 124_880_625.0]]));
}

/// A row of the random tables. `id` is unique and ascends with `time`.
#[derive(Clone, Copy)]
struct Row {
    id: i64,
    time: i64,
    group: Option<i64>,
}

/// Creates the super table `name` with one child for each group, and one whose tag is NULL.
fn random_table(store: &mut Store, name: &str, random: &mut StdRng) -> Vec<Row> {
    store.run(&format!("CREATE STABLE {name} (ts TIMESTAMP, id INT) TAGS (g VARCHAR(4))")).unwrap();
    let groups = [Some(0), Some(1), Some(2), None];
    let mut table = Vec::new();
    for (child, group) in groups.iter().enumerate() {
        let tag = group.map_or_else(|| "NULL".to_owned(), |group| format!("'{group}'"));
        store.run(&format!("CREATE TABLE {name}{child} USING {name} TAGS ({tag})")).unwrap();
    }
    for time in 0..30 {
        for (child, group) in groups.into_iter().enumerate() {
            if random.random_bool(0.4) {
                let id = i64::try_from(table.len()).unwrap();
                store.run(&format!("INSERT INTO {name}{child} VALUES ({}, {id})", at(time))).unwrap();
                table.push(Row { id, time, group });
            }
        }
    }
    table
}

/// The kind, the end of the clause, the time differences that match, and how many are kept (negative: the latest).
const CASES: [(&str, &str, std::ops::RangeInclusive<i64>, isize); 7] = [
    ("ASOF", "AND a.ts >= b.ts", -99..=0, -1),
    ("ASOF", "AND b.ts < a.ts JLIMIT 3", -99..=-1, -3),
    ("ASOF", "AND a.ts < b.ts JLIMIT 2", 1..=99, 2),
    ("ASOF", "AND a.ts = b.ts", 0..=0, 1),
    ("WINDOW", "WINDOW_OFFSET(-4s, 3s)", -4..=3, 99),
    ("WINDOW", "WINDOW_OFFSET(-9s, -2s) JLIMIT 2", -9..=-2, 2),
    ("WINDOW", "WINDOW_OFFSET(2s, 5s)", 2..=5, 99),
];

fn merge_joins_equal_a_nested_loop(layout: Layout, seed: u64) {
    let (mut store, mut random) = (Store::with("UTC", &[]), StdRng::seed_from_u64(seed));
    let (a, b) = (random_table(&mut store, "a", &mut random), random_table(&mut store, "b", &mut random));
    store.distribute(layout);
    store.set_batch_rows([1, 3, 100][usize::try_from(seed % 3).unwrap()]);
    for (index, (kind, clause, offsets, keep)) in CASES.into_iter().enumerate() {
        let mut expected = Vec::new();
        for row in a.iter().filter(|row| (5..25).contains(&row.time)) {
            let is_match = |b: &&Row| {
                b.group.is_some() && b.group == row.group && offsets.contains(&(b.time - row.time))
            };
            let mut ids: Vec<_> = b.iter().filter(is_match).map(|b| Some(b.id)).collect();
            if keep < 0 {
                ids.drain(..ids.len().saturating_sub(keep.unsigned_abs()));
            }
            ids.truncate(keep.unsigned_abs());
            ids.resize(ids.len().max(1), None);
            expected.extend(ids.into_iter().map(|id| json!([row.id, id])));
        }
        let from =
            if index % 2 == 0 { format!("a LEFT {kind} JOIN b") } else { format!("b RIGHT {kind} JOIN a") };
        let range = format!("a.ts >= {} AND a.ts < {}", at(5), at(25));
        let sql = format!("SELECT a.id, b.id FROM {from} ON a.g = b.g {clause} WHERE {range} ORDER BY 1, 2");
        assert_eq!(json!(rows(&store.query(&sql).unwrap())), json!(expected), "seed={seed} {sql}");
    }

    let has_match = |row: &&Row| b.iter().any(|b| b.time == row.time && b.id > row.id);
    let expected = a.iter().filter(has_match).map(|row| json!([row.id, true])).collect();
    let semi = "SELECT a.id, b.id > a.id FROM a LEFT SEMI JOIN b ON a.ts = b.ts AND b.id > a.id ORDER BY 1";
    answer(&store, semi, expected);

    let count = |row: &Row| b.iter().filter(|b| (b.time - row.time).abs() <= 2).count();
    let window = "LEFT WINDOW JOIN b WINDOW_OFFSET(-2s, 2s)";
    let expected = a.iter().map(|row| json!([row.id, count(row)])).collect();
    answer(&store, &format!("SELECT a.id, COUNT(b.tbname) FROM a {window} ORDER BY 1"), expected);
    let expected = a.iter().filter(|row| row.group == Some(1)).map(|row| json!(["a1", count(row)])).collect();
    answer(&store, &format!("SELECT a1.tbname, COUNT(b.id) FROM a1 {window}"), expected);
}

#[test]
fn local_merge_joins_equal_a_nested_loop() {
    for seed in 0..3 {
        merge_joins_equal_a_nested_loop(Layout::Local, seed);
    }
}

#[test]
fn remote_merge_joins_equal_a_nested_loop() {
    merge_joins_equal_a_nested_loop(Layout::Remote, 3);
    merge_joins_equal_a_nested_loop(Layout::Mixed, 4);
}
