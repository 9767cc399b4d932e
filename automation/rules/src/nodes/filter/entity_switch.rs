//! `entity type switch`: the relation is the originator's type.

use async_trait::async_trait;
use model::Result;
use model::rules::{EntityType, Message};

use crate::{Context, Node, Output, Setup};

struct EntitySwitch;

pub(super) fn build(setup: &mut Setup<'_>, (): &()) -> Result<Box<dyn Node>> {
    setup.config.ignore(&["version"]);
    Ok(Box::new(EntitySwitch))
}

#[async_trait]
impl Node for EntitySwitch {
    async fn process(&self, message: Message, _: &Context<'_>) -> Result<Output> {
        let relation = match message.originator.entity {
            EntityType::Device => "Device",
            EntityType::EntityView => "Entity View",
            EntityType::RuleNode => "Rule node",
            EntityType::RuleChain => "Rule chain",
            EntityType::Tenant => "Tenant",
        };
        Ok(Output::Next(message, relation.into()))
    }

    fn is_pure(&self) -> bool {
        true
    }
}
