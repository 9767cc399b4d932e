//! The filter for queries in standard SQL.

use std::ops::ControlFlow;

use model::Error;
use query::ast::{ObjectName, StandardQuery, span_place};
use sql::visitor::{NodeMut, VisitorMut, visit_mut};
use sqlparser::ast::{
    BinaryOperator as Op, CastKind, DataType, Expr, Function, GroupByExpr, Ident, JoinConstraint,
    JoinOperator, Query, Select, SelectItem, SetExpr, TableFactor, TableWithJoins, TimezoneInfo, Value,
};

use super::{ColumnName, Conditions, Filter, Shape, Source, outer_joined};
use crate::pages::dashboards::tables::{TBNAME, Table};

pub(super) fn apply(filter: Filter<'_>, query: &mut StandardQuery, shape: &mut Shape) {
    shape.is_ordered = query.query.order_by.is_some();
    let text = query.text.to_ascii_lowercase();
    shape.has_fill = text.contains("time_bucket_gapfill");
    shape.has_windows = ["time_bucket", "date_bin", "date_trunc"].into_iter().any(|name| text.contains(name));
    let mut walker = Walker { filter, written: &query.tables, shape };
    if let SetExpr::Select(select) = &mut *query.query.body {
        walker.outermost(select);
    }
    walker.query(&mut query.query);
    // The hook never fails.
    let _ = visit_mut(NodeMut::Query(&mut query.query), &mut Subqueries(walker));
}

/// Filters the subqueries in expressions that read one table.
struct Subqueries<'a, 's>(Walker<'a, 's>);

