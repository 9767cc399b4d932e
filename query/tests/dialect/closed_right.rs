//! INTERVAL with CLOSED RIGHT.

use serde_json::json;

use crate::acceptance::answer;
use crate::oracle::rows;
use crate::store::{Layout, Store};

/// 2024-10-25 at midnight in Berlin, two days before the clocks change.
const ORIGIN: i64 = 1_729_807_200_000;
const HOUR: i64 = 3_600_000;

/// Two tables with rows on full hours and next to them, all `shift_ms` later.
fn hours(shift_ms: i64) -> Store {
    let values = |step: usize| {
        let times = (0..200_i64).step_by(step).flat_map(|hour| [-1, 0, 1].map(|ms| hour * HOUR + ms));
        String::from_iter(times.zip(0..).map(|(time, v)| format!("({},{v})", ORIGIN + time + shift_ms)))
    };
    let mut store = Store::with(
        "Europe/Berlin",
        &[
            "CREATE STABLE s (ts TIMESTAMP, v INT) TAGS (g INT)",
            "CREATE TABLE a USING s TAGS (1) b USING s TAGS (2)",
            &format!("INSERT INTO a VALUES {} b VALUES {}", values(13), values(24)),
        ],
    );
    store.set_batch_rows(16);
    store
}

#[test]
fn a_row_is_in_the_windows_of_the_tick_before_it() {
    let (mut store, earlier) = (hours(0), hours(-1));
    store.distribute(Layout::Mixed);
    let (first, last) = (ORIGIN, ORIGIN + 169 * HOUR);
    for (window, fill) in [
        ("INTERVAL(1h)", ""),
        ("INTERVAL(1d)", "FILL(NULL)"),
        ("INTERVAL(1d, 13h)", "FILL(PREV)"),
        ("INTERVAL(7h, AUTO)", "FILL(LINEAR)"),
        ("INTERVAL(2d) SLIDING(1d)", "FILL(NULL)"),
        ("INTERVAL(1n)", ""),
    ] {
        // With a counter, the range is shifted too.
        for (value, side, after, before) in [
            ("SUM(v)", "CLOSED RIGHT", ">", "<="),
            ("INCREASE(v)", "CLOSED RIGHT", ">=", "<"),
            ("INCREASE(v)", "", ">=", "<"),
        ] {
            let sql = |side: &str, after: &str, before: &str| {
                format!(
                    "SELECT g, _wstart, _wend, COUNT(*), LAST(v), {value} FROM s WHERE ts {after} {first} \
                     AND ts {before} {last} PARTITION BY g {window} {side} {fill} ORDER BY 1, 2"
                )
            };
            let expected = rows(&earlier.query(&sql("CLOSED LEFT", ">=", "<")).unwrap());
            answer(&store, &sql(side, after, before), json!(expected));
        }
    }
}

fn ramp() -> Store {
    Store::with(
        "UTC",
        &["CREATE TABLE t (ts TIMESTAMP, v INT)", "INSERT INTO t VALUES (0,0) (1000,10) (1500,15) (2500,25)"],
    )
}

#[test]
fn twa_and_elapsed_reach_both_bounds() {
    answer(
        &ramp(),
        "SELECT _wstart, TWA(v), ELAPSED(ts) FROM t INTERVAL(1s) CLOSED RIGHT",
        json!([[-1000, 0.0, 0.0], [0, 5.0, 1000.0], [1000, 15.0, 1000.0], [2000, 22.5, 500.0]]),
    );
}

#[test]
fn external_windows_keep_the_closed_side() {
    let windows = "SELECT _wstart, _wend, COUNT(*) AS n FROM t INTERVAL(1s) CLOSED RIGHT";
    answer(
        &ramp(),
        &format!("SELECT _wstart, SUM(v) FROM t EXTERNAL_WINDOW(({windows}) w)"),
        json!([[-1000, 0], [0, 10], [1000, 15], [2000, 25]]),
    );
}
