//! Aggregates over a frame that rows enter and leave in the same order.
//!
//! Window functions run on the coordinator only, so these have no partial state and no encoding.

use std::collections::{BTreeSet, VecDeque};
use std::ops::Add as _;
use std::sync::{Arc, LazyLock};

use arrow::array::{Array, ArrayRef, AsArray, Float64Array};
use arrow::datatypes::{Float64Type, Int64Type};
use arrow_schema::DataType as Arrow;
use datafusion::common::{Result as DfResult, ScalarValue, internal_datafusion_err, internal_err};
use datafusion::logical_expr::function::AccumulatorArgs;
use datafusion::logical_expr::{Accumulator, AggregateUDF, AggregateUDFImpl, Signature, Volatility};

use super::queue::AggregateQueue;
use crate::error::{Invariant as _, ensure};
use crate::float_order::{from_ordinal, one_nan, ordinal};
use crate::function::comoments::{Comoments, Statistic, statistic};
use crate::function::percentile::interpolate;

static SIGNATURE: LazyLock<Signature> = LazyLock::new(|| Signature::user_defined(Volatility::Immutable));

/// The result has the type of the first argument.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Sliding {
    /// Of a DOUBLE.
    Sum,
    /// Of a DOUBLE.
    Avg,
    /// The [`statistic`] with this name, of one or two DOUBLEs.
    Statistic(String),
    /// Of a DOUBLE.
    Percentile {
        /// The bits of the percentage as an `f64`.
        percent_bits: u64,
    },
    /// Of a value and its time in ticks.
    ByTime {
        /// LAST rather than FIRST.
        is_last: bool,
        /// Whether rows with a NULL value are ignored.
        skips_nulls: bool,
    },
}

impl Sliding {
    /// The UDAF that computes it.
    pub fn udaf(self) -> Arc<AggregateUDF> {
        Arc::new(AggregateUDF::new_from_impl(self))
    }

    fn start(&self, args: &AccumulatorArgs<'_>, is_sliding: bool) -> DfResult<Box<dyn Accumulator>> {
        Ok(match *self {
            Self::Sum | Self::Avg => {
                Box::new(FrameAccumulator(Sum { is_average: *self == Self::Avg, ..Sum::default() }))
            }
            Self::Statistic(ref name) => Box::new(FrameAccumulator(Moments {
                statistic: statistic(name)
                    .ok_or_else(|| internal_datafusion_err!("unknown statistic: name={name}"))?,
                pairs: AggregateQueue::default(),
            })),
            Self::Percentile { percent_bits } => Box::new(FrameAccumulator(Percentile {
                percent: f64::from_bits(percent_bits),
                ..Percentile::default()
            })),
            Self::ByTime { is_last, skips_nulls } => Box::new(FrameAccumulator(ByTime {
                is_last,
                skips_nulls,
                is_sliding,
                null: ScalarValue::try_from(args.return_field.data_type())?,
                candidates: VecDeque::new(),
                entered: 0,
                left: 0,
            })),
        })
    }
}

impl AggregateUDFImpl for Sliding {
    fn name(&self) -> &str {
        match self {
            Self::Sum => "sliding_sum",
            Self::Avg => "sliding_avg",
            Self::Statistic(_) => "sliding_statistic",
            Self::Percentile { .. } => "sliding_percentile",
            Self::ByTime { .. } => "sliding_selector",
        }
    }

    fn signature(&self) -> &Signature {
        &SIGNATURE
    }

    fn coerce_types(&self, arguments: &[Arrow]) -> DfResult<Vec<Arrow>> {
        Ok(arguments.to_vec())
    }

    fn return_type(&self, arguments: &[Arrow]) -> DfResult<Arrow> {
        arguments.first().cloned().ok_or_else(|| internal_datafusion_err!("an aggregate needs an argument"))
    }

    fn accumulator(&self, args: AccumulatorArgs<'_>) -> DfResult<Box<dyn Accumulator>> {
        self.start(&args, false)
    }

