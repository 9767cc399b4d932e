//! The sessions of one vgroup, as its leader holds them in memory. It does no I/O, and is given the time.
//!
//! The owner writes what [`Ledger::take_changes`] returns as one record, and then calls [`Ledger::commit`]. If a write
//! fails, it discards the ledger and loads another.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use mnode::MqttSessionId;
use model::{Error, Result};

use super::format::{
    Connection, ConnectionId, CopyId, PayloadCopies, PayloadId, Reference, State, encode_copy,
    encode_reference, is_retained_copy,
};
use super::protocol::{
    Action, Answer, Closed, Event, News, Operation, Page, Publication, Read, Roster, SessionStatus,
};
use super::queue::{Limits, Queue, Reading, Row, Scan};
use super::spans::FinishedRows;
use super::watchers::Watchers;

/// The memory for the newest messages of all connected sessions.
const TAILS_BYTES_MAX: usize = 4 << 20;

#[derive(Debug)]
pub(super) struct Ledger {
    /// Boxed, because rising ids leave the nodes of the map half empty.
    queues: BTreeMap<MqttSessionId, Box<Queue>>,
    index: Index,
    watchers: Watchers,
    /// The sessions whose state must be written.
    changed: BTreeSet<MqttSessionId>,
    rows: BTreeMap<MqttSessionId, Vec<Row>>,
    /// The shared payloads that `rows` refer to.
    payloads: Vec<Payload>,
    /// The sessions with messages that are being written.
    uncommitted: Vec<MqttSessionId>,
    /// The sessions whose tables must be dropped.
    pub ended: Vec<MqttSessionId>,
    pub counts: Counts,
}

/// Lookups and totals that are derived from the queues. [`Ledger::update`] keeps it current.
#[derive(Debug, Default)]
struct Index {
    /// The sessions without a connection, by when they expire.
    offline: BTreeSet<(i64, MqttSessionId)>,
    /// The others, by the process of their connection.
    connected: BTreeSet<(u64, MqttSessionId)>,
    pending: u64,
    tail_bytes: usize,
}

/// The part of one queue in the index.
#[derive(Clone, Copy)]
struct Entry {
    place: Place,
    pending: u64,
    tail_bytes: usize,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Place {
    Offline { deadline_ns: i64 },
    Connected { process: u64 },
}

/// The counts for metrics and logs, since the owner last reported them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Counts {
    pub opened: u64,
    pub queued: u64,
    /// The messages that the limits of their queue have dropped.
    pub dropped: u64,
    pub last_full: Option<MqttSessionId>,
    /// Pending messages that were no longer in their table.
    pub missing: u64,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Now {
    pub ns: i64,
    /// The time by which expiry is decided: a session with a later deadline can resume. `None` while the clock is not
    /// trusted.
    pub expiry_ns: Option<i64>,
}

/// The rows of one write, in the order of their sessions.
#[derive(Debug, Default)]
pub(super) struct Changes {
    pub states: Vec<(MqttSessionId, State)>,
    pub messages: BTreeMap<MqttSessionId, Vec<Row>>,
    pub payloads: Vec<Payload>,
}

/// A message that copies refer to.
#[derive(Debug)]
pub(super) struct Payload {
    pub message: Bytes,
    /// The timestamp of its latest copy, so that KEEP does not remove the payload before its copies if the clock was set
    /// back.
    pub time_ns: i64,
    pub listed: PayloadCopies,
}

impl Ledger {
    /// `seed` is random.
    pub fn new(states: Vec<(MqttSessionId, State)>, seed: u64) -> Self {
        let (queues, index, changed, rows, payloads, uncommitted, ended, counts) = Default::default();
        let watchers = Watchers::new(seed);
        let mut ledger =
            Self { queues, index, watchers, changed, rows, payloads, uncommitted, ended, counts };
        for (id, state) in states {
            if let Some(connection) = state.connection {
                ledger.watchers.expect(connection.id.process);
            }
            ledger.insert(id, Queue::loaded(state));
        }
        ledger
    }

    /// Notes that the catalog has a session.
    pub fn add(&mut self, id: MqttSessionId, created_ms: i64) {
        if !self.queues.contains_key(&id) {
            self.insert(id, Queue::unopened(created_ms));
        }
    }

    /// Notes that the catalog no longer has a session.
    pub fn remove(&mut self, id: MqttSessionId) {
        let Some(queue) = self.queues.remove(&id) else { return };
        self.index.replace(id, Some(Entry::of(&queue)), None);
        self.changed.remove(&id);
        self.rows.remove(&id);
        self.ended.push(id);
        if let Some(connection) = queue.connection() {
            self.watchers.notify(connection, Event::Closed(Closed::Ended));
        }
    }

