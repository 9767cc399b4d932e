//! `entity type filter`: whether the originator has one of some types.

use async_trait::async_trait;
use model::Result;
use model::rules::{EntityType, Message};

use crate::output::VERDICTS;
use crate::{Context, Node, Output, Setup};

struct EntityFilter(Vec<EntityType>);

pub(super) fn build(setup: &mut Setup<'_>, (): &()) -> Result<Box<dyn Node>> {
    let key = "originatorTypes";
    let names = setup.config.texts(key)?.unwrap_or_else(|| vec![EntityType::Device.name().to_owned()]);
    let mut types = Vec::new();
    for name in names {
        match EntityType::ALL.into_iter().find(|entity| entity.name().eq_ignore_ascii_case(&name)) {
            Some(entity) => types.push(entity),
            None => setup.config.warn(key, format_args!("lists {name}, which no originator has")),
        }
    }
    Ok(Box::new(EntityFilter(types)))
}

#[async_trait]
impl Node for EntityFilter {
    async fn process(&self, message: Message, _: &Context<'_>) -> Result<Output> {
        let is_listed = self.0.contains(&message.originator.entity);
        Ok(Output::verdict(message, is_listed))
    }

    fn is_pure(&self) -> bool {
        true
    }

    fn relations(&self) -> Option<&'static [&'static str]> {
        Some(VERDICTS)
    }
}
