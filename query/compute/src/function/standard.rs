//! The functions and operators of standard SQL.
//!
//! A function is DataFusion's if that answers as PostgreSQL does and its output is bounded by its input. All others
//! are ours: add a `Definition` to the table of its module, and it can be called and sent to other nodes.

mod arguments;
mod arithmetic;
mod catalog;
mod checks;
pub(super) mod codec;
mod corr;
mod counter;
mod date_part;
mod definition;
mod format;
#[cfg(test)]
mod frozen_tests;
pub mod gap_fill;
mod interval;
mod interval_pattern;
mod math;
mod ordered_set;
mod overloads;
mod percentile_cont;
mod planner;
mod regex;
mod regex_search;
mod regex_syntax;
mod sums;
mod text;
mod time;
mod time_bucket;
mod time_pattern;
mod udf;
mod width_bucket;

use std::sync::Arc;

use datafusion::functions_aggregate::planner::AggregateFunctionPlanner;
use datafusion::functions_window::planner::WindowFunctionPlanner;
use datafusion::logical_expr::planner::ExprPlanner;
use datafusion::optimizer::AnalyzerRule;

use crate::session::Session;

pub use catalog::{aggregate, aggregate_names, scalar, scalar_names, window, window_names};
pub use overloads::for_argument_types;
pub(super) use sums::narrowed;
pub use time_bucket::with_local_days;

/// The names of the scalar, aggregate and window functions of standard SQL.
#[must_use]
pub fn standard_function_names() -> Vec<String> {
    [scalar_names(), aggregate_names(), window_names()].concat()
}

/// Plans operators and the calls that have their own syntax.
pub fn expr_planners(session: &Session) -> Vec<Arc<dyn ExprPlanner>> {
    let ours = planner::Planner { calendar: udf::calendar(session) };
    vec![Arc::new(ours), Arc::new(AggregateFunctionPlanner), Arc::new(WindowFunctionPlanner)]
}

/// Rules to run after type coercion. They keep the name and type of every column.
pub fn analyzer_rules() -> Vec<Arc<dyn AnalyzerRule + Send + Sync>> {
    vec![Arc::new(checks::CheckArithmetic), Arc::new(sums::CheckSums)]
}
