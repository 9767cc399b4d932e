//! Plans that use the order of a scan, against the same queries with a full sort.

use query::engine::{Engine, EngineSettings};
use serde_json::json;

use crate::acceptance::answer;
use crate::oracle::rows;
use crate::spill::{files, spilling};
use crate::store::{Layout, Store};

/// Neither names nor tags are in the order of creation. Some tables share a tag, and one has none.
const TABLES: [(&str, &str); 7] =
    [("f", "2"), ("b", "1"), ("g", "NULL"), ("a", "2"), ("e", "7"), ("c", "2"), ("d", "-1")];

const BY_RUNS: [&str; 10] = [
    "SELECT g, _wstart, _wend, SUM(v) FROM m PARTITION BY g SESSION(ts, 10a)",
    "SELECT g, _wstart, COUNT(*) FROM m WHERE v > 0 PARTITION BY g STATE_WINDOW(v)",
    "SELECT g, ts, DIFF(v) FROM m PARTITION BY g",
    "SELECT g, _irowts, INTERP(v) FROM m PARTITION BY g RANGE(0, 300) EVERY(25a) FILL(PREV)",
    "SELECT tbname, _irowts, INTERP(v) FROM m PARTITION BY tbname RANGE(0, 300) EVERY(25a) FILL(LINEAR)",
    "SELECT g, ts, v FROM m PARTITION BY g SLIMIT 3 SOFFSET 1 LIMIT 2",
    "SELECT x.g, x.ts, y.ts, y.v FROM m x LEFT ASOF JOIN m y ON x.g = y.g AND x.ts > y.ts",
    "SELECT x.tbname, x.ts, y.ts FROM m x LEFT ASOF JOIN m y ON x.tbname = y.tbname AND x.ts < y.ts",
    "SELECT x.ts, y.ts FROM m x LEFT ASOF JOIN m y ON x.g = y.g AND x.ts >= y.ts JLIMIT 2",
    "SELECT x.ts, y.ts FROM m x LEFT WINDOW JOIN m y ON x.g = y.g WINDOW_OFFSET(-3a, 3a)",
];

/// Each table has `count` rows, 10 ms apart. No two rows have the same time.
fn fixture(count: usize) -> Store {
    let mut store =
        Store::with("UTC", &["CREATE STABLE m (ts TIMESTAMP, v INT) TAGS (g INT, note VARCHAR(1000))"]);
    for (table, (name, tag)) in TABLES.into_iter().enumerate() {
        let note = name.repeat(1000);
        let values: Vec<_> = (0..count).map(|row| format!("({}, {})", 10 * row + table, row % 5)).collect();
        store.run(&format!("CREATE TABLE {name} USING m TAGS ({tag}, '{note}')")).unwrap();
        store.run(&format!("INSERT INTO {name} VALUES {}", values.join(" "))).unwrap();
    }
    store
}

fn with_full_sorts(mut store: Store) -> Store {
    let settings = EngineSettings { parallelism: 2, memory_bytes: 1 << 28 };
    store.engine = Engine::without_rules(&settings, &["ScanInTableOrder"]).unwrap();
    store
}

#[track_caller]
fn assert_same_rows(store: &Store, reference: &Store, sql: &str) {
    let [got, expected] = [store, reference].map(|store| rows(&store.query(sql).expect(sql)));
    assert!(!expected.is_empty(), "{sql}");
    assert_eq!(got, expected, "{sql}");
}

#[test]
fn tags_and_names_are_sorted_by_runs() {
    let reference = with_full_sorts(fixture(20));
    for layout in [Layout::Local, Layout::Mixed] {
        let mut store = fixture(20);
        store.distribute(layout);
        for sql in BY_RUNS {
            let plan = store.explain(sql).join("\n");
            assert!(plan.contains("SortByRuns") && !plan.contains("SortExec"), "{sql}\n{plan}");
            assert_same_rows(&store, &reference, sql);
        }
    }
}

#[test]
fn a_limit_for_each_table_sorts_only_its_first_rows() {
    let (mut store, reference) = (fixture(20), with_full_sorts(fixture(20)));
    store.set_batch_rows(3);
    for clauses in ["tbname LIMIT 1", "tbname SLIMIT 3 SOFFSET 1 LIMIT 2 OFFSET 4", "v, tbname LIMIT 2"] {
        let sql = format!("SELECT tbname, ts, v FROM m PARTITION BY {clauses}");
        assert!(store.explain(&sql).join("\n").contains("RankLimit"), "{sql}");
        assert_same_rows(&store, &reference, &sql);
    }
}

#[test]
fn windows_over_whole_partitions_of_tags_are_sorted_by_runs() {
    let (store, reference) = (fixture(20), with_full_sorts(fixture(20)));
    let sql = "SELECT ts, s FROM (SELECT ts, SUM(v) OVER (PARTITION BY g) s FROM m) ORDER BY ts";
    assert!(store.explain(sql).join("\n").contains("SortByRuns"));
    assert_same_rows(&store, &reference, sql);
}

