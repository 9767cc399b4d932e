//! Writes on their way: which to send, which are answered, what to do about refusals. Synchronous; the driver does what
//! it says.
//!
//! A small write goes up at once while few requests are on their way. Once [`REQUESTS_IN_FLIGHT`] are, writes briefly wait and
//! share the next request: a request costs both ends the same whether it holds one row or thousands.
//!
//! A request leaves the window only behind every earlier one, so that when one has to be sent again, those after it for
//! the same vgroup are sent again too: an older row never ends up over a newer one of the same instant. Sending twice is
//! safe, rows are upserts. For the same reason, all unanswered requests of a vgroup are on one stream.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use model::{Error, Result, Retry, VgroupId, VgroupOutcomes};
use proto::size::rows_bytes;
use proto::write::WriteBlock;

use super::join::Joined;
use super::routes::{Route, Routes, StreamId};
use crate::retry::{RetryPolicy, cost};

/// The window is full once the values of its writes take this much.
const BYTES_MAX: usize = 32 << 20;
/// While so many requests for a vgroup are unanswered, small writes for it wait and share the next.
const REQUESTS_IN_FLIGHT: usize = 2;
/// They wait at most this long, so that they reach consumers and the next fsync while earlier answers wait for the disk.
const HOLD_MAX: Duration = Duration::from_millis(1);
/// Writes share a request up to about this many bytes. A request that has them waits for no answer.
const SHARED_BYTES: usize = 256 << 10;
/// Nor does one with a write of this many bytes.
const LARGE_BYTES: usize = 64 << 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Unsent,
    /// As the request with this id.
    Sent(u64),
    Done,
}

/// What goes up in one request.
#[derive(Clone, Debug)]
pub(super) struct Request {
    /// Another each time it is sent: an answer to an earlier attempt says nothing about this one.
    pub(super) id: u64,
    pub(super) vgroup: u32,
    pub(super) writes: Arc<Joined>,
}

/// Writes that share a request.
#[derive(Debug)]
struct Entry {
    vgroup: u32,
    writes: Arc<Joined>,
    bytes: usize,
    /// It takes no more writes, so it has no reason to wait.
    is_full: bool,
    state: State,
    /// Refused together, they go one by one, so that only those fail which are to blame: the place of the next.
    one_by_one: Option<usize>,
    /// So many of them, from the first, have their rows in `outcomes`.
    counted: usize,
    refusals: u32,
    not_before: Duration,
    /// Set once it has begun to wait for an answer.
    held_until: Option<Duration>,
}

/// A request without an answer.
#[derive(Clone, Copy, Debug)]
struct Sent {
    /// Of its entry.
    number: u64,
    vgroup: u32,
    at: Duration,
}

/// The unanswered requests of one vgroup.
#[derive(Clone, Copy, Debug)]
struct InFlight {
    stream: StreamId,
    requests: usize,
}

/// What there is to send.
#[derive(Debug)]
pub(super) enum Next {
    Send(Request),
    /// Nothing before that time, or before something changes.
    Wait(Option<Duration>),
}

/// The writes that are not answered.
#[derive(Debug)]
pub(super) struct Window {
    room: usize,
    retry: RetryPolicy,
    jitter_seed: u64,
    /// Each with a number, which follow each other.
    entries: VecDeque<Entry>,
    /// Number of the first entry.
    first: u64,
    /// Entries before this number are sent.
    unsent_from: u64,
    /// Number of the newest entry of each vgroup.
    newest: BTreeMap<u32, u64>,
    /// Writes in all entries.
    writes: usize,
    /// Of all entries.
    bytes: usize,
    next_id: u64,
    /// By request id.
    sent: BTreeMap<u64, Sent>,
    /// By vgroup.
    in_flight: BTreeMap<u32, InFlight>,
    pub(super) routes: Routes,
    outcomes: VgroupOutcomes,
    /// Rows written before the last [`Self::take_result`].
    earlier_rows: u64,
}

impl Entry {
    fn new(vgroup: u32, write: WriteBlock, bytes: usize, expected_bytes: usize) -> Self {
        let mut writes = Joined::expecting(expected_bytes);
        writes.push(write, bytes);
        Self {
            vgroup,
            writes: Arc::new(writes),
            bytes,
            is_full: bytes >= LARGE_BYTES,
            state: State::Unsent,
            one_by_one: None,
            counted: 0,
            refusals: 0,
            not_before: Duration::ZERO,
            held_until: None,
        }
    }

