//! The offline steps of a restore. `docs/decisions/0025-backup.md` gives the reasons.
//!
//! - `coverage` finds the backups that hold a group at a given time, and `plan` lists their files.
//! - `cold` puts the old data files into a cold store, if the user asks for that.
//! - `finish` turns those files into a data directory, and `report` tells the user what has changed.

mod clocks;
mod cold;
mod coverage;
mod finish;
mod plan;
mod report;

pub use cold::{ColdRestore, ColdTarget};
pub use finish::finish_restore;
pub use plan::{PlannedFile, RestorePlan, plan_restore};
pub use report::RestoreReport;
