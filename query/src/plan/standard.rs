//! Plans standard SQL with DataFusion's SQL planner.
//!
//! 1. `select_list` and `syntax` rewrite the syntax tree into the subset that DataFusion plans as PostgreSQL would.
//! 2. DataFusion builds a logical plan. `provider` gives it functions and the tables of `source`.
//! 3. `analyze` coerces types and corrects comparisons and casts. Views are opaque in this step, because those of the
//!    dialect have other rules.
//! 4. `result` converts the result columns to our types, and `counters` plans the functions of counters.
//! 5. After the optimizer, [`finish_standard`] corrects the operators that it may have added.

mod alert_inputs;
mod analyze;
mod arguments;
mod branches;
mod bytes;
mod calls;
mod cast_names;
mod casts;
mod common_types;
mod comparisons;
mod correlation;
mod counters;
mod dependent_join;
mod distinct_labels;
mod epoch_range;
mod errors;
mod float_windows;
mod frames;
mod from_columns;
mod gap_fill;
mod gap_fill_range;
mod grouping_sets;
mod guards;
mod intervals;
mod join_keys;
mod lateral;
mod lineage;
mod literals;
mod mark_joins;
mod named_arguments;
mod named_windows;
mod names;
mod operands;
mod operator_names;
mod operators;
mod ordering;
mod parameter_rules;
mod parameter_types;
mod parameterize;
mod patterns;
mod provider;
mod quotients;
mod recursion;
mod relations;
mod result;
mod row_query;
mod select_list;
mod semi_joins;
mod series;
mod source;
mod step_times;
mod subqueries;
mod subquery_order;
mod sum_quotients;
mod syntax;
mod syntax_nodes;
mod time_arguments;
mod timescale_calls;
mod types;
mod windows;

use std::panic::{AssertUnwindSafe, catch_unwind};

use datafusion::common::{Column, Result as DfResult};
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::sql::planner::SqlToRel;
use model::{Error, Result};
use sqlparser::ast::{Query, Statement};

pub(crate) use alert_inputs::name_alert_inputs;
pub(crate) use distinct_labels::DistinctToGroups;
pub(crate) use errors::standard_error;
pub(crate) use join_keys::EqualityKeys;
pub(crate) use mark_joins::MarkJoins;
pub(super) use parameter_types::infer_parameters;
pub use parameterize::SoleChild;
pub(crate) use parameterize::{Parameterized, parameterize_standard, reads_clock, reads_user};
pub(crate) use row_query::{RowQuery, plan_row_query};

use compute::expr::Ty;
use compute::function::conversion::Target;
use compute::session::Session;
use sql::ast::StandardQuery;
use sql::binding::SqlType;

use crate::plan::build;
use crate::plan::context::Context;
use crate::plan::output::{Output, Planned};
use cast_names::Marks;
use provider::Provider;
use source::Source;
use types::TimeTypes;

/// How often the columns of recursive queries are widened. Each time, one column may widen the next.
const WIDENINGS_MAX: usize = 8;

/// Plans a query in standard SQL. `plan_named` plans its views and system tables.
pub(super) fn plan_standard(
    cx: &Context<'_>,
    query: &StandardQuery,
    plan_named: source::PlanNamed,
) -> Result<Planned> {
    cx.has_standard.set(true);
    let session = cx.bind.session;
    let sources = source::resolve(cx, query, plan_named)?;
    let times = time_types(query, &sources, session);
    let Analyzed { plan, sums } = logical_plan(query, &sources, session, times)?;

    let number = cx.unique();
    let (mut columns, mut projection) = (Vec::<Output>::new(), Vec::new());
    let results = result::columns(&plan, &sources, times)?;
    cx.logical_types.replace(results.iter().map(|column| column.output.logical_type).collect());
    for (index, column) in results.into_iter().enumerate() {
        let name = format!("o{number}_{index}");
        let value = Expr::Column(Column::from(plan.schema().qualified_field(index)));
        let value = match column.output.logical_type {
            Some(SqlType::Date | SqlType::Timestamp) if query.keeps_wall_clocks => {
                times.conversion(Target::WallClock(times.precision)).call(vec![value])
            }
            _ => column.convert(value, times),
        };
        projection.push(value.alias(&name));
        if sums.contains(&index) {
            cx.sums.borrow_mut().push(Column::new_unqualified(name.as_str()));
        }
        columns.push(Output {
            name: column.output.name,
            column: Column::new_unqualified(name),
            ty: Ty::of(column.output.data_type, column.output.precision),
            nameless: false,
            timeline: column.is_timeline && !columns.iter().any(|earlier| earlier.timeline),
        });
    }
    let plan = source::inline_plans(plan, &sources).map_err(standard_error)?;
    let plan = counters::plan(cx, plan).map_err(standard_error)?;
    Ok(Planned { plan: build::project(plan, projection)?, columns, ordered: false })
}

