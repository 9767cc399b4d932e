//! The queries that a stream runs on its source and its target.
//!
//! The time range is a plain condition on the timestamp, which the plan cache takes as a parameter.

use std::collections::BTreeMap;

use arrow::record_batch::RecordBatch;
use compute::source::TimeRange;
use model::{Result, Value};
use sql::ast::{Expr, Query, Select, TableRef, Window};

use super::syntax::{all_of, any_of, call, column, pseudo, query, table_in, within};
use super::value::integer_at;
use super::{FittedPlan, Partitioning, Segment, StreamPlan, WindowKind};

impl StreamPlan {
    /// `COUNT(*)`, `FIRST` and `LAST` of the timestamps of the source rows in `range`, without the stream's WHERE.
    #[must_use]
    pub fn extent_query(&self, tables: Option<&[String]>, range: TimeRange) -> Query {
        let filter = all_of(self.restriction(tables, range));
        query(Select { from: self.select.from.clone(), filter, ..Select::default() }, extent(&self.time))
    }

    /// The name of each table, and `FIRST` and `LAST` of its timestamps in `range`, without the stream's WHERE. Those are
    /// NULL if it has none. Without child tables, the name is empty and `tables` is ignored.
    #[must_use]
    pub fn table_extents_query(&self, tables: Option<&[String]>, range: TimeRange) -> Query {
        let tables = tables.filter(|_| self.has_child_tables()).map(table_in);
        let select = Select {
            from: self.select.from.clone(),
            filter: all_of(tables.into_iter().chain(within(&self.time, range))),
            group_by: Vec::from_iter(self.has_child_tables().then(|| pseudo("tbname"))),
            ..Select::default()
        };
        query(select, [self.table_name(), call("first", self.time.clone()), call("last", self.time.clone())])
    }

    /// `tables` can narrow the source only if no partition has rows of other tables.
    fn restriction(&self, tables: Option<&[String]>, range: TimeRange) -> Vec<Expr> {
        let tables = tables.filter(|_| self.partitioning() == Partitioning::PerTable);
        tables.map(table_in).into_iter().chain(within(&self.time, range)).collect()
    }

    /// Selects the rows of each table from its own first timestamp.
    fn staggered_restriction(&self, starts: &[(String, i64)], last_inclusive: i64) -> Vec<Expr> {
        let mut by_start: BTreeMap<i64, Vec<&String>> = BTreeMap::new();
        starts.iter().for_each(|(table, first)| by_start.entry(*first).or_default().push(table));
        let first = by_start.keys().next().copied().unwrap_or(i64::MIN);
        let tables: Vec<String> = starts.iter().map(|(table, _)| table.clone()).collect();
        let mut conditions = self.restriction(Some(&tables), TimeRange { first, last_inclusive });
        if by_start.len() > 1 && self.partitioning() == Partitioning::PerTable {
            let branches = by_start.into_iter().filter_map(|(first, tables)| {
                all_of(within(&self.time, TimeRange { first, ..TimeRange::ALL }).chain([table_in(tables)]))
            });
            conditions.extend(any_of(branches.collect()));
        }
        conditions
    }

    fn restricted(&self, conditions: Vec<Expr>) -> Select {
        let mut select = self.select.clone();
        select.filter = all_of(select.filter.take().into_iter().chain(conditions));
        select
    }
}

impl FittedPlan {
    /// The stream's query over the source rows in `range`. `tables` is ignored unless partitions are
    /// [per table](Partitioning::PerTable).
    ///
    /// The result begins with [`Self::columns`], which [`Self::converted`] gives the target's types.
    /// The rows of a partition are adjacent and ascend by time.
    #[must_use]
    pub fn query(&self, tables: Option<&[String]>, range: TimeRange) -> Query {
        self.results(self.restriction(tables, range))
    }

    /// As [`Self::query`], with a first timestamp for each table.
    #[must_use]
    pub fn query_from(&self, starts: &[(String, i64)], last_inclusive: i64) -> Query {
        self.results(self.staggered_restriction(starts, last_inclusive))
    }

    /// `_wstart` and `_wend` of a row of [`Self::query`]. Without a window, both are the row's timestamp.
    ///
    /// # Errors
    /// If `batch` is not a result of that query.
    pub fn window_of(&self, batch: &RecordBatch, row: usize) -> Result<(i64, i64)> {
        let end = if self.window == WindowKind::Rows { 0 } else { self.values.len() };
        Ok((integer_at(batch, 0, row)?, integer_at(batch, end, row)?))
    }

