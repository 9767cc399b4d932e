//! `log`: writes the result of the script to the log of the executor.

use async_trait::async_trait;
use model::Result;
use model::rules::Message;

use crate::context::Context;
use crate::node::{Node, Setup};
use crate::output::Output;
use crate::script::{Script, Signature};

const DEFAULT: &str = "return {msg, metadata, msgType};";

struct Log(Script);

pub(super) fn build(setup: &mut Setup<'_>, (): &()) -> Result<Box<dyn Node>> {
    Ok(Box::new(Log(Script::of_config_or(
        setup,
        super::JS_KEY,
        super::TBEL_KEY,
        Signature::Message,
        DEFAULT,
    )?)))
}

#[async_trait]
impl Node for Log {
    async fn process(&self, message: Message, cx: &Context<'_>) -> Result<Output> {
        let text: String = cx.run_script(&self.0, &message).await?;
        // As a field, the text is quoted and cannot imitate another line.
        tracing::info!(chain = cx.node.chain_name, node = cx.node.name, text, "log node");
        Ok(Output::success(message))
    }

    fn runs_script(&self) -> bool {
        true
    }
}
