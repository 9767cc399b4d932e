//! The SQL dialect: parses statements, plans queries for DataFusion and executes them. Also compiles topic filters and
//! decodes schemaless writes.
//!
//! This crate does not store rows (see [`source::VnodeSource`]), execute DDL or define a client protocol.
//!
//! A module imports only from its own layer and the layers below. A test checks this against the following list, in
//! which each module may use only those named after it.
//!
//! 1. Execution: [`engine`], [`topic`], [`stream`], [`distributed`]
//! 2. Planning: [`plan`], `binder`
//! 3. Physical operators: [`operator`]
//! 4. Functions: [`function`]
//! 5. Shared types: [`source`], [`memory`], `session`, `calendar`, `expr`, `signed_zeros`, `error`, `tree`
//! 6. Parsing: [`insert`], [`schemaless`], [`parser`], [`binding`], [`literal`], [`lexer`], [`ast`], `visitor`, `opaque`

pub mod ast;
mod binder;
pub mod binding;
mod calendar;
pub mod distributed;
pub mod engine;
mod error;
mod expr;
pub mod function;
pub mod insert;
pub mod lexer;
pub mod literal;
pub mod memory;
mod opaque;
pub mod operator;
pub mod parser;
pub mod plan;
pub mod schemaless;
mod session;
mod signed_zeros;
pub mod source;
pub mod stream;
#[cfg(test)]
mod tests;
pub mod topic;
mod tree;
mod visitor;

pub use calendar::zone_text;
pub use error::from_datafusion;
