//! Finds the objects that one node uses.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;

use model::{Clock as _, Result};
use routing::SystemClock;
use serde::{Deserialize, Serialize};
use store::cold::ObjectName;
use wal::Disk;

use crate::local::data_dir::CACHE_DIR;
use crate::local::scratch::{blocking, io_error};
use crate::local::vnodes::{Slot, Vnodes};

/// Stubs are three directories deep. The rest is for copies that an operator has made, and ends a loop of links.
const DEPTH_MAX: usize = 6;
/// The directories down to a vnode's `data` may be symbolic links to other disks.
const LINK_DEPTH_MAX: usize = 3;

/// What the leader asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Scope {
    /// The whole census.
    Names,
    /// The census without its names.
    Stamp,
}

/// One node's answer. A name is the two fields of an [`ObjectName`].
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Census {
    /// Taken before the names. `None` while files are moving to, from or within the node. Two equal stamps mean that none
    /// have moved in between.
    pub stamp: Option<u64>,
    /// Why the sweep must be postponed, if it must.
    pub doubt: Option<String>,
    /// The objects that are being uploaded.
    pub uploads: Vec<(u64, u128)>,
    /// The objects that have a stub anywhere in the data directory.
    pub stubs: Vec<(u64, u128)>,
}

pub(super) async fn take(vnodes: &Vnodes, clock: &SystemClock, scope: Scope) -> Result<Census> {
    let (stamp, reason) = (vnodes.data_dir().transit_stamp(), reason_to_postpone(vnodes, clock));
    if scope == Scope::Stamp {
        return Ok(Census { stamp, doubt: reason, ..Census::default() });
    }
    // First, because an upload ends only after its stub exists.
    let uploads = vnodes.cold().map(|cold| cold.uploads()).unwrap_or_default();
    let (disk, root) = (Arc::clone(vnodes.disk()), vnodes.data_dir().root().to_owned());
    let stubs = blocking(move || {
        let mut stubs = BTreeSet::new();
        find_stubs(&*disk, &root, 0, &mut stubs).map(|()| stubs)
    })
    .await?;
    let fields = |name: ObjectName| (name.store, name.number);
    Ok(Census {
        stamp,
        doubt: reason,
        uploads: uploads.into_iter().map(fields).collect(),
        stubs: stubs.into_iter().map(fields).collect(),
    })
}

fn reason_to_postpone(vnodes: &Vnodes, clock: &SystemClock) -> Option<String> {
    if clock.expiry_now_ns().is_none() {
        return Some("its clock is in doubt".to_owned());
    }
    // The directory of an offline vgroup may have been moved away with its stubs, and be put back later.
    let closed = vnodes.slots().into_iter().find(|(_, slot)| !matches!(slot, Slot::Online(_)));
    closed.map(|(vgroup, _)| format!("vgroup {vgroup} is offline"))
}

/// Blocks.
pub(super) fn find_stubs(
    disk: &dyn Disk,
    dir: &Path,
    depth: usize,
    stubs: &mut BTreeSet<ObjectName>,
) -> Result<()> {
    let entries = match disk.list(dir) {
        Ok(entries) => entries,
        Err(cause) if cause.kind() == ErrorKind::NotFound && depth > 0 => return Ok(()),
        Err(cause) => return Err(io_error("cannot search a directory for stubs", dir, cause)),
    };
    for entry in entries {
        stubs.extend(ObjectName::from_stub_name(&entry.name));
        let path = dir.join(&entry.name);
        let is_dir = entry.is_dir || (depth < LINK_DEPTH_MAX && leads_to_dir(&path)?);
        if is_dir && depth < DEPTH_MAX && ![CACHE_DIR, "lost+found"].contains(&entry.name.as_str()) {
            find_stubs(disk, &path, depth + 1, stubs)?;
        }
    }
    Ok(())
}

/// Follows a symbolic link. A disk that fails must not be mistaken for one without stubs. Blocks.
fn leads_to_dir(path: &Path) -> Result<bool> {
    match std::fs::metadata(path) {
        Ok(target) => Ok(target.is_dir()),
        Err(cause) if matches!(cause.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => Ok(false),
        Err(cause) => Err(io_error("cannot search a directory for stubs", path, cause)),
    }
}
