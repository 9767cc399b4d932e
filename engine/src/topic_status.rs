//! The state of topics and consumer groups, collected from their vgroups.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use futures::future::BoxFuture;
use mnode::{SubscriptionRow, TopicInfo, TopicKind};
use model::{DataType, TopicId};
use query::topic::Failures;
use routing::{GroupPosition, GroupProgress};

use crate::engine::Engine;

/// The table that a topic reads, over all vgroups.
#[derive(Debug, Default)]
pub(crate) struct SourceStatus {
    pub vgroups_with_table: usize,
    vgroups_offline: usize,
    pub dropped_columns: BTreeSet<String>,
    /// The columns of a query topic, if a type has changed since it was defined.
    pub retyped_columns: Option<Vec<(String, DataType)>>,
    failures: Failures,
}

impl SourceStatus {
    /// False while an offline vgroup might still have the table.
    pub(crate) const fn is_dropped(&self) -> bool {
        self.vgroups_with_table + self.vgroups_offline == 0
    }
}

/// How to fix a topic that has lost a column or tag, or whose expressions fail.
pub(crate) const fn remedy(topic: &TopicInfo) -> &'static str {
    match topic.kind {
        TopicKind::Query { .. } => "use RELOAD TOPIC to update its query",
        TopicKind::Stable(_) | TopicKind::Database => "create the topic again with another filter",
    }
}

/// A warning for a topic whose table has changed since it was defined, or whose expressions have failed. A row that has
/// failed may have values that the topic hides, so it is shown only with `shows_values`.
pub(crate) fn note(topic: &TopicInfo, source: &SourceStatus, shows_values: bool) -> Option<String> {
    if source.is_dropped() {
        return Some("its table was dropped, so it delivers nothing more".to_owned());
    }
    let mut parts = Vec::new();
    let columns = Vec::from_iter(source.dropped_columns.iter().map(String::as_str)).join(", ");
    if !columns.is_empty() {
        parts.push(format!(
            "dropped columns read as NULL, and so do dropped tags of new tables and after SET TAG: {columns}"
        ));
    }
    let Failures { in_columns, in_filter, example } = &source.failures;
    if *in_columns > 0 {
        parts.push(format!("expressions have failed and given NULL: failures={in_columns}"));
    }
    if *in_filter > 0 {
        parts.push(format!("rows were skipped because WHERE has failed: failures={in_filter}"));
    }
    if source.failures.count() > 0 {
        parts.push(match shows_values {
            true => format!("for example, {example}"),
            false => "the server's log has an example".to_owned(),
        });
    }
    (!parts.is_empty()).then(|| format!("{}; {}", parts.join("; "), remedy(topic)))
}

/// `[{"name":"ts","type":"TIMESTAMP","length":8},...]`
pub(crate) fn schema_json<'a>(columns: impl Iterator<Item = (&'a str, DataType)>) -> String {
    let mut text = String::from("[");
    for (at, (name, data_type)) in columns.enumerate() {
        let comma = if at == 0 { "" } else { "," };
        let name = serde_json::Value::from(name);
        let (data_type, length) = (data_type.described_name(), data_type.described_length());
        // Writing to a string cannot fail.
        let _ = write!(text, "{comma}{{\"name\":{name},\"type\":\"{data_type}\",\"length\":{length}}}");
    }
    text.push(']');
    text
}

impl Engine {
    /// The status of each topic's table. Topics that no longer exist are left out.
    pub(crate) fn source_statuses(
        &self,
        topics: Vec<TopicId>,
    ) -> BoxFuture<'_, BTreeMap<TopicId, SourceStatus>> {
        Box::pin(async move {
            let catalog = self.cache.catalog();
            let mut parts = Vec::new();
            for topic in topics {
                // Live vgroups only: a retired one keeps the tables that it had at the split.
                let database =
                    catalog.topic_by_id(topic).and_then(|topic| catalog.database_by_id(topic.database));
                parts.extend(
                    database
                        .iter()
                        .flat_map(|database| &database.info.vgroups)
                        .map(|&vgroup| (vgroup, topic)),
                );
            }
            let sources = self
                .router
                .scatter(parts.clone(), |vnode, topics| async move { vnode.topic_sources(&topics).await })
                .await;
            let mut statuses: BTreeMap<TopicId, SourceStatus> = BTreeMap::new();
            for ((_, topic), source) in parts.into_iter().zip(sources) {
                let status = statuses.entry(topic).or_default();
                match source {
                    Ok(source) => {
                        status.vgroups_with_table += usize::from(source.has_table);
                        status.dropped_columns.extend(source.dropped_columns);
                        status.retyped_columns = status.retyped_columns.take().or(source.retyped_columns);
                        status.failures.add(source.failures);
                    }
                    Err(_) => status.vgroups_offline += 1,
                }
            }
            statuses
        })
    }

    /// Pairs each row with the group's progress, or with `None` if its vgroup is offline.
    pub(crate) fn with_progress(
        &self,
        rows: Vec<SubscriptionRow>,
    ) -> BoxFuture<'_, Vec<(SubscriptionRow, Option<GroupProgress>)>> {
        Box::pin(async move {
            let groups = Vec::from_iter(rows.iter().map(|row| {
                (
                    row.vgroup,
                    GroupPosition { topic: row.topic_id, group: row.group.clone(), position: row.position() },
                )
            }));
            let progress = self
                .router
                .scatter(groups, |vnode, groups| async move { vnode.progress(groups).await })
                .await;
            rows.into_iter().zip(progress.into_iter().map(Result::ok)).collect()
        })
    }
}
