//! The unacknowledged writes of one vgroup, and the rules for resending them. It does no I/O.
//!
//! A *link* leads to one leader in one term, and each link has a new *generation*. The writes on a link enter the WAL in
//! order. When a link fails, the next one carries every write after the last acknowledged one, in the same order. So an
//! earlier write is never applied again after a later one was acknowledged.
//!
//! Every attempt of a write carries the same [`WriteId`], so the vnode appends it at most once.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future::Shared;
use model::{Code, Error, Result, VgroupId};
use routing::PendingWrite;
use tokio::sync::{OwnedSemaphorePermit, oneshot};
use tokio::time::Instant;
use vnode::{WriteId, WriteOutcome, WriteRequest};

use super::failover::{TIMEOUT, is_leader_lost};

/// The writes that one node can have on their way to a remote vgroup.
pub(super) const WRITES_MAX: usize = 1_024;

/// A write's share of the memory for writes that wait or travel.
pub(super) type Permit = Arc<OwnedSemaphorePermit>;
/// The outcome of an attempt on this node. Its caller polls it, and so does a recovery.
pub(super) type LocalOutcome = Shared<PendingWrite>;
pub(super) type Reply = oneshot::Sender<Result<WriteOutcome>>;

/// Names one attempt of one write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Ticket {
    pub sequence: u64,
    generation: u64,
}

/// A write to put on the link.
pub(super) struct Attempt {
    pub ticket: Ticket,
    pub id: WriteId,
    pub request: Arc<WriteRequest>,
    pub permit: Option<Permit>,
    pub is_repeat: bool,
}

pub(super) struct Write {
    pub id: WriteId,
    pub request: Arc<WriteRequest>,
    pub reply: Reply,
    permit: Option<Permit>,
    deadline: Instant,
    /// The generation whose answer counts.
    sent_in: Option<u64>,
    may_be_applied: bool,
    local: Option<LocalOutcome>,
}

impl Write {
    pub(super) const fn new(
        id: WriteId,
        request: Arc<WriteRequest>,
        reply: Reply,
        permit: Option<Permit>,
        deadline: Instant,
    ) -> Self {
        Self { id, request, reply, permit, deadline, sent_in: None, may_be_applied: false, local: None }
    }
}

/// Whether a write that failed with `error` must be sent again, with all that follow it.
pub(super) fn needs_resend(error: &Error) -> bool {
    // Conflict: the vnode dropped it from its queue because the outcome of an earlier record is unknown.
    is_leader_lost(error) || matches!(error.code(), Code::VgroupSplit | Code::Conflict)
}

/// What a recovery does next with its new link.
pub(super) enum Resend {
    Send(Attempt),
    /// The link has failed too.
    Failed,
    /// The link is in use, and the recovery is over.
    Done,
}

pub(super) struct WriteQueue<L> {
    vgroup: VgroupId,
    /// Unique to this queue, because its sequence numbers start at 1.
    producer: u64,
    /// By sequence number, from 1.
    writes: BTreeMap<u64, Write>,
    last_sequence: u64,
    /// The last write that succeeded. Earlier ones are decided, even if their callers have not polled their outcomes yet.
    acknowledged: u64,
    generation: u64,
    link: Option<L>,
    /// The first write of this generation that will be resent. Answers from there on are ignored.
    failed_from: Option<u64>,
    last_failure: Option<Error>,
    is_recovering: bool,
}

impl<L: Clone> WriteQueue<L> {
    pub(super) const fn new(vgroup: VgroupId, producer: u64) -> Self {
        Self {
            vgroup,
            producer,
            writes: BTreeMap::new(),
            last_sequence: 0,
            acknowledged: 0,
            generation: 0,
            link: None,
            failed_from: None,
            last_failure: None,
            is_recovering: false,
        }
    }

    pub(super) const fn link(&self) -> Option<&L> {
        self.link.as_ref()
    }

    /// Whether no write can be sent or resent any more.
    pub(super) fn is_idle(&self) -> bool {
        !self.is_recovering && !self.has_undecided()
    }

    fn has_undecided(&self) -> bool {
        self.writes.last_key_value().is_some_and(|(last, _)| *last > self.acknowledged)
    }

    /// The id for the write that is pushed next, unless that has one from the queue of a split vgroup.
    pub(super) const fn next_id(&self) -> WriteId {
        WriteId { producer: self.producer, sequence: self.last_sequence + 1 }
    }

    /// Adds a write and returns its sequence number. If there is a link, the caller sends it before the next push.
    pub(super) fn push(&mut self, mut write: Write) -> (u64, Option<(L, Attempt)>) {
        self.last_sequence += 1;
        let ticket = Ticket { sequence: self.last_sequence, generation: self.generation };
        let send = self.link.clone().map(|link| (link, attempt(&mut write, ticket)));
        self.writes.insert(ticket.sequence, write);
        (ticket.sequence, send)
    }

