//! Plans INCREASE, RATE, CONSUMPTION and COUNTER_EVENT in the dialect.

use std::sync::Arc;

use arrow_schema::DataType as Arrow;
use compute::error::from_datafusion;
use compute::expr::{Typed, all_of};
use compute::function::counter::{CounterCall, CounterFunction};
use compute::function::{self, Aggregation};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{Expr as DfExpr, lit};
use model::{Result, SqlDialect};
use sql::ast::{BinaryOp, Expr};

use crate::binder::clauses::bind_key;
use crate::binder::groups::Groups;
use crate::binder::scope::{Role, Scope, ScopeColumn};
use crate::binder::visit::{any, counter_events, is_counter_event};
use crate::binder::{Binder, Clause};
use crate::plan::context::Context;
use crate::plan::input::SelectInput;
use crate::plan::steps::{FilteredCall, add_steps};

/// WHERE, divided at its ANDs where that separates COUNTER_EVENT from other conditions.
#[derive(Default)]
pub(super) struct Conditions<'s> {
    /// These apply before counters are planned.
    on_rows: Vec<&'s Expr>,
    on_events: Vec<&'s Expr>,
}

impl<'s> Conditions<'s> {
    pub(super) fn of(filter: Option<&'s Expr>) -> Self {
        let (mut conditions, mut parts) = (Self::default(), Vec::from_iter(filter));
        while let Some(part) = parts.pop() {
            match part {
                _ if !any(part, is_counter_event) => conditions.on_rows.push(part),
                Expr::Binary { left, op: BinaryOp::And, right } => parts.extend([&**right, &**left]),
                _ => conditions.on_events.push(part),
            }
        }
        conditions
    }

    pub(super) fn bind_on_rows(&self, cx: &Context<'_>, scope: &Scope) -> Result<Option<DfExpr>> {
        bind_conditions(cx, scope, &self.on_rows)
    }
}

fn bind_conditions(cx: &Context<'_>, scope: &Scope, parts: &[&Expr]) -> Result<Option<DfExpr>> {
    let mut binder = Binder::rows(&cx.bind, scope, Clause::Where);
    Ok(all_of(parts.iter().map(|part| binder.condition(part, true)).collect::<Result<_>>()?))
}

/// The distinct aggregates of steps in a SELECT.
#[derive(Default)]
pub(super) struct Counters {
    sources: Vec<Expr>,
    calls: Vec<FilteredCall>,
}

impl Counters {
    /// Adds the events of the SELECT, and the steps for those of `aggregates` that need them, to `input`. Its plan is still
    /// FROM and the conditions on rows, and gets those on events.
    ///
    /// The new columns are the last ones of the scope, so that they pass a union with the list of children. The steps
    /// leave it in [`Self::aggregate`].
    pub(super) fn plan(
        cx: &Context<'_>,
        input: &mut SelectInput<'_>,
        conditions: &Conditions<'_>,
        aggregates: &[Expr],
    ) -> Result<Self> {
        let (select, order_by) = (input.select, input.order_by);
        let events =
            counter_events(select.expressions().into_iter().chain(order_by.iter().map(|by| &by.expr)));
        let mut counters = Self::default();
        for source in events.iter().chain(aggregates) {
            if let Expr::Function { name, args, at } = source
                && let Some(function) = CounterFunction::named(name)
                && !counters.sources.contains(source)
            {
                let call = bind_call(cx, input, function, args).map_err(|error| error.or_at(at.0))?;
                counters.sources.push(source.clone());
                counters.calls.push((call, None));
            }
        }
        if counters.calls.is_empty() {
            return Ok(counters);
        }
        // A key with COUNTER_EVENT cannot be bound yet. Other errors are reported with the groups.
        let keys =
            input.keys().filter_map(|key| bind_key(&cx.bind, &input.scope, key, &input.items, &[]).ok());
        let keys = keys.map(|key| key.expr).collect();
        let (plan, columns) =
            add_steps(cx, input.plan.clone(), &counters.calls, keys).map_err(from_datafusion)?;
        let mut names = Vec::new();
        let types = counters.calls.iter().flat_map(|(call, _)| call.column_types());
        if let Some(table) = input.scope.tables.last_mut() {
            for (column, ty) in columns.into_iter().flatten().zip(types) {
                let name: Arc<str> = column.name.as_str().into();
                names.push(Arc::clone(&name));
                table.columns.push(ScopeColumn { name, column, ty, role: Role::Data, nameless: true });
            }
        }
        let totals = Self {
            sources: counters.sources.split_off(events.len()),
            calls: counters.calls.split_off(events.len()),
        };
        input.scope.counter_events = events.into_iter().zip(names).collect();
        input.plan = match bind_conditions(cx, &input.scope, &conditions.on_events)? {
            Some(condition) => cx.filter(plan, &condition)?,
            None => plan,
        };
        Ok(totals)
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

fn bind_call(
    cx: &Context<'_>,
    input: &SelectInput<'_>,
    counter: CounterFunction,
    source: &[Expr],
) -> Result<CounterCall> {
    let function = function::lookup(counter.name())?;
    counter.check_arity(source.len())?;
    let mut binder = Binder { range: input.range, ..Binder::rows(&cx.bind, &input.scope, Clause::Argument) };
    let args = binder.arguments(function, source)?;
    let call = binder.call(function, source, args);
    let bound = match call.args.get(1) {
        Some(bound) => Some(bound.clone().folded()?.number_text().unwrap_or_default()),
        None => None,
    };
    let value = call.number(0)?;
    let (value, data_type) = if value.ty.is_null() {
        (lit(ScalarValue::Int64(None)), Arrow::Int64)
    } else {
        (value.expr.clone(), value.ty.arrow())
    };
    CounterCall::new(counter, value, &data_type, bound.as_deref())
}
