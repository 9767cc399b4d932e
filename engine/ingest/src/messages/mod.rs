//! Rows from messages that have no declared types, such as JSON telemetry, text and CSV.
//!
//! A decoder turns a payload into [`Series`], and a [`Binder`] turns those into the rows of their tables. Neither fails
//! for a value: what cannot be stored goes to [`Rejections`], and the rest is kept.

mod bind;
pub mod json;
mod json_tree;
#[cfg(test)]
mod lenient_tests;
mod lenient_tokens;
mod limits;
mod rejections;
mod series;
#[cfg(test)]
mod tests;
mod tolerant_json;

pub use bind::{Binder, BoundTag, ChildRows, Row, second_time};
pub use json_tree::JsonTree;
pub use limits::{MESSAGE_BYTES_MAX, MESSAGE_ROWS_MAX, bad_payload, check_size};
pub use rejections::Rejections;
pub use series::{Field, Point, Series};
