//! The topic of an alert. It delivers every row, with the verdict of its condition in place of a filter.
//!
//! Readers skip that column, which the previous release expects, and evaluate an [`AlertCondition`](super::AlertCondition).

use arrow_schema::{DataType as Arrow, Field};
use compute::source::ScanColumn;
use datafusion::common::Column;
use datafusion::logical_expr::{Expr as DfExpr, lit};
use model::{DataType, Result};
use sql::ast::{BinaryOp, Expr};

use crate::binder::Binder;
use crate::binder::scope::TBNAME;
use crate::plan::OutputColumn;
use crate::topic::TopicDefinition;
use crate::topic::query::Projection;

/// Binds a condition so that NOT keeps NULL. In a filter of the dialect, `NOT (NULL < 5)` is true.
pub(super) fn verdict(binder: &mut Binder<'_, '_>, condition: &Expr) -> Result<DfExpr> {
    Ok(match condition {
        Expr::Binary { left, op: BinaryOp::And, right } => {
            verdict(binder, left)?.and(verdict(binder, right)?)
        }
        Expr::Binary { left, op: BinaryOp::Or, right } => verdict(binder, left)?.or(verdict(binder, right)?),
        Expr::Not(inner) => DfExpr::Not(Box::new(verdict(binder, inner)?)),
        other => binder.condition(other, true)?,
    })
}

/// The table's name, the verdict, the timestamp, and the other columns and tags that the condition reads or that are
/// `needed`. `sources` are the definition's columns and then the table name.
pub(super) fn projection(
    definition: &TopicDefinition,
    sources: &[(ScanColumn, Field)],
    condition: Option<DfExpr>,
    needed: &[ScanColumn],
) -> Projection {
    let condition = condition.unwrap_or_else(|| lit(true));
    let mut projection = Projection { output: Vec::new(), types: Vec::new(), values: Vec::new() };
    let mut add = |name: &str, data_type: DataType, arrow: Arrow, value: DfExpr| {
        let precision = definition.precision;
        projection.output.push(OutputColumn { name: name.into(), data_type, precision, logical_type: None });
        projection.types.push(arrow);
        projection.values.push(value);
    };
    let value_of = |field: &Field| DfExpr::Column(Column::new_unqualified(field.name()));
    if let Some((_, field)) = sources.last() {
        add("tbname", TBNAME, Arrow::Utf8, value_of(field));
    }
    add("verdict", DataType::Bool, Arrow::Boolean, condition.clone());
    let read = condition.column_refs();
    for (index, (column, (scan, field))) in definition.columns.iter().zip(sources).enumerate() {
        if index == 0 || needed.contains(scan) || read.iter().any(|read| read.name == *field.name()) {
            add(&column.name, column.data_type, field.data_type().clone(), value_of(field));
        }
    }
    projection
}
