//! The sizes of a session's messages, summed over runs of sequences, because each write of its state repeats them.

use std::ops::{Range, RangeInclusive};

use serde::{Deserialize, Serialize};

use super::sequences::Sequences;

/// A span has one message, or at most this part of the queue's limit. A full queue drops whole spans.
pub(super) const SPANS_IN_FULL_QUEUE: u64 = 32;

/// Ascending. Messages that were queued without a limit in bytes have none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Spans(Vec<Span>);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Span {
    pub sequences: Range<u64>,
    pub first_ns: i64,
    pub last_ns: i64,
    /// The messages, with their shared payloads.
    pub bytes: u64,
    /// The rows that have not been deleted from the session's table.
    pub row_bytes: u64,
}

/// Rows of a session's table that hold no pending message.
#[derive(Clone, Debug)]
pub(super) struct FinishedRows {
    pub times_ns: RangeInclusive<i64>,
    pub bytes: u64,
}

impl Spans {
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds the newest message of a queue that may hold `bytes_max`. The `exempt` messages share no span with others, so
    /// that their bytes do not count.
    pub fn push(&mut self, message: Span, bytes_max: u64, exempt: &Sequences) {
        let has_room = |last: &Span| {
            last.sequences.end == message.sequences.start
                && last.bytes.saturating_add(message.bytes) <= bytes_max / SPANS_IN_FULL_QUEUE
                && exempt.intersects(last.sequences.clone()) == exempt.contains(message.sequences.start)
        };
        match self.0.last_mut() {
            Some(last) if has_room(last) => last.absorb(&message),
            _ => {
                self.0.reserve_exact(1);
                self.0.push(message);
            }
        }
    }

    /// The pending messages from `first` on that must go for the others to fit into `bytes_max`. The newest one stays.
    pub fn excess(&self, pending: &Sequences, first: u64, bytes_max: u64) -> Option<Range<u64>> {
        let is_counted =
            |span: &&Span| pending.intersects(span.sequences.start.max(first)..span.sequences.end);
        let mut counted = self.0.iter().rev().filter(is_counted);
        let mut bytes = counted.next()?.bytes;
        let newest_excess = counted.find(|span| {
            bytes = bytes.saturating_add(span.bytes);
            bytes > bytes_max
        })?;
        Some(first..newest_excess.sequences.end)
    }

    /// Joins neighbours that have no pending message.
    pub fn join_finished(&mut self, pending: &Sequences) {
        self.0.dedup_by(|later, earlier| {
            let is_finished = !pending.intersects(earlier.sequences.start..later.sequences.end);
            if is_finished {
                earlier.absorb(later);
            }
            is_finished
        });
    }

    /// The largest run of rows that can be deleted, if it has `bytes_min`.
    pub fn finished(&self, pending: &Sequences, bytes_min: u64) -> Option<FinishedRows> {
        let is_finished =
            |span: &&Span| span.row_bytes >= bytes_min && !pending.intersects(span.sequences.clone());
        let span = self.0.iter().filter(is_finished).max_by_key(|span| span.row_bytes)?;
        Some(FinishedRows { times_ns: span.first_ns..=span.last_ns, bytes: span.row_bytes })
    }

    /// Notes that rows from [`Self::finished`] are deleted. Their span may have grown since.
    pub fn deleted(&mut self, rows: &FinishedRows) {
        if let Some(span) = self.0.iter_mut().find(|span| span.last_ns >= *rows.times_ns.end()) {
            span.row_bytes = span.row_bytes.saturating_sub(rows.bytes);
        }
    }
}

impl Span {
    const fn absorb(&mut self, later: &Self) {
        self.sequences.end = later.sequences.end;
        self.last_ns = later.last_ns;
        self.bytes = self.bytes.saturating_add(later.bytes);
        self.row_bytes = self.row_bytes.saturating_add(later.row_bytes);
    }
}
