//! Coerces and simplifies expressions as the optimizer would, a few at a time.

use std::sync::Arc;

use compute::tree::Tree as _;
use datafusion::common::Result as DfResult;
use datafusion::logical_expr::{
    Aggregate, EmptyRelation, Expr, LogicalPlan, Projection, Signature, TypeSignature,
};
use datafusion::optimizer::analyzer::type_coercion::TypeCoercion;
use datafusion::optimizer::{AnalyzerRule as _, Optimizer, OptimizerConfig as _, OptimizerContext};

use super::WIDTH_MIN;
use super::columns::Columns;
use super::node::Kind;
use crate::plan::float_keys::{ConstantFloatKeys, unify_floats};
use crate::plan::simplify::Simplify;

/// How many expressions go through the passes together.
const CHUNK_EXPRS: usize = 16;

/// The node in which expressions go through the passes.
#[derive(Clone, Copy)]
enum Place {
    Values,
    Keys,
    Calls,
}

/// The final form of `exprs`. `None` if one has a subquery or a clause, or if the passes change more than expressions.
pub(super) fn run(columns: &Columns<'_>, kind: Kind, exprs: &[Expr]) -> DfResult<Option<Vec<Expr>>> {
    for expr in exprs {
        if expr.any_node(&mut |part| Ok(needs_planner(part)))? {
            return Ok(None);
        }
    }
    let (keys, others) = exprs.split_at(kind.keys().min(exprs.len()));
    let place = if matches!(kind, Kind::Aggregate { .. }) { Place::Calls } else { Place::Values };
    let Some(mut finished) = in_chunks(columns, Place::Keys, keys)? else { return Ok(None) };
    for run in others.chunk_by(|one, next| !is_wide_call(one) && !is_wide_call(next)) {
        let part = match run {
            [call] if is_wide_call(call) => by_arguments(columns, call.clone())?.map(|call| vec![call]),
            _ => in_chunks(columns, place, run)?,
        };
        let Some(part) = part else { return Ok(None) };
        finished.extend(part);
    }
    Ok(Some(finished))
}

fn needs_planner(expr: &Expr) -> bool {
    match expr {
        Expr::AggregateFunction(call) => {
            let params = &call.params;
            params.filter.is_some() || !params.order_by.is_empty() || params.null_treatment.is_some()
        }
        Expr::ScalarSubquery(_) | Expr::InSubquery(_) | Expr::Exists(_) | Expr::GroupingSet(_) => true,
        _ => false,
    }
}

/// Whether `expr` calls one of our own functions with many arguments. Those take their arguments as they are.
pub(super) fn is_wide_call(expr: &Expr) -> bool {
    let is_wide = |signature: &Signature, args: &[Expr]| {
        args.len() >= WIDTH_MIN && signature.type_signature == TypeSignature::UserDefined
    };
    match expr {
        Expr::Alias(alias) => is_wide_call(&alias.expr),
        Expr::ScalarFunction(call) => {
            call.name() == "any_not_null" && is_wide(call.func.signature(), &call.args)
        }
        Expr::AggregateFunction(call) => {
            !call.params.distinct && is_wide(call.func.signature(), &call.params.args)
        }
        _ => false,
    }
}

/// Finishes the arguments of a wide call.
fn by_arguments(columns: &Columns<'_>, mut call: Expr) -> DfResult<Option<Expr>> {
    let mut inner = &mut call;
    while let Expr::Alias(alias) = inner {
        inner = &mut *alias.expr;
    }
    let args = match inner {
        Expr::ScalarFunction(call) => &mut call.args,
        Expr::AggregateFunction(call) => &mut call.params.args,
        _ => return Ok(None),
    };
    let named = args.drain(..).enumerate().map(|(index, arg)| arg.alias(format!("argument#{index}")));
    let Some(finished) = in_chunks(columns, Place::Values, &named.collect::<Vec<_>>())? else {
        return Ok(None);
    };
    args.extend(finished.into_iter().map(Expr::unalias));
    Ok(Some(call))
}

fn in_chunks(columns: &Columns<'_>, place: Place, exprs: &[Expr]) -> DfResult<Option<Vec<Expr>>> {
    let optimizer = Optimizer::with_rules(vec![Arc::new(ConstantFloatKeys), Arc::new(Simplify::default())]);
    let context = OptimizerContext::new().with_max_passes(1);
    let mut finished = Vec::with_capacity(exprs.len());
    for chunk in exprs.chunks(CHUNK_EXPRS) {
        if matches!(place, Place::Values) && chunk.iter().all(is_column) {
            finished.extend_from_slice(chunk);
            continue;
        }
        let schema = Arc::new(columns.narrowed(&columns.read_by(chunk)?)?);
        let input = Arc::new(LogicalPlan::EmptyRelation(EmptyRelation { produce_one_row: false, schema }));
        let plan = match place {
            Place::Values => LogicalPlan::Projection(Projection::try_new(chunk.to_vec(), input)?),
            Place::Keys => LogicalPlan::Aggregate(Aggregate::try_new(input, chunk.to_vec(), Vec::new())?),
            Place::Calls => LogicalPlan::Aggregate(Aggregate::try_new(input, Vec::new(), chunk.to_vec())?),
        };
        let coerced = TypeCoercion::new().analyze(plan, &context.options())?;
        let plan = unify_floats(optimizer.optimize(coerced, &context, |_, _| {})?)?;
        let exprs = plan.expressions();
        if exprs.len() != chunk.len() || !matches!(plan.inputs()[..], [LogicalPlan::EmptyRelation(_)]) {
            return Ok(None);
        }
        finished.extend(exprs);
    }
    Ok(Some(finished))
}

fn is_column(expr: &Expr) -> bool {
    match expr {
        Expr::Alias(alias) => is_column(&alias.expr),
        other => matches!(other, Expr::Column(_)),
    }
}
