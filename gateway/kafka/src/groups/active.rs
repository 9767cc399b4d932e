//! A group that this node coordinates: its state machine, the requests that wait for it, and its leases.

mod stored;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use engine::Engine;
use mnode::{
    ConsumerRow, ConsumerState, KafkaLease, KafkaMember, KafkaMembers, KafkaTerm, Metadata, TopicInfo,
};
use model::cold::ColdCollect as _;
use model::{Code, ConsumerId, Error, Result, TopicId, Version};
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::consumer_protocol::{assigned_partitions, subscribed_topics};
use super::member::{Member, Profile, Ticket};
use super::outages::Outages;
use super::starts::{Searches, Starts};
use super::state::{Group, Join, Phase, Reply, Sender};
use crate::errors::ErrorCode;
use crate::request::Client;
use crate::topics::{self, Topic};

/// For the subscriptions and assignments of all groups.
const TOTAL_BYTES_MAX: usize = 64 << 20;
/// An unused lease is kept this long, so that a client that commits without joining does not need a new one each time.
const LINGER_MS: u64 = 10_000;
/// The hex digits at the end of a member id that are its `consumer_id` in SHOW CONSUMERS.
const ID_DIGITS: usize = 16;

pub(super) struct ActiveGroup {
    engine: Arc<Engine>,
    name: String,
    term: KafkaTerm,
    /// The state machine's time 0, also as milliseconds since the epoch.
    start: (Instant, i64),
    total_bytes: Arc<AtomicUsize>,
    state: Mutex<State>,
    is_rebalancing: AtomicBool,
    /// Held while a lease is taken, because a second one would remove the first.
    leasing: tokio::sync::Mutex<()>,
    /// Held while the generation is stored, so that the last write has the latest state.
    storing: tokio::sync::Mutex<()>,
    pub outages: Outages,
}

#[derive(Default)]
struct State {
    group: Group,
    waiters: BTreeMap<Ticket, oneshot::Sender<Reply>>,
    /// The last ticket or commit sequence number.
    counter: u64,
    leases: BTreeMap<TopicId, Held>,
    /// The metadata against which the members were last checked.
    reviewed: Version,
    /// The last revision of `group` that the mnode is known to have.
    stored_revision: u64,
    is_closed: bool,
}

struct Held {
    lease: Arc<KafkaLease>,
    used_ms: u64,
    /// How many partitions the topic had at the last review.
    partitions: usize,
    /// `None` until a member subscribes. A client outside the group may read only some partitions.
    starts: Option<Starts>,
}

/// A request that the state machine will answer. Dropping it abandons the request.
pub(super) struct Waiting<'a> {
    group: &'a ActiveGroup,
    ticket: Ticket,
    reply: oneshot::Receiver<Reply>,
}

/// An accepted commit. The next generation waits until it is dropped.
pub(super) struct Commit<'a> {
    group: &'a ActiveGroup,
    member_id: &'a str,
    /// Vnodes ignore a commit that arrives after one with a higher number.
    pub sequence: u64,
}

impl ActiveGroup {
    pub fn new(engine: Arc<Engine>, name: &str, term: KafkaTerm, total_bytes: Arc<AtomicUsize>) -> Self {
        let (start, name) = ((Instant::now(), engine.now_ms()), name.to_owned());
        Self {
            engine,
            name,
            term,
            start,
            total_bytes,
            state: Mutex::default(),
            is_rebalancing: false.into(),
            leasing: Default::default(),
            storing: Default::default(),
            outages: Outages::default(),
        }
    }

    pub fn is_rebalancing(&self) -> bool {
        self.is_rebalancing.load(Ordering::Relaxed)
    }

    /// Runs `change` on the state machine, after applying what has changed in the mnode.
    pub fn with<T>(&self, change: impl FnOnce(&mut Group, u64) -> T) -> T {
        self.reviewed(|state, now_ms| change(&mut state.group, now_ms))
    }

    /// Whether `user` may read all its topics. A group without topics is visible to the users of its members.
    pub fn is_visible_to(&self, user: &str) -> bool {
        self.with(|group, _| {
            let (metadata, topics) = (self.engine.metadata(), group.topics());
            let is_member = || group.members().values().any(|member| *member.profile.user == *user);
            may_read(&metadata, user, &topics)
                && (!topics.is_empty() || is_member() || metadata.privileges(user).is_super())
        })
    }

    /// Refuses a client unless every user in the group could then read all of its topics. Any member can become the leader,
    /// who sees all subscriptions and assigns only the topics that it can read.
    pub fn check_privileges(&self, profile: &Profile) -> Result<(), ErrorCode> {
        self.with(|group, _| self.check_users(group, profile))
    }