    pub fn apply(&mut self, operation: &Operation, now: Now) -> Result<Answer, Closed> {
        let Operation { session, connection, ref action } = *operation;
        match *action {
            Action::Attach { needs_state: true, .. } if !self.takes_messages(session) => {
                return Err(Closed::Ended);
            }
            Action::Attach { window, expiry_sec, is_forced, .. } => {
                return self.attach(
                    session,
                    Connection { id: connection, window },
                    expiry_sec,
                    is_forced,
                    now,
                );
            }
            Action::Save(ref progress) => self.on_held(session, connection, |queue| queue.save(progress))?,
            Action::Detach { ref progress, expiry_sec } => {
                self.on_held(session, connection, |queue| {
                    queue.detach(progress.as_ref(), expiry_sec, now.ns)
                })?;
            }
            Action::RetainedEnd => {
                return self
                    .on_held(session, connection, |queue| Answer::RetainedEnd(queue.state().retained.end()));
            }
        }
        self.changed.insert(session);
        Ok(Answer::Done)
    }

    /// Appends the copies to their queues. Those for sessions that have ended, or that are elsewhere, are skipped.
    ///
    /// `shared` has the ids of the publications that become payloads, by their index.
    pub fn publish(
        &mut self,
        publications: &[Publication],
        shared: &BTreeMap<usize, PayloadId>,
        limits: Limits,
        now_ns: i64,
    ) -> Result<()> {
        let mut by_session: BTreeMap<MqttSessionId, Vec<_>> = BTreeMap::new();
        let mut payloads = BTreeMap::new();
        for (index, Publication { message, copies }) in publications.iter().enumerate() {
            let bytes = u32::try_from(message.0.len()).map_err(Error::internal)?;
            let reference = shared.get(&index).map(|id| Reference { payload: *id, bytes });
            for (id, options) in copies {
                by_session.entry(*id).or_default().push((options, &message.0, reference));
            }
        }
        for (id, copies) in by_session {
            if !self.takes_messages(id) {
                continue;
            }
            let bodies = copies.iter().map(|&(options, message, reference)| {
                let body = match reference {
                    Some(reference) => encode_reference(options, reference),
                    None => encode_copy(options, message),
                };
                body.map(|body| (body, is_retained_copy(options, message)))
            });
            let (bodies, may_cache) =
                (bodies.collect::<Result<Vec<_>>>()?, self.index.tail_bytes < TAILS_BYTES_MAX);
            let pushed = self.update(id, |queue| {
                let rows = bodies.into_iter().map(|(body, is_retained)| {
                    let row = queue.push(body, limits, may_cache, now_ns);
                    if is_retained {
                        queue.exempt(&row);
                    }
                    queue.measure(&row, limits);
                    row
                });
                (Vec::from_iter(rows), queue.trim(limits))
            });
            let (rows, dropped) = pushed.unwrap_or_default();
            for (row, (_, message, reference)) in rows.iter().zip(copies) {
                let Some(Reference { payload, .. }) = reference else { continue };
                let listed = PayloadCopies { payload, copies: Vec::new() };
                let new = || Payload { message: message.clone(), time_ns: row.time_ns, listed };
                let stored: &mut Payload = payloads.entry(payload).or_insert_with(new);
                stored.time_ns = stored.time_ns.max(row.time_ns);
                stored.listed.copies.push(CopyId { session: id, sequence: row.sequence });
            }
            self.counts.queued += rows.len() as u64;
            if dropped > 0 {
                (self.counts.dropped, self.counts.last_full) = (self.counts.dropped + dropped, Some(id));
            }
            self.rows.entry(id).or_default().extend(rows);
            self.changed.insert(id);
        }
        self.payloads.extend(payloads.into_values());
        Ok(())
    }

    /// Whether a copy of the payload is pending here. A `false` holds only once the changes are written.
    pub fn needs(&self, listed: &PayloadCopies) -> bool {
        listed.copies.iter().any(|copy| {
            self.queues.get(&copy.session).is_some_and(|queue| queue.state().pending.contains(copy.sequence))
        })
    }

    /// The `count_max` largest runs of rows that have `bytes_min`, and can be deleted once the changes are written.
    pub fn finished_rows(&self, bytes_min: u64, count_max: usize) -> Vec<(MqttSessionId, FinishedRows)> {
        let mut all = Vec::from_iter(self.queues.iter().filter_map(|(id, queue)| {
            let State { spans, pending, .. } = queue.state();
            Some((*id, spans.finished(pending, bytes_min)?))
        }));
        all.sort_by_key(|(_, rows)| Reverse(rows.bytes));
        all.truncate(count_max);
        all
    }

    /// Notes that rows from [`Self::finished_rows`] are deleted.
    pub fn note_deleted(&mut self, id: MqttSessionId, rows: &FinishedRows) {
        if self.takes_messages(id) {
            self.changed.insert(id);
        }
        self.update(id, |queue| queue.deleted(rows));
    }

