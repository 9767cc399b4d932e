//! Keeps retention from costing a group without members a gap, if the deleted records held nothing for it.
//!
//! A member passes such records by itself. For the other groups, the leader checks them before they are deleted, and
//! then moves the committed offset past them, so that the result outlives a restart or a failover.
//!
//! This is for a database without WAL_UNREAD_PERIOD. With it, `holds` passes such records before they are deleted.

use model::{Error, Result, Version};
use wal::Kind;

use crate::blocking::blocking;
use crate::propose::Checked;
use crate::record::OffsetRecord;
use crate::state::{GroupKey, VnodeState};
use crate::subscribe::UnreadSearch;

/// How long the check may delay the deletion.
const SEARCH_NS_MAX: i64 = 1_000_000_000;

/// The topic shows nothing from a group's committed offset `from` up to `to`.
pub(super) struct Pass {
    key: GroupKey,
    from: Version,
    to: Version,
}

/// Checks the records that are older than `period_s`, for each group without an owner. Only the leader does.
pub(super) async fn check(search: &UnreadSearch, period_s: i64) -> Result<Vec<Pass>> {
    let replica = &search.replica;
    let Ok(term) = replica.group.serving_term() else { return Ok(Vec::new()) };
    let (groups, end) = {
        let state = replica.state.read();
        (idle_groups(&state), state.applied().next())
    };
    if groups.is_empty() || period_s < 0 {
        return Ok(Vec::new());
    }
    search.tracker.enter_term(term);
    let kept_from_ns = replica.clock.now_ns().saturating_sub(period_s.saturating_mul(1_000_000_000));
    let search = search.clone();
    blocking(move || {
        let log = search.replica.group.log();
        let kept = log.version_at_time(kept_from_ns).map_err(Error::internal)?.min(end);
        // A position inside padding would read as a truncation.
        let kept = log.padding_at(kept).map_or(kept, |padding| padding.end.min(end));
        let expiring = Vec::from_iter(groups.into_iter().filter(|(_, from)| *from < kept));
        let unread_from = |key: &GroupKey, from: Version| {
            search.replica.state.read().skip_hidden(key.0, &key.1, from, log.first_version())
        };
        let ranges =
            Vec::from_iter(expiring.iter().map(|(key, from)| (key.clone(), unread_from(key, *from)..kept)));
        let found = search.find_all(&ranges, SEARCH_NS_MAX);
        let passes = expiring.into_iter().zip(found);
        Ok(passes.map(|((key, from), unread)| Pass { key, from, to: unread.next.min(kept) }).collect())
    })
    .await
}

/// Logs the passes whose first record has been deleted, unless the group has lost a message too.
pub(super) async fn store(search: &UnreadSearch, passes: Vec<Pass>) -> Result<()> {
    let first = search.replica.group.log().first_version();
    for Pass { key, from, to } in passes {
        // WAL_UNREAD_PERIOD may have been in force before.
        let unread = search.replica.state.read().skip_hidden(key.0, &key.1, from, first);
        let has_lost = has_lost_row(&search.replica.state.read(), &key, first);
        if from >= first || has_lost || search.tracker.gap_from(&key, unread, first) < first {
            continue;
        }
        let to = to.max(first);
        if search.replica.state.read().would_hide_restore(key.0, from, to) {
            continue;
        }
        let record = OffsetRecord::Pass { topic: key.0, group: key.1, from, to };
        search
            .replica
            .proposer
            .pipelined(|_, _, _| Checked::new(Kind::Offset, record.encode()).map(Some))
            .await?;
    }
    Ok(())
}

/// Whether the group's committed row is at or before a deleted message. The commit of a row that retention has deleted
/// stores an arbitrary deleted version, so this compares row numbers.
fn has_lost_row(state: &VnodeState, (topic, group): &GroupKey, first: Version) -> bool {
    let row = state.groups.get(*topic, group).and_then(|group| group.committed.as_ref()?.row());
    row.zip(state.deleted_tail(*topic, first)).is_some_and(|(row, tail)| row < tail.row)
}

/// The idle groups, each with its committed offset.
fn idle_groups(state: &VnodeState) -> Vec<(GroupKey, Version)> {
    let groups = state.topics.iter().flat_map(|topic| {
        let offsets = state.groups.of_topic(topic.id);
        offsets.filter_map(move |(name, group)| Some(((topic.id, name.clone()), group.idle_offset()?)))
    });
    groups.collect()
}