    /// Adds a write, or returns it if writes may not join any more.
    fn join(&mut self, write: WriteBlock, bytes: usize) -> Option<WriteBlock> {
        let is_new = self.state == State::Unsent && self.refusals == 0 && self.counted == 0;
        let is_open = is_new && self.one_by_one.is_none() && !self.is_full;
        let Some(writes) = Arc::get_mut(&mut self.writes).filter(|_| is_open) else { return Some(write) };
        writes.push(write, bytes);
        self.bytes = self.bytes.saturating_add(bytes);
        self.is_full = bytes >= LARGE_BYTES || self.bytes >= SHARED_BYTES;
        None
    }

    fn is_sent(&self) -> bool {
        matches!(self.state, State::Sent(_))
    }

    fn request(&mut self, id: u64) -> Request {
        // If an earlier request still holds them, they are finished and nothing has joined since.
        if let Some(writes) = Arc::get_mut(&mut self.writes) {
            writes.finish();
        }
        let writes = match self.one_by_one {
            Some(at) => Arc::new(self.writes.only(at)),
            None => Arc::clone(&self.writes),
        };
        Request { id, vgroup: self.vgroup, writes }
    }

    /// What was last sent of it is answered for good; `affected` are its rows, which count once.
    fn done(&mut self, affected: u64) -> u64 {
        let behind = self.one_by_one.map_or(self.writes.len(), |at| at + 1);
        self.state = if behind == self.writes.len() { State::Done } else { State::Unsent };
        self.one_by_one = self.one_by_one.map(|_| behind);
        let is_new = behind > self.counted;
        self.counted = self.counted.max(behind);
        if is_new { affected } else { 0 }
    }

    /// It goes again, from its first write on.
    fn again(&mut self) {
        self.state = State::Unsent;
        self.one_by_one = self.one_by_one.map(|_| 0);
    }
}

fn bytes(write: &WriteBlock) -> usize {
    write.columns.iter().map(|(_, column)| rows_bytes(column, 0..column.len())).fold(0, usize::saturating_add)
}

impl Window {
    pub(super) fn new(room: usize, retry: RetryPolicy, jitter_seed: u64) -> Self {
        Self {
            room: room.max(1),
            retry,
            jitter_seed,
            entries: VecDeque::new(),
            first: 0,
            unsent_from: 0,
            newest: BTreeMap::new(),
            writes: 0,
            bytes: 0,
            next_id: 1,
            sent: BTreeMap::new(),
            in_flight: BTreeMap::new(),
            routes: Routes::default(),
            outcomes: VgroupOutcomes::default(),
            earlier_rows: 0,
        }
    }

    /// Where the entry with this number lies, or would lie if it were still there.
    fn place(&self, number: u64) -> Option<usize> {
        usize::try_from(number.checked_sub(self.first)?).ok()
    }

    pub(super) fn has_room(&self) -> bool {
        self.writes < self.room && self.bytes < BYTES_MAX
    }

    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// About the size of the values of all writes.
    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn has_failed(&self) -> bool {
        self.outcomes.has_failed()
    }

    /// Takes a write in; the caller has looked for room. Returns whether there may be a request to send that there was not
    /// before.
    pub(super) fn push(&mut self, mut write: WriteBlock, vgroup: u32) -> bool {
        let bytes = bytes(&write);
        self.writes += 1;
        self.bytes += bytes;
        let newest = self.newest.get(&vgroup).and_then(|number| self.place(*number));
        let mut expected_bytes = 0;
        if let Some(entry) = newest.and_then(|at| self.entries.get_mut(at)) {
            expected_bytes = entry.bytes.min(SHARED_BYTES);
            match entry.join(write, bytes) {
                Some(refused) => write = refused,
                None => return entry.is_full,
            }
        }
        self.newest.insert(vgroup, self.first + self.entries.len() as u64);
        self.entries.push_back(Entry::new(vgroup, write, bytes, expected_bytes));
        true
    }

    /// False only if every write is sent.
    pub(super) fn may_have_unsent(&self) -> bool {
        self.unsent_from < self.first + self.entries.len() as u64
    }

    /// Whether some write can only be sent through the connection's node.
    pub(super) fn needs_forwarding(&self) -> bool {
        let is_forwarded = |entry: &Entry| self.routes.route(entry.vgroup) == Route::Forwarded;
        self.entries.iter().any(|entry| entry.state != State::Done && is_forwarded(entry))
    }

