//! Infers the types of parameters.
//!
//! Most follow from the type of a neighbouring expression, which only the planner knows. So the query is planned with
//! stand-ins, and with a probe around each such neighbour. The probes report even if planning then fails.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use datafusion::common::{DFSchema, Result as DfResult, ScalarValue};
use datafusion::logical_expr::ExprSchemable as _;
use datafusion::logical_expr::planner::{ExprPlanner, PlannerResult, RawBinaryExpr};
use model::Result;
use parking_lot::Mutex;
use sql::ast::StandardQuery;
use sql::binding::{Argument, ParameterType, SqlType};
use sql::parser::bind_arguments;
use sqlparser::ast::{BinaryOperator, Query};

use super::parameter_rules::{PROBE, Rule, Rules};
use super::provider::Provider;
use super::source::{self, PlanNamed, Source};
use super::types::sql_type_of;
use super::{select_list, syntax, time_types, unanalyzed};
use crate::plan::context::Context;

/// Each time the query is planned, the types that were found may reveal more.
const PLANS_MAX: usize = 4;

/// Fills the gaps of `types` as far as `query` allows. An invalid query fails later, when it is planned in earnest.
pub(in crate::plan) fn infer_parameters(
    cx: &Context<'_>,
    query: &StandardQuery,
    plan_named: PlanNamed,
    types: &mut [Option<ParameterType>],
) -> Result<()> {
    let mut tree = query.query.clone();
    let mut rules = Rules::of(&mut tree);
    for (index, cast) in &rules.casts {
        if let Some(unknown @ None) = types.get_mut(*index) {
            *unknown = Some(*cast);
        }
    }
    let given = types.to_vec();
    rules.uses.retain(|(index, _)| given.get(*index) == Some(&None));
    let probes = Arc::new(Probes::default());
    if probes.apply(&rules, &given, types) {
        return Ok(());
    }
    let sources = source::resolve(cx, query, plan_named)?;
    for _ in 0..PLANS_MAX {
        let before = types.to_vec();
        let _ = plan_with_probes(cx, query, tree.clone(), &sources, &before, &probes);
        let is_complete = probes.apply(&rules, &given, types);
        if *types == *before || (is_complete && !rules.are_nested) {
            break;
        }
    }
    Ok(())
}

fn plan_with_probes(
    cx: &Context<'_>,
    query: &StandardQuery,
    mut tree: Query,
    sources: &[Source],
    types: &[Option<ParameterType>],
    probes: &Arc<Probes>,
) -> Result<()> {
    let stand_in = |known: &Option<ParameterType>| match *known {
        Some(of) => (Argument::sample(of), of),
        None => (Argument::Null, SqlType::Text.into()),
    };
    let (arguments, types): (Vec<Argument>, Vec<ParameterType>) = types.iter().map(stand_in).unzip();
    bind_arguments(&mut tree, &arguments, &types)?;
    let (session, times) = (cx.bind.session, time_types(query, sources, cx.bind.session));
    select_list::expand(&mut tree, sources)?;
    syntax::rewrite(&mut tree, session, times)?;
    let provider = Provider::new(sources, session, times).with_planner(Arc::clone(probes) as _);
    let _ = catch_unwind(AssertUnwindSafe(|| unanalyzed(&tree, &provider)));
    Ok(())
}

/// The type that each probe has reported, by its number.
#[derive(Debug, Default)]
struct Probes(Mutex<BTreeMap<i64, SqlType>>);

impl Probes {
    /// Sets `types` to those that are `given` or follow from the rules. Returns whether no rule waits for a probe.
    fn apply(
        &self,
        rules: &Rules,
        given: &[Option<ParameterType>],
        types: &mut [Option<ParameterType>],
    ) -> bool {
        let (reported, mut is_complete) = (self.0.lock(), true);
        types.copy_from_slice(given);
        // A parameter may get its type after the one beside it has asked for it.
        for (index, rule) in rules.uses.iter().chain(&rules.uses) {
            let found = match *rule {
                Rule::Fixed(to) => Some(to),
                Rule::Probed(probe, derive) => reported.get(&i64::from(probe)).copied().map(derive),
                Rule::Beside(other, derive) => {
                    types.get(other).copied().flatten().map(|of| derive(of.element))
                }
            };
            if let Some(unknown @ None) = types.get_mut(*index) {
                *unknown = found;
                is_complete &= found.is_some() || matches!(rule, Rule::Beside(..));
            }
        }
        is_complete
    }
}

impl ExprPlanner for Probes {
    fn plan_binary_op(
        &self,
        raw: RawBinaryExpr,
        schema: &DFSchema,
    ) -> DfResult<PlannerResult<RawBinaryExpr>> {
        if !matches!(&raw.op, BinaryOperator::Custom(name) if name == PROBE) {
            return Ok(PlannerResult::Original(raw));
        }
        let found = match raw.left.as_literal() {
            // The type of a small integer in PostgreSQL.
            Some(ScalarValue::Int64(Some(value))) if i32::try_from(*value).is_ok() => Some(SqlType::Int4),
            _ => raw.left.get_type(schema).ok().and_then(|data_type| sql_type_of(&data_type)),
        };
        if let (Some(found), Some(ScalarValue::Int64(Some(probe)))) = (found, raw.right.as_literal()) {
            self.0.lock().insert(*probe, found);
        }
        Ok(PlannerResult::Planned(raw.left))
    }
}
