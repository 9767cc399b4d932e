//! What one catalog query may know: the session, and the objects that its user may see, each with an OID.
//!
//! An OID is a hash of the object's name, so all nodes agree on it without storing it. Hashes that collide are moved
//! on in name order, which keeps the OIDs of a snapshot unique.

use std::collections::{BTreeMap, BTreeSet};

use engine::{RelationDescription, SchemaDescription, TableType};
use model::Precision;

use super::datum::Datum;
use super::definitions::{DEFINITIONS, INFORMATION_SCHEMA, PG_CATALOG};
use super::names::{parse_ident, quote_ident};
use super::types::Oid;
use crate::values::{Type, modifier};

/// Which parts of a snapshot a query reads, as bits.
pub(super) type Reads = u8;
pub(super) const RELATIONS: Reads = 1;
pub(super) const COLUMNS: Reads = RELATIONS | 2;
pub(super) const SIZES: Reads = RELATIONS | 4;
/// A system table that gives the schema of each table, index or constraint.
pub(super) const LISTING: Reads = 8;

/// The schema name that stands for the connection's database.
pub(super) const PUBLIC: &str = "public";
/// What `current_database()` says if there is none.
pub(super) const NO_DATABASE: &str = "postgres";

pub(super) const ROOT_OID: Oid = 10;
pub(super) const PG_CATALOG_OID: Oid = 11;
pub(super) const SYSTEM_SCHEMAS: [(Oid, &str); 2] =
    [(PG_CATALOG_OID, PG_CATALOG), (13_207, INFORMATION_SCHEMA)];
/// Clients take lower OIDs for those of system objects.
const FIRST_USER_OID: Oid = 16_384;
/// Each name gets this many OIDs in a row: for a table, its index and its constraint, or for a schema, its database
/// and `public`.
const OIDS_PER_NAME: Oid = 4;
/// Keeps OIDs below 2^31, since some clients read them as signed integers.
const NAMES_MAX: Oid = 1 << 28;

#[derive(Debug, Default)]
pub(super) struct Snapshot {
    pub user: String,
    /// The current database, which `search_path` chooses.
    pub database: Option<String>,
    /// The database that the client has connected to.
    pub login_database: Option<String>,
    pub backend_pid: i32,
    pub settings: Vec<(String, String)>,
    pub roles: Vec<Role>,
    /// The visible databases.
    pub schemas: Vec<Schema>,
    pub relations: Vec<Relation>,
    /// Positions in `relations`.
    by_oid: BTreeMap<Oid, usize>,
    by_name: BTreeMap<String, Vec<usize>>,
    taken: BTreeSet<Oid>,
    /// See [`Self::place_public`].
    is_public_separate: bool,
}

#[derive(Debug)]
pub(super) struct Role {
    pub oid: Oid,
    pub name: String,
    /// `None` for a user who is only known as an owner.
    pub options: Option<RoleOptions>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct RoleOptions {
    pub is_super: bool,
    pub can_create_databases: bool,
    pub can_log_in: bool,
}

#[derive(Debug)]
pub(super) struct Schema {
    pub oid: Oid,
    pub name: String,
    pub owner: Oid,
    pub can_read: bool,
    pub can_write: bool,
    pub bytes: Option<u64>,
    /// The digits after the point that its timestamps have on this port.
    pub time_digits: u32,
}

impl Schema {
    /// Its OID in `pg_database`.
    pub const fn database_oid(&self) -> Oid {
        self.oid + 1
    }

    /// The OID of `public` in connections to it.
    pub const fn public_oid(&self) -> Oid {
        self.oid + 2
    }
}

/// A table, view or index.
#[derive(Clone, Debug, Default)]
pub(super) struct Relation {
    pub oid: Oid,
    pub schema_oid: Oid,
    pub schema: String,
    pub name: String,
    /// `r`, `v` or `i`.
    pub kind: &'static str,
    pub owner: Oid,
    pub is_child: bool,
    pub is_stable: bool,
    pub comment: Option<String>,
    pub definition: Option<String>,
    pub bytes: Option<u64>,
    pub columns: Vec<Attribute>,
    /// The positions of the primary key's columns in the table, counted from 1. An index has those of its table.
    pub key: Vec<usize>,
}

impl Relation {
    pub const fn is_system(&self) -> bool {
        self.oid < FIRST_USER_OID
    }

    /// For an index, the OID of its table.
    pub const fn table_oid(&self) -> Oid {
        self.oid - 1
    }

    /// For an index, the OID of its constraint.
    pub const fn constraint_oid(&self) -> Oid {
        self.oid + 1
    }

    /// The quoted names of the columns, with commas between them.
    pub fn column_list(&self) -> String {
        Vec::from_iter(self.columns.iter().map(|column| quote_ident(&column.name))).join(", ")
    }

