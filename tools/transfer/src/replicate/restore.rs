//! Decides whether the source was restored or recovered since the group last read it.
//!
//! A restore takes the committed offsets back together with the rows, so the target may have changes that the source has
//! lost. A group that has run on the restored source has committed beyond the restore's jump in the versions. Retention does
//! not move the offset across that jump.

use model::Version;
use model::backup::day_of_version;
use proto::v1;

use super::cut::Offsets;

/// A version within the jump of the vgroup's last restore, if it had one. Each restore raises the day in the versions.
pub(super) fn jump(at: &v1::Offsets) -> Option<u64> {
    Some(day_of_version(Version(at.log_end)).0).filter(|day| *day > 0)
}

/// Whether the source was restored, and the group has not run since. A group that the backup lacks looks like a new one.
pub(super) fn is_unseen(offsets: &Offsets) -> bool {
    let mut restored = offsets.values().filter_map(|at| Some((at, jump(at)?))).peekable();
    restored.peek().is_some()
        && restored.all(|(at, restore)| at.committed.unwrap_or(at.snapshot_version) < restore)
}

#[cfg(test)]
mod tests {
    use model::backup::version_after_restore;

    use super::*;

    #[test]
    fn a_restore_is_unseen_until_the_group_commits_beyond_it() {
        let check = |end: Version, committed: Option<u64>| {
            let idle = v1::Offsets { log_end: end.0, ..v1::Offsets::default() };
            is_unseen(&Offsets::from([(2, v1::Offsets { committed, ..idle }), (3, idle)]))
        };
        let mut end = Version(100);
        assert!(!check(end, Some(5)) && !check(end, None));
        // Three times on one day, and with a clock that is behind.
        for at_s in [1_800_000_000, 1_800_000_001, 1_800_000_002, 5] {
            let next = version_after_restore(end, at_s * 1_000_000_000);
            let committed = [None, Some(5), Some(end.0), Some(next.0)];
            assert_eq!(committed.map(|at| check(next, at)), [true, true, true, false]);
            end = next;
        }
    }
}
