//! FILL and INTERP: resamples each partition at a sequence of points in time.
//!
//! The input has the partition keys, the time, then the values, and is sorted by keys and time. Output is produced
//! lazily in bounded batches, so memory does not depend on the number of points.

mod linear;
mod output;
mod points;
mod run;
mod series;

use arrow_schema::{Field, SchemaRef};
use datafusion::common::ScalarValue;

use crate::memory::Reservation;
use crate::operator::node::{Operator, Running};

pub use points::Points;

/// How a point without a sample gets its value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FillMode {
    /// It takes the default.
    Constant,
    /// From the previous value.
    Prev,
    /// From the next value.
    Next,
    /// From the nearer neighbour, or the previous one in a tie.
    Near,
    /// By linear interpolation between its neighbours.
    Linear,
}

/// A value column.
#[derive(Clone, Debug)]
pub struct FilledColumn {
    /// NULL is no sample: it is filled, and never used as a neighbour.
    pub ignores_null: bool,
    /// The value where the mode finds none.
    pub default: ScalarValue,
}

/// The operator behind both FILL and INTERP.
#[derive(Clone, Debug)]
pub struct FillOperator {
    /// The input's schema. Columns after the values serve only for sorting, and are NULL in the output.
    pub schema: SchemaRef,
    /// The number of leading columns that are constant within a partition.
    pub keys: usize,
    /// How many of them are sort keys.
    pub sort_keys: usize,
    /// The columns to fill.
    pub columns: Vec<FilledColumn>,
    /// The times at which rows are returned.
    pub points: Points,
    /// Where a missing value comes from.
    pub mode: FillMode,
    /// Neighbours that are more ticks away are not used.
    pub distance_max: u64,
    /// A point is omitted if the mode finds a value for none of the columns.
    pub omits_unfilled: bool,
    /// Empty input is filled too, unless there are keys.
    pub force: bool,
    /// Fields for `_isfilled` and `_irowts_origin`, or none.
    pub pseudo_columns: Vec<Field>,
}

impl Operator for FillOperator {
    fn describe(&self) -> String {
        let name = if self.pseudo_columns.is_empty() { "Fill" } else { "Interp" };
        format!(
            "{name}: mode={:?}, force={}, omits_unfilled={}, distance_max={}, keys={}, {:?}, {:?}",
            self.mode,
            self.force,
            self.omits_unfilled,
            self.distance_max,
            self.keys,
            self.points,
            self.columns
        )
    }

    fn start(&self, memory: Reservation) -> Box<dyn Running> {
        Box::new(run::Run::new(self.clone(), memory))
    }

    fn appended(&self) -> Vec<Field> {
        self.pseudo_columns.clone()
    }

    fn partition_keys(&self) -> usize {
        self.sort_keys
    }
}
