//! Compares the tags in a mapping's message with those of its table.

use std::sync::Arc;

use engine::service::TableTaker;
use ingest::RejectedValue;
use ingest::identity::{is_same_tag, tag_text, twins};
use model::tag_digest::is_absent;
use model::{Code, Error, Result, TableInfo, TableKind, quote_name, quote_text};
use vnode::{TableChange, TableDdl};

use super::RowWriter;
use crate::bound::Bound;

impl RowWriter {
    /// Fills the tags that are NULL in `table`, and with `updates_tags` replaces those that differ. Returns the entries
    /// for the rejected log.
    pub(super) async fn follow_tags(
        &self,
        bound: &Bound,
        table: &TableInfo,
        updates_tags: bool,
    ) -> Result<Vec<RejectedValue>> {
        let (mut changes, mut notes) = (Vec::new(), Vec::new());
        let TableKind::Child { tags: stored, .. } = &table.kind else { return Ok(notes) };
        let taker = TableTaker { engine: &self.engine, layout: &bound.database, stable: &bound.stable };
        for (position, value) in bound.child.tags.iter().filter(|(_, value)| !is_absent(value)) {
            let (Some(tag), Some(stored)) = (bound.stable.schema.tags.get(*position), stored.get(*position))
            else {
                return Err(Error::with(
                    Code::Conflict,
                    format_args!("a tag is being dropped: stable={}", bound.stable.name),
                ));
            };
            if is_same_tag(stored, value) || (is_absent(stored) && taker.withholds(table, &tag.name)) {
                continue;
            }
            if updates_tags || is_absent(stored) {
                changes.push((tag.name.clone(), value.clone()));
            } else {
                notes.push(changed_value(bound, &table.name, &tag.name, &tag_text(value)));
            }
        }
        if changes.is_empty() {
            return Ok(notes);
        }
        let (session, database) = (self.engine.executor_session(), &bound.database);
        let ddl = TableDdl::Alter { name: table.name.clone(), change: TableChange::SetTags(changes.clone()) };
        match self.engine.define_table(&session, Arc::clone(database), &table.name, ddl).await {
            Ok(()) => {
                // The rows do not depend on the report.
                if let Ok(Some((_, other))) = self.engine.first_twins(database.id, &[&table.name]).await {
                    notes.push(RejectedValue::new("", &[], twins(&database.name, &table.name, &other.name)));
                }
            }
            Err(error) if error.may_retry() => return Err(error),
            Err(error) => notes.extend(
                changes
                    .iter()
                    .map(|(tag, value)| RejectedValue::new(tag, tag_text(value).as_bytes(), error.clone())),
            ),
        }
        Ok(notes)
    }
}

fn changed_value(bound: &Bound, table: &str, tag: &str, text: &str) -> RejectedValue {
    let [database, table, name] = [bound.database.name.as_str(), table, tag].map(quote_name);
    let reason = Error::text(Code::MqttPayload, format!("the row is stored, but its table keeps another tag value: key={tag}"))
        .hint(format!(
            "run ALTER TABLE {database}.{table} SET TAG {name} = {}, or give the mapping the option 'updateTags' = 'true'",
            quote_text(text)
        ));
    RejectedValue::new(tag, text.as_bytes(), reason)
}
