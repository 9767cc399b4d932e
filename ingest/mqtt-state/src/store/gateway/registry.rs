//! Adds sub-devices to the catalog, and decides which devices a gateway may act for.
//!
//! A gateway chooses the names and types of its devices. So a name must not give it access to a table that belongs to
//! something else, and a type must not give it access to a super table that was not meant for gateways.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, LazyLock};

use mnode::{Database, Metadata, MqttChange, MqttDevice};
use model::limits::check_table_name;
use model::{Code, Error, Result, StableInfo, TableInfo, TableKind, Value};
use routing::MetadataChange;

use super::reports::Report;
use crate::store::state::Store;

/// Keeps one gateway from filling the catalog.
const SUB_DEVICES_MAX: usize = 10_000;
/// The most devices in one change of the catalog.
const CHANGE_DEVICES_MAX: usize = 1_000;
/// The tag with the name of the gateway. It is in the server scope, so that no device can read or change it.
const GATEWAY_TAG: &str = "ss_gateway";
/// The tag with the type of a device whose super table has another name.
const TYPE_TAG: &str = "ss_type";
/// What ThingsBoard's SDKs send if they are given no type.
const DEFAULT_TYPE: &str = "default";

/// Whether the gateway has added the device, is that device, or has a grant for it.
pub(super) fn may_serve(metadata: &Metadata, gateway: &MqttDevice, device: &MqttDevice) -> bool {
    device.gateway.as_ref() == Some(&gateway.name)
        || device.name == gateway.name
        || has_grant(metadata, gateway, &device.name)
}

fn has_grant(metadata: &Metadata, gateway: &MqttDevice, name: &str) -> bool {
    metadata
        .mqtt()
        .device_grants(&gateway.name)
        .is_some_and(|grants| grants.may_publish(&format!("$devices/{name}")))
}

/// Why a gateway may not act for `name`.
pub(super) fn foreign(gateway: &MqttDevice, name: &str) -> Error {
    Error::with(
        Code::MqttDenied,
        format_args!("the device or its table is not this gateway's: device={name}"),
    )
    .hint(format!(
        "use another name, or run GRANT MQTT PUBLISH '$devices/{name}' TO DEVICE '{}'",
        gateway.name
    ))
}

impl Store {
    pub(super) fn has_new_names(&self, reports: &[Report<'_>]) -> bool {
        let metadata = self.engine.metadata();
        reports.iter().any(|report| metadata.mqtt().device(report.name).is_none())
    }

    /// Adds the devices that the catalog lacks, each as its first report has it. Returns those that cannot be added.
    pub(super) async fn add_devices<'a>(
        &self,
        gateway: &MqttDevice,
        reports: &[Report<'a>],
    ) -> Result<BTreeMap<&'a str, Error>> {
        let (metadata, mut refused, mut seen) = (self.engine.metadata(), BTreeMap::new(), BTreeSet::new());
        let is_new =
            |report: &&Report<'a>| metadata.mqtt().device(report.name).is_none() && seen.insert(report.name);
        let new: Vec<Report<'a>> = reports.iter().filter(is_new).copied().collect();
        if new.is_empty() {
            return Ok(refused);
        }
        let database = metadata.catalog().database(&gateway.database)?;
        let placement = Placement { metadata: &metadata, database, gateway };
        let is_own = |device: &&Arc<MqttDevice>| device.gateway.as_ref() == Some(&gateway.name);
        // Counted only if a device can be added, because that reads the whole catalog.
        let (existing, mut count) = (LazyLock::new(|| metadata.mqtt().devices().filter(is_own).count()), 0);
        for chunk in new.chunks(CHANGE_DEVICES_MAX) {
            let names = chunk.iter().flat_map(|report| [report.name, report.kind.unwrap_or(report.name)]);
            let names = Vec::from_iter(names.map(|name| (database.info.id, name)));
            let (tables, mut devices) = (self.engine.lookup_tables(&names).await?, Vec::new());
            for (report, [own, of_type]) in chunk.iter().zip(tables.as_chunks::<2>().0) {
                let is_type_free = of_type.is_none() && report.kind.is_some_and(|kind| !seen.contains(kind));
                match placement.define(report, own.as_deref(), is_type_free) {
                    Ok(device) if *existing + count + devices.len() < SUB_DEVICES_MAX => devices.push(device),
                    Ok(_) => _ = refused.insert(report.name, too_many()),
                    Err(reason) => _ = refused.insert(report.name, reason),
                }
            }
            count += devices.len();
            if devices.is_empty() {
                continue;
            }
            let (session, change) = (self.engine.executor_session(), MqttChange::AddSubDevices { devices });
            match self.engine.change_metadata(&session, MetadataChange::Mqtt(change)).await {
                Err(full) if full.code() == Code::MqttLimit => {
                    refused.extend(chunk.iter().map(|report| (report.name, full.clone())));
                }
                added => added?,
            }
        }
        Ok(refused)
    }
}

