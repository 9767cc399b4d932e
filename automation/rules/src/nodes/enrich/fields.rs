//! `originator fields`: adds the originator's name, type and other properties.

use async_trait::async_trait;
use model::Result;
use model::fields::Fields;
use model::rules::Message;

use crate::nodes::common::config::{Part, flag};
use crate::nodes::common::{data, storage};
use crate::{Context, Node, Output, Setup, Template};

#[derive(Clone, Copy, PartialEq, Eq)]
enum Field {
    Id,
    Name,
    Type,
    Label,
    CreatedTime,
}

struct OriginatorFields {
    /// Each field and the key that it gets.
    mapping: Vec<(Field, Template)>,
    skips_null: bool,
    target: Part,
}

pub(super) fn build(setup: &mut Setup<'_>, (): &()) -> Result<Box<dyn Node>> {
    let config = &mut *setup.config;
    let key = if config.has("fieldsMapping") && !config.has("dataMapping") {
        "fieldsMapping"
    } else {
        "dataMapping"
    };
    let pairs = if config.has(key) {
        config.object(key, Fields::remaining_texts)?
    } else {
        [("name".into(), "originatorName".into()), ("type".into(), "originatorType".into())].into()
    };
    if pairs.is_empty() {
        return Err(config.invalid(key, "must have an entry"));
    }
    let mut mapping = Vec::new();
    for (name, target) in pairs {
        let field = match name.as_str() {
            "id" => Field::Id,
            "name" => Field::Name,
            "type" => Field::Type,
            "label" => Field::Label,
            "createdTime" => Field::CreatedTime,
            _ => {
                config.warn(
                    key,
                    format_args!("has {name}, but the fields are id, name, type, label and createdTime"),
                );
                continue;
            }
        };
        mapping.push((field, Template::of_field(config, key, &target)?));
    }
    let skips_null = flag(config, "ignoreNullStrings", false)?;
    Ok(Box::new(OriginatorFields { mapping, skips_null, target: super::fetch_to(config)? }))
}

#[async_trait]
impl Node for OriginatorFields {
    async fn process(&self, message: Message, cx: &Context<'_>) -> Result<Output> {
        let originator = &message.originator;
        let needs_table =
            self.mapping.iter().any(|(field, _)| matches!(field, Field::Label | Field::CreatedTime));
        let device = if needs_table { storage::device(cx, originator).await? } else { None };
        let mut values = Vec::new();
        for (field, key) in &self.mapping {
            let text = match field {
                Field::Id => Some(originator.id().to_string()),
                Field::Name => Some(originator.name.clone()),
                Field::Type => Some(originator.stable.clone()).filter(|stable| !stable.is_empty()),
                Field::Label => device.as_ref().and_then(|device| device.label.clone()),
                Field::CreatedTime => device.as_ref().map(|device| device.created_ms.to_string()),
            };
            if text.is_some() || !self.skips_null {
                values.push((key.render(&message)?, text.as_deref().unwrap_or("null").into()));
            }
        }
        data::add(message, self.target, values).map(Output::success)
    }
}