impl VisitorMut for Subqueries<'_, '_> {
    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        if let Expr::Subquery(subquery) | Expr::Exists { subquery, .. } | Expr::InSubquery { subquery, .. } =
            expr
            && let SetExpr::Select(select) = &mut *subquery.body
            && let Some(source) = sole_factor(select).and_then(|factor| self.0.source(factor))
        {
            let restricted = select.selection.as_mut().map(restricted_columns).unwrap_or_default();
            let mut own = Conditions::default();
            add_conditions(&mut own, select, self.0.filter.tables);
            let filter = self.0.filter.for_subquery(&source, &restricted, &own, self.0.shape);
            let mut shape = Shape::default();
            Walker { filter, written: self.0.written, shape: &mut shape }.select(select);
            self.0.shape.add_subquery(shape);
        }
        ControlFlow::Continue(())
    }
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
        add_conditions(&mut self.shape.own, select, self.filter.tables);
        let is_join = sole_factor(select).is_none();
        let joined = is_join.then(|| Uses::of(NodeMut::Select(select)).columns);
        self.shape.has_from |= !select.from.is_empty();
        self.shape.has_join |= is_join && !select.from.is_empty();
        let mut ons = Vec::new();
        let sources = Vec::from_iter(select.from.iter_mut().flat_map(|from| self.joined(from, &mut ons)));
        let mut clauses = Clauses { selection: &mut select.selection, ons };
        let restricted = clauses.restricted_columns();
        let column_of = |source: &Source<'_>, name: &str| match is_join {
            true => Expr::CompoundIdentifier(vec![quoted(&source.name), quoted(name)]),
            false => Expr::Identifier(quoted(name)),
        };
        let timed = self.filter.timed(&sources, joined.as_deref(), &restricted);
        self.shape.timed_selects += usize::from(!timed.is_empty());
        for source in timed {
            let Some((period, time)) = self.filter.period.zip(source.table.time()) else { continue };
            let [first, end] = period.bounds().map(timestamp);
            *clauses.selection = clauses.selection.take().and_then(|own| self.without_bounds(own, source));
            clauses.require(source, binary(column_of(source, time), Op::GtEq, first));
            clauses.require(source, binary(column_of(source, time), Op::Lt, end));
            self.shape.range.limited.push(source.index);
        }
        let Some((name, text)) = self.filter.tag else { return };
        for source in sources.iter().flatten() {
            let Some(tag) = source.tag(name, &restricted) else { continue };
            clauses.require(source, binary(column_of(source, name), Op::Eq, literal(tag.value(text))));
            self.shape.tag.limited.push(source.index);
        }
    }

    /// Filters the subqueries of `from`, and returns its items that a condition can limit. Adds the ON of each outer
    /// join to `ons`.
    fn joined<'q>(
        &mut self,
        from: &'q mut TableWithJoins,
        ons: &mut Vec<&'q mut Expr>,
    ) -> Vec<Option<Source<'a>>> {
        use JoinOperator as Kind;
        let mut sources = self.factor(&mut from.relation, ons);
        for join in &mut from.joins {
            let right = self.factor(&mut join.relation, ons);
            match &mut join.join_operator {
                Kind::Join(_) | Kind::Inner(_) | Kind::CrossJoin(_) => sources.extend(right),
                Kind::Left(JoinConstraint::On(on)) | Kind::LeftOuter(JoinConstraint::On(on)) => {
                    sources = outer_joined(sources, right, ons.len());
                    ons.push(on);
                }
                Kind::Right(JoinConstraint::On(on)) | Kind::RightOuter(JoinConstraint::On(on)) => {
                    sources = outer_joined(right, sources, ons.len());
                    ons.push(on);
                }
                Kind::Right(_) | Kind::RightOuter(_) => sources = right,
                Kind::FullOuter(_) => sources = vec![None],
                _ => {}
            }
        }
        sources
    }

    fn factor<'q>(
        &mut self,
        factor: &'q mut TableFactor,
        ons: &mut Vec<&'q mut Expr>,
    ) -> Vec<Option<Source<'a>>> {
        match factor {
            TableFactor::Derived { subquery, .. } => {
                self.query(subquery);
                vec![None]
            }
            TableFactor::NestedJoin { table_with_joins, alias } => {
                let sources = self.joined(table_with_joins, ons);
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
        Some(Source { index, table, name, outer_join: None })
    }

    /// Removes the conjuncts that are sliding bounds on the time of `source`.
    fn without_bounds(&mut self, condition: Expr, source: &Source<'_>) -> Option<Expr> {
        if !self.shape.keeps_bounds && source.has_sliding_bound(&condition) {
            self.shape.add_replaced_bound();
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
        let (keys, selects_all_keys) = match &select.group_by {
            GroupByExpr::Expressions(keys, _) => (keys.clone(), false),
            GroupByExpr::All(_) => (items_without_calls(select), true),
        };
        if self.filter.adds_keys && select.distinct.is_none() && !selects_all_keys {
            self.shape.adds_tbname =
                keys.is_empty() && table.is_some_and(|table| mixes_children(select, table, has_wildcard));
            let mut wanted = if has_wildcard { Vec::new() } else { keys.clone() };
            wanted.extend(self.shape.adds_tbname.then(|| Expr::Identifier(quoted(TBNAME))));
            wanted.retain(|key| column_name(key).is_some_and(|name| !selects(select, &name)));
            select.projection.extend(wanted.into_iter().map(SelectItem::UnnamedExpr));
        }
        let mut computed = Vec::new();
        for ((index, item), position) in select.projection.iter().enumerate().zip(1..) {
            let Some((expr, name)) = named(item) else { continue };
            let ordinal = literal(model::Value::Int(position));
            let Some(name) = name else {
                if !has_wildcard && (keys.contains(expr) || keys.contains(&ordinal)) {
                    self.shape.unnamed_keys.push(index);
                }
                continue;
            };
            let is_item =
                |key: &Expr| key == expr || *key == ordinal || column_name(key).as_ref() == Some(&name);
            let is_tag = column_name(expr).is_some_and(|column| self.shape.keys.contains(&column));
            if is_tag || keys.iter().any(is_item) {
                self.shape.keys.push(name);
            } else if !has_wildcard {
                computed.push(name);
            }
        }
        // A value may have the name of a tag, as in `sum(capacity) AS capacity`.
        self.shape.keys.retain(|key| !computed.contains(key));
    }
}

/// The items that read rows and call no function, so they are certain to be keys of `GROUP BY ALL`.
fn items_without_calls(select: &Select) -> Vec<Expr> {
    let mut items = Vec::from_iter(select.projection.iter().filter_map(named).map(|(expr, _)| expr.clone()));
    items.retain_mut(|item| {
        let uses = Uses::of(NodeMut::Expr(item));
        uses.reads_rows && !uses.has_call
    });
    items
}

/// The conditions of a SELECT that can limit its tables.
struct Clauses<'q> {
    selection: &'q mut Option<Expr>,
    /// Those of its outer joins.
    ons: Vec<&'q mut Expr>,
}

