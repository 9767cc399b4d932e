//! Changes of the MQTT catalog. The caller validates names and templates; the checks here depend on the state.

use std::collections::BTreeSet;
use std::sync::Arc;

use model::{Code, Error, Result};
use serde::{Deserialize, Serialize};

use super::{MqttDevice, MqttGrant, MqttGrantee, MqttMapping};
use crate::state::{Event, MnodeState, MqttOwner};

pub(super) const DEVICES_MAX: usize = 100_000;
pub(super) const MAPPINGS_MAX: usize = 1_000;
pub(super) const GRANTS_PER_GRANTEE_MAX: usize = 100;

/// A change of the MQTT catalog. Only super users may make one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the fields repeat the statement that the variant is named after")]
pub enum MqttChange {
    /// CREATE MQTT DEVICE
    CreateDevice { device: MqttDevice, if_not_exists: bool },
    /// ALTER MQTT DEVICE .. TOKEN. A sub-device becomes independent of its gateway.
    SetToken { name: String, token_hash: [u8; 32] },
    /// DROP MQTT DEVICE
    DropDevice { name: String, if_exists: bool },
    /// CREATE MQTT MAPPING
    CreateMapping { mapping: MqttMapping, if_not_exists: bool },
    /// DROP MQTT MAPPING
    DropMapping { name: String, if_exists: bool },
    /// GRANT MQTT
    Grant { grantee: MqttGrantee, grant: MqttGrant },
    /// REVOKE MQTT
    Revoke { grantee: MqttGrantee, grant: MqttGrant },
    /// ALTER MQTT DEVICE .. GATEWAY
    SetGateway { name: String, is_gateway: bool },
    /// Adds those of a gateway's sub-devices whose names are free.
    AddSubDevices { devices: Vec<MqttDevice> },
}

impl MnodeState {
    pub(in crate::state) fn check_mqtt(&self, by: &str, change: &MqttChange) -> Result<()> {
        self.require_super(by)?;
        match change {
            MqttChange::CreateDevice { device, if_not_exists } => {
                if self.mqtt.device(&device.name).is_some() {
                    return if *if_not_exists { Ok(()) } else { Err(exists("device", &device.name)) };
                }
                self.catalog.database(&device.database)?;
                self.check_token_unused(&device.name, &device.token_hash)?;
                check_limit(self.mqtt.devices.len(), DEVICES_MAX, "devices")
            }
            MqttChange::SetToken { name, token_hash } => {
                self.require_mqtt_device(name)?;
                self.check_token_unused(name, token_hash)
            }
            MqttChange::SetGateway { name, is_gateway } => match self.mqtt.device(name) {
                Some(device) if *is_gateway && device.gateway.is_some() => Err(Error::with(
                    Code::MqttDefinition,
                    format_args!("{name} is a sub-device of a gateway"),
                )
                .hint("give it a token of its own first, with ALTER MQTT DEVICE .. TOKEN")),
                _ => self.require_mqtt_device(name),
            },
            MqttChange::AddSubDevices { devices } => self.check_sub_devices(devices),
            MqttChange::CreateMapping { mapping, if_not_exists } => {
                if self.mqtt.mappings.contains_key(&mapping.name) {
                    return if *if_not_exists { Ok(()) } else { Err(exists("mapping", &mapping.name)) };
                }
                self.catalog.database(&mapping.database)?;
                check_limit(self.mqtt.mappings.len(), MAPPINGS_MAX, "mappings")
            }
            MqttChange::DropDevice { if_exists: true, .. }
            | MqttChange::DropMapping { if_exists: true, .. } => Ok(()),
            MqttChange::DropDevice { name, .. } => self.require_mqtt_device(name),
            MqttChange::DropMapping { name, .. } => match self.mqtt.mappings.contains_key(name) {
                true => Ok(()),
                false => Err(Error::with(Code::MqttNotExist, format_args!("mapping={name}"))),
            },
            MqttChange::Grant { grantee, grant } => {
                self.require_mqtt_grantee(grantee)?;
                let held = self.mqtt.grants_of(grantee).filter(|held| !held.0.contains(grant));
                check_limit(
                    held.map_or(0, |held| held.0.len()),
                    GRANTS_PER_GRANTEE_MAX,
                    "grants of one device or user",
                )
            }
            MqttChange::Revoke { grantee, grant } => {
                self.require_mqtt_grantee(grantee)?;
                // Succeeding would suggest that a part of a wider grant was taken away.
                match self.mqtt.grants_of(grantee).is_some_and(|held| held.0.contains(grant)) {
                    true => Ok(()),
                    false => Err(Error::text(Code::MqttNotExist, "MQTT grant does not exist")
                        .hint("write the filter exactly as SHOW MQTT GRANTS lists it")),
                }
            }
        }
    }

    fn check_sub_devices(&self, devices: &[MqttDevice]) -> Result<()> {
        let (count, mut names) = (self.mqtt.devices.len(), BTreeSet::new());
        for device in devices.iter().filter(|device| self.mqtt.device(&device.name).is_none()) {
            let gateway = device.gateway.as_deref().unwrap_or_default();
            if !self.mqtt.device(gateway).is_some_and(|gateway| gateway.is_gateway) {
                return Err(Error::with(Code::MqttDenied, format_args!("{gateway} is not a gateway"))
                    .hint("run ALTER MQTT DEVICE .. GATEWAY"));
            }
            self.catalog.database(&device.database)?;
            self.check_token_unused(&device.name, &device.token_hash)?;
            names.insert(&device.name);
            check_limit(count + names.len() - 1, DEVICES_MAX, "devices")?;
        }
        Ok(())
    }