    /// The number of source rows in the window of a row of [`Self::query`], for COUNT_WINDOW.
    ///
    /// # Errors
    /// If `batch` is not a result of such a query.
    pub fn rows_of(&self, batch: &RecordBatch, row: usize) -> Result<u64> {
        Ok(integer_at(batch, self.values.len() + 1, row)?.unsigned_abs())
    }

    /// Lists the [`Segment`]s of the source rows in `range`, ascending within each partition.
    #[must_use]
    pub fn probe(&self, tables: Option<&[String]>, range: TimeRange) -> Query {
        self.segments(self.restriction(tables, range), false)
    }

    /// As [`Self::probe`] for EVENT_WINDOW, with a segment for each row that meets the start condition.
    #[must_use]
    pub fn probe_event_starts(&self, tables: Option<&[String]>, range: TimeRange) -> Query {
        self.segments(self.restriction(tables, range), true)
    }

    /// Decodes a row of [`Self::probe`].
    ///
    /// # Errors
    /// If `batch` is not a result of that query.
    pub fn segment(&self, batch: &RecordBatch, row: usize) -> Result<Segment> {
        let time =
            TimeRange { first: integer_at(batch, 0, row)?, last_inclusive: integer_at(batch, 1, row)? };
        Ok(Segment { time, rows: integer_at(batch, 2, row)?.unsigned_abs() })
    }

    /// One row for each source table, even if it is empty. The first column is its name, and [`Self::child`] gives its
    /// child in the target. Partitions must be [per table](Partitioning::PerTable).
    #[must_use]
    pub fn children_query(&self, tables: Option<&[String]>) -> Query {
        let (from, filter) = (self.select.from.clone(), tables.map(table_in));
        let select = Select { tags_only: true, from, filter, ..Select::default() };
        query(select, [pseudo("tbname")].into_iter().chain(self.identity.iter().cloned()))
    }

    /// [`Self::columns`] and `tbname` of the target rows whose timestamp is in `keys`, in no particular order.
    #[must_use]
    pub fn target_query(&self, children: Option<&[String]>, keys: TimeRange) -> Query {
        let columns = self.columns.iter().map(|def| column(&def.name));
        query(self.target_rows(children, keys), columns.chain([pseudo("tbname")]))
    }

    /// `COUNT(*)`, `FIRST` and `LAST` of the timestamps of the target rows in `keys`.
    #[must_use]
    pub fn target_extent_query(&self, children: Option<&[String]>, keys: TimeRange) -> Query {
        query(self.target_rows(children, keys), extent(&self.target_time()))
    }

    fn target_time(&self) -> Expr {
        self.columns.first().map_or_else(|| pseudo("_rowts"), |def| column(&def.name))
    }

    fn target_rows(&self, children: Option<&[String]>, keys: TimeRange) -> Select {
        let from = Some(TableRef::Table { name: self.plan.target.clone(), alias: None });
        let filter = all_of(children.map(table_in).into_iter().chain(within(&self.target_time(), keys)));
        Select { from, filter, ..Select::default() }
    }

    fn results(&self, conditions: Vec<Expr>) -> Query {
        let end = (self.window != WindowKind::Rows).then(|| pseudo("_wend"));
        let values = self.values.iter().cloned().chain(end).chain(self.outputs.hidden.clone());
        query(self.restricted(conditions), values.chain(self.identity.iter().cloned()))
    }

    fn segments(&self, conditions: Vec<Expr>, lists_starts: bool) -> Query {
        let mut select = Select { having: None, ..self.restricted(conditions) };
        let mut items = [pseudo("_wstart"), pseudo("_wend"), call("count", Expr::Star)];
        match &mut select.window {
            None => items = [self.time.clone(), self.time.clone(), Expr::Literal(Value::Int(1))],
            Some(Window::State { extend, zeroth, true_for, .. }) => {
                (*extend, *zeroth, *true_for) = (None, None, None);
            }
            Some(Window::Event { start, end, true_for, .. }) => {
                let ignored = if lists_starts { end } else { start };
                (*ignored, *true_for) = (Expr::Literal(Value::Bool(true)), None);
            }
            Some(_) => {}
        }
        query(select, items.into_iter().chain(self.identity.iter().cloned()))
    }
}

fn extent(time: &Expr) -> [Expr; 3] {
    [call("count", Expr::Star), call("first", time.clone()), call("last", time.clone())]
}
