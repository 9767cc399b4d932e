//! One session, as its owner holds it in memory. The messages are in its table.

use std::collections::VecDeque;
use std::ops::{Range, RangeInclusive};

use bytes::Bytes;

use super::format::{Connection, ConnectionId, Mark, State, copy_bytes};
use super::protocol::{Attached, Blob, Closed, Page, Progress, Read};
use super::sequences::Sequences;
use super::spans::{FinishedRows, Span};

const NS_PER_SECOND: i64 = 1_000_000_000;
/// How long a session may be in the catalog before its first connection has stored its state.
const OPENING_SEC: u32 = 60;
/// A crash prolongs a connected session by at most a tenth of its expiry interval, or by this.
const RENEWAL_MIN_NS: i64 = NS_PER_SECOND / 2;
/// The most messages and bytes that a scan skips before the first that it needs.
const MARK_SPACING: u64 = 1_024;
const MARK_SPACING_BYTES: usize = 16 << 20;
/// A queue with a higher limit has wider spacing, because each write of its state repeats the marks.
const MARKS_IN_FULL_QUEUE: u64 = 16;
const TAIL_BYTES_MAX: usize = 256 << 10;
/// A connection limits its own retained copies. This bounds those that earlier connections have left.
const RETAINED_BYTES_MAX: usize = 256 << 20;

#[derive(Debug)]
pub(super) struct Queue {
    state: State,
    /// The messages below it are written. A later sequence is used again if its write fails.
    readable: u64,
    unmarked_bytes: usize,
    /// The size of the retained copies that were added since the queue last had none, or since it was loaded.
    retained_bytes: usize,
    phase: Phase,
}

#[derive(Debug)]
enum Phase {
    /// It is in the catalog, and has no table.
    Unopened,
    Offline,
    Connected(Box<Reader>),
    /// It is being removed from the catalog, and cannot resume.
    Expired,
}

#[derive(Debug, Default)]
struct Reader {
    /// The connection may have the messages below it.
    fetched: u64,
    /// Where the next scan can start: just after the last message that the connection has read.
    position: Option<Mark>,
    /// The newest messages, without gaps, so that a connection that keeps up needs no scan.
    tail: VecDeque<Row>,
    tail_bytes: usize,
    is_evicted: bool,
}

/// How much may wait unsent in a queue.
#[derive(Clone, Copy, Debug)]
pub(super) struct Limits {
    pub messages: u64,
    /// Without it, the sizes of messages are not stored.
    pub bytes: Option<u64>,
}

/// A copy of a message.
#[derive(Clone, Debug)]
pub(super) struct Row {
    pub sequence: u64,
    pub time_ns: i64,
    pub body: Bytes,
}

#[derive(Debug)]
pub(super) enum Reading {
    Ready(Page),
    Scan(Scan),
}

/// Where the messages of a read are in the session's table.
#[derive(Clone, Debug)]
pub(super) struct Scan {
    pub sequences: Range<u64>,
    pub times_ns: RangeInclusive<i64>,
    /// The scan needs at most this many rows from the start of `times_ns`.
    pub rows_max: u64,
    /// It stops after the row with which the messages reach this size, shared payloads included.
    pub bytes_max: usize,
}

impl Queue {
    pub fn unopened(created_ms: i64) -> Self {
        let seen_ns = created_ms.saturating_mul(1_000_000);
        let state = State { seen_ns, expiry_sec: OPENING_SEC, ..State::default() };
        Self { state, readable: 0, unmarked_bytes: 0, retained_bytes: 0, phase: Phase::Unopened }
    }

    pub fn loaded(state: State) -> Self {
        let phase = match state.connection {
            // Reads are not stored, so the connection may have every message.
            Some(_) => Phase::Connected(Box::new(Reader { fetched: state.next, ..Reader::default() })),
            None => Phase::Offline,
        };
        Self { readable: state.next, unmarked_bytes: 0, retained_bytes: 0, state, phase }
    }

    pub const fn state(&self) -> &State {
        &self.state
    }

    pub const fn readable(&self) -> u64 {
        self.readable
    }

    pub fn connection(&self) -> Option<ConnectionId> {
        self.state.connection.map(|connection| connection.id)
    }

