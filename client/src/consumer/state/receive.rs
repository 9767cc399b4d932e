//! Applies the responses of the consume stream.

use std::time::Duration;

use model::{Code, Error, ErrorKind};

use super::{Queued, Reading, State};
use crate::consumer::key::Key;
use crate::consumer::message::{Block, MessageKind, RecordRun, Skipped};
use crate::consumer::position::LogRange;
use crate::consumer::unavailable::OfflineVgroup;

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
    /// Set if the distance from `next` to the end of the log is not the lag.
    pub(crate) lag: Option<u64>,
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

/// The pause before a vgroup is restarted after an error.
const ERROR_BACKOFF: Duration = Duration::from_millis(100);
/// The pause if the vnode cannot read its WAL. It is longer, because only an operator or retention can fix that.
const UNREADABLE_BACKOFF: Duration = Duration::from_secs(5);

/// Whether the vnode cannot read further, for any consumer: damage, an I/O error, an internal error, or a fault of the
/// cold store during a snapshot.
fn is_unreadable(error: &Error) -> bool {
    matches!(error.code().kind(), ErrorKind::Damaged | ErrorKind::Internal)
        || matches!(
            error.code(),
            Code::Io | Code::ColdStoreUnavailable | Code::ColdObjectLost | Code::TieringNotConfigured
        )
}

impl State {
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
    pub(crate) fn unreadable_vgroup(&self, key: Key) -> Option<OfflineVgroup> {
        let error = self.vgroups.get(&key)?.read_error.clone()?;
        let topic = self.topics.get(&key.topic)?.name.clone();
        Some(OfflineVgroup { topic, vgroup: key.vgroup, error })
    }
}
