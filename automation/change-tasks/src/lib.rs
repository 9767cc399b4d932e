//! What alerts and streams share. Both are tasks that the catalog defines, that run on one leader, and that read the
//! change feed. This crate supervises such tasks and keeps their read positions. It stores nothing.

mod cursors;
mod restart;
mod supervisor;

pub use cursors::{Cursor, Cursors, log_ends};
pub use restart::Restart;
pub use supervisor::{Signal, Supervisor, Tasks};
