//! `rpc call reply`: answers the RPC request of a device.

use std::sync::Arc;

use async_trait::async_trait;
use model::Result;
use model::rules::{Call, Message};

use crate::nodes::common::config::text_or;
use crate::nodes::common::data::failed;
use crate::nodes::common::storage::require_device;
use crate::{Context, Node, Output, Setup};

struct RpcReply {
    request_id_key: String,
}

pub(super) fn build(setup: &mut Setup<'_>, (): &()) -> Result<Box<dyn Node>> {
    // The server finds the device's connection by itself.
    setup.config.ignore(&["serviceIdMetaDataAttribute", "sessionIdMetaDataAttribute"]);
    Ok(Box::new(RpcReply {
        request_id_key: text_or(setup.config, "requestIdMetaDataAttribute", "requestId")?,
    }))
}

#[async_trait]
impl Node for RpcReply {
    async fn process(&self, message: Message, cx: &Context<'_>) -> Result<Output> {
        require_device(&message.originator)?;
        let key = &self.request_id_key;
        let Some(request_id) = message.metadata.get(key).filter(|id| !id.is_empty()).map(str::to_owned)
        else {
            return Err(failed(format_args!("the request id is missing from the metadata: key={key}")));
        };
        if message.data.is_empty() {
            return Err(failed("the data is empty"));
        }
        let (originator, body) = (Arc::clone(&message.originator), Arc::clone(&message.data));
        cx.call(Call::RpcReply { originator, request_id, body }).await?;
        Ok(Output::success(message))
    }
}