    /// When it expires, if no connection is alive.
    pub fn deadline_ns(&self) -> i64 {
        self.state.seen_ns.saturating_add(i64::from(self.state.expiry_sec) * NS_PER_SECOND)
    }

    pub const fn is_expired(&self) -> bool {
        matches!(self.phase, Phase::Expired)
    }

    pub const fn takes_messages(&self) -> bool {
        matches!(self.phase, Phase::Offline | Phase::Connected(_))
    }

    pub fn tail_bytes(&self) -> usize {
        match &self.phase {
            Phase::Connected(reader) => reader.tail_bytes,
            _ => 0,
        }
    }

    /// Checks that `connection` holds the session.
    pub fn check(&self, connection: ConnectionId) -> Result<(), Closed> {
        match self.connection() {
            Some(current) if current == connection => Ok(()),
            Some(_) => Err(Closed::TakenOver),
            None if self.takes_messages() => Err(Closed::Lost),
            None => Err(Closed::Ended),
        }
    }

    /// Replaces any other connection.
    pub fn connect(&mut self, connection: Connection, expiry_sec: u32, now_ns: i64) -> Attached {
        let was_open = self.takes_messages();
        self.disconnect(now_ns);
        self.phase = Phase::Connected(Box::new(Reader { fetched: self.state.sent, ..Reader::default() }));
        (self.state.connection, self.state.expiry_sec) = (Some(connection), expiry_sec);
        self.renew(now_ns);
        if self.retained_bytes > RETAINED_BYTES_MAX {
            self.state.retained = Sequences::default();
        }
        Attached { was_open, ..self.attached() }
    }

    pub fn attached(&self) -> Attached {
        let State { next, sent, .. } = self.state;
        let progress = Progress {
            acknowledged: self.state.pending.next_from(0).unwrap_or(next),
            sent,
            released: self.state.released.clone(),
            received: self.state.received.clone(),
            ..Progress::default()
        };
        Attached { was_open: true, progress, end: next }
    }

    /// Records that the connection is alive.
    pub fn renew(&mut self, now_ns: i64) {
        let period_ns = (i64::from(self.state.expiry_sec) * (NS_PER_SECOND / 10)).max(RENEWAL_MIN_NS);
        self.state.seen_ns = now_ns.saturating_add(period_ns);
    }

    /// Refuses the connection's reads. It can still store its progress.
    pub fn evict(&mut self) {
        if let Phase::Connected(reader) = &mut self.phase {
            reader.is_evicted = true;
        }
    }

    pub fn save(&mut self, progress: &Progress) {
        let (state, end) = (&mut self.state, self.readable);
        for set in [&mut state.pending, &mut state.retained] {
            set.remove(0..progress.acknowledged.min(end));
            for done in progress.done.ranges() {
                set.remove(done.start..done.end.min(end));
            }
        }
        state.sent = state.sent.max(progress.sent.min(end));
        state.released.clone_from(&progress.released);
        state.received.clone_from(&progress.received);
        self.prune();
    }

    /// Ends the connection at its own request.
    pub fn detach(&mut self, progress: Option<&Progress>, expiry_sec: Option<u32>, now_ns: i64) {
        if let Some(progress) = progress {
            self.save(progress);
            self.phase = Phase::Offline;
        }
        self.disconnect(now_ns);
        self.state.seen_ns = now_ns;
        self.state.expiry_sec = expiry_sec.unwrap_or(self.state.expiry_sec);
    }

    /// Ends a connection that has not said how far it got.
    pub fn disconnect(&mut self, now_ns: i64) {
        if let Phase::Connected(reader) = &self.phase {
            self.state.sent = self.state.sent.max(reader.fetched);
            self.phase = Phase::Offline;
        }
        self.state.connection = None;
        self.state.seen_ns = self.state.seen_ns.min(now_ns);
    }

    pub fn expire(&mut self) {
        (self.phase, self.state.connection) = (Phase::Expired, None);
    }

