//! Aggregates that depend on the time order of their rows: TWA, IRATE, LEASTSQUARES, and ELAPSED in windows.
//!
//! The planner gives each point its rank and neighbors. One UDAF reduces the points of a group to a [`Summary`], and a
//! kernel computes each function from that.

mod accumulator;
mod summary;

use std::sync::Arc;

use arrow::array::{Array, AsArray as _, Float64Array, StringArray};
use datafusion::common::{Result as DfResult, ScalarValue, internal_err};
use datafusion::logical_expr::{AggregateUDF, Expr, lit};
use model::{DataType, Precision, Result};

use super::call::{Call, type_error, unit_ticks};
use super::coerce::to_double;
use super::kernel::{Args, Kernel, Output};
use super::registry::{Category, Registry};
use crate::expr::{Ty, Typed};
use accumulator::SummaryUdaf;
use summary::{Edges, Group, Summary, to_f64};

const TWA: Kernel = Kernel::new("twa", |(), args| {
    map_groups::<Float64Array, _>(args, |group, edges| Some(group.points()?.time_weighted_average(edges)))
});
/// The parameter is the number of ticks per second.
const IRATE: Kernel<i64> = Kernel::new("irate", |ticks_per_second, args| {
    map_groups::<Float64Array, _>(args, |group, _| match group {
        Group::Empty => None,
        _ => Some(group.points().and_then(|points| points.last_rate(*ticks_per_second)).unwrap_or(0.0)),
    })
});
/// The parameter is the number of ticks per unit.
const ELAPSED: Kernel<i64> = Kernel::new("elapsed", |unit_ticks, args| {
    map_groups::<Float64Array, _>(args, |group, edges| {
        Some(group.points()?.elapsed_ticks(edges) / to_f64(*unit_ticks))
    })
});
/// The parameters are the bits of the first x and of the step, because JSON may round a float.
const LEASTSQUARES: Kernel<[u64; 2]> = Kernel::new("leastsquares", |bits, args| {
    let [start, step] = bits.map(f64::from_bits);
    map_groups::<StringArray, _>(args, |group, _| line_text(group.points()?, start, step))
});

/// The longest coefficient that LEASTSQUARES prints without an exponent.
const COEFFICIENT_BYTES_MAX: usize = 40;

pub(super) fn register(registry: &mut Registry) {
    registry.planned("twa", 1..=1, Category::Aggregate);
    registry.planned("irate", 1..=1, Category::Aggregate);
    registry.planned("leastsquares", 3..=3, Category::Aggregate);
    registry.udaf::<SummaryUdaf>(accumulator::NAME);
    registry.kernel(TWA);
    registry.kernel(IRATE);
    registry.kernel(ELAPSED);
    registry.kernel(LEASTSQUARES);
}

/// A bound call of one of these aggregates.
pub struct OrderedCall {
    /// A DOUBLE for each row. Rows where it is NULL are skipped.
    pub value: Expr,
    kind: Kind,
}

#[derive(Clone, Copy)]
enum Kind {
    Twa,
    Irate,
    Elapsed { unit_ticks: i64 },
    LeastSquares { start: f64, step: f64 },
}

impl OrderedCall {
    /// Whether this module evaluates the function `name`.
    pub fn handles(name: &str, is_windowed: bool) -> bool {
        matches!(name, "twa" | "irate" | "leastsquares") || (is_windowed && name == "elapsed")
    }

    /// Checks the arguments of `call`.
    pub fn bind(call: &Call<'_>) -> Result<Self> {
        let kind = match call.name {
            "elapsed" => return Self::bind_elapsed(call),
            "twa" => Kind::Twa,
            "irate" => Kind::Irate,
            _ => Kind::LeastSquares { start: constant(call, 1)?, step: constant(call, 2)? },
        };
        Ok(Self { value: to_double(call.number(0)?.clone())?.expr, kind })
    }

