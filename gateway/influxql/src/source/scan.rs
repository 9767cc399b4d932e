//! The queries of a read, which differ only in their tables and time range.

use std::ops::Range;

use model::Result;
use query::ast::{Expr, PartitionBy, Select, Statement, Window};

use super::condition::Condition;
use super::request::Read;
use super::series::SeriesList;
use super::tree;
use crate::plan::TimeRange;

/// How a row of a query tells its series.
pub(super) enum Label {
    /// By the name of its table.
    Table,
    /// By its tags, each with its index among the dimensions. Without any, there is only one series.
    Tags(Vec<(usize, Expr)>),
}

/// The columns of its result are the label's, the time, and the values.
pub(super) struct Scan {
    pub label: Label,
    /// Whether it aggregates the rows of each label.
    pub is_grouped: bool,
    pub window: Option<Window>,
    /// `None` if each label has one row.
    pub time: Option<Expr>,
    pub values: Vec<Expr>,
    /// Without those on the time and the tables.
    pub conditions: Vec<Expr>,
    /// Only this many rows of each series are needed.
    pub limit: Option<u64>,
}

impl Scan {
    /// Reads the points that pass the translated parts of `condition`, without values.
    pub fn new(read: Read<'_>, condition: &Condition) -> Result<Self> {
        Ok(Self {
            label: Label::Table,
            is_grouped: false,
            window: None,
            time: Some(tree::time_column(read.measurement)?),
            values: Vec::new(),
            conditions: condition.policy.iter().chain(&condition.translated_points).cloned().collect(),
            limit: None,
        })
    }

    pub fn labels(&self) -> Vec<Expr> {
        match &self.label {
            Label::Table => vec![tree::pseudo_column("tbname")],
            Label::Tags(tags) => tags.iter().map(|(_, tag)| tag.clone()).collect(),
        }
    }

    /// The index of the time in the result.
    pub fn time_index(&self) -> Option<usize> {
        self.time.as_ref().map(|_| self.labels().len())
    }

    /// The query for `series` within `time`. The rows of a single series are ordered by time, and limited.
    pub fn query(
        &self,
        read: Read<'_>,
        list: &SeriesList,
        series: &Range<usize>,
        time: TimeRange,
    ) -> Result<Statement> {
        let items = self.labels().into_iter().chain(self.time.clone()).chain(self.values.iter().cloned());
        let keys = if self.is_grouped { self.labels() } else { Vec::new() };
        let select = Select {
            partition_by: keys.into_iter().map(|expr| PartitionBy { expr, alias: None }).collect(),
            window: self.window.clone(),
            ..self.select(read, list, series, time, items.collect())?
        };
        let is_single = series.len() == 1;
        // Without ORDER BY, the dialect sorts windows by the text of their partition first.
        let is_ordered = is_single || self.window.is_some();
        let mut order = Vec::from_iter(self.time_index().filter(|_| is_ordered).map(tree::position));
        if is_single && !self.is_grouped {
            let columns = read.measurement.stable.schema.columns.iter().skip(1);
            order.extend(columns.filter(|column| column.is_key).map(tree::column));
        }
        // Every table may have a row at the last time that is needed, and their tags decide which come first.
        let tables = list.tables_of(series)?.len() as u64;
        let limit = self.limit.filter(|_| is_single).map(|limit| limit.saturating_add(tables));
        Ok(tree::query(select, order, read.descending, limit))
    }

    /// Selects `items` from the points of `series` within `time`.
    pub fn select(
        &self,
        read: Read<'_>,
        list: &SeriesList,
        series: &Range<usize>,
        time: TimeRange,
        items: Vec<Expr>,
    ) -> Result<Select> {
        let mut conditions = self.conditions.clone();
        conditions.extend(tree::time_bounds(read.measurement, time)?);
        // The rows of a table that was created after the listing are dropped, so they must not use up a limit.
        if !list.is_whole || series.len() < list.bounds.len() || (self.limit.is_some() && series.len() == 1) {
            let tables = list.tables_of(series)?;
            conditions.push(tree::table_names(&mut tables.iter().map(|table| table.name.as_str())));
        }
        Ok(tree::select(read.measurement, items, conditions))
    }
}
