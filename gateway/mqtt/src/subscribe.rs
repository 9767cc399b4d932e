//! Executes SUBSCRIBE and UNSUBSCRIBE, and keeps a connection's subscriptions equal to those of its persistent session.
//!
//! If a change of the session fails, it may still take effect. The connection is then closed, and the next one restores
//! whatever the session has.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use metrics::counter;
use model::mqtt::{Filter, Message};
use model::{Code, Error, Result};
use services::{MqttSession, MqttSessionId, MqttSubscription};
use tokio::sync::SemaphorePermit;
use tokio::time::{Instant, timeout_at};

use super::mailbox::{Delivery, UNCOUNTED_BYTES_MAX, message_bytes};
use super::packet::{Options, Reason, Refusal, SendRetained};
use super::peer::Peer;
use super::persistent::{Fingerprint, Persistent, session_refusal};
use super::settings::LISTENER;
use super::state::State;
use super::subscriptions::{Subscriptions, refusal_of};

/// One change of a connection's subscriptions.
pub(super) struct Change<'a> {
    state: &'a State,
    peer: &'a Peer,
    subscriptions: &'a mut Subscriptions,
    session: Option<MqttSessionId>,
    deadline: Instant,
    /// How much more of retained messages it may load without a turn.
    small_bytes: usize,
    /// Held until the retained messages are counted or queued.
    turn: Option<SemaphorePermit<'a>>,
    first_reads: Vec<FirstRead>,
}

/// The retained messages that a subscription had before its session stored it.
struct FirstRead {
    filter: Filter,
    options: Options,
    messages: BTreeSet<Fingerprint>,
}

impl<'a> Change<'a> {
    pub fn new(
        state: &'a State,
        peer: &'a Peer,
        subscriptions: &'a mut Subscriptions,
        session: Option<MqttSessionId>,
    ) -> Self {
        let deadline = Instant::now() + state.settings.timeout();
        if session.is_some() {
            subscriptions.rely_on_queue();
        }
        Self {
            state,
            peer,
            subscriptions,
            session,
            deadline,
            small_bytes: UNCOUNTED_BYTES_MAX,
            turn: None,
            first_reads: Vec::new(),
        }
    }

    /// Returns the granted QoS of each filter. An error closes the connection.
    pub async fn subscribe(
        mut self,
        filters: Vec<(String, Options)>,
        mut queue: Option<&mut Persistent>,
    ) -> Result<Vec<Result<u8, Refusal>>, Refusal> {
        let retained_before = self.subscriptions.retained_count();
        let queued_bytes = queue.as_ref().map_or(0, |queue| queue.retained_bytes());
        let (mut results, mut changed) = (Vec::new(), Vec::new());
        for (filter, options) in filters {
            let added = match self.subscriptions.admit(filter, queued_bytes) {
                Ok(filter) => {
                    let added = self.add(&filter, options).await?;
                    changed.push((filter, options));
                    added
                }
                Err(error) => Err(error),
            };
            match added.map_err(|error| refusal_of(&error)) {
                // Few clients look at SUBACK, so a session must not lose a subscription because it was repeated.
                Err(refusal) if refusal.is_transient && self.session.is_some() => return Err(refusal),
                result => results.push(result),
            }
        }
        // Queued first, so that they precede the subscription's messages, and a stored subscription never lacks them.
        let queued = self.queue_retained(queue.as_deref_mut(), retained_before).await?;
        // A second wait for a turn could be a wait for the memory that this connection holds.
        if self.first_reads.is_empty() {
            drop(self.turn.take());
        }
        if let Some(refusal) = self.store(changed).await.map_err(|error| session_refusal(&error))? {
            if let Some((queue, sequences)) = queue.zip(queued) {
                queue.withdraw_retained(sequences);
            }
            self.subscriptions.truncate_retained(retained_before);
            results
                .iter_mut()
                .filter(|result| result.is_ok())
                .for_each(|result| *result = Err(refusal.clone()));
        } else if let Some(queue) = queue {
            self.queue_changed_retained(queue, queued.map_or(0, |sequences| sequences.end)).await?;
        }
        for refusal in results.iter().filter_map(|result| result.as_ref().err()) {
            counter!("tidemark_mqtt_refused_subscriptions_total").increment(1);
            if self.state.may_log(self.peer) {
                tracing::warn!(
                    client = self.peer.name,
                    reason = refusal.details(),
                    "MQTT subscription refused"
                );
            }
        }
        Ok(results)
    }

