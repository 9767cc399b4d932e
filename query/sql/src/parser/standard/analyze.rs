//! One pass over a query that collects its tables, counts its [`Usage`] and applies the [`refusals`].
//!
//! Authorization depends on the tables, so the pass uses sqlparser's derived visitor, which enters every field.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use model::{Code, Error, Place, Result};
use sqlparser::ast::{
    self as sql, BinaryOperator, Expr, Ident, Query, Select, SetExpr, TableFactor, TableWithJoins,
};

use super::refusals;
use super::rewrite::flow;
use super::usage::Usage;
use crate::ast::{At, ObjectName, span_place};
use crate::parser::{NameKind, check_name};
use crate::visitor::{Node, Visitor, for_each_expr, visit};

/// The first part of `tidemark.db.table`.
const CATALOG: &str = "tidemark";

/// The stored tables and views that `query` reads.
pub(super) fn tables(query: &Query) -> Result<Vec<ObjectName>> {
    let mut analyzer = Analyzer::default();
    visit(Node::Query(query), &mut analyzer).map_err(|error| error.or_at(analyzer.place))?;
    Ok(analyzer.tables)
}

#[derive(Default)]
struct Analyzer {
    tables: Vec<ObjectName>,
    /// The queries around the current node, outermost first.
    scopes: Vec<Scope>,
    /// For each expression around the current node, the size of its scope when it began.
    sizes_before: Vec<usize>,
    /// The last SELECT, table or window function, as the place of an error.
    place: Option<Place>,
}

/// A query that is being visited.
#[derive(Default)]
struct Scope {
    /// The index of each of its CTEs by name.
    cte_names: BTreeMap<String, usize>,
    /// The CTEs that are visited. They come first, in order.
    ctes: Vec<Cte>,
    is_recursive: bool,
    /// The size of the largest named window of the current SELECT.
    window_size: usize,
    usage: Usage,
}

struct Cte {
    usage: Usage,
    is_used: bool,
}

impl Visitor for Analyzer {
    fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<Error> {
        flow(self.enter_query(query))
    }

    fn post_visit_query(&mut self, _: &Query) -> ControlFlow<Error> {
        flow(self.leave_query())
    }

    fn pre_visit_select(&mut self, select: &Select) -> ControlFlow<Error> {
        self.place = span_place(select.select_token.0.span);
        flow(refusals::check_select(select))?;
        if let Some(scope) = self.scopes.last_mut() {
            scope.window_size = select.named_window.iter().map(size).sum();
        }
        let tables: usize = select.from.iter().map(|table| table.joins.len() + 1).sum();
        flow(self.add(Usage { joins: tables.saturating_sub(1), ..Usage::default() }))
    }

    fn pre_visit_table_factor(&mut self, table: &TableFactor) -> ControlFlow<Error> {
        flow(refusals::check_table(table))?;
        flow(match table {
            TableFactor::Table { name, args: None, .. } => self.read(name),
            TableFactor::NestedJoin { table_with_joins, .. } => {
                let TableWithJoins { joins, .. } = &**table_with_joins;
                self.add(Usage { joins: joins.len(), ..Usage::default() })
            }
            _ => Ok(()),
        })
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<Error> {
        flow(refusals::check_expr(expr))?;
        self.sizes_before.push(self.size());
        let mut usage = Usage { expressions: 1, ..Usage::default() };
        match expr {
            Expr::BinaryOp { op: BinaryOperator::And | BinaryOperator::Or, .. } => usage.connectives = 1,
            Expr::Function(function) if function.over.is_some() => {
                let name = function.name.0.first().and_then(|part| part.as_ident());
                self.place = name.and_then(|name| span_place(name.span));
                let copies = self.scopes.last().map_or(0, |scope| scope.window_size);
                usage = Usage { windows: 1, expressions: 1 + copies, copies, ..usage };
            }
            _ => usage.subqueries = usize::from(refusals::is_subquery(expr)),
        }
        flow(self.add(usage))
    }

    fn post_visit_expr(&mut self, expr: &Expr) -> ControlFlow<Error> {
        let size = self.size().saturating_sub(self.sizes_before.pop().unwrap_or_default());
        // Names and literals are repeated too, but only nesting multiplies.
        let copies = repeated_operands(expr).map_or(0, |operands| size.saturating_sub(1 + operands));
        if copies == 0 {
            return ControlFlow::Continue(());
        }
        flow(self.add(Usage { expressions: copies, copies, ..Usage::default() }))
    }
}

impl Analyzer {
    fn add(&mut self, usage: Usage) -> Result<()> {
        self.scopes.last_mut().map_or(Ok(()), |scope| scope.usage.add(usage))
    }

