//! The filter for queries in standard SQL.

use std::ops::ControlFlow;

use model::Error;
use query::ast::{ObjectName, StandardQuery, span_place};
use sql::visitor::{NodeMut, VisitorMut, visit_mut};
use sqlparser::ast::{
    BinaryOperator as Op, CastKind, DataType, Expr, GroupByExpr, Ident, JoinOperator, Query, Select,
    SelectItem, SetExpr, TableFactor, TableWithJoins, TimezoneInfo, Value,
};

use super::{Filter, Shape, Source};
use crate::pages::dashboards::tables::{TBNAME, Table};

pub(super) fn apply(filter: Filter<'_>, query: &mut StandardQuery, shape: &mut Shape) {
    shape.is_ordered = query.query.order_by.is_some();
    shape.has_fill = query.text.to_ascii_lowercase().contains("time_bucket_gapfill");
    let mut walker = Walker { filter, written: &query.tables, shape };
    if let SetExpr::Select(select) = &mut *query.query.body {
        walker.outermost(select);
    }
    walker.query(&mut query.query);
}

struct Walker<'a, 's> {
    filter: Filter<'a>,
    /// The names that are tables and not WITH queries, each with its place.
    written: &'s [ObjectName],
    shape: &'s mut Shape,
}

impl<'a> Walker<'a, '_> {
    fn query(&mut self, query: &mut Query) {
        for cte in query.with.iter_mut().flat_map(|with| &mut with.cte_tables) {
            self.query(&mut cte.query);
        }
        let mut sets = vec![&mut *query.body];
        while let Some(set) = sets.pop() {
            match set {
                SetExpr::Select(select) => self.select(select),
                SetExpr::Query(query) => self.query(query),
                SetExpr::SetOperation { left, right, .. } => sets.extend([&mut **right, &mut **left]),
                _ => {}
            }
        }
    }

    fn select(&mut self, select: &mut Select) {
        let is_join = sole_factor(select).is_none();
        let sources = Vec::from_iter(select.from.iter_mut().flat_map(|from| self.joined(from)));
        let column_of = |source: &Source<'_>, name: &str| match is_join {
            true => Expr::CompoundIdentifier(vec![quoted(&source.name), quoted(name)]),
            false => Expr::Identifier(quoted(name)),
        };
        let qualified = is_join.then(|| Uses::of(NodeMut::Select(select)).qualified);
        let timed = self.filter.timed(&sources, qualified.as_deref());
        self.shape.timed_selects += usize::from(!timed.is_empty());
        for source in timed {
            let Some((period, time)) = self.filter.period.zip(source.table.time()) else { continue };
            let [first, end] = period.bounds().map(timestamp);
            select.selection = select.selection.take().and_then(|own| self.without_bounds(own, source));
            require(select, binary(column_of(source, time), Op::GtEq, first));
            require(select, binary(column_of(source, time), Op::Lt, end));
            self.shape.timed_table.get_or_insert(source.index);
        }
        let Some((name, text)) = self.filter.tag else { return };
        for source in sources.iter().flatten() {
            let Some(tag) = source.table.selectable_tag(name) else { continue };
            require(select, binary(column_of(source, name), Op::Eq, literal(tag.value(text))));
            self.shape.follows_tag = true;
        }
    }

    /// Filters the subqueries of `from`, and returns its items that are never padded with NULL.
    fn joined(&mut self, from: &mut TableWithJoins) -> Vec<Option<Source<'a>>> {
        let mut sources = self.factor(&mut from.relation);
        for join in &mut from.joins {
            let right = self.factor(&mut join.relation);
            match join.join_operator {
                JoinOperator::Join(_) | JoinOperator::Inner(_) | JoinOperator::CrossJoin(_) => {
                    sources.extend(right)
                }
                JoinOperator::Right(_) | JoinOperator::RightOuter(_) => sources = right,
                JoinOperator::FullOuter(_) => sources = vec![None],
                _ => {}
            }
        }
        sources
    }

    fn factor(&mut self, factor: &mut TableFactor) -> Vec<Option<Source<'a>>> {
        match factor {
            TableFactor::Derived { subquery, .. } => {
                self.query(subquery);
                vec![None]
            }
            TableFactor::NestedJoin { table_with_joins, alias } => {
                let sources = self.joined(table_with_joins);
                // An alias hides the names of the tables.
                if alias.is_some() { vec![None] } else { sources }
            }
            other => vec![self.source(other)],
        }
    }

    fn source(&self, factor: &TableFactor) -> Option<Source<'a>> {
        let TableFactor::Table { name, alias, args: None, .. } = factor else { return None };
        if alias.as_ref().is_some_and(|alias| !alias.columns.is_empty()) {
            return None;
        }
        let place = span_place(name.0.first()?.as_ident()?.span)?;
        let written = self.written.iter().find(|written| written.at.0 == Some(place))?;
        let (index, table) =
            self.filter.tables.iter().enumerate().find(|(_, table)| table.name == *written)?;
        let name = alias.as_ref().map_or_else(|| written.name.clone(), |alias| folded(&alias.name));
        Some(Source { index, table, name })
    }

    /// Removes the conjuncts that compare the time of `source` with constants.
    fn without_bounds(&mut self, mut condition: Expr, source: &Source<'_>) -> Option<Expr> {
        if is_bound(&mut condition, source) {
            self.shape.replaces_bounds = true;
            return None;
        }
        match condition {
            Expr::Nested(inner) => self.without_bounds(*inner, source).map(Box::new).map(Expr::Nested),
            Expr::BinaryOp { left, op: Op::And, right } => {
                match (self.without_bounds(*left, source), self.without_bounds(*right, source)) {
                    (Some(left), Some(right)) => Some(binary(left, Op::And, right)),
                    (left, right) => left.or(right),
                }
            }
            other => Some(other),
        }
    }

    /// Finds the keys of the series, and selects those that are missing.
    fn outermost(&mut self, select: &mut Select) {
        let table = sole_factor(select).and_then(|factor| self.source(factor)).map(|source| source.table);
        let has_wildcard = select.projection.iter().any(|item| named(item).is_none());
        self.shape.has_wildcard = has_wildcard && table.is_some();
        let keys = match &select.group_by {
            GroupByExpr::Expressions(keys, _) => keys.clone(),
            GroupByExpr::All(_) => return,
        };
        if self.filter.adds_keys && select.distinct.is_none() {
            self.shape.adds_tbname =
                keys.is_empty() && table.is_some_and(|table| mixes_children(select, table, has_wildcard));
            let mut wanted = if has_wildcard { Vec::new() } else { keys.clone() };
            wanted.extend(self.shape.adds_tbname.then(|| Expr::Identifier(quoted(TBNAME))));
            wanted.retain(|key| column_name(key).is_some_and(|name| !selects(select, &name)));
            select.projection.extend(wanted.into_iter().map(SelectItem::UnnamedExpr));
        }
        for (item, position) in select.projection.iter().zip(1..) {
            let Some((expr, Some(name))) = named(item) else { continue };
            let ordinal = literal(model::Value::Int(position));
            let is_item =
                |key: &Expr| key == expr || *key == ordinal || column_name(key).as_ref() == Some(&name);
            let is_tag = column_name(expr).is_some_and(|column| self.shape.keys.contains(&column));
            if is_tag || keys.iter().any(is_item) {
                self.shape.keys.push(name);
            }
        }
    }
}

