//! `rule chain`: the message enters another chain.

use async_trait::async_trait;
use model::Result;
use model::rules::{Message, Uuid};

use crate::context::Context;
use crate::node::{Node, NodeType, Output, Setup};

pub(crate) const CLASS: &str = "flow.TbRuleChainInputNode";
/// The member with the chain to enter. The import replaces a name or a foreign id with the catalog's id.
pub(crate) const TARGET_KEY: &str = "ruleChainId";
const DEFAULT_KEY: &str = "forwardMsgToDefaultRuleChain";

pub(super) const TYPE: NodeType = NodeType { class: CLASS, alias: "rule chain", build };

struct Enter(Uuid);

fn build(setup: &mut Setup<'_>, (): &()) -> Result<Box<dyn Node>> {
    let config = &mut *setup.config;
    if config.boolean(DEFAULT_KEY)? == Some(true) {
        config.warn(DEFAULT_KEY, "has no effect, because a super table has no default chain");
    }
    let target = config.required_text(TARGET_KEY)?.parse();
    Ok(Box::new(Enter(target.map_err(|_| config.invalid(TARGET_KEY, "must be the id of a chain"))?)))
}

#[async_trait]
impl Node for Enter {
    async fn process(&self, message: Message, _: &Context<'_>) -> Result<Output> {
        Ok(Output::Enter(message, self.0))
    }

    /// The called chain may do so before the message returns.
    fn checks_type(&self) -> bool {
        true
    }
}