    fn create_sliding_accumulator(&self, args: AccumulatorArgs<'_>) -> DfResult<Box<dyn Accumulator>> {
        self.start(&args, true)
    }
}

/// The state of an aggregate over the rows of a frame.
trait Frame: std::fmt::Debug + Send + Sync + 'static {
    fn enter(&mut self, arguments: &[ArrayRef]) -> DfResult<()>;

    /// Removes the oldest rows, which are given again.
    fn leave(&mut self, arguments: &[ArrayRef]) -> DfResult<()>;

    fn result(&mut self) -> ScalarValue;
}

#[derive(Debug)]
struct FrameAccumulator<F>(F);

impl<F: Frame> Accumulator for FrameAccumulator<F> {
    fn update_batch(&mut self, arguments: &[ArrayRef]) -> DfResult<()> {
        self.0.enter(arguments)
    }

    fn retract_batch(&mut self, arguments: &[ArrayRef]) -> DfResult<()> {
        self.0.leave(arguments)
    }

    fn supports_retract_batch(&self) -> bool {
        true
    }

    fn evaluate(&mut self) -> DfResult<ScalarValue> {
        Ok(self.0.result())
    }

    // DataFusion's window operators do not ask. The memory of a frame is reserved below them.
    fn size(&self) -> usize {
        size_of::<Self>()
    }

    fn state(&mut self) -> DfResult<Vec<ScalarValue>> {
        internal_err!("a window aggregate has no partial state")
    }

    fn merge_batch(&mut self, _states: &[ArrayRef]) -> DfResult<()> {
        internal_err!("a window aggregate has no partial state")
    }
}

fn doubles(arguments: &[ArrayRef]) -> DfResult<&Float64Array> {
    let values = arguments.first().and_then(|values| values.as_primitive_opt::<Float64Type>());
    values.ok_or_else(|| internal_datafusion_err!("the argument must be a DOUBLE"))
}

#[derive(Debug, Default)]
struct Sum {
    is_average: bool,
    values: AggregateQueue<f64>,
}

impl Frame for Sum {
    fn enter(&mut self, arguments: &[ArrayRef]) -> DfResult<()> {
        doubles(arguments)?.iter().flatten().for_each(|value| self.values.push(value, f64::add));
        Ok(())
    }

    fn leave(&mut self, arguments: &[ArrayRef]) -> DfResult<()> {
        doubles(arguments)?.iter().flatten().for_each(|_| self.values.pop(f64::add));
        Ok(())
    }

    fn result(&mut self) -> ScalarValue {
        let (sum, count) = (self.values.total(f64::add), self.values.len());
        ScalarValue::Float64((count > 0).then(|| if self.is_average { sum / count as f64 } else { sum }))
    }
}

#[derive(Debug)]
struct Moments {
    statistic: Statistic,
    pairs: AggregateQueue<Comoments>,
}

/// The moments of each row without a NULL.
fn pairs(arguments: &[ArrayRef]) -> DfResult<impl Iterator<Item = Comoments>> {
    let (x, y) = (doubles(&arguments[arguments.len().saturating_sub(1)..])?, doubles(arguments)?);
    Ok(x.iter().zip(y).filter_map(|(x, y)| {
        let mut pair = Comoments::default();
        pair.add(x?, y?);
        Some(pair)
    }))
}

impl Frame for Moments {
    fn enter(&mut self, arguments: &[ArrayRef]) -> DfResult<()> {
        pairs(arguments)?.for_each(|pair| self.pairs.push(pair, Comoments::merged));
        Ok(())
    }

    fn leave(&mut self, arguments: &[ArrayRef]) -> DfResult<()> {
        pairs(arguments)?.for_each(|_| self.pairs.pop(Comoments::merged));
        Ok(())
    }

