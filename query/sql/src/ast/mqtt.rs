//! Statements on MQTT devices, mappings, grants and sessions.

use std::fmt;

use model::mqtt::Filter;

use super::{ObjectName, PayloadFormat};

/// A statement that changes the MQTT catalog.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the fields repeat the statement that the variant is named after")]
pub enum MqttStatement {
    /// CREATE MQTT DEVICE
    CreateDevice(CreateMqttDevice),
    /// ALTER MQTT DEVICE .. TOKEN
    SetToken { name: String, token: Option<DeviceToken> },
    /// ALTER MQTT DEVICE .. GATEWAY
    SetGateway { name: String, is_gateway: bool },
    /// DROP MQTT DEVICE
    DropDevice { if_exists: bool, name: String },
    /// CREATE MQTT MAPPING
    CreateMapping(CreateMqttMapping),
    /// DROP MQTT MAPPING
    DropMapping { if_exists: bool, name: String },
    /// GRANT MQTT if `give`, else REVOKE MQTT; of PUBLISH if `publish`, else of SUBSCRIBE.
    Grant { give: bool, publish: bool, filter: Filter, kind: Option<GranteeKind>, name: String },
    /// DROP MQTT SESSION
    DropSession { if_exists: bool, client_id: String, owner: Option<SessionOwner> },
}

/// The FOR clause of DROP MQTT SESSION.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SessionOwner {
    /// DEVICE name
    Device(String),
    /// USER name
    User(String),
    /// ANONYMOUS
    Anonymous,
}

/// CREATE MQTT DEVICE.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CreateMqttDevice {
    /// IF NOT EXISTS
    pub if_not_exists: bool,
    /// A valid table name.
    pub name: String,
    /// TOKEN
    pub token: Option<DeviceToken>,
    /// INTO
    pub stable: ObjectName,
    /// TAGS, with the values as text.
    pub tags: Vec<(String, String)>,
    /// GATEWAY
    pub is_gateway: bool,
}

/// CREATE MQTT MAPPING.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CreateMqttMapping {
    /// IF NOT EXISTS
    pub if_not_exists: bool,
    /// Name.
    pub name: String,
    /// FOR
    pub filter: Filter,
    /// INTO
    pub stable: ObjectName,
    /// TABLE, a valid template.
    pub table: String,
    /// TAGS, with valid templates.
    pub tags: Vec<(String, String)>,
    /// COLUMNS, with valid templates.
    pub columns: Vec<(String, String)>,
    /// Whether COLUMNS has `*`.
    pub takes_all_keys: bool,
    /// FORMAT
    pub format: PayloadFormat,
    /// WITH. The names are those of [`model::mqtt::MAPPING_OPTIONS`], and the values are not checked yet.
    pub options: Vec<(String, String)>,
}

/// A device's token in plain text. `Debug` hides it.
#[derive(Clone, PartialEq, Eq)]
pub struct DeviceToken(pub String);

impl fmt::Debug for DeviceToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("***")
    }
}

/// The optional word before a grantee's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GranteeKind {
    /// DEVICE
    Device,
    /// USER
    User,
}

/// The forms of SHOW MQTT.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ShowMqtt {
    /// SHOW MQTT DEVICES
    Devices {
        /// LIKE
        like: Option<String>,
    },
    /// SHOW MQTT MAPPINGS
    Mappings,
    /// SHOW MQTT GRANTS
    Grants,
    /// SHOW MQTT SESSIONS
    Sessions {
        /// LIKE
        like: Option<String>,
    },
}
