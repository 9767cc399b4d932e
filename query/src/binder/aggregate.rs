//! Binds expressions above an aggregation: grouping keys, aggregate calls and columns of a selected row.

use compute::error::from_datafusion;
use compute::expr::Typed;
use compute::function::multi_row::{Choice, chooses_rows, histogram};
use compute::function::statistics::group_concat;
use compute::function::{self, Aggregation, Call, Function, Kind};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{Expr as DfExpr, lit, when};
use model::{Code, DataType, Error, Result};
use sql::ast::{At, Expr};

use crate::binder::expr::{Binder, Clause};
use crate::binder::groups::{Groups, ungrouped_in_window};
use crate::binder::scope::Role;
use crate::binder::visit::{has_aggregate, has_window_column, is_counter_event};

impl<'a> Binder<'a, '_> {
    /// Binds `expr` if it is a constant, key, aggregate call or column. `None` tells the caller to bind its operands.
    pub(crate) fn grouped(&mut self, expr: &Expr) -> Result<Option<Typed>> {
        if let Expr::Function { name, args, at } = expr
            && function::is_aggregate(name)
        {
            return self.aggregate(name, args).map(Some).map_err(|error| error.or_at(at.0));
        }
        if has_window_column(expr) || has_aggregate(expr) {
            return Ok(None);
        }
        let row = match self.over_rows(self.clause).value(expr) {
            Ok(row) => row,
            // A part may have a meaning of its own: an alias, a pseudo column.
            Err(error) if matches!(expr, Expr::Column { .. }) => return Err(error),
            Err(_) => return Ok(None),
        };
        if !row.expr.any_column_refs() && !row.expr.is_volatile() {
            return Ok(Some(row));
        }
        let Some(groups) = self.groups.as_deref_mut() else { return Ok(None) };
        // These become keys only when they are used, so that a wide table is not grouped by all of its columns.
        if let Some(key) = self.scope.implicit_keys.iter().find(|key| key.expr == row.expr) {
            return Ok(Some(Typed { timeline: key.timeline, ..groups.add_key(row) }));
        }
        if let Some(column) = groups.key_column(&row.expr) {
            return Ok(Some(Typed { timeline: false, ..column.clone() }));
        }
        let (name, at) = match expr {
            Expr::Column { name, at, .. } => (name, at),
            Expr::Function { name, at, .. } if is_counter_event(expr) => (name, at),
            _ => return Ok(None),
        };
        if let Some(call) = groups.companion {
            // The rows of TOP or SAMPLE are a series of their own, unless windows give the result its timeline.
            let timeline = row.timeline && groups.window.is_none() && groups.row_list().is_some();
            return Ok(Some(Typed { timeline, ..groups.selected(call, row) }));
        }
        let is_tag = row
            .expr
            .column_refs()
            .iter()
            .all(|c| matches!(self.scope.role(c), Some(Role::Tag | Role::Tbname)));
        if groups.tags_follow && is_tag {
            return Ok(Some(groups.add_key(row)));
        }
        Err(match groups.missing {
            Code::InvalidUsage => ungrouped_in_window(name, row.timeline),
            Code::NotGroupBy => Error::of(Code::NotGroupBy)
                .hint(format!("add {name} to GROUP BY, or put it into an aggregate such as LAST({name})")),
            Code::NotSingleGroup => Error::of(Code::NotSingleGroup)
                .hint(format!("put {name} into an aggregate such as LAST({name}), or add GROUP BY {name}")),
            code => Error::of(code),
        }
        .or_at(at.0))
    }

    /// Makes the row of the selector `call` supply ungrouped columns. Call it before binding anything else.
    pub(crate) fn select_companion(&mut self, call: &Expr) -> Result<()> {
        let index = self.selector_index(call)?;
        self.groups_mut()?.companion = Some(index);
        Ok(())
    }

    /// A condition that is true if the LAST_ROW `call` has found a row.
    pub(crate) fn finds_row(&mut self, call: &Expr) -> Result<DfExpr> {
        let index = self.selector_index(call)?;
        let time = self.scope.timeline(None).ok_or_else(|| Error::of(Code::NotSingleGroup))?;
        let time = self.scope.typed(time);
        Ok(self.groups_mut()?.selected(index, time).expr.is_not_null())
    }

    fn groups_mut(&mut self) -> Result<&mut Groups> {
        self.groups.as_deref_mut().ok_or_else(|| Error::of(Code::NotSingleGroup))
    }

    fn aggregate(&mut self, name: &str, args: &[Expr]) -> Result<Typed> {
        let function = function::lookup(name)?;
        match args {
            [selection, value] if name == "cols" => self.cols(selection, value),
            [Expr::Distinct(value), rest @ ..] => {
                let args: Vec<Expr> = [&**value].into_iter().chain(rest).cloned().collect();
                self.distinct_aggregate(function, &args)
            }
            _ => self.bind_aggregate(function, args, false),
        }
    }

    fn distinct_aggregate(&mut self, function: &Function, args: &[Expr]) -> Result<Typed> {
        let variance = match function.name {
            "count" | "sum" | "avg" | "variance" | "var_pop" | "var_samp" | "group_concat" => {
                return self.bind_aggregate(function, args, true);
            }
            // Duplicates do not change these.
            "min" | "max" | "spread" | "hyperloglog" => return self.bind_aggregate(function, args, false),
            "std" | "stddev" | "stddev_pop" => "var_pop",
            "stddev_samp" => "var_samp",
            name => return Err(distinct_refused(name)),
        };
        // DataFusion has DISTINCT for the variance only.
        self.aggregate_call(function, args)?.number(0)?;
        let args = args.iter().cloned().map(Box::new).map(Expr::Distinct).collect();
        let call = |name: &str, args| Expr::Function { name: name.to_owned(), args, at: At::default() };
        self.value(&call("sqrt", vec![call(variance, args)]))
    }

    fn bind_aggregate(&mut self, function: &Function, args: &[Expr], is_distinct: bool) -> Result<Typed> {
        let call = self.aggregate_call(function, args)?;
        let value = call.arg(0)?;
        let companion = self.groups_mut()?.companion;
        match function.kind {
            Kind::Aggregate(bind) => self.with_aggregation(is_distinct, |into| bind(&call, into)),
            Kind::Selector { value_only: Some(bind), .. } if companion.is_none() && !value.ty.json_member => {
                self.with_aggregation(false, |into| bind(&call, into))
            }
            _ if chooses_rows(function.name) => {
                let index = companion.map_or_else(|| self.add_selector(function, &call), Ok)?;
                Ok(self.groups_mut()?.selected(index, value.clone()))
            }
            _ if function.name == "histogram" => {
                let groups = self.groups_mut()?;
                histogram::bind(&call, |expr, fields| groups.add_rows(expr, fields))
            }
            _ if function.name == "group_concat" => {
                let (time, tie) = self.row_order()?;
                let order = [or_null(time)].into_iter().chain(tie).collect();
                self.with_aggregation(false, |into| group_concat::bind(&call, order, is_distinct, into))
            }
            _ => Err(Error::with(Code::SelectListOnly, function.name)),
        }
    }

    /// Lets `bind` add UDAF calls to the groups. With `is_distinct`, each of them ignores duplicates.
    fn with_aggregation(
        &mut self,
        is_distinct: bool,
        bind: impl FnOnce(&mut Aggregation<'_>) -> Result<Typed>,
    ) -> Result<Typed> {
        let single_table = self.scope.tables.iter().all(|table| table.kind.is_single());
        let groups = self.groups_mut()?;
        let windowed = groups.window.is_some();
        let mut sink = |mut expr: DfExpr| {
            if let DfExpr::AggregateFunction(call) = &mut expr {
                call.params.distinct |= is_distinct;
            }
            groups.add_aggregate(expr)
        };
        bind(&mut Aggregation { single_table, windowed, sink: &mut sink })
    }

    /// `COLS(selection, value)`: `value` in the row that `selection` chooses, or NULL if it finds none.
    fn cols(&mut self, selection: &Expr, value: &Expr) -> Result<Typed> {
        let (name, args) = match selection {
            Expr::Function { name, args, .. } if function::is_selector(name) || name == "mode" => {
                (name, args)
            }
            _ => return Err(Error::of(Code::ColsSelector)),
        };
        let function = function::lookup(name)?;
        let call = self.aggregate_call(function, args)?;
        let index = self.add_selector(function, &call)?;
        check_not_nested(value)?;
        let value = self.over_rows(Clause::Argument).value(value)?;
        let value = self.only_real_rows(value)?;
        let groups = self.groups_mut()?;
        let value = Typed { timeline: false, ..groups.selected(index, value) };
        if name == "last_row" {
            return Ok(value);
        }
        let is_found = groups.selected(index, call.arg(0)?.clone()).expr.is_not_null();
        let expr = when(is_found, value.expr).end().map_err(from_datafusion)?;
        Ok(Typed::new(expr, value.ty))
    }

    /// Binds the arguments of an aggregate function over the input rows.
    fn aggregate_call<'c>(&self, function: &Function, source: &'c [Expr]) -> Result<Call<'c>>
    where
        'a: 'c,
    {
        function.check_arity(source.len())?;
        if function.name == "count" && matches!(source, [Expr::Star]) {
            let live = self.groups.as_ref().and_then(|groups| groups.live.clone());
            let counted = live.map_or_else(|| Typed::bigint(lit(1_i64)), Typed::bool);
            return Ok(self.call(function, source, vec![counted]));
        }
        let mut args = self.over_rows(Clause::Argument).arguments(function, source)?;
        source.iter().try_for_each(check_not_nested)?;
        if let Some(value) = args.first_mut() {
            *value = self.only_real_rows(value.clone())?;
        }
        Ok(self.call(function, source, args))
    }

    /// Makes `value` NULL on the placeholder row of each child, where tags and constants would otherwise be aggregated.
    fn only_real_rows(&self, value: Typed) -> Result<Typed> {
        let Some(live) = self.groups.as_ref().and_then(|g| g.live.clone()) else { return Ok(value) };
        let is_data = matches!(&value.expr, DfExpr::Column(c) if self.scope.role(c) == Some(Role::Data));
        if is_data || value.ty.is_null() {
            return Ok(value);
        }
        let expr = when(live, value.expr).end().map_err(from_datafusion)?;
        Ok(Typed::new(expr, value.ty))
    }

    fn selector_index(&mut self, call: &Expr) -> Result<usize> {
        let Expr::Function { name, args, .. } = call else { return Err(Error::of(Code::NotSingleGroup)) };
        let function = function::lookup(name)?;
        let args = match args.as_slice() {
            [Expr::Distinct(value)] if matches!(function.name, "min" | "max") => {
                std::slice::from_ref(&**value)
            }
            args => args,
        };
        let call = self.aggregate_call(function, args)?;
        self.add_selector(function, &call)
    }

    fn add_selector(&mut self, function: &Function, call: &Call<'_>) -> Result<usize> {
        let (time, tie) = self.row_order()?;
        let (choice, key) = match function.kind {
            Kind::Selector { order, key, .. } => (Choice::Best(order), key(call, time.as_ref())?),
            _ => (Choice::of(call)?, call.arg(0)?.expr.clone()),
        };
        Ok(self.groups_mut()?.add_selector(choice, key, or_null(time), tie))
    }

    /// The primary timestamp in ticks and the composite key, if the input has them.
    fn row_order(&self) -> Result<(Option<DfExpr>, Option<DfExpr>)> {
        let timeline = self.scope.timeline(None).map(|column| self.scope.typed(column));
        let tie = timeline.as_ref().and_then(|time| self.scope.key_beside(&time.expr));
        let time = timeline.map(|time| time.arrow_cast(DataType::BigInt)).transpose()?;
        Ok((time.map(|time| time.expr), tie))
    }
}

fn or_null(time: Option<DfExpr>) -> DfExpr {
    time.unwrap_or_else(|| lit(ScalarValue::Int64(None)))
}

/// The binder of arguments would accept aggregates that a planner step has computed, such as TWA.
fn check_not_nested(argument: &Expr) -> Result<()> {
    if has_aggregate(argument) { Err(Error::of(Code::NestedAggregates)) } else { Ok(()) }
}

fn distinct_refused(name: &str) -> Error {
    Error::text(Code::Syntax, "syntax error near \"distinct\"")
        .hint(format!("{name} does not accept DISTINCT; apply it to a subquery with SELECT DISTINCT"))
}
