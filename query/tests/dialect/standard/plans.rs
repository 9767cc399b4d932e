//! Plans that replace DataFusion's: shifts for LAG and LEAD, limited ranks, sorts by runs, and the build side of a join.

use model::Zone;

use super::lines;
use crate::store::{Layout, Store};

/// Five tables of different lengths, some with the same tag. No two rows have the same time.
fn fixture(layout: Layout) -> Store {
    let mut store = Store::with("UTC", &["CREATE STABLE m (ts TIMESTAMP, v INT, w VARCHAR(4)) TAGS (g INT)"]);
    for (table, tag) in ["2", "NULL", "1", "2", "NULL"].into_iter().enumerate() {
        let values = (0..1 + 4 * table).map(|row| match (row + table) % 5 {
            0 => format!("({}, NULL, NULL)", 10 * row + table),
            v => format!("({}, {v}, 'w{}')", 10 * row + table, row % 3),
        });
        let values = values.collect::<Vec<_>>().join(" ");
        store.run(&format!("INSERT INTO t{table} USING m TAGS ({tag}) VALUES {values}")).unwrap();
    }
    let mut store = store.standard();
    store.distribute(layout);
    store
}

fn answer(store: &Store, sql: &str) -> String {
    lines(&store.query(sql).expect(sql), Zone::parse("UTC").unwrap())
}

#[test]
fn shifts_agree_with_the_window_operator() {
    let windows = [
        "PARTITION BY tbname ORDER BY ts",
        "PARTITION BY g ORDER BY ts",
        "PARTITION BY g, g ORDER BY ts DESC",
        "PARTITION BY v % 2, w ORDER BY v DESC, ts",
        "ORDER BY ts",
    ];
    let calls = [
        "lag(v) OVER x",
        "lead(w, 2, 'none') OVER x",
        "lag(ts, 3) OVER x, lead(v + 1, 1, -1) OVER x, lag(tbname, 100) OVER x",
    ];
    for layout in [Layout::Local, Layout::Mixed] {
        let store = fixture(layout);
        for (window, calls) in windows.iter().flat_map(|window| calls.map(|calls| (window, calls))) {
            let sql = |more| format!("SELECT ts, {calls}, {more} FROM m WINDOW x AS ({window}) ORDER BY 1");
            // Any other function keeps the window with DataFusion.
            let (shifted, reference) = (sql("true"), sql("rank() OVER x > 0"));
            let has_window = |sql: &str| store.explain(sql).join("\n").contains("WindowAggExec");
            assert!(!has_window(&shifted) && has_window(&reference), "{shifted}");
            assert_eq!(answer(&store, &shifted), answer(&store, &reference), "{shifted}");
        }
    }
}

#[test]
fn limited_ranks_agree_with_a_full_sort() {
    let calls = [
        "row_number() OVER (PARTITION BY tbname ORDER BY ts DESC)",
        "row_number() OVER (PARTITION BY g ORDER BY v DESC, ts)",
        "row_number() OVER (ORDER BY v NULLS FIRST, ts DESC)",
        "rank() OVER (PARTITION BY g ORDER BY v)",
        "rank() OVER (PARTITION BY w, g ORDER BY v DESC NULLS LAST)",
    ];
    for layout in [Layout::Local, Layout::Mixed] {
        let store = fixture(layout);
        let is_limited = |sql: &str| store.explain(sql).join("\n").contains("RankLimit");
        for (call, bound) in calls.iter().flat_map(|call| ["= 1", "<= 5", "< 3 AND v < 4"].map(|n| (call, n)))
        {
            let sql =
                |r| format!("SELECT ts, r FROM (SELECT *, {call} r FROM m) x WHERE {r} {bound} ORDER BY 1");
            let (limited, reference) = (sql("r"), sql("abs(r)"));
            assert!(is_limited(&limited) && !is_limited(&reference), "{limited}");
            assert_eq!(answer(&store, &limited), answer(&store, &reference), "{limited}");
        }
        for calls in ["dense_rank() OVER x r", "rank() OVER x r, lead(v) OVER x", "rank() OVER x, v r"] {
            let sql = format!("SELECT * FROM (SELECT {calls} FROM m WINDOW x AS (ORDER BY v)) y WHERE r < 3");
            assert!(!is_limited(&sql), "{sql}");
        }
    }
}

#[test]
fn windows_by_table_or_tag_need_no_full_sort() {
    let store = fixture(Layout::Local);
    let plan = |call: &str| store.explain(&format!("SELECT {call} FROM m")).join("\n");
    let by_table = plan("lag(v) OVER (PARTITION BY tbname ORDER BY ts)");
    assert!(!by_table.contains("Sort"), "{by_table}");
    for call in [
        "lag(v) OVER (PARTITION BY g ORDER BY ts)",
        "sum(v) OVER (PARTITION BY g ORDER BY ts)",
        "ntile(3) OVER (PARTITION BY g ORDER BY ts)",
        "sum(v) OVER (PARTITION BY g)",
    ] {
        let by_tag = plan(call);
        assert!(by_tag.contains("SortByRuns") && !by_tag.contains("SortExec"), "{by_tag}");
        let sql = format!("SELECT ts, {call} FROM m ORDER BY ts");
        assert_eq!(answer(&store, &sql), answer(&store, &sql.replace("BY g", "BY g + 0")));
    }
}

#[test]
fn a_join_builds_from_its_smaller_side() {
    let store = fixture(Layout::Local);
    for from in ["m JOIN means ON m.g = means.g", "means JOIN m ON m.g = means.g"] {
        let sql =
            format!("WITH means AS (SELECT g, avg(v) mean FROM m GROUP BY g) SELECT v - mean FROM {from}");
        let plan = store.explain(&sql).join("\n");
        // The build side is printed first.
        assert!(plan.rfind("AggregateExec").unwrap() < plan.find("VnodeScan").unwrap(), "{plan}");
    }
}
