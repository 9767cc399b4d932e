//! Runs the statements of one connection, and keeps its settings and transaction status.
//!
//! Each module imports only those after it:
//!
//! 1. `state`: passes statements to the engine, the catalog or COPY.
//! 2. `prepared`: what a Parse message leaves.
//! 3. `control`: transaction blocks, and the commands that the adapter answers itself.
//! 4. `reply`, `reports`: the result of a statement.
//! 5. `parse`: classifies statements.
//! 6. `settings`: SET and SHOW.

mod control;
mod parse;
mod prepared;
mod reply;
mod reports;
mod settings;
mod state;

pub(crate) use self::prepared::Prepared;
pub(crate) use self::reply::Reply;
pub(crate) use self::state::State;
