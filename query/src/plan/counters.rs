//! Plans INCREASE and RATE in the dialect.

use arrow_schema::DataType as Arrow;
use compute::error::from_datafusion;
use compute::expr::Typed;
use compute::function::counter::{CounterCall, is_counter};
use compute::function::{self, Aggregation};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{Expr as DfExpr, lit};
use model::{Result, SqlDialect};
use sql::ast::Expr;

use crate::binder::groups::Groups;
use crate::binder::scope::{Role, Scope, ScopeColumn};
use crate::binder::{Binder, Clause};
use crate::plan::context::Context;
use crate::plan::input::SelectInput;
use crate::plan::steps::{FilteredCall, add_steps};

/// The distinct calls of the two functions in a SELECT.
#[derive(Default)]
pub(super) struct Counters {
    sources: Vec<Expr>,
    calls: Vec<FilteredCall>,
}

impl Counters {
    /// Adds the steps for those of `aggregates` that need them to `input`, whose plan is still FROM and WHERE. Until
    /// [`Self::aggregate`] they are the last columns of the scope, so that they pass a union with the list of children.
    pub(super) fn plan(cx: &Context<'_>, input: &mut SelectInput<'_>, aggregates: &[Expr]) -> Result<Self> {
        let mut counters = Self::default();
        for source in aggregates {
            if let Expr::Function { name, args, at } = source
                && is_counter(name)
                && !counters.sources.contains(source)
            {
                let call = bind_call(cx, input, name, args).map_err(|error| error.or_at(at.0))?;
                counters.sources.push(source.clone());
                counters.calls.push((call, None));
            }
        }
        if counters.calls.is_empty() {
            return Ok(counters);
        }
        let (plan, columns) = add_steps(cx, input.plan.clone(), &counters.calls).map_err(from_datafusion)?;
        input.plan = plan;
        let types = counters.calls.iter().flat_map(|(call, _)| call.column_types());
        if let Some(table) = input.scope.tables.last_mut() {
            for (column, ty) in columns.into_iter().flatten().zip(types) {
                let name = column.name.as_str().into();
                table.columns.push(ScopeColumn { name, column, ty, role: Role::Data, nameless: true });
            }
        }
        Ok(counters)
    }

    /// Adds the aggregates to `groups`, and returns the result of each call.
    pub(super) fn aggregate(self, scope: &mut Scope, groups: &mut Groups) -> Result<Vec<(Expr, Typed)>> {
        let Some(table) = scope.tables.last_mut() else { return Ok(Vec::new()) };
        let mut sink = |aggregate: DfExpr| groups.add_aggregate(aggregate);
        let mut aggregation = Aggregation { single_table: false, windowed: false, sink: &mut sink };
        let mut results = Vec::new();
        for (source, (call, _)) in self.sources.into_iter().zip(self.calls).rev() {
            let first = table.columns.len().saturating_sub(call.column_types().len());
            let columns: Vec<DfExpr> =
                table.columns.drain(first..).map(|own| DfExpr::Column(own.column)).collect();
            results.push((source, call.result(&columns, SqlDialect::Tdengine, &mut aggregation)?));
        }
        Ok(results)
    }
}

fn bind_call(cx: &Context<'_>, input: &SelectInput<'_>, name: &str, source: &[Expr]) -> Result<CounterCall> {
    let function = function::lookup(name)?;
    function.check_arity(source.len())?;
    let mut binder = Binder { range: input.range, ..Binder::rows(&cx.bind, &input.scope, Clause::Argument) };
    let args = binder.arguments(function, source)?;
    let call = binder.call(function, source, args);
    let maximum = match call.args.get(1) {
        Some(maximum) => Some(maximum.clone().folded()?.number_text().unwrap_or_default()),
        None => None,
    };
    let value = call.number(0)?;
    let (value, data_type) = if value.ty.is_null() {
        (lit(ScalarValue::Int64(None)), Arrow::Int64)
    } else {
        (value.expr.clone(), value.ty.arrow())
    };
    CounterCall::new(name, value, &data_type, maximum.as_deref())
}
