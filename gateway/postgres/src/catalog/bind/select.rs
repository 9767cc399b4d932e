//! The clauses of a SELECT.

use sqlparser::ast::{
    self, AccessExpr, Distinct, GroupByExpr, OrderByExpr, SelectItem, SelectItemQualifiedWildcardKind,
    SetExpr,
};

use super::{Binder, Scope, Shape, fold, output_named, sort_key, split_name};
use crate::catalog::datum::{too_large, unsupported};
use crate::catalog::plan::{Body, Computed, Expr, Select, slots_in, slots_of};
use crate::catalog::types::{self, BOOL, Oid, TYPES};
use crate::errors::{PgError, PgResult};

/// PostgreSQL has the same limit.
const COLUMNS_MAX: usize = 1_664;

/// The select list, followed by the expressions that are only sorted by.
#[derive(Default)]
struct Outputs {
    columns: Vec<(String, Oid)>,
    exprs: Vec<Expr>,
}

impl Binder {
    pub(super) fn select(&mut self, select: &ast::Select, order_by: &[OrderByExpr]) -> PgResult<Shape> {
        if select.into.is_some() {
            return Err(unsupported("SELECT INTO"));
        }
        let base = self.top;
        self.scopes.push(Scope::default());
        let mut joined = self.tables(&select.from)?;
        let slot = self.reserve(Computed::SLOTS)?.start;
        if let Some(filter) = &select.selection {
            joined.add_condition(self.typed(filter, BOOL)?);
        }
        let from = joined.ordered(base..self.top);

        self.scope()?.computed = Some(Computed { slot, ..Computed::default() });
        let mut outputs = Outputs::default();
        select.projection.iter().try_for_each(|item| self.select_item(item, &mut outputs))?;
        let GroupByExpr::Expressions(keys, _) = &select.group_by else {
            return Err(unsupported("GROUP BY ALL"));
        };
        let keys = keys.iter().map(|key| self.group_key(key, &outputs)).collect::<PgResult<Vec<_>>>()?;
        let having =
            select.having.iter().map(|having| self.typed(having, BOOL)).collect::<PgResult<Vec<_>>>()?;
        let distinct = match &select.distinct {
            Some(Distinct::Distinct) => Some((0..outputs.columns.len()).collect()),
            Some(Distinct::On(keys)) => {
                Some(keys.iter().map(|key| self.output(key, &mut outputs)).collect::<PgResult<_>>()?)
            }
            _ => None,
        };
        let order = order_by.iter().map(|key| Ok(sort_key(key, self.output(&key.expr, &mut outputs)?)));
        let order = order.collect::<PgResult<_>>()?;

        let computed = self.scopes.pop().and_then(|scope| scope.computed).unwrap_or_default();
        let is_grouped = !(keys.is_empty() && having.is_empty() && computed.aggregates.is_empty());
        if is_grouped && keys.is_empty() && slots_of(&outputs.exprs) & slots_in(&(base..slot)) != 0 {
            return Err(PgError::new(
                "42803",
                "a column must appear in GROUP BY or be used in an aggregate function",
            ));
        }
        let select =
            Select { from, group_by: is_grouped.then_some(keys), having, computed, outputs: outputs.exprs };
        Ok(Shape { body: Body::Select(Box::new(select)), columns: outputs.columns, order, distinct })
    }

    pub(super) fn scope(&mut self) -> PgResult<&mut Scope> {
        self.scopes.last_mut().ok_or_else(|| unsupported("this call outside a SELECT"))
    }