    /// Adds a subscription with its retained messages, and returns its QoS. The outer error closes the connection.
    async fn add(&mut self, filter: &Filter, options: Options) -> Result<Result<u8>, Refusal> {
        let sends_retained = match options.send_retained {
            SendRetained::Always => true,
            SendRetained::IfNew => !self.subscriptions.is_queued(filter),
            SendRetained::Never => false,
        };
        // Subscribed first, so that a message is either retained by now or still to be forwarded.
        let added = self.subscriptions.add(self.peer, filter, options, self.deadline).await;
        if !(sends_retained && self.subscriptions.is_queued(filter)) {
            return Ok(added);
        }
        match self.load_retained(filter).await? {
            Ok(messages) => {
                if self.session.is_some() && options.qos > 0 {
                    let messages = messages.iter().map(|message| Fingerprint::of(message)).collect();
                    self.first_reads.push(FirstRead { filter: filter.clone(), options, messages });
                }
                self.subscriptions.push_retained(messages, options);
                Ok(added)
            }
            Err(error) => {
                self.subscriptions.remove(filter);
                Ok(Err(self.state.engine.retry_if_stale(error)))
            }
        }
    }

    /// Reads a small amount at once. A larger one is read again, after the wait for a turn.
    async fn load_retained(&mut self, filter: &Filter) -> Result<Result<Vec<Arc<Message>>>, Refusal> {
        let state = self.state;
        if self.turn.is_none() {
            let small =
                timeout_at(self.deadline, state.store.retained_within(filter, self.small_bytes)).await;
            match small.unwrap_or_else(|_| Err(state.timed_out())) {
                Ok(Some(messages)) => {
                    let bytes: usize = messages.iter().map(|message| message_bytes(message)).sum();
                    self.small_bytes = self.small_bytes.saturating_sub(bytes);
                    return Ok(Ok(messages));
                }
                Ok(None) => self.await_turn().await?,
                Err(error) => return Ok(Err(error)),
            }
        }
        let all = timeout_at(self.deadline, state.store.retained(filter)).await;
        Ok(all.unwrap_or_else(|_| Err(state.timed_out())))
    }

    /// Waits for a turn, and then until the memory for clients is not full. The time does not count against `timeout_ms`.
    async fn await_turn(&mut self) -> Result<(), Refusal> {
        let (state, closed) = (self.state, self.subscriptions.closed());
        let wait = async move {
            let turn = state.large_subscribes.acquire().await.map_err(Error::internal)?;
            // The size is not known yet. The messages are counted once they are loaded.
            drop(state.memory.account(LISTENER).reserve(UNCOUNTED_BYTES_MAX).await?);
            Ok::<_, Error>(turn)
        };
        let turn = tokio::select! {
            biased;
            refusal = closed => return Err(refusal),
            turn = wait => turn,
        };
        self.turn = Some(turn.map_err(|error| refusal_of(&error))?);
        self.deadline = Instant::now() + state.settings.timeout();
        Ok(())
    }

    /// Moves the retained messages with QoS 1 or 2, after the first `count`, to the session's queue. Returns where they are.
    async fn queue_retained(
        &mut self,
        queue: Option<&mut Persistent>,
        count: usize,
    ) -> Result<Option<Range<u64>>, Refusal> {
        let Some(queue) = queue else {
            return Ok(None);
        };
        let deliveries = self.subscriptions.take_reliable_retained(count);
        if deliveries.is_empty() {
            return Ok(None);
        }
        let sequences = queue.queue_retained(deliveries).await?;
        self.deadline = Instant::now() + self.state.settings.timeout();
        Ok(Some(sequences))
    }

    /// Reads the retained messages again, now that all nodes know the subscriptions, and queues those that have changed. Any
    /// later one is queued by its publisher. The copies of the first read are below `end`.
    async fn queue_changed_retained(&mut self, queue: &mut Persistent, end: u64) -> Result<(), Refusal> {
        let (state, mut changed) = (self.state, Vec::new());
        let deadline = Instant::now() + state.settings.timeout();
        for FirstRead { filter, options, messages: known } in std::mem::take(&mut self.first_reads) {
            if !self.subscriptions.is_queued(&filter) {
                continue;
            }
            let read = timeout_at(deadline, state.store.retained(&filter)).await;
            let read = read.unwrap_or_else(|_| Err(state.timed_out()));
            let mut unchanged = Vec::new();
            for message in read.map_err(|error| Reason::Failed.of(&error))? {
                let qos = options.qos.min(message.qos);
                if qos == 0 {
                    continue;
                }
                let fingerprint = Fingerprint::of(&message);
                if known.contains(&fingerprint) {
                    unchanged.push(fingerprint);
                } else {
                    changed.push(Delivery { message, qos, retain: true, ids: options.id.into() });
                }
            }
            queue.confirm_retained(unchanged, end);
        }
        if !changed.is_empty() {
            queue.queue_retained(changed).await?;
        }
        Ok(())
    }

