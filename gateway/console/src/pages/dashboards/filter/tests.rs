use model::SqlDialect::{Standard, Tdengine};
use model::Zone;
use query::ast::ObjectName;

use super::*;
use crate::pages::dashboards::range::{Offsets, Range};
use crate::pages::dashboards::tables::{Column, Type};

const PERIOD: Period = Period { first_ms: 0, end_ms: 3_600_000 };

/// The super table `s`, and `rooms` without tags.
fn tables() -> Vec<Table> {
    let table = |name: &str, columns: &[(&str, Type, bool)]| Table {
        name: ObjectName::new(None, name),
        database: "home".into(),
        columns: Vec::from_iter(columns.iter().map(|&(name, of_type, is_tag)| Column {
            name: name.into(),
            of_type,
            is_tag,
        })),
        is_view: false,
    };
    let (ts, t) = (("ts", Type::Time, false), ("t", Type::Fraction, false));
    let tags = [("room", Type::Text, true), ("floor", Type::Integer, true), ("tbname", Type::Text, true)];
    vec![table("s", &[&[ts, t][..], &tags[..]].concat()), table("rooms", &[ts, ("name", Type::Text, false)])]
}

fn filtered(sql: &str, dialect: SqlDialect, tag: Option<(&str, &str)>) -> (Query, Shape) {
    let mut query = parse(sql, dialect, PERIOD.interval()).unwrap();
    let shape = Filter { tables: &tables(), period: Some(PERIOD), tag, adds_keys: true }.apply(&mut query);
    (query, shape)
}

/// In `expected`, `RANGE`, `s.RANGE` and `r.RANGE` stand for the conditions on time.
#[track_caller]
fn assert_dialect(sql: &str, tag: Option<(&str, &str)>, expected: &str) {
    let [first, end] = PERIOD.bounds();
    let range = |table| format!("{table}`ts` >= TIMESTAMP '{first}' AND {table}`ts` < TIMESTAMP '{end}'");
    let expected =
        expected.replace("s.RANGE", &range("s.")).replace("WHERE RANGE", &format!("WHERE {}", range("")));
    let expected =
        expected.replace("r.RANGE", &range("r.")).replace("AND RANGE", &format!("AND {}", range("")));
    assert_eq!(filtered(sql, Tdengine, tag).0, query::parser::parse_query(&expected).unwrap());
}

