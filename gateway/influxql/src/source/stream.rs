//! Runs a scan, and gives its rows series by series.
//!
//! A *pass* is one query for consecutive series. The rows of several series are buffered and ordered here. If they are too many,
//! the pass starts again with fewer series. The dialect orders the rows of a single series, so they stream whatever their number.

use std::ops::Range;
use std::sync::Arc;

use arrow::record_batch::RecordBatch;
use futures::future::BoxFuture;
use model::Result;
use model::invariant::Invariant as _;
use query::ast::Expr;

use super::batches::{Batches, batch_bytes};
use super::lookup::warn_of_named_policies;
use super::request::{Batch, Read};
use super::rows::{Entry, Rows, Shape, Sorter, Ties};
use super::scan::Scan;
use super::series::SeriesList;
use crate::context::{Context, Memory};
use crate::plan::TimeRange;

/// The buffer of a pass with several series.
const PASS_BYTES_MAX: usize = 64 << 20;
/// The memory of a row besides its columns, while it is sorted.
const ENTRY_BYTES: usize = 2 * size_of::<Entry>();
/// A query for one series takes about as long as reading this many rows.
const QUERY_ROWS: u64 = 2_048;
/// The values of a batch, and those between two yields.
const BATCH_VALUES: usize = 16_384;

/// A read before it runs.
pub(super) struct Prepared {
    pub list: SeriesList,
    pub scan: Scan,
    pub shape: Box<dyn Shape>,
    /// The work of shaping a row. It is at least the number of its values.
    pub row_work: usize,
    /// Each series ends after this many rows.
    pub limit: Option<u64>,
    /// The most rows that a series can have in the scan's result, if that is known.
    pub series_rows: Option<u64>,
    /// For a single series: the time range in two parts, of which the second may not be needed.
    pub parts: Option<[TimeRange; 2]>,
}

/// The series of a read that have rows, in order. Dropping it cancels its query.
pub(crate) struct Stream<'a> {
    cx: &'a Context,
    read: Read<'a>,
    list: SeriesList,
    sorter: Sorter,
    shape: Box<dyn Shape>,
    scan: Scan,
    parts: Option<[TimeRange; 2]>,
    limit: Option<u64>,
    batch_rows: usize,
    /// The series of the latest pass.
    pass: Range<usize>,
    /// The number of series in the next pass.
    pass_len: usize,
    /// What the latest pass has read.
    pass_bytes: usize,
    single: Option<Single<'a>>,
    rows: Rows,
    /// The next entry of `rows`.
    position: usize,
    memory: Memory,
    current: Option<Current>,
    rows_since_yield: usize,
    is_empty: bool,
}

/// The series that is being read.
struct Current {
    series: usize,
    rows_left: u64,
    /// The batch that showed that it has rows.
    first: Option<Batch>,
}

/// The running query of a pass with one series.
struct Single<'a> {
    batches: Batches<'a>,
    /// The time range to query afterwards.
    later: Option<TimeRange>,
    held: Ties,
}

