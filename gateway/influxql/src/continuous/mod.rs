//! Continuous queries: a SELECT .. INTO that runs on a timer, on the mnode's leader.
//!
//! Each module imports only those after it:
//!
//! 1. `import`, `statement`, `show`: a query from InfluxDB, CREATE, DROP and SHOW.
//! 2. `supervisor`: one task for each database.
//! 3. `runner`: that task, which runs the database's queries in order.
//! 4. `statuses`: stores what the runs have done.
//! 5. `progress`: whether a query runs, and which intervals it has missed. It is synchronous.
//! 6. `timing`: the due times and the time range of each run.
//! 7. `stored`: reads the text that the mnode has.

mod import;
mod progress;
mod runner;
mod show;
mod statement;
mod statuses;
mod stored;
mod supervisor;
#[cfg(test)]
mod tests;
mod timing;

pub(crate) use self::import::import_query;
pub(crate) use self::show::{show_queries, show_status};
pub(crate) use self::statement::{create, drop_query};
pub use self::supervisor::ContinuousSupervisor;
