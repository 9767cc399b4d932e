//! `deduplication`: passes on one message for each originator and interval.

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use model::Result;
use model::rules::{Held, MESSAGE_TYPE_BYTES_MAX, Message, Metadata, Uuid};
use serde_json::{Value, json};

use super::held::{Emission, Holder};
use super::{NS_PER_MS, SECONDS_MAX, now_ms};
use crate::context::Context;
use crate::node::{Background, Node, Setup};
use crate::output::Output;

const TYPE_KEY: &str = "outMsgType";
const PENDING_MAX: u32 = 1_000;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Strategy {
    First,
    Last,
    All,
}

struct Deduplication {
    interval_ms: i64,
    strategy: Strategy,
    /// The type of the result of [`Strategy::All`].
    kind: Arc<str>,
    holder: Holder,
}

pub(super) fn build(setup: &mut Setup<'_>, (): &()) -> Result<Box<dyn Node>> {
    let config = &mut *setup.config;
    let interval_ms = i64::from(config.integer("interval", 1..=SECONDS_MAX)?.unwrap_or(60)) * 1_000;
    let strategies = [("FIRST", Strategy::First), ("LAST", Strategy::Last), ("ALL", Strategy::All)];
    let strategy = config.choice("strategy", &strategies)?.unwrap_or(Strategy::First);
    let kind = config.text(TYPE_KEY)?.unwrap_or_default();
    if strategy == Strategy::All && !(1..=MESSAGE_TYPE_BYTES_MAX).contains(&kind.len()) {
        let problem = format!("must have 1 to {MESSAGE_TYPE_BYTES_MAX} bytes with the strategy ALL");
        return Err(config.invalid(TYPE_KEY, problem));
    }
    let holder = Holder {
        pending_max: config.integer("maxPendingMsgs", 1..=PENDING_MAX)?.unwrap_or(100),
        is_per_originator: true,
        retries_max: config.integer("maxRetries", 0..=100)?.unwrap_or(3),
    };
    Ok(Box::new(Deduplication { interval_ms, strategy, kind: kind.into(), holder }))
}

#[async_trait]
impl Node for Deduplication {
    async fn process(&self, message: Message, cx: &Context<'_>) -> Result<Output> {
        // An old message waits too, so that the rest of its interval can arrive.
        let due_ms = event_ms(&message).max(now_ms(cx)) + self.interval_ms;
        self.holder.hold(message, due_ms, cx).await
    }

    fn background(&self) -> Option<Background> {
        Some(Background::Singleton)
    }

    async fn run(&self, cx: &Context<'_>) {
        self.holder.run(cx, |held, now_ms| self.emissions(held, now_ms)).await;
    }
}

impl Deduplication {
    /// One for each interval up to the last one with a message that is due. An interval starts at the earliest
    /// message of its originator.
    fn emissions(&self, held: Vec<Held>, now_ms: i64) -> Vec<Emission> {
        let mut by_originator: BTreeMap<Uuid, Vec<Held>> = BTreeMap::new();
        held.into_iter().for_each(|held| {
            by_originator.entry(held.queued.message.originator.id()).or_default().push(held)
        });
        let mut emissions = Vec::new();
        for mut held in by_originator.into_values() {
            held.sort_by_key(|held| (held.queued.message.event_ns(), held.id));
            let mut rest = held.as_slice();
            while let Some(first) = rest.first().filter(|_| rest.iter().any(|held| held.due_ms <= now_ms)) {
                let end_ms = event_ms(&first.queued.message) + self.interval_ms;
                let (interval, later) =
                    rest.split_at(rest.partition_point(|held| event_ms(&held.queued.message) < end_ms));
                emissions.extend(self.emission(interval));
                rest = later;
            }
        }
        emissions
    }

    fn emission(&self, interval: &[Held]) -> Option<Emission> {
        let chosen = if self.strategy == Strategy::Last { interval.last() } else { interval.first() }?;
        let mut queued = chosen.queued.clone();
        if self.strategy == Strategy::All {
            let elements = interval.iter().map(|held| {
                let Message { data, metadata, .. } = &held.queued.message;
                let data = data.parse::<Value>().unwrap_or_else(|_| Value::from(&**data));
                json!({"msg": data, "metadata": Value::from_iter(metadata.iter())})
            });
            let metadata = Metadata::from_iter([("ts", event_ms(&queued.message).to_string())]);
            let message = queued.message.with_data(Value::from_iter(elements).to_string());
            queued.message = Message { kind: Arc::clone(&self.kind), metadata, ..message };
        }
        Some(Emission {
            ids: interval.iter().map(|held| held.id).collect(),
            queue: chosen.queue.clone(),
            queued,
        })
    }
}

fn event_ms(message: &Message) -> i64 {
    message.event_ns().div_euclid(NS_PER_MS)
}
