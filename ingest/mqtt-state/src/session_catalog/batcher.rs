//! Sends this node's changes of sessions to the mnode. Those that arrive while a batch is under way share the next one.

use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::Arc;

use engine::Engine;
use mnode::{MqttSessionBatch, MqttSessionChange, MqttSessionId, MqttSessionKey, MqttSessionOutcome};
use model::mqtt::Filter;
use model::{Code, Error, Result, Version};
use parking_lot::Mutex;
use rand::RngExt as _;
use tokio::sync::{Notify, oneshot};

/// A batch takes no further change once it has this size.
const BATCH_BYTES: usize = 512 << 10;
const WAITING_BYTES_MAX: usize = 64 << 20;
/// The bytes that are counted for a change in addition to its filters and ids.
const CHANGE_BYTES: usize = 512;
/// The mnode refuses a batch that does not name the previous batch of this node. That can happen after a restart, or after
/// an unknown outcome.
const ATTEMPTS: usize = 3;

pub(super) struct Batcher {
    engine: Arc<Engine>,
    sessions_max: u64,
    state: Mutex<State>,
    batch_ended: Notify,
}

#[derive(Default)]
struct State {
    waiting: VecDeque<(MqttSessionChange, Waiter)>,
    waiting_bytes: usize,
    is_sending: bool,
    /// The number of waiting or sent changes of each session that has some.
    unfinished: HashMap<MqttSessionKey, usize>,
    /// The sessions whose subscriptions a failed batch may still change. The next applied batch rules that out.
    unknown_outcomes: HashSet<MqttSessionId>,
}

struct Waiter {
    key: Option<MqttSessionKey>,
    reply: oneshot::Sender<Result<MqttSessionOutcome>>,
}

impl Batcher {
    pub fn new(engine: Arc<Engine>, sessions_max: usize) -> Self {
        Self {
            engine,
            sessions_max: sessions_max as u64,
            state: Mutex::default(),
            batch_ended: Notify::new(),
        }
    }

    /// Queues a change. It is sent also if the receiver is dropped.
    pub fn submit(
        self: &Arc<Self>,
        key: Option<MqttSessionKey>,
        change: MqttSessionChange,
    ) -> Result<oneshot::Receiver<Result<MqttSessionOutcome>>> {
        let (bytes, (reply, receiver)) = (bytes_of(&change), oneshot::channel());
        let mut state = self.state.lock();
        if state.waiting_bytes >= WAITING_BYTES_MAX {
            return Err(Error::with(
                Code::Overloaded,
                "too many changes of MQTT sessions wait for the mnode",
            ));
        }
        if let Some(key) = &key {
            *state.unfinished.entry(key.clone()).or_default() += 1;
        }
        state.waiting_bytes += bytes;
        state.waiting.push_back((change, Waiter { key, reply }));
        if !std::mem::replace(&mut state.is_sending, true) {
            tokio::spawn(Arc::clone(self).send_all());
        }
        Ok(receiver)
    }

    /// Waits until no change of this session is waiting or under way.
    pub async fn settled(&self, key: &MqttSessionKey) {
        loop {
            let batch_ended = self.batch_ended.notified();
            if !self.state.lock().unfinished.contains_key(key) {
                return;
            }
            batch_ended.await;
        }
    }

    /// Whether the cache may not show the final subscriptions of this session.
    pub fn has_unknown_outcome(&self, id: MqttSessionId) -> bool {
        self.state.lock().unknown_outcomes.contains(&id)
    }

    async fn send_all(self: Arc<Self>) {
        while let Some((changes, waiters)) = self.next_batch() {
            let outcomes = self.send(&changes).await;
            self.finish(&changes, waiters, &outcomes);
        }
    }

    /// `None` ends the task.
    fn next_batch(&self) -> Option<(Vec<MqttSessionChange>, Vec<Waiter>)> {
        let mut state = self.state.lock();
        let (mut count, mut bytes) = (0, 0);
        for (change, _) in &state.waiting {
            if bytes >= BATCH_BYTES {
                break;
            }
            count += 1;
            bytes += bytes_of(change);
        }
        state.waiting_bytes -= bytes;
        state.is_sending = count > 0;
        (count > 0).then(|| state.waiting.drain(..count).unzip())
    }

    async fn send(&self, changes: &[MqttSessionChange]) -> Result<Vec<MqttSessionOutcome>> {
        let (sender, random) = (self.engine.cluster().id(), rand::rng().random());
        let last_batch = || self.engine.cache().mqtt_sessions().last_batch(sender).cloned();
        for _ in 0..ATTEMPTS {
            let previous = last_batch().map_or(Version::ZERO, |last| last.version);
            let (sessions_max, changes) = (self.sessions_max, changes.to_vec());
            let batch = MqttSessionBatch { sender, previous, random, sessions_max, changes };
            self.engine.mnode().change_mqtt_sessions(batch).await?;
            if let Some(applied) = last_batch().filter(|last| last.random == random) {
                return Ok(applied.outcomes.clone());
            }
        }
        Err(Error::with(
            Code::OutcomeUnknown,
            "cannot confirm that the mnode stored the change of an MQTT session",
        ))
    }

    fn finish(
        &self,
        changes: &[MqttSessionChange],
        waiters: Vec<Waiter>,
        outcomes: &Result<Vec<MqttSessionOutcome>>,
    ) {
        let mut state = self.state.lock();
        match outcomes {
            Ok(_) => state.unknown_outcomes.clear(),
            Err(_) => state.unknown_outcomes.extend(changes.iter().filter_map(|change| match change {
                MqttSessionChange::Subscribe { id, .. } | MqttSessionChange::Unsubscribe { id, .. } => {
                    Some(*id)
                }
                MqttSessionChange::Open { .. } | MqttSessionChange::End { .. } => None,
            })),
        }
        for key in waiters.iter().filter_map(|waiter| waiter.key.as_ref()) {
            match state.unfinished.get_mut(key) {
                Some(count) if *count > 1 => *count -= 1,
                _ => drop(state.unfinished.remove(key)),
            }
        }
        drop(state);
        let missing = || Error::internal("a change of an MQTT session has no outcome");
        for (index, waiter) in waiters.into_iter().enumerate() {
            let outcome = match outcomes {
                Ok(outcomes) => outcomes.get(index).copied().ok_or_else(missing),
                Err(error) => Err(error.clone()),
            };
            let _ = waiter.reply.send(outcome);
        }
        self.batch_ended.notify_waiters();
    }
}

fn bytes_of(change: &MqttSessionChange) -> usize {
    let of_filter = |filter: &Filter| filter.as_str().len() + 32;
    let content = match change {
        MqttSessionChange::Open { key, .. } => key.client_id.len(),
        MqttSessionChange::Subscribe { subscriptions, .. } => {
            subscriptions.iter().map(|subscription| of_filter(&subscription.filter)).sum()
        }
        MqttSessionChange::Unsubscribe { filters, .. } => filters.iter().map(of_filter).sum(),
        // Ending a session is as much work as another change.
        MqttSessionChange::End { ids } => ids.len() * 128,
    };
    CHANGE_BYTES + content
}