fn too_many() -> Error {
    Error::with(Code::MqttLimit, format_args!("at most {SUB_DEVICES_MAX} sub-devices of one gateway"))
        .hint("drop unused ones with DROP MQTT DEVICE, or use another gateway")
}

/// Chooses the super tables of a gateway's new devices.
struct Placement<'a> {
    metadata: &'a Metadata,
    database: &'a Database,
    gateway: &'a MqttDevice,
}

impl<'a> Placement<'a> {
    /// `table` has the name of the device. `is_type_free` says that no table or new device has the name of its type.
    fn define(
        &self,
        report: &Report<'_>,
        table: Option<&TableInfo>,
        is_type_free: bool,
    ) -> Result<MqttDevice> {
        let (gateway, name) = (self.gateway, report.name);
        check_table_name(name)?;
        if name.contains(char::is_control) {
            return Err(Error::with(Code::MqttDefinition, "a device's name has a control character")
                .hint("send a name without NUL, tabs or line ends"));
        }
        if name == gateway.stable || self.database.stables.contains_key(name) {
            return Err(Error::with(
                Code::MqttDefinition,
                format_args!("{name} is the name of a super table"),
            )
            .hint("a device writes to a child table of its own name: choose another name"));
        }
        let kind = report.kind.filter(|kind| !kind.is_empty() && *kind != DEFAULT_TYPE);
        let stable = match table {
            Some(table) => self.stable_of(table).ok_or_else(|| foreign(gateway, name))?,
            None => kind.filter(|kind| is_type_free && self.takes_type(kind)).unwrap_or(&gateway.stable),
        };
        let mut tags = vec![(GATEWAY_TAG.to_owned(), gateway.name.clone())];
        let other_type = kind.filter(|kind| *kind != stable && check_table_name(kind).is_ok());
        tags.extend(other_type.map(|kind| (TYPE_TAG.to_owned(), kind.to_owned())));
        // No token has this hash.
        let mut token_hash = [0; 32];
        rand::fill(&mut token_hash);
        Ok(MqttDevice {
            name: name.to_owned(),
            token_hash,
            database: gateway.database.clone(),
            stable: stable.to_owned(),
            tags,
            created_ms: 0,
            is_gateway: false,
            gateway: Some(gateway.name.clone()),
        })
    }

    /// The super table of an existing table, if the gateway may write to that table.
    fn stable_of(&self, table: &TableInfo) -> Option<&'a str> {
        let TableKind::Child { stable, tags, .. } = &table.kind else { return None };
        let stable = self.database.stable_by_uid(*stable)?;
        let owner = stable.schema.tag(GATEWAY_TAG).and_then(|(position, _)| tags.get(position));
        let is_free = owner.is_none_or(|owner| {
            owner.is_null() || matches!(owner, Value::Text(name) if *name == self.gateway.name)
        });
        let is_allowed =
            (is_free && self.is_for_gateways(stable)) || has_grant(self.metadata, self.gateway, &table.name);
        is_allowed.then_some(stable.name.as_str())
    }

    fn takes_type(&self, kind: &str) -> bool {
        match self.database.stables.get(kind) {
            Some(stable) => self.is_for_gateways(stable),
            None => check_table_name(kind).is_ok() && self.metadata.mqtt().device(kind).is_none(),
        }
    }

    fn is_for_gateways(&self, stable: &StableInfo) -> bool {
        stable.name == self.gateway.stable || stable.schema.tag(GATEWAY_TAG).is_some()
    }
}
