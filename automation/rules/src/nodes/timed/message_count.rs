//! `message count`: counts messages, and emits the count of each interval as telemetry.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use model::Result;
use model::rules::{Message, Metadata, POST_TELEMETRY};
use serde_json::Value;
use tokio::time::{Instant, MissedTickBehavior, interval_at};

use super::{SECONDS_MAX, log_failure, now_ms, own_originator};
use crate::context::Context;
use crate::node::{Background, Node, Setup};
use crate::output::{Output, SUCCESS};

struct MessageCount {
    interval: Duration,
    prefix: String,
    /// The messages on this executor that have not been reported.
    count: AtomicU64,
}

pub(super) fn build(setup: &mut Setup<'_>, (): &()) -> Result<Box<dyn Node>> {
    let seconds = setup.config.integer("interval", 1..=SECONDS_MAX)?.unwrap_or(1);
    let prefix = setup.config.text("telemetryPrefix")?.unwrap_or_else(|| "messageCount".to_owned());
    Ok(Box::new(MessageCount {
        interval: Duration::from_secs(seconds.into()),
        prefix,
        count: AtomicU64::new(0),
    }))
}

#[async_trait]
impl Node for MessageCount {
    async fn process(&self, _: Message, _: &Context<'_>) -> Result<Output> {
        self.count.fetch_add(1, Ordering::Relaxed);
        Ok(Output::Done)
    }

    fn background(&self) -> Option<Background> {
        Some(Background::Everywhere)
    }

    async fn run(&self, cx: &Context<'_>) {
        let key = format!("{}_{}", self.prefix, cx.services.service_id());
        let mut ticks = interval_at(Instant::now() + self.interval, self.interval);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
        let mut reported_ms = now_ms(cx);
        loop {
            ticks.tick().await;
            let (count, now_ms) = (self.count.load(Ordering::Relaxed), now_ms(cx));
            let message = Message {
                id: cx.services.new_id(),
                ts_ns: cx.services.now_ns(),
                kind: POST_TELEMETRY.into(),
                originator: own_originator(cx),
                data: Value::from_iter([(key.as_str(), count)]).to_string().into(),
                metadata: Metadata::from_iter([("delta", (now_ms - reported_ms).to_string())]),
                is_stored: false,
            };
            match cx.emit(cx.leaving(message, SUCCESS)).await {
                Ok(()) => {
                    self.count.fetch_sub(count, Ordering::Relaxed);
                    reported_ms = now_ms;
                }
                Err(error) => log_failure(cx, &error),
            }
        }
    }
}
