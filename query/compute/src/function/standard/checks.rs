//! Replaces the operators that would wrap or divide by zero silently, once their types are known.

use arrow_schema::DataType::Decimal128;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result as DfResult};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::{merge_schema, split_conjunction};
use datafusion::logical_expr::{BinaryExpr, Expr, ExprSchemable as _, LogicalPlan, Operator, cast, when};
use datafusion::optimizer::AnalyzerRule;

use super::arithmetic::{NEGATE, checked};
use super::udf::call;
use crate::expr::all_of;
use crate::tree::{PlanTree as _, Tree as _};

/// Conditions that are copied in front of one divisor.
const GUARDS_MAX: usize = 4;

#[derive(Debug)]
pub(super) struct CheckArithmetic;

impl AnalyzerRule for CheckArithmetic {
    fn name(&self) -> &str {
        "check_arithmetic"
    }

    fn analyze(&self, plan: LogicalPlan, _config: &ConfigOptions) -> DfResult<LogicalPlan> {
        let checked = plan.rewrite_up_with_subqueries(&mut |node| {
            let (schema, names) = (merge_schema(&node.inputs()), NamePreserver::new(&node));
            let is_filter = matches!(node, LogicalPlan::Filter(_));
            let mut rewrite = |expr: Expr| {
                let name = names.save(&expr);
                let expr = expr.rewrite_up(&mut |part| check(part, &schema))?.data;
                Ok(Transformed::yes(name.restore(if is_filter { guard_divisors(expr)? } else { expr })))
            };
            // Each member of a grouping set is a column with its own name.
            node.rewrite_expressions(&mut |expr| match expr {
                Expr::GroupingSet(_) => expr.rewrite_children(&mut rewrite),
                _ => rewrite(expr),
            })
        });
        Ok(checked?.data)
    }
}

fn check(expr: Expr, schema: &DFSchema) -> DfResult<Transformed<Expr>> {
    Ok(match expr {
        Expr::Negative(operand) if operand.get_type(schema)?.is_integer() => {
            Transformed::yes(call(NEGATE, vec![*operand]))
        }
        // DataFusion would simplify `price % 1` to zero.
        Expr::BinaryExpr(binary)
            if binary.op == Operator::Modulo
                && [&binary.left, &binary.right]
                    .iter()
                    .all(|side| matches!(side.get_type(schema), Ok(Decimal128(..)))) =>
        {
            let result = Expr::BinaryExpr(binary.clone()).get_type(schema)?;
            Transformed::yes(cast(call("mod", vec![*binary.left, *binary.right]), result))
        }
        Expr::BinaryExpr(binary) => match checked(binary.op) {
            Some(function) if needs_check(&binary, schema)? => {
                Transformed::yes(call(function, vec![*binary.left, *binary.right]))
            }
            _ => Transformed::no(Expr::BinaryExpr(binary)),
        },
        other => Transformed::no(other),
    })
}

/// Arrow checks decimals and times itself.
fn needs_check(BinaryExpr { left, op, right }: &BinaryExpr, schema: &DFSchema) -> DfResult<bool> {
    let data_type = right.get_type(schema)?;
    let divides = matches!(op, Operator::Divide | Operator::Modulo);
    Ok((data_type.is_integer() || (data_type.is_floating() && divides))
        && left.get_type(schema)? == data_type)
}

fn divisor(expr: &mut Expr) -> Option<&mut Expr> {
    if !is_division(expr) {
        return None;
    }
    match expr {
        Expr::ScalarFunction(call) => call.args.last_mut(),
        Expr::BinaryExpr(binary) => Some(&mut binary.right),
        _ => None,
    }
}

fn is_division(expr: &Expr) -> bool {
    let operators = [Operator::Divide, Operator::Modulo];
    match expr {
        Expr::ScalarFunction(call) => {
            call.name() == "mod" || operators.iter().any(|operator| checked(*operator) == Some(call.name()))
        }
        Expr::BinaryExpr(binary) => operators.contains(&binary.op),
        _ => false,
    }
}

/// Makes `WHERE b <> 0 AND a / b > 1` work, although each condition is evaluated for a whole batch: a divisor becomes
/// NULL in the rows that a simple condition on its columns rejects.
fn guard_divisors(predicate: Expr) -> DfResult<Expr> {
    if !predicate.any_node(&mut |part| Ok(is_division(part)))? {
        return Ok(predicate);
    }
    let is_operand = |part: &Expr| matches!(part, Expr::Column(_) | Expr::Literal(..) | Expr::Cast(_));
    let is_simple = |condition: &&Expr| match condition {
        Expr::BinaryExpr(BinaryExpr { left, right, .. }) => [left, right]
            .iter()
            .all(|side| side.any_node(&mut |part| Ok(!is_operand(part))).is_ok_and(|found| !found)),
        _ => false,
    };
    let simple: Vec<Expr> = split_conjunction(&predicate).into_iter().filter(is_simple).cloned().collect();
    let guarded = predicate.rewrite_up(&mut |mut part| {
        let Some(divisor) = divisor(&mut part) else { return Ok(Transformed::no(part)) };
        let columns = divisor.column_refs();
        let guards = simple.iter().filter(|condition| !condition.column_refs().is_disjoint(&columns));
        if let Some(guard) = all_of(guards.take(GUARDS_MAX).cloned().collect()) {
            *divisor = when(guard, std::mem::take(divisor)).end()?;
        }
        Ok(Transformed::yes(part))
    });
    Ok(guarded?.data)
}
