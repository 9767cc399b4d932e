//! Topics in standard SQL, whose expressions can fail on a single row.

use std::sync::Arc;

use arrow::array::{ArrayRef, new_null_array};
use arrow::compute::concat;
use arrow::record_batch::RecordBatch;
use arrow_schema::{DataType as Arrow, Field, Schema};
use compute::error::from_datafusion;
use compute::source::ScanColumn;
use compute::tree::Tree as _;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, Result as DfResult};
use datafusion::logical_expr::{Expr, cast};
use datafusion::physical_expr::PhysicalExpr;
use model::Result;
use sql::ast::StandardQuery;

use crate::binder::scope::TBNAME;
use crate::plan::{RowQuery, plan_row_query};
use crate::topic::TopicDefinition;

/// Plans `query` over `sources`, which are the definition's columns and then the table name.
pub(super) fn plan(
    definition: &TopicDefinition,
    query: &StandardQuery,
    sources: &[(ScanColumn, Field)],
) -> Result<RowQuery> {
    let names = definition.columns.iter().map(|column| column.name.as_str()).chain(["tbname"]);
    // A cast of a dictionary converts all its values, so one bad table name would fail the rows of every table.
    let field = |(name, (scan, field)): (&str, &(ScanColumn, Field))| match scan {
        ScanColumn::Tbname => Field::new(name, Arrow::Utf8, true),
        ScanColumn::Column(_) | ScanColumn::Tag(_) => field.clone().with_name(name),
    };
    let input = Arc::new(Schema::new(names.zip(sources).map(field).collect::<Vec<_>>()));
    let RowQuery { filter, items } = plan_row_query(query, &input, &definition.session()?)?;

    let source = |part: Expr| {
        let Expr::Column(column) = &part else { return Ok(Transformed::no(part)) };
        let Some((scan, field)) = sources.get(input.index_of(&column.name)?) else {
            return Ok(Transformed::no(part));
        };
        let source = Expr::Column(Column::new_unqualified(field.name()));
        Ok(Transformed::yes(if *scan == ScanColumn::Tbname { cast(source, Arrow::Utf8) } else { source }))
    };
    let over_sources =
        |expr: Expr| expr.rewrite_up(&mut &source).map(|renamed| renamed.data).map_err(from_datafusion);
    let items = items.into_iter().map(|(mut output, value)| {
        // Arrow's types lack the width of text, and cannot tell VARCHAR from NCHAR or JSON.
        if let Expr::Column(column) = &value {
            let stored = definition.columns.iter().find(|stored| stored.name == column.name);
            let declared = stored.map_or(TBNAME, |stored| stored.data_type);
            if declared.arrow(output.precision) == output.data_type.arrow(output.precision) {
                output.data_type = declared;
            }
        }
        Ok((output, over_sources(value)?))
    });
    Ok(RowQuery { filter: filter.map(over_sources).transpose()?, items: items.collect::<Result<_>>()? })
}

/// Evaluates `expr`, with NULL for each row on which it fails. An error would stop the topic at that row forever.
///
/// A failing batch is halved until the bad rows are found, which takes at most two evaluations for each row.
pub(super) fn evaluate_or_null(expr: &Arc<dyn PhysicalExpr>, batch: &RecordBatch) -> DfResult<ArrayRef> {
    let rows = batch.num_rows();
    match expr.evaluate(batch).and_then(|values| values.into_array(rows)) {
        Ok(values) => Ok(values),
        Err(_) if rows <= 1 => Ok(new_null_array(&expr.data_type(batch.schema_ref())?, rows)),
        Err(_) => {
            let first = evaluate_or_null(expr, &batch.slice(0, rows / 2))?;
            let second = evaluate_or_null(expr, &batch.slice(rows / 2, rows - rows / 2))?;
            Ok(concat(&[&first, &second])?)
        }
    }
}
