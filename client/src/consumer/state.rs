//! The consumer's state machine, without clock, tasks or sockets. It takes events and the time, and returns requests,
//! messages and errors. Behaviour and error codes follow TDengine's TMQ.
//!
//! `offsets` has positions and commits, `snapshot` their rules in snapshot mode, and `hand_over` revoked and offline
//! vgroups. `driver` does the I/O.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use model::{Code, Error, ErrorKind, Precision, Result};
use proto::v1;

use super::hand_over::{OfflineVgroup, UnavailableVgroups};
use super::membership::Membership;
use super::message::{Block, Message, MessageKind, RecordRun, Skipped};
use super::offsets::Commit;
use super::settings::AutoOffsetReset;
use super::snapshot::{Position, SnapshotProgress, SnapshotSpan};

/// One vgroup of one topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Key {
    pub(crate) topic: u64,
    pub(crate) vgroup: u32,
}

impl Key {
    /// The key for errors of a whole topic, whichever of its vgroups are assigned. No vgroup has the number 0.
    const fn of_topic(topic: u64) -> Self {
        Self { topic, vgroup: 0 }
    }
}

/// A subscribed topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TopicInfo {
    pub(crate) id: u64,
    pub(crate) name: String,
    pub(crate) database: String,
    pub(crate) precision: Precision,
}

/// The settings that affect the state machine.
#[derive(Clone, Debug)]
pub(crate) struct Settings {
    pub(crate) reset: AutoOffsetReset,
    /// `None`: off.
    pub(crate) auto_commit_interval: Option<Duration>,
    pub(crate) replay: bool,
    /// `None`: the pace of the original writes.
    pub(crate) replay_speed: Option<f64>,
    pub(crate) snapshot: bool,
    pub(crate) messages_ahead: u32,
}

/// The versions in a WAL: `first..end`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LogRange {
    pub(crate) first: u64,
    pub(crate) end: u64,
}

/// A validated and decoded message that is not delivered yet.
#[derive(Clone, Debug)]
pub(crate) struct Received {
    pub(crate) begin: u64,
    pub(crate) next: u64,
    pub(crate) kind: MessageKind,
    pub(crate) blocks: Vec<Block>,
    pub(crate) json: Option<String>,
    pub(crate) skipped: Option<Skipped>,
    pub(crate) truncated: bool,
    pub(crate) log: LogRange,
    pub(crate) written_ns: i64,
    pub(crate) records: Vec<RecordRun>,
    /// The snapshot cursor after the message; empty for a message from the WAL.
    pub(crate) cursor: Vec<u8>,
}

/// An event of one vgroup on the consume stream.
#[derive(Debug)]
pub(crate) enum Event {
    Message(Box<Received>),
    /// There is nothing to deliver before `position`. The reader continues there, or waits for new writes.
    CaughtUp {
        position: u64,
        log: LogRange,
        reading_on: bool,
        /// The topic's table exists in no vgroup.
        no_table: bool,
    },
    /// The snapshot continues, and has found nothing to deliver yet.
    InSnapshot(LogRange),
    Fault(Error),
}

/// A request for the consume stream. Requests are sent in the order in which they are queued.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Request {
    Start { key: Key, epoch: u64, generation: u64, position: Option<u64>, cursor: Vec<u8> },
    Stop(Key),
    Credit(u32),
    Heartbeat(v1::HeartbeatRequest),
}

/// The result of [`State::next_request`].
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Outgoing {
    Request(Request),
    Nothing,
    /// A newer session has replaced this one.
    Ended,
}

/// What a poll does next.
#[derive(Debug)]
pub(crate) enum Step {
    Message(Box<Message>),
    /// No message yet. Check again after the next event, or at `until`.
    Wait {
        until: Option<Duration>,
    },
}

/// The pause before a vgroup is restarted after an error.
const ERROR_BACKOFF: Duration = Duration::from_millis(100);
/// The pause if the vnode cannot read its WAL. It is longer, because only an operator or retention can fix that.
const UNREADABLE_BACKOFF: Duration = Duration::from_secs(5);
/// After a commit, filtered records advance the position only in steps of at least this size. A commit is such a
/// record, so an idle consumer would otherwise commit for ever.
const IDLE_VERSIONS_MAX: i64 = 1_024;

