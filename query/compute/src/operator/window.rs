//! Windows whose bounds depend on the data: SESSION, STATE_WINDOW, EVENT_WINDOW, COUNT_WINDOW and EXTERNAL_WINDOW.
//!
//! The operator numbers the windows and outputs each row once for every window that contains it. The numbers ascend,
//! so the aggregation above keeps the state of the current window only. A row is buffered while its window is
//! undecided, or while a later, overlapping window needs it.

mod buffer;
mod count;
mod event;
mod external;
pub mod neighbors;
mod session;
mod state;

use std::ops::Range;

use arrow::array::{ArrayRef, AsArray as _, Int64Array};
use arrow::datatypes::Int64Type;
use arrow::record_batch::RecordBatch;
use arrow_schema::{DataType as Arrow, Field};
use datafusion::common::{Result as DfResult, ScalarValue, internal_datafusion_err};

use crate::error::{Invariant as _, to_datafusion};
use crate::memory::Reservation;
use crate::operator::node::{Operator, Running};
use crate::operator::partition::{row_key, runs};
use buffer::{RowBuffer, Spans};
pub use state::Extend;

/// How the name of a column with window numbers begins.
pub(crate) const NUMBER_PREFIX: &str = "window_number";

/// Appends the window number and a mark, whose meaning depends on the [`Rule`]. Columns are given by index.
#[derive(Debug)]
pub struct AssignWindows {
    /// The columns of PARTITION BY.
    pub keys: Vec<usize>,
    /// The column of the timestamp.
    pub time: usize,
    /// Where windows start and end.
    pub rule: Rule,
    /// Makes the names of the appended columns unique.
    pub id: usize,
}

/// Where windows begin and end.
#[derive(Clone, Debug)]
pub enum Rule {
    /// SESSION
    Session {
        /// The longest gap between two rows of one window.
        gap_ticks: i64,
    },
    /// The mark is the extended bound of the window.
    State {
        /// The column of the state.
        state: usize,
        /// How the bounds of a window are extended.
        extend: Extend,
    },
    /// Only a closed window has a mark.
    Event {
        /// The column of the START WITH condition.
        opens: usize,
        /// The column of the END WITH condition.
        closes: usize,
    },
    /// COUNT_WINDOW
    Count {
        /// The number of rows in a window.
        size: usize,
        /// The number of rows from the start of one window to that of the next.
        slide: usize,
    },
    /// The input begins with one row per window, in which only `time`, `end` and `attributes` are set. Data rows have
    /// NULL in `end`, and receive the `attributes` of their window.
    External {
        /// The column of a window's end.
        end: usize,
        /// Whether a row at the end is outside the window.
        excludes_end: bool,
        /// The columns that describe a window.
        attributes: Vec<usize>,
    },
}

impl AssignWindows {
    /// The name of the appended column that holds a row's window number.
    pub fn number_name(&self) -> String {
        format!("{NUMBER_PREFIX}{}", self.id)
    }

    /// The name of the appended column that holds the mark.
    pub fn mark_name(&self) -> String {
        format!("window_mark{}", self.id)
    }
}

impl Operator for AssignWindows {
    fn describe(&self) -> String {
        format!("AssignWindows#{}: {:?}, keys={:?}, time={}", self.id, self.rule, self.keys, self.time)
    }

    fn start(&self, memory: Reservation) -> Box<dyn Running> {
        let splitter: Box<dyn Splitter> = match self.rule.clone() {
            Rule::Session { gap_ticks } => Box::new(session::Sessions::new(gap_ticks)),
            Rule::State { state, extend } => Box::new(state::States::new(state, extend)),
            Rule::Event { opens, closes } => Box::new(event::Events::new(opens, closes)),
            Rule::Count { size, slide } => Box::new(count::Counts::new(size, slide)),
            Rule::External { end, excludes_end, attributes } => {
                Box::new(external::External::new(end, excludes_end, attributes))
            }
        };
        let (rows, spans) = (RowBuffer::default(), Spans::default());
        let partitions = Partitions::new(self.keys.clone());
        Box::new(Run { partitions, time: self.time, splitter, rows, spans, memory })
    }

    fn appended(&self) -> Vec<Field> {
        [self.number_name(), self.mark_name()].map(|name| Field::new(name, Arrow::Int64, true)).into()
    }

    fn partition_keys(&self) -> usize {
        // External windows must arrive before all data.
        if matches!(self.rule, Rule::External { .. }) { 0 } else { self.keys.len() }
    }

    fn keeps_order(&self) -> bool {
        false
    }

    fn ascending_column(&self) -> Option<usize> {
        Some(0)
    }
}

