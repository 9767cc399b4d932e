//! The rows of SHOW MQTT DEVICES, MAPPINGS and GRANTS.

use engine::service::{Cell, Kind, SystemTable};
use mnode::{MqttAccess, MqttCatalog, MqttFormat, MqttGrantee};
use model::Result;
use query::source::Relation;
use serde_json::Value;

/// The name of each of these relations.
pub(super) const MQTT: &str = "mqtt";

pub(super) fn mqtt_devices(catalog: &MqttCatalog) -> Result<Relation> {
    let mut table = SystemTable::new(&[
        ("name", Kind::Text),
        ("db_name", Kind::Text),
        ("stable_name", Kind::Text),
        ("tags", Kind::Text),
        ("create_time", Kind::Time),
        ("is_gateway", Kind::Bool),
        ("gateway", Kind::Text),
    ]);
    for device in catalog.devices() {
        table.push([
            device.name.as_str().into(),
            device.database.as_str().into(),
            device.stable.as_str().into(),
            json_object(&device.tags),
            Cell::TimeMs(device.created_ms),
            Cell::Bool(device.is_gateway),
            device.gateway.as_deref().into(),
        ]);
    }
    table.relation(MQTT)
}

pub(super) fn mqtt_mappings(catalog: &MqttCatalog) -> Result<Relation> {
    let mut table = SystemTable::new(&[
        ("name", Kind::Text),
        ("filter", Kind::Text),
        ("db_name", Kind::Text),
        ("stable_name", Kind::Text),
        ("table_name", Kind::Text),
        ("tags", Kind::Text),
        ("columns", Kind::Text),
        ("format", Kind::Text),
        ("create_time", Kind::Time),
        ("all_keys", Kind::Bool),
        ("options", Kind::Text),
    ]);
    for mapping in catalog.mappings() {
        let format = match mapping.format {
            MqttFormat::Json => "JSON",
            MqttFormat::Text => "TEXT",
            MqttFormat::Csv => "CSV",
        };
        table.push([
            mapping.name.as_str().into(),
            mapping.filter.as_str().into(),
            mapping.database.as_str().into(),
            mapping.stable.as_str().into(),
            mapping.table.as_str().into(),
            json_object(&mapping.tags),
            json_object(&mapping.columns),
            format.into(),
            Cell::TimeMs(mapping.created_ms),
            Cell::Bool(mapping.takes_all_keys),
            json_object(&mapping.options),
        ]);
    }
    table.relation(MQTT)
}

pub(super) fn mqtt_grants(catalog: &MqttCatalog) -> Result<Relation> {
    let mut table = SystemTable::new(&[
        ("name", Kind::Text),
        ("type", Kind::Text),
        ("privilege", Kind::Text),
        ("filter", Kind::Text),
    ]);
    for (grantee, grant) in catalog.grants() {
        let (name, kind) = match grantee {
            MqttGrantee::Device(name) => (name, "DEVICE"),
            MqttGrantee::User(name) => (name, "USER"),
        };
        let privilege = match grant.access {
            MqttAccess::Publish => "PUBLISH",
            MqttAccess::Subscribe => "SUBSCRIBE",
        };
        table.push([name.into(), kind.into(), privilege.into(), grant.filter.as_str().into()]);
    }
    table.relation(MQTT)
}

fn json_object(pairs: &[(String, String)]) -> Cell {
    Value::from_iter(pairs.iter().cloned()).to_string().into()
}