    pub(super) fn set_local(&mut self, ticket: Ticket, outcome: LocalOutcome) {
        if let Some(write) = self.current(ticket) {
            write.local = Some(outcome);
        }
    }

    /// The attempts on this node whose outcome nobody has reported, in order.
    pub(super) fn local_attempts(&self) -> Vec<(Ticket, LocalOutcome)> {
        let local = |(&sequence, write): (&u64, &Write)| {
            Some((Ticket { sequence, generation: write.sent_in? }, write.local.clone()?))
        };
        self.writes.iter().filter_map(local).collect()
    }

    fn current(&mut self, ticket: Ticket) -> Option<&mut Write> {
        self.writes.get_mut(&ticket.sequence).filter(|write| write.sent_in == Some(ticket.generation))
    }

    /// Answers a write, or fails the link if the write must be resent.
    pub(super) fn settle(&mut self, ticket: Ticket, outcome: Result<WriteOutcome>) {
        let Ticket { sequence, generation } = ticket;
        if self.current(ticket).is_none() || self.failed_from.is_some_and(|first| sequence >= first) {
            return;
        }
        match outcome {
            Err(error) if sequence > self.acknowledged && needs_resend(&error) => {
                self.fail_link(generation, error);
                self.failed_from = Some(sequence);
            }
            outcome => {
                if outcome.is_ok() {
                    self.acknowledged = self.acknowledged.max(sequence);
                }
                self.answer(sequence, outcome);
            }
        }
    }

    fn answer(&mut self, sequence: u64, outcome: Result<WriteOutcome>) {
        if let Some(write) = self.writes.remove(&sequence) {
            // The caller may have left.
            let _ = write.reply.send(outcome);
        }
    }

    /// Notes that the link of `generation` carries nothing more.
    pub(super) fn fail_link(&mut self, generation: u64, error: Error) {
        if generation == self.generation {
            self.link = None;
            self.last_failure = Some(error);
            self.failed_from.get_or_insert(self.last_sequence + 1);
        }
    }

    /// Whether the caller must start a recovery. At most one runs.
    pub(super) fn claim_recovery(&mut self) -> bool {
        let is_needed = self.link.is_none() && !self.is_recovering && self.has_undecided();
        self.is_recovering |= is_needed;
        is_needed
    }

    /// Starts the next generation, or ends the recovery if no write is left.
    pub(super) fn next_generation(&mut self, now: Instant) -> Option<u64> {
        let undecided = self.writes.range(self.acknowledged + 1..);
        for sequence in
            Vec::from_iter(undecided.filter(|(_, write)| write.deadline <= now).map(|(at, _)| *at))
        {
            self.answer(sequence, Err(self.timeout_error(sequence)));
        }
        self.is_recovering = self.has_undecided();
        self.generation += 1;
        self.failed_from = None;
        for (_, write) in self.writes.range_mut(self.acknowledged + 1..) {
            (write.sent_in, write.local) = (None, None);
        }
        self.is_recovering.then_some(self.generation)
    }

    /// Whether the vgroup has refused a write because it is sealed.
    pub(super) fn is_sealed(&self) -> bool {
        self.last_failure.as_ref().is_some_and(|error| error.code() == Code::VgroupSplit)
    }

    /// The next step in resending on `link`, which has carried the writes up to `last_sent`.
    pub(super) fn resend(&mut self, link: &L, last_sent: u64) -> Resend {
        if self.failed_from.is_some() {
            return Resend::Failed;
        }
        match self.writes.range_mut(last_sent.max(self.acknowledged) + 1..).next() {
            Some((&sequence, write)) => {
                Resend::Send(attempt(write, Ticket { sequence, generation: self.generation }))
            }
            None => {
                (self.link, self.is_recovering) = (Some(link.clone()), false);
                Resend::Done
            }
        }
    }

    /// Takes the first write that would be resent, for a recovery that deals with it in another way.
    pub(super) fn pop_undecided(&mut self) -> Option<Write> {
        let (&sequence, _) = self.writes.range(self.acknowledged + 1..).next()?;
        self.writes.remove(&sequence)
    }

    /// Forgets a write whose caller has stopped waiting.
    pub(super) fn remove(&mut self, sequence: u64) {
        self.writes.remove(&sequence);
    }

    /// What the caller of a write is told at its deadline.
    pub(super) fn timeout_error(&self, sequence: u64) -> Error {
        if self.writes.get(&sequence).is_some_and(|write| !write.may_be_applied) {
            return self
                .last_failure
                .clone()
                .filter(|error| error.code() == Code::VgroupSplit)
                .unwrap_or_else(|| Error::not_leader(self.vgroup.0, None));
        }
        let text =
            format!("write was not acknowledged within {} s: vgroup={}", TIMEOUT.as_secs(), self.vgroup);
        Error::text(Code::OutcomeUnknown, text)
            .hint("it may have been applied; check that a majority of the replicas is running (SHOW DNODES), then send it again")
    }
}

