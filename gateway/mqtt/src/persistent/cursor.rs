//! How far a connection has come in the queue of its session.

use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;

use services::{QueuedMessage, SessionProgress};

use crate::session::queued_id;

/// Delivery pauses once a client has finished this many messages behind one that it does not acknowledge.
const DONE_MAX: usize = 32_768;
/// The capacity that an empty queue keeps.
const IDLE_CAPACITY: usize = 8;

/// Each message is first unread, then waiting, then in flight, then done. Sequences rise, and may have gaps.
#[derive(Debug)]
pub(super) struct Cursor {
    first_unread: u64,
    waiting: VecDeque<QueuedMessage>,
    in_flight: VecDeque<u64>,
    /// The done messages that follow one in flight.
    done: BTreeSet<u64>,
    /// Earlier messages may have been sent, by this connection or a former one.
    first_unsent: u64,
    /// Earlier messages were queued before this connection.
    backlog_end: u64,
    /// The retained copies in the queue are below it.
    retained_end: u64,
}

impl Cursor {
    pub const fn new(stored: &SessionProgress, backlog_end: u64) -> Self {
        Self {
            first_unread: stored.acknowledged,
            waiting: VecDeque::new(),
            in_flight: VecDeque::new(),
            done: BTreeSet::new(),
            first_unsent: stored.sent,
            backlog_end,
            retained_end: 0,
        }
    }

    /// Where to read next, once no message is waiting.
    pub fn read_from(&self) -> Option<u64> {
        self.waiting.is_empty().then_some(self.first_unread)
    }

    /// Takes the result of a read. It is empty if nothing is left of the backlog and the retained copies.
    pub fn extend(&mut self, messages: Vec<QueuedMessage>) {
        let end = messages.last().map_or(self.known_end(), |last| last.sequence.saturating_add(1));
        self.first_unread = self.first_unread.max(end);
        self.waiting.extend(messages);
    }

    /// Whether messages from before this connection are still to be sent.
    pub fn has_backlog(&self) -> bool {
        self.first_waiting() < self.backlog_end
    }

    /// Notes that the queue has retained copies below `end`. Returns the sequences that the new ones are among.
    pub fn await_retained(&mut self, end: u64) -> Range<u64> {
        let start = self.known_end();
        self.retained_end = self.retained_end.max(end);
        start..end
    }

    /// Whether retained copies are still to be sent.
    pub fn has_retained(&self) -> bool {
        self.first_waiting() < self.retained_end
    }

    /// The message to send next, and whether it is a duplicate. It stays until [`Self::send`] or [`Self::skip`].
    pub fn next(&self) -> Option<(&QueuedMessage, bool)> {
        let next = self.waiting.front().filter(|_| self.done.len() < DONE_MAX)?;
        Some((next, next.sequence < self.first_unsent))
    }

    /// The next message was sent.
    pub fn send(&mut self) {
        let Some(sequence) = self.pop() else { return };
        self.in_flight.push_back(sequence);
        self.first_unsent = self.first_unsent.max(sequence.saturating_add(1));
    }

    /// The next message will never be sent.
    pub fn skip(&mut self) {
        let sequence = self.pop();
        self.done.extend(sequence.filter(|_| !self.in_flight.is_empty()));
    }

    /// Returns whether a message with this packet id was in flight.
    pub fn acknowledge(&mut self, id: u16) -> bool {
        let Some(index) = self.in_flight.iter().position(|&sequence| queued_id(sequence) == id) else {
            return false;
        };
        let sequence = self.in_flight.remove(index);
        match self.in_flight.front() {
            Some(_) if index > 0 => self.done.extend(sequence),
            Some(_) if self.done.is_empty() => {}
            Some(first) => self.done = self.done.split_off(first),
            None => {
                self.done.clear();
                self.in_flight.shrink_to(IDLE_CAPACITY);
            }
        }
        true
    }

    /// The progress to store, without the ids of QoS 2.
    pub fn progress(&self) -> SessionProgress {
        SessionProgress {
            acknowledged: self.in_flight.front().copied().unwrap_or_else(|| self.first_waiting()),
            done: self.done.iter().copied().collect(),
            sent: self.first_unsent,
            ..SessionProgress::default()
        }
    }

    fn known_end(&self) -> u64 {
        self.backlog_end.max(self.retained_end)
    }

    fn first_waiting(&self) -> u64 {
        self.waiting.front().map_or(self.first_unread, |first| first.sequence)
    }

