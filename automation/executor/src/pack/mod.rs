//! Decides which messages of a pack are sent, retried and given up. It has no clock and does no I/O.
//!
//! [`Attempts`] drives it. In each attempt it sends what [`Pack::next_batches`] returns and reports the results, until nothing is
//! in flight or the pack timeout passes. Then it calls [`Pack::end_attempt`].

mod attempts;
#[cfg(test)]
mod attempts_tests;
mod results;
#[cfg(test)]
mod tests;
mod timeout;

use std::collections::BTreeMap;
use std::time::Duration;

use model::{Error, Result};

pub(crate) use self::attempts::{Attempts, Sender};
pub(crate) use self::results::Results;

/// Keeps a retry pause of zero from spinning.
pub(crate) const PAUSE_MIN: Duration = Duration::from_millis(10);

/// How a sink takes messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Batching {
    /// In concurrent calls of up to this many messages.
    Requests(usize),
    /// In one call for each attempt.
    Pipelined,
}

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
    /// How many of them are given up in any case, because the sink has refused them for good.
    pub(crate) refused: u64,
    /// The error of a message that an outage has interrupted. It is not counted.
    pub(crate) outage: Option<Error>,
}

/// What the attempts of a pack have left.
#[derive(Debug)]
pub(crate) struct Settled {
    /// In order.
    pub(crate) given_up: Vec<GivenUp>,
    /// The position of the first item that is neither delivered nor given up.
    pub(crate) first_unsettled: Option<usize>,
    /// The positions of the items behind that one which a sink has taken, in order.
    pub(crate) delivered_later: Vec<usize>,
    /// An error of the last attempt.
    pub(crate) problem: Option<Error>,
}

/// A message that will not be sent again.
#[derive(Clone, Debug)]
pub(crate) struct GivenUp {
    /// Its position in the pack.
    pub(crate) index: usize,
    /// How often it was sent.
    pub(crate) attempts: u32,
    pub(crate) error: Error,
    /// In a queue, its [results](rules::Journal::results).
    pub(crate) results: Option<String>,
}

#[derive(Debug)]
enum State {
    Waiting,
    InFlight,
    /// It waits for the next attempt, and holds back its followers.
    Failed,
    Delivered,
    GivenUp(Box<Error>),
}

#[derive(Debug)]
struct Slot {
    /// The number of its originator. A message without one is ordered against all others.
    originator: Option<usize>,
    state: State,
    attempts: u32,
}

/// The originators whose next message must wait.
struct Held {
    originators: Vec<bool>,
    count: usize,
    is_all: bool,
}

impl Held {
    fn add(&mut self, originator: Option<usize>) {
        let held = originator.and_then(|number| self.originators.get_mut(number));
        self.is_all |= held.is_none();
        self.count += usize::from(held.is_some_and(|held| !std::mem::replace(held, true)));
        self.is_all |= self.count == self.originators.len();
    }