#[test]
fn limited_ranks_agree_with_all_ranks() {
    for layout in [Layout::Local, Layout::Mixed] {
        let mut store = fixture(20);
        store.set_batch_rows(3);
        store.distribute(layout);
        for call in [
            "ROW_NUMBER() OVER (PARTITION BY tbname ORDER BY ts DESC)",
            "ROW_NUMBER() OVER (PARTITION BY g ORDER BY v / 2 DESC)",
            "RANK() OVER (PARTITION BY v % 2, g ORDER BY NULLIF(v, 3))",
            "RANK() OVER (ORDER BY NULLIF(v, 3) DESC)",
        ] {
            let sql =
                |r| format!("SELECT ts, r FROM (SELECT ts, {call} r FROM m) WHERE {r} <= 3 ORDER BY ts");
            let is_limited = |sql: &str| store.explain(sql).join("\n").contains("RankLimit");
            let (limited, all) = (sql("r"), sql("ABS(r)"));
            assert!(is_limited(&limited) && !is_limited(&all), "{limited}");
            assert_eq!(rows(&store.query(&limited).unwrap()), rows(&store.query(&all).unwrap()), "{limited}");
        }
    }
}

#[test]
fn a_rank_limit_beyond_query_memory_loses_no_row() {
    // A fifth of the rows tie for the first rank, and their notes take 7 MB.
    let mut store = fixture(5_000);
    store.set_batch_rows(500);
    let (engine, _dir) = spilling(64 << 20, 1 << 30);
    store.engine = engine;
    let ranks = "SELECT note, RANK() OVER (PARTITION BY g ORDER BY v DESC) r FROM m";
    answer(&store, &format!("SELECT COUNT(note) FROM ({ranks}) WHERE r = 1"), json!([[7_000]]));
}

#[test]
fn long_and_interleaved_runs_are_sorted() {
    let (mut store, mut reference) = (fixture(1500), with_full_sorts(fixture(1500)));
    store.set_batch_rows(1200);
    reference.set_batch_rows(1200);
    assert_same_rows(&store, &reference, "SELECT g, tbname, ts, CSUM(v) FROM m PARTITION BY g");
}

#[test]
fn data_columns_are_not_sorted_by_runs() {
    let plan = fixture(3).explain("SELECT DIFF(v) FROM m PARTITION BY g, v").join("\n");
    assert!(!plan.contains("SortByRuns") && plan.contains("SortExec"), "{plan}");
}

#[test]
fn runs_beyond_query_memory_are_spilled() {
    // With their notes, the rows take 70 MB, and those of one key 30 MB.
    let mut store = fixture(10_000);
    store.set_batch_rows(500);
    let dir;
    (store.engine, dir) = spilling(100 << 20, 1 << 30);
    let sql =
        "SELECT COUNT(note), MIN(step), MAX(step) FROM (SELECT note, DIFF(ts) step FROM m PARTITION BY g)";
    answer(&store, sql, json!([[69_995, 2, 10]]));
    assert_eq!(files(&dir), Some(0));
}

#[test]
fn keys_that_fit_query_memory_are_sorted_in_passes() {
    let (mut store, mut reference) = (fixture(10_000), fixture(10_000));
    let settings = EngineSettings { parallelism: 2, memory_bytes: 1 << 30 };
    reference.engine = Engine::without_rules(&settings, &["ScanInTableOrder"]).unwrap();
    reference.set_batch_rows(500);
    store.set_batch_rows(500);
    let dir;
    (store.engine, dir) = spilling(100 << 20, 1 << 30);
    for keys in ["note", "g, note"] {
        let sql = format!(
            "SELECT ts, step FROM (SELECT ts, DIFF(ts) step FROM m WHERE v + 9 > g OR g IS NULL \
             PARTITION BY {keys}) WHERE step <> 10 OR ts < 30 OR ts > 99980"
        );
        assert!(store.explain(&sql).join("\n").contains("SortByRuns"), "{sql}");
        assert_same_rows(&store, &reference, &sql);
    }
    assert_eq!(files(&dir), None);
}

#[test]
fn tail_by_table_sorts_only_the_last_rows() {
    let sql = "SELECT tbname, ts, TAIL(v, 2, 3) FROM m WHERE g = 2 PARTITION BY tbname";
    for batch_rows in [3, 100] {
        let mut store = fixture(20);
        store.set_batch_rows(batch_rows);
        let plan = store.explain(sql).join("\n");
        let (_, below) = plan.split_once("LastRows").expect(&plan);
        assert!(!below.contains("Sort"), "{plan}");
        let expected =
            json!([["a", 163, 1], ["a", 153, 0], ["c", 165, 1], ["c", 155, 0], ["f", 160, 1], ["f", 150, 0]]);
        answer(&store, sql, expected);
    }
    let sql = "SELECT ts, TAIL(v, 5, 1) FROM m WHERE g = 7 PARTITION BY tbname";
    answer(&fixture(3), sql, json!([[14, 1], [4, 0]]));
}

#[test]
fn table_names_are_not_expanded_for_each_row() {
    let store = fixture(3);
    for sql in [
        "SELECT SUM(x) FROM (SELECT DIFF(v) x FROM m PARTITION BY tbname)",
        "SELECT SUM(x) FROM (SELECT INTERP(v) x FROM m PARTITION BY tbname RANGE(0, 30) EVERY(5a) FILL(PREV))",
    ] {
        let plan = store.explain(sql).join("\n");
        assert!(!plan.contains("AS Utf8") && !plan.contains("Sort"), "{plan}");
    }
}
