//! Streams: continuous queries that keep a super table up to date.
//!
//! `statement` and `create` execute the statements. `runner` reads the changes of each stream's source on the mnode's
//! leader, and `compute` turns them into rows of the target.

mod compute;
mod create;
mod runner;
mod statement;

pub use runner::StreamSupervisor;
