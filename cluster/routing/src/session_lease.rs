//! Keeps a node from acknowledging an MQTT message before it knows the subscriptions that need a copy of it.
//!
//! The mnode's leader acknowledges a change of the sessions once each node has it, or has lost its lease. Every later
//! lease comes with the change's version. So a node that holds a lease, and has the newest version that it was told, has
//! every acknowledged change.
//!
//! One check after a message has arrived is enough. The cache never goes back, and a subscription that is acknowledged
//! after the check, for example during a pause of the process, is later than the message.

use std::time::Duration;

use futures::future::BoxFuture;
use mnode::MqttSessionKey;
use model::{Code, Error, Result};
use tokio::time::{Instant, timeout};

use crate::catalog_cache::CatalogCache;

/// How long a message waits for a lease. It covers several elections, and ends before the listener's default timeout.
const LEASE_TIMEOUT: Duration = Duration::from_secs(8);

impl CatalogCache {
    /// Whether this node has been told the version of every acknowledged change. A single node always has.
    #[must_use]
    pub fn holds_lease(&self) -> bool {
        self.freshness().is_none_or(|known| known.is_confirmed())
    }

    /// Whether the MQTT sessions are known to have every change that was acknowledged before the call. Those of a single
    /// node always are.
    #[must_use]
    pub fn are_mqtt_sessions_current(&self) -> bool {
        // In this order, the missing version is at least the one that came with the lease.
        self.holds_lease() && self.missing_mqtt_sessions().is_none()
    }

    /// Waits until the MQTT sessions have every change that was acknowledged before the call.
    ///
    /// # Errors
    /// [`Code::NotLeader`] if no lease arrives, or the sessions do not catch up.
    #[inline(never)]
    pub fn confirm_mqtt_sessions(&self) -> BoxFuture<'_, Result<()>> {
        let began = Some(Instant::now());
        Box::pin(async move {
            // The lease may have ended by the time that it arrives, as long as it covers the call.
            let leased = self.await_freshness(move |known| known.confirmed_until > began);
            timeout(LEASE_TIMEOUT, leased).await.map_err(|_| no_lease())??;
            match self.missing_mqtt_sessions() {
                Some(version) => self.await_mqtt_sessions(version).await,
                None => Ok(()),
            }
        })
    }

    /// Like [`Self::confirm_mqtt_sessions`], without a time limit.
    ///
    /// # Errors
    /// [`Code::ShuttingDown`].
    #[inline(never)]
    pub fn await_current_mqtt_sessions(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            loop {
                match self.confirm_mqtt_sessions().await {
                    Err(error) if error.code() == Code::NotLeader => {}
                    result => return result,
                }
            }
        })
    }

    /// Whether `key` has a session, once the sessions are [current](Self::await_current_mqtt_sessions). False if the node
    /// stops first.
    #[inline(never)]
    pub fn has_mqtt_session(&self, key: MqttSessionKey) -> BoxFuture<'static, bool> {
        let cache = self.clone();
        Box::pin(async move {
            cache.await_current_mqtt_sessions().await.is_ok() && cache.mqtt_sessions().find(&key).is_some()
        })
    }
}

