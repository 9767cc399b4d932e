//! Executes SUBSCRIBE and UNSUBSCRIBE, and keeps a connection's subscriptions equal to those of its persistent session.
//!
//! If a change of the session fails, it may still take effect. The connection is then closed, and the next one restores
//! whatever the session has.

use std::ops::Range;

use metrics::counter;
use model::mqtt::Filter;
use model::{Code, Result};
use services::{MqttSession, MqttSessionId, MqttSubscription};
use tokio::time::{Instant, timeout_at};

use super::packet::{Options, Reason, Refusal, SendRetained};
use super::persistent::{Persistent, session_refusal};
use super::state::{Peer, State};
use super::subscriptions::{Subscriptions, refusal_of};

/// One change of a connection's subscriptions.
pub(super) struct Change<'a> {
    state: &'a State,
    peer: &'a Peer,
    subscriptions: &'a mut Subscriptions,
    session: Option<MqttSessionId>,
    deadline: Instant,
}

impl<'a> Change<'a> {
    pub fn new(
        state: &'a State,
        peer: &'a Peer,
        subscriptions: &'a mut Subscriptions,
        session: Option<MqttSessionId>,
    ) -> Self {
        Self { state, peer, subscriptions, session, deadline: Instant::now() + state.settings.timeout() }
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
                    let added = self.subscriptions.add(self.peer, &filter, options, self.deadline).await;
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
        if let Some(refusal) = self.store(changed).await.map_err(|error| session_refusal(&error))? {
            if let Some((queue, sequences)) = queue.zip(queued) {
                queue.withdraw_retained(sequences);
            }
            self.subscriptions.truncate_retained(retained_before);
            results
                .iter_mut()
                .filter(|result| result.is_ok())
                .for_each(|result| *result = Err(refusal.clone()));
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

    /// Moves the retained messages with QoS 1 or 2, after the first `count`, to the session's queue. Returns where they are.
    async fn queue_retained(
        &mut self,
        queue: Option<&mut Persistent>,
        count: usize,
    ) -> Result<Option<Range<u64>>, Refusal> {
        let Some(queue) = queue.filter(|_| self.state.mqtt.sessions().queues_retained()) else {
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
        let mut lost = Vec::new();
        let stored = Vec::from_iter(session.subscriptions());
        for (filter, &MqttSubscription { qos, no_local, retain_as_published, id, .. }) in stored {
            let options =
                Options { qos, no_local, retain_as_published, id, send_retained: SendRetained::Never };
            let Err(error) = self.subscriptions.add(self.peer, filter, options, self.deadline).await else {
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
