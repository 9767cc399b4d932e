use std::sync::Arc;

use arrow::array::{Float64Array, StringArray, TimestampMicrosecondArray};

use super::*;
use crate::pages::dashboards::definition::Definition;

const PERIOD: Period = Period { first_ms: 1_000, end_ms: 100_000 };

/// Shows rows of milliseconds, a name and a value. The result has the columns at `positions`.
fn show(
    kind: Kind,
    positions: &[usize],
    shape: &Shape,
    rows: &[(i64, String, Option<f64>)],
) -> Option<String> {
    show_with(r#""thresholds": {}"#, kind, positions, shape, rows)
}

fn show_with(
    members: &str,
    kind: Kind,
    positions: &[usize],
    shape: &Shape,
    rows: &[(i64, String, Option<f64>)],
) -> Option<String> {
    let panel = format!(r#"{{"panels": [{{"title": "T", "sql": "", "unit": "<C>", {members}}}]}}"#);
    let panel = &Definition::parse(&panel).unwrap().panels[0];
    let types = [("ts", DataType::Timestamp), ("room", DataType::Varchar(9)), ("t", DataType::Double)];
    let columns = Vec::from_iter(positions.iter().map(|at| OutputColumn {
        name: types[*at].0.to_owned(),
        data_type: types[*at].1,
        precision: Precision::Us,
        logical_type: None,
    }));
    let arrays: [ArrayRef; 3] = [
        Arc::new(TimestampMicrosecondArray::from_iter_values(rows.iter().map(|row| row.0 * 1_000))),
        Arc::new(StringArray::from_iter_values(rows.iter().map(|row| &row.1))),
        Arc::new(Float64Array::from_iter(rows.iter().map(|row| row.2))),
    ];
    let setting = Setting { panel, columns: &columns, shape, period: Some(PERIOD), zone: Zone::UTC };
    let mut display = start(kind, setting).unwrap();
    display.push(&Vec::from_iter(positions.iter().map(|at| Arc::clone(&arrays[*at]))), rows.len()).unwrap();
    display.finish().map(Html::into_string)
}

#[test]
fn a_chart_does_not_depend_on_the_order_of_the_rows() {
    let mut rows = Vec::from_iter((0..60).map(|n| (2_000 + n, format!("r{:02}", n % 30), Some(1.0 / 3.0))));
    rows.push((3_000, "a door".into(), None));
    let chart = show(Kind::Chart, &[0, 1, 2], &Shape::default(), &rows).unwrap();
    rows.reverse();
    assert_eq!(show(Kind::Chart, &[0, 1, 2], &Shape::default(), &rows).unwrap(), chart);
    assert_eq!(chart.matches("data-name=").count(), lines::LINES_MAX);
    assert!(chart.contains("24 of 30 series") && chart.contains("r23 0.33333.") && !chart.contains("a door"));
}

#[test]
fn the_hash_of_a_partition_does_not_name_a_series() {
    for (group, keys) in [(DataType::UBigInt, vec![1]), (DataType::Int, vec![0, 1])] {
        let columns = [("group_id", group), ("site", DataType::Varchar(9)), ("tbname", DataType::Varchar(9))];
        let columns = columns.map(|(name, data_type)| OutputColumn {
            name: name.to_owned(),
            data_type,
            precision: Precision::Ms,
            logical_type: None,
        });
        let tags = Vec::from_iter(columns.iter().map(|column| column.name.clone()));
        let shape = Shape { keys: tags, adds_tbname: true, has_wildcard: true, ..Shape::default() };
        let roles = Roles::of(&columns, &shape);
        assert_eq!((roles.keys, roles.table, roles.values.len()), (keys, Some(2), 0));
    }
}

#[test]
fn a_line_breaks_at_a_gap() {
    let times = (1..40).chain(70..100);
    let rows = Vec::from_iter(times.map(|second| (second * 1_000, "a".to_owned(), Some(1.0))));
    let chart = show(Kind::Chart, &[0, 1, 2], &Shape::default(), &rows).unwrap();
    assert_eq!(chart.split_once("chart-series").unwrap().1.matches("<polyline").count(), 2);
    assert!(!chart.contains("Showing"));
}

#[test]
fn a_long_line_keeps_its_spike_and_an_early_window_is_shown() {
    let rows = Vec::from_iter(
        (1_000..50_000).map(|n| (n, String::new(), Some(if n == 1_234 { 777.0 } else { 1.0 }))),
    );
    assert!(show(Kind::Chart, &[0, 2], &Shape::default(), &rows).unwrap().contains("|777"));
    let early = show(Kind::Chart, &[0, 2], &Shape::default(), &[(0, String::new(), Some(5.0))]).unwrap();
    assert!(early.contains("Last values: t 5."), "{early}");
    assert_eq!(show(Kind::Chart, &[0, 2], &Shape::default(), &[(0, String::new(), None)]), None);
}

#[test]
fn tiles_show_the_newest_value_of_each_series_or_else_every_row() {
    let rows =
        [(9, "b", Some(1_234.567)), (1, "b", Some(2.0)), (10, "b", None), (5, "<a>", Some(0.001_234_5))];
    let rows = rows.map(|(ms, room, value)| (ms, room.to_owned(), value));
    let values = |positions: &[usize], is_ordered| {
        let markup = show(Kind::Value, positions, &Shape { is_ordered, ..Shape::default() }, &rows).unwrap();
        let values =
            markup.split("tile-value\">").skip(1).map(|rest| rest.split(" <small>&lt;C").next().unwrap());
        values.collect::<Vec<_>>().join(" ")
    };
    assert_eq!(values(&[0, 1, 2], false), "0.00123 1,234.57");
    assert_eq!(values(&[1, 2], true), "1,234.57 2 0.00123");
    assert_eq!(values(&[0, 1], false), "b");
}

#[test]
fn tiles_say_if_a_newest_value_has_a_twin_or_covers_a_part_of_its_window() {
    let times = [PERIOD.first_ms - 1, PERIOD.first_ms, 5_000];
    for (choice, has_windows) in (0..27_usize).flat_map(|choice| [(choice, false), (choice, true)]) {
        let rows = [1, 3, 9].map(|digit| (times[choice / digit % 3], String::new(), Some(1.0)));
        let newest = rows.iter().map(|row| row.0).max().unwrap();
        let has_twin = rows.iter().filter(|row| row.0 == newest).count() > 1;
        let markup = show(Kind::Value, &[0, 2], &Shape { has_windows, ..Shape::default() }, &rows).unwrap();
        assert_eq!(markup.contains("only one of them"), has_twin, "{rows:?}");
        assert_eq!(markup.contains("only part"), has_windows && newest < PERIOD.first_ms, "{rows:?}");
    }
}

#[test]
fn bars_over_time_say_what_they_leave_out_in_any_order_of_the_rows() {
    let mut rows =
        Vec::from_iter((0..13 * 200).map(|n| (n / 13 * 1_000, format!("r{:02}", n % 13), Some(1.0))));
    rows.push((199_000, "r00".into(), Some(-7.0)));
    let chart = show(Kind::Bar, &[0, 1, 2], &Shape::default(), &rows).unwrap();
    rows.reverse();
    assert_eq!(show(Kind::Bar, &[0, 1, 2], &Shape::default(), &rows).unwrap(), chart);
    assert_eq!(chart.matches("<rect x=").count(), 12 * 166);
    for note in ["12 of 13 series", "last 166 windows", "only the highest"] {
        assert!(chart.contains(note), "{note}");
    }
    assert!(chart.contains("00:03:19.000") && !chart.contains("00:00:33.000") && !chart.contains("-7"));
    assert!(!show(Kind::Bar, &[0, 1, 2], &Shape::default(), &rows[..1]).unwrap().contains("panel-note"));
    assert_eq!(show(Kind::Bar, &[0, 2], &Shape::default(), &[(0, String::new(), Some(f64::NAN))]), None);
}

#[test]
fn a_chart_that_draws_a_window_from_before_the_range_calls_it_partial() {
    let shape = Shape { has_windows: true, ..Shape::default() };
    let rows = [PERIOD.first_ms - 1, 50_000].map(|ms| (ms, String::new(), Some(1.0)));
    let has_note =
        |count: usize| show(Kind::Chart, &[0, 2], &shape, &rows[..count]).unwrap().contains("only part");
    assert_eq!([1, 2].map(has_note), [true, false]);
}

#[test]
fn a_first_bar_that_begins_before_the_range_is_called_partial() {
    for (first_ms, is_partial) in [(PERIOD.first_ms - 1, true), (PERIOD.first_ms, false)] {
        let rows = [50_000, first_ms].map(|ms| (ms, String::new(), Some(1.0)));
        let chart = show(Kind::Bar, &[0, 2], &Shape::default(), &rows).unwrap();
        assert_eq!(
            chart.contains("only part of its window, from 1970-01-01 00:00:01"),
            is_partial,
            "{chart}"
        );
    }
}

#[test]
fn rows_without_a_time_get_a_bar_each_in_the_order_of_the_query_or_else_by_name() {
    let rows = Vec::from_iter((0..101).rev().map(|n| (0, format!("<{n:03}>"), Some(f64::from(n)))));
    for (is_ordered, first, left_out) in [(true, "100", "000"), (false, "000", "100")] {
        let chart = show(Kind::Bar, &[1, 2], &Shape { is_ordered, ..Shape::default() }, &rows).unwrap();
        assert!(chart.split("<dt title=\"&lt;").nth(1).unwrap().starts_with(first), "{chart}");
        assert!(!chart.contains(&format!("&lt;{left_out}")) && chart.contains("first 100 of 101 categories"));
    }
}

#[test]
fn thresholds_colour_and_mark_values_and_draw_guides() {
    let thresholds = r#""thresholds": {"base": "red", "steps": [{"from": 20, "colour": "green"}, {"from": 900, "colour": "blue"}]}"#;
    let rows = [(2_000, "a".to_owned(), Some(10.0)), (3_000, "b".to_owned(), Some(30.0))];
    let shown =
        |kind, positions: &[usize]| show_with(thresholds, kind, positions, &Shape::default(), &rows).unwrap();
    for kind in [Kind::Value, Kind::Table, Kind::Bar] {
        let markup = shown(kind, &[1, 2]);
        assert!(markup.contains("red\">✕</span>10") && markup.contains("green\">✓</span>30"), "{markup}");
    }
    assert!(shown(Kind::Bar, &[0, 2]).contains("|✕ 10;"));
    assert_eq!(shown(Kind::Bar, &[0, 1, 2]).matches("bar-cap").count(), 2, "the series keep their colours");
    for kind in [Kind::Chart, Kind::Bar] {
        assert_eq!(shown(kind, &[0, 2]).matches("chart-guide").count(), 1, "900 is outside the axis");
    }
}

#[test]
fn a_float_and_a_decimal_are_compared_as_they_are_written() {
    let column = |data_type| OutputColumn {
        name: String::new(),
        data_type,
        precision: Precision::Ms,
        logical_type: None,
    };
    assert_eq!(numeric(&Value::Float(0.7), &column(DataType::Float)), Some(0.7));
    let text = Value::Text("1.50".into());
    assert_eq!(numeric(&text, &column(DataType::Decimal { precision: 9, scale: 2 })), Some(1.5));
    assert_eq!(numeric(&text, &column(DataType::Varchar(9))), None);
}

#[test]
fn thresholds_colour_only_the_chosen_columns() {
    let rows = [(2_000, "a".to_owned(), Some(10.0))];
    for kind in [Kind::Value, Kind::Table, Kind::Bar] {
        for (column, is_coloured) in [("T", true), ("other", false)] {
            let members = format!(r#""thresholds": {{"base": "red", "columns": ["{column}"]}}"#);
            let markup = show_with(&members, kind, &[1, 2], &Shape::default(), &rows).unwrap();
            assert_eq!(markup.contains('✕'), is_coloured, "{markup}");
        }
    }
}

#[test]
fn every_type_of_panel_shows_the_chosen_decimals() {
    for (decimals, value, text) in [(1, 1_216.615_684, "1,216.6"), (6, 7.123_45, "7.123450"), (0, 42.5, "43")]
    {
        let (members, rows) = (format!(r#""decimals": {decimals}"#), [(2_000, "a".to_owned(), Some(value))]);
        for (kind, positions, expected) in [
            (Kind::Value, [1, 2], format!(">{text} <")),
            (Kind::Table, [1, 2], format!(">{text}<")),
            (Kind::Bar, [1, 2], format!(">{text}<")),
            (Kind::Bar, [0, 2], format!("|{text}\"")),
            (Kind::Chart, [0, 2], format!("|{text}\"")),
        ] {
            let markup = show_with(&members, kind, &positions, &Shape::default(), &rows).unwrap();
            assert!(markup.contains(&expected), "{expected} in {markup}");
        }
    }
}

#[test]
fn bars_say_what_period_they_cover() {
    for (length, hours, words) in
        [("1n", [0, 744], "one month"), ("6h", [0, 30], "6 hours"), ("6h", [0, 24], "one day")]
    {
        let rows = hours.map(|hour| (hour * 3_600_000, String::new(), Some(1.0)));
        let shape = Shape { window: model::DurationLiteral::parse(length), ..Shape::default() };
        let chart = show(Kind::Bar, &[0, 2], &shape, &rows).unwrap();
        assert!(chart.contains(&format!("Each bar covers {words}.")), "{chart}");
    }
}
