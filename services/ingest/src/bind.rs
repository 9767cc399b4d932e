//! Checks decoded rows against a schema, and works out the schema that they need.

use std::borrow::Cow;
use std::ops::RangeInclusive;
use std::sync::Arc;

use engine::service::{CheckedStable, SystemRows};
use model::limits::{check_columns, check_tags};
use model::{
    Code, ColumnDef, DataType, DatabaseInfo, Error, Precision, Result, StableInfo, TableInfo, TableKind,
    TableSchema, Value,
};

use crate::datum::{Field, Point, Series};
use crate::limits::{MESSAGE_BYTES_MAX, bad_payload, check_size};
use crate::settings::IngestSettings;

/// The timestamp column of a new super table.
pub const TIME: &str = "ts";
const TABLE_NAME_BYTES_MAX: usize = 192;
const COLUMN_NAME_BYTES_MAX: usize = 64;

/// Valid rows for one table.
pub struct Bound {
    /// The database.
    pub database: Arc<DatabaseInfo>,
    /// The super table, or a normal table as [`normal_owner`] describes it.
    pub stable: Arc<StableInfo>,
    /// The time at which the timestamps were checked against KEEP.
    pub checked_ns: i64,
    /// The mark of the queue whose chain writes them, or 0.
    pub mark: u32,
    /// The table and its rows.
    pub child: ChildRows,
}

/// The rows of one table.
pub struct ChildRows {
    /// The table's name.
    pub name: String,
    /// In schema order. They apply if the table does not exist.
    pub tags: Vec<Value>,
    /// In arrival order.
    pub rows: Vec<Row>,
}

/// One row.
pub struct Row {
    /// `None` until the server assigns one.
    pub tick: Option<i64>,
    /// Whether the server has assigned `tick`. The vgroup's leader may still move it.
    pub is_generated: bool,
    /// Values by their column's position in the schema, ascending.
    pub cells: Vec<(usize, Value)>,
}

impl Bound {
    /// Takes rows of the server, which need no check. They get their timestamps when they are queued.
    #[must_use]
    pub fn of_system_rows(rows: SystemRows, checked_ns: i64) -> Self {
        let SystemRows { stable: CheckedStable { database, stable }, table, tag, rows } = rows;
        let row =
            |values: Vec<Value>| Row { tick: None, is_generated: false, cells: (1..).zip(values).collect() };
        let child = ChildRows { name: table, tags: vec![tag], rows: rows.into_iter().map(row).collect() };
        Self { database, stable, checked_ns, mark: 0, child }
    }
}

impl ChildRows {
    /// The approximate memory that it takes.
    pub fn bytes(&self) -> usize {
        let cells = self.rows.iter().flat_map(|row| &row.cells).map(|(_, value)| value);
        self.name.len()
            + self.rows.len() * size_of::<Row>()
            + cells.chain(&self.tags).map(bytes_of).sum::<usize>()
    }
}

fn bytes_of(value: &Value) -> usize {
    size_of::<(usize, Value)>()
        + match value {
            Value::Text(text) => text.len(),
            Value::Bytes(bytes) => bytes.len(),
            _ => 0,
        }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    Column,
    Tag,
}

/// Binds the series of one message.
pub(crate) struct Binder<'a> {
    /// Owned once it has been extended.
    pub schema: Cow<'a, TableSchema>,
    /// The keys that were dropped because they have no column.
    pub dropped_keys: u64,
    settings: &'a IngestSettings,
    adds_columns: bool,
    precision: Precision,
    accepted: RangeInclusive<i64>,
    bytes: usize,
}

impl<'a> Binder<'a> {
    pub fn new(
        database: &DatabaseInfo,
        schema: Option<&'a TableSchema>,
        settings: &'a IngestSettings,
        adds_columns: bool,
        now_ns: i64,
    ) -> Self {
        let new = || Cow::Owned(TableSchema::new(vec![(TIME.into(), DataType::Timestamp)], Vec::new()));
        Self {
            // A new super table takes the keys of its first message.
            adds_columns: adds_columns || schema.is_none(),
            schema: schema.map_or_else(new, Cow::Borrowed),
            dropped_keys: 0,
            settings,
            precision: database.options.precision,
            accepted: database.options.accepted_ticks(now_ns),
            bytes: 0,
        }
    }