    fn size(&self) -> usize {
        self.scopes.last().map_or(0, |scope| scope.usage.expressions)
    }

    fn enter_query(&mut self, query: &Query) -> Result<()> {
        refusals::check_query(query)?;
        let mut scope = Scope::default();
        if let Some(with) = &query.with {
            scope.is_recursive = with.recursive;
            for (index, cte) in with.cte_tables.iter().enumerate() {
                let name = &cte.alias.name;
                if scope.cte_names.insert(fold(name), index).is_some() {
                    return Err(Error::text(Code::Syntax, format!("CTE {name} is defined twice"))
                        .or_at(span_place(name.span))
                        .hint("give each CTE of a WITH clause its own name"));
                }
            }
        }
        let mut operands = vec![&*query.body];
        while let Some(operand) = operands.pop() {
            refusals::check_operand(operand)?;
            if let SetExpr::SetOperation { left, right, .. } = operand {
                scope.usage.set_operators += 1;
                operands.extend([&**left, &**right]);
            }
        }
        self.scopes.push(scope);
        Ok(())
    }

    fn leave_query(&mut self) -> Result<()> {
        let Some(Scope { mut usage, ctes, .. }) = self.scopes.pop() else { return Ok(()) };
        // A CTE that nothing reads is planned too.
        ctes.iter().filter(|cte| !cte.is_used).try_for_each(|cte| usage.add(cte.usage))?;
        usage.add(Usage { levels: usage.levels + 1, queries: 1, ..Usage::default() })?;
        match self.scopes.last_mut() {
            Some(outer) if outer.ctes.len() < outer.cte_names.len() => {
                outer.ctes.push(Cte { usage, is_used: false });
                Ok(())
            }
            _ => self.add(usage),
        }
    }

    /// Records a name in FROM.
    fn read(&mut self, name: &sql::ObjectName) -> Result<()> {
        let table = table_name(name)?;
        self.place = table.at.0;
        if table.database.is_none()
            && let Some(usage) = self.read_cte(&table.name)?
        {
            return self.add(usage);
        }
        table.database.iter().try_for_each(|database| check_name(database, NameKind::Database))?;
        check_name(&table.name, NameKind::Table)?;
        self.tables.push(table);
        Ok(())
    }

    /// The usage of the innermost visible CTE with this name, if there is one.
    fn read_cte(&mut self, name: &str) -> Result<Option<Usage>> {
        for scope in self.scopes.iter_mut().rev() {
            let Some(&index) = scope.cte_names.get(name) else { continue };
            if let Some(cte) = scope.ctes.get_mut(index) {
                let is_copy = std::mem::replace(&mut cte.is_used, true);
                let copies = if is_copy { cte.usage.expressions } else { cte.usage.copies };
                return Ok(Some(Usage { copies, ..cte.usage }));
            }
            // Without RECURSIVE, a CTE sees neither itself nor those after it.
            if scope.is_recursive && index == scope.ctes.len() {
                return Ok(Some(Usage::default()));
            }
            if scope.is_recursive {
                return Err(Error::not_supported(format_args!("reading CTE {name} before its definition"))
                    .hint("put each CTE before those that read it"));
            }
        }
        Ok(None)
    }
}

/// If the optimizer may use the operands of `expr` twice, how many it usually has.
fn repeated_operands(expr: &Expr) -> Option<usize> {
    match expr {
        Expr::Between { .. } => Some(3),
        Expr::Function(function) => {
            let name = function.name.0.last().and_then(|part| part.as_ident()).map(fold);
            matches!(name.as_deref(), Some("coalesce" | "ifnull" | "nvl")).then_some(2)
        }
        _ => None,
    }
}

/// The number of expressions in `window`.
fn size(window: &sql::NamedWindowDefinition) -> usize {
    let mut count = 0;
    for_each_expr(Node::Window(window), &mut |_| count += 1);
    count
}

/// A name as PostgreSQL compares it.
fn fold(name: &Ident) -> String {
    if name.quote_style.is_some() { name.value.clone() } else { name.value.to_ascii_lowercase() }
}

fn table_name(name: &sql::ObjectName) -> Result<ObjectName> {
    let parts: Vec<&Ident> = name.0.iter().filter_map(|part| part.as_ident()).collect();
    let at = At(parts.first().and_then(|first| span_place(first.span)));
    let (database, table) = match parts[..] {
        [table] => (None, table),
        [database, table] => (Some(database), table),
        [catalog, database, table] if fold(catalog) == CATALOG => (Some(database), table),
        _ => {
            return Err(Error::with(Code::InvalidIdentifier, name)
                .or_at(at.0)
                .hint("write table, database.table or tidemark.database.table"));
        }
    };
    Ok(ObjectName { database: database.map(fold), name: fold(table), at })
}