    fn select_item(&mut self, item: &SelectItem, outputs: &mut Outputs) -> PgResult<()> {
        let added = match item {
            SelectItem::UnnamedExpr(expr) => {
                let bound = self.expr(expr)?;
                vec![(column_name(expr).unwrap_or_else(|| fallback_name(expr)), bound)]
            }
            SelectItem::ExprWithAlias { expr, alias } => vec![(fold(alias), self.expr(expr)?)],
            SelectItem::Wildcard(_) => self.wildcard(None)?,
            SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::ObjectName(name), _) => {
                self.wildcard(Some(&split_name(name).1))?
            }
            _ => return Err(unsupported("this item of a select list")),
        };
        for (name, expr) in added {
            outputs.columns.push((name, expr.ty));
            outputs.exprs.push(expr);
        }
        if outputs.columns.len() > COLUMNS_MAX {
            return Err(too_large(format!("the select list has more than {COLUMNS_MAX} columns")));
        }
        Ok(())
    }

    fn wildcard(&mut self, table: Option<&str>) -> PgResult<Vec<(String, Expr)>> {
        let mut columns = Vec::new();
        for item in self.scope()?.items.iter().filter(|item| table.is_none_or(|name| item.name == name)) {
            for (index, (name, ty)) in item.columns.iter().enumerate() {
                if table.is_some() || !item.merged.contains(&index) {
                    columns.push((name.clone(), Expr::column(item.slot, index, *ty)));
                }
            }
        }
        if columns.is_empty() {
            return Err(PgError::new(
                "42P01",
                format!("missing FROM-clause entry for {}", table.unwrap_or("*")),
            ));
        }
        Ok(columns)
    }

    /// In GROUP BY, a column of FROM hides a result column.
    fn group_key(&mut self, key: &ast::Expr, outputs: &Outputs) -> PgResult<Expr> {
        match output_named(key, &outputs.columns)?.and_then(|index| outputs.exprs.get(index)) {
            Some(output) if matches!(key, ast::Expr::Identifier(name) if self.column(None, &fold(name)).is_err()) => {
                Ok(output.clone())
            }
            Some(output) if matches!(key, ast::Expr::Value(_)) => Ok(output.clone()),
            _ => self.expr(key),
        }
    }

    /// The position of `key` among the outputs, to which it is added if necessary.
    fn output(&mut self, key: &ast::Expr, outputs: &mut Outputs) -> PgResult<usize> {
        if let Some(index) = output_named(key, &outputs.columns)? {
            return Ok(index);
        }
        outputs.exprs.push(self.expr(key)?);
        Ok(outputs.exprs.len() - 1)
    }
}

/// The name of a result column, if a column or function gives it one.
fn column_name(expr: &ast::Expr) -> Option<String> {
    use ast::Expr as E;
    match expr {
        E::Identifier(name) => Some(fold(name)),
        E::CompoundIdentifier(parts) => parts.last().map(fold),
        E::CompoundFieldAccess { root, access_chain } => {
            let field = access_chain.iter().rev().find_map(|access| match access {
                AccessExpr::Dot(field) => Some(field),
                AccessExpr::Subscript(_) => None,
            });
            column_name(field.unwrap_or(root))
        }
        E::Function(function) => Some(split_name(&function.name).1),
        E::Nested(inner) | E::Cast { expr: inner, .. } | E::Collate { expr: inner, .. } => column_name(inner),
        E::Subquery(query) => match &*query.body {
            SetExpr::Select(select) => match select.projection.first()? {
                SelectItem::UnnamedExpr(expr) => column_name(expr),
                SelectItem::ExprWithAlias { alias, .. } => Some(fold(alias)),
                _ => None,
            },
            _ => None,
        },
        E::Array(_) => Some("array".to_owned()),
        E::Exists { negated: false, .. } => Some("exists".to_owned()),
        E::Substring { shorthand, .. } => Some(if *shorthand { "substr" } else { "substring" }.to_owned()),
        E::Trim { trim_where: None | Some(ast::TrimWhereField::Both), .. } => Some("btrim".to_owned()),
        E::Trim { trim_where: Some(ast::TrimWhereField::Leading), .. } => Some("ltrim".to_owned()),
        E::Trim { .. } => Some("rtrim".to_owned()),
        E::Case { else_result, .. } => column_name(else_result.as_ref()?),
        _ => None,
    }
}

fn fallback_name(expr: &ast::Expr) -> String {
    let type_name = |data_type: &ast::DataType| {
        let ty = types::named(&data_type.to_string())?;
        TYPES.get(&types::element(ty).unwrap_or(ty)).map(|info| info.name.as_str())
    };
    let name = match expr {
        ast::Expr::Cast { data_type, .. } => type_name(data_type),
        ast::Expr::Case { .. } => Some("case"),
        _ => None,
    };
    name.unwrap_or("?column?").to_owned()
}
