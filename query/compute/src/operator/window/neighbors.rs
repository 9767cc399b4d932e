//! Appends to each point of a series its rank and its neighbors, so that TWA, IRATE, LEASTSQUARES and ELAPSED can be
//! aggregated in any order.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use arrow::array::{Array as _, ArrayRef, AsArray as _, Float64Array, Int64Array};
use arrow::datatypes::Float64Type;
use arrow::record_batch::RecordBatch;
use arrow_schema::{DataType as Arrow, Field};
use datafusion::common::{Result as DfResult, internal_err};
use model::{Code, Error};

use super::{Partitions, batch_bytes, column, ticks, unnamed_batch};
use crate::error::{Invariant as _, to_datafusion};
use crate::memory::Reservation;
use crate::operator::node::{Operator, Running};

/// The columns that are appended for each series. They are NULL in rows that are no point of it.
const APPENDED: [(&str, Arrow); 5] = [
    ("rank", Arrow::Int64),
    ("previous_time", Arrow::Int64),
    ("previous_value", Arrow::Float64),
    ("next_time", Arrow::Int64),
    ("next_value", Arrow::Float64),
];

/// Time in ticks, and value.
type Point = (i64, f64);

/// Columns are given by index.
#[derive(Debug)]
pub struct Neighbors {
    /// The columns of PARTITION BY.
    pub keys: Vec<usize>,
    /// The column of the timestamp.
    pub time: usize,
    /// The columns whose neighbours are needed.
    pub series: Vec<Series>,
    /// Makes the names of the appended columns unique.
    pub id: usize,
}

/// The rows in which a DOUBLE column is not NULL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Series {
    /// The column of the values.
    pub value: usize,
    /// The treatment of rows with equal timestamps.
    pub equal_times: EqualTimes,
    /// Whether to find the next point. Rows are buffered until it arrives.
    pub looks_ahead: bool,
}

/// What a series does with rows of equal time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EqualTimes {
    /// All take part.
    Keep,
    /// Only the first takes part.
    KeepFirst,
    /// They are an error.
    Refuse,
}

impl Neighbors {
    /// The names of the columns that are appended for a series.
    pub fn names(&self, series: usize) -> [String; 5] {
        APPENDED.map(|(name, _)| format!("{name}{}_{series}", self.id))
    }
}

impl Operator for Neighbors {
    fn describe(&self) -> String {
        format!("Neighbors#{}: {:?}, keys={:?}, time={}", self.id, self.series, self.keys, self.time)
    }

    fn start(&self, memory: Reservation) -> Box<dyn Running> {
        let cursor = |&series| Cursor { series, rank: 0, last_time: None, last_point: None, waiting: None };
        Box::new(Run {
            partitions: Partitions::new(self.keys.clone()),
            time: self.time,
            cursors: self.series.iter().map(cursor).collect(),
            pending: VecDeque::new(),
            released: 0,
            bytes: 0,
            memory,
        })
    }

    fn appended(&self) -> Vec<Field> {
        let columns = (0..self.series.len()).flat_map(|series| self.names(series).into_iter().zip(APPENDED));
        columns.map(|(name, (_, data_type))| Field::new(name, data_type, true)).collect()
    }

    fn partition_keys(&self) -> usize {
        self.keys.len()
    }
}

struct Run {
    partitions: Partitions,
    time: usize,
    cursors: Vec<Cursor>,
    pending: VecDeque<Pending>,
    /// The number of batches before `pending`.
    released: usize,
    bytes: usize,
    memory: Reservation,
}

/// An input batch and, for each series, the links of its rows.
struct Pending {
    batch: RecordBatch,
    links: Vec<Vec<Link>>,
    bytes: usize,
}

#[derive(Clone, Copy, Default)]
struct Link {
    rank: Option<i64>,
    previous: Option<Point>,
    next: Option<Point>,
}

/// The progress of one series.
struct Cursor {
    series: Series,
    rank: i64,
    /// The time of the last row of the partition, whether it is a point or not.
    last_time: Option<i64>,
    last_point: Option<Point>,
    /// The batch number and row of the point that waits for its successor.
    waiting: Option<(usize, usize)>,
}