/// What a part of the tree refers to.
#[derive(Default)]
struct Uses {
    /// The table and the name of each column that has both.
    qualified: Vec<(String, String)>,
    reads_rows: bool,
    has_window: bool,
}

impl Uses {
    fn of(node: NodeMut<'_>) -> Self {
        let mut uses = Self::default();
        // The hooks never fail.
        let _ = visit_mut(node, &mut uses);
        uses
    }
}

impl VisitorMut for Uses {
    fn pre_visit_query(&mut self, _: &mut Query) -> ControlFlow<Error> {
        self.reads_rows = true;
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        self.has_window |= matches!(expr, Expr::Function(function) if function.over.is_some());
        if let Some((table, name)) = column(expr) {
            self.reads_rows = true;
            self.qualified.extend(table.map(|table| (table, name)));
        }
        ControlFlow::Continue(())
    }
}

/// Whether `select` returns plain rows of child tables, without their names.
fn mixes_children(select: &mut Select, table: &Table, has_wildcard: bool) -> bool {
    let mut columns = select.projection.iter().filter_map(named).filter_map(|(expr, _)| column_name(expr));
    table.has_tbname()
        && (has_wildcard || columns.any(|name| table.time() == Some(name.as_str())))
        && !selects(select, TBNAME)
        && !Uses::of(NodeMut::Select(select)).has_window
}

