//! Alerts on a query. Each runs a SELECT at an interval, and keeps one alarm for each key that it returns.
//!
//! The layers, from the top:
//! - `compile` makes the topic that stores one, and `run` is its task.
//! - `select` runs the query once, and `checkpoint` stores the keys that wait for FOR.
//! - `sources` checks what a query reads, `rows` finds the keys of a result, and `originator` names them.
//! - `keys` decides what to raise and clear. It is synchronous.

mod checkpoint;
mod compile;
mod keys;
mod originator;
mod rows;
mod run;
mod select;
mod sources;

pub(super) use self::run::run;