impl Cursor {
    /// The point that a row contributes, if any.
    fn point(&mut self, time: i64, value: Option<f64>) -> DfResult<Option<Point>> {
        let repeats = self.last_time.replace(time) == Some(time);
        match self.series.equal_times {
            EqualTimes::KeepFirst if repeats => Ok(None),
            EqualTimes::Refuse if value.is_some() && self.last_point.is_some_and(|last| last.0 == time) => {
                Err(to_datafusion(Error::of(Code::DuplicateTimestamps)))
            }
            _ => Ok(value.map(|value| (time, value))),
        }
    }
}

impl Run {
    /// Links the rows of the newest batch for one series.
    fn link(
        &mut self,
        series: usize,
        batch: &RecordBatch,
        parts: &[(Range<usize>, bool)],
    ) -> DfResult<Vec<Link>> {
        let Some(cursor) = self.cursors.get_mut(series) else { return internal_err!("unknown series") };
        let Some(values) = column(batch, cursor.series.value)?.as_primitive_opt::<Float64Type>() else {
            return internal_err!("a series is not DOUBLE");
        };
        let (times, number) = (ticks(column(batch, self.time)?)?, self.released + self.pending.len());
        let mut links = vec![Link::default(); batch.num_rows()];
        for (rows, is_new) in parts {
            if *is_new {
                (cursor.last_time, cursor.last_point, cursor.waiting) = (None, None, None);
            }
            for row in rows.clone().filter(|row| times.is_valid(*row)) {
                let value = values.is_valid(row).then(|| values.value(row));
                let Some(point) = cursor.point(times.value(row), value)? else { continue };
                if cursor.series.looks_ahead
                    && let Some((earlier, earlier_row)) = cursor.waiting.replace((number, row))
                {
                    let earlier = if earlier == number {
                        Some(&mut links)
                    } else {
                        self.pending
                            .get_mut(earlier - self.released)
                            .and_then(|held| held.links.get_mut(series))
                    };
                    let link = earlier.and_then(|links| links.get_mut(earlier_row));
                    link.invariant("a point that waits for its successor is held")?.next = Some(point);
                }
                cursor.rank += 1;
                let link = links.get_mut(row).invariant("each row has a link")?;
                (link.rank, link.previous) = (Some(cursor.rank), cursor.last_point.replace(point));
            }
        }
        Ok(links)
    }
}

impl Running for Run {
    fn push(&mut self, batch: RecordBatch) -> DfResult<Vec<RecordBatch>> {
        let parts = self.partitions.split(&batch)?;
        let links = (0..self.cursors.len()).map(|series| self.link(series, &batch, &parts));
        let links = links.collect::<DfResult<Vec<_>>>()?;
        let bytes = batch_bytes(&batch)? + links.len() * batch.num_rows() * size_of::<Link>();
        self.bytes += bytes;
        self.pending.push_back(Pending { batch, links, bytes });
        Ok(Vec::new())
    }

    fn finish(&mut self) -> DfResult<Vec<RecordBatch>> {
        self.cursors.iter_mut().for_each(|cursor| cursor.waiting = None);
        Ok(Vec::new())
    }

    fn more(&mut self) -> DfResult<Option<RecordBatch>> {
        let waits = |cursor: &Cursor| cursor.waiting.is_some_and(|(batch, _)| batch == self.released);
        let ready = if self.cursors.iter().any(waits) { None } else { self.pending.pop_front() };
        let Some(Pending { batch, links, bytes }) = ready else {
            self.memory.resize(self.bytes).map_err(to_datafusion)?;
            return Ok(None);
        };
        self.released += 1;
        self.bytes -= bytes;
        let appended = links.iter().flat_map(|links| link_columns(links));
        unnamed_batch(batch.columns().iter().cloned().chain(appended).collect()).map(Some)
    }
}

/// In the order of [`APPENDED`].
fn link_columns(links: &[Link]) -> [ArrayRef; 5] {
    [
        Arc::new(links.iter().map(|link| link.rank).collect::<Int64Array>()),
        Arc::new(links.iter().map(|link| Some(link.previous?.0)).collect::<Int64Array>()),
        Arc::new(links.iter().map(|link| Some(link.previous?.1)).collect::<Float64Array>()),
        Arc::new(links.iter().map(|link| Some(link.next?.0)).collect::<Int64Array>()),
        Arc::new(links.iter().map(|link| Some(link.next?.1)).collect::<Float64Array>()),
    ]
}
