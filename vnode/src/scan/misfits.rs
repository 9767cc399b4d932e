//! Searches the stored rows for values that do not fit the next type of their column.

use std::sync::Arc;

use arrow_schema::{Field, Schema, SchemaRef};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::{BinaryExpr, Column, Literal};
use futures::TryStreamExt as _;
use model::{ColumnDef, ColumnId, DECIMAL_DIGITS_MAX, DataType, Result, TableSchema, TypeCheck};
use query::memory::QueryMemory;
use query::source::{RowFilter, ScanColumn, ScanOrder, TimeRange};

use crate::conversion::{fit, fitting_integers};
use crate::store::{ScanPlan, Selection, StoreSnapshot};

/// Columns in one scan. This bounds the depth of its filter.
const SCAN_COLUMNS_MAX: usize = 32;

/// A column and its next type.
type Change<'a> = (&'a ColumnDef, DataType);

/// The columns of `check` that have such a value, also in a row that KEEP only hides.
pub(crate) async fn misfits(
    store: &StoreSnapshot,
    schema: &Arc<TableSchema>,
    check: &TypeCheck,
) -> Result<Vec<ColumnId>> {
    let changes = check.columns.iter().filter_map(|(id, to)| Some((schema.column_by_id(*id)?.1, *to)));
    let changes: Vec<Change<'_>> = changes.filter(|(column, to)| column.data_type.converts_to(*to)).collect();
    let mut found = Vec::new();
    for chunk in changes.chunks(SCAN_COLUMNS_MAX) {
        let mut left = chunk.to_vec();
        // The scan starts again without a column that has failed, whose other rows would defeat the filter.
        while let Some(at) = first_misfit(store, plan(store, schema, check, &left), &left).await? {
            found.push(left.remove(at).0.id);
        }
    }
    Ok(found)
}

async fn first_misfit(
    store: &StoreSnapshot,
    plan: ScanPlan,
    changes: &[Change<'_>],
) -> Result<Option<usize>> {
    if changes.is_empty() {
        return Ok(None);
    }
    let mut batches = store.scan_without_blocking(plan);
    while let Some(batch) = batches.try_next().await.map_err(query::from_datafusion)? {
        for (at, (values, (_, to))) in batch.columns().iter().zip(changes).enumerate() {
            if !fit(values, *to)? {
                return Ok(Some(at));
            }
        }
        tokio::task::yield_now().await;
    }
    Ok(None)
}

fn plan(
    store: &StoreSnapshot,
    schema: &Arc<TableSchema>,
    check: &TypeCheck,
    changes: &[Change<'_>],
) -> ScanPlan {
    let field =
        |(column, _): &Change<'_>| Field::new(&column.name, column.data_type.arrow(store.precision), true);
    let output = Arc::new(Schema::new(changes.iter().map(field).collect::<Vec<_>>()));
    ScanPlan {
        owner: check.owner,
        schema: Arc::clone(schema),
        tables: Selection::All(None),
        columns: changes.iter().map(|(column, _)| ScanColumn::Column(column.id)).collect(),
        filters: Vec::from_iter(out_of_range(changes, &output)),
        output,
        time: TimeRange::ALL,
        cut_offs: None,
        order: ScanOrder::Any,
        limit: None,
        top: None,
        memory: QueryMemory::default(),
    }
}

/// The filter for integers that do not fit, with which page statistics answer for most rows. `None` for other columns.
fn out_of_range(changes: &[Change<'_>], schema: &SchemaRef) -> Option<RowFilter> {
    if !changes.iter().all(|(column, _)| column.data_type.is_integer()) {
        return None;
    }
    let binary = |left, op, right| Arc::new(BinaryExpr::new(left, op, right)) as Arc<dyn PhysicalExpr>;
    let tests = changes.iter().zip(schema.fields()).enumerate().flat_map(|(at, ((_, to), field))| {
        let (min, max) = fitting_integers(*to).into_inner();
        [(Operator::Lt, min), (Operator::Gt, max)].into_iter().filter_map(move |(op, bound)| {
            // The cast fails for a bound that no value of the column can pass.
            let bound = ScalarValue::Decimal128(Some(bound), DECIMAL_DIGITS_MAX, 0)
                .cast_to(field.data_type())
                .ok()?;
            Some(binary(Arc::new(Column::new(field.name(), at)), op, Arc::new(Literal::new(bound))))
        })
    });
    Some(RowFilter {
        predicate: tests.reduce(|left, right| binary(left, Operator::Or, right))?,
        columns: changes.iter().map(|(column, _)| column.id).collect(),
        schema: Arc::clone(schema),
    })
}