fn time_types(query: &StandardQuery, sources: &[Source], session: &Session) -> TimeTypes {
    let precisions = sources.iter().filter_map(|source| source.precision);
    let precision = precisions.min_by_key(|precision| precision.ns_per_tick()).unwrap_or(session.precision);
    TimeTypes::new(query, session.zone, precision)
}

/// A plan with its types coerced, and what it no longer shows.
struct Analyzed {
    plan: LogicalPlan,
    /// The indexes of the columns that are [sums](sum_quotients).
    sums: Vec<usize>,
}

/// A panic of DataFusion becomes an error.
fn logical_plan(
    query: &StandardQuery,
    sources: &[Source],
    session: &Session,
    times: TimeTypes,
) -> Result<Analyzed> {
    let mut tree = query.query.clone();
    select_list::expand(&mut tree, sources)?;
    syntax::rewrite(&mut tree, session, times)?;
    let provider = Provider::new(sources, session, times);
    let planned = catch_unwind(AssertUnwindSafe(|| {
        let first = unanalyzed(&tree, &provider)?;
        let sums = provider.quotients.sums(&first);
        let mut plan = analyze::analyze(first, times)?;
        for _ in 0..WIDENINGS_MAX {
            if !recursion::widen(&plan, &mut tree)? {
                break;
            }
            plan = analyze::analyze(unanalyzed(&tree, &provider)?, times)?;
        }
        Ok(Analyzed { plan, sums })
    }));
    match planned {
        Ok(planned) => planned.map_err(|error| errors::planning_error(error, query)),
        Err(_) => Err(Error::not_supported("the planner cannot handle this query").hint(errors::REPHRASE)),
    }
}

/// DataFusion's plan for `tree`. If names collide in it, the parts that they omit are given names.
fn unanalyzed(tree: &Query, provider: &Provider<'_>) -> DfResult<LogicalPlan> {
    let build = |tree| SqlToRel::new(provider).sql_statement_to_plan(Statement::Query(Box::new(tree)));
    match build(tree.clone()) {
        Ok(plan) if !cast_names::has_collision(&plan) => Ok(plan),
        first => build(cast_names::marked(tree, Marks::Casts))
            .or_else(|_| build(cast_names::marked(tree, Marks::CastsAndParentheses)))
            .or(first),
    }
}

/// The rewrites of standard SQL that follow DataFusion's optimizer.
pub(crate) fn finish_standard(optimized: LogicalPlan) -> DfResult<LogicalPlan> {
    let plan = semi_joins::deduplicate_semi_joins(join_keys::match_nulls(optimized)?)?;
    let plan = ordering::correct_orders(intervals::compare_lengths(plan)?)?;
    // Once their keys have aliases, the sets keep their name.
    let plan = guards::guard_operators(grouping_sets::hide_keys(plan)?)?;
    // It needs keys that are still plain columns.
    let plan = crate::plan::limit_ranks(plan)?;
    let plan = frames::use_calendar(float_windows::correct_float_windows(plan)?)?;
    windows::use_window_operators(plan)
}
