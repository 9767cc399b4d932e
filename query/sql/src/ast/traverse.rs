//! The expressions and tables of a query, in all of its clauses.

use std::collections::BTreeSet;

use super::{Expr, Fill, ObjectName, Query, Select, SelectItem, SetExpr, TableRef, Window, walk};

/// The tables that a query and all of its subqueries read, each once. Those of FROM come first.
#[must_use]
pub fn relations_named(query: &Query) -> Vec<ObjectName> {
    let mut seen = BTreeSet::new();
    query.tables().into_iter().filter(|name| seen.insert((&name.database, &name.name))).cloned().collect()
}

impl Select {
    /// The outermost expressions of all clauses, including ON. Nested queries are not entered.
    pub fn expressions(&self) -> Vec<&Expr> {
        // No `..`: authorization depends on finding the subqueries of every clause.
        let Self {
            distinct: _,
            tags_only: _,
            items,
            from,
            filter,
            partition_by,
            window,
            interp,
            fill,
            fill_defaults,
            surround,
            group_by,
            having,
            keeps_times: _,
        } = self;
        let mut found = Vec::new();
        found.extend(items.iter().filter_map(|item| match item {
            SelectItem::Expr { expr, .. } => Some(expr),
            SelectItem::Wildcard | SelectItem::QualifiedWildcard(_) => None,
        }));
        let mut tables: Vec<&TableRef> = from.iter().collect();
        while let Some(table) = tables.pop() {
            if let TableRef::Join { left, right, on, .. } = table {
                found.extend(on);
                tables.extend([&**left, &**right]);
            }
        }
        found.extend(filter.iter().chain(partition_by.iter().map(|key| &key.expr)));
        match window {
            None | Some(Window::Interval { .. } | Window::External { .. }) => {}
            Some(Window::Session { column, .. }) => found.push(column),
            Some(Window::State { expr, zeroth, .. }) => found.extend([expr].into_iter().chain(zeroth)),
            Some(Window::Event { start, end, .. }) => found.extend([start, end]),
            Some(Window::Count { columns, .. }) => found.extend(columns),
        }
        if let Some((start, end)) = interp.as_ref().and_then(|interp| interp.range.as_ref()) {
            found.extend([start].into_iter().chain(end));
        }
        if let Some(Fill::Value { values, .. }) = fill {
            found.extend(values);
        }
        found.extend(fill_defaults.iter().chain(surround.iter().flat_map(|surround| &surround.values)));
        found.extend(group_by.iter().chain(having));
        found
    }
}

impl Query {
    /// Whether it has, at any depth, a subquery in an expression or in EXTERNAL_WINDOW. False for standard SQL.
    #[must_use]
    pub fn has_subquery_outside_from(&self) -> bool {
        Sources::of(self).has_subquery_outside_from
    }

    /// The tables of the query and of all its subqueries, with repetitions. Those of FROM come first.
    #[must_use]
    pub fn tables(&self) -> Vec<&ObjectName> {
        Sources::of(self).tables
    }

    /// The WHERE of the query and of all its subqueries. Empty for standard SQL.
    #[must_use]
    pub fn filters(&self) -> Vec<&Expr> {
        Sources::of(self).filters
    }
}

/// What a query reads.
#[derive(Default)]
struct Sources<'q> {
    tables: Vec<&'q ObjectName>,
    filters: Vec<&'q Expr>,
    has_subquery_outside_from: bool,
}

impl<'q> Sources<'q> {
    fn of(query: &'q Query) -> Self {
        let mut sources = Self::default();
        sources.query(query);
        sources
    }

    fn query(&mut self, query: &'q Query) {
        self.set(&query.body);
        query.order_by.iter().for_each(|by| self.expr(&by.expr));
    }

    fn set(&mut self, set: &'q SetExpr) {
        match set {
            SetExpr::Select(select) => self.select(select),
            SetExpr::Union { left, right, .. } => {
                self.set(left);
                self.set(right);
            }
            SetExpr::Nested(query) => self.query(query),
            SetExpr::Standard(query) => self.tables.extend(&query.tables),
        }
    }

    fn select(&mut self, select: &'q Select) {
        if let Some(from) = &select.from {
            self.table(from);
        }
        if let Some(Window::External { query, .. }) = &select.window {
            self.has_subquery_outside_from = true;
            self.query(query);
        }
        self.filters.extend(&select.filter);
        select.expressions().into_iter().for_each(|expr| self.expr(expr));
    }

    fn table(&mut self, table: &'q TableRef) {
        match table {
            TableRef::Table { name, .. } => self.tables.push(name),
            TableRef::Subquery { query, .. } => self.query(query),
            TableRef::Join { left, right, .. } => {
                self.table(left);
                self.table(right);
            }
        }
    }

    fn expr(&mut self, expr: &'q Expr) {
        walk(expr, &mut |part| {
            if let Expr::Subquery { query, .. } = part {
                self.has_subquery_outside_from = true;
                self.query(query);
            }
            true
        });
    }
}