    /// Appends a message, and returns its row.
    pub fn push(&mut self, body: Bytes, limits: Limits, may_cache: bool, now_ns: i64) -> Row {
        let state = &mut self.state;
        let row = Row { sequence: state.next, time_ns: now_ns.max(state.last_ns.saturating_add(1)), body };
        (state.next, state.last_ns) = (row.sequence + 1, row.time_ns);
        state.pending.push(row.sequence);
        let spacing = MARK_SPACING.max(limits.messages / MARKS_IN_FULL_QUEUE);
        let is_near = |mark: &Mark| row.sequence.saturating_sub(mark.sequence) < spacing;
        if self.unmarked_bytes >= MARK_SPACING_BYTES || !state.marks.last().is_some_and(is_near) {
            state.marks.reserve_exact(1);
            state.marks.push(Mark { sequence: row.sequence, time_ns: row.time_ns });
            self.unmarked_bytes = 0;
        }
        self.unmarked_bytes += row.body.len();
        if let Phase::Connected(reader) = &mut self.phase {
            reader.cache(&row, may_cache);
        }
        row
    }

    /// Exempts the last row, a retained copy, from the limits.
    pub fn exempt(&mut self, row: &Row) {
        let earlier_bytes = if self.state.retained.is_empty() { 0 } else { self.retained_bytes };
        self.retained_bytes = earlier_bytes.saturating_add(2 * size_of::<Row>() + copy_bytes(&row.body));
        self.state.retained.push(row.sequence);
    }

    /// Stores the size of the last row. Call it after [`Self::exempt`].
    pub fn measure(&mut self, row: &Row, limits: Limits) {
        let Some(bytes_max) = limits.bytes else { return };
        let (bytes, row_bytes) = (copy_bytes(&row.body) as u64, row.body.len() as u64);
        let (sequences, first_ns, last_ns) = (row.sequence..row.sequence + 1, row.time_ns, row.time_ns);
        let span = Span { sequences, first_ns, last_ns, bytes, row_bytes };
        self.state.spans.push(span, bytes_max, &self.state.retained);
    }

    /// Drops the oldest unsent messages beyond `limits`, and returns their number. Those that fit into a connection's
    /// window count as sent, except for their bytes: a window has no limit in bytes.
    pub fn trim(&mut self, limits: Limits) -> u64 {
        let pending = &mut self.state.pending;
        let exempt = pending.extract(&self.state.retained);
        let (first_unsent, window) = match (&self.phase, self.state.connection) {
            (Phase::Connected(reader), Some(connection)) => {
                (reader.fetched.max(self.state.sent), u64::from(connection.window))
            }
            _ => (self.state.sent, 0),
        };
        let unsent = pending.count_from(first_unsent);
        let room = limits.messages.saturating_add(window.saturating_sub(pending.len() - unsent));
        let excess = unsent.saturating_sub(room);
        pending.remove_lowest(first_unsent, excess);
        if let Some(bytes_max) = limits.bytes
            && let Some(sequences) = self.state.spans.excess(pending, first_unsent, bytes_max)
        {
            pending.remove(sequences);
        }
        let dropped = unsent - pending.count_from(first_unsent);
        pending.merge(exempt);
        if dropped > 0 {
            self.prune();
        }
        dropped
    }

    /// Notes that rows are deleted from its table.
    pub fn deleted(&mut self, rows: &FinishedRows) {
        self.state.spans.deleted(rows);
    }

    /// Makes all messages readable, once they are written.
    pub const fn commit(&mut self) {
        self.readable = self.state.next;
    }

    pub fn read(&mut self, read: &Read) -> Result<Reading, Closed> {
        let (state, readable) = (&self.state, self.readable);
        self.check(read.connection)?;
        let reader = active_reader(&mut self.phase)?;
        if read.from >= readable {
            // It reads only what was announced. So a power loss has taken messages, and their sequences will be reused.
            return Err(Closed::Lost);
        }
        let Some(first) = state.pending.next_from(read.from).filter(|first| *first < readable) else {
            return Ok(Reading::Ready(Page { messages: Vec::new(), end: readable }));
        };
        let sequences = first..readable.min(first.saturating_add(read.messages_max.max(1)));
        if reader.tail.front().is_some_and(|row| row.sequence <= first) {
            let rows = reader.take_cached(&sequences, read.bytes_max);
            let end = rows.last().map_or(sequences.end, |last| last.sequence + 1);
            return Ok(Reading::Ready(reader.hand_over(state, rows, end)));
        }
        let marks = state.marks.iter().copied().chain(reader.position);
        let start = marks.filter(|mark| mark.sequence <= first).max_by_key(|mark| mark.sequence);
        let start = start.unwrap_or(Mark { sequence: 0, time_ns: 0 });
        let behind = state.marks.iter().find(|mark| mark.sequence >= sequences.end);
        let times_ns = start.time_ns..=behind.map_or(state.last_ns, |mark| mark.time_ns.saturating_sub(1));
        let rows_max = sequences.end - start.sequence;
        Ok(Reading::Scan(Scan { sequences, times_ns, rows_max, bytes_max: read.bytes_max }))
    }