    fn blocks(&self, originator: Option<usize>) -> bool {
        originator.and_then(|number| self.originators.get(number)).copied().unwrap_or(self.count > 0)
    }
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
        let (mut numbers, mut previous) = (BTreeMap::new(), None);
        let slot = |name: Option<&'a str>| {
            let next = numbers.len();
            // The rows of one write share their name, so most need no search.
            let originator = name.filter(|_| policy.is_ordered).map(|name| match previous {
                Some((same, number)) if std::ptr::eq(same, name) => number,
                _ => previous.insert((name, *numbers.entry(name).or_insert(next))).1,
            });
            Slot { originator, state: State::Waiting, attempts: 0 }
        };
        let slots = originators.map(slot).collect();
        let originators = numbers.len();
        Self { policy, slots, originators, settled: 0, attempts_ended: 0, attempt: Attempt::default() }
    }

    /// The messages to send now. Each batch holds the positions of those that are sent together, in order.
    pub(crate) fn next_batches(&mut self) -> Vec<Vec<usize>> {
        let (mut batches, mut batch) = (Vec::new(), Vec::new());
        let mut held = Held { originators: vec![false; self.originators], count: 0, is_all: false };
        for index in self.settled..self.slots.len() {
            let Some(slot) = self.slots.get_mut(index).filter(|_| !held.is_all) else { break };
            match slot.state {
                State::Delivered | State::GivenUp(_) => {}
                State::Waiting if !held.blocks(slot.originator) => {
                    slot.state = State::InFlight;
                    self.attempt.resent += u64::from(slot.attempts > 0);
                    slot.attempts = slot.attempts.saturating_add(1);
                    batch.push(index);
                }
                _ if self.policy.is_ordered => held.add(slot.originator),
                _ => {}
            }
            if batch.len() >= self.policy.batch_size {
                let sent = batch
                    .iter()
                    .filter(|_| self.policy.is_ordered)
                    .filter_map(|&index| self.slots.get(index));
                sent.for_each(|slot| held.add(slot.originator));
                batches.push(std::mem::take(&mut batch));
            }
        }
        batches.extend((!batch.is_empty()).then_some(batch));
        batches
    }

    /// Takes the results of a batch of the current attempt. In the last attempt a failed message is given up at once, so
    /// that its followers are still sent. A message without a result stays in flight.
    pub(crate) fn finish_batch(
        &mut self,
        batch: &[usize],
        results: impl IntoIterator<Item = Option<Result<()>>>,
    ) {
        self.take_results(batch, results, false);
    }

    /// As [`Self::finish_batch`], but a failed message is given up in any attempt.
    pub(crate) fn finish_refused_batch(
        &mut self,
        batch: &[usize],
        results: impl IntoIterator<Item = Option<Result<()>>>,
    ) {
        self.take_results(batch, results, true);
    }

    fn take_results(
        &mut self,
        batch: &[usize],
        results: impl IntoIterator<Item = Option<Result<()>>>,
        is_refused: bool,
    ) {
        let is_last = is_refused || self.is_last_attempt();
        for (&index, result) in batch.iter().zip(results) {
            let (Some(slot), Some(result)) = (self.slots.get_mut(index), result) else { continue };
            slot.state = match &result {
                Ok(()) => State::Delivered,
                Err(error) if is_last => State::GivenUp(error.clone().into()),
                Err(_) => State::Failed,
            };
            self.attempt.delivered += u64::from(result.is_ok());
            self.attempt.refused += u64::from(is_refused && result.is_err());
            self.attempt.errors.extend(result.err());
        }
        self.advance();
    }

    /// The sink has not sent the messages of `batch` that are still in flight, because earlier ones failed. They wait for
    /// those to be retried or given up.
    pub(crate) fn hold_back(&mut self, batch: &[usize]) {
        let is_last = self.is_last_attempt();
        for &index in batch {
            if let Some(slot) = self.slots.get_mut(index).filter(|slot| matches!(slot.state, State::InFlight))
            {
                slot.state = if is_last { State::Waiting } else { State::Failed };
                slot.attempts = slot.attempts.saturating_sub(1);
                self.attempt.resent = self.attempt.resent.saturating_sub(u64::from(slot.attempts > 0));
            }
        }
    }

    /// Ends an attempt in which the sink has asked for a pause. It counts only if the sink refused a message and took none, so
    /// that a rate limit does not use up the retries of a pack that is getting through.
    pub(crate) fn defer_attempt(&mut self) -> Attempt {
        let is_counted = self.attempt.delivered == 0 && !self.attempt.errors.is_empty();
        if is_counted { self.end_attempt(None) } else { self.cancel_attempt() }
    }

    /// Ends the attempt without counting it. What is unsettled stays so.
    pub(crate) fn cancel_attempt(&mut self) -> Attempt {
        let attempts_ended = self.attempts_ended;
        let attempt = self.end_attempt(None);
        self.attempts_ended = attempts_ended;
        attempt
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
                Some(error) if is_last => slot.state = State::GivenUp(error.clone().into()),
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

    /// The positions of the delivered messages behind the first unsettled one.
    pub(crate) fn delivered_later(&self) -> Vec<usize> {
        let later = self.slots.iter().enumerate().skip(self.settled);
        later.filter(|(_, slot)| matches!(slot.state, State::Delivered)).map(|(index, _)| index).collect()
    }

    /// The messages that were given up, in order.
    pub(crate) fn given_up(&self) -> impl Iterator<Item = GivenUp> {
        self.slots.iter().enumerate().filter_map(|(index, slot)| match &slot.state {
            State::GivenUp(error) => {
                Some(GivenUp { index, attempts: slot.attempts, error: (**error).clone(), results: None })
            }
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