fn attempt(write: &mut Write, ticket: Ticket) -> Attempt {
    write.sent_in = Some(ticket.generation);
    let is_repeat = std::mem::replace(&mut write.may_be_applied, true);
    Attempt {
        ticket,
        id: write.id,
        request: Arc::clone(&write.request),
        permit: write.permit.clone(),
        is_repeat,
    }
}

#[cfg(test)]
mod tests {
    use model::Version;

    use super::*;

    const DONE: Result<WriteOutcome> = Ok(WriteOutcome { version: Version(1), affected_rows: 1 });

    type Answer = oneshot::Receiver<Result<WriteOutcome>>;

    fn push(queue: &mut WriteQueue<()>) -> Answer {
        let (reply, answer) = oneshot::channel();
        queue.push(Write::new(queue.next_id(), Arc::default(), reply, None, Instant::now() + TIMEOUT));
        answer
    }

    /// Runs a recovery, and returns what it resends.
    fn recover(queue: &mut WriteQueue<()>) -> Vec<Ticket> {
        assert!(queue.claim_recovery() && !queue.claim_recovery());
        queue.next_generation(Instant::now()).unwrap();
        let mut sent: Vec<Ticket> = Vec::new();
        while let Resend::Send(attempt) = queue.resend(&(), sent.last().map_or(0, |last| last.sequence)) {
            assert_eq!(attempt.id, WriteId { producer: 7, sequence: attempt.ticket.sequence });
            sent.push(attempt.ticket);
        }
        sent
    }

    fn three_in_flight() -> (WriteQueue<()>, [Answer; 3], Vec<Ticket>) {
        let mut queue = WriteQueue::new(VgroupId(2), 7);
        let answers = [(); 3].map(|()| push(&mut queue));
        let tickets = recover(&mut queue);
        (queue, answers, tickets)
    }

    fn sequences(tickets: &[Ticket]) -> Vec<u64> {
        tickets.iter().map(|ticket| ticket.sequence).collect()
    }

    #[test]
    fn a_write_behind_one_that_is_resent_is_resent_and_not_acknowledged() {
        let (mut queue, mut answers, old) = three_in_flight();
        queue.settle(old[1], Err(Error::of(Code::OutcomeUnknown)));
        queue.settle(old[2], DONE);
        queue.settle(old[0], DONE);
        assert_eq!(answers.each_mut().map(|answer| answer.try_recv().is_ok()), [true, false, false]);

        let _later = push(&mut queue);
        let new = recover(&mut queue);
        assert_eq!(sequences(&new), [2, 3, 4]);
        queue.settle(old[2], DONE);
        queue.fail_link(old[2].generation, Error::of(Code::Unreachable));
        assert!(answers[2].try_recv().is_err() && queue.link().is_some(), "the old link no longer counts");
        new.iter().for_each(|&ticket| queue.settle(ticket, DONE));
        assert!(answers[2].try_recv().unwrap().is_ok() && queue.is_idle());
    }

    #[test]
    fn a_write_before_an_acknowledged_one_is_never_resent() {
        let (mut queue, mut answers, old) = three_in_flight();
        queue.settle(old[1], DONE);
        queue.settle(old[2], Err(Error::not_leader(2, None)));
        assert_eq!(sequences(&recover(&mut queue)), [3]);
        queue.settle(old[0], DONE);
        assert!(answers[0].try_recv().unwrap().is_ok());
    }

    #[test]
    fn a_refused_write_fails_alone() {
        let (mut queue, mut answers, tickets) = three_in_flight();
        queue.settle(tickets[0], Err(Error::of(Code::TableNotExist)));
        queue.settle(tickets[1], DONE);
        assert_eq!(answers[0].try_recv().unwrap().unwrap_err().code(), Code::TableNotExist);
        assert!(answers[1].try_recv().unwrap().is_ok() && !queue.claim_recovery());
    }

    #[test]
    fn a_timeout_tells_whether_the_write_was_sent() {
        let (mut queue, mut answers, tickets) = three_in_flight();
        queue.fail_link(tickets[0].generation, Error::of(Code::Unreachable));
        let mut unsent = push(&mut queue);
        assert!(queue.claim_recovery());
        assert_eq!(queue.next_generation(Instant::now() + TIMEOUT), None);
        assert_eq!(answers[0].try_recv().unwrap().unwrap_err().code(), Code::OutcomeUnknown);
        assert_eq!(unsent.try_recv().unwrap().unwrap_err().code(), Code::NotLeader);
        assert!(queue.is_idle());
    }
}
