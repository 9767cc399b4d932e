//! Plans INTERP: replaces the rows of a SELECT by one row for each point of RANGE.

mod clauses;
mod select_list;

use std::sync::Arc;

use arrow_schema::{DataType as Arrow, Field};
use compute::error::from_datafusion;
use compute::expr::{Ty, Typed};
use compute::operator::fill::FillOperator;
use compute::operator::node::OperatorNode;
use datafusion::common::Column;
use datafusion::logical_expr::{Expr as DfExpr, SortExpr, cast};
use model::{Code, DataType, Error, Result};
use sql::ast::{At, Expr};

use crate::binder::items::{Item, ItemSource};
use crate::binder::scope::{ColumnNames, Role, Scope, ScopeColumn, ScopeTable, SourceKind};
use crate::binder::visit::has_window_column;
use crate::plan::build;
use crate::plan::context::Context;
use crate::plan::fill::{check_window_fill, filled_column};
use crate::plan::input::SelectInput;
use clauses::Clauses;
use select_list::{Keys, bind_calls, find_calls};

/// Plans the INTERP calls of `input`. Without any, it only checks that their clauses are absent.
pub(super) fn plan_interp(cx: &Context<'_>, input: &mut SelectInput<'_>) -> Result<()> {
    let select = input.select;
    let sources = find_calls(input)?;
    if sources.is_empty() {
        return check_without_interp(input);
    }
    let scope = &input.scope;
    let time = scope.timeline(None).map(|time| scope.typed(time)).ok_or_else(|| {
        Error::text(Code::WindowSubquery, "INTERP needs a primary timestamp column as input")
            .hint("select the primary timestamp in the subquery")
    })?;
    let calls = bind_calls(cx, scope, &sources)?;
    let clauses = Clauses::read(cx, scope, select, time.ty.precision)?;
    let keys = Keys::bind(cx, input, clauses.method.copies_neighbour())?;
    let values: Vec<Typed> = calls.iter().map(|call| call.value.clone()).collect();
    let mut defaults = clauses.method.defaults(cx, scope, &values)?.into_iter();

    // The operator's columns: keys, time, values, the composite key, then the pseudo columns.
    let number = cx.unique();
    let column = |index: usize| Column::new_unqualified(format!("i{number}_{index}"));
    let time_index = keys.values.len();
    let composite_key = scope.key_beside(&time.expr);
    let names: Vec<_> = keys.values.iter().map(|key| input.stored_table_name(&key.expr)).collect();
    let exprs =
        keys.values.iter().zip(&names).map(|(key, name)| name.cloned().unwrap_or_else(|| key.as_key()));
    let exprs = exprs.chain([&time].into_iter().chain(&values).map(|value| value.expr.clone()));
    let exprs: Vec<DfExpr> = exprs.chain(composite_key.clone()).collect();
    let width = exprs.len();
    let sort = (0..keys.partition_keys).chain([time_index]).chain(composite_key.map(|_| width - 1));
    let sort = sort.map(|index| SortExpr::new(DfExpr::Column(column(index)), true, true)).collect();

    let mut plan = input.plan.clone();
    if let Some(condition) = clauses.relevant_rows(&time) {
        plan = cx.filter(plan, &condition)?;
    }
    let projection = exprs.into_iter().enumerate().map(|(index, expr)| expr.alias(column(index).name));
    let plan = build::project(plan, projection.collect())?;
    let schema = Arc::clone(plan.schema().inner());
    let mut columns = Vec::with_capacity(calls.len());
    for (call, field) in calls.iter().zip(schema.fields().iter().skip(time_index + 1)) {
        columns.push(filled_column(field, defaults.next(), call.ignores_null)?);
    }
    let operator = FillOperator {
        schema,
        keys: time_index,
        sort_keys: keys.partition_keys,
        columns,
        points: clauses.points,
        mode: clauses.method.mode,
        distance_max: clauses.method.distance_max.unwrap_or(u64::MAX),
        omits_unfilled: clauses.omits_unfilled,
        force: false,
        pseudo_columns: vec![
            Field::new(column(width).name, Arrow::Boolean, true),
            Field::new(column(width + 1).name, time.ty.arrow(), true),
        ],
    };
    input.plan = OperatorNode::plan(plan, sort, Arc::new(operator)).map_err(from_datafusion)?;

    let mut computed = std::mem::take(&mut input.scope.computed);
    computed.retain(|(_, value)| !value.expr.any_column_refs());
    for key in keys.uses {
        let mut value = Typed::column(column(key.index), key.ty);
        if names.get(key.index).is_some_and(Option::is_some) {
            value.expr = cast(value.expr, Arrow::Utf8);
        }
        computed.push((key.source, value));
    }
    computed.extend([
        (pseudo_column("_irowts"), Typed { timeline: true, ..Typed::column(column(time_index), time.ty) }),
        (pseudo_column("_isfilled"), Typed::column(column(width), Ty::plain(DataType::Bool))),
        (pseudo_column("_irowts_origin"), Typed::column(column(width + 1), time.ty)),
    ]);
    for (index, (call, value)) in sources.into_iter().zip(values).enumerate() {
        let output = column(time_index + 1 + index);
        // Equal calls can have different fill values, so an item that is a call refers to its own column.
        if let Some(item) = call.item.and_then(|item| input.items.get_mut(item)) {
            item.source = ItemSource::Column(hidden_column(output.clone(), value.ty));
        }
        computed.push((call.expr, Typed::column(output, value.ty)));
    }
    let table = points_table(hidden_column(column(time_index), time.ty), keys.partition_keys == 0);
    input.scope = Scope { tables: vec![table], driving: Some(0), computed, ..Scope::default() };
    Ok(())
}

fn check_without_interp(input: &SelectInput<'_>) -> Result<()> {
    let select = input.select;
    if select.interp.is_none() && select.window.is_some() {
        return check_window_fill(select, &input.items);
    }
    if select.interp.is_none() && select.fill.is_none() && select.surround.is_none() {
        return Ok(());
    }
    if select.window.is_none() && input.items.iter().filter_map(Item::expr).any(has_window_column) {
        let message = "_WSTART, _WEND and _WDURATION can only be used in window query";
        return Err(Error::text(Code::WindowPseudoColumn, message));
    }
    Err(Error::of(Code::InterpClause).hint("RANGE and EVERY need INTERP; FILL needs INTERP or INTERVAL"))
}

fn pseudo_column(name: &str) -> Expr {
    Expr::Column { qualifier: None, name: name.to_owned(), quoted: false, at: At::default() }
}

/// A column that no name refers to.
fn hidden_column(column: Column, ty: Ty) -> ScopeColumn {
    ScopeColumn { name: column.name.as_str().into(), column, ty, role: Role::Data, nameless: true }
}

/// The relation of the interpolated rows. Everything but its timeline is a computed expression.
fn points_table(time: ScopeColumn, ordered: bool) -> ScopeTable {
    ScopeTable {
        alias: None,
        kind: SourceKind::Subquery,
        precision: time.ty.precision,
        columns: vec![time],
        timeline: Some(0),
        key: None,
        ordered,
        names: ColumnNames::default(),
    }
}
