//! Checks the function names of a SELECT, so that unknown and unsupported functions are reported before other errors.

use model::{Code, Error, Result};

use crate::ast::{At, Expr, Fill, OrderBy, Select};
use crate::binder::items::Item;
use crate::binder::visit::walk;
use crate::function::{self, Category};

/// Rejects unknown, unsupported and misplaced functions.
pub(crate) fn check_calls(select: &Select, items: &[Item], order_by: &[OrderBy]) -> Result<()> {
    for expr in select.filter.iter().chain(&select.having) {
        check_scalars(expr)?;
        if let Some((name, at)) = first_call(expr, is_unsupported_non_scalar) {
            let error = match function::category(&name) {
                Some(Category::Aggregate) => unsupported(&name),
                _ => misplaced(&name),
            };
            return Err(error.or_at(at.0));
        }
    }
    check_select_list(select, items)?;
    let fill: &[Expr] = match &select.fill {
        Some(Fill::Value { values, .. }) => values,
        _ => &[],
    };
    let keys = select.partition_by.iter().map(|p| &p.expr).chain(&select.group_by);
    for expr in keys.chain(fill).chain(order_by.iter().map(|o| &o.expr)) {
        check_scalars(expr)?;
        if let Some((name, at)) = first_call(expr, is_unsupported_non_scalar) {
            return Err(unsupported(&name).or_at(at.0));
        }
    }
    Ok(())
}

fn check_select_list(select: &Select, items: &[Item]) -> Result<()> {
    let mut multi: Vec<(String, At)> = Vec::new();
    let mut aggregates = false;
    for expr in items.iter().filter_map(Item::expr) {
        check_scalars(expr)?;
        walk(expr, &mut |e| {
            if let Expr::Function { name, at, .. } = e {
                if is_unsupported_non_scalar(name) {
                    multi.push((name.clone(), *at));
                } else {
                    aggregates |= function::is_aggregate(name);
                }
            }
            true
        });
    }
    // Functions that return several rows cannot be combined with others.
    let mut alone = multi.iter().filter(|(name, _)| function::category(name) != Some(Category::Aggregate));
    if let Some((name, at)) = alone.next() {
        let several = multi.len() > 1 && multi.iter().any(|(m, _)| m != "diff");
        let grouped = select.window.is_some() || !select.group_by.is_empty();
        if aggregates || several || (grouped && function::category(name) == Some(Category::Sequence)) {
            return Err(misplaced(name).or_at(at.0));
        }
    }
    multi.first().map_or(Ok(()), |(name, at)| Err(unsupported(name).or_at(at.0)))
}

/// Rejects the first unknown or unsupported scalar function in `expr`.
fn check_scalars(expr: &Expr) -> Result<()> {
    match first_call(expr, |name| !function::is_non_scalar(name) && function::lookup(name).is_err()) {
        Some((name, at)) => function::lookup(&name).map(drop).map_err(|error| error.or_at(at.0)),
        None => Ok(()),
    }
}

/// Name and place of the first function in `expr` that is `wanted`.
fn first_call(expr: &Expr, wanted: impl Fn(&str) -> bool) -> Option<(String, At)> {
    let mut found = None;
    walk(expr, &mut |e| {
        if let Expr::Function { name, at, .. } = e
            && found.is_none()
            && wanted(name)
        {
            found = Some((name.clone(), *at));
        }
        found.is_none()
    });
    found
}

fn unsupported(name: &str) -> Error {
    Error::not_supported(format_args!("function {name}"))
}

/// The error that TDengine gives for a function in the wrong clause.
fn misplaced(name: &str) -> Error {
    Error::with(Code::SelectListOnly, name)
        .hint(format!("function {name} is not supported in any clause; remove it"))
}

fn is_unsupported_non_scalar(name: &str) -> bool {
    function::is_non_scalar(name) && function::lookup(name).is_err()
}
