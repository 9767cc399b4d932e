//! One membership in the consumer group: polls, queues messages by partition, and runs one pack per partition.
//!
//! Polling never waits for a pack. A partition whose queue is full is paused instead, so it blocks neither the other
//! partitions nor the membership.
//!
//! After SPLIT VGROUP, the server sends a managed group no message of a child until it has committed all of the parent.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use client::{Consumer, ConsumerState, Message};
use model::{Code, Error, Result};
use tokio::task::{AbortHandle, Id, JoinError, JoinSet};
use tokio::time::{Instant, MissedTickBehavior};

use super::burst::Burst;
use super::commits::Commits;
use super::delivery::{self, PackEnd};
use super::partition::Partition;
use super::{Handler, Managed};
use crate::work::PartitionId;

/// How often the assignment is checked, idle positions are committed, and the end of a burst is noticed.
const TICK: Duration = Duration::from_secs(1);

struct Assigned<I> {
    queue: Partition<I>,
    /// Set while the queue has items, if the sink waits for the end of a burst.
    burst: Option<Burst>,
    /// The epoch of its messages, once there has been one.
    epoch: Option<u64>,
    /// Its last message, while it has uncommitted items. The client knows by it whether the vgroup is still this member's.
    message: Option<Message>,
    /// Whether a hand-over to another member must wait for the running pack, or for a commit.
    is_held: bool,
    is_paused: bool,
    pack: Option<AbortHandle>,
    commits: Commits,
    commit: Option<AbortHandle>,
    /// Whether its packs have passed all rows that the receiver had refused before it was assigned.
    is_past_refused: Arc<AtomicBool>,
}

pub(super) struct Session<H: Handler> {
    managed: Arc<Managed<H>>,
    consumer: Arc<Consumer>,
    partitions: BTreeMap<PartitionId, Assigned<H::Item>>,
    packs: JoinSet<Result<PackEnd>>,
    commits: JoinSet<Result<()>>,
    /// The last error of a poll since the previous tick.
    poll_error: Option<Error>,
}

impl<H: Handler> Session<H> {
    pub(super) fn new(managed: Arc<Managed<H>>, consumer: Arc<Consumer>) -> Self {
        let (partitions, packs, commits) = Default::default();
        Self { managed, consumer, partitions, packs, commits, poll_error: None }
    }