    /// Stores what has become of these filters. If the catalog is full, it removes them all and returns the cause.
    async fn store(&mut self, changed: Vec<(Filter, Options)>) -> Result<Option<Refusal>> {
        let Some(id) = self.session else { return Ok(None) };
        let (mut added, mut removed) = (Vec::new(), Vec::new());
        for (filter, Options { qos, no_local, retain_as_published, id, .. }) in changed {
            if self.subscriptions.contains(&filter) {
                let is_queued = self.subscriptions.is_queued(&filter);
                added.push((filter, MqttSubscription { qos, no_local, retain_as_published, id, is_queued }));
            } else {
                removed.push(filter);
            }
        }
        let stored = self.state.mqtt.sessions().catalog().subscribe(id, added.clone());
        let refusal = match timeout_at(self.deadline, stored).await.map_err(|_| self.state.timed_out())? {
            Ok(()) => None,
            Err(error) if error.code() == Code::MqttLimit => {
                removed.extend(added.into_iter().map(|(filter, _)| filter));
                Some(refusal_of(&error))
            }
            Err(error) => return Err(error),
        };
        self.remove(removed).await.map(|()| refusal)
    }

    /// Returns whether each subscription existed. An error closes the connection.
    pub async fn unsubscribe(mut self, filters: Vec<String>) -> Result<Vec<bool>, Refusal> {
        // Messages that wait are still sent, so the grants that cover them have to hold.
        self.subscriptions.authorize(&self.peer.client)?;
        let filters: Vec<Option<Filter>> = filters.into_iter().map(|text| text.try_into().ok()).collect();
        let remove =
            |filter: &Option<Filter>| filter.as_ref().is_some_and(|it| self.subscriptions.remove(it));
        let existed = filters.iter().map(remove).collect();
        let removed = self.remove(filters.into_iter().flatten().collect()).await;
        removed.map(|()| existed).map_err(|error| session_refusal(&error))
    }

    /// Restores the subscriptions of a resumed session, without retained messages. The session loses those that are no longer
    /// allowed. It keeps those beyond a limit that was lowered since.
    pub async fn restore(mut self, session: &MqttSession) -> Result<()> {
        let (mut lost, mut granted) = (Vec::new(), Vec::new());
        let stored = Vec::from_iter(session.subscriptions());
        for (filter, &MqttSubscription { qos, no_local, retain_as_published, id, is_queued }) in stored {
            let options =
                Options { qos, no_local, retain_as_published, id, send_retained: SendRetained::Never };
            let Err(error) = self.subscriptions.add(self.peer, filter, options, self.deadline).await else {
                // A new grant has made a filter of the device API an ordinary one, whose messages need the queue.
                if !is_queued && self.subscriptions.is_queued(filter) {
                    granted.push((filter.clone(), options));
                }
                continue;
            };
            if refusal_of(&error).reason == Reason::Failed {
                return Err(error);
            }
            // Every filter is denied once the login has ended.
            self.state.mqtt.check_client(&self.peer.client)?;
            if self.state.may_log(self.peer) {
                tracing::warn!(client = self.peer.name, %filter, %error, "MQTT session lost a subscription");
            }
            lost.push(filter.clone());
        }
        if !granted.is_empty() {
            self.store(granted).await?;
        }
        self.remove(lost).await
    }

    /// Removes the filters from the connection and from its session.
    async fn remove(&mut self, filters: Vec<Filter>) -> Result<()> {
        filters.iter().for_each(|filter| _ = self.subscriptions.remove(filter));
        let Some(id) = self.session.filter(|_| !filters.is_empty()) else { return Ok(()) };
        let removed = self.state.mqtt.sessions().catalog().unsubscribe(id, filters);
        timeout_at(self.deadline, removed).await.map_err(|_| self.state.timed_out())?
    }
}
