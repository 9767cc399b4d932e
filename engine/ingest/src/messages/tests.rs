//! Payloads, from their bytes to their rows.

use std::sync::Arc;

use model::{DataType, Precision, StableInfo, TableSchema, TableUid, Zone};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::{Value as Json, json};

use super::tolerant_json::Syntax;
use super::{Binder, Rejections, Row, Series, json};
use crate::{Datum, NeededSchema, SchemaRules, Style, TimeRules, ValueRules};

static UTC: TimeRules = TimeRules::in_zone(Zone::UTC);

/// Each as `key=value`, with the start of the value.
pub(super) fn shown(rejected: &Rejections) -> Vec<String> {
    let all = rejected.entries().iter().map(|(_, entry)| (&entry.key, String::from_utf8_lossy(&entry.value)));
    all.map(|(key, value)| format!("{key}={value:.30}")).collect()
}

fn parse(payload: &[u8]) -> (Option<Json>, Vec<String>) {
    let mut rejected = Rejections::default();
    (json::parse(payload, &mut rejected).ok(), shown(&rejected))
}

/// For a table with the integer columns `a` and `b`, which keeps the first million ticks. `a` may be a composite key.
fn binder(has_key: bool) -> Binder<'static> {
    let columns = [("ts", DataType::Timestamp), ("a", DataType::BigInt), ("b", DataType::BigInt)];
    let columns = columns.map(|(name, data_type)| (name.to_owned(), data_type)).into();
    let mut schema = TableSchema::new(columns, vec![("site".into(), DataType::NChar(8))]);
    schema.columns[1].is_key = has_key;
    let stable = StableInfo {
        uid: TableUid(1),
        name: "s".into(),
        schema: Arc::new(schema),
        create_time_ns: 0,
        comment: None,
    };
    let rules = SchemaRules { style: Style::Messages, auto_columns: true, now_ns: 0 };
    let needed = NeededSchema::new("s", Some(Arc::new(stable)), rules, Arc::default());
    let rules = ValueRules {
        type_cast: true,
        integers_as_bigint: true,
        max_string_bytes: 0,
        precision: Precision::Ms,
        time: &UTC,
        received_ns: 0,
    };
    Binder::new(needed, rules, 0..=1_000_000)
}

/// Each row as `tick position=value ..`, with `now` for a missing time.
fn bind(binder: &mut Binder<'_>, document: &Json) -> Vec<String> {
    let points = json::telemetry(document, &mut binder.rejected);
    let child = binder.bind(&Series { table: "t".into(), tags: Vec::new(), points });
    let show = |row: &Row| {
        let cells =
            String::from_iter(row.cells.iter().map(|(position, value)| format!(" {position}={value}")));
        row.tick.map_or_else(|| "now".to_owned(), |tick| tick.to_string()) + &cells
    };
    child.iter().flat_map(|child| &child.rows).map(show).collect()
}

