//! Plans, with the answers of InfluxDB 1.6.7.

use model::Result;

use super::*;
use crate::scalar::{Filter, Key, Type, Value};
use crate::syntax::ast::{Fill, Select, Source, Statement};
use crate::syntax::{self, Parameters};

const SECOND: i64 = 1_000_000_000;
const NOW: i64 = 1_000 * SECOND;

/// `x` is both a tag and a field.
fn schema() -> Schema {
    let fields = [
        ("b", Type::Boolean),
        ("i", Type::Integer),
        ("s", Type::String),
        ("v", Type::Float),
        ("x", Type::Float),
    ];
    Schema {
        tags: ["h", "r", "x"].map(str::to_owned).into(),
        fields: fields.map(|(name, data_type)| (name.to_owned(), data_type)).into(),
        ..Schema::default()
    }
}

/// The plans of a statement with one source and of its subqueries, innermost first.
fn levels(select: &Select, outer: Option<&Checked>) -> Result<Vec<Plan>> {
    let checked = Checked::new(select, NOW, outer)?;
    let Source::Subquery(inner) = &select.sources[0] else {
        return Ok(vec![checked.resolve(&schema(), &[], &())?]);
    };
    let mut plans = levels(inner, Some(&checked))?;
    let plan = checked.resolve(&Schema::default(), &[plans.last().unwrap()], &())?;
    plans.push(plan);
    Ok(plans)
}

fn plans(text: &str) -> Result<Vec<Plan>> {
    let statements = syntax::parse(text, &Parameters::default()).unwrap();
    let Statement::Select(select) = &statements[0] else { panic!("{text}") };
    levels(select, None)
}

fn planned(text: &str) -> Plan {
    plans(text).unwrap().pop().unwrap()
}

/// The values of `keys` in one of three points.
fn point(index: usize, keys: &[Key]) -> Vec<Value> {
    let text = |text: &str| Value::String(text.into());
    let value = |key: &Key| match (index, key.name.as_str()) {
        (0, "h" | "s") => text("a"),
        (0, "v") => Value::Float(1.0),
        (0, "i") => Value::Integer(-7),
        (0, "b") => Value::Boolean(true),
        (1, "h") => text("b"),
        (1, "r") => text("e"),
        (1, "v") => Value::Float(3.0),
        (1, "i") => Value::Integer(2),
        (2, "v") => Value::Float(9.0),
        (2, "s") => text("c"),
        (2, "b") => Value::Boolean(false),
        _ => Value::Null,
    };
    keys.iter().map(value).collect()
}

fn passing(filter: &Filter) -> String {
    let holds = |index: &usize| filter.holds("m", &point(*index, &filter.keys)).unwrap();
    (0..3).filter(holds).map(|index| index.to_string()).collect()
}

#[test]
fn columns_are_expanded_and_named() {
    for (text, expected) in [
        ("* FROM m", "b h i r s v x x_1"),
        ("* FROM m GROUP BY h, x", "b i r s v x"),
        ("/h|v/ FROM m GROUP BY /r/", "v"),
        ("*::field, r FROM m", "b i s v x r"),
        ("mean(*) AS q, max(/v|b|s/) FROM m", "q_i q_v q_x max_b max_v"),
        ("abs(mean(*)) FROM m", "abs_i abs_v abs_x"),
        ("v, v, i AS v_1, -v, v * sqrt(4) + abs(i) FROM m", "v v_2 v_1 v_3 v_abs"),
        ("top(v, h, 2) AS t, h FROM m", "t h h_1"),
        ("top(v, h, 2) + 1 FROM m", "top"),
        ("* FROM (SELECT mean(v), mean(i) FROM m GROUP BY h)", "h mean"),
        ("* FROM (SELECT top(v, h, 2) FROM m)", "top"),
        ("* FROM (SELECT v, zz, h FROM m) GROUP BY *", "h v zz"),
    ] {
        let names: Vec<String> =
            planned(&format!("SELECT {text}")).columns.into_iter().map(|column| column.name).collect();
        assert_eq!(names.join(" "), expected, "{text}");
    }
    assert_eq!(planned("SELECT time AS t, v FROM m").time_column, "t");
}

