//! The mnode and vnodes stored on this node, and the [`routing`] clients that call them directly.
//!
//! Each module imports only those listed after it:
//!
//! 1. `node`: opens and closes a node without a cluster.
//! 2. `leaders`, `mnode_client`, `report`, `snapshots`, `snapshot`, `scrub`, `sweep`: the routing traits for the whole
//!    node, its search for damage, and the deletion of unused objects.
//! 3. `control`, `convert`, `space_watch`: apply the mnode's changes to the vnodes, and watch their disk space.
//! 4. `vnodes`, `vnode_client`, `write_lease`, `write_meter`, `service_readers`, `clock_file`: the open vnodes, their clients
//!    and readers, and the stored clock.
//! 5. `write_admission`, `guarded_disk`, `disk_reserve`: who may use the last free space.
//! 6. `backup_pins`, `remote_file`: what backups need of the cold store.
//! 7. [`data_dir`], [`tier`], `disk_watch`, `identity`, [`zone_file`], [`permissions`], `scratch`, `checked_text`: the files and
//!    directories.

mod backup_pins;
mod checked_text;
pub(crate) mod clock_file;
pub(crate) mod control;
mod convert;
pub mod data_dir;
mod disk_reserve;
pub(crate) mod disk_watch;
mod guarded_disk;
pub(crate) mod identity;
pub(crate) mod leaders;
pub(crate) mod mnode_client;
mod node;
pub mod permissions;
mod remote_file;
pub(crate) mod report;
pub(crate) mod scratch;
pub(crate) mod scrub;
mod service_readers;
mod snapshot;
pub(crate) mod snapshots;
pub(crate) mod space_watch;
pub(crate) mod sweep;
pub mod tier;
pub(crate) mod vnode_client;
pub(crate) mod vnodes;
mod write_admission;
pub(crate) mod write_lease;
mod write_meter;
pub mod zone_file;

pub use node::LocalNode;
