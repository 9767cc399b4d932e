//! The columns of a FROM clause, read from the syntax tree.
//!
//! USING and NATURAL become ON here, because DataFusion does not merge the join columns of an outer join.

use std::cell::Cell;
use std::collections::HashSet;
use std::ops::ControlFlow;

use model::{Code, Error, HIDDEN_KEY, Result};
use sql::ast::span_place;
use sql::visitor::{NodeMut, VisitorMut, visit_mut};
use sqlparser::ast::{
    BinaryOperator, Expr, Ident, JoinConstraint, JoinOperator, Query, SelectItem, SetExpr, Spanned as _,
    TableAlias, TableAliasColumnDef, TableFactor, TableWithJoins, Value,
};

use super::names::{folded, folded_parts, quoted, shown_name, unique_name};
use super::source::Source;
use super::syntax_nodes::{binary, call};

/// A column and the expression that refers to it.
#[derive(Clone)]
pub(super) struct Named {
    pub(super) name: String,
    pub(super) expr: Expr,
}

/// A common table expression.
#[derive(Clone)]
pub(super) struct Cte {
    pub(super) name: String,
    /// Its name for DataFusion, which does not let it hide an outer one.
    pub(super) unique_name: String,
    pub(super) columns: Vec<String>,
    /// Whether a FROM clause has named it so far.
    pub(super) is_read: Cell<bool>,
}

/// Collects the columns of one FROM clause.
pub(super) struct FromColumns<'a> {
    sources: &'a [Source],
    /// Innermost last.
    ctes: Vec<&'a Cte>,
    /// The columns of `t.*` for each table `t`.
    pub(super) tables: Vec<(String, Vec<Named>)>,
    /// The columns that USING has merged, innermost first.
    pub(super) merged: Vec<Named>,
    /// The names of all columns, also those that `*` omits.
    pub(super) names: Vec<String>,
}

impl<'a> FromColumns<'a> {
    pub(super) fn new(sources: &'a [Source], ctes: Vec<&'a Cte>) -> Self {
        Self { sources, ctes, tables: Vec::new(), merged: Vec::new(), names: Vec::new() }
    }

    /// Adds one item of FROM and returns what `*` stands for in it.
    pub(super) fn add(&mut self, item: &mut TableWithJoins) -> Result<Vec<Named>> {
        let mut left = self.factor(&mut item.relation)?;
        for join in &mut item.joins {
            let right = self.factor(&mut join.relation)?;
            left = self.join(left, right, &mut join.join_operator)?;
        }
        Ok(left)
    }

