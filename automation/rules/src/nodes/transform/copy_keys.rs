//! `copy key-value pairs`: copies from the data to the metadata, or the other way.

use async_trait::async_trait;
use model::Result;
use model::rules::Message;
use regex::RegexSet;
use serde_json::Value;

use crate::nodes::common::config::Part;
use crate::nodes::common::data;
use crate::{Context, Node, Output, Setup};

struct CopyKeys {
    source: Part,
    keys: RegexSet,
}

pub(super) fn build(setup: &mut Setup<'_>, (): &()) -> Result<Box<dyn Node>> {
    let source = super::source(setup.config, "copyFrom")?;
    Ok(Box::new(CopyKeys { source, keys: super::key_patterns(setup.config)? }))
}

#[async_trait]
impl Node for CopyKeys {
    async fn process(&self, message: Message, _: &Context<'_>) -> Result<Output> {
        let Value::Object(mut members) = data::parse(&message)? else { return Ok(Output::success(message)) };
        if self.source == Part::Data {
            let pairs = members.into_iter().filter(|(key, _)| self.keys.is_match(key)).collect();
            return data::add(message, Part::Metadata, pairs).map(Output::success);
        }
        let pairs = message.metadata.iter().filter(|(key, _)| self.keys.is_match(key));
        let pairs = Vec::from_iter(pairs.map(|(key, value)| (key.to_owned(), Value::from(value))));
        if pairs.is_empty() {
            return Ok(Output::success(message));
        }
        members.extend(pairs);
        Ok(Output::success(data::with_object(message, members)))
    }

    fn is_pure(&self) -> bool {
        true
    }
}
