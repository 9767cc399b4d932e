//! `rename keys`: renames keys of the data or the metadata.

use std::collections::BTreeMap;

use async_trait::async_trait;
use model::Result;
use model::fields::Fields;
use model::rules::Message;
use serde_json::Value;

use crate::nodes::common::config::Part;
use crate::nodes::common::data;
use crate::{Context, Node, Output, Setup};

struct RenameKeys {
    source: Part,
    /// The new name of each old one.
    mapping: BTreeMap<String, String>,
}

pub(super) fn build(setup: &mut Setup<'_>, (): &()) -> Result<Box<dyn Node>> {
    let key = "renameKeysMapping";
    let mapping = setup.config.object(key, Fields::remaining_texts)?;
    if mapping.is_empty() {
        return Err(setup.config.invalid(key, "must have an entry"));
    }
    Ok(Box::new(RenameKeys { source: super::source(setup.config, "renameIn")?, mapping }))
}

impl RenameKeys {
    /// Removes all old keys before any new one is added, so that two keys can swap names.
    fn take<T>(&self, mut remove: impl FnMut(&str) -> Option<T>) -> Vec<(String, T)> {
        self.mapping.iter().filter_map(|(old, new)| remove(old).map(|value| (new.clone(), value))).collect()
    }
}

#[async_trait]
impl Node for RenameKeys {
    async fn process(&self, mut message: Message, _: &Context<'_>) -> Result<Output> {
        if self.source == Part::Metadata {
            for (key, value) in self.take(|key| message.metadata.remove(key)) {
                message.metadata.set(key, value);
            }
        } else if let Value::Object(mut members) = data::parse(&message)? {
            let renamed = self.take(|key| members.remove(key));
            if !renamed.is_empty() {
                members.extend(renamed);
                message = data::with_object(message, members);
            }
        }
        Ok(Output::success(message))
    }

    fn is_pure(&self) -> bool {
        true
    }
}
