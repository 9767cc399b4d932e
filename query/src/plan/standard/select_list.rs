//! Expands `*` and gives every selected expression a unique name.
//!
//! DataFusion would include `tbname` in `*`, refuse repeated names, and name columns after its own expressions.

use std::cell::Cell;
use std::collections::HashSet;
use std::ops::ControlFlow;

use model::{Code, Error, Result};
use sql::ast::span_place;
use sql::visitor::{NodeMut, VisitorMut, visit_mut};
use sqlparser::ast::{
    Distinct, Expr, OrderByKind, Query, Select, SelectItem, SelectItemQualifiedWildcardKind, SetExpr,
    Spanned as _, Value, WildcardAdditionalOptions,
};

use super::from_columns::{
    Cte, FromColumns, Named, exposed_names, output_names, rename, replace_names, selected_names,
};
use super::names::{default_name, folded, folded_parts, numbered, quoted, shown_name, unique_name};
use super::source::Source;
use super::{grouping_sets, lateral, ordering, recursion};

/// The most columns in one select list. Repeating `*` in nested queries multiplies them.
const COLUMNS_MAX: usize = 8192;

/// Rewrites every select list of `query`.
pub(super) fn expand(query: &mut Query, sources: &[Source]) -> Result<()> {
    let mut expander = Expander { sources, frames: Vec::new(), cte_names: Vec::new() };
    visit_mut(NodeMut::Query(query), &mut expander)
}

struct Expander<'a> {
    sources: &'a [Source],
    /// The queries being visited, innermost last.
    frames: Vec<Frame>,
    /// The names of all WITH queries so far.
    cte_names: Vec<String>,
}

#[derive(Default)]
struct Frame {
    ctes: Vec<Cte>,
    /// The number of `ctes` that have been visited.
    finished: usize,
    is_recursive: bool,
    /// Whether its body is one SELECT.
    is_select: bool,
    /// The columns that USING has merged in that SELECT.
    merged: Vec<Named>,
}

impl VisitorMut for Expander<'_> {
    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<Error> {
        let ctes = query.with.iter_mut().flat_map(|with| &mut with.cte_tables).map(|cte| {
            let name = folded(&cte.alias.name);
            let is_taken = self.cte_names.contains(&name);
            let unique_name = if is_taken { numbered(&name, self.cte_names.len()) } else { name.clone() };
            cte.alias.name = quoted(&unique_name);
            let columns = cte.alias.columns.iter().map(|column| folded(&column.name)).collect();
            Cte { name, unique_name, columns, is_read: Cell::new(false) }
        });
        let ctes: Vec<Cte> = ctes.collect();
        self.cte_names.extend(ctes.iter().map(|cte| cte.name.clone()));
        self.frames.push(Frame {
            ctes,
            is_recursive: query.with.as_ref().is_some_and(|with| with.recursive),
            is_select: matches!(*query.body, SetExpr::Select(_)),
            ..Frame::default()
        });
        ControlFlow::Continue(())
    }

    fn post_visit_select(&mut self, select: &mut Select) -> ControlFlow<Error> {
        self.select(select).map_or_else(ControlFlow::Break, ControlFlow::Continue)
    }

    fn post_visit_query(&mut self, query: &mut Query) -> ControlFlow<Error> {
        let frame = self.frames.pop().unwrap_or_default();
        for cte in query.with.iter_mut().flat_map(|with| &mut with.cte_tables) {
            rename(&mut cte.alias, &mut output_names(&cte.query.body));
        }
        let names = output_names(&query.body);
        if let Some(OrderByKind::Expressions(keys)) = query.order_by.as_mut().map(|order| &mut order.kind) {
            for key in keys {
                match selected_position(&key.expr, &names) {
                    Some(index) => key.expr = Expr::value(Value::Number((index + 1).to_string(), false)),
                    None if frame.is_select => replace_names(NodeMut::Expr(&mut key.expr), &frame.merged),
                    None => {}
                }
            }
        }
        ordering::align_distinct_on(query);
        if let Some(parent) = self.frames.last_mut()
            && let Some(cte) = parent.ctes.get_mut(parent.finished)
        {
            cte.columns.extend(exposed_names(&names).into_iter().skip(cte.columns.len()));
            parent.finished += 1;
            if parent.is_recursive
                && let Err(error) = recursion::prepare(query, cte.is_read.get())
            {
                return ControlFlow::Break(error);
            }
        }
        ControlFlow::Continue(())
    }
}

