//! `check fields presence`: whether the data and the metadata have some keys.

use async_trait::async_trait;
use model::Result;
use model::rules::Message;
use serde_json::Map;

use crate::nodes::common::config::flag;
use crate::nodes::common::data;
use crate::output::VERDICTS;
use crate::{Context, Node, Output, Setup};

struct FieldsPresence {
    data_keys: Vec<String>,
    metadata_keys: Vec<String>,
    needs_all: bool,
}

pub(super) fn build(setup: &mut Setup<'_>, (): &()) -> Result<Box<dyn Node>> {
    Ok(Box::new(FieldsPresence {
        data_keys: setup.config.texts("messageNames")?.unwrap_or_default(),
        metadata_keys: setup.config.texts("metadataNames")?.unwrap_or_default(),
        needs_all: flag(setup.config, "checkAllKeys", true)?,
    }))
}

#[async_trait]
impl Node for FieldsPresence {
    async fn process(&self, message: Message, _: &Context<'_>) -> Result<Output> {
        let members = if self.data_keys.is_empty() { Map::new() } else { data::object(&message)? };
        let in_data = self.data_keys.iter().map(|key| members.contains_key(key));
        let mut found =
            in_data.chain(self.metadata_keys.iter().map(|key| message.metadata.get(key).is_some()));
        let is_present = if self.needs_all { found.all(|has| has) } else { found.any(|has| has) };
        Ok(Output::verdict(message, is_present))
    }

    fn is_pure(&self) -> bool {
        true
    }

    fn relations(&self) -> Option<&'static [&'static str]> {
        Some(VERDICTS)
    }
}
