//! Keeps SUM and AVG from wrapping: they add in a wider type, and a projection converts the result back with a check.
//!
//! Integers of up to 32 bits need 2^32 rows to overflow. They are summed directly, which lets block sums answer.

use arrow_schema::DataType as Arrow;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, DFSchema, Result as DfResult, ScalarValue};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{Expr, ExprSchemable as _, LogicalPlan, Projection, cast, lit};
use datafusion::optimizer::AnalyzerRule;

use super::arithmetic::NARROW;
use super::udf::call;
use crate::tree::{PlanTree as _, Tree as _};

/// Decimals with more digits leave fewer than ten spare digits in 128 bits.
const SAFE_DIGITS_MAX: u8 = 28;

#[derive(Debug)]
pub(super) struct CheckSums;

impl AnalyzerRule for CheckSums {
    fn name(&self) -> &str {
        "check_sums"
    }

    fn analyze(&self, plan: LogicalPlan, _config: &ConfigOptions) -> DfResult<LogicalPlan> {
        Ok(plan.rewrite_up_with_subqueries(&mut widen_node)?.data)
    }
}

fn widen_node(node: LogicalPlan) -> DfResult<Transformed<LogicalPlan>> {
    if !matches!(node, LogicalPlan::Aggregate(_) | LogicalPlan::Window(_)) {
        return Ok(Transformed::no(node));
    }
    let (input, output, names) =
        (merge_schema(&node.inputs()), node.schema().clone(), NamePreserver::new(&node));
    let widened = node.rewrite_expressions(&mut |expr| {
        let name = names.save(&expr);
        let expr = expr.rewrite_down(&mut |part| widen_call(part, &input))?;
        Ok(if expr.transformed { expr.update_data(|expr| name.restore(expr)) } else { expr })
    })?;
    if !widened.transformed {
        return Ok(widened);
    }
    let node = widened.data.recompute_schema()?;
    let columns = output.iter().zip(node.schema().fields()).map(|((qualifier, field), wide)| {
        let column = Expr::Column(Column::from((qualifier, field)));
        if field.data_type() == wide.data_type() {
            return Ok(column);
        }
        Ok(narrowed(column, field.data_type())?.alias_qualified(qualifier.cloned(), field.name()))
    });
    let columns = columns.collect::<DfResult<_>>()?;
    Ok(Transformed::yes(LogicalPlan::Projection(Projection::try_new(columns, node.into())?)))
}

/// `wide` as `data_type`, or an error if it does not fit.
pub(in crate::function) fn narrowed(wide: Expr, data_type: &Arrow) -> DfResult<Expr> {
    Ok(call(NARROW, vec![wide, lit(ScalarValue::try_from(data_type)?)]))
}

fn widen_call(mut expr: Expr, schema: &DFSchema) -> DfResult<Transformed<Expr>> {
    let (name, args) = match &mut expr {
        Expr::AggregateFunction(call) => (call.func.name(), &mut call.params.args),
        Expr::WindowFunction(call) => (call.fun.name(), &mut call.params.args),
        _ => return Ok(Transformed::no(expr)),
    };
    let ("sum" | "avg", [value]) = (name, args.as_mut_slice()) else { return Ok(Transformed::no(expr)) };
    let is_narrow = |from: Arrow| from.is_integer() && from.primitive_width() <= Some(4);
    let wide = match (value.get_type(schema)?, &*value) {
        (Arrow::Int64 | Arrow::UInt64, Expr::Cast(cast)) if is_narrow(cast.expr.get_type(schema)?) => None,
        // With the most digits, the type stays the same when the optimizer sums partial sums.
        (Arrow::Int64 | Arrow::UInt64, _) => Some(Arrow::Decimal128(38, 0)),
        (Arrow::Decimal128(digits, scale), _) if digits > SAFE_DIGITS_MAX => {
            Some(Arrow::Decimal256(76, scale))
        }
        _ => None,
    };
    let Some(wide) = wide else { return Ok(Transformed::no(expr)) };
    *value = cast(std::mem::take(value), wide);
    Ok(Transformed::yes(expr))
}
