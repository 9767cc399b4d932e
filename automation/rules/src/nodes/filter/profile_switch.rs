//! `device profile switch`: the relation is the name of the device's super table.

use async_trait::async_trait;
use model::Result;
use model::rules::Message;

use crate::nodes::common::storage::require_device;
use crate::{Context, Node, Output, Setup};

struct ProfileSwitch;

pub(super) fn build(setup: &mut Setup<'_>, (): &()) -> Result<Box<dyn Node>> {
    setup.config.ignore(&["version"]);
    Ok(Box::new(ProfileSwitch))
}

#[async_trait]
impl Node for ProfileSwitch {
    async fn process(&self, message: Message, _: &Context<'_>) -> Result<Output> {
        require_device(&message.originator)?;
        let stable = &message.originator.stable;
        let relation = if stable.is_empty() { "default".into() } else { stable.clone().into() };
        Ok(Output::Next(message, relation))
    }

    fn is_pure(&self) -> bool {
        true
    }
}
