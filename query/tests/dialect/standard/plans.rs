//! Plans that replace DataFusion's: window operators, limited ranks, sorts by runs, and the inputs of joins.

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
        "lag(v) OVER x, sum(v) OVER x",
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
fn window_aggregates_agree_with_the_window_operator() {
    let windows = [
        ("", "PartitionAggregates"),
        ("PARTITION BY tbname", "PartitionAggregates"),
        ("PARTITION BY g, w", "PartitionAggregates"),
        ("PARTITION BY v % 2, ts", "PartitionAggregates"),
        ("PARTITION BY g ORDER BY v", "FrameAggregates"),
        ("ORDER BY w DESC, g", "FrameAggregates"),
        ("PARTITION BY tbname ORDER BY ts ROWS 2 PRECEDING", "FrameAggregates"),
        ("PARTITION BY w ORDER BY ts DESC ROWS BETWEEN 1 PRECEDING AND 4 FOLLOWING", "FrameAggregates"),
        ("PARTITION BY g ORDER BY ts ROWS BETWEEN CURRENT ROW AND UNBOUNDED FOLLOWING", "FrameAggregates"),
    ];
    let calls = "count(*) OVER x, count(w) OVER x, sum(v) OVER x, sum(v::bigint * 3) OVER x, avg(v) OVER x, \
        min(v) OVER x, max(-v::real) OVER x, max(g) OVER x, sum(v::decimal(5, 2)) OVER x";
    for (layout, batch_rows) in [(Layout::Local, 3), (Layout::Local, 100), (Layout::Mixed, 100)] {
        let mut store = fixture(Layout::Local);
        store.set_batch_rows(batch_rows);
        store.distribute(layout);
        for (window, operator) in windows {
            let sql = |more| format!("SELECT *, {calls}, {more} FROM m WINDOW x AS ({window}) ORDER BY ts");
            let (ours, reference) = (sql("true"), sql("row_number() OVER x > 0"));
            let has_operator = |sql: &str| store.explain(sql).join("\n").contains(operator);
            assert!(has_operator(&ours) && !has_operator(&reference), "{ours}");
            assert_eq!(answer(&store, &ours), answer(&store, &reference), "{ours}");
        }
    }
}

#[test]
fn a_value_that_has_left_the_frame_has_no_effect() {
    let store = fixture(Layout::Local);
    let rows = "WITH t AS (SELECT k, v::double v FROM (VALUES (1, 1e20), (2, 1), (3, 2), (4, 7), (5, NULL), (6, 4), \
        (7, 4), (8, NULL), (9, NULL), (10, NULL)) r (k, v))";
    let of_one = "sum avg var var_pop stddev stddev_pop".split(' ').map(|name| format!("{name}(v)"));
    let of_two = "corr covar_pop covar_samp regr_slope regr_intercept regr_r2 regr_avgx regr_avgy regr_sxx regr_syy regr_sxy";
    for call in of_one.chain(of_two.split(' ').map(|name| format!("{name}(v, k)"))) {
        let joined = "generate_series(4, 10) n JOIN t ON k BETWEEN n - 2 AND n";
        let expected = answer(
            &store,
            &format!("{rows} SELECT n, round({call} + 100, 6) FROM {joined} GROUP BY n ORDER BY n"),
        );
        for unit in ["ROWS", "RANGE"] {
            let sliding = format!("SELECT k, {call} OVER (ORDER BY k {unit} 2 PRECEDING) r FROM t");
            let sql = format!("{rows} SELECT k, round(r + 100, 6) FROM ({sliding}) x WHERE k > 3 ORDER BY k");
            assert_eq!(answer(&store, &sql), expected, "{sql}");
        }
    }
}

#[test]
fn both_zeros_are_one_key_of_a_window() {
    let store = fixture(Layout::Local);
    for call in [
        "count(*) OVER (PARTITION BY z)",
        "rank() OVER (ORDER BY z)",
        "sum(k) OVER (ORDER BY z)",
        "lag(k) OVER (PARTITION BY z ORDER BY k)",
    ] {
        let sql = |zero| {
            let rows =
                format!("SELECT k, z::double z FROM (VALUES (1, '0'), (2, '{zero}'), (3, '0')) t (k, z)");
            format!("SELECT k, {call} FROM ({rows}) x ORDER BY k")
        };
        assert_eq!(answer(&store, &sql("-0")), answer(&store, &sql("0")), "{call}");
    }
}

#[test]
fn a_window_with_constant_keys_sees_all_vgroups() {
    for layout in [Layout::Local, Layout::Mixed] {
        let store = fixture(layout);
        for other in
            ["v", "lag(v) OVER (PARTITION BY c ORDER BY v, ts)", "rank() OVER (PARTITION BY c ORDER BY v)"]
        {
            let sql = |count| {
                format!("SELECT ts, {count}, {other} FROM (SELECT ts, v, 1 k, 'c' c FROM m) t ORDER BY v, ts")
            };
            let counted = answer(&store, &sql("count(DISTINCT ts) OVER (PARTITION BY k)"));
            assert_eq!(counted, answer(&store, &sql("45")), "{other}");
        }
    }
}

#[test]
fn columns_without_nulls_pass_through_a_window_over_whole_partitions() {
    let store = fixture(Layout::Local);
    let running = "count(v) OVER (ORDER BY ts ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING)";
    for table in ["t4", "m"] {
        for input in [format!("count(*) n FROM {table} GROUP BY ts, v"), format!("{running} n FROM {table}")]
        {
            let sql = |count| format!("SELECT ts, n, {count} FROM (SELECT ts, {input}) t ORDER BY ts DESC");
            let counted = answer(&store, &sql("count(DISTINCT ts) OVER (PARTITION BY ts)"));
            assert_eq!(counted, answer(&store, &sql("1")), "{input}");
        }
    }
}

#[test]
fn a_semi_join_sees_each_key_of_its_subquery_once() {
    for layout in [Layout::Local, Layout::Mixed] {
        let store = fixture(layout);
        for (condition, plain) in [
            ("g IN (SELECT g FROM m WHERE v > 1)", "g IN (1, 2)"),
            ("v NOT IN (SELECT g FROM m WHERE g > 0)", "v > 2"),
            ("NOT EXISTS (SELECT 1 FROM m n WHERE n.g = m.v)", "v > 2 OR v IS NULL"),
        ] {
            let sql = |condition| format!("SELECT ts FROM m WHERE {condition} ORDER BY ts");
            assert!(store.explain(&sql(condition)).join("\n").contains("AggregateExec"), "{condition}");
            assert_eq!(answer(&store, &sql(condition)), answer(&store, &sql(plain)), "{condition}");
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
        "rank() OVER (PARTITION BY v % 2, upper(w) ORDER BY abs(v - 2.5::float8) DESC)",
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
        "bit_or(v) OVER (PARTITION BY g)",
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
