//! The nodes that emit messages when a time has passed.

mod deduplication;
mod delay;
pub(crate) mod generator;
mod held;
mod message_count;
#[cfg(test)]
mod tests;

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use model::rules::{EntityType, Originator};
use model::{Backoff, Error, Result};

use crate::context::Context;
use crate::node::NodeType;

pub(crate) const TYPES: &[NodeType] = &[
    NodeType { class: "delay.TbMsgDelayNode", alias: "delay", build: delay::build },
    NodeType {
        class: "deduplication.TbMsgDeduplicationNode",
        alias: "deduplication",
        build: deduplication::build,
    },
    NodeType { class: generator::CLASS, alias: "generator", build: generator::build },
    NodeType { class: "action.TbMsgCountNode", alias: "message count", build: message_count::build },
];

const NS_PER_MS: i64 = 1_000_000;
/// The longest period: 366 days.
const SECONDS_MAX: u32 = 366 * 86_400;
/// The pauses after a call to the server has failed.
const RETRY_PAUSES: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_secs(10);

fn now_ms(cx: &Context<'_>) -> i64 {
    cx.services.now_ns().div_euclid(NS_PER_MS)
}

/// The node as an originator. Its name includes the chain's, which is unique.
fn own_originator(cx: &Context<'_>) -> Arc<Originator> {
    let name = format!("{}/{}", cx.node.chain_name, cx.node.name);
    Arc::new(Originator {
        entity: EntityType::RuleNode,
        database: String::new(),
        name,
        stable: String::new(),
    })
}

/// Repeats `attempt` with backoff until it succeeds.
///
/// The attempts have no limit, because giving up would lose a generated message, or leave held messages without a
/// sender. Nothing accumulates meanwhile: the node has one such call at a time, and `maxPendingMsgs` bounds what it holds.
/// The executor cancels the call when the chain changes or the node moves.
async fn retrying<T, F: Future<Output = Result<T>>>(cx: &Context<'_>, attempt: impl Fn() -> F) -> T {
    let mut backoff = None;
    loop {
        match attempt().await {
            Ok(value) => return value,
            Err(error) => log_failure(cx, &error),
        }
        let backoff = backoff.get_or_insert_with(|| Backoff::new(RETRY_PAUSES, random_seed(cx)));
        tokio::time::sleep(backoff.next_pause()).await;
    }
}

/// The end of an id is random.
fn random_seed(cx: &Context<'_>) -> u64 {
    cx.services.new_id().0.last_chunk().copied().map_or(0, u64::from_be_bytes)
}

fn log_failure(cx: &Context<'_>, error: &Error) {
    tracing::warn!(chain = ?cx.node.chain_name, node = ?cx.node.name, %error, "rule node cannot emit its messages");
}
