//! An integration or a source as JSON, and the calls of the REST API that take or return it.

use std::sync::Arc;

use engine::Session;
use futures::future::BoxFuture;
use model::integration::{Direction, Integration, IntegrationId, SecretJson, SinkType};
use model::mqtt::Filter;
use model::{Code, Error, Result};
use query::ast::IntegrationSource;
use serde_json::Value;

use crate::definition::{Definition, Flow, Object, invalid, masked_configuration};
use crate::save::SaveOptions;
use crate::service::Integrations;
use crate::status::Condition;
use crate::target;

/// Members that the server sets. They are ignored, so that a client can send back what it has read.
const READ_ONLY: [&str; 7] =
    ["createdTime", "disconnectedTime", "owner", "status", "state", "health", "warnings"];

/// An integration or a source as a client sent it.
struct Entity {
    id: Option<IntegrationId>,
    definition: Definition,
    warnings: Vec<String>,
}

impl Integrations {
    /// Creates an integration, or replaces it if `entity` has an id. With `connect`, the sink must be reachable.
    ///
    /// # Errors
    /// If it is invalid, not authorized, or no executor answers. Nothing is saved then.
    pub fn save_integration<'a>(
        &'a self,
        session: &'a Session,
        entity: Value,
        connect: bool,
    ) -> BoxFuture<'a, Result<Value>> {
        self.save_json(session, Direction::Sink, entity, connect)
    }

    /// As [`Self::save_integration`], for a source.
    pub fn save_source<'a>(
        &'a self,
        session: &'a Session,
        entity: Value,
        connect: bool,
    ) -> BoxFuture<'a, Result<Value>> {
        self.save_json(session, Direction::Source, entity, connect)
    }

    /// Validates `entity` and connects to its sink. Saves nothing, and returns the warnings.
    ///
    /// # Errors
    /// As [`Self::save_integration`].
    pub fn check_integration<'a>(
        &'a self,
        session: &'a Session,
        entity: Value,
    ) -> BoxFuture<'a, Result<Vec<String>>> {
        self.check_json(session, Direction::Sink, entity)
    }

    /// As [`Self::check_integration`], for a source.
    pub fn check_source<'a>(
        &'a self,
        session: &'a Session,
        entity: Value,
    ) -> BoxFuture<'a, Result<Vec<String>>> {
        self.check_json(session, Direction::Source, entity)
    }

    /// The integrations that the user may see, in order of creation and with secrets masked.
    ///
    /// # Errors
    /// If the mnode has no leader.
    pub fn integrations<'a>(&'a self, session: &'a Session) -> BoxFuture<'a, Result<Vec<Value>>> {
        self.entities(session, Direction::Sink)
    }

    /// As [`Self::integrations`], for sources.
    pub fn sources<'a>(&'a self, session: &'a Session) -> BoxFuture<'a, Result<Vec<Value>>> {
        self.entities(session, Direction::Source)
    }

    /// [`Self::save_integration`] or [`Self::save_source`].
    #[inline(never)]
    pub fn save_json<'a>(
        &'a self,
        session: &'a Session,
        direction: Direction,
        entity: Value,
        connect: bool,
    ) -> BoxFuture<'a, Result<Value>> {
        Box::pin(async move {
            let (id, warnings) =
                self.save_entity(session, direction, entity, SaveOptions::connecting(connect)).await?;
            let saved = self.own_integration_by_id(session, id)?;
            let mut entity = to_entity(&saved, &Condition::of(&saved, None))?;
            if !warnings.is_empty() {
                entity.insert("warnings".into(), warnings.into());
            }
            Ok(entity.into())
        })
    }

    /// [`Self::check_integration`] or [`Self::check_source`].
    #[inline(never)]
    pub fn check_json<'a>(
        &'a self,
        session: &'a Session,
        direction: Direction,
        entity: Value,
    ) -> BoxFuture<'a, Result<Vec<String>>> {
        Box::pin(async move {
            session.check_open()?;
            let Entity { id, mut definition, mut warnings } = Entity::parse(entity, direction)?;
            let stored = self.replaced(session, direction, id)?;
            warnings.extend(self.check_connection(session, stored.as_deref(), &mut definition).await?);
            Ok(warnings)
        })
    }

    /// [`Self::integrations`] or [`Self::sources`].
    #[inline(never)]
    pub fn entities<'a>(
        &'a self,
        session: &'a Session,
        direction: Direction,
    ) -> BoxFuture<'a, Result<Vec<Value>>> {
        Box::pin(async move {
            session.check_open()?;
            let executors = self.engine.mnode().executors().await?;
            let owned = self.owned(session, direction);
            let conditions = self.conditions(&owned, &executors).await;
            owned
                .iter()
                .zip(&conditions)
                .map(|(found, condition)| to_entity(found, condition).map(Value::from))
                .collect()
        })
    }

    pub(crate) fn save_entity<'a>(
        &'a self,
        session: &'a Session,
        direction: Direction,
        entity: Value,
        options: SaveOptions,
    ) -> BoxFuture<'a, Result<(IntegrationId, Vec<String>)>> {
        Box::pin(async move {
            session.check_open()?;
            let stored = self.replaced(session, direction, id_of(&entity)?)?;
            if let (Some(stored), Some(sink)) = (&stored, entity.get("type").and_then(Value::as_str))
                && !sink.eq_ignore_ascii_case(stored.sink.name())
            {
                return Err(Error::with(Code::IntegrationType, format_args!("type={}", stored.sink)));
            }
            let Entity { definition, mut warnings, .. } = Entity::parse(entity, direction)?;
            let (id, more) = match stored {
                Some(stored) => {
                    (stored.id, self.update_integration(session, &stored, definition, options.connect).await?)
                }
                None => self.create_integration(session, definition, options).await?,
            };
            warnings.extend(more);
            Ok((id, warnings))
        })
    }

    /// What an entity with this id replaces.
    fn replaced(
        &self,
        session: &Session,
        direction: Direction,
        id: Option<IntegrationId>,
    ) -> Result<Option<Arc<Integration>>> {
        let Some(id) = id else { return Ok(None) };
        if self.engine.metadata().integration_by_id(id).is_none_or(|found| found.direction() != direction) {
            return Err(direction.missing(format_args!("id={id}")));
        }
        self.own_integration_by_id(session, id).map(Some)
    }
}