    /// Whether there are states to write or tables to drop.
    pub fn has_work(&self) -> bool {
        !self.changed.is_empty() || !self.ended.is_empty()
    }

    pub fn take_changes(&mut self) -> Changes {
        let (changed, messages) = (std::mem::take(&mut self.changed), std::mem::take(&mut self.rows));
        self.uncommitted.extend(messages.keys());
        let payloads = std::mem::take(&mut self.payloads);
        let state = |id| Some((id, self.queues.get(&id)?.state().clone()));
        Changes { states: Vec::from_iter(changed.into_iter().filter_map(state)), messages, payloads }
    }

    /// Notes that all changes are written, and tells the connections of their new messages.
    pub fn commit(&mut self) {
        for id in std::mem::take(&mut self.uncommitted) {
            let Some(queue) = self.queues.get_mut(&id) else { continue };
            queue.commit();
            if let Some(connection) = queue.connection() {
                self.watchers.notify(connection, Event::Messages(queue.readable()));
            }
        }
    }

    pub fn read(&mut self, read: &Read) -> Result<Reading, Closed> {
        self.update(read.session, |queue| queue.read(read)).unwrap_or(Err(Closed::Ended))
    }

    /// Answers `read` with the rows that its scan has found, in order.
    pub fn finish_scan(&mut self, read: &Read, scan: &Scan, rows: Vec<Row>) -> Result<Page, Closed> {
        let (page, missing) =
            self.on_held(read.session, read.connection, |queue| queue.finish_scan(scan, rows))??;
        if missing > 0 {
            self.counts.missing += missing;
            self.changed.insert(read.session);
        }
        Ok(page)
    }

    /// Compares the connections of a process with those that are known here. Returns the cursor for its news.
    pub fn start_watch(&mut self, process: u64, roster: &Roster, now_ns: i64) -> u64 {
        let cursor = self.watchers.restart(process);
        for id in self.index.held_by(process) {
            let Some(queue) = self.queues.get(&id) else { continue };
            let Some(connection @ ConnectionId { number, .. }) = queue.connection() else { continue };
            let is_listed = roster.held.binary_search_by_key(&number, |held| held.number).is_ok();
            if is_listed || number >= roster.next_number {
                self.watchers.notify(connection, Event::Messages(queue.readable()));
            } else {
                self.disconnect(id, now_ns);
            }
        }
        for held in roster.held.iter().filter(|held| held.is_attached) {
            let connection = ConnectionId { process, number: held.number };
            let queue = self.queues.get(&held.session).ok_or(Closed::Ended);
            if let Err(closed) = queue.and_then(|queue| queue.check(connection)) {
                self.watchers.notify(connection, Event::Closed(closed));
            }
        }
        cursor
    }

    /// Takes the events for the connections of `process`. `None` while there are none.
    pub fn take_news(&mut self, process: u64, cursor: u64) -> Option<News> {
        self.watchers.take_news(process, cursor)
    }

    /// Ends the connections of all other processes, which are known to have stopped.
    pub fn keep_only(&mut self, process: u64, now_ns: i64) {
        let others = self.index.connected.iter().filter(|(other, _)| *other != process);
        Vec::from_iter(others.map(|(_, id)| *id)).into_iter().for_each(|id| self.disconnect(id, now_ns));
    }

    /// Ends the connections of silent processes, and renews those of live ones.
    pub fn tick(&mut self, now_ns: i64) {
        for process in self.watchers.tick() {
            self.index.held_by(process).into_iter().for_each(|id| self.disconnect(id, now_ns));
        }
        for (process, id) in &self.index.connected {
            if let Some(queue) = self.queues.get_mut(id)
                && queue.state().seen_ns <= now_ns
                && self.watchers.is_alive(*process)
            {
                queue.renew(now_ns);
                self.changed.insert(*id);
            }
        }
    }

    /// Up to `count_max` sessions that have expired. They no longer resume, and are returned until they are removed.
    pub fn expire(&mut self, now_ns: i64, count_max: usize) -> Vec<MqttSessionId> {
        let due = self.index.offline.iter().take_while(|(deadline_ns, _)| *deadline_ns <= now_ns);
        let ids = Vec::from_iter(due.take(count_max).map(|(_, id)| *id));
        for id in &ids {
            self.update(*id, Queue::expire);
        }
        ids
    }

    /// The messages that are not acknowledged, of all sessions.
    pub const fn pending(&self) -> u64 {
        self.index.pending
    }

