//! Folds each run of rows into one partial state. For long runs this is faster than a groups accumulator, which
//! loads and stores the state of a group for every row.

use std::ops::Range;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, ArrowPrimitiveType, AsArray, Int64Array, PrimitiveArray, UInt64Array};
use arrow::compute::{max, min, sum};
use arrow::datatypes::*;
use arrow_schema::DataType as Arrow;
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;

/// An aggregate function that can be folded per run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fold {
    Count,
    Sum,
    Avg,
    Min,
    Max,
}

impl Fold {
    /// `None` for a call that has to see each row.
    pub(super) fn of(call: &AggregateFunctionExpr) -> Option<Self> {
        if call.is_distinct() || !call.order_bys().is_empty() {
            return None;
        }
        let fields = call.state_fields().ok()?;
        let types: Vec<&Arrow> = fields.iter().map(|field| field.data_type()).collect();
        match (call.fun().name(), types.as_slice()) {
            ("count", [Arrow::Int64]) => Some(Self::Count),
            ("sum", [Arrow::Int64 | Arrow::UInt64 | Arrow::Float64]) => Some(Self::Sum),
            ("avg", [Arrow::UInt64, Arrow::Float64]) => Some(Self::Avg),
            ("min", [_]) => Some(Self::Min),
            ("max", [_]) => Some(Self::Max),
            _ => None,
        }
    }

    /// The state of each run. Runs are not empty. `None` if the values include NULLs or are not numeric.
    pub(super) fn states(self, args: &[ArrayRef], runs: &[Range<usize>]) -> Option<Vec<ArrayRef>> {
        let [values] = args else { return None };
        if values.null_count() > 0 {
            return None;
        }
        let rows = || runs.iter().map(ExactSizeIterator::len);
        Some(match self {
            Self::Count => {
                let counts: Int64Array = rows().map(|rows| i64::try_from(rows).ok()).collect();
                vec![Arc::new(counts) as ArrayRef]
            }
            Self::Sum => vec![sums(values, runs)?],
            Self::Avg => {
                let counts: UInt64Array = rows().map(|rows| u64::try_from(rows).ok()).collect();
                vec![Arc::new(counts) as ArrayRef, sums(values, runs)?]
            }
            Self::Min => vec![best(values, runs, false)?],
            Self::Max => vec![best(values, runs, true)?],
        })
    }
}

fn sums(values: &ArrayRef, runs: &[Range<usize>]) -> Option<ArrayRef> {
    match values.data_type() {
        Arrow::Int64 => folded::<Int64Type>(values, runs, |run| sum(&run)),
        Arrow::UInt64 => folded::<UInt64Type>(values, runs, |run| sum(&run)),
        // Add sequentially: another order would round differently.
        Arrow::Float64 => folded::<Float64Type>(values, runs, |run| Some(run.values().iter().sum())),
        _ => None,
    }
}

/// The largest value of each run, or the least.
fn best(values: &ArrayRef, runs: &[Range<usize>], largest: bool) -> Option<ArrayRef> {
    macro_rules! numbers {
        ($($kind:ident => $native:ty),+ $(,)?) => {
            match values.data_type() {
                $(Arrow::$kind => {
                    folded::<$native>(values, runs, |run| if largest { max(&run) } else { min(&run) })
                })+
                _ => None,
            }
        };
    }
    // NaN is unordered, so leave it to the accumulator.
    let has_nan = match values.data_type() {
        Arrow::Float32 => values.as_primitive::<Float32Type>().values().iter().any(|value| value.is_nan()),
        Arrow::Float64 => values.as_primitive::<Float64Type>().values().iter().any(|value| value.is_nan()),
        _ => false,
    };
    if has_nan {
        return None;
    }
    numbers! {
        Int8 => Int8Type,
        Int16 => Int16Type,
        Int32 => Int32Type,
        Int64 => Int64Type,
        UInt8 => UInt8Type,
        UInt16 => UInt16Type,
        UInt32 => UInt32Type,
        UInt64 => UInt64Type,
        Float32 => Float32Type,
        Float64 => Float64Type,
    }
}

fn folded<T: ArrowPrimitiveType>(
    values: &ArrayRef,
    runs: &[Range<usize>],
    fold: impl Fn(PrimitiveArray<T>) -> Option<T::Native>,
) -> Option<ArrayRef> {
    let values = values.as_primitive_opt::<T>()?;
    let states: PrimitiveArray<T> = runs.iter().map(|run| fold(values.slice(run.start, run.len()))).collect();
    Some(Arc::new(states))
}

#[cfg(test)]
mod tests {
    use arrow::array::{Float64Array, Int32Array};

    use super::*;

    #[test]
    fn states_are_those_of_the_rows_of_each_run() {
        let runs = [0..3, 3..4, 4..6];
        let values: ArrayRef = Arc::new(Float64Array::from(vec![2.0, -1.0, 0.5, 7.0, 3.0, 4.0]));
        let states = |fold: Fold, values: &ArrayRef| fold.states(std::slice::from_ref(values), &runs);
        let floats = |values: [f64; 3]| Arc::new(Float64Array::from(values.to_vec())) as ArrayRef;
        let counts: ArrayRef = Arc::new(UInt64Array::from(vec![3, 1, 2]));
        assert_eq!(states(Fold::Avg, &values).unwrap(), [counts, floats([1.5, 7.0, 7.0])]);
        assert_eq!(states(Fold::Sum, &values).unwrap(), [floats([1.5, 7.0, 7.0])]);
        assert_eq!(states(Fold::Min, &values).unwrap(), [floats([-1.0, 7.0, 3.0])]);
        assert_eq!(states(Fold::Max, &values).unwrap(), [floats([2.0, 7.0, 4.0])]);
        let counts: ArrayRef = Arc::new(Int64Array::from(vec![3, 1, 2]));
        assert_eq!(states(Fold::Count, &values).unwrap(), [counts]);
    }

    #[test]
    fn nulls_and_nans_are_not_folded() {
        let runs = [0..1, 1..2];
        let nulls: ArrayRef = Arc::new(Int32Array::from(vec![Some(1), None]));
        let nans: ArrayRef = Arc::new(Float64Array::from(vec![1.0, f64::NAN]));
        assert!(Fold::Count.states(&[Arc::clone(&nulls)], &runs).is_none());
        assert!(Fold::Max.states(&[nulls], &runs).is_none());
        assert!(Fold::Max.states(&[nans], &runs).is_none());
    }
}
