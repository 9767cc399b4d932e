//! Decides which messages of a pack are submitted, retried and given up. It has no clock and does no I/O.
//!
//! In each attempt the caller submits what [`Plan::next`] returns and reports the outcomes, until nothing is running or the
//! attempt times out. Then it calls [`Plan::end_attempt`].

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use model::Error;
use model::executor::QueueCounters;
use model::rules::{ProcessingStrategy, QueueSettings, SubmitStrategy};

use crate::pack::GivenUp;

#[derive(Debug)]
enum State {
    Waiting,
    Running,
    Succeeded,
    /// It may be retried, and holds back its followers.
    Failed {
        error: Box<Error>,
        is_timeout: bool,
    },
    GivenUp(Box<Error>),
    /// Its partition has moved to another executor.
    Withdrawn,
}

#[derive(Debug)]
struct Slot {
    state: State,
    attempts: u32,
    /// The next message with the same key, in a sequential strategy.
    follower: Option<usize>,
}

/// What an attempt has achieved.
#[derive(Debug)]
pub(super) struct Decision {
    pub(super) counters: QueueCounters,
    /// The pause before the next attempt, or `None` if all messages are settled.
    pub(super) pause: Option<Duration>,
}

/// The messages of one pack.
#[derive(Debug)]
pub(super) struct Plan<'a> {
    settings: &'a QueueSettings,
    slots: Vec<Slot>,
    /// The first message of each key, in a sequential strategy.
    heads: Vec<usize>,
    /// The messages that may be submitted now.
    ready: VecDeque<usize>,
    /// With BURST and BATCH: where the next batch begins, and the unsettled messages of the current one.
    batch_next: usize,
    batch_open: usize,
    given_up: usize,
    counters: QueueCounters,
}

impl<'a> Plan<'a> {
    /// `key` gives the originator or the tenant of a message, as the submit strategy requires.
    pub(super) fn new(settings: &'a QueueSettings, len: usize, key: impl Fn(usize) -> u64) -> Self {
        let mut firsts = BTreeMap::new();
        let slot = |index| {
            let follower = match settings.submit {
                SubmitStrategy::Burst | SubmitStrategy::Batch => None,
                SubmitStrategy::Sequential => firsts.insert(0, index),
                SubmitStrategy::SequentialByOriginator | SubmitStrategy::SequentialByTenant => {
                    firsts.insert(key(index), index)
                }
            };
            Slot { state: State::Waiting, attempts: 0, follower }
        };
        let mut slots: Vec<_> = (0..len).rev().map(slot).collect();
        slots.reverse();
        let mut plan = Self {
            settings,
            slots,
            heads: firsts.into_values().collect(),
            ready: VecDeque::new(),
            batch_next: 0,
            batch_open: 0,
            given_up: 0,
            counters: QueueCounters::default(),
        };
        plan.begin_attempt();
        plan
    }

    /// The position of a message to submit now.
    pub(super) fn next(&mut self) -> Option<usize> {
        let index = self.ready.pop_front()?;
        let slot = self.slots.get_mut(index)?;
        (slot.state, slot.attempts) = (State::Running, slot.attempts.saturating_add(1));
        Some(index)
    }

    /// Whether [`Self::next`] has a message.
    pub(super) fn has_next(&self) -> bool {
        !self.ready.is_empty()
    }

    pub(super) fn succeed(&mut self, index: usize) {
        self.counters.total += 1;
        self.counters.successful += 1;
        self.settle(index, State::Succeeded);
    }

    /// A message that cannot be retried is given up at once, so that its followers go on.
    pub(super) fn fail(&mut self, index: usize, error: Error, is_timeout: bool) {
        let is_retried = self.is_retried(is_timeout);
        let Some(slot) = self.slots.get_mut(index) else { return };
        self.counters.total += 1;
        if is_retried && (self.settings.retries == 0 || slot.attempts <= self.settings.retries) {
            slot.state = State::Failed { error: error.into(), is_timeout };
        } else {
            self.give_up(index, error.into(), is_timeout);
        }
    }

    /// Gives up a message that no retry can help, whatever the strategy.
    pub(super) fn fail_finally(&mut self, index: usize, error: Error) {
        self.counters.total += 1;
        self.give_up(index, error.into(), false);
    }

    /// Takes back a message that [`Self::next`] has returned, because it is no longer this executor's.
    pub(super) fn withdraw(&mut self, index: usize) {
        self.settle(index, State::Withdrawn);
    }

