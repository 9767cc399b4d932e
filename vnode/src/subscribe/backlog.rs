//! Decides whether a consumer group has drained a sealed vnode.
//!
//! Comparing offsets is not enough: consumers do not commit past records that their topic does not show.

use model::{Result, Version};
use wal::WalReader;

use super::ReadOptions;
use super::compiled::{Compiled, TopicCache};
use super::evaluate::{Evaluator, Shapes};
use super::findings::Findings;
use super::gather::Gather;
use crate::replica::Replica;
use crate::state::{GroupKey, GroupState};

/// Bytes of WAL that one call reads. The next call continues where it stopped.
const SCAN_BYTES_MAX: u64 = 8 << 20;

/// Whether a reader that resumes at the group's stored position may still deliver a message or report a gap.
pub(crate) fn has_backlog(
    replica: &Replica,
    topics: &TopicCache,
    findings: &Findings,
    key: &GroupKey,
) -> bool {
    let wal = replica.group.log();
    let (topic, position, end) = {
        let state = replica.state.read();
        if state.sealed_at().is_none() {
            return true;
        }
        let Some(definition) = state.topics.get(key.0) else { return false };
        let held = state.groups.get(key.0, &key.1);
        if held.is_some_and(|held| held.snapshot.is_some()) {
            return true;
        }
        // Readers report a topic that does not compile.
        let Ok(topic) = topics.get(definition) else { return true };
        if !topic.qualifies(&state) {
            return false;
        }
        (topic, held.and_then(GroupState::resume_point), state.shown_end())
    };
    let first = wal.first_version();
    let position = position.unwrap_or(first);
    let mut at = findings.unread_from(key, findings.probed_to(key, position));
    if at < first.min(end) {
        // Retention has deleted unread records. Only a reader of this vnode can report that gap.
        return true;
    }
    let scanned = skip_hidden(replica, &wal, findings, key, &topic, &mut at, end);
    findings.probed(key, position..at);
    // Readers report WAL errors too, and the group can seek past them.
    scanned.is_err() || at < end
}

/// Advances `at` to the first record before `end` that the topic shows, or until the scan limit.
fn skip_hidden(
    replica: &Replica,
    wal: &WalReader,
    findings: &Findings,
    key: &GroupKey,
    topic: &Compiled,
    at: &mut Version,
    end: Version,
) -> Result<()> {
    let (mut reader, mut shapes, mut bytes) = (wal.reader(*at), Shapes::new(), 0);
    while bytes < SCAN_BYTES_MAX {
        // The group's own readers may hide more, such as replicated writes.
        *at = findings.unread_from(key, *at);
        if *at >= end {
            break;
        }
        reader.seek(*at);
        let Some(record) = reader.next().map_err(super::core::of_wal)? else { break };
        if record.kind.is_for_consumers() {
            let mut evaluator = Evaluator {
                topic,
                state: &replica.state,
                exclude_replicated: false,
                excluded_mark: 0,
                by_write: false,
                shapes: &mut shapes,
                counters: &findings.together.counters,
            };
            let mut gather = Gather::default();
            gather.add(ReadOptions::default(), record.version, evaluator.show(&record)?);
            if !gather.is_empty() {
                break;
            }
        }
        bytes += wal::record_bytes(record.body.len());
        *at = record.version.next();
    }
    Ok(())
}
