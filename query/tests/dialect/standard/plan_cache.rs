//! Cached plans answer as fresh ones, are shared where they can be, and are not where they must not be.

use model::Zone;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};

use super::lines;
use crate::store::{Layout, Store};

/// 2024-03-31T00:00:00Z. The clocks of Berlin go forward an hour later.
const NIGHT_S: i64 = 1_711_843_200;
const CHILDREN: [&str; 4] = ["a", "b", "c", "d"];

/// `@` is the table, and `#` its conditions. Each has a total order.
const SHAPES: &[&str] = &[
    "SELECT *, tbname FROM @ WHERE # ORDER BY ts, tbname",
    "SELECT count(*), sum(v), min(ts), max(site) FROM @ WHERE #",
    "SELECT ts, v FROM @ WHERE v > 2 AND # ORDER BY v DESC, ts, tbname LIMIT 3",
    "SELECT time_bucket('2 hours', ts) AS time, site, avg(v) FROM @ WHERE (#) AND g < 3 GROUP BY 1, 2 ORDER BY 1, 2",
    "SELECT DISTINCT ON (tbname) tbname, ts, v FROM @ m WHERE # AND m.site <> 'y' ORDER BY tbname, ts DESC",
    "SELECT ts, v - lag(v) OVER w, sum(v) OVER (PARTITION BY tbname) FROM @ WHERE #
     WINDOW w AS (PARTITION BY tbname ORDER BY ts) ORDER BY ts, tbname",
    "SELECT g, count(DISTINCT v) FROM (SELECT g, v, tbname FROM @ WHERE #) s WHERE tbname IN ('a', 'b', 'c')
     GROUP BY ROLLUP (g) ORDER BY 1, 2",
    "WITH r AS (SELECT v FROM @ WHERE #) SELECT v FROM r UNION SELECT -v FROM r UNION ALL SELECT v FROM plain ORDER BY 1",
];

fn store(zone: &str, precision: &str) -> Store {
    let mut statements = vec![
        format!("CREATE DATABASE p PRECISION '{precision}' KEEP 36500"),
        "USE p".to_owned(),
        "CREATE STABLE m (ts TIMESTAMP, v INT) TAGS (site VARCHAR(8), g TINYINT)".to_owned(),
        "CREATE TABLE a USING m TAGS ('x', 1) b USING m TAGS ('y', 1) c USING m TAGS ('x', 2) d USING m TAGS (NULL, -3)"
            .to_owned(),
        "CREATE TABLE plain (ts TIMESTAMP, v INT)".to_owned(),
        "INSERT INTO plain VALUES ('2024-03-31T00:00:00Z', 100)".to_owned(),
    ];
    for (index, child) in CHILDREN.iter().enumerate() {
        let row = |step: usize| {
            let (day, hour, fraction) = (30 + step / 10, step % 10 / 2, step % 2);
            format!("('2024-03-{day}T0{hour}:00:00.00{fraction}Z', {})", (step * 7 + index) % 11)
        };
        statements
            .push(format!("INSERT INTO {child} VALUES {}", (0..20).map(row).collect::<Vec<_>>().join(" ")));
    }
    Store::with(zone, &statements.iter().map(String::as_str).collect::<Vec<_>>()).standard()
}

/// Checks that `sql` answers as it does with a plan of its own. Returns how many of its two runs found a cached plan.
fn hits(store: &Store, sql: &str) -> u64 {
    let before = store.engine.plan_cache_hits();
    let answer = |answer: model::Result<crate::store::Answer>| {
        answer
            .map(|answer| (lines(&answer, store.session.zone), answer.columns))
            .map_err(|error| (error.to_string(), error.place()))
    };
    assert_eq!(answer(store.query(sql)), answer(store.query_anew(sql)), "{sql} in {:?}", store.session);
    store.engine.plan_cache_hits() - before
}

fn pick<'a>(rng: &mut StdRng, choices: &[&'a str]) -> &'a str {
    choices.choose(rng).copied().unwrap()
}

/// A time on, beside or between the stored ones, in one of the ways to write it.
fn time(rng: &mut StdRng) -> String {
    let (day, hour) = (rng.random_range(30..=31), rng.random_range(0..6_i64));
    let fraction = pick(rng, &["", "", ".001", ".0005", ".000000001"]);
    let text = format!("'2024-03-{day} 0{hour}:00:00{fraction}{}'", pick(rng, &["", "Z", "+02:00"]));
    let interval =
        pick(rng, &["INTERVAL '1 hour'", "INTERVAL '1 day'", "'90 min'::interval", "INTERVAL '2' HOUR"]);
    match rng.random_range(0..12) {
        0 | 1 => text,
        2 => format!("{text}::timestamptz"),
        3 => format!("TIMESTAMP {text}"),
        4 => format!("CAST({text} AS TIMESTAMPTZ) + {interval}"),
        5 => format!("({text}::timestamp - {interval})"),
        6 => "current_timestamp".to_owned(),
        7 | 8 => format!("now() - {interval}"),
        9 => format!("date_trunc('hour', now()) - {interval}"),
        10 => format!("to_timestamp({})", NIGHT_S + hour * 3600),
        _ => pick(rng, &["current_date", "CURRENT_DATE", "(current_date)"]).to_owned(),
    }
}