    fn pop(&mut self) -> Option<u64> {
        let sequence = self.waiting.pop_front()?.sequence;
        if self.waiting.is_empty() {
            self.waiting.shrink_to(IDLE_CAPACITY);
        }
        Some(sequence)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    fn read(sequences: impl IntoIterator<Item = u64>) -> Vec<QueuedMessage> {
        let message = |sequence| QueuedMessage {
            sequence,
            message: Arc::default(),
            qos: 1,
            retain: false,
            subscription_ids: Vec::new(),
        };
        sequences.into_iter().map(message).collect()
    }

    /// Sends all that waits, and returns each sequence with its DUP flag.
    fn send_all(cursor: &mut Cursor) -> Vec<(u64, bool)> {
        let send = || {
            let sent = cursor.next().map(|(message, is_dup)| (message.sequence, is_dup))?;
            cursor.send();
            Some(sent)
        };
        std::iter::from_fn(send).collect()
    }

    fn stored(cursor: &Cursor) -> (u64, Vec<u64>, u64) {
        let SessionProgress { acknowledged, done, sent, .. } = cursor.progress();
        (acknowledged, done, sent)
    }

    #[test]
    fn only_what_a_former_connection_may_have_sent_is_a_duplicate() {
        let mut cursor = Cursor::new(&SessionProgress { acknowledged: 3, sent: 6, ..Default::default() }, 8);
        assert_eq!(cursor.read_from(), Some(3));
        cursor.extend(read([3]));
        assert_eq!((cursor.read_from(), send_all(&mut cursor)), (None, vec![(3, true)]));
        assert_eq!(stored(&cursor), (3, vec![], 6));
        cursor.extend(read([5, 6]));
        assert_eq!(send_all(&mut cursor), [(5, true), (6, false)]);
        assert_eq!((cursor.read_from(), stored(&cursor)), (Some(7), (3, vec![], 7)));
    }

    #[test]
    fn progress_stops_at_the_first_unacknowledged_message_and_lists_those_behind_it() {
        let mut cursor = Cursor::new(&SessionProgress::default(), 0);
        cursor.extend(read([1, 2, 4, 5, 9, 10, 11]));
        cursor.skip();
        assert_eq!(stored(&cursor), (2, vec![], 0));
        (0..4).for_each(|_| cursor.send());
        cursor.skip();
        assert!(cursor.acknowledge(queued_id(4)) && cursor.acknowledge(queued_id(9)));
        assert!(!cursor.acknowledge(queued_id(4)) && !cursor.acknowledge(queued_id(11)));
        assert_eq!(stored(&cursor), (2, vec![4, 9, 10], 10));
        assert!(cursor.acknowledge(queued_id(2)));
        assert_eq!(stored(&cursor), (5, vec![9, 10], 10));
        assert!(cursor.acknowledge(queued_id(5)));
        assert_eq!(stored(&cursor), (11, vec![], 10));
    }

    #[test]
    fn the_backlog_ends_with_its_last_message_or_an_empty_read() {
        for rest in [vec![], vec![4], vec![7]] {
            let mut cursor = Cursor::new(&SessionProgress::default(), 5);
            cursor.extend(read([1]));
            send_all(&mut cursor);
            assert!(cursor.has_backlog());
            cursor.extend(read(rest.clone()));
            assert_eq!(cursor.has_backlog(), rest == [4]);
            send_all(&mut cursor);
            assert!(!cursor.has_backlog());
        }
    }

    #[test]
    fn retained_copies_end_with_their_last_message_or_an_empty_read() {
        for rest in [vec![], vec![8]] {
            let mut cursor = Cursor::new(&SessionProgress::default(), 5);
            assert_eq!(cursor.await_retained(9), 5..9);
            cursor.extend(read([4, 7]));
            send_all(&mut cursor);
            assert!(cursor.has_retained() && !cursor.has_backlog());
            cursor.extend(read(rest));
            send_all(&mut cursor);
            assert_eq!((cursor.has_retained(), cursor.read_from()), (false, Some(9)));
        }
    }

    #[test]
    fn a_message_that_is_never_acknowledged_bounds_the_progress_in_size() {
        let mut cursor = Cursor::new(&SessionProgress::default(), 0);
        cursor.extend(read(0..40_000));
        cursor.send();
        while cursor.next().is_some() {
            cursor.skip();
        }
        assert_eq!(cursor.progress().done.len(), DONE_MAX);
        assert!(cursor.acknowledge(queued_id(0)) && cursor.next().is_some());
    }
}
