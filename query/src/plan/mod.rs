//! The planner: builds a logical plan from a query, its resolved names and the session. It does no I/O.
//!
//! [`relations_named`] lists the names to resolve. The caller collects them in [`Relations`] and calls [`plan`].

mod build;
mod conditions;
mod context;
mod counters;
mod delete;
mod dependencies;
mod empty_children;
mod expansion;
mod fill;
mod filter_pushdown;
mod float_keys;
mod from;
mod group;
mod input;
mod interp;
mod join;
mod labels;
mod notes;
mod output;
mod over;
mod parameterize;
mod query;
mod rank_limits;
mod select;
mod sequence;
mod simplify;
mod standard;
mod step_times;
mod steps;
mod subquery;
mod union;
mod view;
mod wide;
mod window;

pub use compute::function::counter::is_counter;
pub use compute::session::Session;
pub use compute::source::{Relations, no_table};
pub(crate) use delete::delete_of_query;
pub use delete::{DeletePlan, plan_delete, use_standard_comparisons};
pub(crate) use dependencies::without_dependencies;
pub(crate) use filter_pushdown::FilterPushdown;
pub(crate) use float_keys::{ConstantFloatKeys, unify_floats};
pub use notes::note_on;
pub(crate) use parameterize::parameterize;
pub(crate) use rank_limits::limit_ranks;
pub(crate) use simplify::Simplify;
pub use sql::ast::relations_named;
pub use standard::SoleChild;
pub(crate) use standard::{
    DistinctToGroups, EqualityKeys, MarkJoins, Parameterized, RowQuery, finish_standard, name_alert_inputs,
    parameterize_standard, plan_row_query, standard_error,
};
pub use step_times::shifts_rows;
pub(crate) use step_times::with_stored_times;
pub use view::check_view_columns;
pub(crate) use wide::plan_wide;

use compute::operator::scan::Reading;
use datafusion::logical_expr::LogicalPlan;
use model::{DataType, Precision, Result, TableUid};
use sql::ast::{ObjectName, Query};
use sql::binding::{ParameterType, SqlType};
use sql::opaque::Opaque;

use crate::binder::scope::Scope;
use context::Context;

/// A column of a result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OutputColumn {
    /// Alias, column name, or source text; names may repeat.
    pub name: String,
    /// Its type. Tells VARCHAR from NCHAR, which Arrow does not.
    pub data_type: DataType,
    /// Unit of TIMESTAMP values.
    pub precision: Precision,
    /// The type of standard SQL that `data_type` stands in for. A date or `timestamp` is the TIMESTAMP of that local time
    /// in the session's zone, or in UTC if the query keeps wall-clock times. A time or interval is a VARCHAR in PostgreSQL's
    /// format.
    pub logical_type: Option<SqlType>,
}

impl OutputColumn {
    /// The type by which PostgreSQL's clients know it.
    #[must_use]
    pub fn sql_type(&self) -> SqlType {
        self.logical_type.unwrap_or_else(|| SqlType::of(self.data_type))
    }
}

/// A planned query.
#[derive(Clone, Debug)]
pub struct Plan {
    pub(crate) logical: Opaque<LogicalPlan>,
    pub(crate) columns: Vec<OutputColumn>,
    /// Most vnodes that one of its scans reads.
    pub(crate) vnodes: usize,
    /// Whether it may hold its statement's time or a random generator, and so must not be cached.
    pub(crate) single_use: bool,
    /// Whether it may hold the name of its user, and so must not be shared with others.
    pub(crate) reads_user: bool,
    /// Whether the query or one of its views is in standard SQL.
    pub(crate) has_standard: bool,
    pub(crate) counts_zero: bool,
}

impl Plan {
    /// Columns of the result.
    #[must_use]
    pub fn columns(&self) -> &[OutputColumn] {
        &self.columns
    }

    /// Whether the outermost SELECT has no HAVING, and returns a COUNT of 0 rather than no row if no row matches.
    #[must_use]
    pub const fn counts_zero(&self) -> bool {
        self.counts_zero
    }

    /// Whether the result column `index` is a copy of a tag, of `tbname` or of a grouping key.
    #[must_use]
    pub fn is_label(&self, index: usize) -> bool {
        labels::is_label(&self.logical, index)
    }
}

/// The names that a query with only this table in FROM can use.
pub(crate) fn table_scope(
    name: &ObjectName,
    alias: Option<&str>,
    relations: &Relations,
    session: &Session,
) -> Result<Scope> {
    Ok(from::plan_table(&Context::new(relations, session), name, alias, Reading::Rows)?.scope)
}

/// Plans a query.
pub fn plan(query: &Query, relations: &Relations, session: &Session) -> Result<Plan> {
    plan_in(&Context::new(relations, session), query)
}

/// Fills the gaps of `types` from the uses of the parameters in a standard query. Gaps remain where no use implies a type.
///
/// # Errors
/// If a table is missing from `relations`, or a view is invalid.
pub fn infer_parameters(
    unbound: &Query,
    relations: &Relations,
    session: &Session,
    types: &mut [Option<ParameterType>],
) -> Result<()> {
    let Some(unbound) = unbound.standard() else { return Ok(()) };
    standard::infer_parameters(&Context::new(relations, session), unbound, query::plan_named, types)
}

/// Plans a query whose parameters are taken out. `ordered_stables` is [`Parameterized::ordered`].
pub(crate) fn plan_parameterized(
    query: &Query,
    relations: &Relations,
    session: &Session,
    ordered_stables: &[TableUid],
) -> Result<Plan> {
    let mut cx = Context::new(relations, session);
    cx.ordered_stables = ordered_stables;
    let mut plan = plan_in(&cx, query)?;
    if let Some(query) = query.standard() {
        plan.single_use = cx.bind.is_single_use() || standard::reads_clock(query, session);
        plan.reads_user = cx.bind.reads_user() || standard::reads_user(query, session);
    }
    Ok(plan)
}

fn plan_in(cx: &Context<'_>, query: &Query) -> Result<Plan> {
    let planned = query::plan_query(cx, query)?;
    let mut logical_types = cx.logical_types.take().into_iter();
    let columns = planned
        .columns
        .iter()
        .map(|c| OutputColumn {
            name: c.name.clone(),
            data_type: c.ty.declared(),
            precision: c.ty.precision,
            logical_type: logical_types.next().flatten(),
        })
        .collect();
    let logical = output::print_json_members(planned)?;
    expansion::check(&logical)?;
    let has_standard = cx.has_standard.get();
    let single_use = has_standard || cx.bind.is_single_use();
    let counts_zero = query.standard().map_or(cx.counts_zero.get(), notes::is_ungrouped_count);
    Ok(Plan {
        logical: Opaque::new(logical),
        columns,
        vnodes: cx.vnodes.get(),
        single_use,
        reads_user: has_standard || cx.bind.reads_user(),
        has_standard,
        counts_zero,
    })
}
