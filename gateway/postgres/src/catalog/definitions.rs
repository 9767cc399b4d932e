//! The columns of the relations in `pg_catalog` and `information_schema`, from `relations.txt`.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use model::cold::ColdCollect as _;

use super::types::{Oid, TYPES};

pub(super) const PG_CATALOG: &str = "pg_catalog";
pub(super) const INFORMATION_SCHEMA: &str = "information_schema";

/// A system table or view, or a function without arguments that returns rows.
#[derive(Debug)]
pub(super) struct Definition {
    pub oid: Oid,
    pub schema: &'static str,
    pub name: &'static str,
    /// As in `pg_class`, or `f` for a function.
    pub kind: &'static str,
    pub columns: Vec<(&'static str, Oid)>,
}

impl Definition {
    fn parse(line: &'static str) -> Option<Self> {
        let mut fields = line.split(' ');
        let column = |field: &'static str| {
            let (name, type_name) = field.split_once(':')?;
            Some((name, TYPES.values().find(|info| info.name == type_name)?.oid))
        };
        Some(Self {
            oid: fields.next()?.parse().ok()?,
            schema: fields.next()?,
            name: fields.next()?,
            kind: fields.next()?,
            columns: fields.map(column).collect::<Option<_>>()?,
        })
    }

    /// The one called `name`. `pg_catalog` needs no qualifier.
    pub fn find(schema: Option<&str>, name: &str) -> Option<&'static Self> {
        let name = if name == "pg_show_all_settings" { "pg_settings" } else { name };
        DEFINITIONS.get(name).filter(|definition| definition.schema == schema.unwrap_or(PG_CATALOG))
    }
}

/// By name. The two schemas have no name in common.
pub(super) static DEFINITIONS: LazyLock<BTreeMap<&'static str, Definition>> = LazyLock::new(|| {
    let definitions = include_str!("relations.txt").lines().filter_map(Definition::parse);
    definitions.map(|definition| (definition.name, definition)).cold_collect()
});
