//! Mathematical functions that fail outside their domain, where DataFusion's return NaN or infinity.

use std::sync::Arc;

use arrow::array::ArrayRef;
use model::Result;

use super::arguments::Arguments;
use super::arithmetic::{check_divisor, divide, remainder};
use super::definition::Param::{Double, Exact, Integer};
use super::definition::{Definition, Eval, Returns, greatest_scale};
use crate::function::vector::{floats, zip_map};

pub(super) const TRUNCATE: &str = "truncate_double";

/// Implementations that a query cannot call by name.
pub(super) const INTERNAL: &[Definition] = &[of_one(TRUNCATE, |args| unary(args, f64::trunc))];

pub(super) const FUNCTIONS: &[Definition] = &[
    of_one("sqrt", |args| unary(args, f64::sqrt)),
    of_one("exp", |args| unary(args, f64::exp)),
    of_one("ln", |args| unary(args, f64::ln)),
    of_one("log", |args| unary(args, f64::log10)),
    of_two("log", |args| binary(args, |bases, values| zip_map(bases, values, logarithm))),
    of_one("log10", |args| unary(args, f64::log10)),
    of_one("log2", |args| unary(args, f64::log2)),
    of_one("sin", |args| unary(args, f64::sin)),
    of_one("cos", |args| unary(args, f64::cos)),
    of_one("tan", |args| unary(args, f64::tan)),
    of_one("degrees", |args| unary(args, |radians| radians / 1_f64.to_radians())),
    of_one("asin", |args| unary(args, f64::asin)),
    of_one("acos", |args| unary(args, f64::acos)),
    of_one("acosh", |args| unary(args, f64::acosh)),
    of_one("atanh", atanh),
    of_two("power", |args| binary(args, floats::powers)),
    of_two("pow", |args| binary(args, floats::powers)),
    Definition::new("sign", &[Integer], Returns::Integer, |args| {
        args.finish(args.integers(0)?.array.values().iter().map(|value| value.signum()).collect())
    }),
    of_one("sign", |args| {
        unary(args, |value| if value == 0.0 || value.is_nan() { 0.0 } else { value.signum() })
    }),
    Definition::new("mod", &[Integer, Integer], Returns::Integer, remainder),
    Definition::new("mod", &[Exact, Exact], Returns::Decimal, decimal_remainder),
    of_two("mod", remainder),
    Definition::new("div", &[Integer, Integer], Returns::Integer, divide),
];

const fn of_one(name: &'static str, eval: Eval) -> Definition {
    Definition::new(name, &[Double], Returns::Double, eval)
}

const fn of_two(name: &'static str, eval: Eval) -> Definition {
    Definition::new(name, &[Double, Double], Returns::Double, eval)
}

fn decimal_remainder(args: &Arguments<'_>) -> Result<ArrayRef> {
    check_divisor(args)?;
    let scale = greatest_scale([args.result].into_iter());
    let (dividends, divisors) = (args.decimals(0, scale)?, args.decimals(1, scale)?);
    // Only a row that is NULL can still have a zero.
    let remainder = |dividend: i128, divisor: i128| dividend.checked_rem(divisor).unwrap_or(0);
    args.finish(zip_map(dividends.array.values(), divisors.array.values(), remainder))
}

/// Infinite at 1 and -1, and an error beyond them.
fn atanh(args: &Arguments<'_>) -> Result<ArrayRef> {
    unary(args, |value| if value.abs() > 1.0 { f64::NAN } else { value })?;
    args.finish(args.doubles(0)?.array.values().iter().map(|value| value.atanh()).collect::<Vec<f64>>())
}

/// Exact for the powers of 2 and 10.
fn logarithm(base: f64, value: f64) -> f64 {
    if base <= 0.0 {
        f64::NAN
    } else if base == 10.0 {
        value.log10()
    } else {
        value.log2() / base.log2()
    }
}

fn unary(args: &Arguments<'_>, f: impl Fn(f64) -> f64) -> Result<ArrayRef> {
    finite(args, args.doubles(0)?.array.values().iter().map(|value| f(*value)).collect())
}

fn binary(args: &Arguments<'_>, f: fn(&[f64], &[f64]) -> Vec<f64>) -> Result<ArrayRef> {
    finite(args, f(args.doubles(0)?.array.values(), args.doubles(1)?.array.values()))
}

/// Finite arguments must have a finite result, and only NaN may give NaN.
fn finite(args: &Arguments<'_>, results: Vec<f64>) -> Result<ArrayRef> {
    let Some(mut suspects) = floats::not_finite(&results) else { return args.finish(results) };
    let nulls = args.nulls();
    let unused = nulls.as_ref().map(|nulls| &suspects & &!nulls.inner());
    if let Some(nulls) = &nulls {
        suspects = &suspects & nulls.inner();
    }
    let columns = (0..args.values.len()).map(|index| args.doubles(index)).collect::<Result<Vec<_>>>()?;
    for row in suspects.set_indices() {
        let arguments: Vec<f64> = columns.iter().filter_map(|column| column.get(row)).collect();
        let is_undefined = results.get(row).is_some_and(|result| result.is_nan())
            && !arguments.iter().any(|argument| argument.is_nan());
        if is_undefined || arguments.iter().all(|argument| argument.is_finite()) {
            let error =
                args.invalid(format_args!("the result for {arguments:?} is undefined or out of range"));
            return Err(error.hint("exclude such values with WHERE, CASE or NULLIF"));
        }
    }
    Ok(Arc::new(floats::rejecting(results, nulls, unused)))
}