#[test]
fn a_value_that_is_not_json_costs_only_itself() {
    let (document, rejected) =
        parse(b"{\"t\": NaN, \"unit\": \"\xb0C\", \"x\": {\"y\": [inf, 2]}, \"\xff\": [1], \"s\": \"\\ud800\\\"\", \"h\": 5}\0");
    assert_eq!(
        document.unwrap(),
        json!({"t": "NaN", "unit": null, "x": {"y": [null, 2]}, "s": null, "h": 5})
    );
    assert_eq!(rejected, ["unit=\u{fffd}C", "x.y=inf", "\u{fffd}=[1]", r#"s=\ud800\""#]);
}

#[test]
fn a_local_time_that_occurs_twice_is_the_one_nearer_to_the_receive_time() {
    /// 2026-10-25T01:00:00Z, when Berlin's clocks go back from 03:00 to 02:00.
    const CHANGE_S: i64 = 1_792_890_000;
    for (format, text) in [(None, "2026-10-25T02:00:05"), (Some("%d.%m.%Y %T"), "25.10.2026 02:00:05")] {
        let time = TimeRules::parse(None, Some("Europe/Berlin"), format, Zone::UTC).unwrap();
        // Seconds after the change. A default time is that of a rule chain's message.
        for (received_s, default_s, expected_s) in [
            (-3_590, None, -3_595),
            (-1_800, None, -3_595),
            (0, None, 5),
            (86_400, None, 5),
            (86_400, Some(-3_590), -3_595),
        ] {
            let ns = |seconds: i64| (CHANGE_S + seconds) * 1_000_000_000;
            let rules = ValueRules {
                type_cast: true,
                integers_as_bigint: true,
                max_string_bytes: 0,
                precision: Precision::Ms,
                time: &time,
                received_ns: ns(received_s),
            };
            let mut binder = Binder::new(binder(false).needed, rules, 0..=i64::MAX);
            let document = json!({"ts": text, "a": 1});
            let mut points = json::telemetry(&document, &mut binder.rejected);
            points[0].default_ns = default_s.map(ns);
            let child = binder.bind(&Series { table: "t".into(), tags: Vec::new(), points }).unwrap();
            assert_eq!(child.rows[0].tick, Some((CHANGE_S + expected_s) * 1_000), "{text} {received_s}");
        }
    }
}

#[test]
fn only_a_local_time_that_the_clocks_skip_gets_a_warning() {
    let rules = TimeRules::parse(None, Some("Europe/Berlin"), None, Zone::UTC).unwrap();
    for (text, is_skipped) in [
        ("2026-03-29T02:30:00", true),
        ("2026-03-29T01:30:00", false),
        ("2026-03-29T03:30:00", false),
        ("2026-03-29T02:30:00+01:00", false),
        ("2026-10-25T02:30:00", false),
    ] {
        let (mut rejected, document) = (binder(false).rejected, json!({"ts": text, "a": 1}));
        let points = json::telemetry(&document, &mut rejected);
        let time = &points[0].fields.iter().find(|(key, _)| key == "ts").unwrap().1;
        let ticks = rules.ticks(time, Precision::Ms, 0).unwrap().unwrap();
        assert_eq!(rules.skipped(time, ticks, Precision::Ms).is_some(), is_skipped, "{text}");
    }
}

#[test]
fn a_backdated_message_gives_its_time_to_rows_without_one_within_keep() {
    let (mut binder, document) = (binder(false), json!([{"a": 1}, {"ts": 5, "a": 2}]));
    binder.backdate(7_000_000);
    assert_eq!(bind(&mut binder, &document), ["7 1=1", "5 1=2"]);
    binder.backdate(-1);
    assert_eq!(bind(&mut binder, &document), ["5 1=2"]);
    assert_eq!(binder.rejected.entries().len(), 1);
}

#[test]
fn rows_with_their_own_times_are_sorted_and_equal_times_keep_their_order() {
    for digits in 0..81_i64 {
        let ticks = [1, 3, 9, 27].map(|weight: i64| digits / weight % 3 + 1);
        let rows = Vec::from_iter(ticks.into_iter().zip(0_i64..));
        let document = Json::from_iter(rows.iter().map(|(tick, a)| json!({"ts": tick, "a": a})));
        let mut expected = Vec::new();
        for wanted in 1..=3_i64 {
            let equal = rows.iter().filter(|(tick, _)| *tick == wanted);
            expected.extend(equal.map(|(tick, a)| format!("{tick} 1={a}")));
        }
        assert_eq!(bind(&mut binder(false), &document), expected);
    }
}

#[test]
fn a_lone_missing_marker_is_a_string() {
    assert_eq!(parse(b"unavailable\n"), (Some(json!("unavailable")), vec![]));
}

#[test]
fn a_broken_structure_gives_no_values() {
    for payload in
        ["", "Online", "{", r#"{"a":1,"b":2"#, r#"{"a":x,}"#, r#"{"a":1 2}"#, r#"{"a":"x}"#, "[1]]", "{a:1}"]
    {
        assert_eq!(parse(payload.as_bytes()), (None, vec![]), "{payload}");
    }
}

#[test]
fn too_much_nesting_costs_the_value_of_one_key() {
    let nested = |depth: usize| format!("{}1{}", r#"{"n":["#.repeat(depth / 2), "]}".repeat(depth / 2));
    assert!(parse(nested(32).as_bytes()).1.is_empty());
    for depth in [32, 200, 20_000] {
        let deep = nested(depth);
        let (document, rejected) =
            parse(format!(r#"[{{"a":{deep},"b":1}},{{"ts":1,"values":{{"c":{deep},"d":2}}}}]"#).as_bytes());
        assert_eq!(document.unwrap(), json!([{"a": null, "b": 1}, {"ts": 1, "values": {"c": null, "d": 2}}]));
        assert_eq!(rejected, [format!("a={deep:.30}"), format!("values.c={deep:.30}")]);
    }
}

#[test]
fn the_tolerant_reader_agrees_with_the_strict_one() {
    let seed = br#"[{"a": -1.5e3, "b": "x\"\\", "c": {"d": [true, null, {}], "": []}}, "\u00e9"]"#;
    let (mut random, mut valid) = (StdRng::seed_from_u64(1), 0);
    for _ in 0..20_000 {
        let mut payload = seed.to_vec();
        for _ in 0..random.random_range(0..4) {
            let at = random.random_range(0..payload.len());
            match random.random_range(0..3) {
                0 => _ = payload.remove(at),
                1 => payload.insert(at, seed[random.random_range(0..seed.len())]),
                _ => payload[at] = random.random(),
            }
        }
        let mut rejected = Rejections::default();
        let tolerant = super::tolerant_json::parse(&payload, Syntax::Standard, &mut rejected);
        if let Ok(strict) = serde_json::from_slice::<Json>(&payload) {
            assert!(rejected.is_empty() || json::repeats_a_key(&payload, &strict));
            assert_eq!(tolerant, Some(strict));
            valid += 1;
        }
    }
    assert!((5_000..15_000).contains(&valid), "{valid}");
}

#[test]
fn bad_values_times_and_entries_leave_the_rest() {
    let mut binder = binder(false);
    let document = json!([
        {"a": "error", "b": 1},
        7,
        {"ts": "soon", "values": {"b": 2}},
        {"ts": 1_767_225_600, "values": {"b": 3}},
        {"ts": 5, "values": {"ts": 5, "a": 4}, "extra": true, "metadata": {"receivedTs": 4}},
        {"ts": -1, "values": {"a": 5, "new": "x"}},
        {"a": "error"},
    ]);
    assert_eq!(bind(&mut binder, &document), ["now 2=1", "now 2=2", "now 2=3", "5 1=4"]);
    let row = r#"={"ts":-1,"a":5,"new":"x"}"#;
    let rejected = ["=7", "extra=true", "a=error", "ts=soon", "ts=1767225600", row, "a=error"];
    assert_eq!(shown(&binder.rejected), rejected);
    assert!(!binder.needed.is_changed());
}

#[test]
fn a_key_ts_that_cannot_be_the_time_is_a_value() {
    let mut binder = binder(false);
    let document = json!([
        {"ts": -1, "a": 1},
        {"ts": 1_767_225_600, "a": 2},
        {"ts": 5, "values": {"ts": 6, "a": 3}},
        {"ts": 7, "a": 4},
    ]);
    assert_eq!(bind(&mut binder, &document), ["now 1=1 3=-1", "now 1=2 3=1767225600", "5 1=3 3=6", "7 1=4"]);
    assert_eq!(binder.needed.schema().columns[3].name, "ts::field");
    assert!(binder.rejected.is_empty());
}

#[test]
fn a_row_without_its_composite_key_is_rejected_and_adds_no_column() {
    let mut binder = binder(true);
    let document = json!([{"b": 1, "new": 2}, {"a": "nan", "b": 2}, {"a": 3}]);
    assert_eq!(bind(&mut binder, &document), ["now 1=3"]);
    assert_eq!(shown(&binder.rejected), [r#"={"b":1,"new":2}"#, "a=nan", r#"={"a":"nan","b":2}"#]);
    assert!(!binder.needed.is_changed());
}

#[test]
fn rows_and_keys_past_their_limits_are_rejected() {
    let mut long = binder(false);
    let rows = Json::from_iter((0..100_002).map(|n| json!({"a": n})));
    assert_eq!(bind(&mut long, &rows).len(), 100_000);
    assert_eq!(shown(&long.rejected), [r#"=[{"a":100000},{"a":100001}]"#]);

    let mut wide = binder(false);
    assert_eq!(bind(&mut wide, &Json::from_iter((0..6_000).map(|n| (format!("k{n}"), n)))).len(), 1);
    assert_eq!(wide.needed.schema().columns.len(), 4_096);
    assert_eq!((wide.rejected.entries().len(), wide.rejected.omitted()), (1_000, 907));
}

#[test]
fn a_repeated_key_and_a_bad_table_name_are_rejected() {
    let mut binder = binder(false);
    let series = |table: &'static str| {
        let fields =
            [("b", "1"), ("a", "2"), ("b", "3")].map(|(key, n)| (key.into(), Datum::Number(n))).into();
        Series {
            table: table.into(),
            tags: Vec::new(),
            points: vec![super::Point { fields, ..Default::default() }],
        }
    };
    let cells = binder.bind(&series("t")).unwrap().rows.remove(0).cells;
    assert_eq!(cells, [(1, model::Value::Int(2)), (2, model::Value::Int(1))]);
    assert!(binder.bind(&series("")).is_none());
    assert_eq!(shown(&binder.rejected), ["b=3", r#"={"b":1,"a":2,"b":3}"#]);
}

#[test]
fn more_rows_of_a_table_join_the_earlier_ones_only_if_they_have_the_same_tags() {
    let series = |site: &str| Series {
        table: "t".into(),
        tags: vec![("site".into(), Datum::Label(site.to_owned().into()))],
        points: vec![super::Point { fields: vec![("a".into(), Datum::Number("1"))], ..Default::default() }],
    };
    let mut binder = binder(false);
    let mut child = binder.bind(&series("north")).unwrap();
    assert!(binder.bind_more(&series("north"), &mut child).is_none());
    assert!(binder.rejected.is_empty() && !binder.needed.is_changed());
    let moved = binder.bind_more(&series("south"), &mut child).unwrap();
    assert_eq!(moved.tags, [(0, model::Value::Text("south".into()))]);
    let untagged = binder.bind_more(&series(&"x".repeat(70_000)), &mut child).unwrap();
    assert_eq!((binder.rejected.entries().len(), untagged.rows.len(), child.rows.len()), (1, 1, 2));
    assert_eq!(child.tags, [(0, model::Value::Text("north".into()))]);
}
