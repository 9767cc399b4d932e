//! Where the points of measurements come from.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::future::BoxFuture;
use model::Result;
use model::invariant::Invariant as _;

use super::cursor::{BoxCursor, Cursor, Head};
use super::job::{Input, Named};
use super::numeric_text::NumericText;
use crate::context::{Context, Memory};
use crate::eval::window::Windows;
use crate::plan::{Call, Checked, Plan, Schema};
use crate::scalar::Regexes;
use crate::source::{self, Aggregates, Batch, Measurement, Points, Purpose, Read, Stream};
use crate::syntax::ast::{self, Page};

/// The measurements of one statement. Tests replace the engine here.
pub(super) trait Store: Send + Sync {
    /// Finds the measurements of a FROM clause, and sets `schema` to the keys that they have for `select`.
    fn find<'a>(
        &'a mut self,
        from: &'a [ast::Measurement],
        select: &'a Checked,
        schema: &'a mut Schema,
    ) -> BoxFuture<'a, Result<Vec<Named>>>;

    fn regexes(&self) -> &dyn Regexes;

    fn warn(&self, text: &str);

    /// A row for each point, with the values of [`Input::stored_keys`].
    fn points<'a>(&'a self, request: Request<'a>) -> BoxFuture<'a, Result<BoxCursor<'a>>>;

    /// A row for each window, with the results of [`Input::aggregates`] and the plan's keys. `None` if it cannot compute them.
    fn aggregates<'a>(&'a self, request: Request<'a>) -> BoxFuture<'a, Result<Option<BoxCursor<'a>>>>;
}

#[derive(Clone, Copy)]
pub(super) struct Request<'a> {
    pub measurement: &'a Named,
    pub plan: &'a Plan,
    pub input: &'a Input,
    /// `SLIMIT` and `SOFFSET` count its series. The plan has its dimensions too.
    pub outermost: &'a Plan,
}

impl<'a> Request<'a> {
    /// How many points of each series are read.
    pub fn points_max(self) -> Option<u64> {
        self.rows_needed().filter(|_| self.plan.calls.is_empty())
    }

    fn points(self, limit: Option<u64>) -> Points<'a> {
        Points { keys: &self.input.stored_keys, required: self.input.required(), limit }
    }

    /// The number of rows up to the end of the page.
    fn rows_needed(self) -> Option<u64> {
        self.plan.rows.limit.map(|limit| limit.saturating_add(self.plan.rows.offset))
    }

    fn aggregates(self) -> Aggregates<'a> {
        let (plan, calls) = (self.plan, self.input.aggregates.as_slice());
        let windows = Windows::of_plan(plan);
        let needs_point = plan.is_lone_selector() && (windows.is_none() || !plan.keys.is_empty());
        let extra = calls.iter().map(Call::extra_windows).fold(0, usize::max) as u64;
        Aggregates {
            calls,
            windows,
            selected: needs_point.then_some(plan.keys.as_slice()),
            expected_windows: self.rows_needed().map(|rows| rows.saturating_add(extra)),
        }
    }
}

/// The store that reads through the engine.
pub(super) struct Database<'c> {
    cx: &'c Context,
    measurements: Vec<Measurement>,
}

impl<'c> Database<'c> {
    pub fn new(cx: &'c Context) -> Self {
        Self { cx, measurements: Vec::new() }
    }

    /// Those that were found, by their ids.
    pub fn measurements(&self) -> &[Measurement] {
        &self.measurements
    }

    /// The read of a request, and which of its series to keep.
    async fn prepare<'a>(&'a self, request: Request<'a>) -> Result<(Read<'a>, Option<Kept>)> {
        let (plan, paged_by) = (request.plan, request.outermost.dimensions.as_slice());
        let read = Read {
            measurement: self
                .measurements
                .get(request.measurement.id)
                .invariant("the measurement was found")?,
            filter: &plan.filter,
            time: request.input.time,
            dimensions: &plan.dimensions,
            descending: plan.descending,
            series: plan.series,
        };
        if plan.series == Page::default() || plan.dimensions.as_slice() == paged_by {
            return Ok((read, None));
        }
        let mut kept =
            Kept { positions: Vec::new(), series: BTreeSet::new(), memory: self.cx.memory().await? };
        for name in paged_by {
            let position = plan.dimensions.binary_search(name).ok();
            kept.positions.push(position.invariant("a subquery has the outer dimensions")?);
        }
        let outermost = Read { dimensions: paged_by, ..read };
        let mut page = source::points(self.cx, outermost, request.points(Some(1))).await?;
        while let Some(tags) = page.next_series().await? {
            kept.add(tags)?;
        }
        Ok((Read { series: Page::default(), ..read }, Some(kept)))
    }
}

