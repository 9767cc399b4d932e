//! Which queries tell their scan that they need only the first rows. The vnode's tests check the answers.

use crate::store::Store;

fn store() -> Store {
    Store::with(
        "UTC",
        &[
            "CREATE STABLE m (ts TIMESTAMP, v INT, f FLOAT) TAGS (g INT)",
            "CREATE TABLE a USING m TAGS (1) b USING m TAGS (2)",
        ],
    )
}

/// What follows `top=` on each scan.
fn tops(store: &Store, sql: &str) -> Vec<String> {
    let plan = store.explain(sql).join("\n");
    let tops = plan.lines().filter_map(|line| Some(line.split_once("top=")?.1));
    // The dialect appends the number of the table to a column's name, as in `v#0` or `tbname:0`.
    tops.map(|top| {
        top.split_whitespace()
            .filter_map(|word| word.split(['#', ':']).find(|part| !part.is_empty()))
            .collect::<Vec<_>>()
            .join(" ")
    })
    .collect()
}

#[test]
fn sorts_with_a_limit_bound_their_scans() {
    for store in [store(), store().standard()] {
        for (sql, expected) in [
            ("SELECT * FROM m ORDER BY ts DESC LIMIT 5", &["5 by ts DESC"][..]),
            ("SELECT * FROM m ORDER BY ts LIMIT 5 OFFSET 2", &["7 by ts ASC"]),
            ("SELECT * FROM a ORDER BY ts DESC LIMIT 1", &["1 by ts DESC"]),
            ("SELECT v + 1 FROM m WHERE v > 3 AND g = 1 ORDER BY f DESC, ts LIMIT 2", &["2 by f DESC"]),
            ("SELECT v FROM m ORDER BY g, ts LIMIT 2", &["2 by g ASC"]),
            ("SELECT v FROM m ORDER BY tbname, ts LIMIT 2", &["2 by tbname ASC"]),
            ("SELECT v FROM a UNION ALL SELECT v FROM b ORDER BY v LIMIT 2", &["2 by v ASC"; 2]),
            ("SELECT * FROM m ORDER BY v", &[]),
            ("SELECT * FROM m ORDER BY v LIMIT 100001", &[]),
            ("SELECT * FROM m ORDER BY v % 7 LIMIT 2", &[]),
            ("SELECT * FROM m WHERE v > g ORDER BY v LIMIT 2", &[]),
            ("SELECT DISTINCT v FROM m ORDER BY v LIMIT 2", &[]),
            ("SELECT * FROM (SELECT v FROM a LIMIT 9) t ORDER BY v LIMIT 2", &[]),
        ] {
            assert_eq!(tops(&store, sql), expected, "{sql}");
        }
    }
}

#[test]
fn functions_that_choose_rows_bound_their_scans() {
    let store = store();
    for (sql, expected) in [
        ("SELECT TOP(v, 3), ts FROM m", &["3 by v DESC"][..]),
        ("SELECT BOTTOM(f, 4) FROM a", &["4 by f ASC"]),
        ("SELECT MAX(f), ts, tbname FROM m", &["1 by f DESC"]),
        ("SELECT LAST(v), LAST(f) FROM m WHERE v > 3", &["1 by ts DESC"]),
        ("SELECT LAST_ROW(*) FROM m WHERE v > 3", &["1 by ts DESC"]),
        ("SELECT FIRST(v) FROM m WHERE f > 3", &["1 by ts ASC"]),
        ("SELECT FIRST(v), LAST(v) FROM m WHERE f > 3", &[]),
        ("SELECT LAST(v), COUNT(*) FROM m WHERE f > 3", &[]),
        ("SELECT TOP(v, 3) FROM m PARTITION BY g", &[]),
        ("SELECT SAMPLE(v, 3) FROM m", &[]),
        ("SELECT v, RAND(7) FROM m ORDER BY v LIMIT 2", &[]),
    ] {
        assert_eq!(tops(&store, sql), expected, "{sql}");
    }
}
