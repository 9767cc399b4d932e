//! Values, and the operators and mathematical functions on them.

mod value;

pub(crate) use value::{Type, Value};
