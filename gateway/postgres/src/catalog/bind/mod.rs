//! Turns a syntax tree into a [`Query`]: resolves its names, and infers the types of its columns and parameters.

mod calls;
mod expr;
mod from;
mod join_order;
mod select;

use std::ops::Range;
use std::sync::Arc;

use sqlparser::ast::{self, Ident, LimitClause, OrderByExpr, OrderByKind, SetExpr, SetQuantifier};

use super::datum::{too_large, unsupported};
use super::plan::{Body, Computed, Expr, Query, SLOTS_MAX, SetOperator, Slots, SortKey, slots_in};
use super::snapshot::Reads;
use super::types::{self, FLOAT8, INT8, NUMERIC, Oid, RECORD, TEXT, UNKNOWN};
use crate::errors::{PgError, PgResult};

/// Levels of expressions and queries, with those of each WITH query where it is read.
const DEPTH_MAX: usize = 200;

/// A query, and what running it takes.
pub(super) struct Bound {
    pub query: Arc<Query>,
    pub parameters: Vec<Oid>,
    pub reads: Reads,
    /// Its literals and parameters.
    pub constants: Vec<Constant>,
    /// False if it has an expression that fails when it is evaluated.
    pub is_complete: bool,
}

pub(super) struct Constant {
    pub expr: Expr,
    /// Whether it is used as the name of a table.
    pub is_table_name: bool,
}

/// `declared` has the types that the client has given to the parameters, or 0.
pub(super) fn bind(tree: &ast::Query, declared: &[Oid]) -> PgResult<Bound> {
    let parameters = declared.iter().map(|&ty| if ty == 0 { UNKNOWN } else { ty }).collect();
    let mut binder = Binder { parameters, is_complete: true, ..Binder::default() };
    let mut query = binder.query(tree)?;
    // These two have no binary form here.
    let sent = query.columns.iter().map(|(_, ty)| match *ty {
        UNKNOWN | RECORD => TEXT,
        NUMERIC => FLOAT8,
        ty => ty,
    });
    let sent = Vec::from_iter(sent);
    convert(&mut query, &sent);
    let Binder { parameters, reads, constants, is_complete, .. } = binder;
    let parameters = parameters.into_iter().map(settled).collect();
    Ok(Bound { query: Arc::new(query), parameters, reads, constants, is_complete })
}

#[derive(Default)]
struct Binder {
    /// The SELECTs around the current node, outermost first.
    scopes: Vec<Scope>,
    ctes: Vec<Cte>,
    /// The next free slot.
    top: usize,
    /// The slots that the current query has read so far.
    used: Slots,
    next_id: usize,
    depth: usize,
    deepest: usize,
    parameters: Vec<Oid>,
    reads: Reads,
    constants: Vec<Constant>,
    is_complete: bool,
}

#[derive(Default)]
struct Scope {
    items: Vec<Item>,
    /// The items before this one are out of reach, as they are for ON or a subquery in FROM.
    first_visible: usize,
    /// `None` in the clauses that cannot have aggregates.
    computed: Option<Computed>,
}

/// An item of FROM.
struct Item {
    name: String,
    slot: usize,
    columns: Vec<(String, Oid)>,
    /// The columns that USING has merged into those of another item.
    merged: Vec<usize>,
    /// The OID of a system table.
    table: Option<Oid>,
}

struct Cte {
    name: String,
    columns: Vec<(String, Oid)>,
    rows: CteRows,
}

#[derive(Clone)]
enum CteRows {
    /// With its levels of nesting.
    Query(Arc<Query>, usize),
    Work(usize),
}

/// The clauses that follow a query's body.
#[derive(Clone, Copy, Default)]
struct Tail<'a> {
    order_by: &'a [OrderByExpr],
    offset: Option<&'a ast::Expr>,
    limit: Option<&'a ast::Expr>,
}

/// A query without its slots and limits.
struct Shape {
    body: Body,
    columns: Vec<(String, Oid)>,
    order: Vec<SortKey>,
    distinct: Option<Vec<usize>>,
}

impl Binder {
    fn query(&mut self, query: &ast::Query) -> PgResult<Query> {
        let outer_ctes = self.ctes.len();
        if let Some(with) = &query.with {
            with.cte_tables.iter().try_for_each(|cte| self.cte(cte, with.recursive))?;
        }
        let mut tail = Tail::default();
        if let Some(ast::OrderBy { kind: OrderByKind::Expressions(keys), .. }) = &query.order_by {
            tail.order_by = keys;
        }
        if let Some(LimitClause::LimitOffset { limit, offset, .. }) = &query.limit_clause {
            (tail.limit, tail.offset) = (limit.as_ref(), offset.as_ref().map(|offset| &offset.value));
        }
        let one = ast::Expr::value(ast::Value::Number("1".to_owned(), false));
        if let Some(fetch) = &query.fetch {
            if fetch.with_ties || fetch.percent {
                return Err(unsupported("FETCH with ties or a percentage"));
            }
            tail.limit = Some(fetch.quantity.as_ref().unwrap_or(&one));
        }
        let bound = self.body(&query.body, tail)?;
        self.ctes.truncate(outer_ctes);
        Ok(bound)
    }

