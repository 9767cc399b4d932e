//! What a read asks for, and the rows that it gives.

use super::measurement::Measurement;
use crate::eval::window::Windows;
use crate::plan::{Call, TimeRange};
use crate::scalar::{Filter, Key, Value};
use crate::syntax::ast::Page;

/// The points of a measurement to read, and their order.
#[derive(Clone, Copy)]
pub(crate) struct Read<'a> {
    pub measurement: &'a Measurement,
    pub filter: &'a Filter,
    pub time: TimeRange,
    /// Sorted. Series come in the order of their values of these tags, and a missing tag is `''`.
    pub dimensions: &'a [String],
    /// Reverses the series, and the rows of each.
    pub descending: bool,
    /// `SLIMIT` and `SOFFSET`. As in InfluxDB, they count in ascending order, and also count series without points in `time`.
    pub series: Page,
}

/// Asks for one row for each point, with the values of `keys`. Points with the same time are ordered by their tags.
#[derive(Clone, Copy)]
pub(crate) struct Points<'a> {
    /// Fields are cast to the type of their key. A missing field or tag is `Null`.
    pub keys: &'a [Key],
    /// A point is left out unless it has a value for a field among this many leading keys.
    pub required: usize,
    /// Each series ends after this many rows.
    pub limit: Option<u64>,
}

/// Asks for one row for each window that has a point, with a value for each call and then those of `selected`.
///
/// A call without points in the window is `Null`, also `count`. The time is the start of the window, which may lie before
/// the time range. Without windows it is the start of that range.
#[derive(Clone, Copy)]
pub(crate) struct Aggregates<'a> {
    /// Their transformations are ignored.
    pub calls: &'a [Call],
    pub windows: Option<Windows>,
    /// For a single selector: the keys to read from the selected point. The row then has that point's time.
    pub selected: Option<&'a [Key]>,
    /// The reader will probably stop after this many windows. The later ones are computed only if it goes on.
    pub expected_windows: Option<u64>,
}

/// Consecutive rows of one series.
#[derive(Debug, Default)]
pub(crate) struct Batch {
    pub times: Vec<i64>,
    /// Row by row.
    pub values: Vec<Value>,
    /// The number of values in a row. It is at least 1.
    pub width: usize,
}

impl Batch {
    pub(super) fn with_capacity(rows: usize, width: usize) -> Self {
        Self { times: Vec::with_capacity(rows), values: Vec::with_capacity(rows * width), width }
    }

    pub fn rows(&self) -> impl Iterator<Item = (i64, &[Value])> {
        self.times.iter().copied().zip(self.values.chunks_exact(self.width.max(1)))
    }
}
