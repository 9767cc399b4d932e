//! Checks and binds what an INTERP query selects.

use compute::expr::{Ty, Typed};
use compute::function;
use datafusion::logical_expr::Expr as DfExpr;
use model::{Code, Error, Result};
use sql::ast::Expr;

use crate::binder::clauses::bind_key;
use crate::binder::items::Item;
use crate::binder::scope::{Role, Scope};
use crate::binder::visit::walk;
use crate::binder::{Binder, Clause};
use crate::plan::context::Context;
use crate::plan::input::SelectInput;

const INTERP: &str = "interp";

/// An INTERP call as it is written.
pub(super) struct CallSource {
    pub(super) expr: Expr,
    /// The index of the select item that consists of this call alone.
    pub(super) item: Option<usize>,
}

/// The INTERP calls of the select list, in order. Fails if they are combined with another kind of evaluation.
pub(super) fn find_calls(input: &SelectInput<'_>) -> Result<Vec<CallSource>> {
    let mut calls = Vec::new();
    let mut other = None;
    let items = input.items.iter().enumerate().filter_map(|(index, item)| Some((Some(index), item.expr()?)));
    for (item, expr) in items.chain(input.order_by.iter().map(|by| (None, &by.expr))) {
        walk(expr, &mut |part| match part {
            Expr::Function { name, .. } if name == INTERP && item.is_some() => {
                calls
                    .push(CallSource { expr: part.clone(), item: item.filter(|_| std::ptr::eq(part, expr)) });
                false
            }
            Expr::Function { name, .. } if name != INTERP && function::is_non_scalar(name) => {
                other.get_or_insert_with(|| name.clone());
                true
            }
            _ => true,
        });
    }
    if calls.is_empty() {
        return Ok(calls);
    }
    if input.select.window.is_some() || !input.select.group_by.is_empty() {
        let message = "interp function is not supported in window query or group query";
        return Err(Error::text(Code::SelectListOnly, message));
    }
    match other {
        Some(name) => Err(Error::with(Code::SelectListOnly, INTERP)
            .hint(format!("INTERP cannot be combined with {name}; use a subquery"))),
        None => Ok(calls),
    }
}

/// The bound arguments of an INTERP call.
pub(super) struct BoundCall {
    pub(super) value: Typed,
    pub(super) ignores_null: bool,
}

pub(super) fn bind_calls(cx: &Context<'_>, scope: &Scope, calls: &[CallSource]) -> Result<Vec<BoundCall>> {
    let mut bound = Vec::with_capacity(calls.len());
    for call in calls {
        if let Expr::Function { args, at, .. } = &call.expr {
            bound.push(bind_call(cx, scope, args).map_err(|error| error.or_at(at.0))?);
        }
    }
    Ok(bound)
}

fn bind_call(cx: &Context<'_>, scope: &Scope, args: &[Expr]) -> Result<BoundCall> {
    function::lookup(INTERP)?.check_arity(args.len())?;
    let mut binder = Binder::rows(&cx.bind, scope, Clause::Argument);
    let mut args = args.iter().map(|arg| binder.value(arg));
    let value = args.next().transpose()?.unwrap_or_else(Typed::null);
    if !value.ty.is_numeric() && !value.ty.is_decimal() && !value.ty.is_bool() && !value.ty.is_string() {
        return Err(
            Error::with(Code::ParameterType, INTERP).hint("INTERP takes a number, a BOOL or a string")
        );
    }
    let hint = "the second argument of INTERP is 1 to ignore NULL, or 0";
    let ignores_null = match args.next().transpose()?.map(|flag| flag.integer()) {
        None | Some(Some(0)) => false,
        Some(Some(1)) => true,
        Some(Some(_)) => return Err(Error::with(Code::ParameterValue, INTERP).hint(hint)),
        Some(None) => return Err(Error::with(Code::ParameterType, INTERP).hint(hint)),
    };
    Ok(BoundCall { value, ignores_null })
}

/// An expression of the query that stands for a key.
pub(super) struct KeyUse {
    pub(super) source: Expr,
    /// An index into [`Keys::values`].
    pub(super) index: usize,
    pub(super) ty: Ty,
}

/// The values that are constant within a partition.
#[derive(Default)]
pub(super) struct Keys {
    /// The keys of PARTITION BY, then the tags that the query uses.
    pub(super) values: Vec<Typed>,
    pub(super) partition_keys: usize,
    pub(super) uses: Vec<KeyUse>,
}

