//! `delete key-value pairs`: removes keys from the data or the metadata.

use async_trait::async_trait;
use model::Result;
use model::rules::Message;
use regex::RegexSet;
use serde_json::Value;

use crate::nodes::common::config::Part;
use crate::nodes::common::data;
use crate::{Context, Node, Output, Setup};

struct DeleteKeys {
    source: Part,
    keys: RegexSet,
}

pub(super) fn build(setup: &mut Setup<'_>, (): &()) -> Result<Box<dyn Node>> {
    let source = super::source(setup.config, "deleteFrom")?;
    Ok(Box::new(DeleteKeys { source, keys: super::key_patterns(setup.config)? }))
}

#[async_trait]
impl Node for DeleteKeys {
    async fn process(&self, mut message: Message, _: &Context<'_>) -> Result<Output> {
        if self.source == Part::Metadata {
            message.metadata = message.metadata.iter().filter(|(key, _)| !self.keys.is_match(key)).collect();
        } else if let Value::Object(mut members) = data::parse(&message)? {
            let count = members.len();
            members.retain(|key, _| !self.keys.is_match(key));
            if members.len() < count {
                message = data::with_object(message, members);
            }
        }
        Ok(Output::success(message))
    }

    fn is_pure(&self) -> bool {
        true
    }
}
