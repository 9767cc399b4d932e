//! The filter for queries in TDengine's dialect.

use query::ast::{
    At, BinaryOp, Expr, JoinKind, Query, Rewriter, Select, SelectItem, SetExpr, TableRef, Window, any, walk,
};
use query::function::is_non_scalar;
use query::plan::shifts_rows;

use super::{ColumnName, Conditions, Filter, Shape, Source, TIME_ALIASES, outer_joined};
use crate::pages::dashboards::tables::{TBNAME, Table};

pub(super) fn apply(filter: Filter<'_>, query: &mut Query, shape: &mut Shape) {
    shape.is_ordered = !query.order_by.is_empty();
    let mut walker = Walker { filter, shape };
    if let SetExpr::Select(select) = &mut query.body {
        walker.outermost(select);
    }
    walker.set(&mut query.body);
    query.rewrite(&mut Subqueries(walker));
}

/// Filters the subqueries in expressions that read one table.
struct Subqueries<'a, 's>(Walker<'a, 's>);

impl Rewriter for Subqueries<'_, '_> {
    fn expr(&mut self, expr: &mut Expr) {
        let Expr::Subquery { query, .. } = expr else { return };
        let SetExpr::Select(select) = &mut query.body else { return };
        let from = select.from.as_ref().filter(|_| select.interp.is_none());
        let Some(source) = from.and_then(|from| self.0.source(from)) else { return };
        let mut own = Conditions::default();
        add_conditions(&mut own, select, self.0.filter.tables);
        let filter = self.0.filter.for_subquery(&source, &restricted_columns(select), &own, self.0.shape);
        let mut shape = Shape::default();
        Walker { filter, shape: &mut shape }.select(select);
        self.0.shape.add_subquery(shape);
    }

    fn select(&mut self, _: &mut Select) {}
}

struct Walker<'a, 's> {
    filter: Filter<'a>,
    shape: &'s mut Shape,
}