fn no_lease() -> Error {
    Error::text(
        Code::NotLeader,
        "this node cannot reach the mnode's leader, so it may not know all MQTT subscriptions",
    )
    .hint("try again, or connect to another node; SHOW MNODES shows whether the metadata has a leader")
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use mnode::{
        Command, Metadata, MnodeState, MqttOwner, MqttSessionBatch, MqttSessionChange, MqttSessions,
    };
    use model::{DnodeId, Version};
    use tokio::sync::watch;
    use tokio::task::{JoinHandle, yield_now};
    use tokio::time::{sleep, sleep_until};

    use super::*;
    use crate::catalog_cache::Freshness;

    const LEASE: Duration = Duration::from_secs(1);

    #[derive(Clone, Copy, Debug)]
    enum Step {
        /// The leader changes the sessions without reaching the node, and waits for the end of its lease.
        Subscribe,
        /// The leader answers a heartbeat.
        Answer,
        /// The node gets the last answer.
        Receive,
        /// The node gets the leader's sessions.
        Replicate,
        /// A message arrives at the node.
        Publish,
    }

    const STEPS: [Step; 5] = [Step::Subscribe, Step::Answer, Step::Receive, Step::Replicate, Step::Publish];

    /// A leader and one other node.
    struct Model {
        leader: MnodeState,
        answer: Freshness,
        cache: CatalogCache,
        freshness: watch::Sender<Freshness>,
        sessions: watch::Sender<Arc<MqttSessions>>,
        /// For each message, the version that was acknowledged before it, and the one that it is matched with.
        messages: Vec<(Version, JoinHandle<Result<Version>>)>,
    }

    fn metadata() -> watch::Receiver<Arc<Metadata>> {
        watch::channel(Arc::new(Metadata::of(&MnodeState::default()))).1
    }

    fn key(client_id: &str) -> MqttSessionKey {
        MqttSessionKey { owner: MqttOwner::Anonymous, client_id: client_id.into() }
    }

    impl Model {
        fn new() -> Self {
            let (leader, answer) = (MnodeState::default(), Freshness::default());
            let freshness = watch::Sender::new(answer);
            let sessions = watch::Sender::new(Arc::clone(leader.mqtt_sessions()));
            let cache = CatalogCache::in_cluster(metadata(), sessions.subscribe(), freshness.subscribe());
            Self { leader, answer, cache, freshness, sessions, messages: Vec::new() }
        }

        async fn take(&mut self, step: Step) {
            let acknowledged = self.leader.mqtt_sessions().version();
            match step {
                Step::Subscribe => {
                    let batch = MqttSessionBatch {
                        sender: DnodeId(1),
                        previous: acknowledged,
                        random: 0,
                        sessions_max: 1,
                        changes: vec![MqttSessionChange::Open {
                            key: key("c"),
                            is_clean: false,
                            expiry_sec: 1,
                        }],
                    };
                    let version = Version(acknowledged.0 + 1);
                    drop(self.leader.apply(version, &Command::MqttSessions(batch), 0));
                    assert_eq!(self.leader.mqtt_sessions().version(), version);
                    if let Some(end) = self.answer.confirmed_until {
                        sleep_until(end).await;
                    }
                }
                Step::Answer => {
                    self.answer.newest_mqtt_sessions = acknowledged;
                    self.answer.confirmed_until = Some(Instant::now() + LEASE);
                }
                Step::Receive => self.freshness.send_modify(|known| *known = self.answer),
                Step::Replicate => drop(self.sessions.send_replace(Arc::clone(self.leader.mqtt_sessions()))),
                Step::Publish => {
                    let cache = self.cache.clone();
                    let matched = tokio::spawn(async move {
                        if !cache.are_mqtt_sessions_current() {
                            cache.confirm_mqtt_sessions().await?;
                        }
                        Ok::<_, Error>(cache.mqtt_sessions().version())
                    });
                    self.messages.push((acknowledged, matched));
                }
            }
            yield_now().await;
        }

        async fn heal(&mut self) {
            for step in [Step::Answer, Step::Receive, Step::Replicate] {
                self.take(step).await;
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn no_order_of_events_lets_a_message_miss_an_acknowledged_subscription() {
        const LENGTH: u32 = 6;
        let kinds = STEPS.len();
        for number in 0..kinds.pow(LENGTH) {
            let steps = Vec::from_iter((0..LENGTH).map(|place| STEPS[number / kinds.pow(place) % kinds]));
            let mut model = Model::new();
            for &step in &steps {
                model.take(step).await;
            }
            model.heal().await;
            for (acknowledged, matched) in model.messages.drain(..) {
                let matched = matched.await.unwrap().unwrap_or_else(|error| panic!("{steps:?}: {error}"));
                assert!(matched >= acknowledged, "{steps:?}");
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_election_delays_a_message_and_a_longer_outage_refuses_it() {
        for (outage_s, expected) in [(3, Ok(Version(1))), (9, Err(Code::NotLeader))] {
            let mut model = Model::new();
            model.heal().await;
            assert!(model.cache.are_mqtt_sessions_current());
            model.take(Step::Subscribe).await;
            model.take(Step::Publish).await;
            sleep(Duration::from_secs(outage_s)).await;
            model.heal().await;
            let (_, matched) = model.messages.pop().unwrap();
            assert_eq!(matched.await.unwrap().map_err(|error| error.code()), expected);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_missed_session_is_found_after_an_outage_of_any_length() {
        let mut model = Model::new();
        model.heal().await;
        model.take(Step::Subscribe).await;
        assert!(!model.cache.holds_lease());
        let [missed, unknown] = ["c", "other"].map(|id| tokio::spawn(model.cache.has_mqtt_session(key(id))));
        sleep(LEASE_TIMEOUT * 10 + LEASE).await;
        assert!(!missed.is_finished() && !unknown.is_finished());
        model.heal().await;
        assert_eq!([missed.await.unwrap(), unknown.await.unwrap()], [true, false]);
    }

    #[test]
    fn a_single_node_needs_no_lease() {
        let sessions = watch::Sender::new(Arc::default());
        assert!(CatalogCache::new(metadata(), sessions.subscribe()).are_mqtt_sessions_current());
    }
}