    fn body(&mut self, body: &SetExpr, tail: Tail<'_>) -> PgResult<Query> {
        self.framed(tail, &mut |binder| {
            let (body, columns) = match body {
                SetExpr::Select(select) => return binder.select(select, tail.order_by),
                SetExpr::Query(inner) => {
                    let inner = binder.query(inner)?;
                    let columns = inner.columns.clone();
                    (Body::Nested(Arc::new(inner)), columns)
                }
                SetExpr::Values(values) => binder.values(values)?,
                SetExpr::SetOperation { left, op, set_quantifier, right } => {
                    let operator = match op {
                        ast::SetOperator::Union => SetOperator::Union,
                        ast::SetOperator::Intersect => SetOperator::Intersect,
                        ast::SetOperator::Except | ast::SetOperator::Minus => SetOperator::Except,
                    };
                    let operands =
                        [binder.body(left, Tail::default())?, binder.body(right, Tail::default())?];
                    combine(operator, *set_quantifier == SetQuantifier::All, operands)?
                }
                _ => return Err(unsupported("changing data")),
            };
            let key = |key: &OrderByExpr| {
                let column = output_named(&key.expr, &columns)?;
                Ok(sort_key(key, column.ok_or_else(|| unsupported("sorting a set by an expression"))?))
            };
            let order = tail.order_by.iter().map(key).collect::<PgResult<_>>()?;
            Ok(Shape { body, columns, order, distinct: None })
        })
    }

    /// A query of the shape that `build` gives. Its slots are free again afterwards.
    fn framed(
        &mut self,
        tail: Tail<'_>,
        build: &mut dyn FnMut(&mut Self) -> PgResult<Shape>,
    ) -> PgResult<Query> {
        self.descend()?;
        let (base, used_before) = (self.top, std::mem::take(&mut self.used));
        let Shape { body, columns, order, distinct } = build(self)?;
        self.top = base;
        let offset = tail.offset.map(|offset| self.typed(offset, INT8)).transpose()?;
        let limit = tail.limit.map(|limit| self.typed(limit, INT8)).transpose()?;
        let outer = self.used & slots_in(&(0..base));
        self.used = used_before | outer;
        self.depth -= 1;
        Ok(Query {
            id: self.new_id(),
            base,
            outer,
            columns,
            body,
            order,
            distinct,
            offset,
            limit,
            casts: Vec::new(),
        })
    }

    fn values(&mut self, values: &ast::Values) -> PgResult<(Body, Vec<(String, Oid)>)> {
        let mut rows =
            values.rows.iter().map(|row| self.exprs(&row.content)).collect::<PgResult<Vec<_>>>()?;
        let mut columns = Vec::new();
        for index in 0..rows.first().map_or(0, Vec::len) {
            let ty = rows
                .iter()
                .filter_map(|row| row.get(index))
                .map(|value| value.ty)
                .fold(UNKNOWN, types::common);
            for value in rows.iter_mut().filter_map(|row| row.get_mut(index)) {
                *value = self.coerce(value.clone(), ty)?;
            }
            columns.push((format!("column{}", index + 1), ty));
        }
        if rows.iter().any(|row| row.len() != columns.len()) {
            return Err(syntax_error("VALUES lists must all be the same length"));
        }
        Ok((Body::Values(rows), columns))
    }

    fn cte(&mut self, cte: &ast::Cte, may_recurse: bool) -> PgResult<()> {
        let name = fold(&cte.alias.name);
        let deepest_before = std::mem::replace(&mut self.deepest, self.depth);
        let ast::Query { with, order_by, limit_clause, body, .. } = &*cte.query;
        let mut query = match &**body {
            SetExpr::SetOperation { left, op: ast::SetOperator::Union, set_quantifier, right }
                if may_recurse && with.is_none() && order_by.is_none() && limit_clause.is_none() =>
            {
                let is_all = *set_quantifier == SetQuantifier::All;
                self.framed(Tail::default(), &mut |binder| {
                    binder.recursion(&cte.alias, [left, right], is_all)
                })?
            }
            _ => self.query(&cte.query)?,
        };
        settle(&mut query);
        let levels = self.deepest - self.depth;
        self.deepest = self.deepest.max(deepest_before);
        let columns = renamed(query.columns.clone(), Some(&cte.alias));
        self.ctes.push(Cte { name, columns, rows: CteRows::Query(Arc::new(query), levels) });
        Ok(())
    }

