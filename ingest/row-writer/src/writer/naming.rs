//! How a device or a mapping names its tables.

use engine::service::{Templates, WantedSeries, mapping_templates};
use ingest::identity::tag_text;
use ingest::{Role, matching_column};
use mnode::Metadata;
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

impl Naming<'_> {
    /// Whether another mapping of the same kind gives the same tags to tables with other names, as `berlin_${topic[1]}` and
    /// `paris_${topic[1]}` may. Only the names then tell their devices apart.
    #[must_use]
    pub fn has_rival(self, metadata: &Metadata, database: &str) -> bool {
        let Self::Mapping { definition, .. } = self else { return false };
        let kinds = mapping_templates(metadata, database, &definition.stable);
        let own: Templates<'_> = (&definition.table, &definition.tags);
        kinds.iter().any(|all| all.contains(&own) && all.iter().any(|other| are_rivals(own, *other)))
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
                    matching_column(schema, Role::Tag, name)
                        .is_some_and(|held| given.clone().any(|(tag, _)| tag.id == held.id))
                };
                placeholders.iter().all(|names| names.iter().any(is_given))
            }
            _ => given.any(|(_, value)| tag_text(value) == bound.child.name),
        };
        WantedSeries { tags, tags_hold_name: tags_hold_name && !has_rival }
    }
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
