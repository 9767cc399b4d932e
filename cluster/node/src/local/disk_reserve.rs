//! `DIR/RESERVE`: disk space that a cluster node holds back, so that rows can expire on a full disk.
//!
//! Replicas delete data files only after a majority has logged that, which needs room for elections, for the records
//! before it and for a checkpoint. A node that is short of space and has expired files therefore deletes its reserve. It
//! refuses writes for a while then, or they would take that room.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use routing::DiskSpace;
use tokio::sync::watch;
use tokio::time::timeout;
use wal::Disk;

use super::scratch::blocking;
use super::vnodes::Vnodes;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const RESERVE_BYTES_MAX: u64 = 256 << 20;
/// The reserve is at most this part of the file system.
const RESERVE_SHARE: u64 = 16;
/// There is no need for a reserve while more is free.
const AMPLE_BYTES: u64 = 8 << 30;
/// Expired files that stay for this many checks are stuck: a leader looks for them every 2 s.
const STUCK_CHECKS: u32 = 4;
/// The longest refusal of writes. It covers an election and two attempts to expire.
const LENT_CHECKS: u32 = 20;

/// What a check finds.
#[derive(Clone, Copy, Debug)]
struct Facts {
    space: DiskSpace,
    has_reserve: bool,
    has_expired_files: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    Create { bytes: u64 },
    Release,
}

/// Decides when the reserve is created and released. No I/O.
#[derive(Debug, Default)]
struct Policy {
    stuck_checks: u32,
    /// For how many more checks writes are refused.
    lent_checks: u32,
}

impl Policy {
    fn check(&mut self, facts: Facts) -> Option<Action> {
        let Facts { space: DiskSpace { free_bytes, total_bytes }, has_reserve, has_expired_files } = facts;
        let bytes = RESERVE_BYTES_MAX.min(total_bytes / RESERVE_SHARE);
        self.lent_checks = if has_expired_files { self.lent_checks.saturating_sub(1) } else { 0 };
        let is_stuck = has_reserve && has_expired_files && free_bytes < bytes;
        self.stuck_checks = if is_stuck { self.stuck_checks + 1 } else { 0 };
        if self.stuck_checks >= STUCK_CHECKS {
            (self.stuck_checks, self.lent_checks) = (0, LENT_CHECKS);
            return Some(Action::Release);
        }
        // Not from the space that its release, or an operator who deleted it, has just freed.
        (!has_reserve && (2 * bytes..AMPLE_BYTES).contains(&free_bytes)).then_some(Action::Create { bytes })
    }
}

/// Keeps the reserve of a node until `stop` is set.
pub(crate) async fn keep(vnodes: Arc<Vnodes>, mut stop: watch::Receiver<bool>) {
    let mut policy = Policy::default();
    loop {
        let node = Arc::clone(&vnodes);
        if let Ok(Some(facts)) = blocking(move || Ok(observe(&node))).await {
            let action = policy.check(facts);
            vnodes.refuse_writes(policy.lent_checks > 0);
            if let Some(action) = action {
                let (disk, path) = (Arc::clone(vnodes.disk()), vnodes.data_dir().reserve_file());
                if let Ok(Err(error)) = blocking(move || Ok(act(&*disk, &path, action))).await {
                    tracing::debug!(?action, %error, "cannot change the disk reserve");
                }
            }
        }
        if timeout(CHECK_INTERVAL, stop.wait_for(|stop| *stop)).await.is_ok() {
            return;
        }
    }
}

/// Blocks.
fn observe(vnodes: &Vnodes) -> Option<Facts> {
    let space = vnodes.data_dir().space()?;
    let has_expired_files =
        space.free_bytes < AMPLE_BYTES && vnodes.online().iter().any(|vnode| vnode.has_expired_files());
    Some(Facts { space, has_reserve: vnodes.data_dir().reserve_file().exists(), has_expired_files })
}

/// Blocks.
fn act(disk: &dyn Disk, path: &Path, action: Action) -> io::Result<()> {
    match action {
        Action::Create { bytes } => {
            let reserved = disk.create(path)?.reserve(bytes);
            reserved.or_else(|error| disk.remove(path).and(Err(error)))
        }
        Action::Release => {
            tracing::warn!(
                "the disk is full: releasing its reserve, and refusing writes until expired rows are deleted"
            );
            disk.remove(path)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    /// A file system of 160 MiB, whose reserve is 10 MiB.
    fn facts(free_mib: u64, has_reserve: bool, has_expired_files: bool) -> Facts {
        Facts {
            space: DiskSpace { free_bytes: free_mib * MIB, total_bytes: 160 * MIB },
            has_reserve,
            has_expired_files,
        }
    }

    #[test]
    fn the_reserve_is_created_only_with_room_to_spare() {
        let action = |free_mib| Policy::default().check(facts(free_mib, false, false));
        assert_eq!([19, 20, 9_000].map(action), [None, Some(Action::Create { bytes: 10 * MIB }), None]);
    }

    #[test]
    fn it_is_released_only_for_expired_files_that_a_full_disk_keeps() {
        for (facts, releases) in
            [(facts(0, true, true), 1), (facts(0, true, false), 0), (facts(10, true, true), 0)]
        {
            let mut policy = Policy::default();
            let actions = (0..STUCK_CHECKS).filter_map(|_| policy.check(facts));
            assert_eq!(actions.filter(|action| *action == Action::Release).count(), releases, "{facts:?}");
        }
    }

    #[test]
    fn writes_are_refused_until_the_files_are_gone_but_not_for_ever() {
        for (has_expired_files, refusals) in [(false, 0), (true, LENT_CHECKS - 1)] {
            let mut policy = Policy::default();
            while policy.check(facts(0, true, true)).is_none() {}
            let refused = (0..100).filter(|_| {
                policy.check(facts(10, false, has_expired_files));
                policy.lent_checks > 0
            });
            assert_eq!(refused.count(), refusals as usize);
        }
    }
}
