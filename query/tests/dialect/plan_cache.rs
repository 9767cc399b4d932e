//! Reuse of cached plans.

use model::SqlDialect::{Standard, Tdengine};

use crate::oracle::rows;
use crate::store::Store;

/// A cached plan is reused for another child table and time range.
#[test]
fn cached_plans_answer_as_fresh_ones() {
    let store = Store::with(
        "UTC",
        &[
            "CREATE STABLE m (ts TIMESTAMP, v INT) TAGS (g INT)",
            "CREATE TABLE a USING m TAGS (1) b USING m TAGS (2)",
            "INSERT INTO a VALUES (1000, 1) (2000, 1) (4000, 5) (9000, 2) b VALUES (1500, 7) (5000, 8) (6000, 8)",
        ],
    );
    for shape in [
        "SELECT _wstart, COUNT(*) FROM # SESSION(@.ts, 1s)",
        "SELECT _wstart, COUNT(*) FROM # STATE_WINDOW(@.v)",
        "SELECT _wstart, COUNT(*) FROM # EVENT_WINDOW START WITH @.v > 0 END WITH v > 1",
        "SELECT _wstart, SUM(v) FROM # COUNT_WINDOW(2)",
        "SELECT _wstart, TWA(v), ELAPSED(ts) FROM # INTERVAL(3s)",
        "SELECT tbname, DIFF(v) FROM # PARTITION BY tbname",
        "SELECT TAIL(v, 1) FROM #",
        "SELECT FIRST(@.*) FROM #",
        "SELECT INTERP(v) FROM # RANGE(0, 9000) EVERY(3s) FILL(PREV)",
        "SELECT SUM(v) OVER (ORDER BY @.ts) FROM # ORDER BY ts",
        "SELECT (SELECT COUNT(*) FROM @) FROM #",
    ] {
        for (table, start) in [("a", 0), ("b", 0), ("a", 3000), ("b", 3000)] {
            let sql = shape.replace('#', &format!("@ WHERE ts > {start}")).replace('@', table);
            let cached = store.query(&sql).unwrap_or_else(|error| panic!("{sql}: {error}"));
            assert_eq!(rows(&cached), rows(&store.query_anew(&sql).unwrap()), "{sql}");
        }
    }
}

#[test]
fn users_share_a_plan_unless_it_holds_their_name() {
    let mut store = Store::with(
        "UTC",
        &[
            "CREATE STABLE m (ts TIMESTAMP, v INT) TAGS (owner VARCHAR(16))",
            "CREATE TABLE a USING m TAGS ('ann') b USING m TAGS ('bob@localhost')",
            "INSERT INTO a VALUES (1000, 1) b VALUES (1000, 2)",
            "CREATE VIEW mine AS SELECT ts, v FROM m WHERE owner = CURRENT_USER()",
        ],
    );
    for (dialect, sql, is_shared) in [
        (Tdengine, "SELECT SUM(v) FROM m", true),
        (Tdengine, "SELECT USER(), v FROM a", false),
        (Tdengine, "SELECT v FROM m WHERE owner = CURRENT_USER()", false),
        (Tdengine, "SELECT u FROM (SELECT CURRENT_USER() u FROM a)", false),
        (Tdengine, "SELECT v FROM mine", false),
        (Standard, "SELECT sum(v) FROM m", true),
        (Standard, "SELECT v FROM m WHERE owner = current_user", false),
        (Standard, "WITH r AS (SELECT session_user AS u FROM a) SELECT u FROM r", false),
    ] {
        store.dialect = dialect;
        let hits = ["ann", "bob", "ann"].map(|user| {
            store.session.user = format!("{user}@localhost");
            let before = store.engine.plan_cache_hits();
            assert_eq!(
                rows(&store.query(sql).unwrap()),
                rows(&store.query_anew(sql).unwrap()),
                "{user}: {sql}"
            );
            store.engine.plan_cache_hits() - before
        });
        // The store asks each query twice.
        assert_eq!(hits, [1, 1 + u64::from(is_shared), 2], "{sql}");
    }
}