impl Entity {
    fn parse(entity: Value, direction: Direction) -> Result<Self> {
        let id = id_of(&entity)?;
        let Value::Object(mut members) = entity else {
            return Err(invalid(direction.noun(), "expected an object"));
        };
        members.retain(|key, value| !value.is_null() && key != "id" && !READ_ONLY.contains(&key.as_str()));
        let mut text = |key| match members.remove(key) {
            Some(Value::String(text)) => Ok(text),
            _ => Err(invalid(key, "a string is required")),
        };
        let (name, kind) = (text("name")?, text("type")?);
        let sink = match direction {
            Direction::Sink => kind.parse()?,
            Direction::Source => SinkType::of_source(&kind)?,
        };
        let is_enabled = members.remove("enabled").map_or(Some(true), |enabled| enabled.as_bool());
        let is_enabled = is_enabled.ok_or_else(|| invalid("enabled", "expected true or false"))?;
        let Some(Value::Object(mut configuration)) = members.remove("configuration") else {
            return Err(invalid("configuration", "an object is required"));
        };
        let flow = match direction {
            Direction::Sink => Flow::Out(take_source(&mut configuration)?),
            Direction::Source => Flow::In(target::from_json(members.remove("into"))?),
        };
        let additional_info = match members.remove("additionalInfo") {
            None => String::new(),
            Some(info @ Value::Object(_)) => info.to_string(),
            Some(_) => return Err(invalid("additionalInfo", "expected an object")),
        };
        let unknown = members.keys().take(16).map(|key| format!("unknown key {key:.64} is ignored"));
        let definition = Definition { name, sink, is_enabled, flow, configuration, additional_info };
        Ok(Self { id, definition, warnings: unknown.collect() })
    }
}

fn id_of(entity: &Value) -> Result<Option<IntegrationId>> {
    let parse = |id: &Value| {
        let id = id.as_str().and_then(|id| id.parse().ok());
        id.ok_or_else(|| invalid("id", "expected a UUID").hint("leave the id out to create a new one"))
    };
    entity.get("id").filter(|id| !id.is_null()).map(parse).transpose()
}

fn take_source(configuration: &mut Object) -> Result<IntegrationSource> {
    let alerts = configuration.remove("alerts").filter(|value| !value.is_null());
    let reads_alerts = alerts.map_or(Some(false), |value| value.as_bool());
    let reads_alerts =
        reads_alerts.ok_or_else(|| invalid("configuration.alerts", "expected true or false"))?;
    let mut take = |key: &str| {
        let list =
            serde_json::from_value::<Option<Vec<String>>>(configuration.remove(key).unwrap_or_default());
        list.map(Option::unwrap_or_default)
            .map_err(|_| invalid(&format!("configuration.{key}"), "expected an array of strings"))
    };
    let (topics, filters) = (take("topics")?, take("topicFilters")?);
    if [!topics.is_empty(), !filters.is_empty(), reads_alerts]
        .into_iter()
        .filter(|is_given| *is_given)
        .count()
        != 1
    {
        return Err(invalid("configuration.topics", "exactly one of topics and topicFilters is required")
            .hint(
                "list Tidemark topics in topics or MQTT filters in topicFilters, or set only alerts to true",
            ));
    }
    if reads_alerts {
        return Ok(IntegrationSource::Alerts);
    }
    if filters.is_empty() {
        return Ok(IntegrationSource::Topics(topics));
    }
    let filter = |(index, text): (usize, String)| {
        Filter::try_from(text)
            .map_err(|error| invalid(&format!("configuration.topicFilters[{index}]"), error.message()))
    };
    filters.into_iter().enumerate().map(filter).collect::<Result<_>>().map(IntegrationSource::Mqtt)
}

