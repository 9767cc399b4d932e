//! Stands in for a node that is not supported.

use async_trait::async_trait;
use model::rules::Message;
use model::{Error, Result};

use crate::context::Context;
use crate::node::Node;
use crate::output::Output;

/// Sends every message to Failure with this error.
pub(crate) struct Stub(pub Error);

#[async_trait]
impl Node for Stub {
    async fn process(&self, message: Message, _: &Context<'_>) -> Result<Output> {
        Ok(Output::Failure(message, self.0.clone().hint("remove, replace or configure the node")))
    }
}
