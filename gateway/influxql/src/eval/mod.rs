//! Evaluates a SELECT over the rows of one series. It is synchronous, and knows no engine.
//!
//! Each call is a `column`: its points are reduced in each window, filled, transformed and paged, in this order. `join` lines the
//! columns up by time, and `projection` computes the selected expressions. A raw query needs only the last of these.

mod column;
mod fill;
mod integral;
mod join;
mod point;
mod projection;
mod reduce;
mod selectors;
mod transform;
pub(crate) mod window;

pub(crate) use column::{Layout, Pager};
pub(crate) use fill::FILLED_WINDOWS_MAX;
pub(crate) use join::{Join, Step};
pub(crate) use point::{heap_bytes, order};
pub(crate) use projection::Projection;
