//! Where streams, alerts, integrations and queues resume in this vnode.
//!
//! The metadata of each node has their positions, so no record sets or releases such a hold. Each replica searches its own
//! WAL for the first record that holds something for them. Before retention deletes earlier records, the leader logs
//! that they hold nothing, so that the service reports no loss after a restart or a failover either.

use std::collections::BTreeMap;

use model::{Result, ServiceReader, Version, WalHolder};
use parking_lot::MutexGuard;
use query::topic::TopicDefinition;
use wal::{Kind, WalReader};

use crate::blocking::blocking;
use crate::changes::{self, ChangesRequest};
use crate::propose::Checked;
use crate::record::{Interest, OffsetRecord, PassedRange};
use crate::replica::Searched;
use crate::state::VnodeState;
use crate::subscribe::UnreadSearch;

/// How long a search may delay a deletion.
const SEARCH_NS_MAX: i64 = 250_000_000;

/// The holds of one vnode that the metadata defines. All instances for a vnode share their results.
pub(crate) struct ServiceHolds {
    search: UnreadSearch,
}

impl ServiceHolds {
    pub(crate) const fn new(search: UnreadSearch) -> Self {
        Self { search }
    }

    /// For each service, the first version that may hold something for it. An integration or a queue is listed until it has
    /// committed its start, and this position then takes the place of its committed offset. Does no I/O, but locks the state.
    pub(crate) fn positions(&self) -> Vec<(WalHolder, Version)> {
        self.refreshed().iter().map(|(holder, searched)| (holder.clone(), searched.passed.next)).collect()
    }

    /// Moves the positions past the records below `end` that hold nothing, in about `budget_ns` for all. Blocks.
    pub(crate) fn search(&self, end: Version, budget_ns: i64) {
        let replica = &*self.search.replica;
        let end = end.min(replica.state.read().shown_end());
        let mut open = self.refreshed().clone();
        open.retain(|_, searched| !searched.is_found && searched.passed.next < end);
        let deadline_ns = replica.clock.now_ns().saturating_add(budget_ns);
        let shares = (1..=open.len()).rev().map(|left| i64::try_from(left).unwrap_or(i64::MAX));
        for ((holder, before), left) in open.into_iter().zip(shares) {
            let share_ns =
                deadline_ns.saturating_sub(replica.clock.now_ns()).clamp(0, budget_ns.max(0)) / left;
            let (next, is_found) = self.find(&before.passed, end, share_ns);
            if let Some(searched) = replica.services.searched.lock().get_mut(&holder)
                && (&searched.passed, searched.definition_version)
                    == (&before.passed, before.definition_version)
            {
                (searched.passed.next, searched.is_found) = (next, is_found);
            }
        }
    }

    /// Call before a deletion by age that waits for no reader. A deleted record that is unchecked counts as a loss.
    pub(crate) async fn search_before_deletion(self) {
        // Retention deletes nothing above the floor.
        let Some(end) = self.search.replica.group.positions().floor.map(Version::next) else { return };
        if self.positions().iter().all(|(_, position)| *position >= end) {
            return;
        }
        let searched = blocking(move || {
            self.search(end, SEARCH_NS_MAX);
            Ok(())
        });
        if let Err(error) = searched.await {
            tracing::debug!(%error, "cannot search the WAL for services");
        }
    }

    /// Logs which records hold nothing for the services, unless the log has that already. Only the leader does.
    ///
    /// It covers the deleted records, those below `deleting`, which are about to go, and for streams and alerts also those
    /// below `expired`, which may stay for another reader.
    pub(crate) async fn log_passed(&self, expired: Version, deleting: Version) -> Result<()> {
        let replica = &*self.search.replica;
        if replica.services.source.is_none() || replica.group.serving_term().is_err() {
            return Ok(());
        }
        let Some(ranges) = self.unlogged_ranges(expired, deleting) else { return Ok(()) };
        let record = OffsetRecord::Passed(ranges);
        replica.proposer.pipelined(|_, _, _| Checked::new(Kind::Offset, record.encode()).map(Some)).await?;
        Ok(())
    }

    /// The first retained version, if `request` starts before it and the records in between held nothing for it.
    pub(crate) fn skip_deleted(&self, request: ChangesRequest) -> Option<Version> {
        let replica = &*self.search.replica;
        let first = replica.group.log().first_version();
        let interest = Interest::Changes { relation: request.relation, child: request.child };
        let searched = self.refreshed();
        let state = replica.state.read();
        let from = request.from.max(state.split.origin.unwrap_or_default());
        let covers = |it: &Searched| it.passed.interest == interest && it.passed.first <= from;
        let has_passed = searched.values().any(covers) || state.passed_to(&interest, from) >= Some(first);
        (from < first && has_passed).then_some(first)
    }

    /// Whether a stream or an alert has yet to leave this vnode, and has lost no record of it.
    pub(crate) fn has_feed_without_loss(&self) -> bool {
        let is_feed = |it: &Searched| matches!(it.passed.interest, Interest::Changes { .. });
        self.refreshed().values().any(|it| is_feed(it) && it.passed.first <= it.from)
    }

    /// Whether retention has overtaken the start of an integration or a queue that has yet to commit it here.
    pub(crate) fn has_group_with_loss(&self) -> bool {
        let is_group = |it: &Searched| matches!(it.passed.interest, Interest::Group { .. });
        // Only internal records follow the shown end, so a start there has skipped the loss.
        let end = self.search.replica.state.read().shown_end();
        self.refreshed().values().any(|it| is_group(it) && it.from < it.passed.first.min(end))
    }

