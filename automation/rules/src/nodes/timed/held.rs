//! Has the server keep messages for a node, and emits them when they are due.
//!
//! A message is released only after its result is stored in a queue, so it is emitted at least once.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use model::rules::{Call, Held, HeldCall, MAIN, Message, Queued, Reply};
use model::{Error, Result};

use super::{now_ms, retrying};
use crate::context::Context;
use crate::output::{Output, SUCCESS};

/// Other executors add messages too, so the node has to ask.
const POLL_PERIOD: Duration = Duration::from_millis(250);
/// The pause before a result is stored again. It is fixed, so that `maxRetries` stands for a known time.
const RETRY_PAUSE: Duration = Duration::from_secs(10);

/// How a node keeps messages.
#[derive(Clone, Copy)]
pub(super) struct Holder {
    pub pending_max: u32,
    /// Whether `pending_max` counts for each originator, and the messages of an originator are fetched together.
    pub is_per_originator: bool,
    /// How often storing a result is repeated before its messages become dead letters.
    pub retries_max: u32,
}

/// A message to emit, and the held messages that it stands for.
pub(super) struct Emission {
    pub ids: Vec<i64>,
    pub queue: String,
    pub queued: Queued,
}

impl Holder {
    /// Keeps a copy of `message` with a new id.
    pub async fn hold(self, message: Message, due_ms: i64, cx: &Context<'_>) -> Result<Output> {
        let queue = cx.node.queue_name.as_deref().or(cx.queue.map(|queue| queue.name.as_str()));
        let hold = HeldCall::Hold {
            due_ms,
            queue: queue.unwrap_or(MAIN).to_owned(),
            queued: Box::new(cx.leaving(Message { id: cx.services.new_id(), ..message }, SUCCESS)),
            pending_max: self.pending_max,
            is_per_originator: self.is_per_originator,
        };
        call(cx, hold).await.map(|_| Output::Done)
    }

    /// Emits what `select` makes of the messages that are due at a time in milliseconds. Never returns.
    pub async fn run(self, cx: &Context<'_>, select: impl Fn(Vec<Held>, i64) -> Vec<Emission> + Sync) {
        let mut failures = BTreeMap::new();
        loop {
            let now_ms = now_ms(cx);
            let emissions = select(retrying(cx, || self.due(cx, now_ms)).await, now_ms);
            if emissions.is_empty() {
                tokio::time::sleep(POLL_PERIOD).await;
                continue;
            }
            failures = self.emit(cx, emissions, &failures).await;
            if !failures.is_empty() {
                tokio::time::sleep(RETRY_PAUSE).await;
            }
        }
    }

    async fn due(self, cx: &Context<'_>, now_ms: i64) -> Result<Vec<Held>> {
        match call(cx, HeldCall::Due { now_ms, is_per_originator: self.is_per_originator }).await? {
            Reply::Held(held) => Ok(held),
            _ => Err(Error::internal("unexpected reply to a call for held messages")),
        }
    }

    /// Takes and returns the number of failures of each emission that is to be retried, by its first id.
    async fn emit(
        self,
        cx: &Context<'_>,
        emissions: Vec<Emission>,
        earlier: &BTreeMap<i64, u32>,
    ) -> BTreeMap<i64, u32> {
        let stored = join_all(emissions.into_iter().map(|Emission { ids, queue, queued }| async move {
            (ids, cx.call(Call::Enqueue { queue, queued: Box::new(queued) }).await)
        }));
        let (mut failures, mut releases) = (BTreeMap::new(), BTreeMap::<Option<String>, Vec<i64>>::new());
        for (ids, stored) in stored.await {
            let first = ids.first().copied().unwrap_or(0);
            let count = earlier.get(&first).copied().unwrap_or(0);
            if stored.is_err() && count < self.retries_max {
                failures.insert(first, count + 1);
                continue;
            }
            let error = stored
                .err()
                .map(|error| format!("{error}: chain={} node={}", cx.node.chain_name, cx.node.name));
            releases.entry(error).or_default().extend(ids);
        }
        for (error, ids) in releases {
            retrying(cx, || call(cx, HeldCall::Release { ids: ids.clone(), error: error.clone() })).await;
        }
        failures
    }
}

pub(super) async fn call(cx: &Context<'_>, call: HeldCall) -> Result<Reply> {
    cx.call(Call::Held { node: cx.node.id, call }).await
}
