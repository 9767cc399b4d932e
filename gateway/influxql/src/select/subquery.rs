//! The rows of a subquery as points of the outer statement.

use std::ops::RangeInclusive;
use std::sync::Arc;

use futures::future::BoxFuture;
use model::Result;
use model::invariant::Invariant as _;

use super::budget::Budget;
use super::cursor::{BoxCursor, Cursor, Head, Reader, empty_batch};
use super::job::Input;
use crate::eval::window::Windows;
use crate::plan::{Origin, Plan};
use crate::scalar::{Key, Kind, Type, Value, filter_work};
use crate::source::Batch;

/// Applies the outer condition, and picks the outer keys. Its series are the subquery's, with only the outer tags: if the subquery
/// has more dimensions, heads repeat and are out of order.
pub(super) struct Subquery<'a> {
    budget: &'a Budget,
    outer: &'a Plan,
    rows: Reader<'a>,
    times: RangeInclusive<i64>,
    row_work: usize,
    /// For the outer dimensions, the keys of the condition, and those of a point.
    dimensions: Vec<Option<usize>>,
    tested: Vec<Pick>,
    picked: Vec<Pick>,
    /// The subquery's current series.
    series: Head,
    no_tag: Arc<str>,
}

/// Where a value comes from.
#[derive(Clone, Copy)]
enum Pick {
    /// A column, whose numbers are cast to the type if that is numeric.
    Column(usize, Option<Type>),
    /// A column as the argument of a call. A value that does not convert to the type is no point.
    Argument(usize, Type),
    /// A dimension of the subquery, if it has one of that name.
    Tag(Option<usize>),
    Null,
}

impl<'a> Subquery<'a> {
    pub fn new(
        budget: &'a Budget,
        outer: &'a Plan,
        input: &Input,
        inner: &Plan,
        rows: BoxCursor<'a>,
    ) -> Self {
        let dimension = |name: &String| inner.dimensions.binary_search(name).ok();
        let pick = |key: &Key, origin: Origin, is_argument: bool| match (origin, key.kind.data_type()) {
            (Origin::Column(column), Some(data_type)) if is_argument => Pick::Argument(column, data_type),
            (Origin::Column(column), data_type) => Pick::Column(column, data_type),
            (Origin::Tag, _) => Pick::Tag(dimension(&key.name)),
            (Origin::Missing, _) => Pick::Null,
        };
        let tags_at = input.keys.len() - input.grouped;
        let is_written_as_tag = |key: &Key| {
            key.kind == Kind::Tag
                && outer.columns.iter().any(|column| column.is_written_as_tag && column.name == key.name)
        };
        let picked = input.keys.iter().enumerate().map(|(position, key)| {
            let is_tag = position >= tags_at || (input.grouped > 0 && is_written_as_tag(key));
            let origin = if is_tag { Origin::Tag } else { inner.origin(key) };
            pick(key, origin, position < input.arguments)
        });
        let filter = &outer.subquery_filter;
        let no_tag: Arc<str> = Arc::from("");
        Self {
            budget,
            outer,
            rows: Reader::new(rows),
            times: row_times(inner),
            row_work: filter_work(filter) + input.keys.len(),
            dimensions: outer.dimensions.iter().map(dimension).collect(),
            tested: filter.keys.iter().map(|key| pick(key, inner.filter_origin(key), false)).collect(),
            picked: picked.collect(),
            series: Head { name: Arc::clone(&no_tag), tags: Vec::new() },
            no_tag,
        }
    }

    /// Appends the rows of a portion that pass, and returns the work.
    fn convert(&mut self, batch: &mut Batch) -> Result<usize> {
        let (series, no_tag) = (&self.series, &self.no_tag);
        let mut tested = Vec::with_capacity(self.tested.len());
        let mut work = 0;
        for (time, row) in self.rows.portion(self.row_work) {
            work += self.row_work;
            tested.clear();
            for pick in &self.tested {
                tested.push(pick.value(row, series, no_tag)?);
            }
            if self.times.contains(&time) && self.outer.subquery_filter.holds(&series.name, &tested)? {
                batch.times.push(time);
                for pick in &self.picked {
                    batch.values.push(pick.value(row, series, no_tag)?);
                }
            }
        }
        Ok(work)
    }

    fn outer_head(&self) -> Result<Head> {
        let mut tags = Vec::with_capacity(self.dimensions.len());
        for &dimension in &self.dimensions {
            tags.push(tag(&self.series, dimension, &self.no_tag)?);
        }
        Ok(Head { name: Arc::clone(&self.series.name), tags })
    }
}

/// The times of the rows that count. A transformation reads one usual length beyond the range. If a clock change has shortened the
/// window there, that gives it a row too.
fn row_times(inner: &Plan) -> RangeInclusive<i64> {
    match Windows::of_plan(inner).filter(|_| inner.calls.iter().any(|call| call.extra_windows() > 0)) {
        Some(windows) => {
            windows.of(inner.time.first).start..=windows.of(inner.time.last).end.saturating_sub(1)
        }
        None => i64::MIN..=i64::MAX,
    }
}

impl Pick {
    fn value(self, row: &[Value], series: &Head, no_tag: &Arc<str>) -> Result<Value> {
        let column = |index: usize| row.get(index).cloned().invariant("a row has a value for each column");
        Ok(match self {
            Self::Argument(index, data_type) => column(index)?.cast(data_type),
            Self::Column(index, data_type) => match (column(index)?, data_type) {
                (value, Some(to)) if to.is_numeric() && value.as_f64().is_some() => value.cast(to),
                (value, _) => value,
            },
            Self::Tag(dimension) => Value::String(tag(series, dimension, no_tag)?),
            Self::Null => Value::Null,
        })
    }
}

fn tag(series: &Head, dimension: Option<usize>, no_tag: &Arc<str>) -> Result<Arc<str>> {
    dimension.map_or(Some(no_tag), |index| series.tags.get(index)).cloned().invariant("a series has its tags")
}

impl Cursor for Subquery<'_> {
    fn next_series(&mut self) -> BoxFuture<'_, Result<Option<Head>>> {
        Box::pin(async move {
            let Some(series) = self.rows.next_series().await? else { return Ok(None) };
            self.series = series;
            self.outer_head().map(Some)
        })
    }

    fn next_batch(&mut self) -> BoxFuture<'_, Result<Option<Batch>>> {
        Box::pin(async move {
            let mut batch = empty_batch(self.picked.len());
            while batch.times.is_empty() {
                if !self.rows.has_rows().await? {
                    return Ok(None);
                }
                let work = self.convert(&mut batch)?;
                self.budget.worked(work).await;
            }
            Ok(Some(batch))
        })
    }
}
