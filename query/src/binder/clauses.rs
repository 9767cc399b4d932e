//! Binds the select list, grouping keys and ORDER BY.

use compute::expr::Typed;
use compute::function::BindContext;
use datafusion::logical_expr::Expr as DfExpr;
use model::{Code, Error, Result, Value};
use sql::ast::{At, Expr, OrderBy};

use crate::binder::expr::{Binder, Clause};
use crate::binder::items::{Item, ItemSource};
use crate::binder::scope::Scope;

/// A bound item of the select list.
#[derive(Clone, Debug)]
pub(crate) struct BoundItem {
    pub(crate) name: String,
    /// An explicit name, which ORDER BY and GROUP BY may use.
    pub(crate) alias: Option<String>,
    pub(crate) nameless: bool,
    pub(crate) value: Typed,
}

/// A sort key of ORDER BY.
#[derive(Clone, Debug)]
pub(crate) struct SortKey {
    pub(crate) value: DfExpr,
    /// The value is JSON text, which does not sort as text.
    pub(crate) json_member: bool,
    pub(crate) descending: bool,
    pub(crate) nulls_first: bool,
}

impl SortKey {
    pub(crate) fn new(value: Typed, item: &OrderBy) -> Self {
        // NULL counts as smallest unless the statement says otherwise.
        let nulls_first = item.nulls_first.unwrap_or(!item.descending);
        Self {
            value: value.expr,
            json_member: value.ty.json_member,
            descending: item.descending,
            nulls_first,
        }
    }

    pub(crate) fn ascending(value: DfExpr) -> Self {
        Self { value, json_member: false, descending: false, nulls_first: true }
    }
}

/// Binds the select list.
pub(crate) fn bind_items(binder: &mut Binder<'_, '_>, items: &[Item]) -> Result<Vec<BoundItem>> {
    let mut bound = Vec::with_capacity(items.len());
    for item in items {
        let value = match &item.source {
            ItemSource::Expr(expr) => binder.value(expr)?,
            ItemSource::Column(column) if binder.groups.is_none() => binder.scope.typed(column),
            ItemSource::Column(column) => {
                let name = column.name.to_string();
                let tables = &binder.scope.tables;
                let owner = tables
                    .iter()
                    .find(|t| tables.len() > 1 && t.columns.iter().any(|c| c.column == column.column));
                let qualifier = owner.and_then(|table| table.alias.as_deref()).map(str::to_owned);
                binder.value(&Expr::Column { qualifier, name, quoted: true, at: At::default() })?
            }
        };
        bound.push(BoundItem {
            name: item.name.clone(),
            alias: item.alias.clone(),
            nameless: item.nameless,
            value,
        });
    }
    Ok(bound)
}

/// A key of GROUP BY or PARTITION BY: an expression, a position, or an alias.
pub(crate) fn bind_key(
    cx: &BindContext<'_>,
    scope: &Scope,
    expr: &Expr,
    items: &[Item],
    bound: &[BoundItem],
) -> Result<Typed> {
    let bind = |e: &Expr| Binder::rows(cx, scope, Clause::GroupBy).value(e);
    let of_item = |index: usize| -> Option<Result<Typed>> {
        if let Some(item) = bound.get(index) {
            return Some(Ok(item.value.clone()));
        }
        let item = items.get(index)?;
        Some(match &item.source {
            ItemSource::Expr(e) => bind(e),
            ItemSource::Column(c) => Ok(scope.typed(c)),
        })
    };
    match expr {
        Expr::Literal(Value::Int(position)) => {
            let index = usize::try_from(*position).ok().and_then(|p| p.checked_sub(1));
            index.and_then(of_item).unwrap_or_else(|| {
                Err(Error::text(
                    Code::OrderByPosition,
                    "ORDER BY / GROUP BY item must be the number of a SELECT-list expression",
                ))
            })
        }
        Expr::Column { qualifier: None, name, .. } => match bind(expr) {
            Ok(value) => Ok(value),
            Err(error) => {
                let index = items.iter().position(|i| i.alias.as_deref() == Some(name));
                index.and_then(of_item).unwrap_or(Err(error))
            }
        },
        _ => bind(expr),
    }
}

/// Binds ORDER BY. Constants do not sort and are left out.
pub(crate) fn bind_order(
    binder: &mut Binder<'_, '_>,
    order_by: &[OrderBy],
    items: &[BoundItem],
) -> Result<Vec<SortKey>> {
    let mut keys = Vec::with_capacity(order_by.len());
    for item in order_by {
        let value = match &item.expr {
            Expr::Literal(Value::Int(position)) => {
                let index = usize::try_from(*position).ok().and_then(|p| p.checked_sub(1));
                let item = index.and_then(|i| items.get(i)).ok_or_else(|| {
                    Error::text(
                        Code::OrderByPosition,
                        "ORDER BY / GROUP BY item must be the number of a SELECT-list expression",
                    )
                })?;
                item.value.clone()
            }
            Expr::Column { qualifier: None, name, .. } => {
                match items.iter().find(|i| i.alias.as_deref() == Some(name)) {
                    Some(item) => item.value.clone(),
                    None => binder.value(&item.expr)?,
                }
            }
            other => binder.value(other)?,
        };
        if value.expr.any_column_refs() || value.expr.is_volatile() {
            keys.push(SortKey::new(value, item));
        }
    }
    Ok(keys)
}
