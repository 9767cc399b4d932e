//! The statements that change the MQTT catalog.

use std::sync::Arc;

use engine::service::api_token;
use engine::{Outcome, Session, StatementContext};
use futures::future::BoxFuture;
use mappings::{check_listener_mapping, check_roles, template_note};
use mnode::{Database, MqttAccess, MqttChange, MqttDevice, MqttFormat, MqttGrant, MqttGrantee, MqttMapping};
use model::{Code, Error, Result};
use query::ast::{
    CreateMqttDevice, CreateMqttMapping, DeviceToken, GranteeKind, MqttStatement, ObjectName, PayloadFormat,
    TagLiteral,
};
use query::literal::{LiteralContext, parse_tag};
use routing::MetadataChange;

use super::token_hash;
use crate::device_api::is_device_api;
use crate::service::MqttState;

impl MqttState {
    /// Runs a statement that changes a device, a mapping, a grant or a session.
    #[inline(never)]
    pub fn execute<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        statement: MqttStatement,
    ) -> BoxFuture<'a, Result<Outcome>> {
        Box::pin(async move {
            self.require_mqtt_admin(session)?;
            let change = match statement {
                MqttStatement::CreateDevice(create) => return self.create_device(session, cx, create).await,
                MqttStatement::SetToken { name, token } => {
                    let token = given_or_generated(token);
                    let change = MqttChange::SetToken { name, token_hash: token_hash(&token) };
                    self.engine.change_metadata(session, MetadataChange::Mqtt(change)).await?;
                    return Outcome::text([("token", vec![token])]);
                }
                MqttStatement::SetGateway { name, is_gateway } => MqttChange::SetGateway { name, is_gateway },
                MqttStatement::DropSession { if_exists, client_id, owner } => {
                    return self.drop_session(if_exists, &client_id, owner).await.map(|()| Outcome::Done);
                }
                MqttStatement::DropDevice { if_exists, name } => MqttChange::DropDevice { name, if_exists },
                MqttStatement::CreateMapping(create) => {
                    let note = template_note(&create.columns).or_else(|| template_note(&create.tags));
                    self.engine
                        .change_metadata(session, MetadataChange::Mqtt(self.mapping_change(cx, create)?))
                        .await?;
                    return Ok(note.map_or(Outcome::Done, Outcome::Noted));
                }
                MqttStatement::DropMapping { if_exists, name } => MqttChange::DropMapping { name, if_exists },
                MqttStatement::Grant { give, publish, filter, kind, name } => {
                    let access = if publish { MqttAccess::Publish } else { MqttAccess::Subscribe };
                    let (grantee, grant) = (self.mqtt_grantee(kind, name)?, MqttGrant { access, filter });
                    if give {
                        MqttChange::Grant { grantee, grant }
                    } else {
                        MqttChange::Revoke { grantee, grant }
                    }
                }
            };
            self.engine.change_metadata(session, MetadataChange::Mqtt(change)).await.map(|()| Outcome::Done)
        })
    }

    /// Only super users read or change the MQTT catalog.
    ///
    /// # Errors
    /// [`Code::NoPrivilege`] for any other user.
    pub fn require_mqtt_admin(&self, session: &Session) -> Result<()> {
        match self.engine.metadata().privileges(&session.user).is_super() {
            true => Ok(()),
            false => Err(Error::of(Code::NoPrivilege).hint("only root can do this")),
        }
    }

    /// Returns the token in one row, or no row if IF NOT EXISTS found the device with another token.
    async fn create_device(
        &self,
        session: &Session,
        cx: &StatementContext,
        create: CreateMqttDevice,
    ) -> Result<Outcome> {
        let CreateMqttDevice { if_not_exists, name, token, stable, tags, is_gateway } = create;
        let database = self.mqtt_target(cx, &stable)?;
        if name == stable.name || database.stables.contains_key(&name) {
            return Err(Error::with(
                Code::MqttDefinition,
                format_args!("{name} is the name of a super table"),
            )
            .hint("a device writes to a child table of its own name: choose another name"));
        }
        check_roles(Code::MqttDefinition, Some(&database), &stable.name, &tags, &[])?;
        if let Some(existing) = database.stables.get(&stable.name) {
            let literals = LiteralContext::new(database.info.options.precision, cx.zone, cx.now_ns);
            for (tag, text) in &tags {
                let Some((_, defined)) = existing.schema.tag(tag) else { continue };
                // The store widens text tags.
                if !defined.data_type.is_string() {
                    let literal = TagLiteral { text: text.clone(), quoted: true, hex: false };
                    parse_tag(defined.data_type, &literal, tag, &literals)?;
                }
            }
        }
        let token = given_or_generated(token);
        let device = MqttDevice {
            name: name.clone(),
            token_hash: token_hash(&token),
            database: database.info.name.clone(),
            stable: stable.name,
            tags,
            created_ms: 0,
            is_gateway,
            gateway: None,
        };
        let hash = device.token_hash;
        self.engine
            .change_metadata(
                session,
                MetadataChange::Mqtt(MqttChange::CreateDevice { device, if_not_exists }),
            )
            .await?;
        let is_valid =
            self.engine.metadata().mqtt().device(&name).is_some_and(|device| device.token_hash == hash);
        Outcome::text([("token", Vec::from_iter(is_valid.then_some(token)))])
    }

    fn mapping_change(&self, cx: &StatementContext, create: CreateMqttMapping) -> Result<MqttChange> {
        let (database, if_not_exists) = (self.mqtt_target(cx, &create.stable)?, create.if_not_exists);
        let mapping = mapping_of(create, database.info.name.clone())?;
        check_listener_mapping(&mapping, Some(&database), &self.engine)?;
        Ok(MqttChange::CreateMapping { mapping, if_not_exists })
    }

    /// The database of the super table that a device or mapping writes to.
    fn mqtt_target(&self, cx: &StatementContext, stable: &ObjectName) -> Result<Arc<Database>> {
        let name = cx.database_of(stable)?;
        check_own_database(name).map_err(|error| error.or_at(stable.at.0))?;
        self.engine.cache().catalog().database(name).cloned().map_err(|error| error.or_at(stable.at.0))
    }

    /// Without `kind`, the name must belong to either a device or a user.
    fn mqtt_grantee(&self, kind: Option<GranteeKind>, name: String) -> Result<MqttGrantee> {
        let metadata = self.engine.metadata();
        match (kind, metadata.mqtt().device(&name).is_some(), metadata.user(&name).is_some()) {
            (Some(GranteeKind::Device), ..) | (None, true, false) => Ok(MqttGrantee::Device(name)),
            (Some(GranteeKind::User), ..) | (None, false, true) => Ok(MqttGrantee::User(name)),
            (None, true, true) => {
                Err(Error::text(Code::MqttDefinition, format!("{name} is both a device and a user"))
                    .hint("write DEVICE or USER before the name"))
            }
            (None, false, false) => {
                Err(Error::text(Code::MqttNotExist, format!("no MQTT device or user is called {name}"))
                    .hint("SHOW MQTT DEVICES and SHOW USERS list them; quote a name to keep its case"))
            }
        }
    }
}

