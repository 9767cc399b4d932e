//! `acknowledge`: the message succeeds for its pack, and goes on outside it.

use async_trait::async_trait;
use model::Result;
use model::rules::Message;

use crate::context::Context;
use crate::node::{Node, NodeType};
use crate::output::Output;

pub(super) const TYPE: NodeType =
    NodeType { class: "flow.TbAckNode", alias: "acknowledge", build: |_, ()| Ok(Box::new(Acknowledge)) };

struct Acknowledge;

#[async_trait]
impl Node for Acknowledge {
    async fn process(&self, message: Message, _: &Context<'_>) -> Result<Output> {
        Ok(Output::Acknowledge(message))
    }

    fn is_pure(&self) -> bool {
        true
    }
}