impl<'a> Walker<'a, '_> {
    fn set(&mut self, set: &mut SetExpr) {
        match set {
            SetExpr::Select(select) => self.select(select),
            SetExpr::Union { left, right, .. } => {
                self.set(left);
                self.set(right);
            }
            SetExpr::Nested(query) => self.set(&mut query.body),
            SetExpr::Standard(_) => {}
        }
    }

    fn select(&mut self, select: &mut Select) {
        self.shape.has_fill |= select.fill.is_some();
        self.shape.has_windows |= select.window.is_some();
        add_conditions(&mut self.shape.own, select, self.filter.tables);
        let Some(from) = &mut select.from else { return };
        self.shape.has_from = true;
        let is_join = matches!(from, TableRef::Join { .. });
        self.shape.has_join |= is_join;
        let sources = self.sources(from);
        let column_of = |source: &Source<'_>, name: &str| Expr::Column {
            qualifier: is_join.then(|| source.name.clone()),
            name: name.to_owned(),
            quoted: !source.table.is_pseudo(name),
            at: At::default(),
        };
        let (joined, restricted) = (is_join.then(|| used_columns(select)), restricted_columns(select));
        let timed = self.filter.timed(&sources, joined.as_deref(), &restricted);
        self.shape.timed_selects += usize::from(!timed.is_empty());
        for source in timed {
            let Some((period, time)) = self.filter.period.zip(source.table.time()) else { continue };
            let [first, end] = period.bounds().map(Expr::TypedTimestamp);
            match select.interp.as_mut().and_then(|interp| interp.range.as_mut()) {
                // INTERP also needs the rows around its range.
                Some(range @ (_, Some(_))) => {
                    *range = (first, Some(end));
                    self.shape.add_replaced_bound();
                }
                Some(_) => continue,
                None if select.tags_only => continue,
                None => {
                    select.filter = select.filter.take().and_then(|own| self.without_bounds(own, source));
                    let (after, before) = match closes_right(select) {
                        true => (BinaryOp::Gt, BinaryOp::LtEq),
                        false => (BinaryOp::GtEq, BinaryOp::Lt),
                    };
                    require(select, source, binary(column_of(source, time), after, first));
                    require(select, source, binary(column_of(source, time), before, end));
                }
            }
            self.shape.range.limited.push(source.index);
        }
        let Some((name, text)) = self.filter.tag else { return };
        for source in sources.iter().flatten() {
            let Some(tag) = source.tag(name, &restricted) else { continue };
            let value = Expr::Literal(tag.value(text));
            require(select, source, binary(column_of(source, name), BinaryOp::Eq, value));
            self.shape.tag.limited.push(source.index);
        }
    }

    /// Filters the subqueries of `from`, and returns its items that a condition can limit.
    fn sources(&mut self, from: &mut TableRef) -> Vec<Option<Source<'a>>> {
        use JoinKind as Kind;
        match from {
            TableRef::Table { .. } => vec![self.source(from)],
            TableRef::Subquery { query, .. } => {
                self.set(&mut query.body);
                vec![None]
            }
            TableRef::Join { left, right, kind, .. } => {
                let (left, right) = (self.sources(left), self.sources(right));
                match kind {
                    Kind::Inner => left.into_iter().chain(right).collect(),
                    Kind::LeftOuter => outer_joined(left, right, 0),
                    Kind::RightOuter => outer_joined(right, left, 0),
                    Kind::LeftSemi | Kind::LeftAnti | Kind::LeftAsof | Kind::LeftWindow => left,
                    Kind::RightSemi | Kind::RightAnti | Kind::RightAsof | Kind::RightWindow => right,
                    Kind::FullOuter => Vec::new(),
                }
            }
        }
    }

    fn source(&self, from: &TableRef) -> Option<Source<'a>> {
        let TableRef::Table { name, alias } = from else { return None };
        let (index, table) = self.filter.tables.iter().enumerate().find(|(_, table)| table.name == *name)?;
        let name = alias.clone().unwrap_or_else(|| name.name.clone());
        Some(Source { index, table, name, outer_join: None })
    }

    /// Removes the conjuncts that are sliding bounds on the time of `source`.
    fn without_bounds(&mut self, condition: Expr, source: &Source<'_>) -> Option<Expr> {
        match condition {
            Expr::Binary { left, op: BinaryOp::And, right } => {
                match (self.without_bounds(*left, source), self.without_bounds(*right, source)) {
                    (Some(left), Some(right)) => Some(binary(left, BinaryOp::And, right)),
                    (left, right) => left.or(right),
                }
            }
            bound if !self.shape.keeps_bounds && source.has_sliding_bound(&bound) => {
                self.shape.add_replaced_bound();
                None
            }
            other => Some(other),
        }
    }

    /// Finds the keys of the series, and selects those that are missing.
    fn outermost(&mut self, select: &mut Select) {
        let table = select.from.as_ref().and_then(|from| self.source(from)).map(|source| source.table);
        let has_wildcard = select.items.iter().any(|item| !matches!(item, SelectItem::Expr { .. }));
        self.shape.has_wildcard = has_wildcard && table.is_some();
        if self.filter.adds_keys && !select.distinct {
            if table.is_some_and(|table| mixes_children(select, table, has_wildcard)) {
                add_column(select, pseudo(TBNAME));
                self.shape.adds_tbname = true;
            } else if !has_wildcard {
                add_keys(select);
            }
        }
        let keys = Vec::from_iter(select.partition_by.iter().map(|key| &key.expr).chain(&select.group_by));
        let mut computed = Vec::new();
        for (item, position) in select.items.iter().zip(1..) {
            let SelectItem::Expr { expr, alias, text } = item else { continue };
            let column = column_name(expr);
            let name = alias.as_deref().or(column).unwrap_or(text.as_str());
            let is_item = |key: &&Expr| {
                *key == expr
                    || column_name(key) == Some(name)
                    || **key == Expr::Literal(model::Value::Int(position))
            };
            let is_alias = select.partition_by.iter().any(|key| key.alias.as_deref() == Some(name));
            let is_tag = self.shape.keys.iter().any(|tag| Some(tag.as_str()) == column);
            if is_tag || is_alias || keys.iter().any(is_item) {
                self.shape.keys.push(name.to_owned());
            } else if !has_wildcard {
                computed.push(name);
            }
        }
        // A value may have the name of a tag, as in `SUM(capacity) AS capacity`.
        self.shape.keys.retain(|key| !computed.contains(&key.as_str()));
    }
}

/// Whether the row at the end of the range counts instead of that at its start, and the planner does not see to that.
fn closes_right(select: &Select) -> bool {
    select.window.as_ref().is_some_and(Window::closes_right) && !shifts_rows(select, &[])
}

fn add_keys(select: &mut Select) {
    // A window query without an aggregate is refused, and its error would name an added key.
    let is_column = |item: &SelectItem| matches!(item, SelectItem::Expr { expr: Expr::Column { .. }, .. });
    if select.window.is_some() && select.items.iter().all(is_column) {
        return;
    }
    let unnamed = select.partition_by.iter().filter(|key| key.alias.is_none()).map(|key| &key.expr);
    for key in Vec::from_iter(unnamed.chain(&select.group_by).cloned()) {
        add_column(select, key);
    }
    if select.window.is_some() && !selects(select, "_wend") {
        add_column(select, pseudo("_wstart"));
    }
}