    /// Returns the error that ended the membership, or `None` after a stop.
    ///
    /// # Errors
    /// The handler has panicked.
    pub(super) async fn run(mut self) -> Result<Option<Error>> {
        let (consumer, stop) = (Arc::clone(&self.consumer), self.managed.stop.clone());
        let mut ticks = tokio::time::interval(TICK);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                biased;
                () = stop.requested() => break,
                Some(joined) = self.packs.join_next_with_id() => self.pack_ended(joined)?,
                Some(joined) = self.commits.join_next_with_id() => self.commit_ended(joined)?,
                _ = ticks.tick() => self.tick(),
                polled = consumer.poll(Duration::MAX) => match polled {
                    Ok(Some(message)) => self.receive(message),
                    Ok(None) => {}
                    Err(error) if consumer.state() == ConsumerState::Closed => return Ok(Some(error)),
                    Err(error) => self.poll_error = Some(error),
                },
            }
            self.start_packs();
        }
        loop {
            tokio::select! {
                Some(joined) = self.packs.join_next_with_id() => self.pack_ended(joined)?,
                Some(joined) = self.commits.join_next_with_id() => self.commit_ended(joined)?,
                else => return Ok(None),
            }
            self.start_packs();
        }
    }

    fn receive(&mut self, message: Message) {
        let id = PartitionId { topic: message.topic().to_owned(), vgroup: message.vgroup() };
        let (begin, next) = (version(message.begin()), version(message.next()));
        // The vgroup was taken away and came back, so the client has restarted at the committed offset.
        let is_restarted = |known: &Assigned<H::Item>| {
            known.epoch.is_some_and(|epoch| epoch != message.epoch() || begin < known.queue.received())
        };
        if self.partitions.get(&id).is_some_and(is_restarted) {
            self.forget(&id);
        }
        let managed = Arc::clone(&self.managed);
        let start = managed.options.start.get(&id).copied();
        // The seek fails if `start` is outside the WAL. The message is then wholly before it or wholly after it.
        let sought = start.filter(|&start| {
            begin < start && self.consumer.seek(&id.topic, id.vgroup, delivery::offset(start)).is_ok()
        });
        let assigned = self.assigned(&id);
        if assigned.epoch.replace(message.epoch()).is_none() {
            managed.handler.partition_started();
        }
        if sought.is_some() || start.is_some_and(|start| next <= start && begin < start) {
            assigned.queue.pass(sought.unwrap_or(next));
        } else {
            // If other vgroups of the topic have a start, this one is the child of a later split, and all of it is due.
            let is_child = || managed.options.start.keys().any(|other| other.topic == id.topic);
            if let Some(error) = backlog_loss(&id, &message, start.or_else(|| is_child().then_some(0))) {
                managed.handler.backlog_lost(error);
            }
            let items = managed.handler.items(&message);
            if !managed.options.burst_gap.is_zero() && !items.runs.is_empty() {
                assigned.burst = Some(Burst::extended(assigned.burst, Instant::now()));
            }
            assigned.queue.push(items, next);
            assigned.message = Some(message);
        }
        if assigned.queue.is_full() {
            assigned.is_paused = true;
            // This fails only if the vgroup is no longer assigned, and then no messages come either.
            let _ = self.consumer.pause(&id.topic, id.vgroup);
        }
    }

    fn start_packs(&mut self) {
        let is_stopping = self.managed.stop.is_requested();
        for (id, assigned) in &mut self.partitions {
            if let Some(commit) = assigned.commits.start(is_stopping) {
                assigned.commit =
                    Some(self.commits.spawn(commit.run(Arc::clone(&self.consumer), id.clone())));
            }
            if assigned.queue.is_running() {
                continue;
            }
            let message = assigned.message.as_ref();
            let is_revoked = message.is_some_and(|message| self.consumer.is_revoked(message));
            if is_revoked && !message.is_some_and(|message| self.consumer.owns(message)) {
                continue;
            }
            let (is_ending, gap) = (is_stopping || is_revoked, self.managed.options.burst_gap);
            let is_in_burst = assigned.burst.is_some_and(|burst| !burst.has_ended(gap, Instant::now()));
            let waits = is_in_burst && !is_ending && assigned.queue.has_partial_pack();
            if !waits
                && assigned.commits.has_room()
                && let Some(cut) = assigned.queue.cut(is_ending)
            {
                assigned.burst = assigned.burst.filter(|_| assigned.queue.has_items());
                let (managed, consumer) = (Arc::clone(&self.managed), Arc::clone(&self.consumer));
                let pack =
                    delivery::run(managed, consumer, id.clone(), cut, Arc::clone(&assigned.is_past_refused));
                assigned.pack = Some(self.packs.spawn(pack));
            }
            let is_busy = assigned.queue.is_running() || !assigned.commits.is_idle();
            if let Some(message) = message.filter(|_| assigned.is_held != is_busy) {
                assigned.is_held = is_busy;
                self.consumer.hold(message, assigned.is_held);
            }
            if assigned.is_paused && assigned.queue.has_room() {
                assigned.is_paused = false;
                let _ = self.consumer.resume(&id.topic, id.vgroup);
            }
            if assigned.queue.is_idle() && !is_busy {
                assigned.message = None;
            }
        }
    }

    fn pack_ended(&mut self, joined: Result<(Id, Result<PackEnd>), JoinError>) -> Result<()> {
        let (task, end) = match joined {
            Ok((task, end)) => (task, end?),
            Err(error) if error.is_cancelled() => return Ok(()),
            Err(_) => return Err(delivery::panicked()),
        };
        // The task is unknown if its partition was forgotten meanwhile.
        let is_own =
            |assigned: &&mut Assigned<H::Item>| assigned.pack.as_ref().is_some_and(|pack| pack.id() == task);
        let Some(assigned) = self.partitions.values_mut().find(is_own) else { return Ok(()) };
        if let Some(offset) = end.offset {
            assigned.commits.add(offset, end.has_items);
        }
        // An abandoned pack stays running, so that no later pack commits past it.
        if end.is_complete {
            assigned.pack = None;
            assigned.queue.finish_pack();
        }
        Ok(())
    }

    fn commit_ended(&mut self, joined: Result<(Id, Result<()>), JoinError>) -> Result<()> {
        let (task, outcome) = match joined {
            Ok(joined) => joined,
            Err(error) if error.is_cancelled() => return Ok(()),
            Err(error) => return Err(Error::internal(error)),
        };
        let is_own = |commit: &AbortHandle| commit.id() == task;
        let own =
            self.partitions.iter_mut().find(|(_, assigned)| assigned.commit.as_ref().is_some_and(is_own));
        let Some((id, assigned)) = own else { return Ok(()) };
        let was_failing = assigned.commits.is_failing();
        assigned.commits.finish(outcome.is_ok());
        if was_failing || assigned.commits.is_failing() {
            self.managed.handler.set_problem(Some(id), outcome.err());
        }
        Ok(())
    }

    fn tick(&mut self) {
        let membership = self.consumer.membership();
        let is_lost = |(id, assigned): &(&PartitionId, &Assigned<H::Item>)| {
            !membership.vgroups.contains(&(id.topic.clone(), id.vgroup))
                || assigned.message.as_ref().is_some_and(|message| !self.consumer.owns(message))
        };
        for id in self.partitions.iter().filter(is_lost).map(|(id, _)| id.clone()).collect::<Vec<_>>() {
            self.forget(&id);
        }
        // Records without items move the offset too. Otherwise retention would pass it and look like a loss.
        let assigned: Vec<_> =
            membership.vgroups.into_iter().map(|(topic, vgroup)| PartitionId { topic, vgroup }).collect();
        for id in &assigned {
            let Ok(position) = self.consumer.position(&id.topic, id.vgroup) else { continue };
            let assigned = self.assigned(id);
            if assigned.queue.is_idle() {
                assigned.queue.pass(version(position));
            }
        }
        self.managed.handler.set_assigned(&mut assigned.iter());
        let offline = self.consumer.offline().into_iter().next().map(|offline| offline.error);
        self.managed.handler.set_problem(None, self.poll_error.take().or(membership.lost).or(offline));
    }

    fn assigned(&mut self, id: &PartitionId) -> &mut Assigned<H::Item> {
        let queue = Partition::new(self.managed.options.limits);
        self.partitions.entry(id.clone()).or_insert(Assigned {
            queue,
            burst: None,
            epoch: None,
            message: None,
            is_held: false,
            is_paused: false,
            pack: None,
            commits: Commits::default(),
            commit: None,
            is_past_refused: Arc::default(),
        })
    }

    /// Discards a partition's items. Call it only when the client has lost its position in that partition.
    fn forget(&mut self, id: &PartitionId) {
        let Some(assigned) = self.partitions.remove(id) else { return };
        assigned.pack.iter().chain(&assigned.commit).for_each(AbortHandle::abort);
        if let Some(message) = &assigned.message {
            self.consumer.hold(message, false);
        }
        if assigned.is_paused {
            let _ = self.consumer.resume(&id.topic, id.vgroup);
        }
        self.managed.handler.set_problem(Some(id), None);
    }
}

impl<H: Handler> Drop for Session<H> {
    fn drop(&mut self) {
        self.packs.abort_all();
        self.managed.handler.set_assigned(&mut std::iter::empty());
        self.partitions.keys().for_each(|id| self.managed.handler.set_problem(Some(id), None));
    }
}

fn version(offset: i64) -> u64 {
    u64::try_from(offset).unwrap_or(0)
}

/// The versions before `message` that were due for delivery and that retention has deleted.
fn backlog_loss(id: &PartitionId, message: &Message, start: Option<u64>) -> Option<Error> {
    let skipped = message.skipped().filter(|_| !message.is_truncation())?;
    // With neither an offset nor a start, delivery begins at the first retained version by definition.
    if start.is_none() && message.begin() >= skipped.to {
        return None;
    }
    let first = version(skipped.from).max(start.unwrap_or(0));
    let last = version(skipped.to).checked_sub(1).filter(|last| *last >= first)?;
    let PartitionId { topic, vgroup } = id;
    let range = format_args!("topic={topic} vgroup={vgroup} first_version={first} last_version={last}");
    Some(Error::with(Code::BacklogLost, range))
}
