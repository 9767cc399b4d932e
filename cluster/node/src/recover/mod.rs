//! Makes a single node of the data directories that are left of a cluster. Everything here blocks.
//!
//! - `survey` locks the directories, chooses the newest replica of each group and says what may be missing.
//! - `build` copies those replicas, and restores them as if they were a backup.
//!
//! The surviving directories are only read. The result has no cluster id, so the old nodes cannot take it for a peer.

mod build;
mod survey;

pub use survey::{Replica, RescuedVgroup, Survey, SurvivingVgroup};