impl Clauses<'_> {
    fn restricted_columns(&mut self) -> Vec<ColumnName> {
        let ons = self.ons.iter_mut().map(|on| &mut **on);
        self.selection.iter_mut().chain(ons).flat_map(restricted_columns).collect()
    }

    fn require(&mut self, source: &Source<'_>, condition: Expr) {
        if let Some(on) = source.outer_join.and_then(|position| self.ons.get_mut(position)) {
            **on = and(Expr::clone(on), condition);
            return;
        }
        *self.selection = Some(match self.selection.take() {
            Some(own) => and(own, condition),
            None => condition,
        });
    }
}

/// The columns in `condition`, except in equalities such as `a.ts = b.ts`.
fn restricted_columns(condition: &mut Expr) -> Vec<ColumnName> {
    match condition {
        Expr::Nested(inner) => restricted_columns(inner),
        Expr::BinaryOp { left, op: Op::And, right } => {
            [restricted_columns(left), restricted_columns(right)].concat()
        }
        Expr::BinaryOp { left, op: Op::Eq, right }
            if column_name(left).is_some_and(|name| column_name(right) == Some(name)) =>
        {
            Vec::new()
        }
        other => Uses::of(NodeMut::Expr(other)).columns,
    }
}

/// What a part of the tree refers to.
#[derive(Default)]
pub(super) struct Uses {
    columns: Vec<ColumnName>,
    pub reads_rows: bool,
    has_window: bool,
    has_call: bool,
}

impl Uses {
    pub fn of(node: NodeMut<'_>) -> Self {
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
        self.has_call |= matches!(expr, Expr::Function(_));
        self.has_window |= matches!(expr, Expr::Function(function) if function.over.is_some());
        if let Some(column) = column(expr) {
            self.reads_rows = true;
            self.columns.push(column);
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

/// The ON of an outer join is left out, because it removes no row of the other side.
fn add_conditions(own: &mut Conditions, select: &Select, tables: &[Table]) {
    let mut filters = Vec::from_iter(select.selection.iter().chain(&select.having));
    let mut froms = Vec::from_iter(&select.from);
    while let Some(from) = froms.pop() {
        for factor in from.joins.iter().map(|join| &join.relation).chain([&from.relation]) {
            if let TableFactor::NestedJoin { table_with_joins, .. } = factor {
                froms.push(&**table_with_joins);
            }
        }
        filters.extend(from.joins.iter().filter_map(|join| match &join.join_operator {
            JoinOperator::Join(JoinConstraint::On(on)) | JoinOperator::Inner(JoinConstraint::On(on)) => {
                Some(on)
            }
            _ => None,
        }));
    }
    let items = select.projection.iter().filter_map(named).map(|(expr, _)| expr);
    own.add_select(tables, &filters, &Vec::from_iter(items));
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

pub(super) fn column(expr: &Expr) -> Option<ColumnName> {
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

pub(super) fn function_name(function: &Function) -> String {
    function.name.0.last().and_then(|part| part.as_ident()).map(folded).unwrap_or_default()
}

pub(super) fn folded(name: &Ident) -> String {
    if name.quote_style.is_some() { name.value.clone() } else { name.value.to_ascii_lowercase() }
}

fn quoted(name: &str) -> Ident {
    Ident::with_quote('"', name)
}

pub(super) fn literal(value: model::Value) -> Expr {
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

fn and(own: Expr, condition: Expr) -> Expr {
    match own {
        Expr::BinaryOp { op: Op::Or, .. } => binary(Expr::Nested(Box::new(own)), Op::And, condition),
        _ => binary(own, Op::And, condition),
    }
}

fn binary(left: Expr, op: Op, right: Expr) -> Expr {
    Expr::BinaryOp { left: Box::new(left), op, right: Box::new(right) }
}
