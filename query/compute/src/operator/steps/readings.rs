//! The readings of one series in one batch, and the columns that are made of their steps.

use std::ops::Range;
use std::sync::Arc;

use arrow::array::{ArrayRef, BooleanBufferBuilder, Decimal128Array, Float64Array};
use arrow::buffer::NullBuffer;
use datafusion::common::{Result as DfResult, internal_err};
use model::DECIMAL_DIGITS_MAX;

use super::mixtures::Mixtures;
use super::rows::{Numbers, Rows, Values};
use super::{Grouping, Series};
use crate::error::Invariant as _;
use crate::function::counter::{Counter, Previous, Reading};

pub(super) struct Readings<'r> {
    pub(super) series: Series,
    pub(super) grouping: Grouping,
    pub(super) mixtures: &'r Mixtures,
    pub(super) rows: &'r Rows,
    pub(super) values: &'r Values,
    pub(super) ns_per_tick: i64,
    /// What precedes the rows of each table.
    pub(super) starts: Vec<Previous>,
}

/// Adjacent readings of one table.
pub(super) struct Stretch {
    /// Not empty.
    pub(super) rows: Range<usize>,
    /// The last reading that counts before the first of them.
    pub(super) previous: Option<Reading>,
}

impl Readings<'_> {
    /// The stretches in the order of their rows, and the state of the last table. `advance` moves the state
    /// past a stretch.
    pub(super) fn stretches(
        &self,
        mut advance: impl FnMut(Range<usize>, &mut Previous) -> Option<()>,
    ) -> DfResult<(Vec<Stretch>, Previous)> {
        let (mut stretches, mut previous) = (Vec::new(), Previous::default());
        for ((_, range), start) in self.rows.tables.iter().zip(&self.starts) {
            previous.clone_from(start);
            for rows in self.values.stretches(range.clone()) {
                stretches.push(Stretch { rows: rows.clone(), previous: previous.last() });
                advance(rows, &mut previous).invariant("a stretch of readings is in its batch")?;
            }
        }
        Ok((stretches, previous))
    }

    /// The first time that two readings of a table share.
    pub(super) fn shared_time(&self) -> Option<i64> {
        self.rows.tables.iter().zip(&self.starts).find_map(|((_, range), start)| {
            let ticks = self.rows.ticks.get(range.clone())?;
            let mut last = start.values().back().map(|value| value.last_ticks);
            // Without an early exit, the loop is vectorized.
            let has_ties = ticks.iter().zip(ticks.get(1..)?).fold(false, |any, (a, b)| any | (a == b));
            if !has_ties && ticks.first().copied() != last {
                return None;
            }
            let times = range.clone().filter_map(|row| self.rows.reading(self.values, row));
            times.map(|reading| reading.ticks).find(|ticks| last.replace(*ticks) == Some(*ticks))
        })
    }

    /// The column with `steps`, which has a number for each row.
    pub(super) fn step_column(&self, steps: Numbers, stretches: &[Stretch]) -> DfResult<ArrayRef> {
        let nulls = self.validity(stretches);
        match (self.series.counter, steps) {
            (Counter::Float { .. }, Numbers::Float(steps)) => Ok(Arc::new(Float64Array::new(steps, nulls))),
            (Counter::Exact { precision, scale, .. }, Numbers::Exact(steps)) => {
                let steps = Decimal128Array::new(steps, nulls)
                    .with_precision_and_scale(precision, scale.cast_signed())?;
                // A narrower step has a digit more than its readings.
                if precision == DECIMAL_DIGITS_MAX {
                    steps.validate_decimal_precision(precision)?;
                }
                Ok(Arc::new(steps))
            }
            _ => mistyped(),
        }
    }

    /// Which rows have a step.
    pub(super) fn validity(&self, stretches: &[Stretch]) -> Option<NullBuffer> {
        let count = self.rows.ticks.len();
        let mut has_step = BooleanBufferBuilder::new(count);
        for Stretch { rows, previous } in stretches {
            let first = rows.start + usize::from(previous.is_none());
            has_step.append_n(first - has_step.len(), false);
            has_step.append_n(rows.end - first, true);
        }
        has_step.append_n(count - has_step.len(), false);
        let nulls = NullBuffer::new(has_step.finish());
        (nulls.null_count() > 0).then_some(nulls)
    }
}

pub(super) fn mistyped<T>() -> DfResult<T> {
    internal_err!("the readings of a counter have another type than its steps")
}
