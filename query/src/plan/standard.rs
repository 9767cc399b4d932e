//! Plans standard SQL with DataFusion's SQL planner.
//!
//! 1. `select_list` and `syntax` rewrite the syntax tree into the subset that DataFusion plans as PostgreSQL would.
//! 2. DataFusion builds a logical plan. `provider` gives it functions and the tables of `source`.
//! 3. `analyze` coerces types and corrects comparisons and casts. Views are opaque in this step, because those of the
//!    dialect have other rules.
//! 4. `result` converts the result columns to our types.

mod analyze;
mod bytes;
mod cast_names;
mod casts;
mod comparisons;
mod correlation;
mod errors;
mod float_windows;
mod floats;
mod from_columns;
mod intervals;
mod lineage;
mod mark_joins;
mod names;
mod operands;
mod operators;
mod patterns;
mod provider;
mod rank_limits;
mod result;
mod row_query;
mod select_list;
mod semi_joins;
mod series;
mod source;
mod subqueries;
mod syntax;
mod types;
mod windows;

use std::panic::{AssertUnwindSafe, catch_unwind};

use datafusion::common::{Column, Result as DfResult};
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::sql::planner::SqlToRel;
use model::{Error, Result};
use sqlparser::ast::Statement;

pub(crate) use errors::standard_error;
pub(crate) use mark_joins::MarkJoins;
pub(crate) use row_query::{RowQuery, plan_row_query};

use compute::expr::Ty;
use compute::session::Session;
use sql::ast::StandardQuery;

use crate::plan::build;
use crate::plan::context::Context;
use crate::plan::output::{Output, Planned};
use provider::Provider;
use source::Source;
use types::TimeTypes;

/// Plans a query in standard SQL. `plan_named` plans its views and system tables.
pub(super) fn plan_standard(
    cx: &Context<'_>,
    query: &StandardQuery,
    plan_named: source::PlanNamed,
) -> Result<Planned> {
    cx.has_standard.set(true);
    let session = cx.bind.session;
    let sources = source::resolve(cx, query, plan_named)?;
    let precisions = sources.iter().filter_map(|source| source.precision);
    let precision = precisions.min_by_key(|precision| precision.ns_per_tick()).unwrap_or(session.precision);
    let times = TimeTypes { zone: session.zone, precision };
    let plan = logical_plan(query, &sources, session, times)?;

    let number = cx.unique();
    let (mut columns, mut projection) = (Vec::<Output>::new(), Vec::new());
    for (index, column) in result::columns(&plan, &sources, times)?.into_iter().enumerate() {
        let name = format!("o{number}_{index}");
        let value = column.convert(Expr::Column(Column::from(plan.schema().qualified_field(index))), times);
        projection.push(value.alias(&name));
        columns.push(Output {
            name: column.output.name,
            column: Column::new_unqualified(name),
            ty: Ty::of(column.output.data_type, column.output.precision),
            nameless: false,
            timeline: column.is_timeline && !columns.iter().any(|earlier| earlier.timeline),
        });
    }
    let plan = source::inline_plans(plan, &sources).map_err(standard_error)?;
    Ok(Planned { plan: build::project(plan, projection)?, columns, ordered: false })
}

/// The plan with its types coerced. A panic of DataFusion becomes an error.
fn logical_plan(
    query: &StandardQuery,
    sources: &[Source],
    session: &Session,
    times: TimeTypes,
) -> Result<LogicalPlan> {
    let mut tree = query.query.clone();
    select_list::expand(&mut tree, sources)?;
    syntax::rewrite(&mut tree, session, times)?;
    let provider = Provider::new(sources, session, times);
    let planned = catch_unwind(AssertUnwindSafe(|| {
        let build = |tree| SqlToRel::new(&provider).sql_statement_to_plan(Statement::Query(Box::new(tree)));
        let plan = match build(tree.clone()) {
            Ok(plan) if !cast_names::has_collision(&plan) => plan,
            first => {
                cast_names::mark(&mut tree);
                build(tree).or(first)?
            }
        };
        analyze::analyze(plan, times)
    }));
    match planned {
        Ok(planned) => planned.map_err(|error| errors::planning_error(error, query)),
        Err(_) => Err(Error::not_supported("the planner cannot handle this query").hint(errors::REPHRASE)),
    }
}

/// The rewrites of standard SQL that follow DataFusion's optimizer.
pub(crate) fn finish_standard(optimized: LogicalPlan) -> DfResult<LogicalPlan> {
    let plan = semi_joins::deduplicate_semi_joins(optimized)?;
    // It needs keys that are still plain columns.
    let plan = rank_limits::limit_ranks(plan)?;
    windows::use_window_operators(float_windows::correct_float_windows(plan)?)
}
