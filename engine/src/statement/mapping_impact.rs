//! The note that names the mappings which still write a tag that a statement renames or drops.

use query::ast::{AlterTable, Statement};

use crate::engine::Engine;
use crate::session::{Session, StatementContext};

impl Engine {
    /// `None` if no Kafka or MQTT mapping writes the tag. Only super users may list mappings, so others get their number.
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
        if names.is_empty() {
            return None;
        }
        let is_super = metadata.privileges(&session.user).is_super();
        let named = if is_super { names.join(", ") } else { format!("{} not visible to you", names.len()) };
        Some(format!(
            "mappings still write the tag {tag}: {named}; they will add a new tag of that name for new child tables, \
             which existing topics do not read; have a super user drop these mappings and create them with the current tags"
        ))
    }
}