fn time_condition(rng: &mut StdRng) -> String {
    let op = pick(rng, &["<", "<=", ">", ">=", ">=", "="]);
    match rng.random_range(0..8) {
        0..3 => format!("ts {op} {}", time(rng)),
        3 => format!("{} {op} \"ts\"", time(rng)),
        4 => format!("TS >= {} AND ts < {}", time(rng), time(rng)),
        5 => format!("ts::date {op} '2024-03-31'"),
        _ => format!("ts BETWEEN {} AND {}", time(rng), time(rng)),
    }
}

fn device_condition(rng: &mut StdRng) -> &'static str {
    pick(
        rng,
        &[
            "tbname = 'a'",
            "'b' = tbname",
            "tbname IN ('c', 'a', 'c', 'none')",
            "tbname = 'A'",
            "tbname IN ('a', 'b') AND tbname = ANY (ARRAY['b', 'd'])",
            "site = 'x'",
            "site IN ('x', 'y'::varchar)",
            "g = 1",
            "g = '2'",
            "g IN (-3, 2::int) AND site = 'x'",
            "g IN (1, 2, 4, 5, -3) AND tbname IN ('a', 'd')",
        ],
    )
}

fn check_shapes(seed: u64, zone: &str, precision: &str, layout: Layout) {
    let mut rng = StdRng::seed_from_u64(seed);
    let mut store = store(zone, precision);
    store.distribute(layout);
    for shape in SHAPES {
        for reads_child in [false, true] {
            for round in 0..4 {
                store.session.now_ns = (NIGHT_S + rng.random_range(0..5_i64) * 3600) * 1_000_000_000
                    + [0, 1, 1_000_000_i64].choose(&mut rng).unwrap();
                let mut conditions = time_condition(&mut rng);
                if !reads_child && rng.random_bool(0.8) {
                    conditions = format!("{} AND {conditions}", device_condition(&mut rng));
                }
                let table = if reads_child { pick(&mut rng, &CHILDREN) } else { "m" };
                let sql = shape.replace('@', table).replace('#', &conditions);
                assert_eq!(hits(&store, &sql), if round == 0 { 1 } else { 2 }, "{sql}");
            }
        }
    }
}

#[test]
fn other_devices_and_times_share_a_plan() {
    check_shapes(1, "Europe/Berlin", "ms", Layout::Local);
}

#[test]
fn plans_are_shared_with_nanoseconds_and_remote_scans() {
    check_shapes(2, "+05:30", "ns", Layout::Mixed);
}

#[test]
fn time_bounds_are_those_of_the_planner() {
    let mut rng = StdRng::seed_from_u64(3);
    for (zone, precision) in [("Europe/Berlin", "us"), ("-03:00", "ms")] {
        let mut store = store(zone, precision);
        for _ in 0..60 {
            store.session.now_ns = (NIGHT_S + rng.random_range(0..5_i64) * 3600) * 1_000_000_000 + 999;
            assert!(hits(&store, &format!("SELECT ts FROM a WHERE {}", time_condition(&mut rng))) > 0);
        }
    }
}

#[test]
fn other_conditions_stay_in_the_plan() {
    let store = store("UTC", "ms");
    for condition in [
        "v > 3",
        "v > 4",
        "ts > '2024-03-31' OR v = 1",
        "NOT ts > '2024-03-31'",
        "ts NOT BETWEEN '2024-03-30 01:00' AND '2024-03-31'",
        "ts <> '2024-03-31'",
        "ts > ts - INTERVAL '1 hour'",
        "tbname NOT IN ('a')",
        "tbname IN ('a', NULL)",
        "tbname = 'ab'::varchar(1)",
        "g = 1000",
        "g = 1.5",
        "site = tbname",
    ] {
        assert_eq!(
            hits(&store, &format!("SELECT count(*), sum(v) FROM m WHERE {condition}")),
            1,
            "{condition}"
        );
    }
}

