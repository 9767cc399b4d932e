//! What names and wildcards refer to in a statement's sources.

use std::collections::{BTreeMap, BTreeSet};

use model::cold::ColdCollect as _;

use super::{Origin, Plan, Schema, conversion};
use crate::scalar::{Key, Kind, Type};
use crate::syntax::ast::Cast;

/// The keys of a statement's measurements and subqueries.
pub(super) struct Names<'a> {
    schema: &'a Schema,
    /// The subqueries' columns.
    columns: BTreeMap<&'a str, Exported>,
    /// The subqueries' dimensions.
    dimensions: BTreeSet<&'a str>,
    pub has_subqueries: bool,
}

#[derive(Clone, Copy)]
struct Exported {
    kind: Kind,
    listed: bool,
}

impl<'a> Names<'a> {
    pub fn new(schema: &'a Schema, subqueries: &[&'a Plan]) -> Self {
        let (mut columns, mut dimensions) = (BTreeMap::<&str, Exported>::new(), BTreeSet::<&str>::new());
        for &plan in subqueries {
            dimensions.extend(plan.dimensions.iter().map(String::as_str));
            for (name, origin) in &plan.exports {
                if let Origin::Column(index) = *origin
                    && let Some(column) = plan.columns.get(index)
                {
                    let merged = columns
                        .entry(name.as_str())
                        .or_insert(Exported { kind: Kind::Unknown, listed: false });
                    merged.kind = merged.kind.max(column.kind);
                    merged.listed |= column.listed;
                }
            }
        }
        Self { schema, columns, dimensions, has_subqueries: !subqueries.is_empty() }
    }

    /// What a name without a cast is. A field hides a tag of the same name.
    pub fn kind(&self, name: &str) -> Kind {
        let is_tag = self.schema.tags.contains(name) || self.dimensions.contains(name);
        let field = self.schema.fields.get(name).copied().map(Kind::Field);
        let column = self.columns.get(name).map(|column| column.kind);
        field.max(column).max(is_tag.then_some(Kind::Tag)).unwrap_or(Kind::Unknown)
    }

    pub fn key(&self, name: &str, cast: Option<Cast>) -> Key {
        let kind = match cast {
            None => self.kind(name),
            Some(Cast::Field) => match self.kind(name) {
                Kind::Tag => Kind::Unknown,
                kind => kind,
            },
            Some(Cast::Tag) => Kind::Tag,
            Some(Cast::Float) => Kind::Field(Type::Float),
            Some(Cast::Integer) => Kind::Field(Type::Integer),
            Some(Cast::Unsigned) => Kind::Field(Type::Unsigned),
            Some(Cast::String) => Kind::Field(Type::String),
            Some(Cast::Boolean) => Kind::Field(Type::Boolean),
        };
        Key { name: name.to_owned(), kind }
    }

    /// How to make a number of a measurement's string field.
    pub fn conversion(&self, name: &str) -> Option<String> {
        self.schema.fields.get(name).filter(|data_type| **data_type == Type::String)?;
        self.schema.stables.iter().find_map(|(database, stable)| conversion(database, stable, name))
    }

    /// What `GROUP BY *` stands for.
    pub fn tags(&self) -> BTreeSet<&'a str> {
        self.schema.tags.iter().map(String::as_str).chain(self.dimensions.iter().copied()).cold_collect()
    }

    /// What `*` stands for in the select list: the fields and `tags` by name, a field before a tag of its name. Nothing if there
    /// is no field.
    pub fn listed(&self, tags: &BTreeSet<&str>) -> Vec<Key> {
        let mut fields: BTreeMap<&str, Kind> = self
            .schema
            .fields
            .iter()
            .map(|(name, &data_type)| (name.as_str(), Kind::Field(data_type)))
            .cold_collect();
        for (&name, column) in self.columns.iter().filter(|(_, column)| column.listed) {
            let kind = fields.entry(name).or_insert(column.kind);
            *kind = column.kind.max(*kind);
        }
        let mut keys: Vec<Key> =
            fields.into_iter().map(|(name, kind)| Key { name: name.to_owned(), kind }).collect();
        if !keys.is_empty() {
            keys.extend(tags.iter().map(|&name| Key { name: name.to_owned(), kind: Kind::Tag }));
            keys.sort_by(|a, b| a.name.cmp(&b.name));
        }
        keys
    }
}

/// Numbers keys in the order of their first use.
#[derive(Default)]
pub(super) struct Keys {
    list: Vec<Key>,
    indexes: BTreeMap<Key, usize>,
}

impl Keys {
    pub fn index(&mut self, key: Key) -> usize {
        *self.indexes.entry(key).or_insert_with_key(|key| {
            self.list.push(key.clone());
            self.list.len() - 1
        })
    }

    pub fn into_list(self) -> Vec<Key> {
        self.list
    }
}
