//! Consumers: subscribe, heartbeat, assignment.

use std::collections::BTreeMap;

use futures::future::BoxFuture;
use model::{Code, ConsumerId, Epoch, Error, Result, TopicId, VgroupId};

use super::machine::Outcome;
use super::{GROUP, Inner, Mnode};
use crate::coordinator::{ConsumerAssignment, Heartbeat, HeartbeatReply, OwnerCommit};
use crate::spec::ConsumerSpec;
use crate::state::{Command, ConsumerState};

/// A consumer that is told of every change of its assignment, for as long as this lives.
#[derive(Debug)]
pub struct Listening {
    mnode: Mnode,
    consumer: ConsumerId,
    term: u64,
}

impl Listening {
    /// As [`Mnode::wait_assignment`], and fails once the leader that registered this listener is deposed.
    ///
    /// # Errors
    /// As [`Mnode::wait_assignment`].
    #[inline(never)]
    pub fn wait_assignment<'a>(
        &'a self,
        known: &'a ConsumerAssignment,
    ) -> BoxFuture<'a, Result<ConsumerAssignment>> {
        Box::pin(async move { self.mnode.inner.wait(self.term, self.consumer, |a| a != known).await })
    }
}

impl Drop for Listening {
    fn drop(&mut self) {
        let notices = &self.mnode.inner.notices;
        notices.in_term(self.term, |coordinator| coordinator.set_listening(self.consumer, false));
        // Hand-overs that waited for it wait no longer.
        notices.wake.notify_one();
    }
}

/// Consumers. The server sees to it that a session only speaks for consumers of its own user. Any replica answers
/// [`check_consume`](Self::check_consume) and [`consumer_user`](Self::consumer_user); the rest needs the leader.
impl Mnode {
    /// Replaces the whole topic set of a consumer, all or nothing; an empty list unsubscribes. Returns once the request is
    /// accepted; [`wait_ready`](Self::wait_ready) once it is applied. The same set again changes nothing.
    ///
    /// # Errors
    /// 0x03EE parameters; 0x0118 over-long name; 0x03E1; 0x0303; 0x4014, 0x4013 replay; 0x4005; 0x03EA while an earlier,
    /// different subscribe is being applied; 0x03EC if the group has Kafka members. The earlier subscription runs on.
    #[inline(never)]
    pub fn subscribe(&self, consumer: ConsumerSpec, topics: Vec<String>) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            self.inner.end_idle_leases(&topics, Some(&consumer.group)).await?;
            let begin = async move {
                let term = self.inner.lead()?;
                self.inner.submit_subscription(term, self.change, consumer, topics).await
            };
            self.inner.once(self.change, Box::pin(begin)).await.map(drop)
        })
    }

    /// The empty subscription: success also for a consumer that is gone.
    ///
    /// # Errors
    /// Of the log.
    #[inline(never)]
    pub fn unsubscribe(&self, id: ConsumerId) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            self.inner.read_barrier().await?;
            let spec = self.inner.read(|state| {
                state.consumer_or_timed_out(id).map(|c| ConsumerSpec {
                    id,
                    group: c.group.clone(),
                    client_id: c.client_id.clone(),
                    user: c.user.clone(),
                    host: c.host.clone(),
                    end_point: c.end_point.clone(),
                    parameters: c.parameters.clone(),
                })
            });
            let begin = async {
                let Some(consumer) = spec else { return Ok(Outcome::default()) };
                self.inner.submit_as(self.change, Command::Subscribe { consumer, topics: Vec::new() }).await
            };
            self.inner.once(self.change, Box::pin(begin)).await.map(drop)
        })
    }

    /// Removes a consumer whose client is gone, as its timeout would. Unlike [`Self::unsubscribe`], it keeps the group's start.
    ///
    /// # Errors
    /// Of the log.
    #[inline(never)]
    pub fn abandon(&self, id: ConsumerId) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            self.inner.read_barrier().await?;
            let member = self.inner.read(|state| {
                state.consumer(id).ok().filter(|c| !c.target.is_empty()).map(|c| (id, c.subscription))
            });
            let begin = async {
                let Some(member) = member else { return Ok(Outcome::default()) };
                self.inner
                    .submit_as(self.change, Command::Expire { consumers: BTreeMap::from([member]) })
                    .await
            };
            self.inner.once(self.change, Box::pin(begin)).await.map(drop)
        })
    }

    /// Takes in a heartbeat. Touches no disk.
    ///
    /// # Errors
    /// 0x03E6
    pub fn heartbeat(&self, heartbeat: &Heartbeat) -> Result<HeartbeatReply> {
        self.inner.lead()?;
        let now_ns = self.inner.clock.now_ns();
        let machine = self.inner.machine.read();
        let reply = self.inner.notices.coordinator.lock().heartbeat(&machine.state, heartbeat, now_ns);
        reply.map_err(|error| self.inner.why_removed(heartbeat.consumer, error))
    }

    /// A commit of this owner was stored: SHOW SUBSCRIPTIONS does not show it behind that until its next heartbeat.
    pub fn committed(&self, commit: &OwnerCommit) {
        let machine = self.inner.machine.read();
        self.inner.notices.coordinator.lock().committed(&machine.state, commit);
    }

    /// A vnode has refused this consumer's epoch. If the consumer does own the vgroup, the vnode is told again.
    pub fn fenced(&self, id: ConsumerId, topic: TopicId, vgroup: VgroupId, epoch: Epoch) {
        let notices = &self.inner.notices;
        if self.inner.lead().is_ok()
            && self.inner.read(|state| notices.coordinator.lock().fenced(state, id, topic, vgroup, epoch))
        {
            notices.wake.notify_one();
        }
    }

    /// Why a consumer of `user` was removed, where that was by force or by a timeout and not long ago.
    #[must_use]
    pub fn why_removed(&self, user: &str, id: ConsumerId) -> Option<Error> {
        self.inner.notices.coordinator.lock().why_removed(id, Some(user))
    }

    /// The assignment in force.
    ///
    /// # Errors
    /// 0x03E6
    pub fn assignment(&self, id: ConsumerId) -> Result<ConsumerAssignment> {
        self.inner.lead()?;
        self.inner.assignment(id)
    }

    /// From now on hand-overs wait until this consumer has released what it loses by them: call it for one that watches
    /// its assignment.
    ///
    /// # Errors
    /// [`Code::NotLeader`].
    pub fn listen(&self, id: ConsumerId) -> Result<Listening> {
        let term = self.inner.lead()?;
        self.inner.notices.in_term(term, |coordinator| coordinator.set_listening(id, true));
        Ok(Listening { mnode: self.clone(), consumer: id, term })
    }

    /// The consumer has finished with what the hand-over `epoch` of `topic` takes from it. One that is over does no harm.
    ///
    /// # Errors
    /// 0x03E6
    pub fn release(&self, id: ConsumerId, topic: TopicId, epoch: Epoch) -> Result<()> {
        self.inner.lead()?;
        let machine = self.inner.machine.read();
        self.inner.notices.coordinator.lock().released(&machine.state, id, topic, epoch)?;
        self.inner.notices.wake.notify_one();
        Ok(())
    }

    /// Waits until the assignment is another than `known`. The caller bounds the wait; dropping the future costs nothing.
    ///
    /// # Errors
    /// 0x03E6 also when the consumer goes while this waits; 0x0131 at shutdown; [`Code::NotLeader`] when the term ends.
    #[inline(never)]
    pub fn wait_assignment<'a>(
        &'a self,
        id: ConsumerId,
        known: &'a ConsumerAssignment,
    ) -> BoxFuture<'a, Result<ConsumerAssignment>> {
        Box::pin(async move { self.inner.wait(self.inner.lead()?, id, |a| a != known).await })
    }

    /// Waits until the last subscribe is applied on every topic.
    ///
    /// # Errors
    /// As [`wait_assignment`](Self::wait_assignment).
    #[inline(never)]
    pub fn wait_ready(&self, id: ConsumerId) -> BoxFuture<'_, Result<ConsumerAssignment>> {
        Box::pin(
            async move { self.inner.wait(self.inner.lead()?, id, |a| a.state == ConsumerState::Ready).await },
        )
    }

    /// Whether consumer `id` of user `by` may read a topic now, and commit what it has read.
    ///
    /// # Errors
    /// 0x03E6 no such consumer of theirs; 0x4001 it has not subscribed to the topic; 0x0303 the right was taken.
    pub fn check_consume(&self, by: &str, id: ConsumerId, topic: TopicId) -> Result<()> {
        let checked = self.inner.read(|state| state.check_consume(by, id, topic));
        checked.map_err(|error| match error.code() {
            Code::ConsumerNotExist => self.why_removed(by, id).unwrap_or(error),
            _ => error,
        })
    }

    /// The user that a consumer belongs to.
    ///
    /// # Errors
    /// 0x03E6
    pub fn consumer_user(&self, id: ConsumerId) -> Result<String> {
        self.inner.read(|state| state.consumer(id).map(|c| c.user.clone()))
    }
}

