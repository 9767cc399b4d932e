//! Decides whether the source was restored or recovered since the group last read it.
//!
//! A restore takes the committed offsets back together with the rows, so the target may have changes that the source has
//! lost. A group that has run on the restored source has committed beyond the place of the restore in the WAL.

use std::collections::BTreeMap;

use client::Consumer;
use model::Result;

use super::cut::{Offsets, has_progress};

/// The write time that the server's `Offsets` call takes for the time of its last restore. To a server that was never
/// restored, or is too old to know the value, it is a time before all records.
const LAST_RESTORE_NS: i64 = -1_380_275_028;

/// For each assigned vgroup, the first version after the last restore. Without one, it is the start of the WAL.
pub(super) type Marks = BTreeMap<u32, u64>;

/// Asks the source for the marks.
pub(super) async fn fetch_marks(consumer: &Consumer, topic: &str) -> Result<Marks> {
    let found = consumer.offsets_for_time(topic, LAST_RESTORE_NS).await?;
    Ok(found.into_iter().map(|at| (at.vgroup, at.offset.cast_unsigned())).collect())
}

/// The marks that show a restore, because the WAL has older records. Fetch `offsets` last, since retention goes on.
pub(super) fn restored<'a>(marks: &'a Marks, offsets: &'a Offsets) -> impl Iterator<Item = (u32, u64)> {
    let marks = marks.iter().map(|(vgroup, mark)| (*vgroup, *mark));
    marks.filter(move |(vgroup, mark)| offsets.get(vgroup).is_some_and(|at| at.log_first < *mark))
}

/// Whether the target may be from before a restore. `known` has the marks that this process saw last.
pub(super) fn is_unseen(marks: &Marks, known: Option<&Marks>, offsets: &Offsets) -> bool {
    if let Some(known) = known {
        return restored(marks, offsets)
            .any(|(vgroup, mark)| known.get(&vgroup).is_some_and(|old| *old != mark));
    }
    // The server itself can move the offset of an idle group up to the mark.
    let has_passed = marks.iter().any(|(vgroup, mark)| {
        offsets.get(vgroup).is_some_and(|at| at.committed.unwrap_or(at.snapshot_version) > *mark)
    });
    has_progress(offsets) && !has_passed && restored(marks, offsets).next().is_some()
}

#[cfg(test)]
mod tests {
    use proto::v1;

    use super::*;

    #[test]
    fn a_restore_is_unseen_until_the_group_commits_beyond_it() {
        let check = |mark: u64, known: Option<u64>, committed: Option<u64>| {
            let offsets =
                Offsets::from([(2, v1::Offsets { committed, log_first: 5, ..v1::Offsets::default() })]);
            let known = known.map(|known| Marks::from([(2, known)]));
            is_unseen(&Marks::from([(2, mark)]), known.as_ref(), &offsets)
        };
        let committed = [None, Some(5), Some(9), Some(100), Some(101)];
        assert_eq!(committed.map(|at| check(5, None, at)), [false; 5]);
        assert_eq!(committed.map(|at| check(100, None, at)), [false, true, true, true, false]);
        assert_eq!(committed.map(|at| check(100, Some(100), at)), [false; 5]);
        assert_eq!(committed.map(|at| check(100, Some(5), at)), [true; 5]);
        // Retention has moved the start of the WAL.
        assert_eq!(committed.map(|at| check(5, Some(1), at)), [false; 5]);
    }
}
