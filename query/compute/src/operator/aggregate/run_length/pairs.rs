//! The statistics of two columns: their accumulator, which has DataFusion's states, and their fold.

use std::sync::Arc;

use arrow::array::{Array as _, ArrayRef, BooleanArray, Float64Array, UInt64Array};
use arrow::buffer::{BooleanBuffer, NullBuffer};
use datafusion::common::cast::{as_float64_array, as_uint64_array};
use datafusion::common::{Result as DfResult, internal_err};
use datafusion::logical_expr::{EmitTo, GroupsAccumulator};
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;

use super::local_groups::{Layout, LocalGroups};
use super::selection::{Selection, mask_of, reduce_run};
use crate::function::comoments::{Comoments, Statistic, statistic};

/// A column of the states, after the count.
#[derive(Clone, Copy)]
enum Moment {
    MeanX,
    MeanY,
    Xx,
    Yy,
    Xy,
}

impl Moment {
    fn of(self, state: &mut Comoments) -> &mut f64 {
        match self {
            Self::MeanX => &mut state.mean_x,
            Self::MeanY => &mut state.mean_y,
            Self::Xx => &mut state.xx,
            Self::Yy => &mut state.yy,
            Self::Xy => &mut state.xy,
        }
    }
}

/// A correlation, covariance or regression.
#[derive(Clone, Copy)]
pub(super) struct PairFunction {
    moments: &'static [Moment],
    /// Whether `x` is the second argument.
    is_regression: bool,
    /// `None` for the number of pairs.
    result: Option<Statistic>,
}

impl PairFunction {
    pub(super) fn of(call: &AggregateFunctionExpr) -> Option<Self> {
        use Moment::{MeanX, MeanY, Xx, Xy, Yy};
        let name = call.fun().name();
        let is_regression = name.starts_with("regr_");
        let moments: &'static [Moment] = match name {
            _ if call.is_distinct() || !call.order_bys().is_empty() => return None,
            "corr" => &[MeanX, Xx, MeanY, Yy, Xy],
            "covar_pop" | "covar_samp" => &[MeanX, MeanY, Xy],
            _ if is_regression => &[MeanX, MeanY, Xx, Yy, Xy],
            _ => return None,
        };
        let result = if name == "regr_count" { None } else { Some(statistic(name)?) };
        Some(Self { moments, is_regression, result })
    }

    /// The two arguments as `x` and `y`.
    pub(super) fn x_and_y<T>(self, first: T, second: T) -> [T; 2] {
        if self.is_regression { [second, first] } else { [first, second] }
    }

    /// The columns that DataFusion's accumulator has for `states`.
    pub(super) fn columns(self, states: &[Comoments]) -> Vec<ArrayRef> {
        let counts = UInt64Array::from_iter_values(states.iter().map(|state| state.count));
        let mut columns: Vec<ArrayRef> = vec![Arc::new(counts)];
        for moment in self.moments {
            let values = states.iter().copied().map(|mut state| *moment.of(&mut state));
            columns.push(Arc::new(Float64Array::from_iter_values(values)));
        }
        columns
    }
}

pub(super) struct Pairs {
    function: PairFunction,
    states: Vec<Comoments>,
}

impl Pairs {
    /// Without keys there is one group, even if no row arrives.
    pub(super) fn new(function: PairFunction, has_keys: bool) -> Self {
        Self { function, states: vec![Comoments::default(); usize::from(!has_keys)] }
    }
}

impl GroupsAccumulator for Pairs {
    fn update_batch(
        &mut self,
        args: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        total_groups: usize,
    ) -> DfResult<()> {
        let [first, second] = args else { return internal_err!("a statistic of pairs takes two arguments") };
        let [x, y] = self.function.x_and_y(as_float64_array(first)?, as_float64_array(second)?);
        self.states.resize(total_groups, Comoments::default());
        let mut add = |(start, end): (usize, usize)| {
            let pairs = x.values()[start..end].iter().zip(&y.values()[start..end]);
            pairs.zip(&groups[start..end]).for_each(|((x, y), group)| self.states[*group].add(*x, *y));
        };
        match mask_of_pairs(x, y, filter) {
            Some(mask) => mask.set_slices().for_each(add),
            None => add((0, x.len())),
        }
        Ok(())
    }

    fn merge_batch(&mut self, states: &[ArrayRef], groups: &[usize], total_groups: usize) -> DfResult<()> {
        let moments = self.function.moments;
        let Some((counts, floats)) = states.split_first().filter(|(_, rest)| rest.len() == moments.len())
        else {
            return internal_err!("a statistic of pairs has an unexpected state");
        };
        let counts = as_uint64_array(counts)?;
        let floats = floats.iter().map(|state| as_float64_array(state)).collect::<DfResult<Vec<_>>>()?;
        self.states.resize(total_groups, Comoments::default());
        for (row, group) in groups.iter().enumerate() {
            let mut state = Comoments { count: counts.value(row), ..Comoments::default() };
            for (moment, values) in moments.iter().zip(&floats) {
                *moment.of(&mut state) = values.value(row);
            }
            self.states[*group] = self.states[*group].merged(state);
        }
        Ok(())
    }

    fn evaluate(&mut self, emit_to: EmitTo) -> DfResult<ArrayRef> {
        let states = emit_to.take_needed(&mut self.states);
        let Some(result) = self.function.result else {
            return Ok(Arc::new(UInt64Array::from_iter_values(states.iter().map(|state| state.count))));
        };
        Ok(Arc::new(states.iter().map(result).collect::<Float64Array>()))
    }