#[test]
fn arithmetic_wraps_and_divides_by_zero() {
    for (text, expected) in [
        ("i / 2", Value::Float(-3.5)),
        ("i % 0", Value::Integer(0)),
        ("i % 4", Value::Integer(-3)),
        ("v / 0", Value::Float(0.0)),
        ("i - 9223372036854775807", Value::Integer(9_223_372_036_854_775_802)),
        ("v + zz", Value::Null),
        ("v + 1s", Value::Null),
        ("b ^ zz", Value::Boolean(true)),
        // InfluxDB 1.6 gives -7, and 1.8 gives 7.
        ("abs(i)", Value::Integer(7)),
        ("round(v + 1.5)", Value::Float(3.0)),
        ("sqrt(s)", Value::Null),
    ] {
        let plan = planned(&format!("SELECT {text} FROM m"));
        assert_eq!(plan.columns[0].expr.value(&[], &point(0, &plan.keys)).unwrap(), expected, "{text}");
    }
}

#[test]
fn conditions_treat_missing_tags_as_empty_and_missing_fields_as_false() {
    for (text, expected) in [
        ("h != 'a'", "12"),
        ("'a' = h OR h = ''", "02"),
        ("h != 'a' AND h != 'b'", "2"),
        ("h !~ /^(a|b)$/", "2"),
        ("h =~ /./ AND true", "01"),
        ("h > 'a'", ""),
        ("h != 1", ""),
        ("zz != 'a'", "012"),
        ("h::field != 'a'", ""),
        ("h = r", ""),
        ("h != r", "012"),
        ("h = s", "0"),
        ("b != true", "2"),
        ("s !~ /a/", "2"),
        ("v = '3'", ""),
        ("i / 2 = -3", "0"),
        ("_name = 'm' AND (v > 5 OR i > 0)", "12"),
    ] {
        assert_eq!(passing(&planned(&format!("SELECT v FROM m WHERE {text}")).filter), expected, "{text}");
    }
    for (text, expected) in [("b = false", "12"), ("h != 'a'", "1")] {
        let plan = planned(&format!("SELECT v FROM (SELECT v, b, h FROM m) WHERE {text}"));
        assert_eq!(passing(&plan.subquery_filter), expected, "{text}");
    }
}

#[test]
fn conditions_on_time_intersect_even_under_or() {
    let TimeRange { first: min, last: max } = TimeRange::ALL;
    for (text, first, last) in [
        ("time > 20s OR h = 'a'", 20 * SECOND + 1, max),
        ("time = 10s OR time = 70s", 70 * SECOND, 10 * SECOND),
        ("now() - 1m * 1.5 > TIME", min, NOW - 60 * SECOND - 1),
        ("time >= 5 GROUP BY time(1m)", 5, NOW),
        ("time <= '1970-01-01T01:01:00.5+01:00' + 1s", min, 61_500_000_000),
        ("time >= '1970-01-02' tz('Europe/Berlin')", 23 * 3_600 * SECOND, max),
        ("time >= '2021-10-31 02:30:00' tz('Europe/Berlin')", 1_635_643_800 * SECOND, max),
        ("time >= '2021-03-28 02:30:00' tz('Europe/Berlin')", 1_616_895_000 * SECOND, max),
        ("time >= '2021-11-07 01:30:00' tz('America/New_York')", 1_636_263_000 * SECOND, max),
        ("time >= '2021-03-14 02:30:00' tz('America/New_York')", 1_615_703_400 * SECOND, max),
    ] {
        assert_eq!(
            planned(&format!("SELECT count(v) FROM m WHERE {text}")).time,
            TimeRange { first, last },
            "{text}"
        );
    }
}