/// Whether the vnode cannot read further in its WAL, for any consumer: damage, an I/O error or an internal error.
fn is_unreadable(error: &Error) -> bool {
    matches!(error.code().kind(), ErrorKind::Damaged | ErrorKind::Internal) || error.code() == Code::Io
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// Never subscribed.
    Init,
    /// Unsubscribed, or waiting for the first assignment.
    Idle,
    Ready,
    /// The group's coordinator no longer knows the consumer, or the application closed it.
    Closed(Closed),
}

/// Why a consumer is closed. Unlike an [`Error`], it can be compared.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Closed {
    code: Code,
    text: String,
    help: String,
}

impl Closed {
    fn by(error: &Error) -> Self {
        Self { code: error.code(), text: error.message().to_owned(), help: error.help().to_owned() }
    }

    fn error(&self) -> Error {
        Error::text(self.code, self.text.clone()).hint(self.help.clone())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reading {
    /// Starts at the next poll.
    Idle,
    Active,
    BackingOff {
        until: Duration,
    },
}

/// The consumer's state for one assigned vgroup of one topic.
#[derive(Debug)]
pub(super) struct VgroupState {
    pub(super) epoch: u64,
    /// The generation of the latest start request. Responses to earlier ones are stale.
    pub(super) generation: u64,
    pub(super) reading: Reading,
    /// The next version to read; `None` until the reset policy is resolved. -1 comes from a seek to the start of the
    /// WAL.
    pub(super) position: Option<i64>,
    /// How far the WAL was read, including filtered records.
    pub(super) read_to: u64,
    pub(super) current: Option<i64>,
    pub(super) snapshot: SnapshotProgress,
    pub(super) committed: Option<Position>,
    /// The commit in flight.
    pub(super) committing: Option<Position>,
    /// The sequence number of `committed`, because responses may arrive out of order.
    pub(super) committed_sequence: u64,
    pub(super) log: Option<LogRange>,
    pub(super) rows: u64,
    /// The application has received a message of this vgroup, and has not polled since.
    pub(super) is_processing: bool,
    /// Messages from earlier polls are still being processed, so a hand-over must wait.
    pub(super) is_held: bool,
    /// While a message is being relayed, the position is committed only up to here.
    pub(super) commit_limit: Option<i64>,
    /// The vgroup is moving to another member, and delivers no more messages.
    pub(super) revoked: bool,
    /// Why the vnode cannot read further in its WAL. The next successful event clears it.
    pub(super) read_error: Option<Error>,
    /// The application has paused the vgroup.
    paused: bool,
    /// The reader has sent everything, and waits for new writes.
    pub(super) at_end: bool,
}

impl VgroupState {
    fn new(epoch: u64) -> Self {
        Self {
            epoch,
            generation: 0,
            reading: Reading::Idle,
            position: None,
            read_to: 0,
            current: None,
            snapshot: SnapshotProgress::default(),
            committed: None,
            committing: None,
            committed_sequence: 0,
            log: None,
            rows: 0,
            is_processing: false,
            is_held: false,
            commit_limit: None,
            revoked: false,
            read_error: None,
            paused: false,
            at_end: false,
        }
    }

    /// Whether the vgroup should deliver messages.
    const fn should_deliver(&self) -> bool {
        !self.revoked && !self.paused
    }

    /// The commit in flight, or else the cached one.
    pub(super) fn last_commit(&self) -> Option<&Position> {
        self.committing.as_ref().or(self.committed.as_ref())
    }

    /// Advances past the filtered records before `to`. This also ends a snapshot.
    fn caught_up(&mut self, to: u64) {
        let to = super::message::offset(to);
        let settled = self.position.is_some() && self.position == self.last_commit().map(|at| at.offset);
        self.snapshot.cursor.clear();
        match self.position {
            Some(at) if to <= at || (settled && to - at < IDLE_VERSIONS_MAX) => {}
            _ => self.position = Some(to),
        }
    }
}

#[derive(Debug)]
pub(super) struct Queued {
    pub(super) key: Key,
    message: Box<Received>,
    /// Only filtered records follow the message, up to this version.
    trailing: Option<u64>,
}

/// A consumer's whole state.
#[derive(Debug)]
pub(crate) struct State {
    pub(super) settings: Settings,
    pub(super) phase: Phase,
    requested: BTreeSet<String>,
    /// The topics of a subscribe request that the coordinator may have accepted already.
    requesting: Option<BTreeSet<String>>,
    pub(super) topics: BTreeMap<u64, Arc<TopicInfo>>,
    pub(super) vgroups: BTreeMap<Key, VgroupState>,
    pub(super) unavailable: UnavailableVgroups,
    pub(super) denied: BTreeSet<u64>,
    pub(super) queue: VecDeque<Queued>,
    /// Errors that stopped a vgroup. Each is reported after the messages that arrived before it.
    pub(super) errors: VecDeque<(Key, Error)>,
    pub(super) requests: VecDeque<Request>,
    connected: bool,
    /// Messages that the server may still send.
    credit: u32,
    pub(super) generation: u64,
    pub(super) sequence: u64,
    polled: bool,
    /// The last heartbeat reported a poll.
    reported_poll: bool,
    /// The number of waiting polls. They count as liveness for as long as they wait.
    waiting: u32,
    auto_commit_due: Duration,
    ready: bool,
    left: bool,
    leaving: bool,
    /// Number of the current consume stream.
    session: u64,
    /// Sessions that the server has answered.
    connections: u64,
    /// The error that ended the last connection, while reconnecting.
    lost: Option<Error>,
    /// Topics whose table exists in no vgroup.
    without_table: BTreeSet<u64>,
    /// By topic name and vgroup.
    pub(super) positions_at_removal: BTreeMap<(String, u32), i64>,
    /// The host of the remote client, if the consumer relays its messages to one.
    pub(super) relay_host: Option<String>,
    /// Whether the server supports snapshot mode, as of the latest assignment.
    pub(super) has_history: bool,
    /// Newly assigned vgroups start paused.
    pub(super) pauses_new: bool,
}

impl State {
    pub(crate) fn new(settings: Settings) -> Self {
        Self {
            settings,
            phase: Phase::Init,
            requested: BTreeSet::new(),
            requesting: None,
            topics: BTreeMap::new(),
            vgroups: BTreeMap::new(),
            unavailable: UnavailableVgroups::default(),
            denied: BTreeSet::new(),
            queue: VecDeque::new(),
            errors: VecDeque::new(),
            requests: VecDeque::new(),
            connected: false,
            credit: 0,
            generation: 0,
            sequence: 0,
            polled: false,
            reported_poll: false,
            waiting: 0,
            auto_commit_due: Duration::ZERO,
            ready: false,
            left: false,
            leaving: false,
            session: 0,
            connections: 0,
            lost: None,
            without_table: BTreeSet::new(),
            positions_at_removal: BTreeMap::new(),
            relay_host: None,
            has_history: false,
            pauses_new: false,
        }
    }

    // ------------------------------------------------------------------------------------------------ subscription

    /// Records that the consumer is about to ask for `topics`, or with `None` that its request has failed.
    pub(crate) fn requesting(&mut self, topics: Option<BTreeSet<String>>) {
        self.requesting = topics;
    }

    /// Records that the coordinator has accepted `topics` as the new subscription.
    pub(crate) fn accepted(&mut self, topics: BTreeSet<String>, now: Duration) {
        if self.phase != Phase::Ready {
            self.phase = Phase::Idle;
            self.auto_commit_due = now + self.settings.auto_commit_interval.unwrap_or_default();
        }
        // No assignment follows if the set is unchanged. The assignment of a changed set may have arrived before the
        // response to the request.
        self.ready = self.phase == Phase::Ready && self.names() == topics;
        self.requested = topics;
        self.requesting = None;
    }

    /// Records that the consumer has asked to leave its group. An assignment without topics confirms it.
    pub(crate) fn leaving(&mut self) {
        self.left = false;
        self.leaving = true;
    }

    /// Whether the consumer has asked to leave.
    pub(crate) fn is_leaving(&self) -> bool {
        self.leaving
    }

    /// Whether the coordinator has confirmed that the consumer left.
    pub(crate) fn has_left(&self) -> bool {
        self.left || matches!(self.phase, Phase::Closed(..))
    }

    /// Records that the consumer has left its group, and drops prefetched messages. It may subscribe again.
    pub(crate) fn unsubscribed(&mut self) {
        self.clear_subscription();
        // A removal while leaving is a success.
        let left = std::mem::take(&mut self.leaving) && !self.is_closed_by_application();
        if left || self.phase == Phase::Ready {
            self.phase = Phase::Idle;
        }
    }

    /// Closes the consumer because the coordinator has removed it, or because it will not reconnect.
    pub(crate) fn removed(&mut self, error: &Error) {
        // A removal can be reported twice, and the second time no vgroups are left.
        if !self.vgroups.is_empty() {
            let position = |(key, entry): (&Key, &VgroupState)| {
                let position = entry.position.filter(|_| !entry.is_in_snapshot())?;
                Some(((self.topics.get(&key.topic)?.name.clone(), key.vgroup), position))
            };
            self.positions_at_removal = self.vgroups.iter().filter_map(position).collect();
        }
        self.clear_subscription();
        if !self.is_closed_by_application() {
            self.phase = Phase::Closed(Closed::by(error));
        }
    }

    /// Closes the consumer permanently, at the application's request.
    pub(crate) fn close(&mut self) {
        self.clear_subscription();
        self.phase = Phase::Closed(Closed::by(&Error::of(Code::ConsumerClosed)));
    }

    fn clear_subscription(&mut self) {
        self.topics.clear();
        self.vgroups.clear();
        self.unavailable = UnavailableVgroups::default();
        self.queue.clear();
        self.errors.clear();
        self.denied.clear();
        self.without_table.clear();
        self.requested.clear();
        self.requests.clear();
        self.connected = false;
        self.ready = false;
    }

    /// Whether the assignment is that of the latest `accepted`.
    pub(crate) fn is_assigned(&self) -> bool {
        self.ready
    }

    pub(crate) fn is_ready(&self) -> bool {
        self.phase == Phase::Ready
    }

    pub(crate) fn is_closed_by_application(&self) -> bool {
        matches!(&self.phase, Phase::Closed(closed) if closed.code == Code::ConsumerClosed)
    }

    /// The error for all calls, if the consumer is closed.
    pub(crate) fn closed(&self) -> Option<Error> {
        match &self.phase {
            Phase::Closed(closed) => Some(closed.error()),
            _ => None,
        }
    }

    /// Whether `topics` omits a topic of the current subscription.
    pub(crate) fn removes_topics(&self, topics: &BTreeSet<String>) -> bool {
        self.is_ready() && !self.names().is_subset(topics)
    }

    fn names(&self) -> BTreeSet<String> {
        self.topics.values().map(|topic| topic.name.clone()).collect()
    }

    /// The requested topics, to subscribe to again after a reconnect.
    pub(crate) fn requested(&self) -> Vec<String> {
        self.requested.iter().cloned().collect()
    }

    /// Applies a new assignment. A vgroup with an unchanged epoch keeps its position and its prefetched messages. One
    /// with a new epoch had another owner meanwhile, and starts at the committed offset. Returns the vgroups that have
    /// gone offline.
    pub(crate) fn assign(&mut self, assignment: v1::Assignment) -> Result<Vec<OfflineVgroup>> {
        self.check_server(&assignment)?;
        self.left = assignment.ready && assignment.topics.is_empty();
        if !assignment.ready || self.requested.is_empty() {
            return Ok(Vec::new());
        }
        self.has_history = assignment.has_history;
        let mut unavailable = UnavailableVgroups::default();
        let mut topics = BTreeMap::new();
        let mut owned = BTreeMap::new();
        for topic in assignment.topics {
            unavailable.add(&topic);
            let precision = proto::convert::precision_from_wire(topic.precision)?;
            let info = TopicInfo { id: topic.id, name: topic.name, database: topic.database, precision };
            topics.insert(topic.id, Arc::new(info));
            owned.extend(topic.vgroups.iter().map(|v| (Key { topic: topic.id, vgroup: v.vgroup }, v.epoch)));
        }
        let lost =
            |(key, entry): (&Key, &VgroupState)| (owned.get(key) != Some(&entry.epoch)).then_some(*key);
        let lost: Vec<_> = self.vgroups.iter().filter_map(lost).collect();
        for key in lost {
            self.vgroups.remove(&key);
            self.queue.retain(|queued| queued.key != key);
            self.errors.retain(|(failed, _)| *failed != key);
            self.requests.push_back(Request::Stop(key));
        }
        for (key, epoch) in owned {
            self.vgroups
                .entry(key)
                .or_insert_with(|| VgroupState { paused: self.pauses_new, ..VgroupState::new(epoch) });
        }
        let offline = self.apply_unavailable(unavailable);
        let before = std::mem::replace(&mut self.topics, topics);
        before.values().for_each(|topic| self.note_if_dropped(topic));
        if self.names() == self.requested {
            self.ready = true;
            self.phase = Phase::Ready;
        }
        self.grant_credit();
        Ok(offline)
    }

    /// Ends the subscription to a topic of the previous assignment if the current one lacks it although the application
    /// still wants it. One poll reports that. A consumer that loses its last topic is removed instead.
    fn note_if_dropped(&mut self, topic: &TopicInfo) {
        let is_wanted = self.requesting.as_ref().is_none_or(|next| next.contains(&topic.name));
        let is_assigned = self.topics.values().any(|assigned| assigned.name == topic.name);
        if is_assigned || !is_wanted || self.topics.is_empty() || !self.requested.remove(&topic.name) {
            return;
        }
        self.denied.remove(&topic.id);
        self.errors.retain(|(failed, _)| failed.topic != topic.id);
        let text = format!("the topic, or this group on it, was dropped with FORCE: topic={}", topic.name);
        let error = Error::text(Code::TopicNotAssigned, text).hint("keep polling to read the other topics");
        self.errors.push_back((Key::of_topic(topic.id), error));
    }

    // -------------------------------------------------------------------------------------------------- connection

    /// Starts a consume stream, and returns its number. Prefetched messages are dropped and fetched again.
    pub(crate) fn connected(&mut self) -> u64 {
        self.session += 1;
        self.requests.clear();
        self.queue.clear();
        self.credit = 0;
        self.connected = true;
        self.reset_releases();
        // Unreadable vgroups restart too: another server, or the same one after a repair, may be able to read them.
        let reads = |entry: &VgroupState| entry.reading == Reading::Active || entry.read_error.is_some();
        let read: Vec<_> = self.vgroups.iter().filter(|(_, p)| reads(p)).map(|(key, _)| *key).collect();
        for key in read {
            self.start(key);
        }
        self.grant_credit();
        self.session
    }

    /// The server has answered the new session.
    pub(crate) fn session_established(&mut self) {
        self.connections += 1;
        self.lost = None;
    }

    /// Records that the session ended with `error`, and that the consumer will reconnect.
    pub(crate) fn session_failed(&mut self, error: &Error) {
        self.lost = Some(error.clone());
    }

    /// The current assignment and connection state.
    pub(crate) fn membership(&self) -> Membership {
        let topic = |key: &Key| Some((self.topics.get(&key.topic)?.name.clone(), key.vgroup));
        let name = |topic: &u64| Some(self.topics.get(topic)?.name.clone());
        Membership {
            vgroups: self.vgroups.keys().filter_map(topic).collect(),
            connections: self.connections,
            lost: self.lost.clone(),
            topics_without_table: self.without_table.iter().filter_map(name).collect(),
        }
    }

    /// Records the end of the stream. Prefetched messages can still be delivered.
    pub(crate) fn disconnected(&mut self) {
        self.connected = false;
        self.requests.clear();
        // The last heartbeat may have been lost with the stream.
        self.polled |= std::mem::take(&mut self.reported_poll);
    }

    /// The next request for the stream of session `number`.
    pub(crate) fn next_request(&mut self, number: u64) -> Outgoing {
        if number != self.session {
            return Outgoing::Ended;
        }
        self.requests.pop_front().map_or(Outgoing::Nothing, Outgoing::Request)
    }

    /// Starts or restarts reading a vgroup at its position.
    pub(super) fn start(&mut self, key: Key) {
        let denied = self.denied.contains(&key.topic);
        let Some(entry) = self.vgroups.get_mut(&key).filter(|entry| entry.should_deliver()) else { return };
        self.queue.retain(|queued| queued.key != key);
        self.errors.retain(|(failed, _)| *failed != key);
        self.generation += 1;
        entry.generation = self.generation;
        entry.reading = Reading::Active;
        entry.at_end = false;
        if !self.connected || denied {
            return;
        }
        let position = entry.position.map(|at| entry.wire_offset(at));
        self.requests.push_back(Request::Start {
            key,
            epoch: entry.epoch,
            generation: entry.generation,
            position,
            cursor: entry.snapshot.cursor.clone(),
        });
    }

    /// Stops delivering a vgroup, and drops its prefetched messages.
    pub(super) fn pause(&mut self, key: Key) {
        let Some(entry) = self.vgroups.get_mut(&key).filter(|entry| !entry.paused) else { return };
        self.generation += 1;
        entry.generation = self.generation;
        entry.paused = true;
        entry.reading = Reading::Idle;
        self.queue.retain(|queued| queued.key != key);
        self.errors.retain(|(failed, _)| *failed != key);
        self.requests.push_back(Request::Stop(key));
        self.grant_credit();
    }

    /// The next poll restarts the vgroup at its position.
    pub(super) fn resume(&mut self, key: Key) {
        if let Some(entry) = self.vgroups.get_mut(&key) {
            entry.paused = false;
        }
    }

    /// Grants the server credit for the free room in the queue. Small grants are combined, to save requests.
    pub(super) fn grant_credit(&mut self) {
        let queued = u32::try_from(self.queue.len()).unwrap_or(u32::MAX);
        let room = self.settings.messages_ahead.saturating_sub(self.credit).saturating_sub(queued);
        if self.connected && room > 0 && (room * 2 >= self.settings.messages_ahead || self.credit == 0) {
            self.requests.push_back(Request::Credit(room));
            self.credit += room;
        }
    }

    /// Applies an event of vgroup `key` that answers the start request `generation`. Returns the vgroup if it has just
    /// become unreadable.
    pub(crate) fn received(
        &mut self,
        key: Key,
        generation: u64,
        event: Event,
        now: Duration,
    ) -> Option<OfflineVgroup> {
        if matches!(event, Event::Message(_)) {
            self.credit = self.credit.saturating_sub(1);
        }
        let entry = self.vgroups.get_mut(&key).filter(|entry| entry.generation == generation);
        let Some(entry) = entry.filter(|_| !self.denied.contains(&key.topic)) else {
            self.grant_credit();
            return None;
        };
        if !matches!(event, Event::Fault(_)) {
            entry.read_error = None;
        }
        match event {
            Event::Message(message) => {
                entry.log = Some(message.log);
                entry.read_to = message.next;
                // No caught-up event follows a message that reaches the end of the WAL.
                entry.at_end = message.cursor.is_empty() && message.next >= message.log.end;
                if self.queue.iter().all(|queued| queued.key != key) {
                    entry.snapshot.is_first = Some(!message.cursor.is_empty());
                }
                self.without_table.remove(&key.topic);
                self.queue.push_back(Queued { key, message, trailing: None });
            }
            Event::CaughtUp { position, log, reading_on, no_table } => {
                match no_table {
                    true => self.without_table.insert(key.topic),
                    false => self.without_table.remove(&key.topic),
                };
                entry.at_end = !reading_on;
                entry.log = Some(log);
                entry.read_to = position;
                match self.queue.iter_mut().rev().find(|queued| queued.key == key) {
                    Some(last) => last.trailing = Some(position),
                    None => entry.caught_up(position),
                }
            }
            Event::InSnapshot(log) => {
                entry.log = Some(log);
                entry.at_end = false;
                entry.snapshot.is_first = Some(true);
            }
            Event::Fault(error) => {
                entry.reading = Reading::BackingOff { until: now + ERROR_BACKOFF };
                match error.code() {
                    // Another member owns the vgroup. A new assignment will follow.
                    Code::ConsumerMismatch => {}
                    Code::ConsumerNotExist => self.removed(&error),
                    // The next heartbeat response confirms this, or reports that the privilege is back.
                    Code::NoPrivilege => self.deny(key.topic, error),
                    _ if is_unreadable(&error) => return self.mark_unreadable(key, error, now),
                    _ if error.may_retry() && error.code() != Code::FetchTimeout => {}
                    _ => self.errors.push_back((key, error)),
                }
            }
        }
        None
    }

    /// Records that the vnode cannot read further. `poll` does not fail, because that would stop applications whose
    /// other vgroups still have rows.
    fn mark_unreadable(&mut self, key: Key, error: Error, now: Duration) -> Option<OfflineVgroup> {
        let entry = self.vgroups.get_mut(&key)?;
        entry.reading = Reading::BackingOff { until: now + UNREADABLE_BACKOFF };
        let is_new = entry.read_error.as_ref().is_none_or(|known| known.message() != error.message());
        entry.read_error = Some(error);
        self.unreadable_vgroup(key).filter(|_| is_new)
    }

    /// The vgroup with its error, if it is assigned and unreadable.
    pub(super) fn unreadable_vgroup(&self, key: Key) -> Option<OfflineVgroup> {
        let error = self.vgroups.get(&key)?.read_error.clone()?;
        let topic = self.topics.get(&key.topic)?.name.clone();
        Some(OfflineVgroup { topic, vgroup: key.vgroup, error })
    }

    // -------------------------------------------------------------------------------------------------------- poll

    /// Begins a poll, and returns the automatic commits that are due. They cover the messages of earlier polls.
    ///
    /// # Errors
    /// If the consumer has never subscribed, is closed, or was removed from its group.
    pub(crate) fn enter_poll(&mut self, now: Duration) -> Result<Vec<Commit>> {
        if let Some(error) = self.closed() {
            return Err(error);
        }
        if self.phase == Phase::Init {
            return Err(Error::of(Code::SubscribeFirst));
        }
        for entry in self.vgroups.values_mut() {
            entry.is_processing = false;
            entry.commit_limit = None;
        }
        Ok(self.count_poll(now))
    }

    /// Records a poll for the next heartbeat, and returns the automatic commits that are due.
    pub(super) fn count_poll(&mut self, now: Duration) -> Vec<Commit> {
        self.polled = true;
        match self.settings.auto_commit_interval {
            Some(interval) if now >= self.auto_commit_due && self.phase == Phase::Ready => {
                self.auto_commit_due = now + interval;
                self.commit_changed()
            }
            _ => Vec::new(),
        }
    }

    /// Whether a backlog remains: a message is queued or in flight, or replay delays one. While disconnected, only
    /// queued messages count, because a reconnect may take any time.
    pub(crate) fn is_reading(&self) -> bool {
        let reads = |(key, entry): (&Key, &VgroupState)| {
            let reads_on = !entry.at_end && entry.should_deliver() && entry.read_error.is_none();
            reads_on && !self.denied.contains(&key.topic)
        };
        !self.queue.is_empty() || (self.connected && self.vgroups.iter().any(reads))
    }

    /// Records that a poll starts or stops waiting.
    pub(crate) fn count_waiting_poll(&mut self, begins: bool) {
        self.waiting = if begins { self.waiting + 1 } else { self.waiting.saturating_sub(1) };
    }

    /// The next message or error, or how long to wait for one. Starts vgroups that wait for a poll.
    ///
    /// # Errors
    /// A vgroup's error is returned once. That of a closed consumer is returned every time.
    pub(crate) fn take(&mut self, now: Duration) -> Result<Step> {
        if let Some(error) = self.closed() {
            return Err(error);
        }
        let waiting: BTreeSet<_> = self.queue.iter().map(|queued| queued.key).collect();
        let reportable = self.errors.iter().position(|(key, _)| !waiting.contains(key));
        if let Some((_, error)) = reportable.and_then(|at| self.errors.remove(at)) {
            return Err(error);
        }
        let due = |(key, entry): &(&Key, &VgroupState)| match entry.reading {
            Reading::Idle => entry.should_deliver(),
            Reading::Active => false,
            // Messages that arrived before the error are delivered first.
            Reading::BackingOff { until } => until <= now && !waiting.contains(key),
        };
        let due: Vec<_> = self.vgroups.iter().filter(due).map(|(key, _)| *key).collect();
        if self.connected {
            for key in due {
                self.start(key);
            }
        }
        while let Some(queued) = self.queue.pop_front() {
            self.grant_credit();
            if let Some(message) = self.deliver(queued) {
                return Ok(Step::Message(message));
            }
        }
        let backoff_end = |entry: &VgroupState| match entry.reading {
            Reading::BackingOff { until } => Some(until),
            Reading::Idle | Reading::Active => None,
        };
        Ok(Step::Wait {
            until: self.vgroups.values().filter_map(backoff_end).min().filter(|_| self.connected),
        })
    }

    fn deliver(&mut self, queued: Queued) -> Option<Box<Message>> {
        let entry = self.vgroups.get_mut(&queued.key)?;
        let topic = Arc::clone(self.topics.get(&queued.key.topic)?);
        let Received {
            begin,
            next,
            kind,
            blocks,
            json,
            skipped,
            truncated,
            log,
            written_ns,
            records,
            cursor,
        } = *queued.message;
        let snapshot = (!cursor.is_empty())
            .then(|| SnapshotSpan { before: entry.full_position(), cursor: cursor.clone() });
        entry.snapshot.cursor = cursor;
        entry.snapshot.latest.clone_from(&snapshot);
        let message = Message {
            topic,
            key: queued.key,
            epoch: entry.epoch,
            begin,
            next,
            kind,
            blocks,
            json,
            skipped,
            truncated,
            log_end: log.end,
            written_ns,
            records,
            snapshot,
        };
        entry.position = Some(message.next());
        entry.current = Some(message.begin());
        entry.is_processing = true;
        entry.commit_limit = self.relay_host.is_some().then(|| message.begin());
        entry.rows += u64::try_from(message.rows_len()).unwrap_or(u64::MAX);
        if let Some(to) = queued.trailing {
            entry.caught_up(to);
        }
        Some(Box::new(message))
    }

    // --------------------------------------------------------------------------------------------------- heartbeat

    /// Builds the next heartbeat.
    pub(crate) fn heartbeat(&mut self, consumer: u64) -> v1::HeartbeatRequest {
        let polled = std::mem::take(&mut self.polled) || self.waiting > 0;
        self.reported_poll = polled;
        let waiting: BTreeSet<_> = self.queue.iter().map(|queued| queued.key).collect();
        let progress = self.vgroups.iter().map(|(key, entry)| {
            let read = if waiting.contains(key) { 0 } else { entry.read_to };
            let position = entry.position.filter(|_| !entry.is_in_snapshot());
            let position = position.map(|at| u64::try_from(at).unwrap_or(0).max(read));
            // The range is from the latest response. The reported end must not be before a position that was set since.
            let end = entry.log.map_or(0, |log| log.end).max(position.unwrap_or(0));
            let (rows, epoch) = (entry.rows, entry.epoch);
            v1::Progress { topic: key.topic, vgroup: key.vgroup, position, end, rows, epoch }
        });
        // Ask for a response: the server sees no change if a privilege was revoked and restored between two heartbeats.
        let answer = !self.denied.is_empty();
        v1::HeartbeatRequest { consumer, polled, progress: progress.collect(), answer }
    }

    /// Queues a heartbeat after the pending requests.
    pub(crate) fn queue_heartbeat(&mut self, consumer: u64) {
        let heartbeat = self.heartbeat(consumer);
        self.requests.push_back(Request::Heartbeat(heartbeat));
    }

    /// Records that a heartbeat failed, so that the next one reports its polls again.
    #[cfg(any(test, debug_assertions))]
    pub(crate) fn heartbeat_failed(&mut self, request: &v1::HeartbeatRequest) {
        self.polled |= request.polled;
    }

    /// Topics that the user may no longer read. Their vgroups are skipped until that changes.
    pub(crate) fn denied(&mut self, topics: &[u64]) {
        let denied: BTreeSet<_> = topics.iter().copied().collect();
        let restored: Vec<_> = self.denied.difference(&denied).copied().collect();
        self.denied.retain(|topic| denied.contains(topic));
        self.errors.retain(|(failed, _)| !restored.contains(&failed.topic));
        let again = self.vgroups.keys().filter(|key| restored.contains(&key.topic)).copied();
        for key in again.collect::<Vec<_>>() {
            self.start(key);
        }
        for topic in denied {
            let name = self.topics.get(&topic).map_or_else(String::new, |topic| topic.name.clone());
            self.deny(topic, Error::with(Code::NoPrivilege, format_args!("topic={name}")));
        }
        self.grant_credit();
    }

    /// Stops delivering `topic` because the privilege to read it was revoked. One poll returns `error`, even if the
    /// topic's vgroups have already moved to other members.
    fn deny(&mut self, topic: u64, error: Error) {
        if !self.denied.insert(topic) {
            return;
        }
        self.queue.retain(|queued| queued.key.topic != topic);
        self.errors.retain(|(failed, _)| failed.topic != topic);
        let keys: Vec<_> = self.vgroups.keys().filter(|key| key.topic == topic).copied().collect();
        self.requests.extend(keys.into_iter().map(Request::Stop));
        self.errors.push_back((Key::of_topic(topic), error));
    }
}
