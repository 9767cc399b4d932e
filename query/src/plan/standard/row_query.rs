//! Plans the filter and projection of a topic.

use std::sync::Arc;

use arrow_schema::{DataType as Arrow, Schema, SchemaRef};
use compute::error::catch_panic;
use compute::function::conversion::Target;
use compute::session::Session;
use compute::tree::Tree as _;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result as DfResult};
use datafusion::logical_expr::logical_plan::builder::LogicalTableSource;
use datafusion::logical_expr::{Expr, LogicalPlan};
use model::{Code, Error, Result};
use sql::ast::StandardQuery;

use super::analyze::simplify;
use super::counters::has_event;
use super::source::{Source, SourceColumn, column_named, zoned};
use super::subqueries::has_subquery;
use super::types::{TimeTypes, precision_of};
use super::{logical_plan, result, standard_error};
use crate::plan::OutputColumn;

/// A query that works on each row separately. Its expressions read unqualified columns in their storage types.
#[derive(Debug)]
pub(crate) struct RowQuery {
    pub(crate) filter: Option<Expr>,
    /// A column that is selected unchanged is an `Expr::Column`, whose declared type the caller knows.
    pub(crate) items: Vec<(OutputColumn, Expr)>,
}

/// Plans a query over one table with the columns of `input`. The last of them is `tbname`.
///
/// # Errors
/// [`Code::InvalidTopicQuery`] for anything but a filter and a projection.
pub(crate) fn plan_row_query(
    query: &StandardQuery,
    input: &SchemaRef,
    session: &Session,
) -> Result<RowQuery> {
    let invalid = || Error::of(Code::InvalidTopicQuery);
    let [name] = query.tables.as_slice() else { return Err(invalid()) };
    let fields = input.fields();
    let unit = fields.iter().find_map(|field| match field.data_type() {
        Arrow::Timestamp(unit, _) => Some(*unit),
        _ => None,
    });
    let times = TimeTypes::new(query, session.zone, unit.map_or(session.precision, precision_of));
    let schema = Schema::new(fields.iter().map(|field| zoned(field, session.zone)).collect::<Vec<_>>());
    let columns = fields.iter().enumerate().map(|(index, field)| SourceColumn {
        name: field.name().clone(),
        declared: None,
        is_hidden: index + 1 == fields.len() || (index == 1 && field.name() == model::HIDDEN_KEY),
        is_timeline: index == 0,
    });
    let sources = [Source {
        name: name.clone(),
        table: Arc::new(LogicalTableSource::new(Arc::new(schema))),
        columns: columns.collect(),
        precision: Some(times.precision),
        plan: None,
        sums: Vec::new(),
    }];
    let plan = logical_plan(query, &sources, session, times)?.plan;

    let LogicalPlan::Projection(projection) = &plan else { return Err(invalid()) };
    let (filter, table) = match &*projection.input {
        LogicalPlan::Filter(filter) => (Some(&filter.predicate), &*filter.input),
        other => (None, other),
    };
    let table = if let LogicalPlan::SubqueryAlias(alias) = table { &*alias.input } else { table };
    let is_table = matches!(table, LogicalPlan::TableScan(scan) if Source::scanned(&sources, scan).is_some());
    if !is_table || projection.expr.iter().chain(filter).any(|expr| has_subquery(expr) || has_event(expr)) {
        return Err(invalid());
    }

    let stored = Arc::new(DFSchema::try_from(Arc::clone(input)).map_err(standard_error)?);
    let load =
        |expr: &Expr| over_storage(expr.clone().unalias_nested().data, input, times).map_err(standard_error);
    let finish = |expr: Expr| catch_panic(|| simplify(expr, &stored, times)).map_err(standard_error);
    let mut items = Vec::new();
    for (column, expr) in result::columns(&plan, &sources, times)?.into_iter().zip(&projection.expr) {
        let value = finish(column.convert(load(expr)?, times))?;
        items.push((column.output, value));
    }
    Ok(RowQuery { filter: filter.map(|filter| finish(load(filter)?)).transpose()?, items })
}

fn over_storage(expr: Expr, input: &Schema, times: TimeTypes) -> DfResult<Expr> {
    let loaded = expr.rewrite_up(&mut |part| {
        let Expr::Column(column) = &part else { return Ok(Transformed::no(part)) };
        let value = column_named(&column.name);
        Ok(Transformed::yes(match input.field_with_name(&column.name)?.data_type() {
            Arrow::Timestamp(unit, _) => {
                times.conversion(Target::Loaded(precision_of(*unit))).call(vec![value])
            }
            _ => value,
        }))
    });
    Ok(loaded?.data)
}