fn is_bound(condition: &mut Expr, source: &Source<'_>) -> bool {
    let is_time =
        |expr: &Expr| column(expr).is_some_and(|(table, name)| source.is_time(table.as_deref(), &name));
    let is_constant = |expr: &mut Expr| !Uses::of(NodeMut::Expr(expr)).reads_rows;
    match condition {
        Expr::BinaryOp { left, op: Op::Lt | Op::LtEq | Op::Gt | Op::GtEq, right } => {
            (is_time(left) && is_constant(right)) || (is_time(right) && is_constant(left))
        }
        Expr::Between { expr, negated: false, low, high } => {
            is_time(expr) && is_constant(low) && is_constant(high)
        }
        _ => false,
    }
}

fn sole_factor(select: &Select) -> Option<&TableFactor> {
    let [TableWithJoins { relation, joins }] = select.from.as_slice() else { return None };
    (joins.is_empty() && !matches!(relation, TableFactor::NestedJoin { .. })).then_some(relation)
}

fn selects(select: &Select, name: &str) -> bool {
    let mut items = select.projection.iter().filter_map(named);
    items.any(|(expr, own)| own.as_deref() == Some(name) || column_name(expr).as_deref() == Some(name))
}

/// An item's expression, with its alias or column name. `None` for `*`.
fn named(item: &SelectItem) -> Option<(&Expr, Option<String>)> {
    match item {
        SelectItem::UnnamedExpr(expr) => Some((expr, column_name(expr))),
        SelectItem::ExprWithAlias { expr, alias } => Some((expr, Some(folded(alias)))),
        _ => None,
    }
}

/// The table and the name of a column.
fn column(expr: &Expr) -> Option<(Option<String>, String)> {
    match expr {
        Expr::Identifier(name) => Some((None, folded(name))),
        Expr::CompoundIdentifier(parts) => {
            parts.split_last().map(|(name, rest)| (rest.last().map(folded), folded(name)))
        }
        _ => None,
    }
}

fn column_name(expr: &Expr) -> Option<String> {
    column(expr).map(|(_, name)| name)
}

fn folded(name: &Ident) -> String {
    if name.quote_style.is_some() { name.value.clone() } else { name.value.to_ascii_lowercase() }
}

fn quoted(name: &str) -> Ident {
    Ident::with_quote('"', name)
}

fn literal(value: model::Value) -> Expr {
    let value = match value {
        model::Value::Text(text) => Value::SingleQuotedString(text),
        model::Value::Bool(value) => Value::Boolean(value),
        model::Value::Int(_) | model::Value::UInt(_) => Value::Number(value.to_string(), false),
        _ => Value::Null,
    };
    Expr::Value(value.with_empty_span())
}

fn timestamp(text: String) -> Expr {
    Expr::Cast {
        kind: CastKind::Cast,
        expr: Box::new(literal(model::Value::Text(text))),
        data_type: DataType::Timestamp(None, TimezoneInfo::WithTimeZone),
        array: false,
        format: None,
    }
}

fn require(select: &mut Select, condition: Expr) {
    select.selection = Some(match select.selection.take() {
        Some(own @ Expr::BinaryOp { op: Op::Or, .. }) => {
            binary(Expr::Nested(Box::new(own)), Op::And, condition)
        }
        Some(own) => binary(own, Op::And, condition),
        None => condition,
    });
}

fn binary(left: Expr, op: Op, right: Expr) -> Expr {
    Expr::BinaryOp { left: Box::new(left), op, right: Box::new(right) }
}
