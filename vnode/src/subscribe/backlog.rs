//! Decides whether a consumer group has drained a sealed vnode.
//!
//! Comparing offsets is not enough: consumers do not commit past records that their topic does not show.

use model::{Result, Version};
use wal::WalReader;

use super::compiled::{Compiled, TopicCache};
use super::evaluate::BlockSchemas;
use super::read_tracker::ReadTracker;
use super::unread::shows;
use crate::replica::Replica;
use crate::state::{GroupKey, GroupState};

/// Bytes of WAL that one call reads. The next call continues where it stopped.
const SCAN_BYTES_MAX: u64 = 8 << 20;

/// Whether a reader that resumes at the group's stored position may still deliver a message or report a gap.
pub(crate) fn has_backlog(
    replica: &Replica,
    topics: &TopicCache,
    tracker: &ReadTracker,
    key: &GroupKey,
) -> bool {
    let wal = replica.group.log();
    let (topic, position, end) = {
        let state = replica.state.read();
        if state.sealed_at().is_none() {
            return true;
        }
        let Some(definition) = state.topics.get(key.0) else { return false };
        let group_state = state.groups.get(key.0, &key.1);
        if group_state.is_some_and(|group_state| group_state.snapshot.is_some()) {
            return true;
        }
        // Readers report a topic that does not compile.
        let Ok(topic) = topics.get(definition, |owner| state.current_schema(owner).cloned()) else {
            return true;
        };
        if !topic.has_table(&state) {
            let position = group_state.and_then(GroupState::resume_point).unwrap_or_default();
            return topic.awaits_reload(&state) && position.max(wal.first_version()) < state.shown_end();
        }
        (topic, group_state.and_then(GroupState::resume_point), state.shown_end())
    };
    let first = wal.first_version();
    let position = replica.state.read().skip_hidden(key.0, &key.1, position.unwrap_or(first), first);
    let mut at = tracker.unread_from(key, tracker.probed_to(key, position));
    if at < first.min(end) {
        // Retention has deleted unread records. Only a reader of this vnode can report that gap.
        return true;
    }
    let scanned = skip_hidden(replica, &wal, tracker, key, &topic, &mut at, end);
    tracker.probed(key, position..at);
    // Readers report WAL errors too, and the group can seek past them.
    scanned.is_err() || at < end
}

/// Advances `at` to the first record before `end` that the topic shows, or until the scan limit.
fn skip_hidden(
    replica: &Replica,
    wal: &WalReader,
    tracker: &ReadTracker,
    key: &GroupKey,
    topic: &Compiled,
    at: &mut Version,
    end: Version,
) -> Result<()> {
    let (mut reader, mut block_schemas, mut bytes) = (wal.reader(*at), BlockSchemas::new(), 0);
    while bytes < SCAN_BYTES_MAX {
        // The group's own readers may hide more, such as replicated writes.
        *at = tracker.unread_from(key, *at);
        if *at >= end {
            break;
        }
        reader.seek(*at);
        let Some(record) = reader.next().map_err(super::wal_error::of_wal)? else { break };
        if record.kind.is_for_consumers() && shows(replica, topic, &record, &mut block_schemas)? {
            break;
        }
        bytes += wal::record_bytes(record.body.len());
        *at = record.version.next();
    }
    Ok(())
}
