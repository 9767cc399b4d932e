//! SQL functions, casts and type coercion, and the UDFs that implement them.
//!
//! The dialect treats NULL, invalid text and overflow differently from DataFusion, so all scalar functions are ours.
//! Standard SQL has its own functions, in `standard`.
//! Every UDF in a plan can be rebuilt on another node: see [`encode_udf`] and [`encode_udaf`].
//!
//! To add a function, add one entry to the `register` function of its module. It gives the name, the arity, a function
//! that checks the arguments, and one that computes a batch:
//!
//! ```text
//! registry.scalar("sqrt", 1..=1, bind_doubles, |(), args| unary(args, f64::sqrt));
//! ```
//!
//! A kernel computes on whole slices with the loops of `vector`, and keeps a constant argument as one value.
//!
//! Then add a call to a file in `query/src/tests/corpus`, which the codec test reads, and list the function in
//! [`model::NEWER_NAMES`].

mod aggregate;
mod blob;
pub mod calendar_frame;
mod call;
pub mod cast;
mod catalog;
pub(crate) mod cipher;
mod codec;
pub mod coerce;
mod column_cast;
pub mod comoments;
pub mod compare;
pub mod conditional;
#[cfg(test)]
mod constant_tests;
mod context;
pub mod conversion;
pub mod counter;
pub mod decimal;
mod encoding;
mod evaluator;
pub mod extreme;
pub(crate) mod geometry;
pub(crate) mod hash;
mod hyperloglog;
mod iso8601;
pub mod json;
pub mod kernel;
pub mod long_integers;
pub(crate) mod mask;
pub mod math;
pub mod multi_row;
mod number_text;
pub mod ordered;
pub mod over;
pub mod pattern;
mod percentile;
mod random;
mod registry;
pub mod selector;
pub mod sequence;
pub mod standard;
pub mod statistics;
mod string;
mod sum;
mod system;
mod text_length;
mod text_rows;
pub mod time;
mod time_format;
mod unsupported;
mod vector;
mod week;
pub mod window;

pub use call::{Aggregation, Call};
pub use catalog::registered_names;
pub use catalog::{category, is_aggregate, is_count, is_non_scalar, is_selector, lookup};
pub use codec::{decode_udaf, decode_udf, encode_udaf, encode_udf};
pub use column_cast::ColumnCast;
pub use context::BindContext;
pub use evaluator::Compiled;
pub use evaluator::Evaluator;
pub use registry::{Category, Function, Kind};
pub use standard::standard_function_names;
pub(crate) use vector::bits::{pack, pack_flags};
