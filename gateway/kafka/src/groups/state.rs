//! Kafka's classic group protocol as a synchronous state machine.
//!
//! ```text
//! Empty --> Joining --(all have joined, commits have finished)--> Syncing --(the leader assigns)--> Stable
//!              ^---------------- a member joins, leaves, changes or times out ----------------------'
//! ```
//!
//! JoinGroup and SyncGroup come with a ticket, and each ticket gets one [`Reply`], at once or after a later input.
//! Subscriptions and assignments are opaque, so eager and cooperative assignors need nothing special.
//!
//! A client may be told its generation or assignment only once the current [`Group::revision`] is stored.

mod stored;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use model::TopicId;
use model::cold::ColdCollect as _;

use super::member::{ENTRY_BYTES, Member, Profile, Ticket};
use crate::errors::ErrorCode;

pub(super) const MEMBERS_MAX: usize = 2_000;
/// For the subscriptions and assignments of one group.
const BYTES_MAX: usize = 8 << 20;
/// An empty group waits this long after each new member, so that members that start together share a generation.
const INITIAL_DELAY_MS: u64 = 300;
const INITIAL_DELAY_MS_MAX: u64 = 3_000;
/// The timer visits each group twice in this time, so a longer gap means that the server has stalled.
const VISIT_GAP_MS_MAX: u64 = 1_000;
/// This much of a stall counts, so that a server that keeps stalling still removes dead members.
const STALL_COUNTED_MS: u64 = 100;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Phase {
    #[default]
    Empty,
    Joining {
        since_ms: u64,
        not_before_ms: u64,
    },
    Syncing {
        since_ms: u64,
    },
    Stable,
}

/// Who a request claims to come from.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sender<'a> {
    pub user: &'a str,
    pub member_id: &'a str,
    pub instance_id: Option<&'a str>,
    pub generation: i32,
}