/// Selects `expr`, if it is a column that is not selected yet.
fn add_column(select: &mut Select, expr: Expr) {
    if let Some(text) = column_name(&expr).filter(|name| !selects(select, name)).map(str::to_owned) {
        select.items.push(SelectItem::Expr { expr, alias: None, text });
    }
}

fn pseudo(name: &str) -> Expr {
    Expr::Column { qualifier: None, name: name.into(), quoted: false, at: At::default() }
}

/// Whether `select` returns plain rows of child tables, without their names.
fn mixes_children(select: &Select, table: &Table, has_wildcard: bool) -> bool {
    let combines_rows = |expr: &Expr| match expr {
        Expr::Function { name, .. } => is_non_scalar(name),
        other => matches!(other, Expr::Over { .. }),
    };
    let has_time = table.time().into_iter().chain(TIME_ALIASES).any(|time| selects(select, time));
    table.has_tbname()
        && select.group_by.is_empty()
        && select.window.is_none()
        && (has_wildcard || has_time)
        && !selects(select, TBNAME)
        && !select.expressions().into_iter().any(|expr| any(expr, combines_rows))
}

fn selects(select: &Select, name: &str) -> bool {
    select.items.iter().any(|item| {
        matches!(item, SelectItem::Expr { expr, alias, .. }
            if column_name(expr) == Some(name) || alias.as_deref() == Some(name))
    })
}

fn column_name(expr: &Expr) -> Option<&str> {
    if let Expr::Column { name, .. } = expr { Some(name) } else { None }
}

fn used_columns(select: &Select) -> Vec<ColumnName> {
    columns_of(select.expressions(), |_| false)
}

/// The columns in WHERE and ON, except in equalities such as `a.ts = b.ts`.
fn restricted_columns(select: &Select) -> Vec<ColumnName> {
    let on = if let Some(TableRef::Join { on, .. }) = &select.from { on.as_ref() } else { None };
    columns_of(select.filter.iter().chain(on).collect(), |part| {
        matches!(part, Expr::Binary { left, op: BinaryOp::Eq, right }
            if column_name(left).is_some_and(|name| column_name(right) == Some(name)))
    })
}

fn columns_of(exprs: Vec<&Expr>, is_skipped: fn(&Expr) -> bool) -> Vec<ColumnName> {
    let mut found = Vec::new();
    for expr in exprs {
        walk(expr, &mut |part| {
            if let Expr::Column { qualifier, name, .. } = part {
                found.push((qualifier.clone(), name.clone()));
            }
            !is_skipped(part)
        });
    }
    found
}

/// The ON of an outer join is left out, because it removes no row of the other side.
fn add_conditions(own: &mut Conditions, select: &Select, tables: &[Table]) {
    let range =
        select.interp.as_ref().and_then(|interp| interp.range.as_ref()).map(|(first, end)| Expr::Between {
            expr: Box::new(pseudo("_irowts")),
            negated: false,
            low: Box::new(first.clone()),
            high: Box::new(end.as_ref().unwrap_or(first).clone()),
        });
    let mut filters = Vec::from_iter(select.filter.iter().chain(&select.having).chain(&range));
    let mut joins = Vec::from_iter(&select.from);
    while let Some(join) = joins.pop() {
        let TableRef::Join { left, right, kind, on, .. } = join else { continue };
        joins.extend([&**left, &**right]);
        if matches!(kind, JoinKind::Inner | JoinKind::LeftSemi | JoinKind::RightSemi) {
            filters.extend(on);
        }
    }
    let items = select.items.iter().filter_map(|item| match item {
        SelectItem::Expr { expr, .. } => Some(expr),
        SelectItem::Wildcard | SelectItem::QualifiedWildcard(_) => None,
    });
    own.add_select(tables, &filters, &Vec::from_iter(items));
}

/// The dialect does not nest outer joins, so an optional side belongs to the outermost join.
fn require(select: &mut Select, source: &Source<'_>, condition: Expr) {
    let clause = match &mut select.from {
        Some(TableRef::Join { on, .. }) if source.outer_join.is_some() => on,
        _ => &mut select.filter,
    };
    *clause = Some(match clause.take() {
        Some(own) => binary(own, BinaryOp::And, condition),
        None => condition,
    });
}

fn binary(left: Expr, op: BinaryOp, right: Expr) -> Expr {
    Expr::Binary { left: Box::new(left), op, right: Box::new(right) }
}
