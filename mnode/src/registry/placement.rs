//! Chooses the executors of an integration.

use std::fmt;

use model::integration::{Integration, IntegrationId, SinkType};
use model::mqtt::Filter;

use super::Registry;
use crate::state::Metadata;

/// Why an enabled integration has no executor.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Unassigned<'a> {
    OwnerDisabled { owner: &'a str },
    NoPrivilege { owner: &'a str, topic: &'a str },
    NoMqttGrant { owner: &'a str, filter: &'a Filter },
    NoWrite { owner: &'a str, database: &'a str },
    NoExecutor(SinkType),
    Settling,
    Stopping { service_id: &'a str },
}

impl fmt::Display for Unassigned<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::OwnerDisabled { owner } => write!(f, "its owner {owner} is disabled"),
            Self::NoPrivilege { owner, topic } => {
                write!(f, "its owner {owner} lacks SUBSCRIBE on topic {topic}")
            }
            Self::NoMqttGrant { owner, filter } => {
                write!(f, "its owner {owner} lacks MQTT SUBSCRIBE on {filter}")
            }
            Self::NoWrite { owner, database } => {
                write!(f, "its owner {owner} lacks WRITE on database {database}")
            }
            Self::NoExecutor(sink) => write!(f, "no executor for type {sink}"),
            Self::Settling => f.write_str("the new mnode leader is waiting for the executors to report"),
            Self::Stopping { service_id } => write!(f, "waiting for executor {service_id} to stop it"),
        }
    }
}

impl Registry {
    /// The service ids of the executors that are to run an enabled integration now. Only a spread one has several.
    pub(super) fn place<'a>(
        &'a self,
        metadata: &Metadata,
        integration: &'a Integration,
        now_ms: u64,
    ) -> Result<Vec<&'a str>, Unassigned<'a>> {
        check_owner(metadata, integration)?;
        let Integration { id, sink, is_spread, .. } = *integration;
        let mut holders = self.executors.iter().filter(|(_, executor)| executor.holds(id));
        let is_settling = now_ms < self.settled_ms;
        if is_settling || is_spread {
            // The executors of a spread integration need not wait for each other: its consumer group moves the vgroups.
            let owners = (self.executors.iter())
                .filter(|(_, executor)| executor.accepts(sink) && (!is_settling || executor.holds(id)))
                .map(|(service_id, _)| service_id.as_str());
            let owners = Vec::from_iter(owners.take(if is_spread { usize::MAX } else { 1 }));
            let reason = if is_settling { Unassigned::Settling } else { Unassigned::NoExecutor(sink) };
            return if owners.is_empty() { Err(reason) } else { Ok(owners) };
        }
        let chosen = self.choose(id, sink).ok_or(Unassigned::NoExecutor(sink))?;
        if self.executors.get(chosen).is_some_and(|executor| executor.holds(id)) {
            return Ok(vec![chosen]);
        }
        holders.next().map_or(Ok(vec![chosen]), |(service_id, _)| Err(Unassigned::Stopping { service_id }))
    }

    /// Picks among the executors that accept `sink`, in the order of their service ids, by the hash of `id`.
    pub(super) fn choose(&self, id: IntegrationId, sink: SinkType) -> Option<&str> {
        let mut eligible = self.executors.iter().filter(|(_, executor)| executor.accepts(sink));
        let index = fnv1a(&id.0).checked_rem(eligible.clone().count() as u64)?;
        eligible.nth(usize::try_from(index).ok()?).map(|(service_id, _)| service_id.as_str())
    }
}

/// Executors read as root, so the owner's privileges are enforced here.
fn check_owner<'a>(metadata: &Metadata, integration: &'a Integration) -> Result<(), Unassigned<'a>> {
    let owner = integration.owner.as_str();
    if !metadata.user(owner).is_some_and(|user| user.enable) {
        return Err(Unassigned::OwnerDisabled { owner });
    }
    if let Some(inbound) = &integration.inbound {
        let (database, privileges) = (inbound.database.as_str(), metadata.privileges(owner));
        let may_write = privileges.database(database).is_ok_and(|found| privileges.access(found).write);
        return if may_write { Ok(()) } else { Err(Unassigned::NoWrite { owner, database }) };
    }
    if !integration.filters.is_empty() {
        let refused = integration.filters.iter().find(|filter| !metadata.may_subscribe_mqtt(owner, filter));
        return refused.map_or(Ok(()), |filter| Err(Unassigned::NoMqttGrant { owner, filter }));
    }
    if metadata.catalog().is_alert_sink(integration) {
        return Ok(());
    }
    let privileges = metadata.privileges(owner);
    let may_read =
        |name: &str| metadata.catalog().topic(name).is_ok_and(|topic| privileges.may_subscribe(topic));
    match integration.topics.iter().find(|topic| !may_read(topic)) {
        Some(topic) => Err(Unassigned::NoPrivilege { owner, topic }),
        None => Ok(()),
    }
}

/// 64-bit FNV-1a.
pub(super) fn fnv1a(bytes: &[u8]) -> u64 {
    bytes
        .iter()
        .fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3))
}
