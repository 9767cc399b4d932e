//! Constructors for syntax trees.

use compute::source::TimeRange;
use model::Value;
use sql::ast::{At, BinaryOp, Expr, Query, Select, SelectItem, SetExpr};

/// A column or tag, even if its name is that of a pseudo column.
pub(super) fn column(name: &str) -> Expr {
    Expr::Column { qualifier: None, name: name.to_owned(), quoted: true, at: At::default() }
}

/// A pseudo column, such as `tbname` or `_wstart`.
pub(super) fn pseudo(name: &str) -> Expr {
    Expr::Column { qualifier: None, name: name.to_owned(), quoted: false, at: At::default() }
}

pub(super) fn is_pseudo(expr: &Expr, wanted: &str) -> bool {
    matches!(expr, Expr::Column { name, quoted: false, .. } if name == wanted)
}

pub(super) fn call(name: &str, argument: Expr) -> Expr {
    Expr::Function { name: name.to_owned(), args: vec![argument], at: At::default() }
}

fn binary(left: Expr, op: BinaryOp, right: Expr) -> Expr {
    Expr::Binary { left: Box::new(left), op, right: Box::new(right) }
}

/// `None` without conditions.
pub(super) fn all_of(conditions: impl IntoIterator<Item = Expr>) -> Option<Expr> {
    conditions.into_iter().reduce(|left, right| binary(left, BinaryOp::And, right))
}

/// A balanced tree, because the planner recurses over it. `None` without conditions.
pub(super) fn any_of(mut conditions: Vec<Expr>) -> Option<Expr> {
    if conditions.len() <= 1 {
        return conditions.pop();
    }
    let right = conditions.split_off(conditions.len() / 2);
    Some(binary(any_of(conditions)?, BinaryOp::Or, any_of(right)?))
}

/// The conditions that keep `time` in `range`. An unbounded end has none.
pub(super) fn within(time: &Expr, range: TimeRange) -> impl Iterator<Item = Expr> + use<> {
    let bound = |op, ticks| binary(time.clone(), op, Expr::Literal(Value::Timestamp(ticks)));
    let first = (range.first != i64::MIN).then(|| bound(BinaryOp::GtEq, range.first));
    let last = (range.last_inclusive != i64::MAX).then(|| bound(BinaryOp::LtEq, range.last_inclusive));
    first.into_iter().chain(last)
}

/// `tbname IN (names)`
pub(super) fn table_in<'n>(names: impl IntoIterator<Item = &'n String>) -> Expr {
    let list = names.into_iter().map(|name| Expr::Literal(Value::Text(name.clone()))).collect();
    Expr::InList { expr: Box::new(pseudo("tbname")), negated: false, list }
}

/// `select` with `items` as its select list.
pub(super) fn query(select: Select, items: impl IntoIterator<Item = Expr>) -> Query {
    let item =
        |(index, expr): (usize, Expr)| SelectItem::Expr { expr, alias: None, text: format!("c{index}") };
    let select = Select { items: items.into_iter().enumerate().map(item).collect(), ..select };
    Query { body: SetExpr::Select(Box::new(select)), order_by: Vec::new(), slimit: None, limit: None }
}

/// Replaces the outermost parts of `expr` for which `replace` returns an expression. OVER and subqueries are not entered.
pub(super) fn substitute(expr: &mut Expr, replace: &impl Fn(&Expr) -> Option<Expr>) {
    if let Some(replacement) = replace(expr) {
        *expr = replacement;
        return;
    }
    if !matches!(expr, Expr::Over { .. } | Expr::Subquery { .. }) {
        expr.operands_mut().into_iter().for_each(|operand| substitute(operand, replace));
    }
}
