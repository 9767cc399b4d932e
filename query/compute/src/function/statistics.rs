//! MODE, APERCENTILE, CORR and GROUP_CONCAT.

pub mod group_concat;
pub(super) mod mode;
pub(super) mod reduction;
pub(super) mod row_codec;

use std::sync::Arc;

use arrow::array::Float64Array;
use datafusion::functions_aggregate::approx_percentile_cont::approx_percentile_cont_udaf;
use datafusion::functions_aggregate::covariance::{covar_pop, covar_pop_udaf};
use datafusion::functions_aggregate::expr_fn::stddev_pop;
use datafusion::logical_expr::{Expr, lit, when};
use model::{DataType, Result};

use super::call::{Aggregation, Call, type_error, value_error};
use super::coerce::to_double;
use super::kernel::{Args, Kernel, Output};
use super::percentile::percentage;
use super::registry::{Category, Registry};
use crate::error::from_datafusion;
use crate::expr::{Ty, Typed};
use group_concat::GroupConcat;
use mode::Mode;
use reduction::ReductionUdaf;

/// 2^64. A t-digest sums its values, so they are divided by this to prevent overflow. A power of two loses no digits.
const DIGEST_SCALE: f64 = 18_446_744_073_709_551_616.0;

/// Scales values for a t-digest. NaN and infinities, which it cannot hold, become NULL.
const DIGEST_INPUT: Kernel = Kernel::new("digest_input", |(), args| {
    let values = args.doubles(0)?.iter().map(|value| Some(value? / DIGEST_SCALE).filter(|v| v.is_finite()));
    Ok(Arc::new(values.collect::<Float64Array>()))
});

const CORRELATION: Kernel = Kernel::new("correlation", |(), args| correlation(args));

pub(super) fn register(registry: &mut Registry) {
    registry.planned("mode", 1..=1, Category::Aggregate);
    registry.planned("group_concat", 2..=usize::MAX, Category::Aggregate);
    registry.aggregate("apercentile", 2..=3, bind_apercentile);
    registry.aggregate("corr", 2..=2, bind_corr);

    registry.udaf::<ReductionUdaf<Mode>>("mode");
    registry.udaf::<ReductionUdaf<GroupConcat>>("group_concat");
    registry.builtin_udaf(approx_percentile_cont_udaf);
    registry.builtin_udaf(covar_pop_udaf);
    registry.kernel(DIGEST_INPUT);
    registry.kernel(CORRELATION);
}

/// Both algorithm names select the t-digest.
fn bind_apercentile(call: &Call<'_>, aggregation: &mut Aggregation<'_>) -> Result<Typed> {
    let value = call.arg(0)?;
    if !value.ty.is_numeric() {
        return Err(type_error(call.name));
    }
    let fraction = percentage(call, call.arg(1)?)? / 100.0;
    if let Some(algorithm) = call.args.get(2) {
        let algorithm = algorithm.text().ok_or_else(|| type_error(call.name))?;
        if !["default", "t-digest"].iter().any(|known| algorithm.eq_ignore_ascii_case(known)) {
            return Err(value_error(call.name));
        }
    }
    let value = DIGEST_INPUT.call((), Ty::plain(DataType::Double), vec![to_double(value.clone())?.expr]);
    let scaled = aggregation.add(approx_percentile_cont_udaf().call(vec![value.expr, lit(fraction)]));
    Ok(Typed::double(scaled * lit(DIGEST_SCALE)))
}

/// DataFusion's grouped `corr` subtracts sums of squares, which loses all digits for large values that vary little.
/// Its covariance and standard deviation use Welford's algorithm.
fn bind_corr(call: &Call<'_>, aggregation: &mut Aggregation<'_>) -> Result<Typed> {
    let (x, y) = (to_double(call.number(0)?.clone())?.expr, to_double(call.number(1)?.clone())?.expr);
    let paired = |value: &Expr, other: &Expr| {
        when(other.clone().is_not_null(), value.clone()).end().map_err(from_datafusion)
    };
    let parts = [stddev_pop(paired(&x, &y)?), stddev_pop(paired(&y, &x)?), covar_pop(x, y)];
    let parts = parts.into_iter().map(|part| aggregation.add(part)).collect();
    Ok(CORRELATION.call((), Ty::plain(DataType::Double), parts))
}

/// Pearson's coefficient from two standard deviations and the covariance. NULL if either variable is constant.
fn correlation(args: &Args<'_>) -> Output {
    let rows = args.doubles(0)?.iter().zip(args.doubles(1)?).zip(args.doubles(2)?);
    let coefficients = rows.map(|((x, y), covariance)| {
        let (x, y) = x.zip(y).filter(|(x, y)| x.is_finite() && y.is_finite())?;
        let coefficient = covariance? / x / y;
        coefficient.is_finite().then(|| coefficient.clamp(-1.0, 1.0))
    });
    Ok(Arc::new(coefficients.collect::<Float64Array>()))
}