#[test]
fn a_subquery_inherits_interval_order_dimensions_and_time() {
    let text = "SELECT sum(mean) FROM (SELECT mean(v) FROM m WHERE time >= 5 GROUP BY r SLIMIT 1) \
                WHERE time <= 2000s GROUP BY time(1m, 70s), h ORDER BY time DESC SLIMIT 2";
    let [inner, outer]: [Plan; 2] = plans(text).unwrap().try_into().unwrap();
    let inner = inner.within(&outer, outer.time);
    assert_eq!(inner.interval, Some(Interval { length: 60 * SECOND, offset: 10 * SECOND }));
    assert_eq!(inner.time, TimeRange { first: 5, last: 2_000 * SECOND });
    assert_eq!((inner.descending, inner.fill, inner.series.limit), (true, Fill::None, Some(3)));
    assert_eq!(inner.dimensions, ["h", "r"]);
    assert_eq!(inner.origin(&outer.calls[0].key), Origin::Column(0));

    let ends = |condition: &str| {
        let text = format!("SELECT mean FROM (SELECT mean(v) FROM m GROUP BY time(1m)) {condition}");
        plans(&text).unwrap()[0].time.last
    };
    assert_eq!((ends(""), ends("WHERE time < 2000s")), (NOW, TimeRange::ALL.last));
}

#[test]
fn calls_are_listed_once_with_their_defaults() {
    let plan = planned("SELECT derivative(difference(max(i))), count(DISTINCT s) FROM m GROUP BY time(1m)");
    let derivative = Transform::Derivative { unit_ns: 60 * SECOND, non_negative: false };
    assert_eq!(plan.calls[0].transforms, [Transform::Difference { non_negative: false }, derivative]);
    assert_eq!((plan.calls[0].extra_windows(), plan.calls[0].data_type()), (2, Some(Type::Float)));
    assert_eq!(plan.calls[1].aggregate, Some(Aggregate::CountDistinct));
    assert!(planned("SELECT max(v), max(v) FROM m").is_lone_selector());
    assert!(!planned("SELECT max(v), max(zz) FROM m").is_lone_selector());
}

#[test]
fn errors_start_with_the_words_of_influxdb() {
    for (text, expected) in [
        ("time FROM m", "at least 1 non-time field must be queried"),
        ("sqrt(4) FROM m", "field must contain at least one variable"),
        ("mean(v), h FROM m", "mixing aggregate and non-aggregate queries"),
        ("max(*), h FROM m", "mixing aggregate and non-aggregate queries"),
        ("max(v), max(v), h FROM m", "mixing multiple selector functions"),
        ("top(v, 2), max(v) FROM m", "selector function top() cannot be combined"),
        ("top(v, 2) FROM m LIMIT 1", "limit (2) in top function can not be larger"),
        ("distinct(v), h FROM m", "aggregate function distinct() cannot be combined"),
        ("v FROM m GROUP BY time(1m)", "GROUP BY requires at least one aggregate function"),
        ("v FROM m fill(none)", "fill(none) must be used with a function"),
        ("derivative(mean(v)) FROM m", "derivative aggregate requires a GROUP BY interval"),
        ("derivative(v) FROM m GROUP BY time(1m)", "aggregate function required inside the call"),
        ("mean(max(v)) FROM m", "expected field argument in mean()"),
        ("mean(*) + 1 FROM m", "unsupported expression with wildcard: mean()"),
        ("mean(*::tag) FROM m", "unable to use tag wildcard in mean()"),
        ("mean(s) FROM m", "unsupported mean iterator type"),
        ("v & 1 FROM m", "type error: v"),
        ("now() FROM m", "undefined function now()"),
        ("v FROM m WHERE v", "invalid condition expression: v"),
        ("v FROM m WHERE mean(v) > 1", "invalid function call in condition: mean(v)"),
        ("v FROM m WHERE time != 1s", "invalid time comparison operator: !="),
        ("v FROM m WHERE time > '1970-01-01T00:01:00'", "invalid timestamp string"),
        ("v FROM m WHERE time > '2300-01-01'", "time 2300-01-01T00:00:00Z overflows time literal"),
        ("max(v) FROM m GROUP BY time(1m), time(1h)", "multiple time dimensions not allowed"),
        ("v FROM (SELECT v FROM m ORDER BY time DESC)", "subqueries must be ordered in the same direction"),
    ] {
        let error = plans(&format!("SELECT {text}")).unwrap_err();
        assert!(error.message().starts_with(expected), "{text}: {error}");
    }
}

#[test]
fn wildcards_cannot_multiply_without_bound() {
    let error = plans(&format!("SELECT {}v FROM m", "*, ".repeat(10_000))).unwrap_err();
    assert!(error.message().starts_with("the statement's columns need more than"), "{error}");
}
