//! The notes that name the mappings, sources and devices which still write a tag that a statement renames or drops.

use model::cold::ColdSort as _;
use query::ast::{AlterTable, Statement};

use crate::engine::Engine;
use crate::session::{Session, StatementContext};

/// A fleet can have many thousands of devices.
const NAMED_DEVICES_MAX: usize = 10;

impl Engine {
    /// One line for the Kafka and MQTT mappings that write the tag, one for the sources, and one for the MQTT devices.
    /// `None` if there are none. Only super users see the names of mappings, devices and other users' sources. Others
    /// get their number.
    pub(super) fn mapping_note(
        &self,
        session: &Session,
        cx: &StatementContext,
        statement: &Statement,
    ) -> Option<String> {
        let Statement::AlterTable { name: table, change, .. } = statement else { return None };
        let (AlterTable::RenameTag { name: tag, .. } | AlterTable::DropTag(tag)) = change else {
            return None;
        };
        let altered = (cx.database_of(table).ok()?, table.name.as_str());
        let writes_tag = |database: &str, stable: &str, tags: &[(String, String)]| {
            database == altered.0 && stable == altered.1 && tags.iter().any(|(name, _)| name == tag)
        };
        let metadata = self.cache.metadata();
        let mut names = Vec::new();
        for stored in metadata.kafka().mappings() {
            let Some(mapping) = &stored.mapping else { continue };
            if writes_tag(&stored.database, &mapping.stable, &mapping.tags) {
                names.push(format!("{} (Kafka)", stored.name));
            }
        }
        for mapping in metadata.mqtt().mappings() {
            if writes_tag(&mapping.database, &mapping.stable, &mapping.tags) {
                names.push(format!("{} (MQTT)", mapping.name));
            }
        }
        let user: &str = &session.user;
        let is_super = metadata.privileges(user).is_super();
        let (mut visible_sources, mut hidden_sources) = (Vec::new(), 0);
        for source in metadata.integrations() {
            let Some(inbound) = &source.inbound else { continue };
            let Some(mapping) = &inbound.mapping else { continue };
            if !writes_tag(&inbound.database, &mapping.stable, &mapping.tags) {
                continue;
            }
            if is_super || source.owner == user {
                visible_sources.push(source.name.clone());
            } else {
                hidden_sources += 1;
            }
        }
        let mappings = if is_super { list(names, 0) } else { list(Vec::new(), names.len()) };
        let mut devices = Vec::from_iter(
            metadata
                .mqtt()
                .devices()
                .filter(|device| writes_tag(&device.database, &device.stable, &device.tags))
                .map(|device| device.name.as_str()),
        );
        devices.cold_sort();
        let devices = if is_super { first_names(&devices) } else { list(Vec::new(), devices.len()) };
        let line = |kind: &str, named: Option<String>, remedy: &str| {
            named.map(|named| format!(
                "{kind} still write the tag {tag}: {named}; they will add a new tag of that name for new child tables, \
                 which existing topics do not read; {remedy}"
            ))
        };
        let lines = [
            line(
                "mappings",
                mappings,
                "have a super user drop these mappings and create them with the current tags",
            ),
            line(
                "sources",
                list(visible_sources, hidden_sources),
                "give them the current tags with ALTER SOURCE name INTO ..",
            ),
            line(
                "MQTT devices",
                devices,
                "have a super user drop these devices and create them with their tokens and the current tags",
            ),
        ];
        let lines = Vec::from_iter(lines.into_iter().flatten());
        (!lines.is_empty()).then(|| lines.join("\n"))
    }
}

/// The first names and the number of the others. `None` if there are none.
fn first_names(names: &[&str]) -> Option<String> {
    let mut shown = Vec::from_iter(names.iter().take(NAMED_DEVICES_MAX).map(|name| (*name).to_owned()));
    if names.len() > NAMED_DEVICES_MAX {
        shown.push(format!("{} more in SHOW MQTT DEVICES", names.len() - NAMED_DEVICES_MAX));
    }
    list(shown, 0)
}

/// The visible names and the number of hidden ones. `None` if there are neither.
fn list(mut names: Vec<String>, hidden: usize) -> Option<String> {
    if hidden > 0 {
        names.push(format!("{hidden} not visible to you"));
    }
    (!names.is_empty()).then(|| names.join(", "))
}
