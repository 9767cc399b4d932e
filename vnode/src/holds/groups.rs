//! Searches for the first unread message of each group, and remembers it until the group moves.

use std::collections::BTreeMap;

use model::Version;
use parking_lot::Mutex;

use crate::state::{GroupHold, GroupKey};
use crate::subscribe::UnreadSearch;

/// A group and how far it has nothing to read.
pub(super) struct Searched {
    pub(super) key: GroupKey,
    pub(super) hold: GroupHold,
    /// The first retained version that may have a message, by the logged passes.
    pub(super) from: Version,
    /// The same, by the search.
    pub(super) next: Version,
}

/// The result of an earlier search.
#[derive(Clone, Copy)]
struct Known {
    resume: Version,
    row: Option<u64>,
    definition_version: u32,
    from: Version,
    next: Version,
    /// Whether the record at `next` is a message.
    is_message: bool,
}

impl Known {
    fn nothing(group: &Searched) -> Self {
        let GroupHold { resume, row, definition_version, .. } = group.hold;
        Self { resume, row, definition_version, from: group.from, next: group.from, is_message: false }
    }

    fn applies_to(&self, group: &Searched) -> bool {
        let GroupHold { resume, row, definition_version, .. } = group.hold;
        (self.resume, self.row, self.definition_version) == (resume, row, definition_version)
            && (self.from..=self.next).contains(&group.from)
    }
}

#[derive(Default)]
struct Memory {
    term: u64,
    /// The vnode's number of tables. Dropping a table hides its messages.
    tables: usize,
    known: BTreeMap<GroupKey, Known>,
}

/// Searches the WAL for the groups of one vnode.
pub(super) struct GroupSearch {
    search: UnreadSearch,
    memory: Mutex<Memory>,
}

impl GroupSearch {
    pub(super) fn new(search: UnreadSearch) -> Self {
        Self { search, memory: Mutex::default() }
    }

    /// The groups that `is_wanted` accepts with their first retained version, oldest first.
    pub(super) fn list(
        &self,
        first: Version,
        is_wanted: impl Fn(&GroupHold, Version) -> bool,
    ) -> Vec<Searched> {
        let mut groups = Vec::new();
        for (topic, group, hold) in self.search.replica.state.read().group_holds() {
            let from = hold.unread_from(first);
            if is_wanted(&hold, from) {
                groups.push(Searched { key: (topic, group.to_owned()), hold, from, next: from });
            }
        }
        groups.sort_by_key(|group| group.from);
        groups
    }

    /// Moves each group's `next` towards `end`, and reads no record after the deadline. The next call continues there. Only
    /// for the leader of `term`. Blocks.
    pub(super) fn advance(&self, term: u64, groups: &mut [Searched], end: Version, deadline_ns: i64) {
        self.search.tracker.enter_term(term);
        let mut memory = self.memory.lock();
        {
            let state = self.search.replica.state.read();
            let is_outdated = memory.term != term || state.tables.len() < memory.tables;
            (memory.term, memory.tables) = (term, state.tables.len());
            memory.known.retain(|key, _| !is_outdated && state.groups.get(key.0, &key.1).is_some());
        }
        for group in groups.iter_mut().filter(|group| !group.hold.is_in_snapshot) {
            let known = memory.known.get(&group.key).copied().filter(|known| known.applies_to(group));
            let known = known.unwrap_or_else(|| Known::nothing(group));
            let known = self.resume(&group.key, known, end, deadline_ns);
            group.next = known.next.min(end).max(group.from);
            memory.known.insert(group.key.clone(), known);
        }
    }

    /// Whether the records before `first` held nothing for the group.
    pub(super) fn is_intact(&self, group: &Searched, first: Version) -> bool {
        let intact_to = group.hold.intact_to();
        intact_to >= first
            || (group.hold.row.is_none()
                && self.search.tracker.gap_from(&group.key, intact_to, first) >= first)
    }

    fn resume(&self, key: &GroupKey, mut known: Known, end: Version, deadline_ns: i64) -> Known {
        let UnreadSearch { replica, topics, tracker } = &self.search;
        // The group's own reader has done the work already, and may hide more, such as replicated writes.
        let passed = tracker.unread_from(key, known.next);
        if passed > known.next {
            (known.next, known.is_message) = (passed, false);
        }
        if known.is_message || known.next >= end {
            return known;
        }
        let has_table = {
            let state = replica.state.read();
            state.topics.get(key.0).is_none_or(|topic| topics.has_table(topic, &state))
        };
        if !has_table {
            return Known { next: end, ..known };
        }
        let budget_ns = deadline_ns.saturating_sub(replica.clock.now_ns());
        if budget_ns <= 0 {
            return known;
        }
        let row = known.row.filter(|_| known.next == known.resume);
        let is_read =
            row.is_some_and(|row| matches!(self.search.hides_rest(key.0, known.next, row), Ok(true)));
        let from = if is_read { known.next.next() } else { known.next };
        match self.search.find_all(&[(key.clone(), from..end)], budget_ns).pop() {
            // The search skips what is deleted meanwhile, and that may have been a message.
            Some(found) if replica.group.log().first_version() <= known.next => {
                Known { next: found.next, is_message: found.oldest_ns.is_some(), ..known }
            }
            _ => known,
        }
    }
}
