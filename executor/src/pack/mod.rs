//! Decides which messages of a pack are sent, retried and given up. It has no clock and does no I/O.
//!
//! The caller runs attempts. In each it sends what [`Pack::next_batch`] returns and reports the results, until nothing is
//! in flight or the pack timeout passes. Then it calls [`Pack::end_attempt`].

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use model::{Error, Result};

/// How a pack is delivered.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Policy {
    /// The maximum number of attempts, or `None` for no limit.
    pub(crate) attempts_max: Option<u32>,
    /// Whether a message waits for the earlier messages of its originator.
    pub(crate) is_ordered: bool,
    /// The maximum number of messages that are sent together.
    pub(crate) batch_size: usize,
}

/// What one attempt achieved, in messages.
#[derive(Clone, Debug, Default)]
pub(crate) struct Attempt {
    pub(crate) delivered: u64,
    /// Sent again after an earlier attempt.
    pub(crate) resent: u64,
    pub(crate) timed_out: u64,
    /// The error of each message that failed or timed out.
    pub(crate) errors: Vec<Error>,
    /// Whether those messages are given up.
    pub(crate) is_last: bool,
}

/// A message that will not be sent again.
#[derive(Clone, Debug)]
pub(crate) struct GivenUp {
    /// Its position in the pack.
    pub(crate) index: usize,
    /// How often it was sent.
    pub(crate) attempts: u32,
    pub(crate) error: Error,
}

#[derive(Debug)]
enum State {
    Waiting,
    InFlight,
    /// It waits for the next attempt, and holds back its followers.
    Failed,
    Delivered,
    GivenUp(Error),
}

#[derive(Debug)]
struct Slot {
    /// The number of its originator. A message without one is ordered against all others.
    originator: Option<usize>,
    state: State,
    attempts: u32,
}

/// The messages of one partition that are committed together.
#[derive(Debug)]
pub(crate) struct Pack {
    policy: Policy,
    slots: Vec<Slot>,
    originators: usize,
    /// The number of leading messages that are delivered or given up.
    settled: usize,
    attempts_ended: u32,
    attempt: Attempt,
}

impl Pack {
    /// Takes the originator of each message, in order.
    pub(crate) fn new<'a>(policy: Policy, originators: impl Iterator<Item = Option<&'a str>>) -> Self {
        let mut numbers = BTreeMap::new();
        let slot = |name: Option<&'a str>| {
            let next = numbers.len();
            let originator = name.map(|name| *numbers.entry(name).or_insert(next));
            Slot { originator, state: State::Waiting, attempts: 0 }
        };
        let slots = originators.map(slot).collect();
        let originators = numbers.len();
        Self { policy, slots, originators, settled: 0, attempts_ended: 0, attempt: Attempt::default() }
    }

    /// The positions of messages to send together now, in order.
    pub(crate) fn next_batch(&mut self) -> Option<Vec<usize>> {
        let mut batch = Vec::new();
        let mut is_held = vec![false; self.originators];
        let mut is_any_held = false;
        for (index, slot) in self.slots.iter_mut().enumerate().skip(self.settled) {
            let held = slot.originator.and_then(|number| is_held.get_mut(number));
            let must_wait = held.as_deref().copied().unwrap_or(is_any_held);
            match slot.state {
                State::Delivered | State::GivenUp(_) => {}
                State::Waiting if !must_wait => {
                    slot.state = State::InFlight;
                    self.attempt.resent += u64::from(slot.attempts > 0);
                    slot.attempts = slot.attempts.saturating_add(1);
                    batch.push(index);
                    if batch.len() >= self.policy.batch_size {
                        break;
                    }
                }
                _ if !self.policy.is_ordered => {}
                State::Waiting | State::InFlight | State::Failed => {
                    let Some(held) = held else { break };
                    (*held, is_any_held) = (true, true);
                }
            }
        }
        (!batch.is_empty()).then_some(batch)
    }

    /// Takes the result of a batch of the current attempt. In the last attempt a failed message is given up at once, so
    /// that its followers are still sent.
    pub(crate) fn finish_batch(&mut self, batch: &[usize], result: &Result<()>) {
        let is_last = self.is_last_attempt();
        for &index in batch {
            let Some(slot) = self.slots.get_mut(index) else { continue };
            slot.state = match result {
                Ok(()) => State::Delivered,
                Err(error) if is_last => State::GivenUp(error.clone()),
                Err(_) => State::Failed,
            };
            self.attempt.delivered += u64::from(result.is_ok());
            self.attempt.errors.extend(result.clone().err());
        }
        self.advance();
    }

    /// Ends the attempt. With a `timeout`, the messages in flight fail with it, and in the last attempt also those that
    /// were not sent. Without one, they stay unsettled.
    pub(crate) fn end_attempt(&mut self, timeout: Option<&Error>) -> Attempt {
        let is_last = self.is_last_attempt();
        for slot in &mut self.slots {
            let is_open = matches!(slot.state, State::Waiting | State::InFlight | State::Failed);
            let is_late = is_open && (is_last || matches!(slot.state, State::InFlight));
            let timeout = timeout.filter(|_| is_late);
            self.attempt.timed_out += u64::from(timeout.is_some());
            self.attempt.errors.extend(timeout.cloned());
            match timeout {
                Some(error) if is_last => slot.state = State::GivenUp(error.clone()),
                _ if is_open => slot.state = State::Waiting,
                _ => {}
            }
        }
        self.advance();
        self.attempts_ended = self.attempts_ended.saturating_add(1);
        Attempt { is_last, ..std::mem::take(&mut self.attempt) }
    }

    /// The position of the first message that is neither delivered nor given up. A commit must not pass it.
    pub(crate) fn first_unsettled(&self) -> Option<usize> {
        (self.settled < self.slots.len()).then_some(self.settled)
    }

    /// The messages that were given up, in order.
    pub(crate) fn given_up(&self) -> impl Iterator<Item = GivenUp> {
        self.slots.iter().enumerate().filter_map(|(index, slot)| match &slot.state {
            State::GivenUp(error) => Some(GivenUp { index, attempts: slot.attempts, error: error.clone() }),
            _ => None,
        })
    }

    fn is_last_attempt(&self) -> bool {
        self.policy.attempts_max.is_some_and(|max| self.attempts_ended.saturating_add(1) >= max)
    }

    fn advance(&mut self) {
        let is_settled = |slot: &&Slot| matches!(slot.state, State::Delivered | State::GivenUp(_));
        self.settled += self.slots.iter().skip(self.settled).take_while(is_settled).count();
    }
}