    fn bind_elapsed(call: &Call<'_>) -> Result<Self> {
        let (time, unit) = (call.arg(0)?, call.unit(1)?);
        if !time.timeline {
            return Err(type_error(call.name).hint(super::aggregate::ELAPSED_HINT));
        }
        let unit_ticks = unit.map_or(Ok(1), |unit| unit_ticks(call.name, unit, time.ty.precision))?;
        Ok(Self { value: lit(0.0_f64), kind: Kind::Elapsed { unit_ticks } })
    }

    /// Whether the function is undefined for two points with the same time.
    pub fn needs_distinct_times(&self) -> bool {
        matches!(self.kind, Kind::Twa | Kind::Irate)
    }

    /// Whether the function extends to the edges of an INTERVAL window, which takes the points outside it.
    pub fn uses_edges(&self) -> bool {
        matches!(self.kind, Kind::Twa | Kind::Elapsed { .. })
    }

    /// The result, given the output of [`summarize`] and, for INTERVAL, the start and end of the window in ticks.
    pub fn result(
        &self,
        summary: Expr,
        edges: Option<[Expr; 2]>,
        closes_right: bool,
        precision: Precision,
    ) -> Typed {
        // TWA stops one tick before the end that it gets.
        let includes_end = closes_right && matches!(self.kind, Kind::Twa);
        let edges = edges.map(|[start, end]| [start, if includes_end { end + lit(1_i64) } else { end }]);
        let edges = edges.filter(|_| self.uses_edges()).into_iter().flatten();
        let args = [summary].into_iter().chain(edges).collect();
        let double = Ty::plain(DataType::Double);
        match self.kind {
            Kind::Twa => TWA.call((), double, args),
            Kind::Irate => IRATE.call(precision.ticks_per_second(), double, args),
            Kind::Elapsed { unit_ticks } => ELAPSED.call(unit_ticks, double, args),
            Kind::LeastSquares { start, step } => {
                LEASTSQUARES.call([start, step].map(f64::to_bits), Ty::plain(DataType::Varchar(128)), args)
            }
        }
    }
}

/// The aggregate call. `links` are the rank, and the time and value of the previous and of the next point.
pub fn summarize(ticks: Expr, value: Expr, links: [Expr; 5]) -> Expr {
    AggregateUDF::new_from_impl(SummaryUdaf).call([ticks, value].into_iter().chain(links).collect())
}

fn constant(call: &Call<'_>, index: usize) -> Result<f64> {
    match to_double(call.number(index)?.clone())?.folded()?.constant() {
        Some(ScalarValue::Float64(Some(value))) => Ok(*value),
        _ => Err(type_error(call.name)),
    }
}

/// Maps each summary, and the edges of its window if the call has them, to an array of type `A`.
fn map_groups<A, T>(args: &Args<'_>, f: impl Fn(&Group, Option<Edges>) -> Option<T>) -> Output
where
    A: Array + FromIterator<Option<T>> + 'static,
{
    let Some(summaries) = args.array(0)?.as_binary_opt::<i32>() else {
        return internal_err!("a summary expected: function={}", args.name);
    };
    let edges = if args.operands.len() > 1 { Some((args.integers(1)?, args.integers(2)?)) } else { None };
    let results = summaries.iter().enumerate().map(|(row, bytes)| {
        let edges = edges.map(|(starts, ends)| Edges { start: starts.value(row), end: ends.value(row) });
        Ok(f(&Group::decode(bytes)?, edges))
    });
    Ok(Arc::new(results.collect::<DfResult<A>>()?))
}

fn line_text(points: &Summary, start: f64, step: f64) -> Option<String> {
    let [slope, intercept] = points.fit_line(start, step)?.map(|coefficient| {
        let text = format!("{coefficient:.6}");
        if text.len() > COEFFICIENT_BYTES_MAX {
            format!("{coefficient:.16e}").replace('e', "e+")
        } else {
            text
        }
    });
    // TDengine's spelling, which clients parse.
    Some(format!("{{slop:{slope}, intercept:{intercept}}}"))
}
