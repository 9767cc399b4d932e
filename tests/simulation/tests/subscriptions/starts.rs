//! From which row on each group is owed the rows of each topic. It follows from what the members ask and are told, and
//! never from the start that the server has stored.
//!
//! A group is owed every row whose write begins after the first assignment of the topic. It may start afresh only if:
//!
//! - The group or the topic is dropped.
//! - Its last member gives up the topic in an orderly way, and no member with auto-commit was assigned the topic. If
//!   that member has polled, the group must also have no offset in any of the member's topics.
//!
//! No run lasts for the hour after which a group whose last member has timed out or was abandoned is removed.

use std::collections::{BTreeMap, BTreeSet};

use crate::schema::{Member, TOPICS};

/// One group on one topic.
#[derive(Debug, Default)]
struct Start {
    first_row: Option<i64>,
    has_auto_commit: bool,
    /// Those that the server may count as members. True if it has accepted their request, and they have not asked to
    /// leave since.
    members: BTreeMap<Member, bool>,
}

#[derive(Debug, Default)]
pub struct Starts {
    /// By topic and group.
    starts: BTreeMap<(&'static str, &'static str), Start>,
    auto_committing: BTreeSet<Member>,
    abandoned: BTreeSet<Member>,
}

impl Starts {
    pub fn first_row(&self, topic: &'static str, group: &'static str) -> Option<i64> {
        self.starts.get(&(topic, group))?.first_row
    }

    pub fn is_member(&self, topic: &'static str, member: Member) -> bool {
        self.starts.get(&(topic, member.group)).is_some_and(|start| start.members.contains_key(&member))
    }

    pub fn note_auto_commit(&mut self, member: Member) {
        self.auto_committing.insert(member);
    }

    /// It will leave without an orderly close.
    pub fn note_abandoned(&mut self, member: Member) {
        self.abandoned.insert(member);
    }

    /// `member` asks for exactly `topics`. `staying` has the members that are far from a timeout, with their topics.
    /// Returns the topics in which the group may now start afresh.
    pub fn note_request(
        &mut self,
        member: Member,
        topics: &[String],
        has_committed: bool,
        staying: &BTreeSet<(Member, String)>,
    ) -> Vec<&'static str> {
        let is_abandoned = topics.is_empty() && self.abandoned.contains(&member);
        let mut forgotten = Vec::new();
        for topic in TOPICS {
            let start = self.starts.entry((topic, member.group)).or_default();
            if topics.iter().any(|wanted| wanted == topic) {
                start.members.entry(member).or_insert(false);
            } else if let Some(is_accepted) = start.members.get_mut(&member) {
                *is_accepted = false;
                let has_others = start.members.iter().any(|(other, is_accepted)| {
                    *is_accepted && staying.contains(&(*other, topic.to_owned()))
                });
                let is_kept = has_others || is_abandoned || has_committed || start.has_auto_commit;
                if !is_kept && start.first_row.take().is_some() {
                    forgotten.push(topic);
                }
            }
        }
        forgotten
    }

    /// The server has accepted the request for `topics`.
    pub fn note_accepted(&mut self, member: Member, topics: &[String]) {
        for topic in TOPICS {
            let members = &mut self.starts.entry((topic, member.group)).or_default().members;
            if topics.iter().any(|wanted| wanted == topic) {
                members.insert(member, true);
            } else {
                members.remove(&member);
            }
        }
    }

    /// `member` owns a vgroup of `topic` before the row `next_row` is written. Returns whether the group starts there.
    pub fn note_owner(&mut self, member: Member, topic: &'static str, next_row: i64) -> bool {
        let start = self.starts.entry((topic, member.group)).or_default();
        if start.members.get(&member) != Some(&true) {
            return false;
        }
        start.has_auto_commit |= self.auto_committing.contains(&member);
        let is_first = start.first_row.is_none();
        start.first_row.get_or_insert(next_row);
        is_first
    }

    pub fn note_drop(&mut self, topic: &'static str, group: &'static str) {
        let start = self.starts.entry((topic, group)).or_default();
        (start.first_row, start.has_auto_commit) = (None, false);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schema::{MANUAL, QUERY_TOPIC};

    const FIRST: Member = Member { number: 1, group: MANUAL };
    const SECOND: Member = Member { number: 2, group: MANUAL };

    /// Whether the start outlasts the departure of `FIRST`.
    fn is_kept(prepare: fn(&mut Starts), has_committed: bool, staying: &[Member]) -> bool {
        let mut starts = Starts::default();
        prepare(&mut starts);
        for (member, next_row) in [(FIRST, 7), (SECOND, 9)] {
            starts.note_accepted(member, &[QUERY_TOPIC.to_owned()]);
            starts.note_owner(member, QUERY_TOPIC, next_row);
        }
        let staying = BTreeSet::from_iter(staying.iter().map(|member| (*member, QUERY_TOPIC.to_owned())));
        starts.note_request(FIRST, &[], has_committed, &staying);
        starts.first_row(QUERY_TOPIC, MANUAL) == Some(7)
    }

    #[test]
    fn only_the_orderly_close_of_a_group_without_commits_forgets_its_start() {
        assert!(!is_kept(|_| {}, false, &[FIRST]));
        assert!(is_kept(|_| {}, false, &[FIRST, SECOND]));
        assert!(is_kept(|_| {}, true, &[FIRST]));
        assert!(is_kept(|starts| starts.note_auto_commit(FIRST), false, &[FIRST]));
        assert!(is_kept(|starts| starts.note_abandoned(FIRST), false, &[FIRST]));
    }
}