    /// The next request to send on `stream`, marked as sent.
    pub(super) fn next(&mut self, stream: StreamId, now: Duration) -> Next {
        // Not from the front: a window may have thousands on their way.
        let from = self.place(self.unsent_from).unwrap_or(0);
        let mut held = BTreeSet::new();
        let mut until: Option<Duration> = None;
        for (entry, number) in self.entries.iter_mut().zip(self.first..).skip(from) {
            if held.contains(&entry.vgroup) {
                continue;
            }
            let in_flight = self.in_flight.entry(entry.vgroup).or_insert(InFlight { stream, requests: 0 });
            let is_elsewhere = in_flight.requests > 0 && in_flight.stream != stream;
            let held_until = entry.held_until.unwrap_or_else(|| now.saturating_add(HOLD_MAX));
            match entry.state {
                // Those behind it wait for its last.
                State::Sent(_) if entry.one_by_one.is_some() => {
                    held.insert(entry.vgroup);
                }
                State::Unsent if is_elsewhere || self.routes.stream(entry.vgroup) != Some(stream) => {
                    held.insert(entry.vgroup);
                }
                State::Unsent if entry.not_before > now => {
                    held.insert(entry.vgroup);
                    until = until.into_iter().chain([entry.not_before]).min();
                }
                State::Unsent
                    if in_flight.requests >= REQUESTS_IN_FLIGHT && !entry.is_full && now < held_until =>
                {
                    held.insert(entry.vgroup);
                    entry.held_until = Some(held_until);
                    until = until.into_iter().chain([held_until]).min();
                }
                State::Unsent => {
                    let id = self.next_id;
                    self.next_id += 1;
                    entry.state = State::Sent(id);
                    self.sent.insert(id, Sent { number, vgroup: entry.vgroup, at: now });
                    *in_flight = InFlight { stream, requests: in_flight.requests + 1 };
                    if held.is_empty() && entry.one_by_one.is_none() {
                        self.unsent_from = number + 1;
                    }
                    return Next::Send(entry.request(id));
                }
                State::Sent(_) | State::Done if held.is_empty() => self.unsent_from = number + 1,
                State::Sent(_) | State::Done => {}
            }
        }
        Next::Wait(until)
    }

    /// The server's answer to the request called `id`.
    pub(super) fn answered(&mut self, id: u64, answer: Result<u64>, now: Duration) {
        let Some(Sent { number, vgroup, at: sent_at }) = self.sent.remove(&id) else { return };
        self.in_flight.entry(vgroup).and_modify(|sent| sent.requests = sent.requests.saturating_sub(1));
        let Some(at) = self.place(number) else { return };
        let Some(entry) = self.entries.get_mut(at).filter(|entry| entry.state == State::Sent(id)) else {
            return;
        };
        match answer {
            Ok(rows) => self.outcomes.record(VgroupId(vgroup), Ok(entry.done(rows))),
            Err(error) => {
                let cost = cost(&error, now.saturating_sub(sent_at));
                entry.refusals = entry.refusals.saturating_add(cost);
                let may_retry = error.may_retry();
                let pause =
                    self.retry.jittered_pause_after(entry.refusals, self.jitter_seed).filter(|_| may_retry);
                let is_shared = entry.writes.len() > 1 && entry.one_by_one.is_none();
                if let Some(pause) = pause {
                    entry.not_before = now + pause;
                    self.again(at);
                } else if is_shared && !may_retry {
                    entry.one_by_one = Some(0);
                    self.again(at);
                } else {
                    entry.done(0);
                    self.outcomes.record(VgroupId(vgroup), Err(error));
                }
            }
        }
        if self.entries.get(at).is_some_and(|entry| entry.state == State::Unsent) {
            self.unsent_from = self.unsent_from.min(number);
        }
        self.release();
    }

    /// The entry there goes again, and all behind it for its vgroup.
    fn again(&mut self, at: usize) {
        let mut entries = self.entries.iter_mut().skip(at);
        let Some(first) = entries.next() else { return };
        first.state = State::Unsent;
        entries.filter(|entry| entry.vgroup == first.vgroup).for_each(Entry::again);
    }

    fn release(&mut self) {
        while let Some(entry) = self.entries.pop_front_if(|entry| entry.state == State::Done) {
            self.first += 1;
            self.writes -= entry.writes.len();
            self.bytes -= entry.bytes;
        }
    }

