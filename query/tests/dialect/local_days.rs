//! Windows and TIMETRUNCATE across clock changes. All dates are historical, so no tzdb update moves them.

use model::{Precision, Zone};
use serde_json::json;

use crate::acceptance::answer;
use crate::store::Store;

const HOUR: i64 = 3_600_000;

fn at(text: &str) -> i64 {
    model::parse_timestamp(text, Precision::Ms, Zone::UTC).unwrap()
}

fn table(zone: &str, times: impl IntoIterator<Item = i64>) -> Store {
    let rows: String = times.into_iter().map(|time| format!("({time},1)")).collect();
    Store::with(zone, &["CREATE TABLE t (ts TIMESTAMP, v INT)", &format!("INSERT INTO t VALUES {rows}")])
}

#[test]
fn days_begin_at_their_first_local_instant() {
    for (zone, start, hours) in [
        ("Europe/Berlin", "2024-07-01T00:00+02", 24),
        ("Europe/Berlin", "2024-03-31T00:00+01", 23),
        ("Europe/Berlin", "2024-10-27T00:00+02", 25),
        // Midnight is skipped.
        ("America/Sao_Paulo", "2018-11-04T01:00-02", 23),
        // The hour before midnight is repeated.
        ("America/Sao_Paulo", "2018-02-17T00:00-02", 25),
        // Midnight is repeated.
        ("America/Havana", "2023-11-05T00:00-04", 25),
        // The next day is skipped.
        ("Pacific/Apia", "2011-12-29T00:00-10", 24),
        // The standard offset has changed since.
        ("Europe/Moscow", "2012-01-10T00:00+04", 24),
    ] {
        let start = at(start);
        let end = start + hours * HOUR;
        let mut store = table(zone, (0..=hours).map(|hour| start + hour * HOUR).chain([end - 1]));
        for today in ["2012-01-01", "2024-07-01"] {
            store.session.now_ns = at(today) * 1_000_000;
            let windows =
                json!([[start, end, hours * HOUR, hours + 1], [end, end + 24 * HOUR, 24 * HOUR, 1]]);
            answer(&store, "SELECT _wstart, _wend, _wduration, COUNT(*) FROM t INTERVAL(1d)", windows);
            let sql = "SELECT TIMETRUNCATE(ts, 1d), COUNT(*) FROM t GROUP BY 1 ORDER BY 1";
            answer(&store, sql, json!([[start, hours + 1], [end, 1]]));
        }
    }
}

#[test]
fn offsets_and_sliding_follow_the_wall_clock() {
    let store = table("America/New_York", [at("2024-03-10T05:00-04")]);
    for (clause, windows) in [
        ("INTERVAL(1w)", &[("03-07T00:00-05", "03-14T00:00-04")][..]),
        ("INTERVAL(1d, 6h)", &[("03-09T06:00-05", "03-10T06:00-04")]),
        ("INTERVAL(1d, 150m)", &[("03-10T03:00-04", "03-11T02:30-04")]),
        ("INTERVAL(1n, 14d)", &[("02-15T00:00-05", "03-15T00:00-04")]),
        ("INTERVAL(24h)", &[("03-10T00:00Z", "03-11T00:00Z")]),
        ("WHERE ts >= '2024-03-01 04:00' INTERVAL(1d, AUTO)", &[("03-10T04:00-04", "03-11T04:00-04")]),
        (
            "INTERVAL(2d) SLIDING(1d)",
            &[("03-09T00:00-05", "03-11T00:00-04"), ("03-10T00:00-05", "03-12T00:00-04")],
        ),
        (
            "INTERVAL(1d) SLIDING(12h)",
            &[("03-09T12:00-05", "03-10T12:00-04"), ("03-10T00:00-05", "03-11T00:00-04")],
        ),
    ] {
        let at = |time| at(&format!("2024-{time}"));
        let rows = windows.iter().map(|(start, end)| json!([at(start), at(end), 1]));
        answer(&store, &format!("SELECT _wstart, _wend, COUNT(*) FROM t {clause}"), rows.collect());
    }
    answer(&store, "SELECT TIMETRUNCATE('2024-03-15', 1w)", json!([[at("2024-03-14T00:00-04")]]));
}

#[test]
fn fill_adds_one_window_per_local_day() {
    let store = table("Europe/Berlin", [at("2024-10-26T00:30+02")]);
    let sql = "SELECT _wstart, _wduration, SUM(v) FROM t WHERE ts >= '2024-10-26' AND ts < '2024-10-29' \
               INTERVAL(1d) FILL(VALUE, 0)";
    let days = json!([
        [at("2024-10-26T00:00+02"), 24 * HOUR, 1],
        [at("2024-10-27T00:00+02"), 25 * HOUR, 0],
        [at("2024-10-28T00:00+01"), 24 * HOUR, 0]
    ]);
    answer(&store, sql, days);
}

#[test]
fn timezone_shows_the_current_offset() {
    let mut store = Store::with("Europe/Berlin", &[]);
    for (today, shown) in [("2024-01-01", "Europe/Berlin (+0100)"), ("2024-07-01", "Europe/Berlin (+0200)")] {
        store.session.now_ns = at(today) * 1_000_000;
        answer(&store, "SELECT TIMEZONE()", json!([[shown]]));
    }
}
