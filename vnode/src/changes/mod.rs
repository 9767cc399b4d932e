//! The change feed: which tables and times the records of a WAL changed.
//!
//! The vnode keeps no state for a reader. Each request names its position, so the next one can go to another leader.

mod decode;
mod read;
mod spacing;
mod types;

pub(crate) use read::{
    fill, find, last, mark_power_loss, seek, skip_deleted, skip_unchanged, wait, wait_for_relation,
};
pub use spacing::Spacing;
pub use types::{Change, ChangeBatch, ChangeRecord, ChangesRequest};