    /// Answers a read with the rows of its scan. Also returns how many pending messages were not among them, because
    /// KEEP or DELETE has removed them. Those are forgotten.
    pub fn finish_scan(&mut self, scan: &Scan, rows: Vec<Row>) -> Result<(Page, u64), Closed> {
        let reader = active_reader(&mut self.phase)?;
        let is_cut = rows.iter().map(|row| copy_bytes(&row.body)).sum::<usize>() >= scan.bytes_max;
        let end = rows.last().filter(|_| is_cut).map_or(scan.sequences.end, |last| last.sequence + 1);
        let (before, mut next) = (self.state.pending.len(), scan.sequences.start);
        for found in rows.iter().map(|row| row.sequence).chain([end]) {
            self.state.pending.remove(next..found);
            next = found.saturating_add(1);
        }
        let page = reader.hand_over(&self.state, rows, end);
        Ok((page, before - self.state.pending.len()))
    }

    /// Keeps the marks that are the last before a pending message, and joins the spans that have none.
    fn prune(&mut self) {
        let State { marks, pending, spans, .. } = &mut self.state;
        spans.join_finished(pending);
        let ends = Vec::from_iter(marks.iter().skip(1).map(|mark| mark.sequence));
        let mut ends = ends.into_iter();
        marks.retain(|mark| {
            let end = ends.next().unwrap_or(u64::MAX);
            pending.next_from(mark.sequence).is_some_and(|first| first < end)
        });
    }
}

fn active_reader(phase: &mut Phase) -> Result<&mut Reader, Closed> {
    match phase {
        Phase::Connected(reader) if !reader.is_evicted => Ok(&mut **reader),
        _ => Err(Closed::TakenOver),
    }
}

impl Reader {
    fn cache(&mut self, row: &Row, may_cache: bool) {
        if !may_cache {
            (self.tail, self.tail_bytes) = (VecDeque::new(), 0);
            return;
        }
        self.tail_bytes += row.memory_bytes();
        self.tail.push_back(row.clone());
        while self.tail_bytes > TAIL_BYTES_MAX && self.pop_below(u64::MAX).is_some() {}
    }

    fn take_cached(&mut self, sequences: &Range<u64>, bytes_max: usize) -> Vec<Row> {
        while self.pop_below(sequences.start).is_some() {}
        let (mut rows, mut bytes) = (Vec::new(), 0);
        while let Some(row) = self.pop_below(sequences.end) {
            bytes += copy_bytes(&row.body);
            rows.push(row);
            if bytes >= bytes_max {
                break;
            }
        }
        if self.tail.is_empty() {
            self.tail.shrink_to(4);
        }
        rows
    }

    fn pop_below(&mut self, end: u64) -> Option<Row> {
        let row = self.tail.pop_front_if(|row| row.sequence < end)?;
        self.tail_bytes -= row.memory_bytes();
        Some(row)
    }

    /// The page of those rows that are pending.
    fn hand_over(&mut self, state: &State, rows: Vec<Row>, end: u64) -> Page {
        let behind = |row: &Row| Mark { sequence: row.sequence + 1, time_ns: row.time_ns.saturating_add(1) };
        (self.position, self.fetched) = (rows.last().map(behind).or(self.position), end);
        let pending = rows.into_iter().filter(|row| state.pending.contains(row.sequence));
        Page { messages: Vec::from_iter(pending.map(|row| (row.sequence, Blob(row.body)))), end }
    }
}

impl Row {
    fn memory_bytes(&self) -> usize {
        2 * size_of::<Self>() + self.body.len()
    }
}