/// Parses the text of FROM JSON. The error gives only a position, because the text can hold passwords.
pub(crate) fn parse_json(text: &SecretJson) -> Result<Value> {
    serde_json::from_str(&text.0).map_err(|error| {
        let detail = format!("malformed JSON: line={} column={}", error.line(), error.column());
        Error::with(Code::IntegrationConfig, detail)
            .hint("in an SQL string, double each backslash and single quote")
    })
}

/// The JSON form, with secrets masked.
pub(crate) fn to_entity(integration: &Integration, condition: &Condition<'_>) -> Result<Object> {
    let mut configuration = masked_configuration(integration)?;
    match integration.filters.as_slice() {
        _ if integration.inbound.is_some() => None,
        _ if integration.reads_alerts() => configuration.insert("alerts".into(), true.into()),
        [] => configuration.insert("topics".into(), integration.topics.clone().into()),
        filters => configuration.insert("topicFilters".into(), filters.iter().map(Filter::as_str).collect()),
    };
    let members = [
        ("id", Some(integration.id.to_string().into())),
        ("createdTime", Some(integration.created_ms.into())),
        ("name", Some(integration.name.as_str().into())),
        ("type", Some(integration.sink.name().into())),
        ("owner", Some(integration.owner.as_str().into())),
        ("enabled", Some(integration.disabled_ms.is_none().into())),
        ("disconnectedTime", Some(integration.disabled_ms.unwrap_or(0).into())),
        ("configuration", Some(configuration.into())),
        ("into", integration.inbound.as_ref().map(target::to_json)),
        ("additionalInfo", serde_json::from_str(&integration.additional_info).ok()),
        ("status", condition.to_status()),
        ("state", Some(condition.state().into())),
        ("health", Some(condition.health().into())),
    ];
    Ok(members.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?))).collect())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn parse_with(key: &str, value: Value) -> Result<Entity> {
        let mut entity =
            json!({"name": "hook", "type": "http", "configuration": {"topics": ["t"]}, "state": "Active"});
        entity[key] = value;
        Entity::parse(entity, Direction::Sink).and_then(|entity| entity.definition.validate().map(|_| entity))
    }

    #[test]
    fn only_unknown_members_give_warnings() {
        let entity = parse_with("enabeld", json!(false)).unwrap();
        assert_eq!(entity.warnings, ["unknown key enabeld is ignored"]);
        assert!(
            entity.id.is_none() && entity.definition.is_enabled && entity.definition.configuration.is_empty()
        );
    }

    #[test]
    fn bad_members_are_refused_by_path() {
        for (key, value, path) in [
            ("id", json!(7), "id:"),
            ("name", Value::Null, "name:"),
            ("name", json!("n".repeat(256)), "name:"),
            ("type", json!("FTP"), "type="),
            ("enabled", json!("yes"), "enabled:"),
            ("additionalInfo", json!([]), "additionalInfo:"),
            ("configuration", json!({"topics": []}), "configuration.topics:"),
            ("configuration", json!({"topics": ["t", "t"]}), "configuration.topics:"),
            ("configuration", json!({"topicFilters": ["a", "a/#/b"]}), "configuration.topicFilters[1]:"),
            ("configuration", json!({"topicFilters": ["a", "a"]}), "configuration.topicFilters:"),
            ("configuration", json!({"topicFilters": "a"}), "configuration.topicFilters:"),
            ("configuration", json!({"topics": ["t"], "topicFilters": ["a"]}), "exactly one"),
            ("configuration", json!({"topics": ["t"], "delivery": {"spread": 1}}), "delivery.spread:"),
            ("configuration", json!({"topics": ["t"], "delivery": {"from": "now"}}), "delivery.from:"),
            (
                "configuration",
                json!({"topics": ["t"], "metadata": {"a": "b".repeat(64 << 10)}}),
                "configuration:",
            ),
        ] {
            let error = parse_with(key, value).err().unwrap();
            assert!(
                error.code() == Code::IntegrationConfig && error.message().contains(path),
                "{path} {error}"
            );
        }
    }
}
