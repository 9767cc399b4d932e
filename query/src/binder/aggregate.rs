//! Binds expressions above an aggregation: grouping keys, aggregate calls and columns of a selected row.

use datafusion::common::ScalarValue;
use datafusion::logical_expr::{Expr as DfExpr, lit, when};
use model::{Code, DataType, Error, Result};

use crate::ast::Expr;
use crate::binder::expr::{Binder, Clause};
use crate::binder::groups::{Groups, ungrouped_in_window};
use crate::binder::scope::Role;
use crate::binder::visit::{has_aggregate, has_window_column};
use crate::error::from_datafusion;
use crate::expr::Typed;
use crate::function::{self, Aggregation, Call, Function, Kind};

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
        if let Some(key) = groups.keys.iter().find(|k| k.row.expr == row.expr) {
            return Ok(Some(Typed { timeline: false, ..key.column.clone() }));
        }
        let Expr::Column { name, at, .. } = expr else { return Ok(None) };
        if let Some(call) = groups.companion {
            return Ok(Some(Typed { timeline: false, ..groups.selected(call, row) }));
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
            Code::InvalidUsage => ungrouped_in_window(name),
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
        let call = self.aggregate_call(function, args)?;
        let value = call.arg(0)?;
        let companion = self.groups_mut()?.companion;
        let bind = match function.kind {
            Kind::Aggregate(bind) => bind,
            Kind::Selector { value_only: Some(bind), .. } if companion.is_none() && !value.ty.json_member => {
                bind
            }
            _ => {
                let index = companion.map_or_else(|| self.add_selector(function, &call), Ok)?;
                return Ok(self.groups_mut()?.selected(index, value.clone()));
            }
        };
        let single_table = self.scope.tables.iter().all(|table| table.kind.is_single());
        let groups = self.groups_mut()?;
        let windowed = groups.window.is_some();
        bind(&call, &mut Aggregation { single_table, windowed, sink: &mut |expr| groups.add_aggregate(expr) })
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
        let call = self.aggregate_call(function, args)?;
        self.add_selector(function, &call)
    }

    fn add_selector(&mut self, function: &Function, call: &Call<'_>) -> Result<usize> {
        let Kind::Selector { order, key, .. } = function.kind else {
            return Err(Error::internal(format_args!("not a selector: function={}", call.name)));
        };
        let timeline = self.scope.timeline(None).map(|column| self.scope.typed(column));
        let tie = timeline.as_ref().and_then(|time| self.scope.key_beside(&time.expr));
        let time = timeline.map(|time| time.arrow_cast(DataType::BigInt)).transpose()?.map(|time| time.expr);
        let key = key(call, time.as_ref())?;
        let time = time.unwrap_or_else(|| lit(ScalarValue::Int64(None)));
        Ok(self.groups_mut()?.add_selector(order, key, time, tie))
    }
}