    fn result(&mut self) -> ScalarValue {
        ScalarValue::Float64((self.statistic)(&self.pairs.total(Comoments::merged)))
    }
}

/// The values of the frame, split at the rank of the percentile. An entry is a sort key and the value's arrival number.
#[derive(Debug, Default)]
struct Percentile {
    percent: f64,
    lower: BTreeSet<(i64, u64)>,
    upper: BTreeSet<(i64, u64)>,
    entered: u64,
    left: u64,
}

impl Frame for Percentile {
    fn enter(&mut self, arguments: &[ArrayRef]) -> DfResult<()> {
        for value in doubles(arguments)?.iter().flatten() {
            let entry = (ordinal(one_nan(value)), self.entered);
            let is_lower = self.lower.last().is_some_and(|last| entry < *last);
            if is_lower { &mut self.lower } else { &mut self.upper }.insert(entry);
            self.entered += 1;
        }
        Ok(())
    }

    fn leave(&mut self, arguments: &[ArrayRef]) -> DfResult<()> {
        for value in doubles(arguments)?.iter().flatten() {
            let entry = (ordinal(one_nan(value)), self.left);
            ensure(
                self.lower.remove(&entry) || self.upper.remove(&entry),
                "a value that leaves a frame is in it",
            )?;
            self.left += 1;
        }
        Ok(())
    }

    #[expect(clippy::cast_possible_truncation, reason = "the rank is a whole number below the length")]
    fn result(&mut self) -> ScalarValue {
        let last = (self.lower.len() + self.upper.len()).saturating_sub(1);
        // The position is in hundredths of a rank. Dividing last keeps whole ranks exact.
        let position = self.percent * last as f64;
        let (rank, weight) = (position.div_euclid(100.0) as usize, position % 100.0);
        while self.lower.len() > rank + 1 {
            self.upper.extend(self.lower.pop_last());
        }
        while self.lower.len() <= rank
            && let Some(entry) = self.upper.pop_first()
        {
            self.lower.insert(entry);
        }
        let value = |entry: &(i64, u64)| from_ordinal(entry.0);
        let next = || self.upper.first().map(value);
        ScalarValue::Float64(self.lower.last().map(|lower| interpolate(value(lower), next, weight)))
    }
}

/// The value with the earliest or the latest time.
#[derive(Debug)]
struct ByTime {
    is_last: bool,
    skips_nulls: bool,
    is_sliding: bool,
    null: ScalarValue,
    /// Rows that no later row beats, as row number, time and value. The first one is the result.
    candidates: VecDeque<(usize, i64, ScalarValue)>,
    entered: usize,
    left: usize,
}

impl Frame for ByTime {
    fn enter(&mut self, arguments: &[ArrayRef]) -> DfResult<()> {
        let [values, times] = arguments else { return internal_err!("a selector needs a value and a time") };
        let Some(times) = times.as_primitive_opt::<Int64Type>() else {
            return internal_err!("the time must be in ticks");
        };
        for (row, time) in times.iter().enumerate() {
            let Some(time) = time.filter(|_| !self.skips_nulls || values.is_valid(row)) else { continue };
            while self.candidates.back().is_some_and(|(_, other, _)| (time >= *other) == self.is_last) {
                self.candidates.pop_back();
            }
            if self.is_sliding || self.candidates.is_empty() {
                self.candidates.push_back((
                    self.entered + row,
                    time,
                    ScalarValue::try_from_array(values, row)?,
                ));
            }
        }
        self.entered += times.len();
        Ok(())
    }

    fn leave(&mut self, arguments: &[ArrayRef]) -> DfResult<()> {
        self.left += arguments.first().invariant("a selector has a value")?.len();
        while self.candidates.front().is_some_and(|(row, ..)| *row < self.left) {
            self.candidates.pop_front();
        }
        Ok(())
    }

    fn result(&mut self) -> ScalarValue {
        self.candidates.front().map_or(&self.null, |(.., value)| value).clone()
    }
}