    pub fn describe(&self) -> Vec<(MqttSessionId, SessionStatus)> {
        let status = |queue: &Queue| {
            let is_connected = self.live_connection(queue).is_some();
            let expires_ms = (!is_connected).then(|| queue.deadline_ns() / 1_000_000);
            SessionStatus { is_connected, queued: queue.state().pending.len(), expires_ms }
        };
        Vec::from_iter(self.queues.iter().map(|(id, queue)| (*id, status(queue))))
    }

    fn attach(
        &mut self,
        id: MqttSessionId,
        connection: Connection,
        expiry_sec: u32,
        is_forced: bool,
        now: Now,
    ) -> Result<Answer, Closed> {
        let queue = self.queues.get(&id).filter(|queue| !queue.is_expired()).ok_or(Closed::Ended)?;
        if queue.connection() == Some(connection.id) {
            return Ok(Answer::Attached(queue.attached()));
        }
        let is_held = self.live_connection(queue).is_some();
        let is_due =
            now.expiry_ns.map_or(queue.state().expiry_sec == 0, |now_ns| queue.deadline_ns() <= now_ns);
        if !is_held && is_due {
            return Err(Closed::Ended);
        }
        if let Some(previous) = queue.connection() {
            self.watchers.notify(previous, Event::Closed(Closed::TakenOver));
        }
        if is_held && !is_forced {
            self.update(id, Queue::evict);
            return Ok(Answer::Busy);
        }
        let attached = self.update(id, |queue| queue.connect(connection, expiry_sec, now.ns));
        let attached = attached.ok_or(Closed::Ended)?;
        self.watchers.mark_alive(connection.id.process);
        self.changed.insert(id);
        self.counts.opened += u64::from(!attached.was_open);
        Ok(Answer::Attached(attached))
    }

    fn takes_messages(&self, id: MqttSessionId) -> bool {
        self.queues.get(&id).is_some_and(|queue| queue.takes_messages())
    }

    fn live_connection(&self, queue: &Queue) -> Option<ConnectionId> {
        queue.connection().filter(|connection| self.watchers.is_alive(connection.process))
    }

    fn disconnect(&mut self, id: MqttSessionId, now_ns: i64) {
        self.update(id, |queue| queue.disconnect(now_ns));
        self.changed.insert(id);
    }

    /// Changes a queue if `connection` holds it.
    fn on_held<T>(
        &mut self,
        id: MqttSessionId,
        connection: ConnectionId,
        change: impl FnOnce(&mut Queue) -> T,
    ) -> Result<T, Closed> {
        let changed = self.update(id, |queue| queue.check(connection).map(|()| change(queue)));
        changed.unwrap_or(Err(Closed::Ended))
    }

    fn insert(&mut self, id: MqttSessionId, queue: Queue) {
        let after = Entry::of(&queue);
        let before = self.queues.insert(id, Box::new(queue));
        self.index.replace(id, before.as_deref().map(Entry::of), Some(after));
    }

    fn update<T>(&mut self, id: MqttSessionId, change: impl FnOnce(&mut Queue) -> T) -> Option<T> {
        let queue = self.queues.get_mut(&id)?;
        let before = Entry::of(queue);
        let result = change(queue);
        self.index.replace(id, Some(before), Some(Entry::of(queue)));
        Some(result)
    }
}

impl Entry {
    fn of(queue: &Queue) -> Self {
        let place = match queue.connection() {
            Some(ConnectionId { process, .. }) => Place::Connected { process },
            None => Place::Offline { deadline_ns: queue.deadline_ns() },
        };
        Self { place, pending: queue.state().pending.len(), tail_bytes: queue.tail_bytes() }
    }
}

impl Index {
    fn replace(&mut self, id: MqttSessionId, before: Option<Entry>, after: Option<Entry>) {
        let is_moved = before.map(|entry| entry.place) != after.map(|entry| entry.place);
        if let Some(Entry { place, pending, tail_bytes }) = before {
            (self.pending, self.tail_bytes) =
                (self.pending.wrapping_sub(pending), self.tail_bytes - tail_bytes);
            match place {
                _ if !is_moved => false,
                Place::Offline { deadline_ns } => self.offline.remove(&(deadline_ns, id)),
                Place::Connected { process } => self.connected.remove(&(process, id)),
            };
        }
        if let Some(Entry { place, pending, tail_bytes }) = after {
            (self.pending, self.tail_bytes) =
                (self.pending.wrapping_add(pending), self.tail_bytes + tail_bytes);
            match place {
                _ if !is_moved => false,
                Place::Offline { deadline_ns } => self.offline.insert((deadline_ns, id)),
                Place::Connected { process } => self.connected.insert((process, id)),
            };
        }
    }

    fn held_by(&self, process: u64) -> Vec<MqttSessionId> {
        let held = self.connected.range((process, MqttSessionId(0))..=(process, MqttSessionId(u64::MAX)));
        Vec::from_iter(held.map(|(_, id)| *id))
    }
}
