//! Runs a plan row by row, within a budget.

mod budget;
mod eval;
mod join;
mod select;

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

pub(super) use self::budget::Budget;
use self::join::Relation;
use super::cast::cast;
use super::datum::{Datum, Row};
use super::functions::Effects;
use super::patterns::Patterns;
use super::plan::{Body, Expr, Query, SLOTS_MAX, SetOperator, SortKey};
use super::snapshot::Snapshot;
use super::types::Oid;
use crate::errors::{PgError, PgResult};

/// The rows of `query`, and what its functions ask for.
pub(super) fn execute(
    query: &Query,
    snapshot: &Snapshot,
    arguments: &[Datum],
    budget: &mut Budget,
) -> PgResult<(Vec<Row>, Effects)> {
    let empty = Row::from(Vec::new());
    let mut executor = Executor {
        snapshot,
        arguments,
        budget,
        slots: vec![empty.clone(); SLOTS_MAX],
        empty,
        kept: BTreeMap::new(),
        values: BTreeMap::new(),
        patterns: Patterns::default(),
        effects: Effects::default(),
    };
    let rows = executor.query(query)?;
    Ok((rows, executor.effects))
}

struct Executor<'a> {
    snapshot: &'a Snapshot,
    arguments: &'a [Datum],
    budget: &'a mut Budget,
    /// The current row of each slot.
    slots: Vec<Row>,
    /// The row in which every column is NULL.
    empty: Row,
    /// The sources that read no slot, and are therefore computed once.
    kept: BTreeMap<Kept, Rc<Relation>>,
    /// The same for subqueries in expressions, by id.
    values: BTreeMap<usize, Datum>,
    patterns: Patterns,
    effects: Effects,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Kept {
    Table(Oid),
    Id(usize),
}

impl Executor<'_> {
    /// The slots are as before afterwards.
    fn query(&mut self, query: &Query) -> PgResult<Vec<Row>> {
        let used = query.base..match &query.body {
            Body::Select(select) => select.from.slots.end,
            Body::Set { operator: SetOperator::Recursive(slot), .. } => slot + 1,
            _ => query.base,
        };
        let saved = self.save(&used)?;
        let mut rows = match &query.body {
            Body::Select(select) => self.select(select)?,
            Body::Values(rows) => rows.iter().map(|row| self.row(row)).collect::<PgResult<_>>()?,
            Body::Nested(inner) => self.query(inner)?,
            Body::Set { operator, is_all, operands } => self.set(*operator, *is_all, operands)?,
        };
        self.load(used.start, &saved);

        rows.sort_by(|a, b| compare_rows(a, b, &query.order));
        if let Some(columns) = &query.distinct {
            let mut seen = BTreeSet::new();
            rows.retain(|row| seen.insert(values_at(row, columns)));
        }
        let offset = self.count(query.offset.as_ref())?.unwrap_or(0);
        let limit = self.count(query.limit.as_ref())?.unwrap_or(usize::MAX);
        rows.into_iter().skip(offset).take(limit).map(|row| self.finish(row, query)).collect()
    }

    fn count(&mut self, count: Option<&Expr>) -> PgResult<Option<usize>> {
        let count = count.map(|count| self.eval(count)).transpose()?.and_then(|count| count.as_int());
        let negative = |_| PgError::new("2201W", "LIMIT and OFFSET must not be negative");
        count.map(|count| usize::try_from(count).map_err(negative)).transpose()
    }

    /// The row with the query's columns and types.
    fn finish(&mut self, row: Row, query: &Query) -> PgResult<Row> {
        if query.casts.is_empty() && row.len() == query.columns.len() {
            return Ok(row);
        }
        let mut values = Vec::from_iter(row.iter().take(query.columns.len()).cloned());
        for &(index, from, to) in &query.casts {
            if let Some(value) = values.get_mut(index) {
                *value = cast(value, from, to, self.snapshot)?;
                self.budget.allocate(value.heap_bytes())?;
            }
        }
        Ok(values.into())
    }

    fn set(&mut self, operator: SetOperator, is_all: bool, [left, right]: &[Query; 2]) -> PgResult<Vec<Row>> {
        let mut seen = BTreeSet::new();
        let mut without_repeats = |mut rows: Vec<Row>| {
            rows.retain(|row| is_all || seen.insert(Row::clone(row)));
            rows
        };
        let mut rows = without_repeats(self.query(left)?);
        match operator {
            SetOperator::Union => rows.extend(without_repeats(self.query(right)?)),
            SetOperator::Recursive(slot) => {
                let mut newest = rows.clone();
                while !newest.is_empty() {
                    self.load(slot, &[newest.into_iter().map(Datum::Array).collect()]);
                    newest = without_repeats(self.query(right)?);
                    rows.extend(newest.iter().cloned());
                }
            }
            SetOperator::Intersect | SetOperator::Except => {
                let mut counts = BTreeMap::<Row, usize>::new();
                self.query(right)?.into_iter().for_each(|row| *counts.entry(row).or_default() += 1);
                rows.retain(|row| {
                    let matched = counts.get_mut(row).filter(|count| **count > 0).map(|count| *count -= 1);
                    matched.is_some() == matches!(operator, SetOperator::Intersect)
                });
            }
        }
        Ok(rows)
    }
}

fn values_at(row: &[Datum], columns: &[usize]) -> Vec<Datum> {
    columns.iter().map(|column| row.get(*column).cloned().unwrap_or_default()).collect()
}

fn compare_rows(a: &[Datum], b: &[Datum], order: &[SortKey]) -> Ordering {
    let mut orderings = order.iter().filter_map(|key| {
        let (a, b) = (a.get(key.column)?, b.get(key.column)?);
        // NULL is the greatest value.
        let is_reversed = if a.is_null() || b.is_null() { key.nulls_first } else { key.is_descending };
        Some(if is_reversed { b.cmp(a) } else { a.cmp(b) })
    });
    orderings.find(|ordering| ordering.is_ne()).unwrap_or(Ordering::Equal)
}