    /// Ends the attempt. Messages that are still running count as not submitted.
    pub(super) fn end_attempt(&mut self) -> Decision {
        let is_failed = |slot: &&Slot| matches!(slot.state, State::Failed { .. });
        let failed = self.slots.iter().filter(is_failed).count();
        // Earlier losses count too. A sequential pack has one failure in each attempt, however many of its messages fail.
        let percentage = 100.0 * (self.given_up + failed) as f64 / self.slots.len() as f64;
        let is_tolerated = percentage < self.settings.failure_percentage;
        let retries_all =
            self.settings.processing == ProcessingStrategy::RetryAll && failed > 0 && !is_tolerated;
        let mut attempts = 0;
        for index in 0..self.slots.len() {
            let Some(slot) = self.slots.get_mut(index) else { break };
            match std::mem::replace(&mut slot.state, State::Waiting) {
                State::Failed { error, is_timeout } if is_tolerated => self.give_up(index, error, is_timeout),
                State::Failed { is_timeout, .. } => {
                    attempts = attempts.max(slot.attempts);
                    self.counters.tmp_timeout += u64::from(is_timeout);
                    self.counters.tmp_failed += u64::from(!is_timeout);
                }
                State::Running => slot.attempts = slot.attempts.saturating_sub(1),
                State::Succeeded if retries_all => {}
                state => slot.state = state,
            }
        }
        let mut counters = std::mem::take(&mut self.counters);
        counters.failed_iterations = (counters.successful < counters.total).into();
        counters.successful_iterations = (counters.successful == counters.total && counters.total > 0).into();
        self.begin_attempt();
        Decision { counters, pause: self.has_next().then(|| self.pause(attempts)) }
    }

    /// The first message from `start` on that is neither successful nor given up, and its attempts.
    pub(super) fn first_unsettled(&self, start: usize) -> Option<(usize, u32)> {
        let mut slots = self.slots.iter().enumerate().skip(start);
        let found = slots.find(|(_, slot)| !matches!(slot.state, State::Succeeded | State::GivenUp(_)));
        found.map(|(index, slot)| (index, slot.attempts))
    }

    /// The messages that were given up, in order.
    pub(super) fn given_up(&self) -> impl Iterator<Item = GivenUp> {
        self.slots.iter().enumerate().filter_map(|(index, slot)| match &slot.state {
            State::GivenUp(error) => {
                Some(GivenUp { index, attempts: slot.attempts, error: (**error).clone(), results: None })
            }
            _ => None,
        })
    }

    const fn is_retried(&self, is_timeout: bool) -> bool {
        match self.settings.processing {
            ProcessingStrategy::SkipAllFailures | ProcessingStrategy::SkipAllFailuresAndTimedOut => false,
            ProcessingStrategy::RetryAll | ProcessingStrategy::RetryFailedAndTimedOut => true,
            ProcessingStrategy::RetryFailed => !is_timeout,
            ProcessingStrategy::RetryTimedOut => is_timeout,
        }
    }

    /// The pause after a message has failed `attempts` times.
    fn pause(&self, attempts: u32) -> Duration {
        let Some(doublings) = attempts.checked_sub(1) else { return Duration::ZERO };
        let QueueSettings { pause_sec, pause_max_sec, .. } = *self.settings;
        let doubled = pause_sec.saturating_mul(2_u32.saturating_pow(doublings));
        Duration::from_secs(doubled.min(pause_max_sec.max(pause_sec)).into())
    }

    fn give_up(&mut self, index: usize, error: Box<Error>, is_timeout: bool) {
        self.given_up += 1;
        self.counters.timeout += u64::from(is_timeout);
        self.counters.failed += u64::from(!is_timeout);
        self.settle(index, State::GivenUp(error));
    }

    /// Sets a state that lets the message's followers go on.
    fn settle(&mut self, index: usize, state: State) {
        let Some(slot) = self.slots.get_mut(index) else { return };
        slot.state = state;
        let follower = slot.follower;
        if self.heads.is_empty() {
            self.batch_open = self.batch_open.saturating_sub(1);
            self.begin_batch();
        } else {
            self.ready.extend(self.first_waiting(follower));
        }
    }

    fn begin_attempt(&mut self) {
        let mut heads: Vec<_> =
            self.heads.iter().filter_map(|&head| self.first_waiting(Some(head))).collect();
        heads.sort_unstable();
        (self.ready, self.batch_next, self.batch_open) = (heads.into(), 0, 0);
        if self.heads.is_empty() {
            self.begin_batch();
        }
    }

    /// A retry keeps the bounds of the batches, so no message overtakes a failed one of an earlier batch.
    fn begin_batch(&mut self) {
        let size = match self.settings.submit {
            SubmitStrategy::Batch => (self.settings.batch_size as usize).max(1),
            _ => usize::MAX,
        };
        while self.batch_open == 0 && self.batch_next < self.slots.len() {
            let batch = self.slots.iter().enumerate().skip(self.batch_next).take(size);
            for (index, _) in batch.filter(|(_, slot)| matches!(slot.state, State::Waiting)) {
                self.ready.push_back(index);
                self.batch_open += 1;
            }
            self.batch_next = self.batch_next.saturating_add(size);
        }
    }

    /// Follows the messages of one key.
    fn first_waiting(&self, first: Option<usize>) -> Option<usize> {
        let mut indexes = std::iter::successors(first, |&index| self.slots.get(index)?.follower);
        indexes.find(|&index| self.slots.get(index).is_some_and(|slot| matches!(slot.state, State::Waiting)))
    }
}
