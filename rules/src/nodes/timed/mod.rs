//! The nodes that emit messages when a time has passed.

mod deduplication;
mod delay;
mod generator;
mod held;
mod message_count;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use model::rules::{EntityType, Originator};
use model::{Error, Result};

use crate::context::Context;
use crate::node::NodeType;

pub(crate) const TYPES: &[NodeType] = &[
    NodeType { class: "delay.TbMsgDelayNode", alias: "delay", build: delay::build },
    NodeType {
        class: "deduplication.TbMsgDeduplicationNode",
        alias: "deduplication",
        build: deduplication::build,
    },
    NodeType { class: "debug.TbMsgGeneratorNode", alias: "generator", build: generator::build },
    NodeType { class: "action.TbMsgCountNode", alias: "message count", build: message_count::build },
];

const NS_PER_MS: i64 = 1_000_000;
/// The longest period: 366 days.
const SECONDS_MAX: u32 = 366 * 86_400;
/// The pause after background work has failed.
const RETRY_PAUSE: Duration = Duration::from_secs(10);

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

/// Repeats `attempt` until it succeeds.
async fn retrying<T, F: Future<Output = Result<T>>>(cx: &Context<'_>, attempt: impl Fn() -> F) -> T {
    loop {
        match attempt().await {
            Ok(value) => return value,
            Err(error) => log_failure(cx, &error),
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

fn log_failure(cx: &Context<'_>, error: &Error) {
    tracing::warn!(chain = ?cx.node.chain_name, node = ?cx.node.name, %error, "rule node cannot emit its messages");
}