    /// The caller has taken the leases of the client's topics.
    pub fn join(&self, join: Join) -> Result<Waiting<'_>, ErrorCode> {
        self.ask(|state, ticket, room, now_ms| {
            self.check_users(&state.group, &join.profile)?;
            let has_leases = join.profile.topics.iter().all(|topic| state.leases.contains_key(topic));
            if !has_leases || !new_topics(&self.engine.metadata(), &join.profile).is_empty() {
                return Err(ErrorCode::CoordinatorLoadInProgress);
            }
            state.group.join(ticket, join, room, now_ms);
            Ok(())
        })
    }

    pub fn sync(&self, sender: Sender<'_>, assignments: &[(&str, &[u8])]) -> Result<Waiting<'_>, ErrorCode> {
        self.ask(|state, ticket, room, now_ms| {
            state.group.sync(ticket, sender, assignments, room, now_ms);
            Ok(())
        })
    }

    pub fn heartbeat(&self, sender: Sender<'_>) -> Result<(), ErrorCode> {
        self.unless_closed(|state, now_ms| state.group.heartbeat(sender, now_ms))
    }

    pub fn begin_commit<'a>(&'a self, sender: Sender<'a>) -> Result<Commit<'a>, ErrorCode> {
        let sequence = self.unless_closed(|state, now_ms| {
            state.counter += 1;
            state.group.begin_commit(sender, now_ms).map(|()| state.counter)
        })?;
        Ok(Commit { group: self, member_id: sender.member_id, sequence })
    }

    /// The topics that a member has subscribed to before they existed. Its offsets may be those of their predecessors.
    pub fn new_topics_of(&self, member_id: &str) -> BTreeSet<TopicId> {
        let (metadata, state) = (self.engine.metadata(), self.state.lock());
        state.group.members().get(member_id).map(|it| new_topics(&metadata, &it.profile)).unwrap_or_default()
    }

    /// Begins to store the [`Starts`] that are missing in the members' topics.
    pub fn store_starts(&self, client: &Arc<Client>) {
        let (metadata, ids) =
            (self.engine.metadata(), Vec::from_iter(self.state.lock().leases.keys().copied()));
        for info in ids.into_iter().filter_map(|id| metadata.catalog().topic_by_id(id)) {
            if let Some(Ok(topic)) = topics::visible(&metadata, &client.session.user, &info.name) {
                self.store_starts_in(client, &topic);
            }
        }
    }

    /// As [`Self::store_starts`], for one topic. `None` if no member reads it.
    pub fn store_starts_in(&self, client: &Arc<Client>, topic: &Topic) -> Option<Searches> {
        let now_ms = self.engine.now_ms();
        let mut state = self.state.lock();
        let State { group, leases, .. } = &mut *state;
        let held = leases.get_mut(&topic.info.id).filter(|_| group.reads(topic.info.id))?;
        let starts = held.starts.get_or_insert_with(|| Starts::new(now_ms));
        Some(starts.advance(client, &held.lease, &self.name, topic))
    }

    /// Makes the group start at the first message of `topic`, as if it had subscribed before any was written.
    pub fn start_at_first_message(&self, topic: TopicId) {
        if let Some(held) = self.state.lock().leases.get_mut(&topic)
            && held.starts.as_ref().is_none_or(|starts| starts.subscribed_ms() != i64::MIN)
        {
            held.starts = Some(Starts::new(i64::MIN));
        }
    }

    /// The lease on a topic. Takes one if the group has none.
    pub async fn lease(self: &Arc<Self>, topic: &Arc<TopicInfo>) -> Result<Arc<KafkaLease>> {
        let held = || self.reviewed(|state, _| state.leases.get(&topic.id).map(|it| Arc::clone(&it.lease)));
        if let Some(lease) = held() {
            return Ok(lease);
        }
        let _turn = self.leasing.lock().await;
        if let Some(lease) = held() {
            return Ok(lease);
        }
        // A new lease would replace the one that the stored members still need.
        if self.state.lock().is_closed {
            return Err(Error::of(Code::ConsumerNotExist));
        }
        let lease = Arc::new(self.term.lease(random_id(), &self.name, topic, self.lister(topic)).await?);
        let partitions = self.engine.metadata().kafka().partitions(topic.database).len();
        self.update(|state, used_ms| {
            let held = Held { lease: Arc::clone(&lease), used_ms, partitions, starts: None };
            state.leases.insert(topic.id, held);
        });
        Ok(lease)
    }

    /// Applies the timeouts. Returns whether the group still holds anything.
    pub fn tick(&self) -> bool {
        // Members that wait for the write cannot send heartbeats.
        if self.is_storing() {
            return true;
        }
        self.update(|state, now_ms| {
            let State { group, leases, .. } = &mut *state;
            group.tick(now_ms);
            leases.retain(|topic, held| {
                if group.reads(*topic) || Arc::strong_count(&held.lease) > 1 {
                    held.used_ms = now_ms;
                }
                now_ms < held.used_ms + LINGER_MS
            });
            !(group.is_idle() && leases.is_empty() && self.is_stored(state))
        })
    }

    /// Forgets the members and the leases, but leaves what is stored. Waiting requests get NOT_COORDINATOR.
    pub fn close(&self) {
        self.update(|state, _| {
            *state = State { is_closed: true, counter: state.counter, ..State::default() }
        });
    }

    fn ask(
        &self,
        ask: impl FnOnce(&mut State, Ticket, usize, u64) -> Result<(), ErrorCode>,
    ) -> Result<Waiting<'_>, ErrorCode> {
        let (waiter, reply) = oneshot::channel();
        let ticket = self.unless_closed(|state, now_ms| {
            state.counter += 1;
            let room = TOTAL_BYTES_MAX.saturating_sub(self.total_bytes.load(Ordering::Relaxed));
            let ticket = state.counter;
            ask(state, ticket, room, now_ms)?;
            state.waiters.insert(ticket, waiter);
            Ok(ticket)
        })?;
        Ok(Waiting { group: self, ticket, reply })
    }

    fn check_users(&self, group: &Group, profile: &Profile) -> Result<(), ErrorCode> {
        let (metadata, mut topics) = (self.engine.metadata(), group.topics());
        topics.extend(&profile.topics);
        let profiles = group.members().values().map(|member| &member.profile).chain([profile]);
        let users = BTreeSet::from_iter(profiles.map(|profile| &*profile.user));
        let is_allowed = users.into_iter().all(|user| may_read(&metadata, user, &topics));
        if is_allowed { Ok(()) } else { Err(ErrorCode::GroupAuthorizationFailed) }
    }

    fn unless_closed<T>(
        &self,
        change: impl FnOnce(&mut State, u64) -> Result<T, ErrorCode>,
    ) -> Result<T, ErrorCode> {
        self.reviewed(
            |state, now_ms| {
                if state.is_closed { Err(ErrorCode::NotCoordinator) } else { change(state, now_ms) }
            },
        )
    }

    fn reviewed<T>(&self, change: impl FnOnce(&mut State, u64) -> T) -> T {
        self.update(|state, now_ms| {
            self.review(state, now_ms);
            change(state, now_ms)
        })
    }

    /// Follows new and dropped topics, dropped groups, changed privileges and splits.
    fn review(&self, state: &mut State, now_ms: u64) {
        let State { group, leases, reviewed, .. } = state;
        let metadata = self.engine.metadata();
        let lost = leases.iter().filter(|(_, it)| !it.lease.is_held());
        let lost = Vec::from_iter(lost.map(|(topic, _)| *topic));
        // The end of the term removes no member, because the next coordinator continues with them.
        if !lost.is_empty() && !self.term.is_current() {
            return;
        }
        for topic in lost {
            leases.remove(&topic);
            // A rebalance would let them commit their offsets to a new topic with the same name.
            group.evict(&|_, member| member.profile.topics.contains(&topic), now_ms);
        }
        if std::mem::replace(reviewed, metadata.version()) == metadata.version() {
            return;
        }
        let topics = group.topics();
        group.evict(&|_, member| !may_read(&metadata, &member.profile.user, &topics), now_ms);
        group.rejoin(&|member| !new_topics(&metadata, &member.profile).is_empty(), now_ms);
        for (topic, held) in leases {
            let Some(info) = metadata.catalog().topic_by_id(*topic) else { continue };
            let partitions = metadata.kafka().partitions(info.database).len();
            // Clients would find the children of a split only at their next periodic refresh of the metadata.
            if std::mem::replace(&mut held.partitions, partitions) != partitions && topics.contains(topic) {
                group.rebalance(now_ms);
            }
        }
    }

    fn update<T>(&self, change: impl FnOnce(&mut State, u64) -> T) -> T {
        let mut state = self.state.lock();
        let (bytes, generation) = (state.group.bytes(), state.group.generation());
        let now_ms = u64::try_from(self.start.0.elapsed().as_millis()).unwrap_or(0);
        state.group.discount_stall(now_ms);
        let result = change(&mut state, now_ms);
        self.publish(&mut state, bytes, generation);
        result
    }

    /// Carries out what the state machine has decided since it had `bytes` and `generation`.
    fn publish(&self, state: &mut State, bytes: usize, generation: i32) {
        let State { group, waiters, .. } = state;
        for (ticket, reply) in group.take_replies() {
            if let Some(waiter) = waiters.remove(&ticket) {
                // Its client may just have left.
                let _ = waiter.send(reply);
            }
        }
        self.is_rebalancing.store(!matches!(group.phase(), Phase::Empty | Phase::Stable), Ordering::Relaxed);
        if group.bytes() != bytes {
            self.total_bytes.fetch_add(group.bytes(), Ordering::Relaxed);
            self.total_bytes.fetch_sub(bytes, Ordering::Relaxed);
        }
        if group.generation() > generation {
            let (generation, members) = (group.generation(), group.members().len());
            tracing::info!(group = ?self.name, generation, members, "Kafka group rebalanced");
        }
    }

    fn lister(self: &Arc<Self>, topic: &Arc<TopicInfo>) -> KafkaMembers {
        let (group, topic) = (Arc::downgrade(self), Arc::clone(topic));
        Arc::new(move || group.upgrade().map(|group| group.members_on(&topic)).unwrap_or_default())
    }

    /// The members that subscribe to `topic`, for SHOW CONSUMERS and SHOW SUBSCRIPTIONS.
    fn members_on(&self, topic: &TopicInfo) -> Vec<KafkaMember> {
        let metadata = self.engine.metadata();
        let partitions = metadata.kafka().partitions(topic.database);
        let vgroup = |index: i32| Some(partitions.get(usize::try_from(index).ok()?)?.vgroup);
        let state = self.state.lock();
        let members = state.group.members().iter().filter(|(_, it)| it.profile.topics.contains(&topic.id));
        Vec::from_iter(members.map(|(id, member)| KafkaMember {
            row: self.row(&state.group, id, member, &topic.name),
            vgroups:
                assigned_partitions(&member.assignment, &topic.name).into_iter().filter_map(vgroup).collect(),
        }))
    }

    fn row(&self, group: &Group, id: &str, member: &Member, topic: &str) -> ConsumerRow {
        let time_ns = |ms: u64| self.start.1.saturating_add_unsigned(ms).saturating_mul(1_000_000);
        let digits = id.get(id.len().saturating_sub(ID_DIGITS)..).unwrap_or_default();
        let Profile { user, client_id, peer, instance_id, .. } = &member.profile;
        let instance = instance_id.as_ref().map(|id| format!(",instance:{id}")).unwrap_or_default();
        ConsumerRow {
            id: ConsumerId(u64::from_str_radix(digits, 16).unwrap_or_default()),
            group: self.name.clone(),
            client_id: client_id.clone(),
            user: user.to_string(),
            host: peer.ip().to_string(),
            state: if group.phase() == Phase::Stable {
                ConsumerState::Ready
            } else {
                ConsumerState::Rebalancing
            },
            topic: topic.to_owned(),
            end_point: peer.to_string(),
            up_time_ns: time_ns(member.first_join_ms),
            subscribe_time_ns: time_ns(member.last_join_ms),
            rebalance_time_ns: member.generation_ms.map(time_ns),
            parameters: format!("protocol:kafka,assignor:{}{instance}", group.protocol()),
            poll_time_ns: Some(time_ns(member.seen_ms)),
        }
    }
}

