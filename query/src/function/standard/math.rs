//! Mathematical functions that fail outside their domain, where DataFusion's return NaN or infinity.

use arrow::array::ArrayRef;
use arrow::datatypes::{Float64Type, Int64Type};
use model::Result;

use super::arguments::Arguments;
use super::arithmetic::{divide, remainder};
use super::definition::Param::{Double, Integer};
use super::definition::{Definition, Eval, Returns};

pub(super) const FUNCTIONS: &[Definition] = &[
    of_one("sqrt", |args| unary(args, f64::sqrt)),
    of_one("exp", |args| unary(args, f64::exp)),
    of_one("ln", |args| unary(args, f64::ln)),
    of_one("log", |args| unary(args, f64::log10)),
    of_two("log", |args| binary(args, logarithm)),
    of_one("log10", |args| unary(args, f64::log10)),
    of_one("log2", |args| unary(args, f64::log2)),
    of_one("asin", |args| unary(args, f64::asin)),
    of_one("acos", |args| unary(args, f64::acos)),
    of_one("acosh", |args| unary(args, f64::acosh)),
    of_two("power", |args| binary(args, f64::powf)),
    of_two("pow", |args| binary(args, f64::powf)),
    Definition::new("sign", &[Integer], Returns::Integer, |args| {
        let values = args.integers(0)?;
        args.map::<Int64Type>(|row| Some(Ok(values.get(row)?.signum())))
    }),
    of_one("sign", |args| unary(args, |value| if value == 0.0 { 0.0 } else { value.signum() })),
    Definition::new("mod", &[Integer, Integer], Returns::Integer, remainder),
    of_two("mod", remainder),
    Definition::new("div", &[Integer, Integer], Returns::Integer, divide),
];

const fn of_one(name: &'static str, eval: Eval) -> Definition {
    Definition::new(name, &[Double], Returns::Double, eval)
}

const fn of_two(name: &'static str, eval: Eval) -> Definition {
    Definition::new(name, &[Double, Double], Returns::Double, eval)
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
    let values = args.doubles(0)?;
    args.map::<Float64Type>(|row| {
        let value = values.get(row)?;
        Some(finite(args, f(value), &[value]))
    })
}

fn binary(args: &Arguments<'_>, f: impl Fn(f64, f64) -> f64) -> Result<ArrayRef> {
    let (left, right) = (args.doubles(0)?, args.doubles(1)?);
    args.map::<Float64Type>(|row| {
        let (left, right) = (left.get(row)?, right.get(row)?);
        Some(finite(args, f(left, right), &[left, right]))
    })
}

/// Finite arguments must have a finite result.
fn finite(args: &Arguments<'_>, result: f64, arguments: &[f64]) -> Result<f64> {
    if result.is_finite() || !arguments.iter().all(|argument| argument.is_finite()) {
        return Ok(result);
    }
    let error = args.invalid(format_args!("the result for {arguments:?} is undefined or out of range"));
    Err(error.hint("exclude such values with WHERE, CASE or NULLIF"))
}
