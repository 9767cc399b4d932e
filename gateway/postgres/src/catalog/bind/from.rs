//! The items of FROM.

use std::ops::Range;
use std::sync::Arc;

use sqlparser::ast::{self, JoinConstraint, JoinOperator, TableAlias, TableFactor, TableWithJoins};

use super::calls::plain_arguments;
use super::join_order::Joined;
use super::{Binder, CteRows, Item, fold, renamed, settle, settled, split_name};
use crate::catalog::datum::unsupported;
use crate::catalog::definitions::{Definition, INFORMATION_SCHEMA};
use crate::catalog::plan::{Expr, Operator, SetCall, SetFunction, Source, Step};
use crate::catalog::rows;
use crate::catalog::types::{BOOL, INT8, Oid};
use crate::errors::{PgError, PgResult};

/// A source, with the name and columns that it has without an alias.
struct Named {
    name: String,
    columns: Vec<(String, Oid)>,
    source: Source,
}

impl Binder {
    pub(super) fn tables(&mut self, tables: &[TableWithJoins]) -> PgResult<Joined> {
        let mut joined = Joined::default();
        for table in tables {
            joined.append(self.joins(table)?);
        }
        if tables.is_empty() {
            joined.steps.push(step(Source::Single, self.top..self.top));
        }
        Ok(joined)
    }

    fn joins(&mut self, table: &TableWithJoins) -> PgResult<Joined> {
        let (first_slot, first_item) = (self.top, self.scope()?.items.len());
        let mut joined = self.factor(&table.relation)?;
        for join in &table.joins {
            use JoinOperator as J;
            let (constraint, keeps_left, keeps_right) = match &join.join_operator {
                J::Join(on) | J::Inner(on) | J::CrossJoin(on) => (on, false, false),
                J::Left(on) | J::LeftOuter(on) => (on, true, false),
                J::Right(on) | J::RightOuter(on) => (on, false, true),
                _ => return Err(unsupported("this kind of join")),
            };
            let (right_slot, right_item) = (self.top, self.scope()?.items.len());
            let mut right = self.factor(&join.relation)?;
            let visible = std::mem::replace(&mut self.scope()?.first_visible, first_item);
            let conditions = self.join_conditions(constraint, first_item..right_item, keeps_right)?;
            self.scope()?.first_visible = visible;

            if keeps_right {
                let left = std::mem::replace(&mut joined, right);
                joined.steps.push(self.optional(left, first_slot..right_slot, conditions)?);
            } else if keeps_left {
                joined.steps.push(self.optional(right, right_slot..self.top, conditions)?);
            } else {
                conditions.into_iter().for_each(|condition| right.add_condition(condition));
                joined.append(right);
            }
        }
        Ok(joined)
    }

    /// The side of an outer join that is NULL if no row meets the `conditions`.
    fn optional(&mut self, side: Joined, slots: Range<usize>, conditions: Vec<Expr>) -> PgResult<Step> {
        let mut on = Joined::default();
        conditions.into_iter().for_each(|condition| on.add_condition(condition));
        let source = side.into_source(self.new_id(), slots.clone());
        if matches!(source, Source::Join { .. }) {
            self.reach(self.deepest + 1)?;
        }
        Ok(Step { on: Some(on.conditions), ..step(source, slots) })
    }

    /// `left` are the items of the left side. Those of the right side follow them.
    fn join_conditions(
        &mut self,
        constraint: &JoinConstraint,
        left: Range<usize>,
        keeps_right: bool,
    ) -> PgResult<Vec<Expr>> {
        let names = match constraint {
            JoinConstraint::On(condition) => return Ok(vec![self.typed(condition, BOOL)?]),
            JoinConstraint::None => return Ok(Vec::new()),
            JoinConstraint::Natural => return Err(unsupported("NATURAL JOIN")),
            JoinConstraint::Using(names) => names,
        };
        let mut conditions = Vec::new();
        for (_, name) in names.iter().map(split_name) {
            let items = &mut self.scope()?.items;
            let right = left.end..items.len();
            let a = using_column(items, left.clone(), &name, keeps_right)?;
            let b = using_column(items, right, &name, !keeps_right)?;
            conditions.push(self.compare(Operator::Equal.into(), [a, b])?);
        }
        Ok(conditions)
    }

    fn factor(&mut self, factor: &TableFactor) -> PgResult<Joined> {
        let (named, alias) = match factor {
            TableFactor::NestedJoin { table_with_joins, alias: None } => {
                self.descend()?;
                let joined = self.joins(table_with_joins)?;
                self.depth -= 1;
                return Ok(joined);
            }
            TableFactor::Table { name, args: None, alias, .. } => (self.table(name)?, alias),
            TableFactor::Table {
                name,
                args: Some(ast::TableFunctionArgs { args, .. }),
                with_ordinality,
                alias,
                ..
            }
            | TableFactor::Function { name, args, with_ordinality, alias, .. } => {
                let calls = [(split_name(name).1, plain_arguments(args))];
                (self.functions(&calls, *with_ordinality, alias.as_ref())?, alias)
            }
            TableFactor::UNNEST { array_exprs, with_ordinality, alias, .. } => {
                let calls =
                    Vec::from_iter(array_exprs.iter().map(|array| ("unnest".to_owned(), vec![array])));
                (self.functions(&calls, *with_ordinality, alias.as_ref())?, alias)
            }
            TableFactor::Derived { lateral, subquery, alias, .. } => {
                (self.derived(subquery, *lateral)?, alias)
            }
            _ => return Err(unsupported("this kind of table in FROM")),
        };
        let slots = self.reserve(1)?;
        let item = Item {
            name: alias.as_ref().map_or(named.name, |alias| fold(&alias.name)),
            slot: slots.start,
            columns: renamed(named.columns, alias.as_ref()),
            merged: Vec::new(),
            table: if let Source::Table(definition) = &named.source { Some(definition.oid) } else { None },
        };
        self.scope()?.items.push(item);
        Ok(Joined { steps: vec![step(named.source, slots)], conditions: Vec::new() })
    }