#[track_caller]
fn assert_standard(sql: &str, tag: Option<(&str, &str)>, expected: &str) {
    let [first, end] = PERIOD.bounds().map(|time| format!("CAST('{time}' AS TIMESTAMP WITH TIME ZONE)"));
    let range = |table| format!(r#"{table}"ts" >= {first} AND {table}"ts" < {end}"#);
    let text = filtered(sql, Standard, tag).0.standard().unwrap().query.to_string();
    let text = text.replace(&range(r#""s"."#), "s.RANGE").replace(&range(r#""r"."#), "r.RANGE");
    assert_eq!(text.replace(&range(""), "RANGE"), expected);
}

/// Asserts the tables that the range and the tag leave out, in both modes.
#[track_caller]
fn assert_missed(sql: &str, tag: &str, by_range: &[&str], by_tag: &[&str]) {
    for dialect in [Tdengine, Standard] {
        let shape = filtered(sql, dialect, Some((tag, "a"))).1;
        assert_eq!(shape.range.missed, by_range, "{dialect:?}");
        assert_eq!(shape.tag.missed, by_tag, "{dialect:?}");
    }
}

#[test]
fn a_plain_query_gets_the_range_the_tag_and_its_keys() {
    let tag = Some(("room", "a' OR '1"));
    assert_dialect(
        "SELECT ts, t FROM s WHERE t > 1 OR t < 0",
        tag,
        "SELECT ts, t, tbname FROM s WHERE ((t > 1 OR t < 0) AND RANGE) AND `room` = 'a'' OR ''1'",
    );
    assert_standard(
        "SELECT ts, t FROM s WHERE t > 1 OR t < 0",
        tag,
        r#"SELECT ts, t, "tbname" FROM s WHERE (t > 1 OR t < 0) AND RANGE AND "room" = 'a'' OR ''1'"#,
    );
    assert_dialect(
        "SELECT avg(t) FROM s PARTITION BY room INTERVAL($interval)",
        Some(("floor", "2")),
        "SELECT avg(t), room, _wstart FROM s WHERE RANGE AND `floor` = 2 PARTITION BY room INTERVAL(10s)",
    );
    assert_standard(
        "SELECT time_bucket($interval, ts), '$interval', avg(t) FROM s GROUP BY 1, room",
        Some(("floor", "two")),
        r#"SELECT time_bucket('10 sec', ts), '$interval', avg(t), room FROM s WHERE RANGE AND "floor" = NULL GROUP BY 1, room"#,
    );
}

#[test]
fn the_range_of_windows_that_are_closed_right_includes_its_end() {
    let [first, end] = PERIOD.bounds();
    let closed = format!("WHERE `ts` > TIMESTAMP '{first}' AND `ts` <= TIMESTAMP '{end}'");
    for (items, window, range) in [
        ("CONSUMPTION(t, 5) * 2", "", "WHERE RANGE"),
        ("_wstart, sum(t)", "INTERVAL(1d) CLOSED RIGHT", closed.as_str()),
        ("_wstart, CONSUMPTION(t, 5)", "INTERVAL(1d) CLOSED RIGHT", "WHERE RANGE"),
    ] {
        let sql = |range| format!("SELECT {items} FROM s {range} {window}");
        assert_dialect(&sql(""), None, &sql(range));
    }
}

#[test]
fn a_window_query_without_an_aggregate_gets_no_keys() {
    for window in ["INTERVAL(1m)", "SESSION(ts, 1m)", "EVENT_WINDOW START WITH t > 0 END WITH t < 0"] {
        assert_dialect(
            &format!("SELECT _wstart, _wduration FROM s PARTITION BY tbname {window}"),
            None,
            &format!("SELECT _wstart, _wduration FROM s WHERE RANGE PARTITION BY tbname {window}"),
        );
    }
}

#[test]
fn the_range_replaces_only_sliding_bounds() {
    assert_dialect(
        "SELECT count(*) FROM s WHERE ts > NOW - 5m AND t > 1 AND NOW > _rowts AND ts > t",
        None,
        "SELECT count(*) FROM s WHERE (t > 1 AND ts > t) AND RANGE",
    );
    assert_standard(
        "SELECT count(*) FROM s WHERE (ts BETWEEN now() - INTERVAL '1 hour' AND now() AND t > 1) \
         AND ts >= (SELECT max(ts) FROM s)",
        None,
        "SELECT count(*) FROM s WHERE (t > 1) AND ts >= (SELECT max(ts) FROM s) AND RANGE",
    );
    let [first, end] = PERIOD.bounds();
    assert_dialect(
        "SELECT _irowts, interp(t) FROM s RANGE(NOW - 1h, NOW) EVERY(1m) FILL(PREV)",
        None,
        &format!(
            "SELECT _irowts, interp(t) FROM s RANGE(TIMESTAMP '{first}', TIMESTAMP '{end}') EVERY(1m) FILL(PREV)"
        ),
    );
}

#[test]
fn subqueries_unions_and_joins_are_filtered_at_their_tables() {
    assert_dialect(
        "SELECT max(t) FROM (SELECT t FROM s UNION ALL SELECT s.t FROM s LEFT JOIN rooms r ON s.ts = r.ts)",
        None,
        "SELECT max(t) FROM (SELECT t FROM s WHERE RANGE UNION ALL \
         SELECT s.t FROM s LEFT JOIN rooms r ON s.ts = r.ts AND r.RANGE WHERE s.RANGE)",
    );
    assert_standard(
        "WITH s AS (SELECT t FROM s) SELECT t FROM s UNION ALL SELECT 1",
        None,
        "WITH s AS (SELECT t FROM s WHERE RANGE) SELECT t FROM s UNION ALL SELECT 1",
    );
    assert_standard(
        "SELECT s.ts, r.name FROM rooms AS r JOIN s ON r.name = s.room",
        Some(("room", "a")),
        r#"SELECT s.ts, r.name FROM rooms AS r JOIN s ON r.name = s.room WHERE s.RANGE AND "s"."room" = 'a'"#,
    );
    let (_, shape) =
        filtered("SELECT 1 FROM s FULL JOIN rooms r ON s.ts = r.ts", Standard, Some(("room", "a")));
    assert!(shape.range.limited.is_empty() && shape.tag.limited.is_empty());
}

#[test]
fn a_join_of_two_tables_names_them_unless_the_range_leaves_one_out() {
    for dialect in [Tdengine, Standard] {
        for kind in ["JOIN", "LEFT JOIN", "RIGHT JOIN"] {
            for rooms in ["rooms", "(SELECT ts, name FROM rooms)"] {
                for on in ["r.name = s.room", "r.ts = s.ts", "r.name = s.room AND r.ts <= s.ts"] {
                    let sql = format!("SELECT sum(s.t) FROM s {kind} {rooms} AS r ON {on}");
                    let shape = filtered(&sql, dialect, None).1;
                    let both =
                        shape.range.missed.is_empty().then(|| ["s", "rooms"].map(String::from).to_vec());
                    assert_eq!(shape.limited_in_join(&tables()), both, "{sql}");
                }
            }
        }
        for sql in [
            "SELECT ts FROM s UNION ALL SELECT ts FROM rooms",
            "SELECT s.t FROM s JOIN s AS r ON s.ts = r.ts",
        ] {
            assert_eq!(filtered(sql, dialect, None).1.limited_in_join(&tables()), None, "{sql}");
        }
    }
}

#[test]
fn the_optional_side_of_an_outer_join_is_filtered_in_on() {
    let tag = Some(("room", "a"));
    assert_standard(
        "SELECT r.name, max(s.ts) FROM rooms AS r LEFT JOIN s ON r.name = s.room OR s.t > 1 GROUP BY 1",
        None,
        "SELECT r.name, max(s.ts) FROM rooms AS r LEFT JOIN s ON (r.name = s.room OR s.t > 1) AND s.RANGE GROUP BY 1",
    );
    let right = "SELECT count(*) FROM s AS r RIGHT JOIN s ON r.ts = s.ts";
    assert_dialect(
        right,
        tag,
        "SELECT count(*) FROM s AS r RIGHT JOIN s ON (r.ts = s.ts AND r.RANGE) AND r.`room` = 'a' \
         WHERE s.RANGE AND s.`room` = 'a'",
    );
    assert_standard(
        right,
        tag,
        &format!(r#"{right} AND r.RANGE AND "r"."room" = 'a' WHERE s.RANGE AND "s"."room" = 'a'"#),
    );
    assert_missed(right, "room", &[], &[]);
    assert_standard(
        "SELECT 1 FROM s LEFT JOIN rooms AS r ON s.ts = r.ts RIGHT JOIN (SELECT 1) AS one ON true",
        None,
        "SELECT 1 FROM s LEFT JOIN rooms AS r ON s.ts = r.ts AND r.RANGE RIGHT JOIN (SELECT 1) AS one ON true AND s.RANGE",
    );
}

#[test]
fn subqueries_in_expressions_follow_the_outer_query() {
    let above = "SELECT count(*) FROM s WHERE t > (SELECT avg(t) FROM s)";
    let expected = "SELECT count(*) FROM s WHERE t > (SELECT avg(t) FROM s WHERE RANGE) AND RANGE";
    assert_dialect(above, None, expected);
    assert_standard(above, None, expected);
    assert_missed(above, "room", &[], &[]);
    assert_standard(
        "SELECT (SELECT count(*) FROM s), 1 IN (SELECT t FROM s)",
        Some(("room", "a")),
        r#"SELECT (SELECT count(*) FROM s WHERE RANGE AND "room" = 'a'), 1 IN (SELECT t FROM s WHERE RANGE AND "room" = 'a')"#,
    );
}

#[test]
fn reads_that_may_mean_other_rows_are_left_out_and_named() {
    let (s, rooms, none): (&[&str], &[&str], &[&str]) = (&["s"], &["rooms"], &[]);
    for (rest, by_range, by_tag) in [
        ("WHERE room IN (SELECT name FROM rooms)", rooms, rooms),
        ("WHERE t > (SELECT avg(t) FROM s WHERE ts < '2026-01-02')", s, none),
        ("WHERE ts > '2026-01-02' AND t > (SELECT avg(t) FROM s)", s, none),
        ("WHERE t > (SELECT avg(t) FROM s WHERE floor = 0)", none, s),
        ("WHERE t > (SELECT avg(t) FROM (SELECT t FROM s) AS r)", s, s),
        ("LEFT JOIN s AS r ON s.ts = r.ts AND r.room = 'outside'", none, s),
        ("LEFT JOIN s AS r ON s.room = r.room AND r.ts < s.ts", s, none),
    ] {
        assert_missed(&format!("SELECT count(*) FROM s {rest}"), "room", by_range, by_tag);
    }
    assert_missed("SELECT count(*) FROM s LEFT JOIN s AS r ON s.ts = r.ts", "tbname", none, s);
    for (sql, dialect) in [
        ("SELECT s.t FROM s LEFT ASOF JOIN rooms r ON s.ts >= r.ts", Tdengine),
        ("SELECT s.t FROM s LEFT JOIN rooms r USING (ts)", Standard),
    ] {
        assert_eq!(filtered(sql, dialect, None).1.range.missed, rooms, "{sql}");
    }
}

#[test]
fn the_range_is_left_out_where_it_would_change_the_meaning() {
    let compared = "SELECT avg(t) FROM s WHERE ts >= now() UNION ALL SELECT avg(t) FROM s WHERE ts < now()";
    assert_dialect(compared, None, compared);
    assert_standard(compared, None, compared);
}

/// Asserts that the range leaves `sql` as it is.
#[track_caller]
fn assert_decides_alone(sql: &str, dialect: SqlDialect) {
    let original = parse(sql, dialect, PERIOD.interval()).unwrap();
    let mut query = original.clone();
    let shape =
        Filter { tables: &tables(), period: Some(PERIOD), tag: None, adds_keys: false }.apply(&mut query);
    assert_eq!(query, original, "{sql}");
    assert!(shape.own.kept > 0 && !shape.replaces_bounds && shape.range.limited.is_empty(), "{sql}");
}

#[test]
fn calendar_bounds_stay_and_decide_alone() {
    for sql in [
        "SELECT sum(t) FROM s WHERE ts >= '2026-11-01' AND ts < '2026-12-01'",
        "SELECT sum(t) FROM s WHERE ts BETWEEN '2026-11-01' AND now()",
        "SELECT sum(t) FROM s WHERE ts <= now() AND 1790000000000 < ts",
        "SELECT sum(t) FROM s WHERE ts IN ('2026-11-01', '2026-11-02')",
        "SELECT sum(t) FROM s WHERE t > 1 OR ts = '2026-11-01'",
        "SELECT sum(t) FROM s WHERE NOT (ts < '2026-11-01')",
        "SELECT sum(t) FROM s WHERE to_char(ts, 'yyyy-mm') = '2026-11'",
        "SELECT sum(CASE WHEN ts >= '2026-11-01' THEN t END) FROM s",
        "SELECT sum(t) FROM (SELECT ts AS stamp, t FROM s) AS r WHERE stamp >= '2026-11-01'",
        "SELECT sum(s.t) FROM s JOIN rooms r ON s.ts = r.ts AND s.ts >= '2026-11-01'",
        "SELECT t FROM s WHERE ts = '2026-11-01' UNION ALL SELECT t FROM s",
        "SELECT (SELECT sum(CASE WHEN ts >= '2026-11-01' THEN t END) FROM s) FROM s WHERE ts > '2026-01-01'",
    ] {
        assert_decides_alone(sql, Tdengine);
        assert_decides_alone(sql, Standard);
    }
    for rest in
        ["ts >= TODAY()", "ts = TODAY - 1d", "_c0 > TIMETRUNCATE(NOW, 1d)", "TIMETRUNCATE(ts, 1d) = TODAY()"]
    {
        assert_decides_alone(&format!("SELECT sum(t) FROM s WHERE {rest}"), Tdengine);
    }
    assert_decides_alone("SELECT interp(t) FROM s RANGE(TODAY(), NOW) EVERY(1m) FILL(PREV)", Tdengine);
    for rest in [
        "ts >= CURRENT_DATE",
        "ts >= now()::date",
        "ts >= date_trunc('month', now()) - INTERVAL '1 month'",
        "ts::date = CURRENT_DATE",
        "EXTRACT(year FROM ts) = 2026",
    ] {
        assert_decides_alone(&format!("SELECT sum(t) FROM s WHERE {rest}"), Standard);
    }
    assert_decides_alone("SELECT sum(t) FILTER (WHERE ts >= CURRENT_DATE) FROM s", Standard);
}

#[test]
fn added_bounds_replace_none_of_a_query() {
    let tables = tables();
    let filter = Filter { tables: &tables, period: None, tag: None, adds_keys: false };
    for dialect in [Tdengine, Standard] {
        for own in ["ts < '1970-11-01'", "ts >= '1969-11-01'", "ts >= '1969-11-01' AND ts > now()"] {
            let sql = format!("SELECT sum(t) FROM s WHERE {own}");
            let (mut query, before) = filtered(&sql, dialect, None);
            assert!(filter.add_bounds(&mut query, PERIOD), "{sql}");
            let text = query.standard().map_or_else(|| format!("{query:?}"), |tree| tree.query.to_string());
            assert!(PERIOD.bounds().iter().all(|bound| text.contains(bound)), "{text}");
            assert_eq!(filter.apply(&mut query).own.kept, before.own.kept + 2, "{text}");
        }
    }
    let sql = "SELECT interp(t) FROM s RANGE(TODAY(), NOW) EVERY(1m) FILL(PREV)";
    assert!(!filter.add_bounds(&mut filtered(sql, Tdengine, None).0, PERIOD));
}

#[test]
fn the_range_supplies_a_start_before_any_end() {
    let range = Period { first_ms: 100, end_ms: 200 };
    for (last_ms, first_ms, end_ms) in [(900, 100, 200), (150, 100, 151), (100, 0, 101), (50, -50, 51)] {
        assert_eq!(range.up_to(last_ms), Some(Period { first_ms, end_ms }));
    }
    assert_eq!(range.up_to(i64::MIN), None);
}

#[test]
fn other_conditions_on_time_are_counted_beside_the_range() {
    for (sql, kept, replaces_bounds) in [
        ("SELECT t FROM s WHERE ts < now()", 0, true),
        ("SELECT t FROM s WHERE ts < now() OR t > 1", 1, false),
        ("SELECT t FROM s WHERE ts < now() AND to_char(ts, 'hh24') >= '08'", 1, true),
        ("SELECT t FROM s WHERE ts NOT BETWEEN '2026-11-01' AND '2026-11-02'", 1, false),
        ("SELECT t FROM (SELECT ts, t FROM s) AS r WHERE ts < now()", 1, false),
        ("SELECT room FROM s GROUP BY room HAVING max(ts) < '2026-11-01'", 1, false),
        ("SELECT room FROM s WHERE ts IS NOT NULL GROUP BY room HAVING count(ts) > 1", 0, false),
        ("SELECT s.t FROM s JOIN rooms r ON s.ts = r.ts", 0, false),
    ] {
        for dialect in [Tdengine, Standard] {
            let shape = filtered(sql, dialect, None).1;
            assert_eq!((shape.own.kept, shape.replaces_bounds), (kept, replaces_bounds), "{sql}");
            assert!(shape.range.missed.is_empty(), "{sql}");
        }
    }
}

#[test]
fn constant_bounds_give_the_period_of_a_query() {
    for (rest, times_ms, expected) in [
        ("ts >= 10", &[10][..], Some((10, 100))),
        ("ts < 20", &[20][..], None),
        ("ts = 10", &[10, 10][..], None),
        ("ts > 5 AND t > 1 AND ts BETWEEN 10 AND 20", &[5, 10, 20][..], Some((10, 20))),
        ("ts BETWEEN 10 AND 20 OR ts BETWEEN 40 AND 50", &[10, 20, 40, 50][..], Some((10, 50))),
        ("ts >= 10 OR t > 1", &[10][..], None),
        ("NOT (ts < 10 OR 20 <= ts)", &[10, 20][..], Some((10, 20))),
        ("ts >= 40 UNION ALL SELECT t FROM s WHERE ts BETWEEN 10 AND 20", &[40, 10, 20][..], Some((10, 100))),
        ("ts >= 10 UNION ALL SELECT t FROM s", &[10][..], None),
    ] {
        for dialect in [Tdengine, Standard] {
            let shape = filtered(&format!("SELECT t FROM s WHERE {rest}"), dialect, None).1;
            assert_eq!(shape.own.times.len(), times_ms.len(), "{rest}");
            let times_ms = Vec::from_iter(times_ms.iter().copied().map(Some));
            let period = shape.own.period(&times_ms, shape.timed_selects, 99);
            assert_eq!(period.map(|period| (period.first_ms, period.end_ms)), expected, "{rest}");
        }
    }
}

fn offsets(zone: &str, range: &str) -> Offsets {
    Offsets::new(Zone::parse(zone).unwrap(), Range::parse(range).unwrap().period(0, Zone::UTC))
}

const WINTER: &str = "2026-01-01/2026-02-01";
const SPRING: &str = "2026-03-15/2026-04-15";

#[test]
fn buckets_get_the_zone_unless_they_begin_at_its_midnight() {
    for (zone, range, arguments, gets_zone) in [
        ("Europe/Madrid", WINTER, "'1 day', ts", true),
        ("Europe/Madrid", WINTER, "INTERVAL '6' HOUR, ts", true),
        ("Europe/Madrid", WINTER, "'1 hour 30 min', ts", true),
        ("Europe/Madrid", SPRING, "'2h', ts", true),
        ("Europe/Madrid", SPRING, "'1 hour', ts", false),
        ("Europe/Madrid", WINTER, "'1 month', ts", false),
        ("Europe/Madrid", WINTER, "'1d', ts, 'UTC'", false),
        ("Asia/Kolkata", WINTER, "'1 hour', ts", true),
        ("Asia/Kolkata", WINTER, "'30 min', ts", false),
        ("UTC", WINTER, "'1 day', ts", false),
    ] {
        let mut query =
            parse(&format!("SELECT time_bucket({arguments}) FROM s"), Standard, PERIOD.interval()).unwrap();
        assert_eq!(align_windows(&mut query, &tables(), offsets(zone, range)), None);
        let added = if gets_zone { format!(", '{zone}'") } else { String::new() };
        assert_eq!(
            query.standard().unwrap().query.to_string(),
            format!("SELECT time_bucket({arguments}{added}) FROM s")
        );
    }
}

#[test]
fn windows_get_the_offset_of_midnight() {
    for (zone, range, window, expected, is_misaligned) in [
        ("Europe/Madrid", WINTER, "(6h)", "(6h, 18000000a)", false),
        ("Europe/Madrid", WINTER, "(48h)", "(48h, 82800000a)", false),
        ("Europe/Madrid", WINTER, "(6h) SLIDING(2h)", "(6h, 3600000a) SLIDING(2h)", false),
        ("Europe/Madrid", SPRING, "(6h)", "(6h, 14400000a)", true),
        ("Europe/Madrid", SPRING, "(1h)", "(1h)", false),
        ("Europe/Madrid", SPRING, "(1d)", "(1d)", false),
        ("Europe/Madrid", SPRING, "(6h, 1h)", "(6h, 1h)", false),
        ("Europe/Madrid", SPRING, "(7h)", "(7h)", false),
        ("Asia/Kolkata", SPRING, "(1h)", "(1h, 1800000a)", false),
        ("America/New_York", WINTER, "(12h)", "(12h, 18000000a)", false),
    ] {
        let parsed = |window| {
            let sql = format!("SELECT * FROM (SELECT _wstart, SUM(t) FROM s INTERVAL{window})");
            parse(&sql, Tdengine, PERIOD.interval()).unwrap()
        };
        let mut query = parsed(window);
        let misaligned = align_windows(&mut query, &tables(), offsets(zone, range));
        assert_eq!((query, misaligned.is_some()), (parsed(expected), is_misaligned), "{zone} {window}");
    }
}

#[test]
fn the_length_of_the_outermost_windows_is_known() {
    for (dialect, sql, expected) in [
        (
            Tdengine,
            "SELECT SUM(t) FROM (SELECT _wstart, SUM(t) t FROM s INTERVAL(1h)) INTERVAL(1n)",
            Some("1n"),
        ),
        (Tdengine, "SELECT SUM(t) FROM s INTERVAL($interval)", Some("10s")),
        (Tdengine, "SELECT SUM(t) FROM s SESSION(ts, 1h)", None),
        (Standard, "SELECT time_bucket($interval, ts), sum(t) FROM s GROUP BY 1", Some("10s")),
        (Standard, "SELECT sum(t), date_trunc('month', ts) AS m FROM s GROUP BY 2", Some("1n")),
        (Standard, "SELECT time_bucket('15 minutes'::interval, ts, 'UTC') FROM s", Some("15m")),
        (Standard, "SELECT time_bucket('1.5 hours', ts) FROM s", None),
    ] {
        let window = filtered(sql, dialect, None).1.window;
        assert_eq!(window, expected.and_then(DurationLiteral::parse), "{sql}");
    }
}

#[test]
fn buckets_of_days_get_the_zone_for_times_that_are_renamed_or_computed() {
    for (time, is_aligned) in [
        ("ts", true),
        ("(ts - INTERVAL '1 second')", true),
        ("time_bucket('1 hour', ts)", true),
        ("date_trunc('hour', s.ts)", true),
        ("max(ts)", true),
        ("CAST(ts AS DATE)", false),
        ("ts AT TIME ZONE 'Asia/Tokyo'", false),
    ] {
        for sql in [
            format!("SELECT time_bucket('1 day', {time}) FROM s"),
            format!("SELECT time_bucket('1 day', x.h) FROM (SELECT {time} AS h FROM s) AS x"),
            format!(
                "WITH a AS (SELECT {time} AS h FROM s), b AS (SELECT h AS g FROM a) SELECT time_bucket('1 day', g) FROM b"
            ),
        ] {
            let mut query = parse(&sql, Standard, PERIOD.interval()).unwrap();
            align_windows(&mut query, &tables(), offsets("Europe/Madrid", WINTER));
            let text = query.standard().unwrap().query.to_string();
            assert_eq!(text.contains("Europe/Madrid"), is_aligned, "{text}");
        }
    }
}

#[test]
fn grouping_keys_and_renamed_tags_are_keys() {
    for dialect in [Tdengine, Standard] {
        let sql = "SELECT floor AS f, t > 1 AS warm, count(*) AS n FROM s GROUP BY floor, 2";
        assert_eq!(filtered(sql, dialect, None).1.keys, ["room", "floor", "tbname", "f", "warm"]);
    }
}

#[test]
fn a_value_with_the_name_of_a_tag_is_no_key() {
    for dialect in [Tdengine, Standard] {
        for value in ["sum(floor)", "floor * t", "t"] {
            let sql = format!("SELECT room, {value} AS floor FROM s");
            assert!(!filtered(&sql, dialect, None).1.keys.contains(&"floor".to_owned()), "{sql}");
        }
    }
}

#[test]
fn grouping_keys_need_no_name() {
    for keys in ["1", "floor + 1", "ALL"] {
        let sql = format!("SELECT floor + 1, sum(t) FROM s GROUP BY {keys}");
        assert_eq!(filtered(&sql, Standard, None).1.unnamed_keys, [0], "{sql}");
    }
}

#[test]
fn each_name_of_the_time_keeps_child_tables_apart() {
    for time in ["ts", "_rowts", "_c0"] {
        assert!(filtered(&format!("SELECT {time}, t FROM s"), Tdengine, None).1.adds_tbname, "{time}");
    }
}

#[test]
fn only_one_query_is_accepted() {
    for dialect in [Tdengine, Standard] {
        for sql in [
            "",
            "DROP DATABASE home",
            "/* SELECT */ INSERT INTO a SELECT * FROM s",
            "SELECT 1; DELETE FROM s",
            "EXPLAIN ANALYZE SELECT 1",
            "WITH gone AS (DELETE FROM s RETURNING *) SELECT * FROM gone",
            "SELECT * INTO a FROM s",
        ] {
            assert!(parse(sql, dialect, PERIOD.interval()).is_err(), "{sql}");
        }
        let error = parse("SELECT $interval, ) FROM s;", dialect, PERIOD.interval()).unwrap_err();
        assert_eq!(error.place().map(|place| place.column), Some(19), "{error}");
    }
}