    fn factor(&mut self, factor: &mut TableFactor) -> Result<Vec<Named>> {
        let visible = |names: &[String]| names.iter().map(|name| (name.clone(), true)).collect::<Vec<_>>();
        let (mut qualifier, mut columns, alias) = match factor {
            TableFactor::NestedJoin { table_with_joins, alias: None } => return self.add(table_with_joins),
            TableFactor::Table {
                name, alias, args: Some(_), with_ordinality: false, sample: None, ..
            }
            | TableFactor::Function { name, alias, .. } => {
                // The only column of a function has the name of the table.
                let function = folded_parts(name).pop().unwrap_or_default();
                let column = folded(&alias.get_or_insert_with(|| alias_named(&function)).name);
                if let Some(alias) = alias.as_mut().filter(|alias| alias.columns.is_empty()) {
                    alias.columns.push(TableAliasColumnDef { name: quoted(&column), data_type: None });
                }
                (Vec::new(), visible(&[column]), alias)
            }
            TableFactor::Table { name, alias, args: None, sample: None, .. } => {
                let parts = folded_parts(name);
                let cte = self.ctes.iter().rfind(|cte| parts == [cte.name.as_str()]);
                cte.iter().for_each(|cte| cte.is_read.set(true));
                if let Some(cte) = cte.filter(|cte| cte.unique_name != cte.name) {
                    alias.get_or_insert_with(|| alias_named(&cte.name));
                    *name = vec![quoted(&cte.unique_name)].into();
                }
                let columns = match (cte, Source::named(self.sources, &parts)) {
                    (Some(cte), _) => visible(&cte.columns),
                    (None, Some(source)) => {
                        source.columns.iter().map(|column| (column.name.clone(), !column.is_hidden)).collect()
                    }
                    (None, None) => {
                        return Err(Error::with(Code::TableNotExist, &name).or_at(span_place(name.span())));
                    }
                };
                (parts, columns, alias)
            }
            TableFactor::Derived { subquery, alias, sample: None, .. } => {
                alias.get_or_insert_with(|| alias_named(&format!("subquery#{}", self.tables.len())));
                (Vec::new(), visible(&output_names(&subquery.body)), alias)
            }
            other => {
                let error = Error::not_supported(format_args!("{other} in FROM"));
                let hint = "FROM takes tables, views, subqueries, VALUES, generate_series and joins without an alias";
                return Err(error.hint(hint).or_at(span_place(other.span())));
            }
        };
        if let Some(alias) = alias {
            qualifier = vec![folded(&alias.name)];
            // The alias lists only visible columns, but DataFusion also counts a hidden key.
            if let Some((key, false)) = columns.get(1).filter(|(name, _)| name == HIDDEN_KEY)
                && alias.columns.len() > 1
            {
                alias.columns.insert(1, TableAliasColumnDef { name: quoted(key), data_type: None });
            }
            let mut names: Vec<String> = columns.iter().map(|(name, _)| name.clone()).collect();
            rename(alias, &mut names);
            columns.iter_mut().zip(names).for_each(|((name, _), renamed)| *name = renamed);
        }
        self.names.extend(columns.iter().map(|(name, _)| name.clone()));
        let named = |(name, _): (String, bool)| {
            let parts = qualifier.iter().chain([&name]).map(|part| quoted(part));
            Named { expr: Expr::CompoundIdentifier(parts.collect()), name }
        };
        let columns: Vec<Named> =
            columns.into_iter().filter(|(_, is_visible)| *is_visible).map(named).collect();
        self.tables.push((qualifier.pop().unwrap_or_default(), columns.clone()));
        Ok(columns)
    }

    fn join(
        &mut self,
        mut left: Vec<Named>,
        mut right: Vec<Named>,
        kind: &mut JoinOperator,
    ) -> Result<Vec<Named>> {
        use JoinOperator as Op;
        let merge: fn(Expr, Expr) -> Expr = match kind {
            Op::Right(_) | Op::RightOuter(_) => |_, right| right,
            Op::FullOuter(_) => |left, right| call("coalesce", vec![left, right]),
            _ => |left, _| left,
        };
        let constraint = match kind {
            Op::Join(on) | Op::Inner(on) | Op::Left(on) | Op::LeftOuter(on) | Op::CrossJoin(on) => on,
            Op::Right(on) | Op::RightOuter(on) | Op::FullOuter(on) => on,
            Op::Semi(_) | Op::LeftSemi(_) | Op::Anti(_) | Op::LeftAnti(_) => return Ok(left),
            Op::RightSemi(_) | Op::RightAnti(_) => return Ok(right),
            _ => {
                return Err(
                    Error::not_supported("this kind of join in standard SQL").hint(super::errors::DIALECT)
                );
            }
        };
        let keys: Vec<Ident> = match constraint {
            JoinConstraint::Using(names) => {
                names.iter().filter_map(|name| name.0.last()?.as_ident().cloned()).collect()
            }
            JoinConstraint::Natural => {
                let common = left.iter().filter(|column| right.iter().any(|other| other.name == column.name));
                common.map(|column| quoted(&column.name)).collect()
            }
            JoinConstraint::On(_) | JoinConstraint::None => return Ok([left, right].concat()),
        };
        let (mut columns, mut equalities) = (Vec::new(), Vec::new());
        for key in &keys {
            let (one, other) = (take(&mut left, key)?, take(&mut right, key)?);
            equalities.push(binary(one.clone(), BinaryOperator::Eq, other.clone()));
            columns.push(Named { name: folded(key), expr: merge(one, other) });
        }
        let condition = equalities.into_iter().reduce(|all, next| binary(all, BinaryOperator::And, next));
        *constraint = JoinConstraint::On(condition.unwrap_or_else(|| Expr::value(Value::Boolean(true))));
        self.merged.extend(columns.iter().cloned());
        Ok([columns, left, right].concat())
    }
}

