//! Refuses queries whose result cannot be maintained by recomputing a range of time.

use std::fmt::Display;

use compute::function::{self, Category};
use model::{Code, Error, Result};
use sql::ast::{Expr, Fill, ObjectName, Query, Select, SetExpr, TableRef, Window, WindowDuration, walk};

use super::Partitioning;
use super::neighbours::is_interpolated;
use super::partition::Partitions;
use super::source::Source;
use crate::binder::visit::{has_aggregate, is_counter_event};

const ON_TARGET: &str = "remove it from the stream, and use it when you query the target";
const ONE_TABLE: &str = "a stream reads one table; create a stream for each table or step";
const BY_TABLE: &str = "add PARTITION BY tbname";

/// The error for a construct that no stream supports.
pub(super) fn refused(construct: impl Display, hint: impl Into<String>) -> Error {
    Error::with(Code::InvalidStreamQuery, format_args!("a stream cannot use {construct}")).hint(hint)
}

/// Checks the clauses, and returns the SELECT with its table and the table's alias.
pub(super) fn check_clauses(query: &Query) -> Result<(&Select, &ObjectName, Option<&str>)> {
    let select = match &query.body {
        SetExpr::Select(select) => select,
        SetExpr::Union { .. } => return Err(refused("UNION", ONE_TABLE)),
        SetExpr::Nested(_) => return Err(refused("a query in parentheses", "remove the parentheses")),
        SetExpr::Standard(_) => {
            return Err(refused("standard SQL", "write the query in the TDengine dialect"));
        }
    };
    let (name, alias) = match &select.from {
        Some(TableRef::Table { name, alias }) => (name, alias.as_deref()),
        Some(TableRef::Subquery { .. }) => return Err(refused("a subquery", ONE_TABLE)),
        Some(TableRef::Join { .. }) => return Err(refused("a join", ONE_TABLE)),
        None => return Err(refused("a query without FROM", "name the source table")),
    };
    let has_fill = select.fill.as_ref().is_some_and(|fill| *fill != Fill::None);
    let has_auto = matches!(select.window, Some(Window::Interval { offset: Some(WindowDuration::Auto), .. }));
    let has_external = matches!(select.window, Some(Window::External { .. }));
    let clauses = [
        (!query.order_by.is_empty(), "ORDER BY", ON_TARGET),
        (query.limit.is_some(), "LIMIT", ON_TARGET),
        (query.slimit.is_some(), "SLIMIT", ON_TARGET),
        (select.distinct, "DISTINCT", ON_TARGET),
        (select.tags_only, "SELECT TAGS", "select columns, or aggregates over a window"),
        (!select.group_by.is_empty(), "GROUP BY", "use PARTITION BY and a window such as INTERVAL(1m)"),
        (select.interp.is_some(), "RANGE or EVERY", ON_TARGET),
        (has_fill, "FILL", "remove it from the stream, and query the target with INTERVAL and FILL"),
        (has_auto, "the offset AUTO", "write the offset as a duration, as in INTERVAL(1h, 15m)"),
        (
            has_external,
            "EXTERNAL_WINDOW",
            "use INTERVAL, SESSION, STATE_WINDOW, EVENT_WINDOW or COUNT_WINDOW",
        ),
    ];
    match clauses.into_iter().find(|(is_used, ..)| *is_used) {
        Some((_, clause, hint)) => Err(refused(clause, hint)),
        None => Ok((&**select, name, alias)),
    }
}

/// Checks the functions and pseudo columns in `expr`.
pub(super) fn check_expression(expr: &Expr) -> Result<()> {
    first_error(expr, |part| match part {
        Expr::Subquery { at, .. } => Some(refused("a subquery", ONE_TABLE).or_at(at.0)),
        Expr::Over { at, .. } => Some(refused("OVER", ON_TARGET).or_at(at.0)),
        Expr::Column { name, quoted: false, at, .. }
            if matches!(name.as_str(), "_qstart" | "_qend" | "_qduration") =>
        {
            Some(refused(name, "use _wstart, _wend or a constant").or_at(at.0))
        }
        Expr::Function { name, at, .. } => function_error(name).map(|error| error.or_at(at.0)),
        _ => None,
    })
}

