//! Plans uncorrelated subqueries in expressions: scalar, EXISTS, IN, ANY and ALL.
//!
//! Each is reduced to one value, which DataFusion computes before the main query starts. For IN, ANY and ALL that value
//! is a sorted list, and a UDF searches it.

use std::sync::Arc;

use compute::error::from_datafusion;
use compute::expr::Typed;
use compute::function::compare::unify;
use compute::function::long_integers::check_equality;
use compute::operator::node::OperatorNode;
use compute::operator::subquery::collect::{self, CollectValues, SingleRow};
use compute::operator::subquery::udf::{self, Quantifier};
use datafusion::common::{Column, ScalarValue};
use datafusion::logical_expr::{
    Expr as DfExpr, ExprSchemable as _, LogicalPlan, LogicalPlanBuilder, Operator, lit, scalar_subquery,
};
use model::{Code, Error, Result};
use sql::ast::{BinaryOp, Expr, OrderBy, Query, Select, SelectItem, SubqueryKind, Window};

use crate::binder::Binder;
use crate::binder::scope::Scope;
use crate::binder::visit::walk;
use crate::plan::build;
use crate::plan::context::Context;
use crate::plan::output::Planned;

/// Plans the subqueries in the expressions of `select` with `plan_query`, so that [`Binder::subquery`] finds them.
pub(super) fn plan_subqueries(
    cx: &Context<'_>,
    scope: &Scope,
    select: &Select,
    order_by: &[OrderBy],
    plan_query: fn(&Context<'_>, &Query) -> Result<Planned>,
) -> Result<()> {
    check_uncorrelated(cx, scope, select)?;
    let mut queries = Vec::new();
    for expr in row_expressions(select).chain(key_expressions(select, order_by)) {
        walk(expr, &mut |part| {
            if let Expr::Subquery { query, .. } = part {
                queries.push(&**query);
            }
            true
        });
    }
    for query in queries {
        if cx.bind.subquery(query).is_some() {
            continue;
        }
        cx.enclosing.borrow_mut().push(scope.clone());
        let planned = plan_query(cx, query);
        cx.enclosing.borrow_mut().pop();
        let Planned { plan, columns, .. } = planned?;
        let columns = columns.into_iter().map(|output| Typed::column(output.column, output.ty)).collect();
        cx.bind.add_subquery(query, plan, columns)?;
    }
    Ok(())
}

/// The select list, WHERE and HAVING.
fn row_expressions(select: &Select) -> impl Iterator<Item = &Expr> {
    let items = select.items.iter().filter_map(|item| match item {
        SelectItem::Expr { expr, .. } => Some(expr),
        SelectItem::Wildcard | SelectItem::QualifiedWildcard(_) => None,
    });
    items.chain(&select.filter).chain(&select.having)
}

/// The expressions that group and sort rows.
fn key_expressions<'q>(select: &'q Select, order_by: &'q [OrderBy]) -> impl Iterator<Item = &'q Expr> {
    let window = match &select.window {
        Some(Window::State { expr, .. }) => vec![expr],
        Some(Window::Event { start, end, .. }) => vec![start, end],
        _ => Vec::new(),
    };
    let keys = select.partition_by.iter().map(|part| &part.expr).chain(&select.group_by);
    keys.chain(window).chain(order_by.iter().map(|by| &by.expr))
}

/// Refuses a column that only an enclosing query has.
fn check_uncorrelated(cx: &Context<'_>, scope: &Scope, select: &Select) -> Result<()> {
    let enclosing = cx.enclosing.borrow();
    if enclosing.is_empty() || matches!(select.window, Some(Window::External { .. })) {
        return Ok(());
    }
    let mut error = None;
    for expr in row_expressions(select) {
        walk(expr, &mut |part| {
            if let Expr::Column { qualifier, name, at, .. } = part
                && name != "tbname"
                && scope.column(qualifier.as_deref(), name).is_err_and(|e| e.code() == Code::InvalidColumn)
                && enclosing.iter().any(|outer| outer.column(qualifier.as_deref(), name).is_ok())
            {
                let hint = format!("{name} is a column of the outer query; use a join instead");
                error = Some(Error::not_supported("correlated subquery").hint(hint).or_at(at.0));
            }
            error.is_none()
        });
    }
    error.map_or(Ok(()), Err)
}

impl Binder<'_, '_> {
    /// Binds an expression with a subquery that [`plan_subqueries`] has planned.
    pub(crate) fn subquery(&mut self, kind: &SubqueryKind, query: &Query) -> Result<Typed> {
        let planned =
            self.cx.subquery(query).ok_or_else(|| Error::not_supported("a subquery in this position"))?;
        let (operand, quantifier) = match kind {
            SubqueryKind::Exists => return exists(planned.plan),
            SubqueryKind::Scalar => return scalar(planned.plan, only_column(planned.columns)?),
            SubqueryKind::In { expr, negated: false } => {
                (expr, Quantifier { op: Operator::Eq, is_all: false })
            }
            SubqueryKind::In { expr, negated: true } => {
                (expr, Quantifier { op: Operator::NotEq, is_all: true })
            }
            SubqueryKind::Quantified { expr, op, is_all } => {
                (expr, Quantifier { op: comparison(*op)?, is_all: *is_all })
            }
        };
        let (left, right) = (self.value(operand)?, only_column(planned.columns)?);
        if matches!(quantifier.op, Operator::Eq | Operator::NotEq) {
            check_equality(&left, &right)?;
        }
        let null = || lit(ScalarValue::Int64(None));
        let (left, right) = unify(left, right, self.cx.session.zone)?
            .map_or_else(|| (null(), null()), |(left, right)| (left.expr, right.expr));
        let values = sorted_values(planned.plan, right, quantifier.needs_every_value())?;
        Ok(Typed::bool(udf::compare(left, quantifier, values)))
    }
}

fn comparison(op: BinaryOp) -> Result<Operator> {
    Ok(match op {
        BinaryOp::Eq => Operator::Eq,
        BinaryOp::NotEq => Operator::NotEq,
        BinaryOp::Lt => Operator::Lt,
        BinaryOp::LtEq => Operator::LtEq,
        BinaryOp::Gt => Operator::Gt,
        BinaryOp::GtEq => Operator::GtEq,
        _ => return Err(Error::text(Code::Syntax, "ANY and ALL need a comparison")),
    })
}

fn only_column(columns: Vec<Typed>) -> Result<Typed> {
    let [column] = <[Typed; 1]>::try_from(columns).map_err(|columns| {
        Error::text(
            Code::ResultColumns,
            format!("subquery must return one column: columns={}", columns.len()),
        )
        .hint("select a single expression in the subquery")
    })?;
    Ok(column)
}

fn scalar(plan: LogicalPlan, column: Typed) -> Result<Typed> {
    let plan = OperatorNode::plan(plan, Vec::new(), Arc::new(SingleRow)).map_err(from_datafusion)?;
    Ok(Typed::new(udf::value(scalar_subquery(Arc::new(plan))), column.ty))
}

fn exists(plan: LogicalPlan) -> Result<Typed> {
    let first = LogicalPlanBuilder::from(plan).limit(0, Some(1)).and_then(LogicalPlanBuilder::build);
    let plan = build::project(first.map_err(from_datafusion)?, vec![lit(true).alias("exists")])?;
    // The operator also hides from DataFusion that the column is never NULL.
    let found = scalar(plan, Typed::bool(lit(true)))?;
    Ok(Typed::bool(found.expr.is_not_null()))
}

/// The distinct results of `value` over the rows of `plan`, as a sorted list.
fn sorted_values(plan: LogicalPlan, value: DfExpr, keeps_all: bool) -> Result<DfExpr> {
    let data_type = value.get_type(plan.schema()).map_err(from_datafusion)?;
    let plan = build::project(plan, vec![value.alias("value")])?;
    let operator = Arc::new(CollectValues { data_type, keeps_all });
    let plan = OperatorNode::plan(plan, Vec::new(), operator).map_err(from_datafusion)?;
    let plan = build::project(plan, vec![DfExpr::Column(Column::new_unqualified(collect::LIST))])?;
    Ok(scalar_subquery(Arc::new(plan)))
}