#[derive(Debug)]
pub(super) struct Join {
    /// Empty for a client that has no id yet.
    pub member_id: String,
    /// The id for such a client.
    pub new_id: String,
    /// Whether it must repeat the request with that id. A client that gives up on a reply then leaves no member behind.
    pub confirms_id: bool,
    pub profile: Profile,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Reply {
    Joined(Joined),
    Assigned(Bytes),
    Refused(ErrorCode),
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Joined {
    pub generation: i32,
    pub protocol: String,
    pub leader: String,
    pub member_id: String,
    /// For the leader: the id, instance id and subscription of each member.
    pub members: Vec<(String, Option<String>, Bytes)>,
}

#[derive(Debug, Default)]
pub(super) struct Group {
    phase: Phase,
    generation: i32,
    protocol: String,
    leader: String,
    members: BTreeMap<String, Member>,
    /// The ids that clients have yet to confirm, each with its deadline.
    offered: BTreeMap<String, u64>,
    /// Unfinished commits, also those of members that have gone.
    commits: usize,
    bytes: usize,
    replies: Vec<(Ticket, Reply)>,
    visited_ms: u64,
    revision: u64,
}

impl Group {
    /// `room` is the memory that the group may take in addition.
    pub fn join(&mut self, ticket: Ticket, join: Join, room: usize, now_ms: u64) {
        match self.check_join(&join, room) {
            Err(code) => self.replies.push((ticket, Reply::Refused(code))),
            Ok(_) if join.member_id.is_empty() && join.confirms_id && join.profile.instance_id.is_none() => {
                self.offered.insert(join.new_id, now_ms + join.profile.session_timeout_ms);
                self.replies.push((ticket, Reply::Refused(ErrorCode::MemberIdRequired)));
            }
            Ok(previous) => {
                let id = if join.member_id.is_empty() { join.new_id } else { join.member_id };
                self.admit(ticket, id, previous, join.profile, now_ms);
            }
        }
        self.advance(now_ms);
    }

    /// Only the leader's `assignments` count.
    pub fn sync(
        &mut self,
        ticket: Ticket,
        sender: Sender<'_>,
        assignments: &[(&str, &[u8])],
        room: usize,
        now_ms: u64,
    ) {
        let (phase, room) = (self.phase, self.room(room));
        let is_leader = sender.member_id == self.leader;
        let bytes: usize = assignments.iter().map(|(_, assignment)| assignment.len()).sum();
        let reply = match (self.touch(sender, now_ms), phase) {
            (Err(code), _) => Reply::Refused(code),
            (Ok(_), Phase::Empty | Phase::Joining { .. }) => Reply::Refused(ErrorCode::RebalanceInProgress),
            (Ok(member), Phase::Stable) => Reply::Assigned(member.assignment.clone()),
            (Ok(_), Phase::Syncing { .. }) if is_leader && bytes > room => {
                Reply::Refused(ErrorCode::GroupMaxSizeReached)
            }
            (Ok(member), Phase::Syncing { .. }) => {
                let earlier = member.waiting.replace(ticket);
                self.refuse(earlier, ErrorCode::RebalanceInProgress);
                if is_leader {
                    self.assign(assignments, now_ms);
                }
                return;
            }
        };
        self.replies.push((ticket, reply));
    }

    pub fn heartbeat(&mut self, sender: Sender<'_>, now_ms: u64) -> Result<(), ErrorCode> {
        self.touch(sender, now_ms)?;
        match self.phase {
            Phase::Joining { .. } => Err(ErrorCode::RebalanceInProgress),
            Phase::Empty | Phase::Syncing { .. } | Phase::Stable => Ok(()),
        }
    }

    /// An administrator removes a static member by its instance id alone.
    pub fn leave(&mut self, sender: Sender<'_>, now_ms: u64) -> Result<(), ErrorCode> {
        let id = match self.holder(sender.instance_id).filter(|_| sender.member_id.is_empty()) {
            Some(id) => id.clone(),
            None => self.check_member(sender).map(|()| sender.member_id.to_owned())?,
        };
        self.evict(&|other, _| other == id, now_ms);
        Ok(())
    }

    /// Accepts a commit. No generation starts until [`Self::end_commit`], so the next owner of a partition sees it.
    pub fn begin_commit(&mut self, sender: Sender<'_>, now_ms: u64) -> Result<(), ErrorCode> {
        if sender.generation >= 0 {
            let is_between = matches!(self.phase, Phase::Syncing { .. }) || self.has_joined(now_ms);
            let member = self.touch(sender, now_ms)?;
            if is_between {
                return Err(ErrorCode::RebalanceInProgress);
            }
            member.commits += 1;
        } else if !self.members.is_empty() {
            return Err(ErrorCode::UnknownMemberId);
        }
        self.commits += 1;
        Ok(())
    }

    pub fn end_commit(&mut self, member_id: &str, now_ms: u64) {
        self.commits = self.commits.saturating_sub(1);
        if let Some(member) = self.members.get_mut(member_id) {
            member.commits = member.commits.saturating_sub(1);
            member.seen_ms = now_ms;
        }
        if self.phase != Phase::Stable {
            self.advance(now_ms);
        }
    }

    /// The client no longer waits for the ticket, which then gets no reply. A member that was in no generation yet is removed.
    pub fn abandon(&mut self, ticket: Ticket, now_ms: u64) {
        let Some((id, member)) = self.members.iter_mut().find(|(_, it)| it.waiting == Some(ticket)) else {
            return;
        };
        (member.waiting, member.seen_ms) = (None, now_ms);
        if member.generation_ms.is_none() {
            let id = id.clone();
            self.evict(&|other, _| other == id, now_ms);
        }
    }

    /// Call before each input. Postpones the timeouts after a stall, because the members' requests are still unread.
    pub fn discount_stall(&mut self, now_ms: u64) {
        let gap_ms = now_ms.saturating_sub(std::mem::replace(&mut self.visited_ms, now_ms));
        if gap_ms > VISIT_GAP_MS_MAX {
            self.postpone(gap_ms - STALL_COUNTED_MS, now_ms);
        }
    }

    /// Keeps `delay_ms`, in which the members had to wait for the server, from counting towards their timeouts.
    pub fn postpone(&mut self, delay_ms: u64, now_ms: u64) {
        self.members.values_mut().for_each(|member| member.seen_ms = now_ms.min(member.seen_ms + delay_ms));
        self.offered.values_mut().for_each(|deadline_ms| *deadline_ms += delay_ms);
        if let Phase::Joining { since_ms, .. } | Phase::Syncing { since_ms } = &mut self.phase {
            *since_ms = now_ms.min(*since_ms + delay_ms);
        }
    }

    /// Applies the timeouts.
    pub fn tick(&mut self, now_ms: u64) {
        let offered = self.offered.len();
        self.offered.retain(|_, deadline_ms| now_ms < *deadline_ms);
        self.evict(&|_, member| member.has_timed_out(now_ms), now_ms);
        if offered != self.offered.len() || !matches!(self.phase, Phase::Empty | Phase::Stable) {
            self.advance(now_ms);
        }
    }

    /// Removes the members that match, and rebalances the others.
    pub fn evict(&mut self, matches: &dyn Fn(&str, &Member) -> bool, now_ms: u64) {
        if self.remove(matches) {
            self.rebalance(now_ms);
            self.advance(now_ms);
        }
    }

    /// Has all members join again.
    pub fn rebalance(&mut self, now_ms: u64) {
        if matches!(self.phase, Phase::Syncing { .. } | Phase::Stable) {
            self.phase = Phase::Joining { since_ms: now_ms, not_before_ms: now_ms };
            for member in self.members.values_mut() {
                if let Some(ticket) = member.waiting.take() {
                    member.seen_ms = now_ms;
                    self.replies.push((ticket, Reply::Refused(ErrorCode::RebalanceInProgress)));
                }
            }
        }
    }

    /// Has the members that match send a new JoinGroup, even if they have already sent one for the next generation.
    pub fn rejoin(&mut self, matches: &dyn Fn(&Member) -> bool, now_ms: u64) {
        if self.members.values().any(matches) {
            self.rebalance(now_ms);
            self.evict(&|_, member| member.waiting.is_some() && matches(member), now_ms);
        }
    }

    pub fn take_replies(&mut self) -> Vec<(Ticket, Reply)> {
        std::mem::take(&mut self.replies)
    }

    pub const fn phase(&self) -> Phase {
        self.phase
    }

    pub const fn generation(&self) -> i32 {
        self.generation
    }

    /// Counts the changes that the next coordinator must know of. The start of a rebalance is none, because its cause recurs.
    pub const fn revision(&self) -> u64 {
        self.revision
    }

    /// The assignor of the generation.
    pub fn protocol(&self) -> &str {
        &self.protocol
    }

    pub const fn members(&self) -> &BTreeMap<String, Member> {
        &self.members
    }

    pub fn topics(&self) -> BTreeSet<TopicId> {
        self.members.values().flat_map(|member| &member.profile.topics).copied().cold_collect()
    }

    pub fn reads(&self, topic: TopicId) -> bool {
        self.members.values().any(|member| member.profile.topics.contains(&topic))
    }

    /// The memory that it holds.
    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Whether dropping it would change nothing.
    pub fn is_idle(&self) -> bool {
        self.members.is_empty() && self.offered.is_empty() && self.commits == 0
    }

    /// Returns the id of the member that joins again, or that a restarted static member replaces.
    fn check_join(&self, join: &Join, room: usize) -> Result<Option<String>, ErrorCode> {
        let Join { member_id, profile, .. } = join;
        let (instance_id, is_offered) =
            (profile.instance_id.as_deref(), self.offered.contains_key(member_id));
        let previous = if member_id.is_empty() || is_offered {
            self.holder(instance_id)
        } else {
            self.check_member(Sender { user: &profile.user, member_id, instance_id, generation: -1 })?;
            Some(member_id)
        };
        let others = || self.members.iter().filter(|(id, _)| Some(*id) != previous);
        let is_common = |name: &str| others().all(|(_, other)| other.profile.subscription(name).is_some());
        if !profile.protocols.iter().any(|(name, _)| is_common(name)) {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        let freed = previous.and_then(|id| self.members.get(id)).map_or(0, |member| member.profile.bytes());
        let is_full = self.members.len() + self.offered.len() >= MEMBERS_MAX;
        if (is_full && previous.is_none() && !is_offered) || profile.bytes() > freed + self.room(room) {
            return Err(ErrorCode::GroupMaxSizeReached);
        }
        Ok(previous.cloned())
    }

    fn admit(&mut self, ticket: Ticket, id: String, previous: Option<String>, profile: Profile, now_ms: u64) {
        self.offered.remove(&id);
        let mut member = Member::new(profile, now_ms);
        let mut keeps_generation = false;
        if let Some((old_id, old)) = previous.and_then(|id| self.members.remove_entry(&id)) {
            let is_restart = old_id != id;
            self.revision += u64::from(is_restart && old.generation_ms.is_some());
            keeps_generation = self.is_unchanged(&old_id, &old, &member.profile, is_restart);
            let code = if is_restart { ErrorCode::FencedInstanceId } else { ErrorCode::RebalanceInProgress };
            self.refuse(old.waiting, code);
            (member.assignment, member.generation_ms) = (old.assignment, old.generation_ms);
            if !is_restart {
                (member.first_join_ms, member.commits) = (old.first_join_ms, old.commits);
            }
        }
        self.members.insert(id.clone(), member);
        if keeps_generation {
            // A restarted leader is told its old id as the leader's, so it computes no assignment.
            let joined = self.joined(&id);
            self.replies.push((ticket, Reply::Joined(joined)));
            if !self.members.contains_key(&self.leader) {
                self.leader = id;
            }
            return;
        }
        let delayed_ms = now_ms + INITIAL_DELAY_MS;
        match &mut self.phase {
            Phase::Empty => self.phase = Phase::Joining { since_ms: now_ms, not_before_ms: delayed_ms },
            Phase::Joining { since_ms, not_before_ms } if now_ms < *not_before_ms => {
                *not_before_ms = delayed_ms.min(*since_ms + INITIAL_DELAY_MS_MAX);
            }
            _ => self.rebalance(now_ms),
        }
        if let Some(member) = self.members.get_mut(&id) {
            member.waiting = Some(ticket);
        }
    }

    /// Whether a member can join again without a rebalance. The leader joins a stable group to ask for one.
    fn is_unchanged(&self, id: &str, old: &Member, new: &Profile, is_restart: bool) -> bool {
        let is_same = old.profile.protocols == new.protocols;
        old.profile.topics == new.topics
            && match self.phase {
                // The subscription of a new process differs, because it lists the partitions that it owns.
                Phase::Stable if is_restart => old.commits == 0 && new.subscription(&self.protocol).is_some(),
                Phase::Stable => is_same && id != self.leader,
                Phase::Syncing { .. } => is_same && !is_restart,
                Phase::Empty | Phase::Joining { .. } => false,
            }
    }

    /// Takes the steps that have become possible.
    fn advance(&mut self, now_ms: u64) {
        if self.is_overdue(now_ms) {
            // A static member that has not joined keeps its share until its session ends.
            let keeps_static = matches!(self.phase, Phase::Joining { .. });
            self.remove(&|_, it| it.waiting.is_none() && !(keeps_static && it.profile.instance_id.is_some()));
            self.rebalance(now_ms);
        }
        if self.members.is_empty() {
            self.phase = Phase::Empty;
            self.protocol.clear();
        } else if self.has_joined(now_ms) && self.commits == 0 {
            self.start_generation(now_ms);
        }
        self.count_bytes();
    }

    fn is_overdue(&self, now_ms: u64) -> bool {
        let (Phase::Joining { since_ms, .. } | Phase::Syncing { since_ms }) = self.phase else {
            return false;
        };
        self.members.values().all(|member| now_ms >= since_ms + member.profile.rebalance_timeout_ms)
    }

    /// Whether only commits still delay the next generation.
    fn has_joined(&self, now_ms: u64) -> bool {
        let Phase::Joining { not_before_ms, .. } = self.phase else { return false };
        let joined = self.members.values().filter(|member| member.waiting.is_some()).count();
        now_ms >= not_before_ms && joined > 0 && (joined == self.members.len() || self.is_overdue(now_ms))
    }

    fn start_generation(&mut self, now_ms: u64) {
        self.generation = self.generation.checked_add(1).unwrap_or(1);
        self.revision += 1;
        self.phase = Phase::Syncing { since_ms: now_ms };
        self.protocol = self.elect_protocol();
        let mut joined = Vec::new();
        for (id, member) in &mut self.members {
            (member.assignment, member.generation_ms) = (Bytes::new(), Some(now_ms));
            if let Some(ticket) = member.waiting.take() {
                member.seen_ms = now_ms;
                joined.push((ticket, id.clone()));
            }
        }
        if let Some((_, first)) = joined.first().filter(|_| joined.iter().all(|(_, id)| *id != self.leader)) {
            self.leader.clone_from(first);
        }
        for (ticket, id) in joined {
            let joined = self.joined(&id);
            self.replies.push((ticket, Reply::Joined(joined)));
        }
    }

    /// Each member votes for its favourite among the protocols that all support.
    fn elect_protocol(&self) -> String {
        let profiles = || self.members.values().map(|member| &member.profile);
        let names = profiles().take(1).flat_map(|first| &first.protocols).map(|(name, _)| name.as_str());
        let common = names.filter(|name| profiles().all(|profile| profile.subscription(name).is_some()));
        let mut votes = BTreeMap::from_iter(common.map(|name| (name, 0_usize)));
        for profile in profiles() {
            let favourite = profile.protocols.iter().find(|(name, _)| votes.contains_key(name.as_str()));
            if let Some(count) = favourite.and_then(|(name, _)| votes.get_mut(name.as_str())) {
                *count += 1;
            }
        }
        votes.into_iter().max_by_key(|&(_, count)| count).map(|(name, _)| name.to_owned()).unwrap_or_default()
    }

    fn joined(&self, member_id: &str) -> Joined {
        let listed = |(id, Member { profile, .. }): (&String, &Member)| {
            let subscription = profile.subscription(&self.protocol).cloned().unwrap_or_default();
            (id.clone(), profile.instance_id.clone(), subscription)
        };
        Joined {
            generation: self.generation,
            protocol: self.protocol.clone(),
            leader: self.leader.clone(),
            member_id: member_id.to_owned(),
            members: if member_id == self.leader {
                self.members.iter().map(listed).collect()
            } else {
                Vec::new()
            },
        }
    }

    fn assign(&mut self, assignments: &[(&str, &[u8])], now_ms: u64) {
        for &(id, assignment) in assignments {
            if let Some(member) = self.members.get_mut(id) {
                member.assignment = Bytes::copy_from_slice(assignment);
            }
        }
        self.revision += 1;
        self.phase = Phase::Stable;
        for member in self.members.values_mut() {
            if let Some(ticket) = member.waiting.take() {
                member.seen_ms = now_ms;
                self.replies.push((ticket, Reply::Assigned(member.assignment.clone())));
            }
        }
        self.count_bytes();
    }

    /// Renews the session of a member of the current generation.
    fn touch(&mut self, sender: Sender<'_>, now_ms: u64) -> Result<&mut Member, ErrorCode> {
        self.check_member(sender)?;
        let member = self.members.get_mut(sender.member_id).filter(|_| sender.generation == self.generation);
        let member = member.ok_or(ErrorCode::IllegalGeneration)?;
        member.seen_ms = now_ms;
        Ok(member)
    }

    /// The members of other users appear not to exist.
    fn check_member(&self, sender: Sender<'_>) -> Result<(), ErrorCode> {
        let is_sender = |Member { profile, .. }: &Member| {
            *profile.user == *sender.user
                && (sender.instance_id.is_none() || sender.instance_id == profile.instance_id.as_deref())
        };
        if self.members.get(sender.member_id).is_some_and(is_sender) {
            Ok(())
        } else if self.holder(sender.instance_id).is_some() {
            Err(ErrorCode::FencedInstanceId)
        } else {
            Err(ErrorCode::UnknownMemberId)
        }
    }

    /// The id of the static member with this instance id.
    fn holder(&self, instance_id: Option<&str>) -> Option<&String> {
        let instance_id = Some(instance_id?);
        self.members.iter().find(|(_, it)| it.profile.instance_id.as_deref() == instance_id).map(|(id, _)| id)
    }

    /// Returns whether any member matched.
    fn remove(&mut self, matches: &dyn Fn(&str, &Member) -> bool) -> bool {
        let before = self.members.len();
        self.members.retain(|id, member| {
            let is_removed = matches(id, member);
            self.revision += u64::from(is_removed && member.generation_ms.is_some());
            let waiting = member.waiting.filter(|_| is_removed);
            self.replies.extend(waiting.map(|ticket| (ticket, Reply::Refused(ErrorCode::UnknownMemberId))));
            !is_removed
        });
        self.members.len() < before
    }

    fn refuse(&mut self, ticket: Option<Ticket>, code: ErrorCode) {
        self.replies.extend(ticket.map(|ticket| (ticket, Reply::Refused(code))));
    }

    fn room(&self, room: usize) -> usize {
        room.min(BYTES_MAX.saturating_sub(self.bytes))
    }

    fn count_bytes(&mut self) {
        let members = self.members.values().map(|member| member.profile.bytes() + member.assignment.len());
        self.bytes = members.sum::<usize>() + self.offered.len() * ENTRY_BYTES;
    }
}

#[cfg(test)]
mod tests;
