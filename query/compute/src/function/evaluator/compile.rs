//! Divides expressions into steps, and merges the steps that are equal.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};

use datafusion::logical_expr::Operator;
use datafusion::physical_expr::ScalarFunctionExpr;
use datafusion::physical_expr::expressions::{
    BinaryExpr, CaseExpr, CastExpr, Column, InListExpr, IsNotNullExpr, IsNullExpr, LikeExpr, Literal,
    NegativeExpr, NotExpr, TryCastExpr,
};
use datafusion::physical_expr_common::physical_expr::is_volatile;

use super::shortcut::{Shortcut, compares_keys};
use super::{Action, Apply, Expr, Input, Step};
use crate::float_order::key_operand;
use crate::tree::Tree as _;

/// Functions of either SQL mode that cost less than filtering their arguments would.
const CHEAP_FUNCTIONS: &[&str] = &[
    "abs",
    "ceil",
    "checked_add",
    "checked_multiply",
    "checked_negate",
    "checked_subtract",
    "coalesce",
    "divide",
    "float_key",
    "float_nullif",
    "floor",
    "greatest",
    "least",
    "nullif",
    "one_nan",
    "round",
    "sign",
    "sqrt",
];

/// The most operands of a CASE whose branches are evaluated for all rows. They are all in memory at once.
const CASE_OPERANDS_MAX: usize = 65;

#[derive(Default)]
pub(super) struct Compiler {
    steps: Vec<Step>,
    /// The index of each step, by its expression and the steps that it reads.
    known: HashMap<(Expr, Vec<usize>), usize>,
}

impl Compiler {
    pub(super) fn finish(self) -> Vec<Step> {
        self.steps
    }

    /// Returns the index of the step that computes `expr`.
    pub(super) fn add_root(&mut self, expr: &Expr) -> usize {
        if is_volatile(expr) {
            return self.push(Action::Delegate(Arc::clone(expr)));
        }
        self.add(expr).unwrap_or_else(|| self.delegate(expr))
    }

    /// `None` for an expression without columns, which stays a constant.
    fn add(&mut self, expr: &Expr) -> Option<usize> {
        if !is_divisible(expr) {
            return contains(expr, |part| part.is::<Column>()).then(|| self.delegate(expr));
        }
        let (mut operands, skips_keys) = (Vec::new(), compares_keys(expr));
        for child in expr.children() {
            operands.push(self.add(key_operand(child.as_ref()).filter(|_| skips_keys).unwrap_or(child)));
        }
        operands.iter().any(Option::is_some).then(|| self.add_node(expr, &operands))
    }

    /// `operands` has the step of each child that is not a constant.
    #[inline(never)]
    fn add_node(&mut self, expr: &Expr, operands: &[Option<usize>]) -> usize {
        let (mut children, mut inputs, mut steps) = (Vec::<Expr>::new(), Vec::new(), Vec::new());
        let skips_keys = compares_keys(expr);
        for (child, step) in expr.children().into_iter().zip(operands) {
            let column: Expr = Arc::new(Column::new("", steps.len()));
            children.push(match step {
                None => Arc::clone(child),
                // The step has the floats themselves. Only the shortcut can do without their keys.
                Some(_) if skips_keys => match Arc::clone(child).with_new_children(vec![column]) {
                    Ok(key) => key,
                    Err(_) => return self.delegate(expr),
                },
                Some(_) => column,
            });
            inputs.push(step.map_or_else(|| Input::Constant(Arc::clone(child)), Input::Step));
            steps.extend(step);
        }
        let Ok(node) = Arc::clone(expr).with_new_children(children) else { return self.delegate(expr) };
        self.intern((Arc::clone(&node), steps), || match (expr.downcast_ref::<BinaryExpr>(), operands) {
            (Some(binary), &[Some(left), Some(right)]) if binary.op().is_logic_operator() => {
                let expensive = (!is_cheap(binary.right())).then(|| Arc::clone(binary.right()));
                Action::Logic { is_and: *binary.op() == Operator::And, left, right, expensive }
            }
            _ => Action::Apply(Apply { inputs, shortcut: Shortcut::of(expr), node, schema: OnceLock::new() }),
        })
    }

    fn delegate(&mut self, expr: &Expr) -> usize {
        self.intern((Arc::clone(expr), Vec::new()), || Action::Delegate(Arc::clone(expr)))
    }

    fn intern(&mut self, key: (Expr, Vec<usize>), action: impl FnOnce() -> Action) -> usize {
        if let Some(&index) = self.known.get(&key) {
            self.steps[index].is_shared = true;
            return index;
        }
        let index = self.push(action());
        self.known.insert(key, index);
        index
    }

    fn push(&mut self, action: Action) -> usize {
        self.steps.push(Step { action, is_shared: false });
        self.steps.len() - 1
    }
}

/// Whether the operands of `expr` can be evaluated before it.
fn is_divisible(expr: &Expr) -> bool {
    if let Some(case) = expr.downcast_ref::<CaseExpr>() {
        let operands = expr.children();
        return case.expr().is_none()
            && operands.len() <= CASE_OPERANDS_MAX
            && operands.into_iter().skip(1).all(is_cheap);
    }
    if let Some(list) = expr.downcast_ref::<InListExpr>() {
        // A list of constants has a lookup table, which the step of a plain column need not build again.
        return !list.expr().is::<Column>() && list.list().iter().all(|item| item.is::<Literal>());
    }
    is_operator(expr) || expr.is::<LikeExpr>() || expr.is::<ScalarFunctionExpr>()
}

fn is_operator(expr: &Expr) -> bool {
    expr.is::<BinaryExpr>()
        || expr.is::<CastExpr>()
        || expr.is::<TryCastExpr>()
        || expr.is::<NotExpr>()
        || expr.is::<NegativeExpr>()
        || expr.is::<IsNullExpr>()
        || expr.is::<IsNotNullExpr>()
}

fn is_cheap(expr: &Expr) -> bool {
    use Operator::{RegexIMatch, RegexMatch, RegexNotIMatch, RegexNotMatch};
    !contains(expr, |part| {
        if let Some(call) = part.downcast_ref::<ScalarFunctionExpr>() {
            // A condition usually guards a division by a column, which would then fail in every batch.
            let has_constant_divisor =
                matches!(call.name(), "checked_divide" | "checked_remainder" | "modulo")
                    && call.args().last().is_some_and(|divisor| divisor.is::<Literal>());
            return !has_constant_divisor && !CHEAP_FUNCTIONS.contains(&call.name());
        }
        if let Some(binary) = part.downcast_ref::<BinaryExpr>() {
            return matches!(binary.op(), RegexMatch | RegexIMatch | RegexNotMatch | RegexNotIMatch);
        }
        let is_leaf = part.children().is_empty();
        !(is_leaf || is_operator(part) || part.is::<InListExpr>() || part.is::<CaseExpr>())
    })
}

fn contains(expr: &Expr, test: fn(&Expr) -> bool) -> bool {
    expr.any_node(&mut |part| Ok(test(part))).unwrap_or(true)
}
