//! Plans projections and aggregations of hundreds of columns in linear time.
//!
//! DataFusion finds a column by comparing its name with every field, and does so for each expression in each of its
//! passes. Here the passes run on a few expressions at a time, over a schema of only their columns. The results go into
//! a node that the optimizer does not look into. Nothing is pushed through it and none of its columns is pruned, so it
//! is only for the outermost query.

mod columns;
mod node;
mod passes;
mod physical;

use compute::error::from_datafusion;
use datafusion::logical_expr::{Expr, LogicalPlan};
use model::Result;

use crate::plan::build;
use columns::Columns;
use node::{Kind, WideNode};
pub(crate) use physical::plan_wide;

/// A node with fewer expressions, or a call with fewer arguments, is left to DataFusion.
const WIDTH_MIN: usize = 64;

/// As [`build::project`].
pub(super) fn project(input: LogicalPlan, exprs: Vec<Expr>) -> Result<LogicalPlan> {
    match finished(&input, Kind::Projection, &exprs)? {
        Some(exprs) => WideNode::plan(input, Kind::Projection, exprs).map_err(from_datafusion),
        None => build::project(input, exprs),
    }
}

/// As [`build::aggregate`].
pub(super) fn aggregate(input: LogicalPlan, keys: Vec<Expr>, calls: Vec<Expr>) -> Result<LogicalPlan> {
    let kind = Kind::Aggregate { keys: keys.len() };
    let mut exprs = [keys, calls].into_iter().flatten().collect::<Vec<_>>();
    if let Some(exprs) = finished(&input, kind, &exprs)? {
        return WideNode::plan(input, kind, exprs).map_err(from_datafusion);
    }
    let calls = exprs.split_off(kind.keys());
    build::aggregate(input, exprs, calls)
}

/// The rows of `input` for which `condition` holds, if that is a call with many arguments.
pub(super) fn filter(input: &LogicalPlan, condition: &Expr) -> Result<Option<LogicalPlan>> {
    let exprs = finished(input, Kind::Filter, std::slice::from_ref(condition))?;
    exprs.map(|exprs| WideNode::plan(input.clone(), Kind::Filter, exprs)).transpose().map_err(from_datafusion)
}

/// `exprs` after DataFusion's passes, or `None` if they need an ordinary node.
fn finished(input: &LogicalPlan, kind: Kind, exprs: &[Expr]) -> Result<Option<Vec<Expr>>> {
    if exprs.len() < WIDTH_MIN && !exprs.iter().any(passes::is_wide_call) {
        return Ok(None);
    }
    passes::run(&Columns::new(input.schema()), kind, exprs).map_err(from_datafusion)
}