impl<'a> Stream<'a> {
    /// Runs the first pass.
    pub(super) fn start(cx: &'a Context, read: Read<'a>, prepared: Prepared) -> BoxFuture<'a, Result<Self>> {
        Box::pin(async move {
            let Prepared { list, scan, shape, row_work, limit, series_rows, parts } = prepared;
            let row_bytes = ENTRY_BYTES + 64 + 8 * scan.values.len();
            let fitting = series_rows.map(|rows| (PASS_BYTES_MAX / row_bytes) as u64 / rows.max(1));
            let pass_len = fitting.and_then(|count| usize::try_from(count).ok()).unwrap_or(usize::MAX).max(1);
            let mut sorter = Sorter::new(&scan, read.time.first, read.descending);
            sorter.index(&list, &scan.label)?;
            let mut stream = Self {
                cx,
                read,
                list,
                sorter,
                shape,
                batch_rows: BATCH_VALUES.div_ceil(row_work.max(scan.values.len()).max(1)),
                scan,
                parts,
                limit,
                pass: 0..0,
                pass_len,
                pass_bytes: 0,
                single: None,
                rows: Rows::default(),
                position: 0,
                memory: cx.memory().await?,
                current: None,
                rows_since_yield: 0,
                is_empty: true,
            };
            stream.next_pass().await?;
            Ok(stream)
        })
    }

    /// The rows of the first pass, if it has buffered all series.
    pub(super) fn all_rows(&self) -> Option<&Rows> {
        (self.single.is_none() && self.pass == (0..self.list.bounds.len())).then_some(&self.rows)
    }

    /// Starts again with another condition, before any series was read.
    pub(super) async fn restart_with(&mut self, condition: Expr) -> Result<()> {
        self.scan.conditions.push(condition);
        self.pass = 0..0;
        self.next_pass().await.map(drop)
    }

    /// Skips the rest of the current series. Returns the next one's values of the dimensions.
    pub(crate) fn next_series(&mut self) -> BoxFuture<'_, Result<Option<Vec<Arc<str>>>>> {
        Box::pin(async move {
            loop {
                if let Some(current) = self.current.take() {
                    (self.single, self.position) = (None, self.rows.end_of(current.series));
                }
                let Some(series) = self.rows.entries.get(self.position).map(Entry::series) else {
                    if self.next_pass().await? {
                        continue;
                    }
                    if std::mem::take(&mut self.is_empty) {
                        warn_of_named_policies(self.cx, self.read.measurement).await?;
                    }
                    return Ok(None);
                };
                self.current =
                    Some(Current { series, rows_left: self.limit.unwrap_or(u64::MAX), first: None });
                if let Some(batch) = self.next_batch().await? {
                    self.current.as_mut().invariant("a batch belongs to a series")?.first = Some(batch);
                    self.is_empty = false;
                    return Ok(Some(self.list.tags_of(series)?.to_vec()));
                }
            }
        })
    }

    /// The next rows of the current series, or `None` at its end. A batch is never empty.
    pub(crate) fn next_batch(&mut self) -> BoxFuture<'_, Result<Option<Batch>>> {
        Box::pin(async move {
            let Some(current) = &mut self.current else { return Ok(None) };
            if let Some(batch) = current.first.take() {
                return Ok(Some(batch));
            }
            let (series, rows_left) =
                (current.series, usize::try_from(current.rows_left).unwrap_or(usize::MAX));
            // Without a filter here, no more rows than those needed have to be shaped.
            let count =
                if self.scan.limit.is_some() { self.batch_rows.min(rows_left) } else { self.batch_rows };
            loop {
                if rows_left == 0 || (self.position == self.rows.entries.len() && !self.refill().await?) {
                    return Ok(None);
                }
                let mut span = self.rows.span(self.position, series, count);
                // Only the rows of a window have to stay together.
                if !self.scan.is_grouped {
                    span.end = span.end.min(span.start + count);
                }
                if span.is_empty() {
                    return Ok(None);
                }
                let mut batch = self.shape(span).await?;
                batch.times.truncate(rows_left);
                batch.values.truncate(batch.times.len() * batch.width);
                if let Some(current) = self.current.as_mut().filter(|_| !batch.times.is_empty()) {
                    current.rows_left -= batch.times.len() as u64;
                    return Ok(Some(batch));
                }
            }
        })
    }

    async fn shape(&mut self, span: Range<usize>) -> Result<Batch> {
        self.position = span.end;
        self.rows_since_yield += span.len();
        if self.rows_since_yield >= self.batch_rows {
            self.rows_since_yield = 0;
            tokio::task::yield_now().await;
        }
        let entries = self.rows.entries.get(span).invariant("a span lies within its rows")?;
        self.shape.batch(&self.rows, entries, &self.list.tables)
    }

    /// Reads the first rows of the next series, or all rows of several. False if no series is left.
    async fn next_pass(&mut self) -> Result<bool> {
        if !self.pass.is_empty() && self.pass_bytes < PASS_BYTES_MAX / 4 && self.scan.limit.is_none() {
            self.pass_len = self.pass_len.saturating_mul(2);
        }
        let first = self.pass.end;
        loop {
            (self.single, self.rows, self.position, self.pass_bytes) = (None, Rows::default(), 0, 0);
            self.memory.resize(0)?;
            self.pass = first..first.saturating_add(self.pass_len).min(self.list.bounds.len());
            match self.pass.len() {
                0 => return Ok(false),
                1 => {
                    let (time, later) =
                        self.parts.map_or((self.read.time, None), |[now, later]| (now, Some(later)));
                    let batches = self.query(time).await?;
                    self.single = Some(Single { batches, later, held: Ties::default() });
                    self.refill().await?;
                    return Ok(true);
                }
                _ if self.buffer().await? => return Ok(true),
                _ if self.scan.limit.is_some() => self.pass_len = 1,
                len => self.pass_len = len.div_ceil(8),
            }
        }
    }

    async fn query(&mut self, time: TimeRange) -> Result<Batches<'a>> {
        let query = self.scan.query(self.read, &self.list, &self.pass, time)?;
        Batches::start(self.cx, self.read.measurement, query).await
    }

    /// Reads the whole pass. False if it is too large, or if limited queries for each series would be faster.
    async fn buffer(&mut self) -> Result<bool> {
        let series_rows = self.scan.limit.map_or(u64::MAX, |limit| limit.saturating_add(QUERY_ROWS));
        let rows_max = series_rows.saturating_mul(self.pass.len() as u64);
        let mut batches = self.query(self.read.time).await?;
        let (mut buffered, mut rows) = (Vec::new(), 0);
        while let Some(batch) = batches.next_batch().await? {
            rows += batch.num_rows() as u64;
            self.pass_bytes += held_bytes(&batch);
            if rows > rows_max
                || self.pass_bytes > PASS_BYTES_MAX
                || self.memory.resize(self.pass_bytes).is_err()
            {
                return Ok(false);
            }
            buffered.push(batch);
        }
        self.sort(&buffered)?;
        Ok(true)
    }

    /// Replaces the rows with the next ones of a single series. False at its end.
    async fn refill(&mut self) -> Result<bool> {
        while let Some(mut single) = self.single.take() {
            let ready = match single.batches.next_batch().await? {
                Some(batch) => {
                    let bytes = held_bytes(&batch);
                    self.pass_bytes = self.pass_bytes.saturating_add(bytes);
                    self.memory.grow(bytes)?;
                    let ready = single.held.push(&batch, self.scan.time_index())?;
                    self.single = Some(single);
                    ready
                }
                None if single.held.batches.is_empty() => {
                    if let Some(later) = single.later.take() {
                        single.batches = self.query(later).await?;
                        self.single = Some(single);
                    }
                    Vec::new()
                }
                None => {
                    let ready = std::mem::take(&mut single.held.batches);
                    self.single = Some(single);
                    ready
                }
            };
            if !ready.is_empty() {
                let held = self.single.as_ref().map_or(0, |single| total_bytes(&single.held.batches));
                self.memory.resize(held + total_bytes(&ready))?;
                self.sort(&ready)?;
                if !self.rows.entries.is_empty() {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    fn sort(&mut self, batches: &[RecordBatch]) -> Result<()> {
        self.rows = self.sorter.sort(batches, &self.pass)?;
        self.position = 0;
        Ok(())
    }
}

fn held_bytes(batch: &RecordBatch) -> usize {
    batch_bytes(batch) + batch.num_rows() * ENTRY_BYTES
}

fn total_bytes(batches: &[RecordBatch]) -> usize {
    batches.iter().map(held_bytes).sum()
}