#[test]
fn conditions_reach_only_the_scans_of_their_own_select() {
    let store = store("UTC", "ms");
    for shape in [
        "SELECT count(*) FROM m WHERE ts > # UNION ALL SELECT count(*) FROM m ORDER BY 1",
        "SELECT count(*) FROM m WHERE ts > # UNION ALL SELECT count(*) FROM p.m ORDER BY 1",
        "SELECT count(*) FROM a WHERE ts > # UNION ALL SELECT count(*) FROM b UNION ALL SELECT count(*) FROM m ORDER BY 1",
        "SELECT count(*) FROM a WHERE ts > # UNION ALL SELECT count(*) FROM p.a ORDER BY 1",
        "SELECT count(*) FROM (SELECT ts FROM a ORDER BY ts LIMIT 15) s WHERE ts > #",
        "WITH a AS (SELECT ts + INTERVAL '1 day' AS ts FROM a) SELECT count(*) FROM a WHERE ts > #",
        "SELECT count(*) FROM a s (time, ts) WHERE ts > 3 AND time > #",
        "SELECT count(*) FROM a WHERE ts > # AND ts < CAST(NULL AS TIMESTAMPTZ)",
        "SELECT a.*, a.v FROM a WHERE a.ts > # ORDER BY 1",
        "SELECT p.a.v FROM p.a WHERE p.a.ts > # ORDER BY ts",
    ] {
        for time in ["'2024-03-30 02:00'", "'2024-03-31 02:00'"] {
            let sql = shape.replace('#', time);
            store.query_anew(&sql).unwrap_or_else(|error| panic!("{sql}: {error}"));
            hits(&store, &sql);
        }
    }
}

#[test]
fn errors_refer_to_the_query_as_written() {
    let store = store("UTC", "ms");
    assert_eq!(hits(&store, "SELECT v FROM a WHERE ts > '2024-01-01'"), 1);
    for sql in [
        "SELECT v FROM a WHERE ts > 'soon'",
        "SELECT v FROM a WHERE b.ts > '2024-01-01'",
        "SELECT v FROM a s WHERE a.ts > '2024-01-01'",
        "SELECT b.v FROM a WHERE ts > '2024-01-01'",
        "SELECT w FROM a WHERE ts > '2024-01-01'",
        "SELECT v FROM m WHERE g = 70000::smallint",
    ] {
        assert!(store.query(sql).is_err(), "{sql}");
        hits(&store, sql);
    }
}

#[test]
fn plans_with_state_or_the_time_are_not_cached() {
    let mut store = store("UTC", "ms");
    store.run("CREATE VIEW recent AS SELECT v FROM a WHERE ts > now() - INTERVAL '1 hour'").unwrap();
    for sql in [
        "SELECT now()",
        "SELECT current_date, count(*) FROM a WHERE ts > now()",
        "SELECT max(age(ts)) FROM a",
        "SELECT count(*) FROM a WHERE ts > now() OR v = 1",
        "SELECT count(*) FROM recent",
        "SELECT count(*) FROM a JOIN b USING (ts)",
        "SELECT count(*) FROM a, b",
        "SELECT count(*) FROM a WHERE v > (SELECT avg(v) FROM b)",
        "SELECT v FROM a INTERSECT SELECT v FROM b ORDER BY 1",
        "SELECT * FROM generate_series(1, 3)",
        "WITH RECURSIVE r (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM r WHERE n < 3) SELECT n FROM r",
        "SELECT time_bucket_gapfill('1 hour', ts), count(*) FROM a
         WHERE ts >= '2024-03-31' AND ts < '2024-03-31 08:00' GROUP BY 1 ORDER BY 1",
    ] {
        for hours in [-24, 2] {
            store.session.now_ns = (NIGHT_S + hours * 3600) * 1_000_000_000;
            store.query_anew(sql).unwrap_or_else(|error| panic!("{sql}: {error}"));
            assert_eq!(hits(&store, sql), 0, "{sql}");
        }
    }
}

#[test]
fn random_is_drawn_for_each_execution() {
    let store = store("UTC", "ms");
    for sql in ["SELECT random()", "VALUES (random())", "SELECT random() FROM plain"] {
        let draw = || lines(&store.query(sql).unwrap(), Zone::UTC);
        assert_ne!(draw(), draw(), "{sql}");
    }
}

#[test]
fn another_session_or_table_gets_another_plan() {
    let mut store = store("UTC", "ms");
    let sql = "SELECT current_user, ts::date::text, * FROM plain WHERE ts >= '2024-03-30'";
    assert_eq!([hits(&store, sql), hits(&store, sql)], [1, 2]);
    store.session.zone = Zone::parse("America/New_York").unwrap();
    assert_eq!(hits(&store, sql), 1);
    store.session.user = "other@localhost".to_owned();
    assert_eq!(hits(&store, sql), 1);
    store.run("CREATE TABLE plain (ts TIMESTAMP, w DOUBLE)").unwrap();
    assert_eq!(hits(&store, sql), 1);
    store.run("USE db").unwrap();
    store.run("CREATE TABLE plain (ts TIMESTAMP, w DOUBLE)").unwrap();
    assert_eq!(hits(&store, sql), 1);
}

#[test]
fn a_column_called_tbname_is_not_the_name_of_the_table() {
    let statements = [
        "CREATE STABLE s (ts TIMESTAMP, `tbname` VARCHAR(8)) TAGS (g INT)",
        "INSERT INTO a USING s TAGS (1) VALUES (1000, 'b')",
    ];
    let store = Store::with("UTC", &statements).standard();
    assert_eq!(lines(&store.query("SELECT g FROM s WHERE tbname = 'b'").unwrap(), Zone::UTC), "1");
}
