//! What the console shows about devices, connections and mappings. Each method needs a super user.

use std::sync::Arc;

use engine::Session;
use mappings::check_listener_mapping;
use mnode::{MqttDevice, MqttFormat, MqttMapping};
use model::mqtt::{Message, check_topic};
use model::{Code, Error, Result};
use query::ast::{CreateMqttMapping, ObjectName, PayloadFormat};

use super::statement::{check_own_database, mapping_of};
use crate::connections::MqttConnection;
use crate::service::MqttState;
use crate::store::{MappingCounts, MappingPreview};

/// A mapping of the listener.
#[derive(Clone, Debug)]
pub struct MappingStatus {
    /// The statement that would create it again. It names the database.
    pub definition: CreateMqttMapping,
    /// What it has done on this node.
    pub counts: MappingCounts,
}

impl MqttState {
    /// All devices in name order.
    ///
    /// # Errors
    /// [`Code::NoPrivilege`].
    pub fn devices(&self, session: &Session) -> Result<Vec<Arc<MqttDevice>>> {
        self.require_mqtt_admin(session)?;
        let mut all = Vec::from_iter(self.engine.metadata().mqtt().devices().cloned());
        all.sort_unstable_by(|a, b| a.name.cmp(&b.name));
        Ok(all)
    }

    /// The connections of this node, newest first.
    ///
    /// # Errors
    /// [`Code::NoPrivilege`].
    pub fn connections(&self, session: &Session) -> Result<Vec<Arc<MqttConnection>>> {
        self.require_mqtt_admin(session).map(|()| self.connections.all())
    }

    /// All mappings, in the order in which they apply.
    ///
    /// # Errors
    /// [`Code::NoPrivilege`].
    pub fn mappings(&self, session: &Session) -> Result<Vec<MappingStatus>> {
        self.require_mqtt_admin(session)?;
        let all = self.store().mappings().into_iter();
        Ok(all
            .map(|(mapping, counts)| MappingStatus { definition: statement_of(&mapping), counts })
            .collect())
    }

    /// The rows that a mapping would make of `message`, whether or not its filter matches. Nothing is stored, and the
    /// database need not exist.
    ///
    /// # Errors
    /// [`Code::NoPrivilege`], an invalid topic, or why the definition would be refused.
    pub fn preview_mapping(
        &self,
        session: &Session,
        create: CreateMqttMapping,
        message: &Message,
    ) -> Result<MappingPreview> {
        let mapping = self.checked_mapping(session, create)?;
        check_topic(&message.topic)?;
        Ok(self.store().preview(&mapping, message))
    }

    /// Checks a definition as CREATE MQTT MAPPING does, except that its database need not exist.
    ///
    /// # Errors
    /// [`Code::NoPrivilege`], or why it would be refused.
    pub fn check_mapping(&self, session: &Session, create: CreateMqttMapping) -> Result<()> {
        self.checked_mapping(session, create).map(drop)
    }

    fn checked_mapping(&self, session: &Session, create: CreateMqttMapping) -> Result<MqttMapping> {
        self.require_mqtt_admin(session)?;
        let database = create.stable.database.clone();
        let database = database.ok_or_else(|| Error::with(Code::MqttDefinition, "INTO names no database"))?;
        check_own_database(&database)?;
        let (mapping, catalog) = (mapping_of(create, database)?, self.engine.cache().catalog());
        let existing = catalog.database(&mapping.database).ok().map(Arc::as_ref);
        check_listener_mapping(&mapping, existing, &self.engine)?;
        Ok(mapping)
    }
}

fn statement_of(mapping: &MqttMapping) -> CreateMqttMapping {
    let MqttMapping {
        name,
        filter,
        database,
        stable,
        table,
        tags,
        columns,
        format,
        takes_all_keys,
        options,
        ..
    } = mapping.clone();
    CreateMqttMapping {
        if_not_exists: false,
        name,
        filter,
        stable: ObjectName::new(Some(&database), stable),
        table,
        tags,
        columns,
        takes_all_keys,
        format: match format {
            MqttFormat::Json => PayloadFormat::Json,
            MqttFormat::Text => PayloadFormat::Text,
            MqttFormat::Csv => PayloadFormat::Csv,
        },
        options,
    }
}