pub(super) fn check_own_database(name: &str) -> Result<()> {
    if !model::is_server_database(name) {
        return Ok(());
    }
    Err(Error::with(Code::MqttDefinition, format_args!("{name} is a system database"))
        .hint("write to a database of your own"))
}

pub(super) fn mapping_of(create: CreateMqttMapping, database: String) -> Result<MqttMapping> {
    let CreateMqttMapping {
        name, filter, stable, table, tags, columns, takes_all_keys, format, options, ..
    } = create;
    if is_device_api(filter.as_str()) || filter.as_str().starts_with('$') {
        return Err(Error::with(Code::MqttDefinition, "the filter matches only reserved topics")
            .hint("mappings do not apply to the device API or to topics that start with $"));
    }
    let format = match format {
        PayloadFormat::Json => MqttFormat::Json,
        PayloadFormat::Text => MqttFormat::Text,
        PayloadFormat::Csv => MqttFormat::Csv,
    };
    let (stable, created_ms) = (stable.name, 0);
    Ok(MqttMapping {
        name,
        filter,
        database,
        stable,
        table,
        tags,
        columns,
        format,
        created_ms,
        takes_all_keys,
        options,
    })
}

fn given_or_generated(token: Option<DeviceToken>) -> String {
    token.map_or_else(api_token, |token| token.0)
}