/// Assigns the rows of each partition to windows. Rows are identified by their position in the whole input.
trait Splitter: Send {
    fn push(&mut self, part: &Part<'_>, spans: &mut Spans) -> DfResult<()>;

    /// Ends the partition before the row `next`.
    fn end_partition(&mut self, next: usize, spans: &mut Spans) -> DfResult<()>;

    /// The first row that a later span may contain. `None` if no row that was pushed is needed.
    fn first_needed(&self) -> Option<usize> {
        None
    }

    /// The memory that it holds.
    fn bytes(&self) -> usize {
        0
    }

    /// Completes the columns of an output batch.
    fn complete(&self, _columns: &mut [ArrayRef], _marks: &Int64Array) -> DfResult<()> {
        Ok(())
    }
}

/// Consecutive rows of one partition. Never empty.
struct Part<'a> {
    batch: &'a RecordBatch,
    /// Where the rows are in `batch`.
    in_batch: Range<usize>,
    /// Their positions in the input.
    rows: Range<usize>,
    times: &'a [i64],
}

impl Part<'_> {
    fn column(&self, index: usize) -> DfResult<ArrayRef> {
        Ok(column(self.batch, index)?.slice(self.in_batch.start, self.in_batch.len()))
    }
}

struct Run {
    partitions: Partitions,
    time: usize,
    splitter: Box<dyn Splitter>,
    rows: RowBuffer,
    spans: Spans,
    memory: Reservation,
}

impl Run {
    fn reserve(&self) -> DfResult<()> {
        let bytes = self.rows.bytes() + self.spans.bytes() + self.splitter.bytes();
        self.memory.resize(bytes).map_err(to_datafusion)
    }
}

impl Running for Run {
    fn push(&mut self, batch: RecordBatch) -> DfResult<Vec<RecordBatch>> {
        let (first, times) = (self.rows.next(), ticks(column(&batch, self.time)?)?);
        for (in_batch, is_new) in self.partitions.split(&batch)? {
            let rows = first + in_batch.start..first + in_batch.end;
            if is_new {
                self.splitter.end_partition(rows.start, &mut self.spans)?;
                self.spans.next_window();
            }
            let times =
                times.values().get(in_batch.clone()).invariant("a partition lies within its batch")?;
            self.splitter.push(&Part { batch: &batch, in_batch, rows, times }, &mut self.spans)?;
            // With overlapping windows, each partition can add many more spans than it has rows.
            if self.spans.len() > batch.num_rows() {
                self.reserve()?;
            }
        }
        self.rows.push(batch)?;
        Ok(Vec::new())
    }

    fn finish(&mut self) -> DfResult<Vec<RecordBatch>> {
        self.splitter.end_partition(self.rows.next(), &mut self.spans)?;
        self.reserve()?;
        Ok(Vec::new())
    }

    fn more(&mut self) -> DfResult<Option<RecordBatch>> {
        let Some(mut output) = self.rows.take(&mut self.spans)? else {
            self.rows.release_before(self.splitter.first_needed().unwrap_or(usize::MAX));
            self.reserve()?;
            return Ok(None);
        };
        self.splitter.complete(&mut output.columns, &output.marks)?;
        output.into_batch().map(Some)
    }
}

/// Finds partition boundaries in consecutive batches.
struct Partitions {
    keys: Vec<usize>,
    last: Option<Vec<ScalarValue>>,
}

impl Partitions {
    fn new(keys: Vec<usize>) -> Self {
        Self { keys, last: None }
    }

    /// The rows of each partition in `batch`, and whether they begin that partition.
    fn split(&mut self, batch: &RecordBatch) -> DfResult<Vec<(Range<usize>, bool)>> {
        let Some(last_row) = batch.num_rows().checked_sub(1) else { return Ok(Vec::new()) };
        let continues = self.last.as_ref() == Some(&row_key(batch, &self.keys, 0)?);
        self.last = Some(row_key(batch, &self.keys, last_row)?);
        let parts = runs(batch, &self.keys)?.into_iter();
        Ok(parts.map(|(start, rows)| (start..start + rows, start > 0 || !continues)).collect())
    }
}

fn column(batch: &RecordBatch, index: usize) -> DfResult<&ArrayRef> {
    batch.columns().get(index).ok_or_else(|| internal_datafusion_err!("missing column: index={index}"))
}

/// Timestamps as integers, without a copy.
fn ticks(times: &ArrayRef) -> DfResult<Int64Array> {
    Ok(arrow::compute::cast(times, &Arrow::Int64)?.as_primitive::<Int64Type>().clone())
}

/// The size of the rows of `batch`, which may be a slice of larger arrays.
fn batch_bytes(batch: &RecordBatch) -> DfResult<usize> {
    batch.columns().iter().map(|column| Ok(column.to_data().get_slice_memory_size()?)).sum()
}

/// A batch of `columns`. The plan node supplies their names.
fn unnamed_batch(columns: Vec<ArrayRef>) -> DfResult<RecordBatch> {
    Ok(RecordBatch::try_from_iter(columns.into_iter().map(|column| ("", column)))?)
}