impl Waiting<'_> {
    /// The group's timeouts bound the wait.
    pub async fn reply(mut self) -> Reply {
        (&mut self.reply).await.unwrap_or(Reply::Refused(ErrorCode::NotCoordinator))
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.group.update(|state, now_ms| {
            if state.waiters.remove(&self.ticket).is_some() {
                state.group.abandon(self.ticket, now_ms);
            }
        });
    }
}

impl Drop for Commit<'_> {
    fn drop(&mut self) {
        self.group.update(|state, now_ms| state.group.end_commit(self.member_id, now_ms));
    }
}

/// An id that no earlier coordinator has given out.
pub(super) fn new_member_id(client_id: &str) -> String {
    format!("{client_id}-{:0ID_DIGITS$x}", random_id().0)
}

fn random_id() -> ConsumerId {
    let mut bytes = [0; 8];
    rand::fill(&mut bytes);
    ConsumerId((u64::from_le_bytes(bytes) >> 1).max(1))
}

/// The subscribed topics that have been created or granted since the member joined.
fn new_topics(metadata: &Arc<Metadata>, profile: &Profile) -> BTreeSet<TopicId> {
    let names = profile.protocols.iter().flat_map(|(_, subscription)| subscribed_topics(subscription));
    let readable = names.filter_map(|name| topics::visible(metadata, &profile.user, name)?.ok());
    readable.map(|topic| topic.info.id).filter(|id| !profile.topics.contains(id)).cold_collect()
}

/// Dropped topics do not count.
fn may_read(metadata: &Metadata, user: &str, topics: &BTreeSet<TopicId>) -> bool {
    let mut topics = topics.iter().filter_map(|id| metadata.catalog().topic_by_id(*id));
    topics.all(|topic| metadata.privileges(user).may_subscribe(topic))
}