impl Keys {
    /// Binds PARTITION BY, and checks that the query uses no other columns outside INTERP.
    pub(super) fn bind(cx: &Context<'_>, input: &SelectInput<'_>, has_origin: bool) -> Result<Self> {
        let SelectInput { select, scope, items, order_by, .. } = input;
        let mut keys = Self::default();
        for part in &select.partition_by {
            let value = bind_key(&cx.bind, scope, &part.expr, items, &[])?;
            if value.expr.any_column_refs() || value.expr.is_volatile() {
                keys.add(key_source(&part.expr, scope, items), value);
            }
        }
        keys.partition_keys = keys.values.len();

        let mut columns = Vec::new();
        for item in items {
            keys.find_columns(item.expr().ok_or_else(not_constant)?, &mut columns);
        }
        for by in order_by.iter().filter(|by| aliased(&by.expr, items).is_none()) {
            keys.find_columns(&by.expr, &mut columns);
        }
        for column in &columns {
            match column {
                Expr::Column { qualifier: None, name, quoted: false, .. } if is_pseudo_column(name) => {
                    if name == "_irowts_origin" && !has_origin {
                        return Err(Error::text(
                            Code::FillNotAllowed,
                            "_irowts_origin can only be used with FILL PREV/NEXT/NEAR",
                        ));
                    }
                }
                _ => keys.add_column(cx, scope, column)?,
            }
        }
        Ok(keys)
    }

    fn add(&mut self, source: &Expr, value: Typed) {
        let ty = value.ty;
        let index = self.values.iter().position(|key| key.expr == value.expr).unwrap_or_else(|| {
            self.values.push(value);
            self.values.len() - 1
        });
        self.uses.push(KeyUse { source: source.clone(), index, ty });
    }

    /// Collects the column references of `expr` outside INTERP calls and keys.
    fn find_columns(&self, expr: &Expr, columns: &mut Vec<Expr>) {
        walk(expr, &mut |part| match part {
            _ if self.uses.iter().any(|key| key.source == *part) => false,
            Expr::Function { name, .. } => name != INTERP,
            Expr::Column { .. } => {
                columns.push(part.clone());
                false
            }
            _ => true,
        });
    }

    fn add_column(&mut self, cx: &Context<'_>, scope: &Scope, column: &Expr) -> Result<()> {
        let value = Binder::rows(&cx.bind, scope, Clause::Select).value(column)?;
        if !value.expr.any_column_refs() {
            return Ok(());
        }
        if !self.values.iter().any(|key| key.expr == value.expr) && !self.is_fixed_tag(scope, &value) {
            return Err(not_constant());
        }
        self.add(column, value);
        Ok(())
    }

    /// Whether `value` is a tag or the name of a table that is the same throughout a partition.
    fn is_fixed_tag(&self, scope: &Scope, value: &Typed) -> bool {
        let refs = value.expr.column_refs();
        let is_name = |key: &Typed| {
            let text = if let DfExpr::Cast(cast) = &key.expr { cast.expr.as_ref() } else { &key.expr };
            matches!(text, DfExpr::Column(column) if scope.role(column) == Some(Role::Tbname))
                && key.ty.is_string()
        };
        // An outer join would make the tags NULL in some rows.
        let [table] = scope.tables.as_slice() else { return false };
        let is_one_table = table.kind.is_single() || self.values.iter().any(is_name);
        is_one_table && refs.iter().all(|column| matches!(scope.role(column), Some(Role::Tag | Role::Tbname)))
    }
}

fn is_pseudo_column(name: &str) -> bool {
    matches!(name, "_irowts" | "_isfilled" | "_irowts_origin")
}

/// The expression that a key of PARTITION BY stands for: it can be the position or the alias of a select item.
fn key_source<'e>(key: &'e Expr, scope: &Scope, items: &'e [Item]) -> &'e Expr {
    let item = match key {
        Expr::Literal(model::Value::Int(position)) => {
            usize::try_from(*position).ok().and_then(|position| items.get(position.checked_sub(1)?))
        }
        Expr::Column { name, .. } if name != "tbname" && scope.column(None, name).is_err() => {
            aliased(key, items)
        }
        _ => None,
    };
    item.and_then(Item::expr).unwrap_or(key)
}

/// The select item whose alias `expr` is.
fn aliased<'i>(expr: &Expr, items: &'i [Item]) -> Option<&'i Item> {
    let Expr::Column { qualifier: None, name, .. } = expr else { return None };
    items.iter().find(|item| item.alias.as_ref() == Some(name))
}

fn not_constant() -> Error {
    Error::of(Code::NotSingleGroup)
        .hint("beside INTERP, select only its pseudo columns, partition keys, and tags of a single table")
}
