//! `checkpoint`: the message is stored in another queue, and goes on from there.

use async_trait::async_trait;
use model::rules::Message;
use model::{Code, Error, Result};

use crate::context::Context;
use crate::node::{Node, NodeType, Output, SUCCESS, Setup};

pub(super) const TYPE: NodeType = NodeType { class: "flow.TbCheckpointNode", alias: "checkpoint", build };

struct Checkpoint;

fn build(setup: &mut Setup<'_>, (): &()) -> Result<Box<dyn Node>> {
    if setup.info.queue_name.is_none() {
        return Err(Error::with(Code::NodeConfig, "queueName is required"));
    }
    Ok(Box::new(Checkpoint))
}

#[async_trait]
impl Node for Checkpoint {
    async fn process(&self, message: Message, cx: &Context<'_>) -> Result<Output> {
        cx.emit(cx.leaving(Message { id: cx.services.new_id(), ..message }, SUCCESS)).await?;
        Ok(Output::Done)
    }
}
