//! The mathematical functions.

use super::Value;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Math {
    Abs,
    Acos,
    Asin,
    Atan,
    Atan2,
    Ceil,
    Cos,
    Exp,
    Floor,
    Ln,
    Log,
    Log2,
    Log10,
    Pow,
    Round,
    Sin,
    Sqrt,
    Tan,
}

impl Math {
    pub fn named(name: &str) -> Option<Self> {
        Some(match name {
            "abs" => Self::Abs,
            "acos" => Self::Acos,
            "asin" => Self::Asin,
            "atan" => Self::Atan,
            "atan2" => Self::Atan2,
            "ceil" => Self::Ceil,
            "cos" => Self::Cos,
            "exp" => Self::Exp,
            "floor" => Self::Floor,
            "ln" => Self::Ln,
            "log" => Self::Log,
            "log2" => Self::Log2,
            "log10" => Self::Log10,
            "pow" => Self::Pow,
            "round" => Self::Round,
            "sin" => Self::Sin,
            "sqrt" => Self::Sqrt,
            "tan" => Self::Tan,
            _ => return None,
        })
    }

    pub fn arity(self) -> usize {
        if matches!(self, Self::Atan2 | Self::Log | Self::Pow) { 2 } else { 1 }
    }

    /// `Null` unless the arguments are numbers. A function of one argument ignores `second`.
    ///
    /// `abs`, `ceil`, `floor` and `round` keep the type of an integer.
    pub fn apply(self, first: &Value, second: &Value) -> Value {
        match (self, first) {
            (Self::Abs, Value::Integer(value)) => Value::Integer(value.wrapping_abs()),
            (Self::Abs | Self::Ceil | Self::Floor | Self::Round, Value::Integer(_) | Value::Unsigned(_)) => {
                first.clone()
            }
            _ => first
                .as_f64()
                .and_then(|x| self.on_floats(x, second.as_f64()))
                .map_or(Value::Null, Value::Float),
        }
    }

    fn on_floats(self, x: f64, y: Option<f64>) -> Option<f64> {
        Some(match self {
            Self::Abs => x.abs(),
            Self::Acos => x.acos(),
            Self::Asin => x.asin(),
            Self::Atan => x.atan(),
            Self::Atan2 => x.atan2(y?),
            Self::Ceil => x.ceil(),
            Self::Cos => x.cos(),
            Self::Exp => x.exp(),
            Self::Floor => x.floor(),
            Self::Ln => x.ln(),
            Self::Log => x.log(y?),
            Self::Log2 => x.log2(),
            Self::Log10 => x.log10(),
            Self::Pow => x.powf(y?),
            Self::Round => x.round(),
            Self::Sin => x.sin(),
            Self::Sqrt => x.sqrt(),
            Self::Tan => x.tan(),
        })
    }
}
