//! The orders and ties are those of InfluxDB 1.6.7.

use std::sync::Arc;

use arrow::array::{ArrayRef, BinaryArray, Float32Array, Int8Array, StringArray, TimestampMillisecondArray};
use arrow::record_batch::RecordBatch;

use super::cells::Cells;
use super::rows::{Input, Sorter, Ties};
use super::scan::{Label, Scan};
use super::series::SeriesList;
use super::state::{Function, State};
use super::tables::Table;
use super::tree;
use crate::scalar::Value;
use crate::syntax::ast::Page;

/// Four tables with the tags `a` and `b`, each named after its values.
fn grouped(dimensions: &[&str], page: Page, descending: bool) -> SeriesList {
    let table = |tags: [&str; 2]| Table { name: tags.join(","), tags: tags.map(Arc::<str>::from).to_vec() };
    let tables = [["x", "1"], ["xy", "1"], ["", "2"], ["x", ""]].map(table);
    let dimensions: Vec<String> = dimensions.iter().map(|name| (*name).to_owned()).collect();
    SeriesList::group(tables.into(), &dimensions, page, descending)
}

fn names(list: &SeriesList) -> Vec<&str> {
    list.tables.iter().map(|table| table.name.as_str()).collect()
}

fn batch(rows: &[(&str, i64)]) -> RecordBatch {
    let names: ArrayRef = Arc::new(StringArray::from_iter_values(rows.iter().map(|row| row.0)));
    let times: ArrayRef = Arc::new(TimestampMillisecondArray::from_iter_values(rows.iter().map(|row| row.1)));
    RecordBatch::try_from_iter([("name", names), ("time", times)]).unwrap()
}

fn merged(function: Function, states: [(Value, i64); 2]) -> Value {
    let [mut state, other] = states.map(|(value, detail)| State { value, detail: Value::Integer(detail) });
    function.merge(&mut state, other);
    function.finish(state)
}

#[test]
fn series_are_ordered_by_their_dimensions() {
    let list = grouped(&["a"], Page::default(), false);
    assert_eq!(names(&list), [",2", "x,", "x,1", "xy,1"]);
    assert_eq!(list.bounds, [0..1, 1..3, 3..4]);
    assert_eq!(names(&grouped(&["a"], Page::default(), true)), ["xy,1", "x,1", "x,", ",2"]);
}

#[test]
fn slimit_counts_in_another_order() {
    let page = |limit, offset, descending| grouped(&["a", "b"], Page { limit, offset }, descending);
    for (offset, name) in [(0, "xy,1"), (1, "x,1"), (2, "x,"), (3, ",2")] {
        assert_eq!(names(&page(Some(1), offset, false)), [name]);
    }
    assert_eq!(names(&page(Some(2), 0, true)), ["xy,1", "x,1"]);
    assert!(page(None, 1, false).bounds.is_empty());
}

#[test]
fn rows_are_ordered_by_series_time_and_table() {
    let list = grouped(&["a"], Page::default(), true);
    let scan = Scan {
        label: Label::Table,
        is_grouped: false,
        window: None,
        time: Some(tree::pseudo_column("_wstart")),
        values: Vec::new(),
        conditions: Vec::new(),
        limit: None,
    };
    let mut sorter = Sorter::new(&scan, 0, true);
    sorter.index(&list, &scan.label).unwrap();
    let batches = [batch(&[("x,", -1), ("x,", 2), ("new", 9)]), batch(&[(",2", 7), ("x,1", 2), ("xy,1", 0)])];
    let rows = sorter.sort(&batches, &(0..2)).unwrap();

    let found: Vec<_> = rows.entries.iter().map(|entry| (entry.series(), entry.time)).collect();
    assert_eq!(found, [(0, 0), (1, 2_000_000), (1, 2_000_000), (1, -1_000_000)]);
    let span = rows.span(1, 1, 1);
    assert_eq!(span, 1..3);
    let mut tags = Vec::new();
    for entry in &rows.entries[span] {
        rows.read(entry, &[Input::Tag(1)], &list.tables, &mut tags).unwrap();
    }
    assert_eq!(tags, [Value::String("1".into()), Value::Null]);
}

#[test]
fn rows_of_one_time_are_released_together() {
    let mut ties = Ties::default();
    let mut push = |times: &[i64]| {
        let rows: Vec<_> = times.iter().map(|time| ("t", *time)).collect();
        ties.push(&batch(&rows), Some(1)).unwrap().iter().map(RecordBatch::num_rows).sum::<usize>()
    };
    assert_eq!([push(&[1, 2, 2]), push(&[2]), push(&[2, 3]), push(&[4, 4])], [1, 0, 4, 1]);
}

#[test]
fn ties_between_tables_are_broken_by_value() {
    for function in [Function::First, Function::Last] {
        assert_eq!(merged(function, [(Value::Float(1.0), 1), (Value::Float(3.0), 1)]), Value::Float(3.0));
        let texts = ["b", "a"].map(|text| (Value::String(text.into()), 1));
        assert_eq!(merged(function, texts), Value::String("b".into()));
        let flags = [true, false].map(|flag| (Value::Boolean(flag), 1));
        assert_eq!(merged(function, flags), Value::Boolean(function == Function::Last));
    }
    assert_eq!(merged(Function::First, [(Value::Float(3.0), 2), (Value::Float(1.0), 1)]), Value::Float(1.0));
}

#[test]
fn aggregates_of_tables_are_merged() {
    assert_eq!(merged(Function::Mean, [(Value::Float(1.0), 3), (Value::Float(5.0), 1)]), Value::Float(2.0));
    assert_eq!(merged(Function::Spread, [(Value::Integer(4), 1), (Value::Integer(9), 3)]), Value::Integer(8));
    assert_eq!(merged(Function::Count, [(Value::Integer(0), 0), (Value::Integer(0), 0)]), Value::Null);
    let one_point = Function::Stddev.finish(State { value: Value::Null, detail: Value::Integer(1) });
    assert!(one_point.as_f64().is_some_and(f64::is_nan));
}

#[test]
fn other_column_types_become_values() {
    let first = |array: ArrayRef| Cells::new(&array).unwrap().value(0);
    assert_eq!(first(Arc::new(Float32Array::from(vec![21.3_f32]))), Value::Float(21.3));
    assert_eq!(first(Arc::new(Int8Array::from(vec![-3_i8]))), Value::Integer(-3));
    assert_eq!(first(Arc::new(TimestampMillisecondArray::from(vec![2_i64]))), Value::Integer(2_000_000));
    assert_eq!(first(Arc::new(BinaryArray::from_iter_values([b"ab"]))), Value::String("\\x6162".into()));
}