    /// The name with its schema.
    pub fn qualified_name(&self) -> String {
        format!("{}.{}", quote_ident(&self.schema), quote_ident(&self.name))
    }
}

#[derive(Clone, Debug)]
pub(super) struct Attribute {
    pub name: String,
    pub ty: Oid,
    pub modifier: i32,
    pub is_nullable: bool,
}

impl Snapshot {
    /// Adds a user, unless it is known, and returns its OID.
    pub fn add_role(&mut self, name: &str, options: Option<RoleOptions>) -> Oid {
        if let Some(role) = self.roles.iter().find(|role| role.name == name) {
            return role.oid;
        }
        let oid = if name == "root" { ROOT_OID } else { self.allocate(["role", "", name]) };
        self.roles.push(Role { oid, name: name.to_owned(), options });
        oid
    }

    /// Adds the databases with their tables. Child tables come last, so that naming one changes no other OID.
    pub fn add_schemas(&mut self, schemas: &[SchemaDescription]) {
        for schema in schemas {
            let name = schema.database.name.clone();
            let (oid, owner) = (self.allocate(["schema", "", &name]), self.add_role(&schema.owner, None));
            let (can_read, can_write) = (schema.access.read, schema.access.write);
            let time_digits = if schema.database.options.precision == Precision::Ms { 3 } else { 6 };
            self.schemas.push(Schema {
                oid,
                name,
                owner,
                can_read,
                can_write,
                bytes: schema.bytes,
                time_digits,
            });
        }
        for children in [false, true] {
            for schema in schemas {
                for relation in &schema.relations {
                    if children == (relation.table_type == TableType::Child) {
                        self.add_table(&schema.database.name, schema.database.options.precision, relation);
                    }
                }
            }
        }
    }

    pub fn add_system_relations(&mut self) {
        for definition in DEFINITIONS.values().filter(|definition| definition.kind != "f") {
            let is_nullable = definition.kind == "v";
            let column = |&(name, ty): &(&str, Oid)| Attribute {
                name: name.to_owned(),
                ty,
                modifier: -1,
                is_nullable,
            };
            self.push(Relation {
                oid: definition.oid,
                schema_oid: self.schema_oid(definition.schema).unwrap_or_default(),
                schema: definition.schema.to_owned(),
                name: definition.name.to_owned(),
                kind: definition.kind,
                owner: ROOT_OID,
                columns: definition.columns.iter().map(column).collect(),
                ..Relation::default()
            });
        }
    }

    /// Adds a table with the index of its primary key, or a view.
    fn add_table(&mut self, schema: &str, precision: Precision, description: &RelationDescription) {
        let Some((schema_oid, owner)) = self.schema(schema).map(|schema| (schema.oid, schema.owner)) else {
            return;
        };
        let columns = description.columns.iter().map(|column| Attribute {
            name: column.name.clone(),
            ty: Type::of(column.data_type).oid(),
            modifier: modifier(column.data_type),
            is_nullable: column.is_nullable,
        });
        // Clients get microseconds. A finer time that they send back would name no row, or another one.
        let has_key = precision != Precision::Ns;
        let numbered = (1..).zip(&description.columns);
        let key = numbered.filter(|(_, column)| has_key && column.is_key).map(|(position, _)| position);
        let table = Relation {
            oid: self.allocate(["relation", schema, &description.name]),
            schema_oid,
            schema: schema.to_owned(),
            name: description.name.clone(),
            kind: if description.table_type == TableType::View { "v" } else { "r" },
            owner,
            is_child: description.table_type == TableType::Child,
            is_stable: description.table_type == TableType::Stable,
            comment: description.comment.clone(),
            definition: description.definition.clone(),
            bytes: description.bytes,
            columns: columns.collect(),
            key: key.collect(),
        };
        let index = (!table.key.is_empty()).then(|| Relation {
            oid: table.oid + 1,
            schema_oid,
            schema: schema.to_owned(),
            name: format!("{}_pkey", table.name),
            kind: "i",
            owner,
            bytes: table.bytes.map(|_| 0),
            columns: table
                .key
                .iter()
                .filter_map(|position| table.columns.get(position - 1))
                .cloned()
                .collect(),
            key: table.key.clone(),
            ..Relation::default()
        });
        self.push(table);
        if let Some(index) = index {
            self.push(index);
        }
    }

    fn push(&mut self, relation: Relation) {
        self.by_oid.insert(relation.oid, self.relations.len());
        self.by_name.entry(relation.name.clone()).or_default().push(self.relations.len());
        self.relations.push(relation);
    }

    fn allocate(&mut self, name: [&str; 3]) -> Oid {
        // FNV-1a, because the standard library's hash may change between builds.
        let bytes = name.iter().flat_map(|part| part.bytes().chain([0]));
        let mut hash =
            bytes.fold(0x811c_9dc5_u32, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193));
        while !self.taken.insert(hash % NAMES_MAX) {
            hash = hash.wrapping_add(1);
        }
        FIRST_USER_OID + hash % NAMES_MAX * OIDS_PER_NAME
    }

    pub fn current_database(&self) -> &str {
        self.database.as_deref().or(self.login_database.as_deref()).unwrap_or(NO_DATABASE)
    }

