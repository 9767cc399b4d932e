//! Row filters are exact on every path, and fail only on rows that the query can see.

use datafusion::logical_expr::Operator;
use datafusion::physical_expr::expressions::{BinaryExpr, CastExpr, Column, IsNullExpr, lit};
use datafusion::physical_plan::PhysicalExpr;
use query::source::RowFilter;

use super::*;

pub(super) type Expr = Arc<dyn PhysicalExpr>;

pub(super) fn binary(left: Expr, op: Operator, right: Expr) -> Expr {
    Arc::new(BinaryExpr::new(left, op, right))
}

/// A filter on one column.
pub(super) fn filter(schema: &TableSchema, id: ColumnId, predicate: impl FnOnce(Expr) -> Expr) -> RowFilter {
    let data_type = schema.column_by_id(id).unwrap().1.data_type.arrow(Precision::Ms);
    let schema = Arc::new(Schema::new(vec![Field::new("v", data_type, true)]));
    RowFilter { predicate: predicate(Arc::new(Column::new("v", 0))), columns: vec![id], schema }
}

/// One table with `i = ts % 10`, and `s` the same as text except for an "x" at 500.
fn fixture() -> (Fixture, [ColumnId; 2]) {
    let mut fixture = Fixture::new();
    let columns = ["i", "s"].map(|name| fixture.catalogue.id(name));
    let row = |ts: i64| {
        let text = if ts == 500 { "x".to_owned() } else { (ts % 10).to_string() };
        (ts, vec![Cell::Int(i32::try_from(ts % 10).unwrap()), Cell::Text(text)])
    };
    fixture.write(&Write {
        columns: columns.to_vec(),
        tables: vec![(TableUid(1), (0..DURATION).map(row).collect())],
    });
    (fixture, columns)
}

fn times(fixture: &Fixture, filters: &[RowFilter], time: TimeRange) -> Result<Vec<i64>> {
    let plan = ScanPlan { filters: filters.to_vec(), time, ..fixture.plan(&[]) };
    let mut scan = Scan::new(plan.clone(), fixture.store.snapshot().inputs(&plan));
    let mut found = Vec::new();
    while let Some(batch) = scan.next_batch()? {
        found.extend(rows(&[batch]).into_iter().map(|(_, ts, _)| ts));
    }
    Ok(found)
}

#[test]
fn updated_rows_are_filtered_by_their_new_values() {
    let (mut fixture, [i, s]) = fixture();
    fixture.flush();
    fixture.write(&Write::one(1, &[s], &[(9, &[Cell::Null])]));
    fixture.write(&Write::one(1, &[i], &[(19, &[Cell::Int(1)]), (20, &[Cell::Int(9)])]));
    let filters = [filter(&fixture.catalogue.schema, i, |v| binary(v, Operator::Gt, lit(8)))];
    let time = TimeRange { first: 0, last_inclusive: 30 };
    assert_eq!(times(&fixture, &filters, time).unwrap(), [9, 20, 29]);
    fixture.flush();
    assert_eq!(times(&fixture, &filters, time).unwrap(), [9, 20, 29]);
    fixture.compact(CompactionScope::All(TimeRange::ALL));
    assert_eq!(times(&fixture, &filters, time).unwrap(), [9, 20, 29]);
}

#[test]
fn a_column_that_a_file_or_the_schema_lacks_is_null() {
    let (mut fixture, _) = fixture();
    fixture.flush();
    let new = fixture.catalogue.add_column("n", DataType::Int);
    let positive = [filter(&fixture.catalogue.schema, new, |v| binary(v, Operator::Gt, lit(0)))];
    let is_null = [filter(&fixture.catalogue.schema, new, |v| Arc::new(IsNullExpr::new(v)))];
    for _ in 0..2 {
        assert_eq!(times(&fixture, &positive, TimeRange::ALL).unwrap().len(), 0);
        assert_eq!(times(&fixture, &is_null, TimeRange::ALL).unwrap().len(), 1_000);
        fixture.catalogue.drop_column(new);
    }
}

#[test]
fn a_filter_without_columns_keeps_all_rows_or_none() {
    let (mut fixture, _) = fixture();
    fixture.flush();
    for (value, rows) in [(true, 1_000), (false, 0)] {
        let constant =
            RowFilter { predicate: lit(value), columns: Vec::new(), schema: Arc::new(Schema::empty()) };
        assert_eq!(times(&fixture, &[constant], TimeRange::ALL).unwrap().len(), rows);
    }
}

#[test]
fn a_filter_does_not_fail_on_rows_that_an_earlier_one_rejects() {
    let (mut fixture, [i, s]) = fixture();
    let schema = Arc::clone(&fixture.catalogue.schema);
    let divides = filter(&schema, i, |v| binary(binary(lit(9), Operator::Divide, v), Operator::Gt, lit(4)));
    // The more expensive filter, which would run second if nothing failed.
    let guard = filter(&schema, s, |v| binary(v, Operator::NotEq, lit("0")));
    let time = TimeRange { first: 0, last_inclusive: 29 };
    for _ in 0..2 {
        assert_eq!(times(&fixture, &[guard.clone(), divides.clone()], time).unwrap(), [1, 11, 21]);
        let error = times(&fixture, &[divides.clone(), guard.clone()], time).unwrap_err();
        assert_eq!(error.code(), model::Code::DivisionByZero);
        fixture.flush();
    }
}

#[test]
fn a_filter_does_not_fail_on_rows_that_are_deleted_or_out_of_range() {
    let (mut fixture, [_, s]) = fixture();
    fixture.flush();
    let number = |v| Arc::new(CastExpr::new(v, Arrow::Int32, None)) as Expr;
    let filters = [filter(&fixture.catalogue.schema, s, |v| binary(number(v), Operator::Eq, lit(3)))];
    assert_eq!(times(&fixture, &filters, TimeRange::ALL).unwrap_err().code(), model::Code::WrongValueType);
    assert_eq!(times(&fixture, &filters, TimeRange { first: 0, last_inclusive: 499 }).unwrap().len(), 50);
    fixture.delete(&[1], 500, 500);
    assert_eq!(times(&fixture, &filters, TimeRange::ALL).unwrap().len(), 100);
}
