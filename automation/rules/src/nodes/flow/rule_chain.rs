//! `rule chain`: the message enters another chain.

use async_trait::async_trait;
use model::rules::{Message, Uuid};
use model::{Code, Error, Result};

use crate::context::Context;
use crate::node::{Node, NodeType, Setup};
use crate::output::Output;

pub(crate) const CLASS: &str = "flow.TbRuleChainInputNode";
/// The member with the chain to enter. The import replaces a name or a foreign id with the catalog's id.
pub(crate) const TARGET_KEY: &str = "ruleChainId";
/// Holds the target in place of [`TARGET_KEY`] if the import has found no such chain.
pub(crate) const UNRESOLVED_KEY: &str = "unresolvedRuleChainId";
const DEFAULT_KEY: &str = "forwardMsgToDefaultRuleChain";

pub(super) const TYPE: NodeType = NodeType { class: CLASS, alias: "rule chain", build };

struct Enter(Uuid);

fn build(setup: &mut Setup<'_>, (): &()) -> Result<Box<dyn Node>> {
    let config = &mut *setup.config;
    if let Some(key) = config.text(UNRESOLVED_KEY)? {
        return Err(Error::text(Code::NodeUnsupported, format!("chain does not exist: {TARGET_KEY}={key}"))
            .hint(format!("import that chain together with this one, or name it with --link {key}=NAME")));
    }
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

    fn is_pure(&self) -> bool {
        true
    }

    /// The called chain may do so before the message returns.
    fn checks_type(&self) -> bool {
        true
    }
}
