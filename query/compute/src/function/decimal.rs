//! DECIMAL in expressions.
//!
//! Arrow's kernels truncate quotients, do not check results against the precision and convert floats inexactly. These
//! kernels compute in 256 bits, round half away from zero and fail on overflow.

pub mod arithmetic;
pub(super) mod compare;
pub(super) mod convert;
pub mod types;
pub mod unary;
pub(crate) mod wide;

use super::registry::Registry;

pub(super) fn register(registry: &mut Registry) {
    registry.kernel(arithmetic::ARITHMETIC);
    registry.kernel(convert::TO_DECIMAL);
    registry.kernel(convert::TO_DOUBLE);
    registry.kernel(unary::UNARY);
}