    /// Leaves out rows without values.
    pub fn bind(&mut self, series: &Series<'_>) -> Result<ChildRows> {
        check_name("table", &series.table, TABLE_NAME_BYTES_MAX, &['.', '`'])?;
        let mut tags = vec![Value::Null; self.schema.tags.len()];
        self.bytes += size_of_val(tags.as_slice());
        for field in &series.tags {
            let Some((position, value)) = self.cell(Role::Tag, field, 0)? else { continue };
            tags.resize(self.schema.tags.len(), Value::Null);
            if let Some(tag) = tags.get_mut(position) {
                *tag = value;
            }
        }
        let rows =
            series.points.iter().filter_map(|point| self.row(point).transpose()).collect::<Result<_>>()?;
        Ok(ChildRows { name: series.table.to_string(), tags, rows })
    }

    fn row(&mut self, point: &Point<'_>) -> Result<Option<Row>> {
        let mut time = point.time.as_ref();
        let mut cells: Vec<(usize, Value)> = Vec::with_capacity(point.fields.len());
        for field @ (name, datum) in &point.fields {
            if !self.is_time(name) {
                let next = cells.last().map_or(1, |(position, _)| position + 1);
                cells.extend(self.cell(Role::Column, field, next)?);
            } else if time.replace(datum).is_some() {
                return Err(bad_payload("a row has two timestamps"));
            }
        }
        let tick =
            time.map(|time| self.accept(time.ticks(self.precision, self.settings.zone))).transpose()?;
        cells.sort_unstable_by_key(|(position, _)| *position);
        match (self.schema.key(), cells.first()) {
            (_, None) => Ok(None),
            (Some(key), Some((2.., _))) => {
                Err(bad_payload(format_args!("the primary key is missing: key={}", key.name)))
            }
            _ => {
                let default = point.default_ns.filter(|_| tick.is_none());
                let default =
                    default.map(|ns| self.accept(Some(self.precision.ticks_from_ns(ns)))).transpose()?;
                Ok(Some(Row { tick: tick.or(default), is_generated: false, cells }))
            }
        }
    }

    fn is_time(&self, name: &str) -> bool {
        self.schema.columns.first().is_some_and(|first| first.name == name)
            || (name == TIME && self.schema.column(TIME).is_none())
    }

    fn accept(&self, tick: Option<i64>) -> Result<i64> {
        tick.filter(|tick| self.accepted.contains(tick)).ok_or_else(invalid_timestamp)
    }

    /// The position and value of a field, or `None` if it is dropped. `guess` is the likely position.
    fn cell(
        &mut self,
        role: Role,
        (name, datum): &Field<'_>,
        guess: usize,
    ) -> Result<Option<(usize, Value)>> {
        let known = if role == Role::Tag { &self.schema.tags } else { &self.schema.columns };
        let candidates =
            known.get(guess).map(|column| (guess, column)).into_iter().chain(known.iter().enumerate());
        let found = candidates.into_iter().find(|(_, column)| column.name == *name);
        let (position, data_type) = match found {
            Some((position, column)) => (position, column.data_type),
            None if role == Role::Column && !self.adds_columns => {
                self.dropped_keys += 1;
                return Ok(None);
            }
            None => self.add(role, name, datum.column_type(self.settings))?,
        };
        let value = datum.convert(data_type, self.precision, self.settings).ok_or_else(|| {
            let problem = if datum.text().is_some() { "does not fit its column" } else { "is not UTF-8" };
            bad_payload(format_args!("the value {problem}: key={name} type={}", data_type.name()))
        })?;
        self.bytes += bytes_of(&value);
        check_size("decoded_bytes", self.bytes, MESSAGE_BYTES_MAX)?;
        let length = match (&value, data_type) {
            (Value::Text(text), DataType::NChar(_) | DataType::Varchar(_)) => {
                if self.settings.max_string_bytes > 0 {
                    check_size(format_args!("key={name} bytes"), text.len(), self.settings.max_string_bytes)?;
                }
                // A column has a length of at least 1.
                if matches!(data_type, DataType::NChar(_)) { text.chars().count() } else { text.len() }.max(1)
            }
            (Value::Bytes(bytes), DataType::Varbinary(_)) => bytes.len(),
            (Value::Bytes(bytes), DataType::Blob) => {
                check_size(format_args!("key={name} bytes"), bytes.len(), model::BLOB_BYTES_MAX as usize)?;
                0
            }
            _ => 0,
        };
        if length > usize::from(data_type.length()) {
            self.widen(role, position, name, length)?;
        }
        Ok(Some((position, value)))
    }

