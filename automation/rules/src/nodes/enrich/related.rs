//! `related entity data` and `customer attributes`: add values of a related table under new names.

use async_trait::async_trait;
use model::fields::Fields;
use model::rules::{Device, Message, Scope};
use model::{Code, Error, Result};
use serde_json::Value;

use crate::nodes::common::config::{Part, flag};
use crate::nodes::common::relation::Relation;
use crate::nodes::common::{data, storage};
use crate::{Context, Node, Output, Setup, Template};

#[derive(Clone, Copy, PartialEq, Eq)]
enum Source {
    Attributes,
    LatestTelemetry,
    Fields,
}

const SOURCES: [(&str, Source); 3] = [
    ("ATTRIBUTES", Source::Attributes),
    ("LATEST_TELEMETRY", Source::LatestTelemetry),
    ("FIELDS", Source::Fields),
];
const FIELDS: [&str; 5] = ["id", "name", "type", "label", "createdTime"];

struct Related {
    relation: Relation,
    source: Source,
    /// Each key to read, and the key that it gets.
    mapping: Vec<(Template, Template)>,
    target: Part,
}

pub(super) fn build(setup: &mut Setup<'_>, (): &()) -> Result<Box<dyn Node>> {
    let relation = Relation::read(setup.config, "relationsQuery")?;
    read(setup.config, relation)
}

pub(super) fn build_for_customer(setup: &mut Setup<'_>, (): &()) -> Result<Box<dyn Node>> {
    read(setup.config, Relation::customer())
}

fn read(config: &mut Fields, relation: Relation) -> Result<Box<dyn Node>> {
    let old_source =
        if flag(config, "telemetry", false)? { Source::LatestTelemetry } else { Source::Attributes };
    let source = config.choice("dataToFetch", &SOURCES)?.unwrap_or(old_source);
    let key =
        if config.has("attrMapping") && !config.has("dataMapping") { "attrMapping" } else { "dataMapping" };
    let mut mapping = Vec::new();
    for (from, to) in config.object(key, Fields::remaining_texts)? {
        if source == Source::Fields && !FIELDS.contains(&from.as_str()) {
            return Err(Error::with(Code::NodeUnsupported, format_args!("a table has no field {from}"))
                .hint(format!("use {}", FIELDS.join(", "))));
        }
        mapping.push((Template::of_field(config, key, &from)?, Template::of_field(config, key, &to)?));
    }
    if mapping.is_empty() {
        config.warn(key, "has no entry, so nothing is added");
    }
    Ok(Box::new(Related { relation, source, mapping, target: super::fetch_to(config)? }))
}

#[async_trait]
impl Node for Related {
    async fn process(&self, message: Message, cx: &Context<'_>) -> Result<Output> {
        let table = self.relation.follow(cx, &message.originator).await?;
        let keys = self.mapping.iter().map(|(from, _)| from.render(&message)).collect::<Result<Vec<_>>>()?;
        let columns = if self.source == Source::LatestTelemetry { keys.as_slice() } else { &[] };
        let points = storage::latest(cx, &table.originator, columns).await?;
        let mut values = Vec::new();
        for (key, (_, to)) in keys.iter().zip(&self.mapping) {
            let value = match self.source {
                Source::Attributes => storage::attribute(Some(&table), Scope::Server, key)?,
                Source::LatestTelemetry => {
                    let point = points.iter().find(|point| point.key == *key);
                    point.map(|point| storage::stored_value(&point.value)).transpose()?
                }
                Source::Fields => field(&table, key).map(Value::String),
            };
            if let Some(value) = value {
                values.push((to.render(&message)?, value));
            }
        }
        data::add(message, self.target, values).map(Output::success)
    }

    fn caveat(&self) -> Option<String> {
        Some(self.relation.caveat())
    }
}

fn field(table: &Device, name: &str) -> Option<String> {
    match name {
        "id" => Some(table.originator.id().to_string()),
        "name" => Some(table.originator.name.clone()),
        "type" => Some(table.originator.stable.clone()).filter(|stable| !stable.is_empty()),
        "label" => table.label.clone(),
        "createdTime" => Some(table.created_ms.to_string()),
        _ => None,
    }
}
