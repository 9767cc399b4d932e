//! `checkpoint`: the message is stored in another queue, and goes on from there.

use async_trait::async_trait;
use model::rules::Message;
use model::{Code, Error, Result};

use crate::context::Context;
use crate::node::{Node, NodeType, Setup};
use crate::output::{Output, SUCCESS};

pub(super) const TYPE: NodeType = NodeType { class: "flow.TbCheckpointNode", alias: "checkpoint", build };

struct Checkpoint;

fn build(setup: &mut Setup<'_>, (): &()) -> Result<Box<dyn Node>> {
    // ThingsBoard 3.4.0 exports the queue's id instead of its name.
    match (&setup.info.queue_name, setup.config.value("queueId")) {
        (Some(_), _) => {}
        (None, Some(_)) => setup
            .config
            .warn("queueId", "is of another server, so the message stays in its queue; set queueName"),
        (None, None) => return Err(Error::with(Code::NodeConfig, "queueName is required")),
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