    fn require_mqtt_device(&self, name: &str) -> Result<()> {
        let missing = || Error::with(Code::MqttNotExist, format_args!("device={name}"));
        self.mqtt.device(name).map(drop).ok_or_else(missing)
    }

    fn require_mqtt_grantee(&self, grantee: &MqttGrantee) -> Result<()> {
        match grantee {
            MqttGrantee::Device(name) => self.require_mqtt_device(name),
            MqttGrantee::User(name) => self.user(name).map(drop),
        }
    }

    fn check_token_unused(&self, device: &str, hash: &[u8; 32]) -> Result<()> {
        match self.mqtt.device_by_token(hash) {
            Some(other) if other.name != device => {
                Err(Error::with(Code::MqttExists, "another device has this token")
                    .hint("choose another token, or leave it out to have one generated"))
            }
            _ => Ok(()),
        }
    }

    pub(in crate::state) fn apply_mqtt(&mut self, change: &MqttChange, time_ns: i64) -> Vec<Event> {
        let is_unchanged = match change {
            MqttChange::CreateDevice { device, .. } => self.mqtt.device(&device.name).is_some(),
            MqttChange::DropDevice { name, .. } => self.mqtt.device(name).is_none(),
            MqttChange::CreateMapping { mapping, .. } => self.mqtt.mappings.contains_key(&mapping.name),
            MqttChange::DropMapping { name, .. } => !self.mqtt.mappings.contains_key(name),
            MqttChange::AddSubDevices { devices } => {
                devices.iter().all(|device| self.mqtt.device(&device.name).is_some())
            }
            MqttChange::SetToken { .. }
            | MqttChange::SetGateway { .. }
            | MqttChange::Grant { .. }
            | MqttChange::Revoke { .. } => false,
        };
        if is_unchanged {
            return vec![Event::Unchanged];
        }
        let (mqtt, created_ms) = (Arc::make_mut(&mut self.mqtt), time_ns.div_euclid(1_000_000));
        match change {
            MqttChange::CreateDevice { device, .. } => {
                mqtt.put_device(MqttDevice { created_ms, ..device.clone() })
            }
            MqttChange::SetToken { name, token_hash } => {
                if let Some(device) = mqtt.device(name) {
                    mqtt.put_device(MqttDevice {
                        token_hash: *token_hash,
                        gateway: None,
                        ..(**device).clone()
                    });
                }
            }
            MqttChange::SetGateway { name, is_gateway } => {
                if let Some(device) = mqtt.device(name) {
                    mqtt.put_device(MqttDevice { is_gateway: *is_gateway, ..(**device).clone() });
                }
            }
            MqttChange::AddSubDevices { devices } => {
                for device in devices {
                    if mqtt.device(&device.name).is_none() {
                        mqtt.put_device(MqttDevice { created_ms, ..device.clone() });
                    }
                }
            }
            MqttChange::DropDevice { name, .. } => self.drop_mqtt_devices(&BTreeSet::from([name.clone()])),
            MqttChange::CreateMapping { mapping, .. } => {
                mqtt.put_mapping(MqttMapping { created_ms, ..mapping.clone() })
            }
            MqttChange::DropMapping { name, .. } => drop(Arc::make_mut(&mut mqtt.mappings).remove(name)),
            MqttChange::Grant { grantee, grant } => mqtt.set_grant(grantee, grant, true),
            MqttChange::Revoke { grantee, grant } => mqtt.set_grant(grantee, grant, false),
        }
        vec![Event::Users]
    }

    /// Keeps a later user of that name from inheriting the grants.
    pub(in crate::state) fn drop_mqtt_grants_of_user(&mut self, user: &str) {
        if self.mqtt.user_grants(user).is_some() {
            Arc::make_mut(&mut self.mqtt).user_grants.remove(user);
        }
    }

    /// Drops the devices and mappings that write to a database, so that none writes to a later one of that name.
    pub(in crate::state) fn drop_mqtt_writers_of(&mut self, database: &str) {
        let devices = self.mqtt.devices().filter(|device| device.database == database);
        let names = BTreeSet::from_iter(devices.map(|device| device.name.clone()));
        if names.is_empty() && !self.mqtt.mappings().any(|mapping| mapping.database == database) {
            return;
        }
        self.drop_mqtt_devices(&names);
        let mqtt = Arc::make_mut(&mut self.mqtt);
        Arc::make_mut(&mut mqtt.mappings).retain(|_, mapping| mapping.database != database);
    }

    /// Drops devices with their sub-devices, grants and sessions.
    fn drop_mqtt_devices(&mut self, names: &BTreeSet<String>) {
        let is_named = |gateway: &String| names.contains(gateway);
        let sub_devices = self.mqtt.devices().filter(|device| device.gateway.as_ref().is_some_and(is_named));
        let sub_devices = Vec::from_iter(sub_devices.map(|device| device.name.clone()));
        for name in names.iter().chain(&sub_devices) {
            Arc::make_mut(&mut self.mqtt).remove_device(name);
            self.end_mqtt_sessions_of(MqttOwner::Device(name.as_str().into()));
        }
    }
}

fn exists(kind: &str, name: &str) -> Error {
    Error::with(Code::MqttExists, format_args!("{kind}={name}"))
}

fn check_limit(count: usize, max: usize, what: &str) -> Result<()> {
    if count < max { Ok(()) } else { Err(Error::with(Code::MqttLimit, format_args!("at most {max} {what}"))) }
}
