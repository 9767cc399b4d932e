//! The super table of a measurement, and the statements that make room in it.

use std::collections::BTreeMap;
use std::sync::Arc;

use client::{Column, Connection, Writer};
use ingest::{
    NO_TAG, NeededSchema, POINT_TIME, RETENTION_POLICY, Role, Scalar, SchemaRules, Style, stored_column,
    written_name,
};
use model::{
    Code, ColumnDef, DataType, Error, NCHAR_CHARS_MAX, NCHAR_TAG_CHARS_MAX, Result, StableInfo, TableSchema,
    TableUid, VARCHAR_BYTES_MAX, VARCHAR_TAG_BYTES_MAX, quote_name,
};
use tool_common::unix_time_ns;

use super::field::Numbers;

/// What a column or tag holds, by its name in InfluxDB.
#[derive(Clone, Copy)]
pub(super) enum Key<'a> {
    Field(&'a str),
    Tag(&'a str),
    Policy,
}

impl Key<'_> {
    const fn role(self) -> Role {
        if matches!(self, Self::Field(_)) { Role::Field } else { Role::Tag }
    }
}

/// A column or tag that some values need.
#[derive(Clone, Copy)]
pub(super) struct Need<'a> {
    pub key: Key<'a>,
    /// Its type if it is new.
    pub data_type: DataType,
    /// The longest value as text.
    pub bytes: usize,
    pub numbers: Numbers,
}

/// A super table that is open for writing.
pub(super) struct Table {
    pub writer: Writer,
    pub columns: Columns,
    opened_ns: i64,
}

impl Table {
    /// `None` if it does not exist.
    pub async fn open(connection: &Connection, database: &str, name: &str) -> Result<Option<Self>> {
        let opened_ns = unix_time_ns();
        let writer = match connection.writer(database, name).await {
            Err(error) if matches!(error.code(), Code::TableNotExist | Code::StableNotExist) => {
                return Ok(None);
            }
            writer => writer?,
        };
        let target = writer.target();
        if !target.is_super() || target.key_column().is_some() {
            let text = "a table with this name exists, but is not a super table or has a composite key";
            return Err(Error::text(Code::InvalidParameters, text).hint("drop it, or choose another --into"));
        }
        let named = |column: &Column| (column.name.clone(), column.data_type);
        let (columns, tags): (Vec<_>, Vec<_>) =
            (target.columns().map(named).collect(), target.tags().map(named).collect());
        Ok(Some(Self { columns: Columns::new(TableSchema::new(columns, tags)), writer, opened_ns }))
    }

    /// The first tick that KEEP lets `child` have, `ahead_ns` from now.
    pub fn first_tick(&self, child: &str, ahead_ns: i64) -> i64 {
        let target = self.writer.target();
        let passed = target.precision().ticks_from_ns(unix_time_ns() - self.opened_ns + ahead_ns);
        target.times_by_table().of_table(child).start().saturating_add(passed)
    }
}

/// A schema, with the positions of the names that InfluxDB has.
pub(super) struct Columns {
    pub schema: Arc<TableSchema>,
    fields: BTreeMap<String, usize>,
    tags: BTreeMap<String, usize>,
}

impl Columns {
    fn new(schema: TableSchema) -> Self {
        let positions = |role: Role, columns: &[ColumnDef]| {
            let mut positions = BTreeMap::new();
            for (at, column) in columns.iter().enumerate() {
                let name = written_name(role, &column.name);
                if stored_column(&schema, role, name).is_some_and(|found| found.name == column.name) {
                    positions.insert(name.to_owned(), at);
                }
            }
            positions
        };
        let (fields, tags) = (positions(Role::Field, &schema.columns), positions(Role::Tag, &schema.tags));
        Self { schema: Arc::new(schema), fields, tags }
    }

    /// The column or tag, with its position among the columns or the tags.
    pub fn find(&self, key: Key<'_>) -> Option<(usize, &ColumnDef)> {
        let (columns, tags) = (&self.schema.columns, &self.schema.tags);
        let (list, at) = match key {
            Key::Field(name) => (columns, *self.fields.get(name)?),
            Key::Tag(name) => (tags, *self.tags.get(name)?),
            Key::Policy => (tags, tags.iter().position(|tag| tag.name == RETENTION_POLICY)?),
        };
        Some((at, list.get(at)?))
    }

    /// Whether no statement would make more room.
    pub fn meets(&self, need: &Need<'_>) -> bool {
        self.find(need.key).is_some_and(|(_, column)| widened(column.data_type, need).is_none())
    }
}

/// The name of a table in SQL.
pub(super) fn qualified(database: &str, name: &str) -> String {
    format!("{}.{}", quote_name(database), quote_name(name))
}

