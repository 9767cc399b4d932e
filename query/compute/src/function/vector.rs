//! Loops over whole arrays, which the functions of both SQL modes share.
//!
//! They compute on value slices, including the slots of NULLs, and combine validity bitmaps separately. They are
//! written so that the compiler vectorizes them for baseline x86-64. A function that returns an `Option` declines
//! unusual input, and its caller then takes a general path.

pub(super) mod bits;
pub(super) mod compare;
pub(super) mod floats;
pub(super) mod integers;
pub(super) mod like;
mod operand;
pub(super) mod select;
#[cfg(test)]
pub(super) mod tests;
pub(super) mod text;
pub(super) mod time;
pub(super) mod widen;

pub(super) use operand::{Operand, array_of, values_of, zip_map};