/// Refuses COUNTER_EVENT where it could change more than the result of its own window.
pub(super) fn check_counter_events(expr: &Expr) -> Result<()> {
    let mut found = None;
    walk(expr, &mut |part| match part {
        Expr::Function { at, .. } if is_counter_event(part) => {
            found = found.or(Some(*at));
            false
        }
        Expr::Function { name, .. } => !function::is_aggregate(name) || name == "twa",
        _ => true,
    });
    let Some(at) = found else { return Ok(()) };
    let hint = "aggregate it over a window, as in COUNT(COUNTER_EVENT(x, limit))";
    Err(refused("COUNTER_EVENT outside an aggregate, or in TWA", hint).or_at(at.0))
}

fn function_error(name: &str) -> Option<Error> {
    let upper = name.to_uppercase();
    Some(match (name, function::category(name)?) {
        ("now" | "today" | "timezone" | "rand", _) => not_repeatable(&upper),
        (_, Category::MultiRow) => refused(
            format_args!("{upper}, which returns several rows for a window"),
            "use an aggregate with one result, such as MAX, MIN or PERCENTILE",
        ),
        (_, Category::Sequence | Category::Interp | Category::Window) => {
            refused(format_args!("{upper}, which depends on other rows"), ON_TARGET)
        }
        (_, Category::Scalar | Category::Aggregate) => return None,
    })
}

/// The error for a function of the clock or of chance.
pub(super) fn not_repeatable(function: &str) -> Error {
    refused(
        format_args!("{function}, whose value changes when a result is computed again"),
        "use a constant or a column",
    )
}

pub(super) fn check_aggregates_have_window(select: &Select) -> Result<()> {
    if select.window.is_none() && select.expressions().into_iter().any(has_aggregate) {
        return Err(refused("an aggregate without a window", "add a window such as INTERVAL(1m)"));
    }
    Ok(())
}

/// Refuses what depends on the order of rows if a partition can have equal timestamps.
pub(super) fn check_row_order(select: &Select, source: &Source<'_>, merges_tables: bool) -> Result<()> {
    if let Some(window @ (Window::State { .. } | Window::Event { .. } | Window::Count { .. })) =
        &select.window
    {
        let name = window.name();
        if merges_tables {
            return Err(refused(format_args!("{name} over several tables of a super table"), BY_TABLE));
        }
        if source.schema.key().is_some() {
            let construct = format!("{name} on a table with a composite key");
            return Err(refused(construct, "use INTERVAL or SESSION"));
        }
    }
    select.expressions().into_iter().try_for_each(|expr| {
        first_error(expr, |part| match part {
            Expr::Function { name, at, .. } if merges_tables && matches!(name.as_str(), "twa" | "irate") => {
                let construct = format!("{} over several tables of a super table", name.to_uppercase());
                Some(refused(construct, BY_TABLE).or_at(at.0))
            }
            _ => None,
        })
    })
}

/// Refuses interpolation unless the neighbours of a row are simply the adjacent rows of its table.
pub(super) fn check_interpolation(
    select: &Select,
    source: &Source<'_>,
    partitions: &Partitions,
) -> Result<()> {
    select.expressions().into_iter().try_for_each(|expr| {
        first_error(expr, |part| {
            let Expr::Function { name, at, .. } = part else { return None };
            let (place, hint) = if !is_interpolated(name, select) {
                return None;
            } else if partitions.merges_tables {
                ("over several tables of a super table", BY_TABLE)
            } else if partitions.kind == Partitioning::Other {
                ("in partitions by a column", "partition by tbname and tags only")
            } else if name == "twa" && source.schema.key().is_some() {
                ("on a table with a composite key", "use AVG, or SESSION")
            } else {
                return None;
            };
            Some(refused(format_args!("{} with INTERVAL {place}", name.to_uppercase()), hint).or_at(at.0))
        })
    })
}

fn first_error(expr: &Expr, check: impl Fn(&Expr) -> Option<Error>) -> Result<()> {
    let mut found = None;
    walk(expr, &mut |part| {
        found = found.take().or_else(|| check(part));
        found.is_none()
    });
    found.map_or(Ok(()), Err)
}