    fn add(&mut self, role: Role, name: &str, data_type: DataType) -> Result<(usize, DataType)> {
        check_name("key", name, COLUMN_NAME_BYTES_MAX, &['`'])?;
        let is_taken = self.schema.column(name).or_else(|| self.schema.tag(name)).is_some();
        if is_taken || name.eq_ignore_ascii_case("tbname") {
            return Err(bad_payload(format_args!("columns and tags need different names: key={name}")));
        }
        // The mnode gives it its real id.
        let column = ColumnDef::tag(self.schema.next_column_id, name, data_type);
        let list = self.list_mut(role);
        let position = list.len();
        list.push(column);
        self.check_limits(role, name).map_err(|error| Error::with(Code::MqttLimit, error.message()))?;
        Ok((position, data_type))
    }

    /// Leaves room to grow if the row has it, so that a slowly growing value needs few schema changes.
    fn widen(&mut self, role: Role, position: usize, name: &str, length: usize) -> Result<()> {
        let roomy =
            if length <= 1_024 { length.next_power_of_two().max(16) } else { length.next_multiple_of(512) };
        let is_key = role == Role::Column && position == 1 && self.schema.key().is_some();
        for length in [roomy, length].into_iter().filter(|_| !is_key).flat_map(u16::try_from) {
            if let Some(ColumnDef {
                data_type: DataType::NChar(n) | DataType::Varchar(n) | DataType::Varbinary(n),
                ..
            }) = self.list_mut(role).get_mut(position)
            {
                *n = length;
            }
            if self.check_limits(role, name).is_ok() {
                return Ok(());
            }
        }
        let (holder, bytes_max) = match role {
            Role::Column => ("the columns of a row", model::limits::ROW_BYTES_MAX),
            Role::Tag => ("the tags of a table", model::limits::TAG_BYTES_MAX),
        };
        let limit = match is_key {
            true => "a composite key cannot be widened".to_owned(),
            false => format!(
                "{holder} hold at most {bytes_max} bytes together, and an NCHAR character counts as 4"
            ),
        };
        Err(Error::with(
            Code::MqttTooLarge,
            format_args!("the value is too long: key={name} length={length}; {limit}"),
        )
        .hint("send a shorter value, or create a VARCHAR or BLOB column for it"))
    }

    fn list_mut(&mut self, role: Role) -> &mut Vec<ColumnDef> {
        let schema = self.schema.to_mut();
        if role == Role::Tag { &mut schema.tags } else { &mut schema.columns }
    }

    fn check_limits(&self, role: Role, changed: &str) -> Result<()> {
        match role {
            Role::Column => check_columns(self.schema.columns.iter().map(ColumnDef::named), Some(changed)),
            Role::Tag => check_tags(self.schema.tags.iter().map(ColumnDef::named), Some(changed)),
        }
    }
}

/// The error for a timestamp that cannot be stored.
pub fn invalid_timestamp() -> Error {
    bad_payload("the timestamp is invalid or outside the database's KEEP")
        .hint("send milliseconds since the epoch, or an RFC 3339 time")
}

/// Refuses names that SQL cannot spell or a terminal cannot show.
fn check_name(what: &str, name: &str, bytes_max: usize, forbidden: &[char]) -> Result<()> {
    if (1..=bytes_max).contains(&name.len())
        && !name.contains(|c: char| c.is_control() || forbidden.contains(&c))
    {
        return Ok(());
    }
    let start = name.get(..name.floor_char_boundary(bytes_max)).unwrap_or_default();
    let forbidden = String::from_iter(forbidden);
    Err(bad_payload(format_args!("invalid name: {what}={start:?}"))
        .hint(format!("use 1 to {bytes_max} bytes without control characters and without {forbidden}")))
}

/// Describes a normal table as a super table without tags, whose only child is the table itself.
pub fn normal_owner(table: &TableInfo) -> Option<Arc<StableInfo>> {
    let TableInfo { uid, name, kind: TableKind::Normal { schema }, create_time_ns, .. } = table else {
        return None;
    };
    let (name, schema) = (name.clone(), Arc::clone(schema));
    Some(Arc::new(StableInfo { uid: *uid, name, schema, create_time_ns: *create_time_ns, comment: None }))
}

/// Whether it comes from [`normal_owner`].
pub(crate) fn is_normal(owner: &StableInfo) -> bool {
    owner.schema.tags.is_empty()
}
