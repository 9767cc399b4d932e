//! Checks the function names of a SELECT and where they are used, so that these errors are reported before others.

use compute::function::{self, Category};
use model::{Code, Error, Result};
use sql::ast::{At, Expr, Fill, OrderBy, Select};

use crate::binder::items::Item;
use crate::binder::visit::walk;

/// A call of a function over several rows.
struct Found {
    expr: Expr,
    name: String,
    category: Category,
    at: At,
}

impl Found {
    fn misplaced(&self) -> Error {
        misplaced(&self.name).or_at(self.at.0)
    }

    /// Whether one select list may have both calls. Their results must line up row by row.
    fn combines_with(&self, other: &Self) -> bool {
        let keeps_rows = |call: &Self| matches!(&*call.name, "lag" | "lead" | "fill_forward");
        match (self.category, other.category) {
            (Category::Aggregate, Category::Aggregate) | (Category::Interp, Category::Interp) => true,
            (Category::Sequence, Category::Sequence) if self.name == other.name => {
                keeps_rows(self)
                    || matches!(&*self.name, "diff" | "csum" | "derivative")
                    || self.expr == other.expr
            }
            (Category::Sequence, Category::Sequence) => keeps_rows(self) && keeps_rows(other),
            _ => self.expr == other.expr,
        }
    }
}

/// Rejects unknown, unsupported and misplaced functions.
pub(crate) fn check_calls(select: &Select, items: &[Item], order_by: &[OrderBy]) -> Result<()> {
    if let Some(expr) = &select.filter {
        // The binder has an error of its own for aggregates.
        reject(&calls_in(expr)?, |call| !function::is_aggregate(&call.name))?;
    }
    let mut selected = Vec::new();
    for expr in items.iter().filter_map(Item::expr) {
        selected.extend(calls_in(expr)?);
    }
    let fill: &[Expr] = match &select.fill {
        Some(Fill::Value { values, .. }) => values,
        _ => &[],
    };
    for expr in select.partition_by.iter().map(|p| &p.expr).chain(&select.group_by).chain(fill) {
        reject(&calls_in(expr)?, |call| !function::is_aggregate(&call.name))?;
    }
    let mut others = Vec::new();
    if let Some(expr) = &select.having {
        others.extend(calls_in(expr)?);
        reject(&others, |call| call.category != Category::Aggregate)?;
    }
    for item in order_by {
        others.extend(calls_in(&item.expr)?);
    }
    reject(&others, |call| {
        call.category != Category::Aggregate && selected.iter().all(|item| item.expr != call.expr)
    })?;
    selected.extend(others);
    check_combination(select, items, &selected)
}

fn reject(calls: &[Found], is_misplaced: impl Fn(&Found) -> bool) -> Result<()> {
    calls.iter().find(|call| is_misplaced(call)).map_or(Ok(()), |call| Err(call.misplaced()))
}

/// Functions that return several rows restrict what else the query may have.
fn check_combination(select: &Select, items: &[Item], calls: &[Found]) -> Result<()> {
    reject(calls, |call| call.category == Category::Window)?;
    let Some(first) = calls.iter().find(|call| call.category != Category::Aggregate) else { return Ok(()) };
    let conflict = |other: &str| {
        Error::with(Code::SelectListOnly, &first.name)
            .hint(format!("{} cannot be combined with {other}; move one of them into a subquery", first.name))
            .or_at(first.at.0)
    };
    if let Some(other) = calls.iter().find(|other| !first.combines_with(other)) {
        return Err(conflict(&other.name));
    }
    if first.category == Category::Sequence && items.iter().filter_map(Item::expr).any(has_over) {
        return Err(conflict("OVER"));
    }
    let is_grouped = select.window.is_some() || !select.group_by.is_empty();
    if is_grouped && first.category != Category::MultiRow {
        let text = format!("{} function is not supported in window query or group query", first.name);
        return Err(Error::text(Code::SelectListOnly, text)
            .hint("use PARTITION BY instead of GROUP BY, or aggregate in a subquery")
            .or_at(first.at.0));
    }
    Ok(())
}

fn has_over(expr: &Expr) -> bool {
    let mut found = false;
    walk(expr, &mut |e| {
        found |= matches!(e, Expr::Over { .. });
        !found
    });
    found
}

/// The calls in `expr` that are not scalar. Rejects unknown and unsupported functions, and nested aggregates.
fn calls_in(expr: &Expr) -> Result<Vec<Found>> {
    let mut calls = Vec::new();
    collect(expr, false, &mut calls)?;
    Ok(calls)
}

fn collect(expr: &Expr, in_aggregate: bool, calls: &mut Vec<Found>) -> Result<()> {
    let mut result = Ok(());
    walk(expr, &mut |e| {
        let Expr::Function { name, args, at } = e else { return result.is_ok() };
        if result.is_err() {
            return false;
        }
        result = function::lookup(name).map(drop).map_err(|error| error.or_at(at.0));
        let Some(category) = function::category(name).filter(|c| *c != Category::Scalar && result.is_ok())
        else {
            return result.is_ok();
        };
        if in_aggregate {
            result = Err(Error::with(Code::NestedAggregates, name).or_at(at.0));
            return false;
        }
        calls.push(Found { expr: e.clone(), name: name.clone(), category, at: *at });
        result = args.iter().enumerate().try_for_each(|(index, arg)| match index {
            // The first argument of COLS is a selector.
            0 if name == "cols" => calls_in(arg).map(drop),
            _ => collect(arg, function::is_aggregate(name), calls),
        });
        false
    });
    result
}

/// The error for a function that only a select list may call.
pub(super) fn misplaced(name: &str) -> Error {
    let hint = match function::category(name) {
        Some(Category::Window) => format!("{name} needs an OVER clause, as in {name}(..) OVER (ORDER BY ts)"),
        _ => format!("select {name}(..) in a subquery and use its alias here"),
    };
    Error::with(Code::SelectListOnly, name).hint(hint)
}

/// The error for a call with OVER outside the select list and ORDER BY.
pub(super) fn misplaced_over(name: &str) -> Error {
    Error::with(Code::SelectListOnly, name)
        .hint(format!("select {name}(..) OVER (..) in a subquery and use its alias here"))
}
