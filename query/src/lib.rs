//! Plans queries for DataFusion and starts them. Also compiles topic filters and analyzes the queries of streams.
//!
//! The code here runs once for each statement or batch, so release builds optimize it only lightly. Code that runs for
//! each row belongs in [`compute`], and parsing in [`sql`]. Their modules are re-exported for the crates above.
//!
//! This crate does not store rows (see [`source::VnodeSource`]), execute DDL or define a client protocol.
//!
//! Each module may import only those named after it. A test checks this list.
//!
//! 1. [`engine`], [`topic`], [`stream`], [`distributed`]: execution
//! 2. [`plan`], `binder`: planning

mod binder;
pub mod distributed;
pub mod engine;
pub mod plan;
pub mod stream;
#[cfg(test)]
mod tests;
pub mod topic;

pub use compute::calendar::{WallClock, zone_text};
pub use compute::error::from_datafusion;
pub use compute::{expr, float_order, function, memory, operator, source};
pub use sql::{ast, binding, collisions, insert, lexer, literal, opaque, parser};