impl Store for Database<'_> {
    fn find<'a>(
        &'a mut self,
        from: &'a [ast::Measurement],
        select: &'a Checked,
        schema: &'a mut Schema,
    ) -> BoxFuture<'a, Result<Vec<Named>>> {
        Box::pin(async move {
            let found = source::measurements(self.cx, None, from, Purpose::Select).await?;
            source::check_count(self.measurements.len() + found.len())?;
            *schema = source::schema(self.cx, &found, select).await?;
            let mut named = Vec::new();
            for measurement in found {
                named.push(Named { name: measurement.name.as_str().into(), id: self.measurements.len() });
                self.measurements.push(measurement);
            }
            Ok(named)
        })
    }

    fn regexes(&self) -> &dyn Regexes {
        self.cx
    }

    fn warn(&self, text: &str) {
        self.cx.warn(text.to_owned());
    }

    fn points<'a>(&'a self, request: Request<'a>) -> BoxFuture<'a, Result<BoxCursor<'a>>> {
        Box::pin(async move {
            let (read, kept) = self.prepare(request).await?;
            let stream = source::points(self.cx, read, request.points(request.points_max())).await?;
            let text = NumericText::new(self.cx, read.measurement, request, false);
            Ok(Stored::boxed(request, stream, kept, text))
        })
    }

    fn aggregates<'a>(&'a self, request: Request<'a>) -> BoxFuture<'a, Result<Option<BoxCursor<'a>>>> {
        Box::pin(async move {
            let (read, kept) = self.prepare(request).await?;
            let stream = source::aggregates(self.cx, read, request.aggregates()).await?;
            let text = NumericText::new(self.cx, read.measurement, request, true);
            Ok(stream.map(|stream| Stored::boxed(request, stream, kept, text)))
        })
    }
}

/// The page of series, for a subquery that has more dimensions than the outermost statement.
struct Kept {
    /// Those of the outermost dimensions among the subquery's.
    positions: Vec<usize>,
    series: BTreeSet<Vec<Arc<str>>>,
    memory: Memory,
}

impl Kept {
    fn add(&mut self, tags: Vec<Arc<str>>) -> Result<()> {
        let tag_bytes: usize = tags.iter().map(|tag| 2 * size_of_val(tag) + tag.len()).sum();
        self.memory.grow(2 * size_of_val(&tags) + tag_bytes)?;
        self.series.insert(tags);
        Ok(())
    }

    fn contains(&self, tags: &[Arc<str>]) -> Result<bool> {
        let outermost: Option<Vec<Arc<str>>> =
            self.positions.iter().map(|&at| tags.get(at).cloned()).collect();
        Ok(self.series.contains(&outermost.invariant("a series has its tags")?))
    }
}

/// The series of one measurement.
struct Stored<'a> {
    name: Arc<str>,
    stream: Stream<'a>,
    kept: Option<Kept>,
    text: NumericText<'a>,
}

impl<'a> Stored<'a> {
    fn boxed(
        request: Request<'_>,
        stream: Stream<'a>,
        kept: Option<Kept>,
        text: NumericText<'a>,
    ) -> BoxCursor<'a> {
        Box::new(Self { name: Arc::clone(&request.measurement.name), stream, kept, text })
    }
}

impl Cursor for Stored<'_> {
    fn next_series(&mut self) -> BoxFuture<'_, Result<Option<Head>>> {
        Box::pin(async move {
            while let Some(tags) = self.stream.next_series().await? {
                if self.kept.as_ref().map_or(Ok(true), |kept| kept.contains(&tags))? {
                    return Ok(Some(Head { name: Arc::clone(&self.name), tags }));
                }
            }
            Ok(None)
        })
    }

    fn next_batch(&mut self) -> BoxFuture<'_, Result<Option<Batch>>> {
        if self.text.is_done() {
            return self.stream.next_batch();
        }
        Box::pin(async move { Ok(self.stream.next_batch().await?.inspect(|batch| self.text.check(batch))) })
    }
}
