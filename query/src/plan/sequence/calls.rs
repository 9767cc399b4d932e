//! Finds and binds the calls of sequence functions.

use compute::expr::{Ty, Typed};
use compute::function::sequence::{self, SequenceCall};
use compute::function::{self, Category};
use datafusion::common::Column;
use model::Result;
use sql::ast::Expr;

use crate::binder::clauses::{BoundItem, SortKey, bind_items, bind_order};
use crate::binder::items::Item;
use crate::binder::visit::walk;
use crate::binder::{Binder, Clause};
use crate::plan::context::Context;
use crate::plan::input::SelectInput;

/// A call as written, and its meaning.
pub(super) struct BoundCall {
    pub(super) source: Expr,
    pub(super) call: SequenceCall,
}

/// Binds each distinct call in the select list.
pub(super) fn bind_calls(cx: &Context<'_>, input: &SelectInput<'_>) -> Result<Vec<BoundCall>> {
    let mut binder = Binder { range: input.range, ..Binder::rows(&cx.bind, &input.scope, Clause::Argument) };
    let precision = input.scope.timeline(None).map_or(input.scope.precision(), |time| time.ty.precision);
    let mut calls = Vec::new();
    for source in calls_in(input.items.iter().filter_map(Item::expr)) {
        let Expr::Function { name, args, at } = &source else { continue };
        let call = function::lookup(name).and_then(|function| {
            function.check_arity(args.len())?;
            let bound = binder.arguments(function, args)?;
            sequence::bind(&binder.call(function, args, bound), precision)
        });
        let call = call.map_err(|error| error.or_at(at.0))?;
        calls.push(BoundCall { source, call });
    }
    Ok(calls)
}

fn calls_in<'e>(exprs: impl Iterator<Item = &'e Expr>) -> Vec<Expr> {
    let mut calls = Vec::new();
    for expr in exprs {
        walk(expr, &mut |e| {
            let is_call = matches!(e, Expr::Function { name, .. } if function::category(name) == Some(Category::Sequence));
            if is_call && !calls.contains(e) {
                calls.push(e.clone());
            }
            !is_call
        });
    }
    calls
}

/// LAG and LEAD follow the order of the result: the keys of ORDER BY before the first that depends on a call.
/// Empty if the select list has neither function.
pub(super) fn result_order(cx: &Context<'_>, input: &SelectInput<'_>) -> Vec<SortKey> {
    let is_shift =
        |call: &Expr| matches!(call, Expr::Function { name, .. } if name == "lag" || name == "lead");
    if !calls_in(input.items.iter().filter_map(Item::expr)).iter().any(is_shift) {
        return Vec::new();
    }
    // The calls are not registered yet, so whatever depends on one fails to bind. Other errors recur later.
    let mut binder = Binder { range: input.range, ..Binder::rows(&cx.bind, &input.scope, Clause::Select) };
    let pending = Typed::column(Column::new_unqualified("pending"), Ty::NULL);
    let mut items = Vec::with_capacity(input.items.len());
    for item in &input.items {
        let bound =
            bind_items(&mut binder, std::slice::from_ref(item)).ok().and_then(|mut bound| bound.pop());
        items.push(bound.unwrap_or_else(|| BoundItem {
            name: item.name.clone(),
            alias: item.alias.clone(),
            nameless: item.nameless,
            value: pending.clone(),
        }));
    }
    let keys = input.order_by.chunks(1).map_while(|key| bind_order(&mut binder, key, &items).ok()).flatten();
    keys.take_while(|key| key.value != pending.expr && !key.value.is_volatile()).collect()
}
