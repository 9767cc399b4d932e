//! The stream of a materialized view gives the rows of its query, or the view is refused.

use std::collections::BTreeMap;

use model::{Code, Precision, Result, Value, Zone};
use query::ast::{Statement, StreamStatement};
use query::source::TimeRange;
use query::stream::{ViewStream, translate_view, value_at};

use crate::store::Store;
use crate::stream_targets::rows;

/// Has rows around a clock change in Berlin, NULL in every column and tag, and an integer that no DOUBLE holds.
fn store() -> Store {
    Store::with(
        "America/New_York",
        &[
            "CREATE STABLE s (ts TIMESTAMP, i INT, b BIGINT, f FLOAT, x DOUBLE, p DECIMAL(10,2), ok BOOL, \
             `Note` VARCHAR(8)) TAGS (g INT, site VARCHAR(8))",
            "CREATE TABLE a USING s TAGS (1,'x') c USING s TAGS (NULL,NULL)",
            "INSERT INTO a VALUES ('2024-03-30T22:30:00Z',7,9007199254740993,10.3,0.5,1.25,true,'A') \
             ('2024-03-30T22:45:00Z',NULL,2,0.1,NULL,NULL,NULL,NULL) \
             ('2024-03-31T22:00:00Z',-3,1,NULL,2.5,3.10,false,'a') \
             ('2024-04-01T02:00:00Z',4,5,2.5,4.5,0.05,true,'b') \
             c VALUES ('2024-03-30T23:00:00Z',2,2,1.5,1.5,1.50,false,'b')",
        ],
    )
}

/// Translates the part of the statement after the view's name.
fn translated(store: &Store, rest: &str) -> Result<ViewStream> {
    let Statement::Stream(statement) = store.parse(&format!("CREATE MATERIALIZED VIEW v {rest}"))? else {
        panic!("{rest}")
    };
    let StreamStatement::CreateView(view) = *statement else { panic!("{rest}") };
    translate_view(&view, "db", &store.relations(&view.query.source())?, &store.session)
}

/// The columns and tags of each result, by name.
fn results(view: ViewStream) -> Vec<BTreeMap<String, Value>> {
    let mut store = store();
    store.session.zone = view.zone;
    let schema = view.plan.target_schema().unwrap();
    let plan = view.plan.fit(&schema, Precision::Ms).unwrap();
    let mut all = Vec::new();
    for batch in store.answer(plan.query(None, TimeRange::ALL)).unwrap().batches {
        for row in 0..batch.num_rows() {
            let values = batch.columns().iter().take(schema.columns.len()).map(|c| value_at(c, row).unwrap());
            let values = values.chain(plan.child(&batch, row).unwrap().tags);
            let names = schema.columns.iter().chain(&schema.tags).map(|def| def.name.clone());
            all.push(names.zip(values).collect());
        }
    }
    all
}

/// The last digits of a DOUBLE depend on the order of rows.
fn text(value: &Value) -> String {
    if let Value::Double(double) = value { format!("{double:.9e} ") } else { format!("{value} ") }
}

#[track_caller]
fn check(query: &str) {
    let store = store().standard();
    let answer = store.query(query).unwrap_or_else(|error| panic!("{query}: {error}"));
    let view = translated(&store, &format!("AS {query}")).unwrap_or_else(|error| panic!("{query}: {error}"));
    let sql = view.create.sql.clone();
    let by_name = |row: &BTreeMap<String, Value>| {
        String::from_iter(answer.columns.iter().map(|column| text(&row[&column.name])))
    };
    let mut found = Vec::from_iter(results(view).iter().map(by_name));
    let mut expected =
        Vec::from_iter(rows(&answer).iter().map(|row| String::from_iter(row.iter().map(text))));
    found.sort();
    expected.sort();
    assert!(!expected.is_empty(), "{query}");
    assert_eq!(found, expected, "{query}\n{sql}");
}

#[test]
fn windows_are_those_of_time_bucket() {
    for arguments in [
        "'1 hour', ts",
        "'7 minutes'::interval, ts",
        "INTERVAL '36 hours', s.ts",
        "INTERVAL '1' DAY, ts",
        "'24 hours', ts",
        "'1 day', ts, 'Europe/Berlin'",
        "'1 day', ts, 'CET'",
        "'1 week', ts",
        "'5 days', ts, 'Europe/Berlin'",
        "'1 month', ts",
        "'7 months', ts, 'Europe/Berlin'",
    ] {
        check(&format!("SELECT count(*), time_bucket({arguments}) FROM s GROUP BY 2"));
    }
}

