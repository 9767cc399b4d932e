//! Decides whether the source was restored or recovered since the group last read it.
//!
//! A restore takes the committed offsets back together with the rows, so the target may have changes that the source has
//! lost. A group that has run on the restored source has committed beyond the restore's jump in the versions.

use super::cut::{Offsets, has_progress};

/// Whether the target may be from before the source's last restore.
pub(super) fn is_unseen(offsets: &Offsets) -> bool {
    let mut restored = offsets.values().filter_map(|at| Some((at, at.restore_version?))).peekable();
    has_progress(offsets)
        && restored.peek().is_some()
        && restored.all(|(at, restore)| at.committed.unwrap_or(at.snapshot_version) < restore)
}

#[cfg(test)]
mod tests {
    use proto::v1;

    use super::*;

    #[test]
    fn a_restore_is_unseen_until_the_group_commits_beyond_it() {
        let check = |restore_version: Option<u64>, committed: Option<u64>| {
            let idle = v1::Offsets { restore_version, ..v1::Offsets::default() };
            is_unseen(&Offsets::from([(2, v1::Offsets { committed, ..idle }), (3, idle)]))
        };
        let committed = [None, Some(5), Some(99), Some(100), Some(101)];
        assert_eq!(committed.map(|at| check(None, at)), [false; 5]);
        assert_eq!(committed.map(|at| check(Some(100), at)), [false, true, true, false, false]);
    }
}
