//! A history of writes in several protocols, and the check that a server has all that was acknowledged in it.
//!
//! Each [`Workload`] writes through [`Clients`], and notes every acknowledgement in a [`Ledger`]. After a power loss,
//! [`violations`] compares a restarted server with that ledger. A request without an answer may or may not have
//! taken effect.
//!
//! `tests/simulation/tests/power_loss/` includes this module too, and has its own `crate::support` and `crate::mqtt`.

mod check;
mod clients;
mod ledger;
mod table;
mod workload;

pub use check::{Promise, violations};
pub use clients::Clients;
pub use ledger::{Acknowledged, Ledger};
pub use table::Table;
pub use workload::{Workload, create_database};

/// The error says which request failed, or what was wrong with its answer.
pub type Outcome<T = ()> = Result<T, String>;

fn ensure(condition: bool, failure: impl FnOnce() -> String) -> Outcome {
    if condition { Ok(()) } else { Err(failure()) }
}