    /// The database that `public` stands for, unless one has that name.
    pub fn public_schema(&self) -> Option<&Schema> {
        self.schema(PUBLIC).filter(|schema| schema.name != PUBLIC)
    }

    /// Decides what `public` holds in a query that has these `constants`.
    ///
    /// The connection's database is listed as two schemas, but its tables only once: under its own name, which `public`
    /// then matches. A query that lists no tables finds the row of `public` instead. If the client goes on with that
    /// row's OID, the tables are there.
    pub fn place_public(&mut self, reads: Reads, constants: &[(&Datum, bool)]) {
        let Some((own, public)) = self.public_schema().map(|schema| (schema.oid, schema.public_oid())) else {
            return;
        };
        let mut values = constants.iter().flat_map(|&(value, _)| value.elements().iter().chain([value]));
        let is_public = |value: &Datum| {
            value.as_int().or_else(|| value.as_text()?.parse().ok()) == Some(i64::from(public))
        };
        self.is_public_separate = reads & LISTING == 0 || values.any(is_public);
        if self.is_public_separate {
            for relation in self.relations.iter_mut().filter(|relation| relation.schema_oid == own) {
                relation.schema_oid = public;
            }
        }
    }

    /// The name of the schema that a condition on `public` matches, if that is another one.
    pub fn public_alias(&self) -> Option<&str> {
        self.public_schema().filter(|_| !self.is_public_separate).map(|schema| schema.name.as_str())
    }

    /// The OID, name and database of each schema, except the system's.
    pub fn listed_schemas(&self) -> impl Iterator<Item = (Oid, &str, &Schema)> {
        let databases = self.schemas.iter().map(|schema| (schema.oid, schema.name.as_str(), schema));
        databases.chain(self.public_schema().map(|schema| (schema.public_oid(), PUBLIC, schema)))
    }

    pub fn schema(&self, name: &str) -> Option<&Schema> {
        let named = |name: &str| self.schemas.iter().find(|schema| schema.name == name);
        let public = self.login_database.as_deref().or(self.database.as_deref());
        named(name).or_else(|| named(public.filter(|_| name == PUBLIC)?))
    }

    /// The OID of a database or system schema.
    pub fn schema_oid(&self, name: &str) -> Option<Oid> {
        let system = SYSTEM_SCHEMAS.iter().find(|(_, system)| *system == name);
        let wanted = if name == PUBLIC { self.public_alias().unwrap_or(name) } else { name };
        let listed = || self.listed_schemas().find(|(_, listed, _)| *listed == wanted).map(|(oid, ..)| oid);
        system.map(|(oid, _)| *oid).or_else(listed)
    }

    pub fn schema_name(&self, oid: Oid) -> Option<&str> {
        let system = SYSTEM_SCHEMAS.iter().find(|(system, _)| *system == oid).map(|(_, name)| *name);
        system.or_else(|| self.listed_schemas().find(|(listed, ..)| *listed == oid).map(|(_, name, _)| name))
    }

    pub fn role_name(&self, oid: Oid) -> Option<&str> {
        let role = self.roles.iter().find(|role| role.oid == oid);
        role.map(|role| role.name.as_str()).or((oid == ROOT_OID).then_some("root"))
    }

    pub fn relation(&self, oid: Oid) -> Option<&Relation> {
        self.relations.get(*self.by_oid.get(&oid)?)
    }

    /// The relation that SQL calls `text`.
    pub fn relation_named(&self, text: &str) -> Option<&Relation> {
        let mut parts = parse_ident(text)?;
        let positions = self.by_name.get(&parts.pop()?)?;
        let mut found = positions.iter().filter_map(|position| self.relations.get(*position));
        match parts.pop() {
            Some(written) => {
                let schema = self.schema(&written).map_or(written.as_str(), |schema| schema.name.as_str());
                found.find(|relation| relation.schema == schema)
            }
            None => found.find(|relation| self.is_visible(relation)),
        }
    }

    /// Whether its name needs no schema.
    pub fn is_visible(&self, relation: &Relation) -> bool {
        relation.schema_oid == PG_CATALOG_OID || self.database.as_ref() == Some(&relation.schema)
    }

    /// The indexes, each with its table.
    pub fn primary_keys(&self) -> impl Iterator<Item = (&Relation, &Relation)> {
        let indexes = self.relations.iter().filter(|relation| relation.kind == "i");
        indexes.filter_map(|index| Some((index, self.relation(index.table_oid())?)))
    }

    /// The user's tables and views.
    pub fn tables_and_views(&self) -> impl Iterator<Item = &Relation> {
        self.relations.iter().filter(|relation| !relation.is_system() && relation.kind != "i")
    }
}

/// The statement that would create `index`.
pub(super) fn index_definition(index: &Relation, table: &Relation) -> String {
    let (name, columns) = (quote_ident(&index.name), index.column_list());
    format!("CREATE UNIQUE INDEX {name} ON {} USING btree ({columns})", table.qualified_name())
}
