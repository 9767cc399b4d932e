//! Prepared statements, in both versions of the protocol, and raw block writes.
//!
//! Each layer imports only those below it:
//!
//! 1. `actions`, `raw_write`: the requests.
//! 2. `registry`, `statement`: the statements of a socket and their bound rows.
//! 3. `decode`: the formats of bound data.

mod actions;
mod decode;
mod raw_write;
mod registry;
mod statement;

pub(super) use actions::{handle, is_action};
pub(super) use raw_write::write_raw_block;
pub(super) use registry::Statements;
