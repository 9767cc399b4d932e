//! Plans a view as a subquery.

use std::collections::BTreeSet;

use compute::error::from_datafusion;
use compute::source::{RelationKind, ResolvedView, error_in_view};
use compute::tree::PlanTree as _;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::logical_expr::LogicalPlan;
use model::{Code, Error, Result};
use sql::ast::{JoinKind, ObjectName, TableRef};

use crate::plan::context::Context;
use crate::plan::output::Planned;
use crate::plan::query::plan_query;

/// Subqueries and views around a view. The parser limits each text by itself, so this bounds the stack for all of them.
const DEPTH_MAX: usize = 64;
/// Operators in the plan of one view, with those of the views that it reads.
const OPERATORS_MAX: usize = 2_048;

/// The view that `name` refers to, if it is one.
pub(super) fn view_named<'a>(cx: &Context<'a>, name: &ObjectName) -> Option<&'a ResolvedView> {
    match &cx.relations.get(name).ok()?.kind {
        RelationKind::View(view) => Some(view),
        _ => None,
    }
}

/// Plans the query of `view`, which the statement calls `name`. Each call gives new column names to the plan.
pub(super) fn plan_view(cx: &Context<'_>, name: &ObjectName, view: &ResolvedView) -> Result<Planned> {
    expand(cx, view).map_err(|error| error_in_view(error, &view.name, name))
}

fn expand(cx: &Context<'_>, view: &ResolvedView) -> Result<Planned> {
    if cx.depth.get() > DEPTH_MAX {
        let detail = format!("views and subqueries are nested more than {DEPTH_MAX} levels deep");
        return Err(Error::with(Code::ViewLimit, detail));
    }
    let mut planned = cx.with_relations(&view.relations, |inner| plan_query(inner, &view.query))?;
    // Also checked at creation, but `*` gains the columns that are added to a table later.
    check_view_columns(planned.columns.iter().map(|column| column.name.as_str()))?;
    check_size(&planned.plan)?;
    // Every column of a view can be selected by the name that DESCRIBE shows.
    planned.columns.iter_mut().for_each(|column| column.nameless = false);
    Ok(planned)
}

/// Checks that the columns of a view have different names.
pub fn check_view_columns<'n>(mut names: impl Iterator<Item = &'n str>) -> Result<()> {
    let mut seen = BTreeSet::new();
    match names.find(|name| !seen.insert(*name)) {
        Some(name) => Err(Error::with(Code::DuplicateColumn, name)
            .hint("give each column of the view its own name with AS")),
        None => Ok(()),
    }
}

fn check_size(plan: &LogicalPlan) -> Result<()> {
    let mut operators = 0;
    plan.walk_with_subqueries(&mut |_| {
        operators += 1;
        Ok(if operators > OPERATORS_MAX { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    })
    .map_err(from_datafusion)?;
    if operators > OPERATORS_MAX {
        return Err(Error::with(
            Code::ViewLimit,
            format_args!("the plan has more than {OPERATORS_MAX} operators"),
        ));
    }
    Ok(())
}

/// Refuses a view as an input of a join that needs tables.
pub(super) fn check_join_input(cx: &Context<'_>, input: &TableRef, kind: JoinKind) -> Result<()> {
    use JoinKind::{LeftAsof, LeftWindow, RightAsof, RightWindow};
    if let (TableRef::Table { name, .. }, LeftAsof | RightAsof | LeftWindow | RightWindow) = (input, kind)
        && view_named(cx, name).is_some()
    {
        return Err(Error::text(Code::JoinInput, "Only support ASOF/WINDOW join between tables")
            .hint(format!("{name} is a view: join the table that it reads"))
            .or_at(name.at.0));
    }
    Ok(())
}