/// The statements that create the table, or change the `stored` one.
pub(super) fn statements(
    database: &str,
    name: &str,
    stored: Option<&Columns>,
    needs: &[Need<'_>],
) -> Result<Vec<String>> {
    let (table, mut names) = (qualified(database, name), naming(name, stored));
    let (mut changes, mut columns, mut tags) = (Vec::new(), Vec::new(), Vec::new());
    for need in needs {
        let (noun, new) =
            if need.key.role() == Role::Tag { ("TAG", &mut tags) } else { ("COLUMN", &mut columns) };
        if let Some((_, column)) = stored.and_then(|stored| stored.find(need.key)) {
            if let Some(wider) = widened(column.data_type, need) {
                changes
                    .push(format!("ALTER STABLE {table} MODIFY {noun} {} {wider}", quote_name(&column.name)));
            }
            continue;
        }
        let data_type = widened(need.data_type, need).unwrap_or(need.data_type);
        let definition = format!("{} {data_type}", quote_name(&new_name(&mut names, need.key)?));
        changes.push(format!("ALTER STABLE {table} ADD {noun} {definition}"));
        new.push(definition);
    }
    if stored.is_some() {
        return Ok(changes);
    }
    if tags.is_empty() {
        tags.push(format!("{} NCHAR(1)", quote_name(NO_TAG)));
    }
    let (time, columns, tags) = (quote_name(POINT_TIME), columns.join(", "), tags.join(", "));
    Ok(vec![format!("CREATE STABLE IF NOT EXISTS {table} ({time} TIMESTAMP, {columns}) TAGS ({tags})")])
}

/// The server's rules for the names of new columns.
fn naming(name: &str, stored: Option<&Columns>) -> NeededSchema {
    let stored = stored.map(|stored| {
        let (uid, schema) = (TableUid(1), Arc::clone(&stored.schema));
        Arc::new(StableInfo { uid, name: name.to_owned(), schema, create_time_ns: 0, comment: None })
    });
    let rules = SchemaRules { style: Style::Points, auto_columns: true, now_ns: 0 };
    NeededSchema::new(name, stored, rules, Arc::default())
}

fn new_name(names: &mut NeededSchema, key: Key<'_>) -> Result<String> {
    let (Key::Field(name) | Key::Tag(name)) = key else { return Ok(RETENTION_POLICY.to_owned()) };
    names.admit_scalar(key.role(), name, &mut Scalar::double(0.0), 0)?;
    names.commit();
    let column = stored_column(names.schema(), key.role(), name);
    column.map(|column| column.name.clone()).ok_or_else(|| Error::internal("a new column without a name"))
}

/// A longer text type, if `need` asks for one and there is one.
fn widened(data_type: DataType, need: &Need<'_>) -> Option<DataType> {
    let up_to =
        |max: u16| u16::try_from(need.bytes.next_power_of_two()).map_or(max, |length| length.min(max));
    let wider = match (data_type, need.key.role()) {
        (DataType::Varchar(_), Role::Field) => DataType::Varchar(up_to(VARCHAR_BYTES_MAX)),
        (DataType::Varchar(_), Role::Tag) => DataType::Varchar(up_to(VARCHAR_TAG_BYTES_MAX)),
        (DataType::NChar(_), Role::Field) => DataType::NChar(up_to(NCHAR_CHARS_MAX)),
        (DataType::NChar(_), Role::Tag) => DataType::NChar(up_to(NCHAR_TAG_CHARS_MAX)),
        _ => return None,
    };
    (need.bytes > usize::from(data_type.length()) && wider.length() > data_type.length()).then_some(wider)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(key: Key<'_>, bytes: usize) -> Need<'_> {
        Need { key, data_type: DataType::NChar(1), bytes, numbers: Numbers::default() }
    }

    fn unquoted(stored: Option<&Columns>, needs: &[Need<'_>]) -> Vec<String> {
        statements("d", "m", stored, needs).unwrap().iter().map(|sql| sql.replace('`', "")).collect()
    }

    #[test]
    fn a_new_table_has_the_names_of_live_writes() {
        let needs = [Key::Tag("a"), Key::Tag("_rp"), Key::Policy, Key::Field("a"), Key::Field("_ts")];
        let expected = "CREATE STABLE IF NOT EXISTS d.m (_ts TIMESTAMP, a::field NCHAR(4), _ts::field NCHAR(4)) \
                        TAGS (a NCHAR(4), _rp::tag NCHAR(4), _rp NCHAR(4))";
        assert_eq!(unquoted(None, &needs.map(|key| text(key, 3))), [expected]);
    }

    #[test]
    fn a_stored_table_gets_only_what_it_lacks() {
        let columns = vec![("_ts".to_owned(), DataType::Timestamp), ("s".to_owned(), DataType::Varchar(5))];
        let stored = Columns::new(TableSchema::new(columns, vec![("_rp".to_owned(), DataType::NChar(4))]));
        assert!(stored.meets(&text(Key::Field("s"), 5)) && stored.meets(&text(Key::Policy, 4)));
        assert!(stored.find(Key::Field("_ts")).is_none() && stored.find(Key::Tag("_rp")).is_none());
        assert_eq!(
            unquoted(Some(&stored), &[text(Key::Tag("s"), 1), text(Key::Field("s"), 70_000)]),
            ["ALTER STABLE d.m ADD TAG s::tag NCHAR(1)", "ALTER STABLE d.m MODIFY COLUMN s VARCHAR(65517)"]
        );
    }
}