#[test]
fn values_keep_their_standard_meaning() {
    for values in [
        "site AS \"Site\", count(\"Note\"), max(\"Note\"), sum(i), avg(i), stddev(x), variance(x)",
        "first(i, ts), last(i, ts), count(DISTINCT i), max(b) - min(b) AS spread, sum(i) / 1000.0 AS k",
        "sum(p) * 0.3 AS cost, sum(p) + 1 AS more, sum(i) * -1.5 AS half, max(f * f), sum(i)::float8 / 3 AS third",
        "min(f) FILTER (WHERE ok), count(*) FILTER (WHERE NOT ok), sum(coalesce(i, 0.5)), max(abs(nullif(i, 7)))",
        "sum(CASE WHEN i > 0 THEN f ELSE 0 END), max(CASE g WHEN 1 THEN 'it''s \\' END)",
    ] {
        check(&format!("SELECT time_bucket('1 day', ts) AS d, {values} FROM s GROUP BY d, site"));
    }
}

#[test]
fn conditions_keep_their_standard_meaning() {
    for condition in [
        "NOT (i = 7 OR x > 4)",
        "NOT (i IN (7, 4) AND \"Note\" <> 'a') OR NOT x IS NOT NULL",
        "f = 10.3 OR NOT p BETWEEN 1 AND 3.1",
        "ts >= '2024-03-31 18:00' AND tbname = 'a'",
    ] {
        check(&format!(
            "SELECT time_bucket('1 day', ts, 'Europe/Berlin') AS d, tbname AS t, sum(b) FROM s WHERE {condition} \
             GROUP BY 1, 2 HAVING NOT count(*) > 2"
        ));
    }
}

#[test]
fn both_modes_give_the_same_stream() {
    let expected = "CREATE STREAM `db.v` TRIGGER AT_ONCE IGNORE EXPIRED 0 FILL_HISTORY 1 INTO `db`.`v` \
        TAGS (`site` VARCHAR(16382), `tag_tbname` VARCHAR(16382)) SUBTABLE(`site`) AS \
        SELECT _wstart AS `ts`, increase(i) AS `wh` FROM `db`.`s` \
        PARTITION BY site AS `site`, tbname AS `tag_tbname` INTERVAL(1h) CLOSED RIGHT";
    for store in [store(), store().standard()] {
        for rest in [
            "AS SELECT time_bucket('1 hour', ts) AS ts, site, increase(i) AS wh FROM s GROUP BY 1, 2, tbname",
            "WITH (timescaledb.continuous) AS SELECT increase(i) wh, _wstart ts FROM s PARTITION BY site, tbname \
             INTERVAL(1h) WITH NO DATA;",
        ] {
            let sql = translated(&store, rest).unwrap().create.sql;
            assert_eq!(sql.replace('`', ""), expected.replace('`', ""), "{rest}");
        }
    }
}

#[test]
fn counters_close_windows_on_the_right_unless_an_option_says_otherwise() {
    let store = store();
    for (options, value, closes_right) in [
        ("", "sum(i)", false),
        ("", "rate(i) * 2", false),
        ("", "consumption(i, 5) * 2", true),
        ("WITH (closed = 'left')", "increase(i)", false),
        ("WITH (closed = 'right')", "sum(i)", true),
    ] {
        let view =
            translated(&store, &format!("{options} AS SELECT {value} AS w FROM s INTERVAL(1h)")).unwrap();
        assert_eq!(view.plan.closes_right(), closes_right, "{options} {value}");
    }
}

#[test]
fn a_view_has_one_time_zone() {
    let store = store();
    let zone = |options: &str, bucket: &str, filter: &str| {
        let rest =
            format!("{options} AS SELECT time_bucket({bucket}) AS d, sum(i) FROM s {filter} GROUP BY d");
        translated(&store, &rest).ok().map(|view| view.zone)
    };
    let (berlin, in_berlin) = (Zone::parse("Europe/Berlin"), "'1 day', ts, 'Europe/Berlin'");
    assert_eq!(zone("", "'1 day', ts", ""), Some(store.session.zone));
    assert_eq!(zone("", "'24 hours', ts", ""), Some(Zone::UTC));
    assert_eq!(zone("WITH (time_zone = 'Europe/Berlin')", "'1 week', ts", ""), berlin);
    assert_eq!(zone("", "'1 month', ts", ""), Some(store.session.zone));
    assert_eq!(zone("WITH (time_zone = 'Europe/Berlin')", "'1 month', ts", ""), berlin);
    assert_eq!(zone("", in_berlin, "WHERE ts > '2024-01-01T00:00:00Z'"), berlin);
    assert_eq!(zone("", in_berlin, "WHERE ts > '2024-01-01'"), None);
    assert_eq!(zone("WITH (time_zone = 'Asia/Tokyo')", in_berlin, ""), None);
}

