//! Finds the table that is related to an originator. A relation is a server attribute with that table's name.

use std::fmt;

use model::Result;
use model::fields::Fields;
use model::rules::{Device, Originator, SERVER_PREFIX, Scope};

use super::data::{failed, into_text};
use super::storage;
use crate::Context;

const CUSTOMER: &str = "customer";
const DIRECTIONS: [(&str, &str); 2] = [("FROM", "from_"), ("TO", "to_")];
/// The members of a query that narrow a search. The tag names the wanted table itself.
const SEARCH_KEYS: [&str; 4] = ["maxLevel", "fetchLastLevelOnly", "entityTypes", "deviceTypes"];

/// The attributes that may name the related table. A device cannot set them.
pub(crate) enum Relation {
    /// The first of these that has a value.
    OneOf(Vec<String>),
    /// The first attribute with this prefix.
    AnyType(&'static str),
}

impl Relation {
    pub(crate) fn customer() -> Self {
        Self::OneOf(vec![CUSTOMER.to_owned()])
    }

    /// Reads a `relationsQuery` or a `deviceRelationsQuery`.
    pub(crate) fn read(config: &mut Fields, key: &str) -> Result<Self> {
        config.object(key, |query| {
            let prefix = query.choice("direction", &DIRECTIONS)?.unwrap_or("from_");
            let mut types = Vec::from_iter(query.text("relationType")?.map(Some));
            query.objects("filters", |filter| {
                if filter.boolean("negate")? == Some(true) {
                    filter.warn("negate", "has no effect, because the tag names the related table");
                }
                filter.ignore(&SEARCH_KEYS);
                filter.text("relationType").map(|kind| types.push(kind))
            })?;
            query.ignore(&SEARCH_KEYS);
            // A filter without a type lets every type pass.
            let keys: Option<Vec<_>> =
                types.into_iter().map(|kind| Some(format!("{prefix}{}", kind?))).collect();
            Ok(keys.filter(|keys| !keys.is_empty()).map_or(Self::AnyType(prefix), Self::OneOf))
        })
    }

    /// What an import says about a node that follows this relation.
    pub(crate) fn caveat(&self) -> String {
        format!(
            "relations are not imported, so a message leaves by Failure unless its originator has the tag {self} \
             with the name of the related table"
        )
    }

    /// The related table, which is in the database of `originator`.
    pub(crate) async fn follow(&self, cx: &Context<'_>, originator: &Originator) -> Result<Box<Device>> {
        let own = storage::device(cx, originator).await?;
        let json = own.as_deref().and_then(|own| self.value_in(own)).ok_or_else(|| {
            failed(format_args!("the originator has no related table: tag={self}"))
                .hint("set that tag to the name of a table in the same database")
        })?;
        let (database, name) = (&originator.database, into_text(storage::stored_value(json)?));
        let related = storage::find_device(cx, database, &name).await?;
        related.ok_or_else(|| {
            failed(format_args!("the related table does not exist: database={database} table={name}"))
        })
    }

    /// The JSON text of the tag that names the related table.
    fn value_in<'a>(&self, table: &'a Device) -> Option<&'a str> {
        let tags = || table.attributes.iter().filter(|tag| tag.0 == Scope::Server);
        let tag = match self {
            Self::OneOf(keys) => keys.iter().find_map(|key| tags().find(|tag| tag.1 == *key)),
            Self::AnyType(prefix) => tags().filter(|tag| tag.1.starts_with(prefix)).min_by_key(|tag| &tag.1),
        };
        tag.map(|tag| tag.2.as_str())
    }
}

impl fmt::Display for Relation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::OneOf(keys) => write!(f, "{SERVER_PREFIX}{}", keys.join(&format!(" or {SERVER_PREFIX}"))),
            Self::AnyType(prefix) => write!(f, "{SERVER_PREFIX}{prefix}TYPE"),
        }
    }
}
