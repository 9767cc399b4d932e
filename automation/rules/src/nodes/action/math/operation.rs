//! The operations of the node, and the functions of its expressions.

use self::Operation::{Binary, Unary, Whole};

#[derive(Clone, Copy)]
pub(super) enum Operation {
    Unary(fn(f64) -> f64),
    /// A unary operation whose result is written as an integer.
    Whole(fn(f64) -> f64),
    Binary(fn(f64, f64) -> f64),
}

pub(super) const ADD: Operation = Binary(|a, b| a + b);
pub(super) const SUBTRACT: Operation = Binary(|a, b| a - b);
pub(super) const MULTIPLY: Operation = Binary(|a, b| a * b);
/// A division by zero has no result, even if the rest of an expression would hide the infinity.
pub(super) const DIVIDE: Operation = Binary(|a, b| if b == 0.0 { f64::NAN } else { a / b });
pub(super) const REMAINDER: Operation = Binary(|a, b| a % b);
pub(super) const POWER: Operation = Binary(f64::powf);
pub(super) const NEGATE: Operation = Unary(|a| -a);

/// The values of `operation`. `CUSTOM` has an expression instead.
pub(super) const OPERATIONS: &[(&str, Option<Operation>)] = &[
    ("CUSTOM", None),
    ("ADD", Some(ADD)),
    ("SUB", Some(SUBTRACT)),
    ("MULT", Some(MULTIPLY)),
    ("DIV", Some(DIVIDE)),
    ("SIN", Some(Unary(f64::sin))),
    ("SINH", Some(Unary(f64::sinh))),
    ("COS", Some(Unary(f64::cos))),
    ("COSH", Some(Unary(f64::cosh))),
    ("TAN", Some(Unary(f64::tan))),
    ("TANH", Some(Unary(f64::tanh))),
    ("ACOS", Some(Unary(f64::acos))),
    ("ASIN", Some(Unary(f64::asin))),
    ("ATAN", Some(Unary(f64::atan))),
    ("ATAN2", Some(Binary(f64::atan2))),
    ("EXP", Some(Unary(f64::exp))),
    ("EXPM1", Some(Unary(f64::exp_m1))),
    ("SQRT", Some(Unary(f64::sqrt))),
    ("CBRT", Some(Unary(f64::cbrt))),
    ("GET_EXP", Some(Whole(|a| ((a.to_bits() >> 52) & 0x7ff) as f64 - 1023.0))),
    ("HYPOT", Some(Binary(f64::hypot))),
    ("LOG", Some(Unary(f64::ln))),
    ("LOG10", Some(Unary(f64::log10))),
    ("LOG1P", Some(Unary(f64::ln_1p))),
    ("CEIL", Some(Whole(f64::ceil))),
    ("FLOOR", Some(Whole(f64::floor))),
    ("ROUND", Some(Whole(f64::round))),
    ("FLOOR_DIV", Some(Binary(|a, b| (a.trunc() - floor_mod(a, b)) / b.trunc()))),
    ("FLOOR_MOD", Some(Binary(floor_mod))),
    ("ABS", Some(Unary(f64::abs))),
    ("MIN", Some(Binary(f64::min))),
    ("MAX", Some(Binary(f64::max))),
    ("POW", Some(POWER)),
    ("SIGNUM", Some(Unary(signum))),
    ("RAD", Some(Unary(f64::to_radians))),
    ("DEG", Some(Unary(f64::to_degrees))),
];

/// The functions of an expression.
pub(super) const FUNCTIONS: &[(&str, Operation)] = &[
    ("abs", Unary(f64::abs)),
    ("acos", Unary(f64::acos)),
    ("asin", Unary(f64::asin)),
    ("atan", Unary(f64::atan)),
    ("cbrt", Unary(f64::cbrt)),
    ("ceil", Unary(f64::ceil)),
    ("cos", Unary(f64::cos)),
    ("cosh", Unary(f64::cosh)),
    ("cot", Unary(|a| a.tan().recip())),
    ("exp", Unary(f64::exp)),
    ("expm1", Unary(f64::exp_m1)),
    ("floor", Unary(f64::floor)),
    ("lg", Unary(f64::log10)),
    ("ln", Unary(f64::ln)),
    ("log", Unary(f64::ln)),
    ("log10", Unary(f64::log10)),
    ("log1p", Unary(f64::ln_1p)),
    ("log2", Unary(f64::log2)),
    ("logab", Binary(|base, a| a.log(base))),
    ("pow", POWER),
    ("signum", Unary(signum)),
    ("sin", Unary(f64::sin)),
    ("sinh", Unary(f64::sinh)),
    ("sqrt", Unary(f64::sqrt)),
    ("tan", Unary(f64::tan)),
    ("tanh", Unary(f64::tanh)),
];

impl Operation {
    pub(super) const fn arity(self) -> usize {
        match self {
            Unary(_) | Whole(_) => 1,
            Binary(_) => 2,
        }
    }
}

/// The remainder of the integer parts, with the sign of the divisor.
fn floor_mod(a: f64, b: f64) -> f64 {
    let remainder = a.trunc() % b.trunc();
    if remainder * b < 0.0 { remainder + b.trunc() } else { remainder }
}

fn signum(a: f64) -> f64 {
    if a == 0.0 { 0.0 } else { a.signum() }
}