/// Removes the join column `key` from one side of a join.
fn take(columns: &mut Vec<Named>, key: &Ident) -> Result<Expr> {
    let name = folded(key);
    let mut found = columns.iter().enumerate().filter(|(_, column)| column.name == name);
    let error = match (found.next(), found.next()) {
        (Some((index, _)), None) => return Ok(columns.remove(index).expr),
        (Some(_), Some(_)) => Error::with(Code::AmbiguousColumn, &name),
        (None, _) => Error::with(Code::InvalidColumn, &name),
    };
    Err(error
        .hint("USING needs exactly one column of this name on each side; otherwise use ON")
        .or_at(span_place(key.span)))
}

fn alias_named(name: &str) -> TableAlias {
    TableAlias { explicit: true, name: quoted(name), columns: Vec::new(), at: None }
}

/// The names by which an outer query refers to selected columns. Only those that repeat keep a number.
pub(super) fn exposed_names(names: &[String]) -> Vec<String> {
    let mut taken = HashSet::new();
    names.iter().enumerate().map(|(index, name)| unique_name(shown_name(name), index, &mut taken)).collect()
}

/// Applies the column list of `alias` to `names`, and completes the list: DataFusion needs a name for every column.
pub(super) fn rename(alias: &mut TableAlias, names: &mut [String]) {
    let exposed = exposed_names(names);
    if alias.columns.is_empty() && exposed == names {
        return;
    }
    names.iter_mut().zip(exposed).for_each(|(name, exposed)| *name = exposed);
    names.iter_mut().zip(&alias.columns).for_each(|(name, column)| *name = folded(&column.name));
    let rest = names.iter().skip(alias.columns.len());
    alias.columns.extend(rest.map(|name| TableAliasColumnDef { name: quoted(name), data_type: None }));
}

/// The column names of a query whose select lists are expanded.
pub(super) fn output_names(body: &SetExpr) -> Vec<String> {
    match body {
        SetExpr::Select(select) => selected_names(&select.projection),
        SetExpr::Query(query) => output_names(&query.body),
        SetExpr::SetOperation { left, .. } => output_names(left),
        SetExpr::Values(values) => (1..=values.rows.first().map_or(0, |row| row.len()))
            .map(|number| format!("column{number}"))
            .collect(),
        _ => Vec::new(),
    }
}

/// The names in an expanded select list.
pub(super) fn selected_names(items: &[SelectItem]) -> Vec<String> {
    let alias = |item: &SelectItem| match item {
        SelectItem::ExprWithAlias { alias, .. } => Some(folded(alias)),
        _ => None,
    };
    items.iter().filter_map(alias).collect()
}

/// The selected expression that `key` refers to, if it is the number of a column in an expanded select list.
pub(super) fn selected_at<'s>(key: &Expr, items: &'s [SelectItem]) -> Option<&'s Expr> {
    let Expr::Value(number) = key else { return None };
    match items.get(number.to_string().parse::<usize>().ok()?.checked_sub(1)?)? {
        SelectItem::ExprWithAlias { expr, .. } => Some(expr),
        _ => None,
    }
}

/// Replaces the bare names of `columns` with their expressions, except in subqueries.
pub(super) fn replace_names(node: NodeMut<'_>, columns: &[Named]) {
    struct Replacer<'a> {
        columns: &'a [Named],
        depth: usize,
    }

    impl VisitorMut for Replacer<'_> {
        fn pre_visit_query(&mut self, _: &mut Query) -> ControlFlow<Error> {
            self.depth += 1;
            ControlFlow::Continue(())
        }

        fn post_visit_query(&mut self, _: &mut Query) -> ControlFlow<Error> {
            self.depth -= 1;
            ControlFlow::Continue(())
        }

        fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
            if let (Expr::Identifier(ident), 0) = (&*expr, self.depth)
                && let Some(column) = self.columns.iter().rfind(|column| column.name == folded(ident))
            {
                *expr = column.expr.clone();
            }
            ControlFlow::Continue(())
        }
    }

    if !columns.is_empty() {
        // The hooks never fail.
        let _ = visit_mut(node, &mut Replacer { columns, depth: 0 });
    }
}
