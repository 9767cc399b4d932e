//! The server's side of an online backup, and the offline steps of a restore. `docs/decisions/0025-backup.md` gives the
//! reasons.
//!
//! - `capture` takes snapshots that agree with each other, and `running` keeps them while a client reads them.
//! - `coverage` finds the backups that hold a group at a given time, and `plan` lists their files.
//! - `finish` turns those files into a data directory, and `report` tells the user what has changed.

mod capture;
mod coverage;
mod finish;
mod plan;
mod report;
mod running;

pub use finish::finish_restore;
pub use plan::{PlannedFile, RestorePlan, plan_restore};
pub use report::RestoreReport;
pub use running::Backup;
pub(crate) use running::Backups;
