//! Changes the expressions and SELECTs of a query in place.

use super::{
    Expr, Fill, FrameBound, Query, Select, SelectItem, SetExpr, SubqueryKind, TableRef, Window, WindowSpec,
};

/// What [`Query::rewrite`] calls. Each part is passed after the parts inside it.
pub trait Rewriter {
    /// Changes one node of an expression.
    fn expr(&mut self, expr: &mut Expr);
    /// Changes one SELECT.
    fn select(&mut self, select: &mut Select);
}

impl Query {
    /// Passes every expression and SELECT to `rewriter`, also those of subqueries. Standard SQL is not entered.
    pub fn rewrite(&mut self, rewriter: &mut dyn Rewriter) {
        rewrite_set(&mut self.body, rewriter);
        self.order_by.iter_mut().for_each(|by| rewrite_expr(&mut by.expr, rewriter));
    }
}

fn rewrite_set(set: &mut SetExpr, rewriter: &mut dyn Rewriter) {
    match set {
        SetExpr::Select(select) => rewrite_select(select, rewriter),
        SetExpr::Union { left, right, .. } => {
            rewrite_set(left, rewriter);
            rewrite_set(right, rewriter);
        }
        SetExpr::Nested(query) => query.rewrite(rewriter),
        SetExpr::Standard(_) => {}
    }
}

fn rewrite_select(select: &mut Select, rewriter: &mut dyn Rewriter) {
    if let Some(from) = &mut select.from {
        rewrite_table(from, rewriter);
    }
    if let Some(Window::External { query, .. }) = &mut select.window {
        query.rewrite(rewriter);
    }
    select.expressions_mut().into_iter().for_each(|expr| rewrite_expr(expr, rewriter));
    rewriter.select(select);
}

fn rewrite_table(table: &mut TableRef, rewriter: &mut dyn Rewriter) {
    match table {
        TableRef::Table { .. } => {}
        TableRef::Subquery { query, .. } => query.rewrite(rewriter),
        TableRef::Join { left, right, on, .. } => {
            rewrite_table(left, rewriter);
            rewrite_table(right, rewriter);
            on.iter_mut().for_each(|on| rewrite_expr(on, rewriter));
        }
    }
}

fn rewrite_expr(expr: &mut Expr, rewriter: &mut dyn Rewriter) {
    if let Expr::Subquery { query, .. } = expr {
        query.rewrite(rewriter);
    }
    expr.operands_mut().into_iter().for_each(|operand| rewrite_expr(operand, rewriter));
    rewriter.expr(expr);
}

impl Select {
    /// The outermost expressions of all clauses but FROM. Nested queries are not entered.
    pub fn expressions_mut(&mut self) -> Vec<&mut Expr> {
        let mut exprs: Vec<&mut Expr> = Vec::new();
        exprs.extend(self.items.iter_mut().filter_map(|item| match item {
            SelectItem::Expr { expr, .. } => Some(expr),
            SelectItem::Wildcard | SelectItem::QualifiedWildcard(_) => None,
        }));
        exprs.extend(self.filter.iter_mut().chain(self.partition_by.iter_mut().map(|key| &mut key.expr)));
        match &mut self.window {
            None | Some(Window::Interval { .. } | Window::External { .. }) => {}
            Some(Window::Session { column, .. }) => exprs.push(column),
            Some(Window::State { expr, zeroth, .. }) => exprs.extend([expr].into_iter().chain(zeroth)),
            Some(Window::Event { start, end, .. }) => exprs.extend([start, end]),
            Some(Window::Count { columns, .. }) => exprs.extend(columns),
        }
        if let Some((start, end)) = self.interp.as_mut().and_then(|interp| interp.range.as_mut()) {
            exprs.extend([start].into_iter().chain(end));
        }
        if let Some(Fill::Value { values, .. }) = &mut self.fill {
            exprs.extend(values);
        }
        exprs.extend(&mut self.fill_defaults);
        exprs.extend(self.surround.iter_mut().flat_map(|surround| &mut surround.values));
        exprs.extend(self.group_by.iter_mut().chain(&mut self.having));
        exprs
    }
}

impl Expr {
    /// The expressions directly inside this one. The query of a subquery is not among them.
    pub fn operands_mut(&mut self) -> Vec<&mut Self> {
        match self {
            Self::Column { .. }
            | Self::Literal(_)
            | Self::LongNumber { .. }
            | Self::Duration(_)
            | Self::HexText(_)
            | Self::TypedTimestamp(_)
            | Self::Star => Vec::new(),
            Self::Negate(expr)
            | Self::Not(expr)
            | Self::Distinct(expr)
            | Self::IsNull { expr, .. }
            | Self::Cast { expr, .. } => vec![&mut **expr],
            Self::Binary { left, right, .. } => vec![&mut **left, &mut **right],
            Self::Between { expr, low, high, .. } => vec![&mut **expr, &mut **low, &mut **high],
            Self::InList { expr, list, .. } => [&mut **expr].into_iter().chain(list).collect(),
            Self::Like { expr, pattern, .. } | Self::Match { expr, pattern, .. } => {
                vec![&mut **expr, &mut **pattern]
            }
            Self::Function { args, .. } => args.iter_mut().collect(),
            Self::Over { args, window, .. } => {
                let WindowSpec { partition_by, order_by, frame } = &mut **window;
                let bounds = frame.iter_mut().flat_map(|frame| [&mut frame.start, &mut frame.end]);
                let distances = bounds.filter_map(|bound| match bound {
                    FrameBound::Preceding(distance) | FrameBound::Following(distance) => distance.as_mut(),
                    FrameBound::CurrentRow => None,
                });
                let order = order_by.iter_mut().map(|by| &mut by.expr);
                args.iter_mut().chain(partition_by).chain(order).chain(distances).collect()
            }
            Self::Subquery { kind, .. } => match &mut **kind {
                SubqueryKind::In { expr, .. } | SubqueryKind::Quantified { expr, .. } => vec![expr],
                SubqueryKind::Scalar | SubqueryKind::Exists => Vec::new(),
            },
            Self::Case { operand, branches, otherwise } => {
                let branches = branches.iter_mut().flat_map(|(when, then)| [when, then]);
                operand.as_deref_mut().into_iter().chain(branches).chain(otherwise.as_deref_mut()).collect()
            }
        }
    }
}