impl Expander<'_> {
    fn select(&mut self, select: &mut Select) -> Result<()> {
        let ctes = self
            .frames
            .iter()
            .flat_map(|frame| frame.ctes.iter().take(frame.finished + usize::from(frame.is_recursive)));
        let mut from = FromColumns::new(self.sources, ctes.collect());
        let mut all = Vec::new();
        for mut item in std::mem::take(&mut select.from) {
            let earlier = from.tables.len();
            all.extend(from.add(&mut item)?);
            let (earlier, own) = from.tables.split_at(earlier);
            lateral::push(&mut select.from, item, earlier, own);
        }
        let mut items = Vec::new();
        for item in std::mem::take(&mut select.projection) {
            items.extend(expand_item(item, &all, &from)?);
            if items.len() > COLUMNS_MAX {
                return Err(
                    Error::of(Code::TooManyColumns).hint(format!("select at most {COLUMNS_MAX} columns"))
                );
            }
        }
        let inputs: HashSet<&String> = from.names.iter().collect();
        let mut taken = HashSet::new();
        for (index, Named { name, expr }) in items.into_iter().enumerate() {
            // DataFusion confuses an alias with the input column of the same name in ORDER BY.
            let is_column = matches!(expr, Expr::Identifier(_) | Expr::CompoundIdentifier(_))
                && default_name(&expr) == name
                && from.merged.iter().all(|merged| merged.name != name);
            let name = match !is_column && inputs.contains(&name) {
                true => numbered(&name, index),
                false => unique_name(&name, index, &mut taken),
            };
            select.projection.push(SelectItem::ExprWithAlias { expr, alias: quoted(&name) });
        }
        resolve_distinct_on(select);
        grouping_sets::resolve_positions(select);
        let merged = from.merged;
        replace_names(NodeMut::Select(select), &merged);

        // The recursive part of a WITH query sees the columns of the first part.
        if let [.., parent, _] = self.frames.as_mut_slice()
            && let Some(cte) = parent.ctes.get_mut(parent.finished)
        {
            let names = exposed_names(&selected_names(&select.projection));
            cte.columns.extend(names.into_iter().skip(cte.columns.len()));
        }
        if let Some(frame) = self.frames.last_mut() {
            frame.merged = merged;
        }
        Ok(())
    }
}

fn expand_item(item: SelectItem, all: &[Named], from: &FromColumns<'_>) -> Result<Vec<Named>> {
    let is_plain = |options: &WildcardAdditionalOptions| options.to_string().is_empty();
    let error = match &item {
        SelectItem::Wildcard(_) if from.tables.is_empty() => {
            Error::with(Code::Syntax, "SELECT * without FROM").hint("add FROM, or select expressions")
        }
        SelectItem::Wildcard(options) if is_plain(options) => return Ok(all.to_vec()),
        SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::ObjectName(name), options)
            if is_plain(options) =>
        {
            let table = folded_parts(name).pop().unwrap_or_default();
            let mut found = from.tables.iter().filter(|(name, _)| *name == table);
            match (found.next(), found.next()) {
                (Some((_, columns)), None) => return Ok(columns.clone()),
                (Some(_), Some(_)) => {
                    Error::with(Code::AmbiguousColumn, &item).hint("give each table an alias")
                }
                (None, _) => {
                    Error::with(Code::InvalidColumn, &item).hint(format!("FROM has no table named {table}"))
                }
            }
        }
        SelectItem::UnnamedExpr(expr) => {
            return Ok(vec![Named { name: default_name(expr), expr: expr.clone() }]);
        }
        SelectItem::ExprWithAlias { expr, alias } => {
            return Ok(vec![Named { name: folded(alias), expr: expr.clone() }]);
        }
        _ => Error::not_supported(&item).hint("list the columns"),
    };
    Err(error.or_at(span_place(item.span())))
}

/// The index of the selected column that a bare name in ORDER BY or DISTINCT ON refers to.
fn selected_position(key: &Expr, names: &[String]) -> Option<usize> {
    let Expr::Identifier(ident) = key else { return None };
    let wanted = folded(ident);
    names.iter().position(|name| shown_name(name) == wanted)
}

/// Replaces the names and numbers of selected columns in DISTINCT ON with their expressions.
fn resolve_distinct_on(select: &mut Select) {
    let Some(Distinct::On(keys)) = &mut select.distinct else { return };
    let names = selected_names(&select.projection);
    for key in keys {
        let index = match &*key {
            Expr::Value(value) => {
                value.to_string().parse::<usize>().ok().and_then(|number| number.checked_sub(1))
            }
            other => selected_position(other, &names),
        };
        if let Some(SelectItem::ExprWithAlias { expr, .. }) =
            index.and_then(|index| select.projection.get(index))
        {
            *key = expr.clone();
        }
    }
}
