//! Tidemark, the binary's parts: the command line, the server that it starts, the demo and the benchmarks.
//!
//! It is *not* for: what a database is or does. That lies in the crates below, which this wires together.

// Statements run other statements, so proving that their futures are `Send` goes deeper than the default limit.
#![recursion_limit = "256"]

pub mod bench;
mod child;
pub mod cli;
pub mod demo;
mod log_filter;
pub mod server;
mod text_reader;
