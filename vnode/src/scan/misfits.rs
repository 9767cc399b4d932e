//! Searches the stored rows for values that do not fit the next type of their column.

use std::sync::Arc;

use arrow_schema::{Field, Schema, SchemaRef};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::{BinaryExpr, Column, Literal};
use futures::TryStreamExt as _;
use model::{ColumnDef, ColumnId, DECIMAL_DIGITS_MAX, DataType, Error, Result, TableSchema, TypeCheck};
use query::memory::QueryMemory;
use query::source::{RowFilter, ScanColumn, ScanOrder, TimeRange};
use store::conversion::{fit, fitting_integers, unparsed};
use store::{IntegerLimits, Outliers, ScanPlan, Selection, StoreSnapshot};

use crate::blocking::blocking;

/// Columns in one scan. This bounds the depth of its filter.
const SCAN_COLUMNS_MAX: usize = 32;
/// How many values an error quotes, and how many characters of each.
const EXAMPLES_MAX: usize = 5;
const EXAMPLE_CHARS_MAX: usize = 40;
/// How many batches are searched for more examples after the first one.
const EXAMPLE_BATCHES_MAX: usize = 256;

/// A column and its next type.
type Change<'a> = (&'a ColumnDef, DataType);

/// The columns of `check` that have such a value, also in a row that KEEP only hides. [`unparsed_text`] searches text columns.
pub(crate) async fn misfits(
    store: &StoreSnapshot,
    schema: &Arc<TableSchema>,
    check: &TypeCheck,
) -> Result<Vec<ColumnId>> {
    let changes = check.columns.iter().filter_map(|(id, to)| Some((schema.column_by_id(*id)?.1, *to)));
    let (mut integers, others): (Vec<Change<'_>>, Vec<Change<'_>>) = changes
        .filter(|(column, to)| column.data_type.converts_to(*to))
        .partition(|(column, _)| column.data_type.is_integer());
    let Outliers { mut found, undecided } = outliers(store, check, &integers).await?;
    integers.retain(|(column, _)| !found.contains(&column.id));
    found.extend(scan_for_misfits(&undecided, schema, check, &integers).await?);
    found.extend(scan_for_misfits(store, schema, check, &others).await?);
    Ok(found)
}

/// What page statistics say about changes of integer columns.
async fn outliers(store: &StoreSnapshot, check: &TypeCheck, changes: &[Change<'_>]) -> Result<Outliers> {
    let limits = Vec::from_iter(changes.iter().map(|(column, to)| IntegerLimits {
        column: column.id,
        data_type: column.data_type.arrow(store.precision),
        range: fitting_integers(*to),
    }));
    let (store, owner) = (store.clone(), check.owner);
    if store.files_of(owner).is_empty() {
        return Ok(Outliers { found: Vec::new(), undecided: store });
    }
    blocking(move || store.outliers(owner, &limits)).await
}

async fn scan_for_misfits(
    store: &StoreSnapshot,
    schema: &Arc<TableSchema>,
    check: &TypeCheck,
    changes: &[Change<'_>],
) -> Result<Vec<ColumnId>> {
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

/// The error that quotes text which a column of `check` cannot keep as a number, if there is any.
pub(crate) async fn unparsed_text(
    store: &StoreSnapshot,
    schema: &Arc<TableSchema>,
    check: &TypeCheck,
) -> Result<Option<Error>> {
    for (id, to) in &check.columns {
        let found = schema.column_by_id(*id).filter(|(_, column)| column.data_type.parses_to(*to));
        let Some((_, column)) = found else { continue };
        let mut batches = store.scan_without_blocking(plan(store, schema, check, &[(column, *to)]));
        let (mut examples, mut searched) = (Vec::new(), 0);
        while examples.len() < EXAMPLES_MAX
            && searched < EXAMPLE_BATCHES_MAX
            && let Some(batch) = batches.try_next().await.map_err(query::from_datafusion)?
        {
            for text in batch.columns().iter().flat_map(|values| unparsed(values, *to)) {
                let text: String = text.chars().take(EXAMPLE_CHARS_MAX).collect();
                if examples.len() < EXAMPLES_MAX && !examples.contains(&text) {
                    examples.push(text);
                }
            }
            searched += usize::from(!examples.is_empty());
            tokio::task::yield_now().await;
        }
        if !examples.is_empty() {
            return Ok(Some(column.unparsed_text(*to, &examples)));
        }
    }
    Ok(None)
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
        has_older_types: false,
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
