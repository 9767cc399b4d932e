//! Which backups restore a group to a given time, and which times the backups cover. Pure functions.
//!
//! Backups are numbered by their place in `listings`. A time belongs to the backup after the last one that was taken
//! before it.

use std::ops::RangeInclusive;

use model::backup::{Group, Listing, MNODE_GROUP};

/// The backups that a group is restored from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Chain {
    /// The backup with the checkpoint and data files. Without one, the WAL begins at version 0.
    pub checkpoint: Option<usize>,
    /// The backups whose WALs are joined, oldest first. There is at least one.
    pub logs: Vec<usize>,
}

/// The chain that restores `id` to `time_ns` from `listings`, whose last is the backup that the time belongs to.
pub(super) fn chain(listings: &[Listing], id: u32, time_ns: i64) -> Option<Chain> {
    let last = listings.len().checked_sub(1)?;
    let reachable = reachable(listings, id);
    let is_old_enough = |group: &Group| group.checkpoint_ns <= time_ns;
    let find = |fits: &dyn Fn(usize, &Group) -> bool| {
        reachable.iter().find(|(backup, group)| fits(*backup, group)).map(|(backup, _)| *backup)
    };
    // The last backup's checkpoint is the last resort: a later ALTER DATABASE .. KEEP may have removed some of its files.
    let (start, has_checkpoint) = find(&|backup, group| backup < last && is_old_enough(group))
        .map(|backup| (backup, true))
        .or_else(|| find(&|_, group| group.first_version == 0).map(|backup| (backup, false)))
        .or_else(|| find(&|_, group| is_old_enough(group)).map(|backup| (backup, true)))?;
    let mut current = reachable.iter().find(|(backup, _)| *backup == start)?;
    let mut logs = vec![start];
    while current.0 < last {
        let continues = |(backup, later): &&(usize, &Group)| {
            *backup > current.0 && later.first_version <= current.1.next_version
        };
        let next = reachable.iter().find(continues)?;
        if logs.len() == 1 && next.1.first_version <= current.1.first_version {
            logs.clear();
        }
        logs.push(next.0);
        current = next;
    }
    Some(Chain { checkpoint: has_checkpoint.then_some(start), logs })
}

/// The backups from which the WAL of `id` leads to the last one without a gap, newest first.
fn reachable(listings: &[Listing], id: u32) -> Vec<(usize, &Group)> {
    let (mut found, mut first_version) = (Vec::new(), None);
    for (backup, listing) in listings.iter().enumerate().rev() {
        match (listing.group(id), first_version) {
            (None, None) => break,
            (Some(group), first) if first.is_none_or(|first| first <= group.next_version) => {
                first_version = Some(group.first_version.min(first.unwrap_or(u64::MAX)));
                found.push((backup, group));
            }
            _ => {}
        }
    }
    found
}

/// The times that are certain to be covered, in ascending order.
pub(super) fn ranges(listings: &[Listing]) -> Vec<RangeInclusive<i64>> {
    let mut ranges: Vec<RangeInclusive<i64>> = Vec::new();
    for count in 1..=listings.len() {
        let Some(range) = listings.get(..count).and_then(range_of_last) else { continue };
        // A clock was wrong. The times up to the next backup are covered by that one, if at all.
        if listings.iter().skip(count).any(|later| later.taken_ns < *range.end()) {
            continue;
        }
        let joined = ranges.pop_if(|before| before.end().saturating_add(1) >= *range.start());
        ranges.push(*joined.as_ref().unwrap_or(&range).start()..=*range.end());
    }
    ranges
}

fn range_of_last(listings: &[Listing]) -> Option<RangeInclusive<i64>> {
    let (last, earlier) = listings.split_last()?;
    let mut first_ns = last.group(MNODE_GROUP)?.created_ns;
    if let Some(before) = earlier.last() {
        // The last writes of a vgroup that is gone are in no backup, and the listings do not say when it went.
        let is_gone = |group: &Group| !group.is_retired && last.group(group.id).is_none();
        let has_gap = before.groups.iter().any(is_gone);
        first_ns = if has_gap { last.taken_ns } else { before.taken_ns.saturating_add(1).min(last.taken_ns) };
    }
    for group in &last.groups {
        let earliest = |(_, found): (usize, &Group)| match found.first_version {
            0 => i64::MIN,
            _ => found.checkpoint_ns,
        };
        let earliest_ns = reachable(listings, group.id).into_iter().map(earliest).min()?;
        if earliest_ns > group.created_ns {
            first_ns = first_ns.max(earliest_ns);
        }
    }
    (first_ns <= last.taken_ns).then_some(first_ns..=last.taken_ns)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Backups of one group: when each was taken, the time of its checkpoint, and the versions in its WAL.
    fn backups(all: &[(i64, i64, std::ops::Range<u64>)]) -> Vec<Listing> {
        let listing = |(taken_ns, checkpoint_ns, wal): &(i64, i64, std::ops::Range<u64>)| {
            let (first_version, next_version) = (wal.start, wal.end);
            let group = Group {
                id: 1,
                checkpoint_ns: *checkpoint_ns,
                first_version,
                next_version,
                ..Group::default()
            };
            Listing { taken_ns: *taken_ns, groups: vec![group], ..Listing::default() }
        };
        all.iter().map(listing).collect()
    }

    #[test]
    fn a_complete_wal_needs_no_checkpoint() {
        let listings = backups(&[(100, 90, 0..10)]);
        assert_eq!(chain(&listings, 1, 50), Some(Chain { checkpoint: None, logs: vec![0] }));
        assert_eq!(ranges(&listings), Vec::from_iter(Some(0..=100)));
    }

    #[test]
    fn later_wals_continue_an_earlier_checkpoint() {
        let listings = backups(&[(100, 90, 5..10), (200, 250, 10..20), (300, 290, 15..30)]);
        assert_eq!(chain(&listings, 1, 210), Some(Chain { checkpoint: Some(0), logs: vec![0, 1, 2] }));
        assert_eq!(chain(&listings, 1, 260), Some(Chain { checkpoint: Some(1), logs: vec![1, 2] }));
        assert_eq!(ranges(&listings), Vec::from_iter(Some(90..=300)));
    }

    #[test]
    fn a_gap_in_the_wal_is_a_gap_in_time() {
        let listings = backups(&[(100, 90, 5..10), (200, 180, 11..20)]);
        assert_eq!(chain(&listings, 1, 179), None);
        assert_eq!(chain(&listings, 1, 180), Some(Chain { checkpoint: Some(1), logs: vec![1] }));
        assert_eq!(ranges(&listings), [90..=100, 180..=200]);
    }
}
