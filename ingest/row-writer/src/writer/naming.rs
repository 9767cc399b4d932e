//! How a device or a mapping names its tables.

use engine::service::WantedSeries;
use ingest::identity::tag_text;
use ingest::{Role, stored_column};
use mnode::Metadata;
use model::Value;
use model::source::Mapping;
use model::tag_digest::{is_absent, is_server_tag};
use model::template::{self, Piece};

use crate::bound::Bound;

/// A writer that creates the child tables which it needs.
#[derive(Clone, Copy, Debug)]
pub enum Naming<'a> {
    /// A table has the name of its device.
    Device,
    /// A template names the tables.
    Mapping {
        /// Its templates.
        definition: &'a Mapping,
        /// For each placeholder of the template, the tags that hold its value.
        name_tags: &'a [Vec<String>],
        /// Whether a changed value replaces a tag.
        updates_tags: bool,
    },
}

/// The templates of a mapping's table and of its tags.
type Templates<'a> = (&'a str, &'a [(String, String)]);

impl Naming<'_> {
    /// Whether another mapping of the same kind gives the same tags to tables with other names, as `berlin_${topic[1]}` and
    /// `paris_${topic[1]}` may. Only the names then tell their devices apart.
    #[must_use]
    pub fn has_rival(self, metadata: &Metadata, database: &str) -> bool {
        let Self::Mapping { definition, .. } = self else { return false };
        let is_here =
            |its_database: &str, stable: &str| its_database == database && stable == definition.stable;
        let listeners = metadata.mqtt().mappings().filter(|it| is_here(&it.database, &it.stable));
        let sources = metadata.integrations().filter_map(|it| it.inbound.as_ref());
        let sources =
            sources.filter_map(|it| it.mapping.as_ref().filter(|its| is_here(&it.database, &its.stable)));
        let producers = metadata.kafka().mappings();
        let producers =
            producers.filter_map(|it| it.mapping.as_ref().filter(|its| is_here(&it.database, &its.stable)));
        let kinds: [Vec<Templates<'_>>; 3] = [
            listeners.map(|it| (it.table.as_str(), it.tags.as_slice())).collect(),
            sources.map(templates).collect(),
            producers.map(templates).collect(),
        ];
        let own = templates(definition);
        kinds.iter().any(|all| all.contains(&own) && all.iter().any(|other| are_rivals(own, *other)))
    }

    /// The tags of the rows that hold the placeholders of their name. Empty unless they hold all of them.
    pub(super) fn name_tags(self, bound: &Bound) -> Vec<(usize, Value)> {
        let Self::Mapping { name_tags, .. } = self else { return Vec::new() };
        if !self.wanted(bound, false).tags_hold_name {
            return Vec::new();
        }
        let schema = &bound.stable.schema;
        let ids = Vec::from_iter(
            name_tags.iter().flatten().filter_map(|name| Some(stored_column(schema, Role::Tag, name)?.id)),
        );
        let holds = |(position, _): &&(usize, Value)| {
            schema.tags.get(*position).is_some_and(|tag| ids.contains(&tag.id))
        };
        bound.child.tags.iter().filter(holds).cloned().collect()
    }

    /// The series of the rows. A name that the user has spelled out is held only by a tag with the same text.
    #[must_use]
    pub fn wanted(self, bound: &Bound, has_rival: bool) -> WantedSeries<'_> {
        let (schema, tags) = (&bound.stable.schema, bound.child.tags.as_slice());
        let given = tags.iter().filter_map(|(position, value)| Some((schema.tags.get(*position)?, value)));
        let mut given = given.filter(|(tag, value)| !is_absent(value) && !is_server_tag(&tag.name));
        let tags_hold_name = match self {
            Self::Mapping { name_tags: placeholders @ [_, ..], .. } => {
                let is_given = |name: &String| {
                    stored_column(schema, Role::Tag, name)
                        .is_some_and(|held| given.clone().any(|(tag, _)| tag.id == held.id))
                };
                placeholders.iter().all(|names| names.iter().any(is_given))
            }
            _ => given.any(|(_, value)| tag_text(value) == bound.child.name),
        };
        WantedSeries { tags, tags_hold_name: tags_hold_name && !has_rival }
    }
}

fn templates(mapping: &Mapping) -> Templates<'_> {
    (&mapping.table, &mapping.tags)
}

fn are_rivals((table, tags): Templates<'_>, (other_table, other_tags): Templates<'_>) -> bool {
    let may_equal = |(name, value): &(String, String)| {
        let varies = |text: &str| literals(text).contains(&None);
        other_tags.iter().any(|(other, its)| other == name && (its == value || varies(its) || varies(value)))
    };
    let (name, other_name) = (literals(table), literals(other_table));
    name != other_name
        && name.contains(&None)
        && other_name.contains(&None)
        && tags.len() == other_tags.len()
        && tags.iter().all(may_equal)
}

/// The pieces of a template that was validated at creation, with `None` for each placeholder.
fn literals(text: &str) -> Vec<Option<String>> {
    let literal = |piece| if let Piece::Literal(text) = piece { Some(text) } else { None };
    template::parse(text).unwrap_or_default().into_iter().map(literal).collect()
}