    /// The end of the search after `passed`, and whether the record there is sure to hold something.
    fn find(&self, passed: &PassedRange, end: Version, budget_ns: i64) -> (Version, bool) {
        let (replica, from) = (&*self.search.replica, passed.next);
        match &passed.interest {
            &Interest::Changes { relation, child } => {
                let request = ChangesRequest { relation, child, from, gap_ticks: i64::MAX };
                changes::find(replica, &request, end, replica.clock.now_ns().saturating_add(budget_ns))
            }
            // Dropping a table hides its rows from a topic, so a message that was found may disappear, and is searched for
            // again.
            Interest::Group { topic, group } => {
                let found = self.search.find_all(&[((*topic, group.clone()), from..end)], budget_ns);
                // The search would have stepped over records that were deleted meanwhile.
                let is_retained = replica.group.log().first_version() <= from;
                (found.first().filter(|_| is_retained).map_or(from, |unread| unread.next), false)
            }
        }
    }

    /// The ranges for [`Self::log_passed`], if the log lacks one of them.
    fn unlogged_ranges(&self, expired: Version, deleting: Version) -> Option<Vec<PassedRange>> {
        let replica = &*self.search.replica;
        let first = replica.group.log().first_version();
        let searched = self.refreshed();
        let state = replica.state.read();
        let (mut ranges, mut is_logged) = (Vec::new(), true);
        for Searched { from, passed, .. } in searched.values().filter(|it| it.passed.first <= it.from) {
            let gone = deleting.max(first).min(passed.next);
            let (needed, next) = match passed.interest {
                Interest::Changes { .. } => (expired.min(passed.next).max(gone), passed.next),
                // After RELOAD TOPIC, retained records may hold something.
                Interest::Group { .. } => (gone, gone),
            };
            if *from < needed {
                is_logged &= state.passed_to(&passed.interest, *from) >= Some(needed);
                ranges.push(PassedRange { interest: passed.interest.clone(), first: *from, next });
            }
        }
        (!is_logged).then_some(ranges)
    }

    /// The results so far, for exactly the services that exist now. No position is below the first retained version.
    fn refreshed(&self) -> MutexGuard<'_, BTreeMap<WalHolder, Searched>> {
        let replica = &*self.search.replica;
        let listed = replica.services.source.as_ref().map_or_else(Vec::new, |it| it.readers(replica.vgroup));
        let log = replica.group.log();
        let mut searched = replica.services.searched.lock();
        let mut known = std::mem::take(&mut *searched);
        let state = replica.state.read();
        for reader in listed {
            if let Some((holder, mut entry)) = resume(&state, reader, &mut known) {
                skip_known(&state, &log, &mut entry);
                searched.insert(holder, entry);
            }
        }
        searched
    }
}

/// Continues the `known` search for `reader` if that still applies. `None` if the reader needs no hold from here.
fn resume(
    state: &VnodeState,
    reader: ServiceReader,
    known: &mut BTreeMap<WalHolder, Searched>,
) -> Option<(WalHolder, Searched)> {
    let (holder, interest, from, definition_version) = match reader {
        ServiceReader::Stream { id, relation, child, from } => {
            (WalHolder::Stream(id), Interest::Changes { relation, child }, from, 0)
        }
        ServiceReader::Alert { topic, from } => {
            let holder = WalHolder::Alert(topic);
            let interest = match known.get(&holder) {
                Some(searched) => searched.passed.interest.clone(),
                None => {
                    let parsed: TopicDefinition =
                        serde_json::from_str(&state.topics.get(topic)?.definition).ok()?;
                    Interest::Changes { relation: parsed.relation, child: parsed.child }
                }
            };
            (holder, interest, from, 0)
        }
        ServiceReader::Group { topic, group, start } => {
            let committed = state.groups.get(topic, &group).and_then(|it| it.committed.as_ref());
            if committed.is_some_and(|committed| committed.offset >= start) {
                return None;
            }
            let holder = WalHolder::Group { topic, group: group.clone() };
            (holder, Interest::Group { topic, group }, start, state.topics.get(topic)?.definition_version)
        }
    };
    let from = from.max(state.split.origin.unwrap_or_default());
    let applies = |it: &Searched| {
        it.definition_version == definition_version && (it.from..=it.passed.next).contains(&from)
    };
    let searched = match known.remove(&holder).filter(applies) {
        Some(searched) => Searched { from, ..searched },
        None => {
            let passed = PassedRange { interest, first: from, next: from };
            Searched { from, passed, is_found: false, definition_version }
        }
    };
    Some((holder, searched))
}

/// Moves a position past what needs no search: logged ranges, internal records at the end, and deleted records.
fn skip_known(state: &VnodeState, log: &WalReader, searched: &mut Searched) {
    let (first, from) = (log.first_version(), searched.from);
    let before = searched.passed.next;
    // The service has read records that a truncation removed. Only the padding can tell it so.
    if from > first && log.padding_at(from).is_some_and(|padding| padding.start != from) {
        (searched.passed.first, searched.passed.next, searched.is_found) = (from, from, true);
        return;
    }
    let passed = &mut searched.passed;
    if let Some(logged) = state.passed_to(&passed.interest, from).filter(|logged| *logged >= passed.first) {
        (passed.first, passed.next) = (passed.first.min(from), passed.next.max(logged));
    }
    passed.next = state.past_internal(passed.next);
    if passed.next < first {
        if log.count_records(passed.next..first) > 0 {
            passed.first = first;
        }
        passed.next = first;
    }
    searched.is_found &= searched.passed.next == before;
}