    /// A union in WITH RECURSIVE, whose second operand may read it.
    fn recursion(
        &mut self,
        alias: &ast::TableAlias,
        [first, next]: [&SetExpr; 2],
        is_all: bool,
    ) -> PgResult<Shape> {
        let slot = self.reserve(1)?.start;
        let mut first = self.body(first, Tail::default())?;
        let types = Vec::from_iter(first.columns.iter().map(|(_, ty)| settled(*ty)));
        let columns = first.columns.iter().zip(&types).map(|((name, _), ty)| (name.clone(), *ty)).collect();
        let columns = renamed(columns, Some(alias));
        self.ctes.push(Cte { name: fold(&alias.name), columns, rows: CteRows::Work(slot) });
        let mut next = self.body(next, Tail::default())?;
        self.ctes.pop();
        let mut operator = SetOperator::Union;
        if next.outer & (1 << slot) != 0 {
            operator = SetOperator::Recursive(slot);
            convert(&mut first, &types);
            convert(&mut next, &types);
        }
        let (body, columns) = combine(operator, is_all, [first, next])?;
        Ok(Shape { body, columns, order: Vec::new(), distinct: None })
    }

    fn reserve(&mut self, count: usize) -> PgResult<Range<usize>> {
        let slots = self.top..self.top + count;
        if slots.end > SLOTS_MAX {
            return Err(too_large("the catalog query joins too many tables".to_owned()));
        }
        self.top = slots.end;
        Ok(slots)
    }

    fn new_id(&mut self) -> usize {
        self.next_id += 1;
        self.next_id
    }

    fn descend(&mut self) -> PgResult<()> {
        self.depth += 1;
        self.reach(self.depth)
    }

    /// Notes that evaluation will recurse this deep.
    fn reach(&mut self, depth: usize) -> PgResult<()> {
        self.deepest = self.deepest.max(depth);
        if depth > DEPTH_MAX {
            return Err(too_large(format!("the catalog query is nested more than {DEPTH_MAX} levels deep")));
        }
        Ok(())
    }
}

fn combine(
    operator: SetOperator,
    is_all: bool,
    mut operands: [Query; 2],
) -> PgResult<(Body, Vec<(String, Oid)>)> {
    let [left, right] = &mut operands;
    if left.columns.len() != right.columns.len() {
        return Err(syntax_error("the operands of a set operator must have the same number of columns"));
    }
    let types = Vec::from_iter(left.columns.iter().zip(&right.columns).map(|(a, b)| types::common(a.1, b.1)));
    convert(left, &types);
    convert(right, &types);
    let columns = left.columns.clone();
    Ok((Body::Set { operator, is_all, operands: Box::new(operands) }, columns))
}

fn convert(query: &mut Query, types: &[Oid]) {
    for (index, ((_, from), to)) in query.columns.iter_mut().zip(types).enumerate() {
        if from != to {
            query.casts.push((index, *from, *to));
            *from = *to;
        }
    }
}

/// What nothing has given a type is text.
const fn settled(ty: Oid) -> Oid {
    if ty == UNKNOWN { TEXT } else { ty }
}

fn settle(query: &mut Query) {
    let types = Vec::from_iter(query.columns.iter().map(|(_, ty)| settled(*ty)));
    convert(query, &types);
}

/// The columns with the names that `alias` lists.
fn renamed(mut columns: Vec<(String, Oid)>, alias: Option<&ast::TableAlias>) -> Vec<(String, Oid)> {
    for ((name, _), new) in columns.iter_mut().zip(alias.into_iter().flat_map(|alias| &alias.columns)) {
        *name = fold(&new.name);
    }
    columns
}

/// The result column that a key gives by its position or name.
fn output_named(key: &ast::Expr, columns: &[(String, Oid)]) -> PgResult<Option<usize>> {
    match key {
        ast::Expr::Value(ast::ValueWithSpan { value: ast::Value::Number(digits, _), .. }) => {
            let index = digits.parse::<usize>().ok().and_then(|position| position.checked_sub(1));
            let missing = || PgError::new("42P10", format!("position {digits} is not in select list"));
            index.filter(|index| *index < columns.len()).map(Some).ok_or_else(missing)
        }
        ast::Expr::Identifier(name) => {
            let name = fold(name);
            Ok(columns.iter().position(|(column, _)| *column == name))
        }
        _ => Ok(None),
    }
}

fn sort_key(key: &OrderByExpr, column: usize) -> SortKey {
    let is_descending = key.options.asc == Some(false);
    SortKey { column, is_descending, nulls_first: key.options.nulls_first.unwrap_or(is_descending) }
}

/// A name as PostgreSQL compares it.
fn fold(name: &Ident) -> String {
    if name.quote_style.is_some() { name.value.clone() } else { name.value.to_ascii_lowercase() }
}

/// The last part of a name, and the one before it.
fn split_name(name: &ast::ObjectName) -> (Option<String>, String) {
    let mut parts = name.0.iter().rev().filter_map(|part| part.as_ident()).map(fold);
    let last = parts.next().unwrap_or_default();
    (parts.next(), last)
}

fn syntax_error(message: &str) -> PgError {
    PgError::new("42601", message)
}