    /// The stream broke: what was sent and not answered is unknown and goes again, with all that came after it.
    pub(super) fn disconnected(&mut self, stream: StreamId) {
        self.routes.close(stream);
        let lost = self.in_flight.extract_if(.., |_, in_flight| in_flight.stream == stream);
        let lost: BTreeSet<u32> = lost.map(|(vgroup, _)| vgroup).collect();
        self.sent.retain(|_, sent| !lost.contains(&sent.vgroup));
        self.unsent_from = self.first;
        let mut again = BTreeSet::new();
        for entry in self.entries.iter_mut().filter(|entry| lost.contains(&entry.vgroup)) {
            if again.contains(&entry.vgroup) {
                entry.again();
            } else if entry.is_sent() {
                again.insert(entry.vgroup);
                entry.state = State::Unsent;
            }
        }
    }

    /// Gives everything up; what was sent is unknown.
    pub(super) fn give_up(&mut self, error: Error) {
        self.first += self.entries.len() as u64;
        let unfinished = self.entries.drain(..).filter(|entry| entry.state != State::Done);
        (self.writes, self.bytes) = (0, 0);
        self.outcomes.fail(unfinished.map(|entry| VgroupId(entry.vgroup)), error);
    }

    /// Rows written, or the first error, since the last call.
    pub(super) fn take_result(&mut self) -> Result<u64> {
        self.earlier_rows = self.acknowledged_rows();
        std::mem::take(&mut self.outcomes).finish(Retry::Rows)
    }