    fn state(&mut self, emit_to: EmitTo) -> DfResult<Vec<ArrayRef>> {
        Ok(self.function.columns(&emit_to.take_needed(&mut self.states)))
    }

    fn convert_to_state(&self, args: &[ArrayRef], filter: Option<&BooleanArray>) -> DfResult<Vec<ArrayRef>> {
        let groups: Vec<usize> = (0..args.first().map_or(0, |values| values.len())).collect();
        let mut pairs = Self::new(self.function, true);
        pairs.update_batch(args, &groups, filter, groups.len())?;
        pairs.state(EmitTo::All)
    }

    fn size(&self) -> usize {
        self.states.capacity() * size_of::<Comoments>()
    }
}

/// The rows that have both values and pass `filter`. `None` if all do.
fn mask_of_pairs(x: &Float64Array, y: &Float64Array, filter: Option<&BooleanArray>) -> Option<BooleanBuffer> {
    let mask = NullBuffer::union(mask_of(Some(x), filter).map(NullBuffer::new).as_ref(), y.nulls());
    mask.filter(|mask| mask.null_count() > 0).map(NullBuffer::into_inner)
}

type Pair = [f64; 2];

fn plus(a: Pair, b: Pair) -> Pair {
    [a[0] + b[0], a[1] + b[1]]
}

fn minus(a: Pair, b: Pair) -> Pair {
    [a[0] - b[0], a[1] - b[1]]
}

fn mean(sums: Pair, count: u64) -> Pair {
    sums.map(|sum| sum / count.max(1) as f64)
}

/// A first estimate of the means, and the sums of the deviations from it, of their squares and of their products.
#[derive(Clone, Copy, Default)]
struct Deviations {
    center: Pair,
    sums: Pair,
    squares: Pair,
    products: f64,
}

impl Deviations {
    /// One pass for each sum, so that its lanes fit the vector registers.
    fn of_run(run: &[Pair]) -> Self {
        let center = mean(reduce_run(run, [0.0; 2], plus, plus), run.len() as u64);
        let add_sums = move |sums: Pair, pair: Pair| plus(sums, minus(pair, center));
        let add_squares = move |sums: Pair, pair: Pair| plus(sums, minus(pair, center).map(|d| d * d));
        let add_product = move |sum: f64, [x, y]: Pair| sum + (x - center[0]) * (y - center[1]);
        Self {
            center,
            sums: reduce_run(run, [0.0; 2], add_sums, plus),
            squares: reduce_run(run, [0.0; 2], add_squares, plus),
            products: reduce_run(run, 0.0, add_product, |a, b| a + b),
        }
    }

    fn with_pair(self, pair: Pair) -> Self {
        let [dx, dy] = minus(pair, self.center);
        self.merged(Self { sums: [dx, dy], squares: [dx * dx, dy * dy], products: dx * dy, ..self })
    }

    /// Both have the same center.
    fn merged(self, other: Self) -> Self {
        Self {
            center: self.center,
            sums: plus(self.sums, other.sums),
            squares: plus(self.squares, other.squares),
            products: self.products + other.products,
        }
    }

    /// `None` if anything is not finite.
    fn corrected(self, count: u64) -> Option<Comoments> {
        let Self { center, sums, squares, products } = self;
        let error = mean(sums, count);
        let [mean_x, mean_y] = plus(center, error);
        let [xx, yy] = minus(squares, [sums[0] * error[0], sums[1] * error[1]]);
        // The center of a constant can be off by a rounding error, of which the products would keep a trace.
        let has_constant = (xx <= 0.0 && squares[0] > 0.0) || (yy <= 0.0 && squares[1] > 0.0);
        let xy = if has_constant { 0.0 } else { products - sums[0] * error[1] };
        let is_finite = [mean_x, mean_y, xx, yy, xy].iter().all(|value| value.is_finite());
        is_finite.then_some(Comoments { count, mean_x, xx: xx.max(0.0), mean_y, yy: yy.max(0.0), xy })
    }
}

/// The moments of each local group, by the corrected two-pass algorithm of Chan, Golub and LeVeque (1983). `None` if
/// the accumulator has to see the rows, because something is not finite.
pub(super) fn fold(
    x: &Float64Array,
    y: &Float64Array,
    filter: Option<&BooleanArray>,
    local: &LocalGroups,
) -> Option<Vec<Comoments>> {
    let rows = Selection::new(local, mask_of_pairs(x, y, filter));
    let pairs: Vec<Pair> = x.values().iter().zip(y.values().iter()).map(|(x, y)| [*x, *y]).collect();
    let counts = rows.counts();
    let deviations = match rows.layout() {
        Layout::Runs(ends) => rows.map_runs(ends, &pairs, Deviations::of_run),
        Layout::Scattered(groups) => {
            let sums = rows.reduce(&pairs, [0.0; 2], plus, plus);
            let empty = |group: usize| Deviations {
                center: mean(sums[group], counts[group]),
                ..Deviations::default()
            };
            rows.scatter(groups, &pairs, empty, Deviations::with_pair, Deviations::merged)
        }
    };
    deviations.iter().zip(counts).map(|(all, count)| all.corrected(*count)).collect()
}