    fn table(&mut self, qualified: &ast::ObjectName) -> PgResult<Named> {
        let (schema, name) = split_name(qualified);
        if let Some(cte) = self.ctes.iter().rev().find(|cte| schema.is_none() && cte.name == name) {
            let (columns, rows) = (cte.columns.clone(), cte.rows.clone());
            let source = match rows {
                CteRows::Query(query, levels) => {
                    self.reach(self.depth + levels)?;
                    Source::Query(query)
                }
                CteRows::Work(slot) => Source::Work(slot),
            };
            self.used |= source.reads();
            return Ok(Named { name, columns, source });
        }
        match Definition::find(schema.as_deref(), &name) {
            Some(definition) => Ok(self.system_table(definition)),
            None if name.starts_with("pg_") || schema.as_deref() == Some(INFORMATION_SCHEMA) => {
                Err(PgError::new("42P01", format!("relation \"{qualified}\" does not exist"))
                    .hint("pg_class lists the system tables"))
            }
            None => Err(unsupported(&format!("reading the table {qualified}"))
                .hint("read the catalog and your tables in separate queries")),
        }
    }

    fn system_table(&mut self, definition: &'static Definition) -> Named {
        self.reads |= rows::reads(definition).unwrap_or_default();
        let columns = definition.columns.iter().map(|&(name, ty)| (name.to_owned(), ty)).collect();
        Named { name: definition.name.to_owned(), columns, source: Source::Table(definition) }
    }

    fn derived(&mut self, subquery: &ast::Query, is_lateral: bool) -> PgResult<Named> {
        let scope = self.scope()?;
        let first_visible = if is_lateral { 0 } else { scope.items.len() };
        let visible = std::mem::replace(&mut scope.first_visible, first_visible);
        let mut query = self.query(subquery)?;
        self.scope()?.first_visible = visible;
        settle(&mut query);
        Ok(Named {
            name: String::new(),
            columns: query.columns.clone(),
            source: Source::Query(Arc::new(query)),
        })
    }

    /// Functions whose results stand side by side. Each is given by its name and arguments.
    fn functions(
        &mut self,
        given: &[(String, Vec<&ast::Expr>)],
        has_ordinality: bool,
        alias: Option<&TableAlias>,
    ) -> PgResult<Named> {
        let name = given.first().map(|(name, _)| name.clone()).unwrap_or_default();
        if let Some(definition) = Definition::find(None, &name) {
            return Ok(self.system_table(definition));
        }
        let (mut calls, mut columns) = (Vec::new(), Vec::<(String, Oid)>::new());
        for (name, arguments) in given {
            let arguments =
                arguments.iter().map(|argument| self.expr(argument)).collect::<PgResult<Vec<_>>>()?;
            let (call, results) = match self.set_call(name, &arguments)? {
                Some(found) => found,
                None => {
                    let value = self.call(name, arguments)?;
                    let results = vec![(name.clone(), settled(value.ty))];
                    (SetCall { function: SetFunction::Single, arguments: vec![value] }, results)
                }
            };
            calls.push(call);
            columns.extend(results);
        }
        if let ([(name, _)], Some(alias)) = (columns.as_mut_slice(), alias) {
            *name = fold(&alias.name);
        }
        columns.extend(has_ordinality.then(|| ("ordinality".to_owned(), INT8)));
        Ok(Named { name, columns, source: Source::Functions { calls, has_ordinality } })
    }
}

fn step(source: Source, slots: Range<usize>) -> Step {
    Step { source, slots, on: None, filters: Vec::new(), key_columns: Vec::new(), key: Vec::new() }
}

/// The column `name` of one side of a join. If it `is_merged`, only a qualified name finds it from now on.
fn using_column(items: &mut [Item], side: Range<usize>, name: &str, is_merged: bool) -> PgResult<Expr> {
    for item in items.get_mut(side).unwrap_or_default() {
        let mut columns = item.columns.iter().enumerate();
        if let Some((index, &(_, ty))) =
            columns.find(|(at, column)| column.0 == name && !item.merged.contains(at))
        {
            item.merged.extend(is_merged.then_some(index));
            return Ok(Expr::column(item.slot, index, ty));
        }
    }
    Err(PgError::new("42703", format!("column \"{name}\" specified in USING clause does not exist")))
}