#[test]
fn what_has_no_exact_translation_is_refused_by_name() {
    let hourly =
        |value: &str, rest: &str| format!("AS SELECT time_bucket('1 hour', ts) AS h, {value} FROM s {rest}");
    let bucket = |call: &str| format!("AS SELECT {call} AS h, count(*) FROM s GROUP BY 1");
    let in_both = [
        (hourly("count(*)", "GROUP BY 1 ORDER BY 1"), "ORDER BY"),
        (hourly("count(*)", "GROUP BY 1 LIMIT 5"), "LIMIT"),
        (hourly("count(*)", "JOIN a ON true GROUP BY 1"), "a join"),
        (hourly("count(*)", "GROUP BY ts"), "exactly one time_bucket"),
        (hourly("count(*)", "SAMPLE BY 1h"), "SAMPLE BY"),
        (hourly("count(*)", "GROUP BY 1, g + 1"), "without a name"),
        (hourly("tbname, count(*)", "GROUP BY 1, 2"), "tbname"),
        (bucket("time_bucket('1 hour', ts, 'Asia/Kolkata')"), "time zone"),
        (bucket("time_bucket('1 day', ts, '2024-01-01 06:00')"), "origin"),
    ];
    let in_standard = [
        (hourly("sum(i) / 2", "GROUP BY 1"), "division of integers"),
        (hourly("avg(p)", "GROUP BY 1"), "avg(p)"),
        (hourly("count(*)", "WHERE site LIKE 'x%' GROUP BY 1"), "LIKE"),
        (hourly("last(i, b)", "GROUP BY 1"), "last(i, b)"),
        (bucket("date_trunc('hour', ts)"), "date_trunc"),
        ("AS SELECT sum(i) / 2 FROM s INTERVAL(1h)".to_owned(), "division"),
    ];
    let in_dialect = [
        (hourly("last(i, ts)", "GROUP BY 1"), "last of several values"),
        ("AS SELECT count(*) FROM s SESSION(ts, 1h)".to_owned(), "SESSION"),
        ("AS SELECT count(*) FROM s INTERVAL(1h) FILL(NULL)".to_owned(), "FILL"),
    ];
    for (store, own) in [(store().standard(), &in_standard[..]), (store(), &in_dialect[..])] {
        for (rest, named) in in_both.iter().chain(own) {
            let error = translated(&store, rest).unwrap_err();
            assert_eq!(error.code(), Code::NotSupported, "{rest}: {error}");
            assert!(error.message().contains(*named), "{rest}: {error}");
            assert!(error.place().is_some() && !error.help().is_empty(), "{rest}: {error}");
        }
    }
}

#[test]
fn a_key_from_the_time_does_not_change_the_side_of_a_counters_windows() {
    for (key, side) in [("TO_CHAR(ts, 'hh24') < '14'", ""), ("WEEKDAY(_rowts)", ""), ("site", "CLOSED LEFT")]
    {
        let query = format!(
            "AS SELECT _wstart, INCREASE(b) AS n FROM s PARTITION BY {key} AS k INTERVAL(1d, 6h) {side}"
        );
        assert_eq!(translated(&store(), &query).unwrap().plan.closes_right(), side.is_empty(), "{key}");
    }
}

#[test]
fn cols_gives_a_column_for_each_output() {
    let view = |items: &str| {
        results(translated(&store(), &format!("AS SELECT _wstart, {items} FROM a INTERVAL(1y)")).unwrap())
    };
    let found = view("COLS(MAX(x), ts AS at_most, i), COLS(MIN(x), b) AS low");
    assert_eq!(found, view("COLS(MAX(x), ts) at_most, COLS(MAX(x), i) i, COLS(MIN(x), b) low"));
    assert_eq!(found[0]["i"], Value::Int(4));
}