impl Inner {
    fn assignment(&self, id: ConsumerId) -> Result<ConsumerAssignment> {
        let assignment = self.read(|state| self.notices.coordinator.lock().assignment(state, id));
        assignment.map_err(|error| self.why_removed(id, error))
    }

    /// `error`, with its cause where it says that the consumer is not known.
    fn why_removed(&self, id: ConsumerId, error: Error) -> Error {
        let is_removed = error.code() == Code::ConsumerNotExist;
        let why = is_removed.then(|| self.notices.coordinator.lock().why_removed(id, None));
        why.flatten().unwrap_or(error)
    }

    pub(super) async fn wait(
        &self,
        term: u64,
        id: ConsumerId,
        enough: impl Fn(&ConsumerAssignment) -> bool,
    ) -> Result<ConsumerAssignment> {
        let mut stop = self.stop.subscribe();
        loop {
            self.is_stopping()?;
            self.check_term(term)
                .map_err(|_| Error::not_leader(GROUP, self.group.status().borrow().leader))?;
            // Known first, so that unknown ids cost no memory; then register, then look: no change falls in between.
            let known = self.read(|state| state.consumer(id).map(|_| ()));
            known.map_err(|error| self.why_removed(id, error))?;
            let mut woken = self.notices.of_consumer(id);
            let assignment = self.assignment(id)?;
            if enough(&assignment) {
                return Ok(assignment);
            }
            tokio::select! {
                // An error says that the consumer went: the next look tells.
                _ = woken.changed() => {}
                () = self.term_ended(term) => {}
                stopped = stop.changed() => stopped.map_err(|_| Error::of(Code::ShuttingDown))?,
            }
        }
    }
}
