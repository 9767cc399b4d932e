//! How a device or a mapping names its tables.

use engine::service::WantedSeries;
use ingest::identity::tag_text;
use ingest::{Role, stored_column};
use model::tag_digest::{is_absent, is_server_tag};

use crate::bound::Bound;

/// A writer that creates the child tables which it needs.
#[derive(Clone, Copy, Debug)]
pub enum Naming<'a> {
    /// A table has the name of its device.
    Device,
    /// A template names the tables.
    Mapping {
        /// For each placeholder of the template, the tags that hold its value.
        name_tags: &'a [Vec<String>],
        /// Whether a changed value replaces a tag.
        updates_tags: bool,
    },
}

impl Naming<'_> {
    /// The series of the rows. A name that the user has spelled out is held only by a tag with the same text.
    #[must_use]
    pub fn wanted(self, bound: &Bound) -> WantedSeries<'_> {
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
        WantedSeries { tags, tags_hold_name }
    }
}
