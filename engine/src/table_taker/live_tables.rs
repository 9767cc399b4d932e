//! Tells the tables of devices and mappings from those that SQL or an import has made.
//!
//! A table does not store who created it. So it counts as a writer's own if that writer would give it its name.

use ingest::identity::is_named_after_tags;
use ingest::{Role, matching_column};
use mnode::Metadata;
use model::tag_digest::{is_absent, is_server_tag, tag_text};
use model::tag_index::{DEVICE_TAG, as_name};
use model::template::{self, Piece};
use model::{StableInfo, TableInfo, Value};
use query::stream::is_stream_child;

use crate::series_search::tags_of;

/// The templates of a mapping's table and of its tags.
pub type Templates<'a> = (&'a str, &'a [(String, String)]);

/// The templates of the MQTT mappings, the sources and the Kafka mappings that write to a super table.
#[must_use]
pub fn mapping_templates<'a>(
    metadata: &'a Metadata,
    database: &str,
    stable: &str,
) -> [Vec<Templates<'a>>; 3] {
    let is_here = |its_database: &str, its_stable: &str| its_database == database && its_stable == stable;
    let listeners = metadata.mqtt().mappings().filter(|it| is_here(&it.database, &it.stable));
    let sources = metadata.integrations().filter_map(|it| it.inbound.as_ref());
    let sources =
        sources.filter_map(|it| it.mapping.as_ref().filter(|its| is_here(&it.database, &its.stable)));
    let producers = metadata.kafka().mappings();
    let producers =
        producers.filter_map(|it| it.mapping.as_ref().filter(|its| is_here(&it.database, &its.stable)));
    [
        listeners.map(|it| (it.table.as_str(), it.tags.as_slice())).collect(),
        sources.map(|it| (it.table.as_str(), it.tags.as_slice())).collect(),
        producers.map(|it| (it.table.as_str(), it.tags.as_slice())).collect(),
    ]
}

/// For each of `tables`, whether it belongs to a stream, a device or a mapping.
pub(super) fn are_live<'a>(
    metadata: &Metadata,
    database: &str,
    stable: &StableInfo,
    tables: impl Iterator<Item = &'a TableInfo>,
) -> Vec<bool> {
    let mappings = mapping_templates(metadata, database, &stable.name);
    let is_live = |table: &TableInfo| {
        is_stream_child(&stable.name, &table.name)
            || tag_of(stable, table, DEVICE_TAG).is_some()
            || metadata.mqtt().device(&table.name).is_some_and(|device| device.database == database)
            || mappings.iter().flatten().any(|templates| gives_name(*templates, stable, table))
    };
    tables.map(is_live).collect()
}

/// The value of a tag, unless it is absent.
pub(super) fn tag_of<'a>(stable: &StableInfo, table: &'a TableInfo, tag: &str) -> Option<&'a Value> {
    tags_of(table).get(stable.schema.tag(tag)?.0).filter(|value| !is_absent(value))
}

/// Whether a mapping would give `table` its name. A placeholder that no tag of the table holds can have any value.
fn gives_name((name, tags): Templates<'_>, stable: &StableInfo, table: &TableInfo) -> bool {
    // The templates were validated at creation.
    let pieces = |text: &str| template::parse(text).unwrap_or_default();
    let text = |piece: &Piece| match piece {
        Piece::Literal(text) => Some(as_name(text)),
        _ => tags.iter().filter(|(_, value)| pieces(value) == std::slice::from_ref(piece)).find_map(
            |(tag, _)| {
                let tag = matching_column(&stable.schema, Role::Tag, tag)?;
                Some(as_name(&tag_text(tag_of(stable, table, &tag.name)?)))
            },
        ),
    };
    let (parts, stored) = (Vec::from_iter(pieces(name).iter().map(text)), as_name(&table.name));
    match parts.iter().cloned().collect::<Option<String>>() {
        // A name that other values have taken gets `~` and a hash.
        Some(own) => stored.strip_prefix(&own).is_some_and(|rest| rest.is_empty() || rest.starts_with('~')),
        None => {
            parts.iter().flatten().all(|part| stored.contains(part.as_str()))
                && !is_named_after_tags(&stable.name, (&table.name, &imported_tags(stable, table)))
        }
    }
}

/// The tags that an import may have put into the name.
fn imported_tags(stable: &StableInfo, table: &TableInfo) -> Vec<Value> {
    let tags = stable.schema.tags.iter().zip(tags_of(table));
    tags.filter(|(tag, _)| !is_server_tag(&tag.name)).map(|(_, value)| value.clone()).collect()
}