    /// Rows written since the start, whatever has failed.
    pub(super) fn acknowledged_rows(&self) -> u64 {
        self.earlier_rows.saturating_add(self.outcomes.rows())
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use arrow_array::{ArrayRef, TimestampMillisecondArray};
    use model::{Code, ColumnId};

    use super::*;

    const NOW: Duration = Duration::ZERO;
    const LATER: Duration = Duration::from_millis(50);
    /// Rows of a write that shares its request with nobody.
    const LARGE: usize = LARGE_BYTES / size_of::<i64>();

    fn window(room: usize) -> Window {
        let mut window = Window::new(room, RetryPolicy { attempts: 3, ..RetryPolicy::default() }, 1);
        window.routes.open(Route::Forwarded);
        window
    }

    /// The stream through the connection's node. Vgroup 0 never has a leader.
    fn forwarded(window: &Window) -> StreamId {
        window.routes.stream(0).unwrap()
    }

    fn reconnect(window: &mut Window) {
        window.disconnected(forwarded(window));
        window.routes.open(Route::Forwarded);
    }

    fn write(rows: usize) -> WriteBlock {
        let times: ArrayRef = Arc::new(TimestampMillisecondArray::from(vec![0; rows]));
        WriteBlock { stable: None, columns: vec![(ColumnId::TIMESTAMP, times)], runs: Vec::new() }
    }

    fn push(window: &mut Window, rows: usize, vgroups: &[u32]) {
        for vgroup in vgroups {
            window.push(write(rows), *vgroup);
        }
    }

    /// What goes up now: id, vgroup and writes of each request.
    fn sent(window: &mut Window, now: Duration) -> Vec<(u64, u32, usize)> {
        sent_on(window, forwarded(window), now)
    }

    fn sent_on(window: &mut Window, stream: StreamId, now: Duration) -> Vec<(u64, u32, usize)> {
        let next = || match window.next(stream, now) {
            Next::Send(request) => Some((request.id, request.vgroup, request.writes.len())),
            Next::Wait(_) => None,
        };
        std::iter::from_fn(next).collect()
    }

    fn busy() -> Result<u64> {
        Err(Error::of(Code::Overloaded))
    }

    fn refused() -> Result<u64> {
        Err(Error::of(Code::TimestampOutOfRange))
    }

    #[test]
    fn the_bytes_of_a_write_count_until_it_and_all_earlier_ones_are_answered() {
        let (mut window, each) = (window(9), bytes(&write(LARGE)));
        push(&mut window, LARGE, &[0, 0, 0]);
        let requests = sent(&mut window, NOW);
        assert_eq!(window.bytes(), 3 * each);
        for (request, left) in [(0, 2), (2, 2), (1, 0)] {
            window.answered(requests[request].0, Ok(1), NOW);
            assert_eq!(window.bytes(), left * each);
        }
    }

    #[test]
    fn acknowledged_rows_are_counted_despite_a_failure() {
        let mut window = window(9);
        push(&mut window, LARGE, &[0, 0, 0]);
        for (request, answer) in sent(&mut window, NOW).into_iter().zip([Ok(5), refused(), Ok(7)]) {
            window.answered(request.0, answer, NOW);
        }
        assert_eq!(window.acknowledged_rows(), 12);
        assert!(window.take_result().is_err());
        assert_eq!(window.acknowledged_rows(), 12);
    }

    #[test]
    fn a_vgroup_changes_streams_only_when_nothing_is_unanswered() {
        let mut window = window(9);
        push(&mut window, LARGE, &[2, 3]);
        assert_eq!(sent(&mut window, NOW), [(1, 2, 1), (2, 3, 1)]);
        window.routes.learn(proto::v1::Leader { vgroup: 2, dnode: 5, ..Default::default() });
        let direct = window.routes.open(Route::Leader(5));
        push(&mut window, LARGE, &[2, 3, 2]);
        assert_eq!(sent(&mut window, NOW), [(3, 3, 1)]);
        assert_eq!(sent_on(&mut window, direct, NOW), [], "it could overtake request 1");
        window.answered(1, Ok(1), NOW);
        assert_eq!(sent_on(&mut window, direct, NOW), [(4, 2, 1), (5, 2, 1)]);
        window.answered(5, Ok(1), NOW);
        window.disconnected(direct);
        assert_eq!(sent(&mut window, NOW), [(6, 2, 1), (7, 2, 1)], "vgroup 3 is not sent again");
        for id in [2, 3, 6, 7] {
            window.answered(id, Ok(1), NOW);
        }
        assert!(window.is_empty());
        assert_eq!(window.take_result().unwrap(), 5);
    }

    #[test]
    fn room_frees_in_order() {
        let mut window = window(4);
        push(&mut window, LARGE, &[2, 3, 2, 3]);
        assert!(!window.has_room());
        assert_eq!(sent(&mut window, NOW), [(1, 2, 1), (2, 3, 1), (3, 2, 1), (4, 3, 1)]);
        window.answered(2, Ok(10), NOW);
        assert!(!window.has_room(), "the first is still out");
        window.answered(1, Ok(10), NOW);
        assert!(window.has_room() && !window.is_empty());
        window.answered(3, Ok(10), NOW);
        window.answered(4, Ok(10), NOW);
        assert!(window.is_empty());
        assert_eq!(window.take_result().unwrap(), 40);
        assert_eq!(window.take_result().unwrap(), 0);
    }

    #[test]
    fn small_writes_wait_for_an_answer_and_share_a_request() {
        let mut window = window(100);
        for id in 1..=2 {
            push(&mut window, 1, &[2]);
            assert_eq!(sent(&mut window, NOW), [(id, 2, 1)], "few are on their way: it goes at once");
        }
        push(&mut window, 1, &[2, 3, 2, 3, 2]);
        assert_eq!(sent(&mut window, NOW), [(3, 3, 2)], "another vgroup does not wait");
        window.answered(1, Ok(1), NOW);
        assert_eq!(sent(&mut window, NOW), [(4, 2, 3)]);
        push(&mut window, LARGE / 2, &[2; 9]);
        assert_eq!(sent(&mut window, NOW), [(5, 2, 8)], "enough of them wait for nothing");
        window.answered(4, Ok(3), NOW);
        window.answered(2, Ok(1), NOW);
        assert_eq!(sent(&mut window, NOW), [(6, 2, 1)]);
        for (id, rows) in [(3, 2), (5, 2), (6, 1)] {
            window.answered(id, Ok(rows), NOW);
        }
        assert!(window.is_empty());
        assert_eq!(window.take_result().unwrap(), 10);
    }

    #[test]
    fn a_small_write_does_not_wait_for_a_slow_answer() {
        let mut window = window(100);
        for id in 1..=2 {
            push(&mut window, 1, &[2]);
            assert_eq!(sent(&mut window, NOW), [(id, 2, 1)]);
        }
        push(&mut window, 1, &[2]);
        assert_matches!(window.next(forwarded(&window), NOW), Next::Wait(Some(HOLD_MAX)));
        push(&mut window, 1, &[2]);
        assert_eq!(sent(&mut window, HOLD_MAX), [(3, 2, 2)]);
    }

    #[test]
    fn streams_are_woken_only_for_a_new_or_full_request() {
        let mut window = window(100);
        let news = [(); 9].map(|()| window.push(write(LARGE / 2), 2));
        assert_eq!(news, [true, false, false, false, false, false, false, true, true]);
        assert!(window.may_have_unsent());
        assert_eq!(sent(&mut window, NOW), [(1, 2, 8), (2, 2, 1)]);
        window.answered(2, Ok(1), NOW);
        assert!(!window.may_have_unsent());
        window.answered(1, busy(), NOW);
        assert!(window.may_have_unsent());
    }

    #[test]
    fn of_writes_that_are_refused_together_only_those_to_blame_fail() {
        let mut window = window(100);
        push(&mut window, 1, &[2, 2, 2]);
        assert_eq!(sent(&mut window, NOW), [(1, 2, 3)]);
        push(&mut window, 1, &[2]);
        assert_eq!(sent(&mut window, NOW), [(2, 2, 1)]);
        window.answered(2, Ok(1), NOW);
        window.answered(1, refused(), NOW);
        assert_eq!(sent(&mut window, NOW), [(3, 2, 1)], "one by one, and the others behind them");
        window.answered(3, Ok(1), NOW);
        assert_eq!(sent(&mut window, NOW), [(4, 2, 1)]);
        window.answered(4, refused(), NOW);
        assert!(window.has_failed());
        assert_eq!(sent(&mut window, NOW), [(5, 2, 1)]);
        reconnect(&mut window);
        assert_eq!(sent(&mut window, NOW), [(6, 2, 1)], "the one that is unknown");
        window.answered(6, Ok(1), NOW);
        assert_eq!(sent(&mut window, NOW), [(7, 2, 1)], "later rows win again");
        window.answered(7, Ok(1), NOW);
        assert!(window.is_empty());
        assert_eq!(window.outcomes.rows(), 3, "rows count once");
        assert_eq!(window.take_result().unwrap_err().code(), Code::TimestampOutOfRange);
    }

    #[test]
    fn a_refused_write_goes_again_before_those_that_followed_it() {
        let mut window = window(4);
        push(&mut window, LARGE, &[2, 2, 3, 2]);
        sent(&mut window, NOW);
        window.answered(2, Ok(5), NOW);
        window.answered(3, Ok(5), NOW);
        window.answered(1, busy(), NOW);
        window.answered(4, Ok(5), NOW);
        assert_matches!(window.next(forwarded(&window), NOW), Next::Wait(Some(at)) if (LATER * 3 / 4..=LATER).contains(&at), "later ones are held too");
        let again = sent(&mut window, LATER);
        assert_eq!(again, [(5, 2, 1), (6, 2, 1), (7, 2, 1)], "the other vgroup's is done");
        for id in 5..=7 {
            window.answered(id, Ok(5), NOW);
        }
        assert!(window.is_empty());
        assert_eq!(window.take_result().unwrap(), 20, "rows count once");
    }

    #[test]
    fn large_writes_fill_the_window_before_their_number_does() {
        let mut window = window(usize::MAX);
        push(&mut window, BYTES_MAX / size_of::<i64>() / 2, &[2, 2]);
        assert!(!window.has_room());
        sent(&mut window, NOW);
        window.answered(1, Ok(1), NOW);
        assert!(window.has_room());
        window.give_up(Error::of(Code::Unreachable));
        assert_eq!(window.bytes(), 0);
    }

    #[test]
    fn refusals_have_an_end_and_the_first_error_stays() {
        let mut window = window(4);
        push(&mut window, LARGE, &[2, 3]);
        for id in [1, 3, 4] {
            sent(&mut window, Duration::MAX);
            window.answered(id, busy(), NOW);
        }
        window.answered(2, refused(), NOW);
        assert!(window.is_empty() && window.has_failed());
        assert_eq!(window.take_result().unwrap_err().code(), Code::Overloaded);
        assert!(!window.has_failed(), "told once");
    }

    #[test]
    fn after_a_break_the_unknown_goes_again_with_what_followed() {
        let mut window = window(4);
        push(&mut window, LARGE, &[2, 3, 2, 3]);
        sent(&mut window, NOW);
        window.answered(2, Ok(1), NOW);
        window.answered(3, Ok(1), NOW);
        reconnect(&mut window);
        assert_eq!(sent(&mut window, NOW), [(5, 2, 1), (6, 2, 1), (7, 3, 1)]);
        window.answered(4, Ok(1), NOW);
        assert_eq!(window.outcomes.rows(), 2, "an answer to the stream before says nothing");
        window.give_up(Error::of(Code::Unreachable));
        assert!(window.has_room());
        assert_eq!(window.take_result().unwrap_err().code(), Code::Unreachable);
    }
}
