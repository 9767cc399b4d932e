//! `message type filter`: whether the message has one of some types.

use async_trait::async_trait;
use model::Result;
use model::rules::{Message, POST_ATTRIBUTES, POST_TELEMETRY};

use crate::output::VERDICTS;
use crate::{Context, Node, Output, Setup};

struct TypeFilter(Vec<String>);

pub(super) fn build(setup: &mut Setup<'_>, (): &()) -> Result<Box<dyn Node>> {
    let defaults = || [POST_ATTRIBUTES, POST_TELEMETRY, "TO_SERVER_RPC_REQUEST"].map(str::to_owned).into();
    Ok(Box::new(TypeFilter(setup.config.texts("messageTypes")?.unwrap_or_else(defaults))))
}

#[async_trait]
impl Node for TypeFilter {
    async fn process(&self, message: Message, _: &Context<'_>) -> Result<Output> {
        let is_listed = self.0.iter().any(|kind| **kind == *message.kind);
        Ok(Output::verdict(message, is_listed))
    }

    fn is_pure(&self) -> bool {
        true
    }

    fn relations(&self) -> Option<&'static [&'static str]> {
        Some(VERDICTS)
    }

    fn checks_type(&self) -> bool {
        true
    }
}
