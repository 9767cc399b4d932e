//! Groups the tables of a read into the series of its result, in InfluxDB's order.

use std::ops::Range;
use std::sync::Arc;

use model::Result;
use model::invariant::Invariant as _;

use super::condition::Condition;
use super::request::Read;
use super::tables::{self, Table};
use crate::context::{Context, Memory};
use crate::syntax::ast::Page;

/// The series of a read, numbered in the order of its result.
#[derive(Default)]
pub(super) struct SeriesList {
    /// Series by series, and within each by their other tags. Their first tags are the dimensions.
    pub tables: Vec<Table>,
    /// For each series, its part of `tables`. That is empty if the tables were not listed.
    pub bounds: Vec<Range<usize>>,
    /// Whether these are all tables of the retention policy, so that a query need not name them.
    pub is_whole: bool,
    /// See [`tables::Tables::has_aliases`].
    pub has_aliases: bool,
    dimensions: usize,
    _memory: Option<Memory>,
}

impl SeriesList {
    /// Lists the tables with the dimensions and then `other_tags`.
    pub async fn list(
        cx: &Context,
        read: Read<'_>,
        condition: &Condition,
        other_tags: &[String],
    ) -> Result<Self> {
        let tags = [read.dimensions, other_tags].concat();
        let listed = tables::list(cx, read.measurement, condition, &tags).await?;
        let series = Self::group(listed.list, read.dimensions, read.series, read.descending);
        Ok(Self {
            is_whole: condition.tables.is_none() && read.series == Page::default(),
            has_aliases: listed.has_aliases,
            _memory: Some(listed.memory),
            ..series
        })
    }

    /// One series of all tables, without listing them.
    pub fn unlisted() -> Self {
        Self { bounds: vec![Range::default()], is_whole: true, ..Self::default() }
    }

    pub fn group(mut tables: Vec<Table>, dimensions: &[String], page: Page, descending: bool) -> Self {
        let count = dimensions.len();
        if page != Page::default() {
            tables = paged(tables, dimensions, page);
        }
        tables.sort_unstable_by(|left, right| (&left.tags, &left.name).cmp(&(&right.tags, &right.name)));
        if descending {
            tables.reverse();
        }
        let mut start = 0;
        let groups = tables.chunk_by(|left, right| left.tags.get(..count) == right.tags.get(..count));
        let bounds = groups.map(|group| {
            start += group.len();
            start - group.len()..start
        });
        let bounds = bounds.collect();
        Self { tables, bounds, dimensions: count, ..Self::default() }
    }

    /// The tables of consecutive series.
    pub fn tables_of(&self, series: &Range<usize>) -> Result<&[Table]> {
        let bounds = self.bounds.get(series.clone()).and_then(|bounds| bounds.first().zip(bounds.last()));
        bounds
            .and_then(|(first, last)| self.tables.get(first.start..last.end))
            .invariant("a series has its tables")
    }

    /// The values of the dimensions.
    pub fn tags_of(&self, series: usize) -> Result<&[Arc<str>]> {
        match self.tables_of(&(series..series + 1))?.first() {
            Some(table) => table.tags.get(..self.dimensions).invariant("a table has the dimensions"),
            None => Ok(&[]),
        }
    }

    pub fn has_one_table_each(&self) -> bool {
        self.bounds.iter().all(|bounds| bounds.len() == 1)
    }
}

/// The tables of the series that `SLIMIT` and `SOFFSET` select. As in InfluxDB, `SOFFSET` alone selects none.
fn paged(tables: Vec<Table>, dimensions: &[String], page: Page) -> Vec<Table> {
    let keys: Vec<String> = tables.iter().map(|table| paging_key(table, dimensions)).collect();
    let mut sorted: Vec<&String> = keys.iter().collect();
    sorted.sort_unstable();
    sorted.dedup();
    let count = |count: u64| usize::try_from(count).unwrap_or(usize::MAX);
    let kept: Vec<&String> =
        sorted.into_iter().skip(count(page.offset)).take(page.limit.map_or(0, count)).collect();
    let tables = tables.into_iter().zip(&keys).filter(|(_, key)| kept.binary_search(key).is_ok());
    tables.map(|(table, _)| table).collect()
}

/// InfluxDB counts series in the order of this text, which is not the order of its result.
fn paging_key(table: &Table, dimensions: &[String]) -> String {
    let present = || dimensions.iter().zip(&table.tags).filter(|(_, value)| !value.is_empty());
    let names = present().map(|(name, _)| name.as_str());
    Vec::from_iter(names.chain(present().map(|(_, value)| &**value))).join("|")
}
