//! `save time series`: stores the data as rows of the originator's table.

use std::sync::{Arc, Once};

use async_trait::async_trait;
use model::Result;
use model::rules::{Call, Message, POST_TELEMETRY};

use super::persistence::Persistence;
use crate::nodes::common::config::flag;
use crate::nodes::common::data::{failed, require_type};
use crate::{Context, Node, Output, Setup};

struct SaveTelemetry {
    uses_server_time: bool,
    persistence: Persistence,
    ttl_warning: Once,
}

pub(super) fn build(setup: &mut Setup<'_>, (): &()) -> Result<Box<dyn Node>> {
    let config = &mut *setup.config;
    if config.number("defaultTTL")?.is_some_and(|seconds| seconds != 0.0) {
        config.warn("defaultTTL", "has no effect, because rows expire by the database's KEEP");
    }
    if flag(config, "skipLatestPersistence", false)? {
        config
            .warn("skipLatestPersistence", "has no effect, because the latest values are read from the rows");
    }
    Ok(Box::new(SaveTelemetry {
        uses_server_time: flag(config, "useServerTs", false)?,
        persistence: Persistence::read(config, "timeseries")?,
        ttl_warning: Once::new(),
    }))
}

#[async_trait]
impl Node for SaveTelemetry {
    async fn process(&self, message: Message, cx: &Context<'_>) -> Result<Output> {
        require_type(&message, POST_TELEMETRY)?;
        if message.data.bytes().all(|byte| b"{}[], \t\r\n".contains(&byte)) {
            return Err(failed("the data is empty"));
        }
        if message.metadata.get("TTL").is_some_and(|seconds| !matches!(seconds, "" | "0")) {
            self.ttl_warning.call_once(|| {
                tracing::warn!(
                    chain = cx.node.chain_name,
                    node = cx.node.name,
                    "the metadata TTL has no effect, because rows expire by the database's KEEP"
                );
            });
        }
        let ts_ns = (!self.uses_server_time).then(|| message.event_ns());
        if !message.is_stored || ts_ns != Some(message.ts_ns) {
            let (originator, data) = (Arc::clone(&message.originator), Arc::clone(&message.data));
            let call = Call::SaveTelemetry { originator, ts_ns, data };
            if self.persistence.saves_all() {
                cx.call(call).await?;
            } else {
                let at_ns = ts_ns.unwrap_or_else(|| cx.services.now_ns());
                let save = async { cx.call(call).await.map(drop) };
                // Boxed, so that the future of the usual case stays small.
                Box::pin(self.persistence.save(&message.originator, at_ns, save)).await?;
            }
        }
        Ok(Output::success(message))
    }
}
