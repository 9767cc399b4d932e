//! `output`: the message returns to the calling `rule chain` node.

use async_trait::async_trait;
use model::Result;
use model::rules::Message;

use crate::context::Context;
use crate::node::{Node, NodeType};
use crate::output::Output;

pub(super) const TYPE: NodeType =
    NodeType { class: "flow.TbRuleChainOutputNode", alias: "output", build: |_, ()| Ok(Box::new(Leave)) };

struct Leave;

#[async_trait]
impl Node for Leave {
    async fn process(&self, message: Message, _: &Context<'_>) -> Result<Output> {
        Ok(Output::Leave(message))
    }

    fn is_pure(&self) -> bool {
        true
    }
}
