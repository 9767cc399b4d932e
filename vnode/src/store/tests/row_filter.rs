//! Conditions on rows that a scan knows of: rows that meet them are given, of the others few.

use datafusion::logical_expr::Operator;
use datafusion::physical_expr::expressions::{BinaryExpr, Column, lit};
use query::source::RowFilter;

use super::*;

const TABLES: u64 = 3;
const HIGH: i32 = 90;

/// Higher than that eight times in a row, and once.
fn value(ts: i64) -> Cell {
    match ts {
        300..308 | 707 => Cell::Int(HIGH + 1),
        _ if ts % 7 == 0 => Cell::Null,
        _ => Cell::Int(i32::try_from(ts).unwrap() % HIGH),
    }
}

/// A super table of so many columns that looking at one of them first is worth it.
fn fixture() -> (Fixture, Vec<ColumnId>) {
    let mut fixture = Fixture::new();
    for name in ["x", "y", "z"] {
        fixture.catalogue.add_column(name, DataType::Float);
    }
    let columns: Vec<ColumnId> = fixture.catalogue.schema.columns.iter().skip(1).map(|c| c.id).collect();
    let i = fixture.catalogue.id("i");
    let row = |ts: i64| {
        let cell = |id: &ColumnId| if *id == i { value(ts) } else { Cell::Null };
        (ts, columns.iter().map(cell).collect())
    };
    let tables = (1..=TABLES).map(|table| (TableUid(table), (0..DURATION).map(row).collect()));
    fixture.write(&Write { columns: columns.clone(), tables: tables.collect() });
    fixture.flush();
    (fixture, columns)
}

/// `column > HIGH`.
fn is_high(column: ColumnId) -> RowFilter {
    let schema = Arc::new(Schema::new(vec![Field::new("v", Arrow::Int32, true)]));
    let predicate = BinaryExpr::new(Arc::new(Column::new("v", 0)), Operator::Gt, lit(HIGH));
    RowFilter { predicate: Arc::new(predicate), columns: vec![column], schema }
}

/// Scans with the condition and without. Gives the number of rows that came with it, once those that meet it are the same.
fn filtered(fixture: &Fixture, columns: &[ColumnId], time: TimeRange) -> usize {
    let i = fixture.catalogue.id("i");
    let at = columns.iter().position(|id| *id == i).unwrap();
    let all = fixture.scan(ScanPlan { time, ..fixture.plan(columns) });
    let some = fixture.scan(ScanPlan { time, filters: vec![is_high(i)], ..fixture.plan(columns) });
    let high = |rows: &[Row]| -> Vec<Row> {
        let is_high = |row: &&Row| matches!(&row.2[at], Cell::Int(v) if *v > HIGH);
        rows.iter().filter(is_high).cloned().collect()
    };
    assert_eq!(high(&some), high(&all));
    assert!(some.iter().all(|row| all.contains(row)));
    some.len()
}

#[test]
fn non_matching_rows_are_skipped() {
    let (mut fixture, columns) = fixture();
    let tables = usize::try_from(TABLES).unwrap();
    assert_eq!(filtered(&fixture, &columns, TimeRange::ALL), 9 * tables);
    // Of the time, too, as what is wanted and what is not lie in one page.
    assert_eq!(filtered(&fixture, &columns, TimeRange { first: 305, last_inclusive: 720 }), 4 * tables);
    fixture.delete(&[2], 300, 303);
    assert_eq!(filtered(&fixture, &columns, TimeRange::ALL), 9 * tables - 4);
    // What is read of few columns is read at once.
    let i = fixture.catalogue.id("i");
    let all = usize::try_from(DURATION).unwrap() * tables - 4;
    assert_eq!(filtered(&fixture, &[i], TimeRange::ALL), all);
}

#[test]
fn overwritten_rows_are_not_filtered_before_merging() {
    let (mut fixture, columns) = fixture();
    let (i, f) = (fixture.catalogue.id("i"), fixture.catalogue.id("f"));
    // One keeps the old value, one has another.
    fixture.write(&Write::one(1, &[f], &[(301, &[Cell::Float(1.0)])]));
    fixture.write(&Write::one(1, &[i], &[(302, &[Cell::Int(1)]), (500, &[Cell::Int(HIGH + 5)])]));
    filtered(&fixture, &columns, TimeRange::ALL);
    fixture.flush();
    filtered(&fixture, &columns, TimeRange::ALL);
    fixture.compact(CompactionScope::All(TimeRange::ALL));
    // The one that was high lies between others that are: it is not worth a jump.
    assert_eq!(filtered(&fixture, &columns, TimeRange::ALL), 9 * usize::try_from(TABLES).unwrap() + 1);
}

#[test]
fn filter_on_a_missing_column_skips_nothing() {
    let (mut fixture, columns) = fixture();
    let new = fixture.catalogue.add_column("n", DataType::Int);
    let all = fixture.all(&columns);
    let plan = ScanPlan { filters: vec![is_high(new)], ..fixture.plan(&columns) };
    assert_eq!(fixture.scan(plan), all);
}
