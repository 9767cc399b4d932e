//! Hands prefetched messages and errors to the application.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use model::{Code, Error, Result};

use super::{Phase, Queued, Reading, Received, State, VgroupState};
use crate::consumer::key::Key;
use crate::consumer::message::Message;
use crate::consumer::offsets::Commit;
use crate::consumer::position::SnapshotSpan;

/// What a poll does next.
#[derive(Debug)]
pub(crate) enum Step {
    Message(Box<Message>),
    /// No message yet. Check again after the next event, or at `until`.
    Wait {
        until: Option<Duration>,
    },
}

impl State {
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
    pub(crate) fn count_poll(&mut self, now: Duration) -> Vec<Commit> {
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
            lag,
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
            lag: lag.unwrap_or_else(|| log.end.saturating_sub(next)),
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
}
