//! 256-bit intermediate values, which hold the product of any two DECIMAL values.

use std::sync::Arc;

use arrow::array::{Array, AsArray, Decimal128Array, Decimal256Array};
use arrow::datatypes::{DECIMAL256_MAX_PRECISION, i256};
use arrow_schema::DataType as Arrow;
use datafusion::common::{DataFusionError, Result as DfResult, internal_err};
use model::{Code, DataType, Error};

use crate::error::to_datafusion;
use crate::function::kernel::{Args, Output};

pub(crate) const fn wide_type(scale: u8) -> Arrow {
    Arrow::Decimal256(DECIMAL256_MAX_PRECISION, scale.cast_signed())
}

/// The unscaled values of an integer or decimal array, and their scale.
pub(super) fn widen(array: &dyn Array) -> DfResult<(Decimal256Array, u8)> {
    let scale = match array.data_type() {
        Arrow::Decimal128(_, scale) | Arrow::Decimal256(_, scale) => scale.cast_unsigned(),
        _ => 0,
    };
    Ok((arrow::compute::cast(array, &wide_type(scale))?.as_primitive().clone(), scale))
}

/// Saturates above 10^76.
pub(super) fn power_of_ten(exponent: u8) -> i256 {
    i256::from_i128(10).checked_pow(exponent.into()).unwrap_or(i256::MAX)
}

/// The quotient, rounded half away from zero. `None` if `divisor` is zero.
pub(crate) fn divide_rounded(dividend: i256, divisor: i256) -> Option<i256> {
    let half = divisor.checked_abs()? >> 1_u8;
    let biased = if dividend.is_negative() { dividend.checked_sub(half) } else { dividend.checked_add(half) };
    biased?.checked_div(divisor)
}

/// A function that changes the scale of a value. It returns `None` on overflow.
pub(super) fn rescaler(from: u8, to: u8) -> impl Fn(i256) -> Option<i256> {
    let factor = power_of_ten(from.abs_diff(to));
    move |value| match from.cmp(&to) {
        std::cmp::Ordering::Less => value.checked_mul(factor),
        std::cmp::Ordering::Equal => Some(value),
        std::cmp::Ordering::Greater => divide_rounded(value, factor),
    }
}

/// The DECIMAL type that a kernel returns.
#[derive(Clone, Copy)]
pub(super) struct ResultType {
    pub(super) precision: u8,
    pub(super) scale: u8,
}

impl ResultType {
    pub(super) fn of(args: &Args<'_>) -> DfResult<Self> {
        match *args.result {
            Arrow::Decimal128(precision, scale) => Ok(Self { precision, scale: scale.cast_unsigned() }),
            _ => internal_err!("result is not a decimal: function={}", args.name),
        }
    }

    /// Maps the rows that are not NULL. `compute` returns the unscaled result, or `None` on overflow.
    pub(super) fn collect<T>(
        self,
        rows: impl IntoIterator<Item = Option<T>>,
        compute: impl Fn(T) -> Option<i256>,
    ) -> Output {
        let limit = 10_u128.saturating_pow(self.precision.into());
        let checked = |row| {
            let value = compute(row).and_then(i256::to_i128);
            value.filter(|value| value.unsigned_abs() < limit).ok_or_else(|| self.overflow())
        };
        let values: Decimal128Array =
            rows.into_iter().map(|row| row.map(checked).transpose()).collect::<DfResult<_>>()?;
        Ok(Arc::new(values.with_precision_and_scale(self.precision, self.scale.cast_signed())?))
    }

    fn overflow(self) -> DataFusionError {
        let data_type = DataType::Decimal { precision: self.precision, scale: self.scale };
        let error = Error::with(Code::DecimalOverflow, format_args!("a result does not fit {data_type}"));
        to_datafusion(error.hint("CAST to DOUBLE, or to a DECIMAL with more digits before the point"))
    }
}
