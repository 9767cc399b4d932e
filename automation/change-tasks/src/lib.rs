//! What alerts, streams and continuous queries share. All are tasks that the catalog defines, that run on one leader, and
//! that read the change feed or run on a timer. This crate supervises such tasks, and keeps their read positions and
//! schedules. It stores nothing.

mod cursors;
mod restart;
mod schedule;
mod supervisor;

pub use cursors::{Cursor, Cursors, log_ends};
pub use restart::Restart;
pub use schedule::{Period, Schedule, Ticks, wait_until};
pub use supervisor::{Signal, Supervisor, Tasks};
