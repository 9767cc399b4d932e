//! Attributes, which are the tags of a child table. A prefix of the tag's name gives the scope.

use std::sync::Arc;

use engine::RejectedSource;
use ingest::messages::{Rejections, bad_payload, json};
use ingest::{RejectedValue, Role, stored_column};
use model::rules::{Device, EntityType, Originator, Scope, scope_of, tag_name};
use model::{Code, Error, Precision, Result, TableKind, Value};
use row_writer::{SchemaOwner, device_originator, named_tags};
use serde_json::{Map, Value as Json};
use vnode::{TableChange, TableDdl};

use super::{Lookup, Table, TableAccess, mqtt_device, nothing_saved};

impl TableAccess<'_> {
    /// Returns a JSON object with the members that were written, and with null for those that cannot be stored.
    pub async fn save_attributes(
        &mut self,
        source: &RejectedSource<'_>,
        originator: &Originator,
        scope: Scope,
        data: &str,
        is_only_changes: bool,
    ) -> Result<String> {
        let Ok(Json::Object(members)) = serde_json::from_str(data) else {
            return Err(Error::with(Code::NodeFailed, "attributes must be a JSON object"));
        };
        let table = self.destination(originator).await?;
        if matches!(table.owner, SchemaOwner::Itself(_)) {
            let detail = format!("a normal table has no tags to hold attributes: table={}", table.name);
            return Err(Error::with(Code::NodeFailed, detail).hint("use a child table of a super table"));
        }
        let (mut fields, mut rejected) = (Vec::with_capacity(members.len()), Rejections::default());
        for (key, datum) in json::fields(&members) {
            match tag_name(scope, &key) {
                Some(name) => fields.push((name.into(), datum)),
                None => rejected.push("", RejectedValue::of_datum(&key, &datum, other_scope())),
            }
        }
        self.lookup = Lookup::Unknown;
        let (writer, to, series) = (&self.rules.writer, table.destination(true), table.series());
        let saved = writer.set_tags(&to, &series, &fields, is_only_changes, &mut rejected).await?;
        writer.record(source, &rejected);
        if saved.written.is_empty() && saved.unchanged.is_empty() {
            nothing_saved(&rejected)?;
        }
        let given = members.iter().filter(|(_, value)| !value.is_null());
        let mut reply = Map::from_iter(given.map(|(key, _)| (key.clone(), Json::Null)));
        for name in saved.unchanged {
            reply.remove(scope_of(name).1);
        }
        let written = saved.written.iter().filter_map(|name| members.get_key_value(scope_of(name).1));
        reply.extend(written.map(|(key, value)| (key.clone(), value.clone())));
        Ok(Json::Object(reply).to_string())
    }

    /// Returns a JSON array of the keys that had a value.
    pub async fn delete_attributes(
        &mut self,
        originator: &Originator,
        scope: Scope,
        keys: &[String],
    ) -> Result<String> {
        let Some(table) = self.find(&originator.database, &originator.name).await? else {
            return Ok("[]".to_owned());
        };
        let mut names = Vec::from_iter(table.tags()?.into_iter().map(|(name, _)| name));
        names.retain(|name| keys.iter().any(|key| scope_of(name) == (scope, key)));
        if !names.is_empty() {
            self.lookup = Lookup::Unknown;
            let schema = &table.owner.schema;
            let stored =
                |name: &String| stored_column(schema, Role::Tag, name).map_or(name, |tag| &tag.name).clone();
            let change = TableChange::SetTags(names.iter().map(|name| (stored(name), Value::Null)).collect());
            let (session, name) = (self.rules.engine.executor_session(), &table.info.name);
            let ddl = TableDdl::Alter { name: name.clone(), change };
            self.rules.engine.define_table(&session, table.database, name, ddl).await?;
        }
        Ok(Json::from_iter(names.iter().map(|name| scope_of(name).1)).to_string())
    }

    /// Before the table of an MQTT device exists, its definition stands in.
    pub async fn device(&mut self, database: &str, name: &str) -> Result<Option<Device>> {
        let attribute = |(name, value): (String, Json)| {
            let (scope, key) = scope_of(&name);
            (scope, key.to_owned(), value.to_string())
        };
        let Some(table) = self.find(database, name).await? else {
            return Ok(mqtt_device(&self.rules.engine.metadata(), database, name).map(|device| Device {
                originator: Arc::new(device_originator(device)),
                created_ms: device.created_ms,
                label: None,
                attributes: device
                    .tags
                    .iter()
                    .map(|(name, text)| attribute((name.clone(), text.as_str().into())))
                    .collect(),
            }));
        };
        let stable = if table.info.uid == table.owner.uid { String::new() } else { table.owner.name.clone() };
        let (database, name) = (database.to_owned(), name.to_owned());
        Ok(Some(Device {
            originator: Arc::new(Originator { entity: EntityType::Device, database, name, stable }),
            created_ms: Precision::Ms.ticks_from_ns(table.info.create_time_ns),
            label: table.info.comment.clone(),
            attributes: table.tags()?.into_iter().map(attribute).collect(),
        }))
    }
}

fn other_scope() -> Error {
    bad_payload("the key has the prefix of another scope")
        .hint("rename the key, or save it in that scope without the prefix")
}

impl Table {
    /// Those that are not NULL.
    fn tags(&self) -> Result<Map<String, Json>> {
        match &self.info.kind {
            TableKind::Child { tags, .. } => named_tags(&self.owner, tags, self.database.options.precision),
            TableKind::Normal { .. } => Ok(Map::new()),
        }
    }
}
