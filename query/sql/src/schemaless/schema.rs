//! The schema that the points of a measurement need, and the DDL that provides it.
//!
//! The limits of a super table are checked for each point, so that one point cannot fail the DDL of the others.

use std::mem::discriminant;
use std::sync::Arc;

use hashbrown::HashMap;
use model::limits::{COLUMNS_MAX, ROW_BYTES_MAX, TAG_BYTES_MAX, TAGS_MAX};
use model::{
    Code, ColumnDef, DataType, Error, NCHAR_CHARS_MAX, NCHAR_TAG_CHARS_MAX, Result, StableInfo, TableSchema,
    VARCHAR_BYTES_MAX, VARCHAR_TAG_BYTES_MAX,
};

use crate::ast::{AlterTable, ColumnSpec, ObjectName, Statement, TableOptions};

/// The timestamp column of a new super table.
const TIME: &str = "_ts";
/// The placeholder tag of a measurement without tags, because a super table needs one.
const NO_TAG: &str = "_tag_null";
/// From this length on, a text column gets no room to grow.
const EXACT_FROM: u16 = 1_024;
const NAME_BYTES_MAX: usize = 64;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Field,
    Tag,
}

/// A field or tag that points use.
#[derive(Debug)]
pub(super) struct Column {
    pub name: String,
    role: Role,
    /// Long enough for every value so far, and no shorter than `stored`.
    pub needed: DataType,
    stored: Option<DataType>,
}

/// The size of all columns, or all tags, once the DDL has run.
#[derive(Clone, Copy, Debug, Default)]
struct Size {
    count: usize,
    bytes: u32,
}

/// Reverts one change to a measurement.
#[derive(Debug)]
struct Undo {
    /// The index and previous type of a widened column; `None` if a column was appended.
    widened: Option<(usize, DataType)>,
    sizes: [Size; 2],
}

/// The fields and tags that the accepted points of one measurement use.
#[derive(Debug)]
pub struct Measurement {
    name: String,
    stable: Option<Arc<StableInfo>>,
    pub(super) refusal: Option<Error>,
    /// In order of appearance.
    pub(super) columns: Vec<Column>,
    by_name: HashMap<String, usize>,
    /// By role.
    sizes: [Size; 2],
    /// The changes of the current point.
    undo: Vec<Undo>,
}

impl Measurement {
    pub(super) fn new(name: String, stable: Option<Arc<StableInfo>>) -> Result<Self> {
        let size = |columns: &[ColumnDef]| Size {
            count: columns.len(),
            bytes: columns.iter().map(|column| column.data_type.limited_bytes()).sum(),
        };
        let sizes = match &stable {
            Some(stable) if stable.schema.key().is_some() => return Err(Error::with(Code::LineKey, name)),
            Some(stable) => [size(&stable.schema.columns), size(&stable.schema.tags)],
            None => [Size { count: 1, bytes: DataType::Timestamp.row_bytes() }, Size::default()],
        };
        Ok(Self {
            name,
            stable,
            refusal: None,
            columns: Vec::new(),
            by_name: HashMap::new(),
            sizes,
            undo: Vec::new(),
        })
    }

    /// The name of the super table.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The super table that the points were checked against, or the one given to [`Self::bind`].
    #[must_use]
    pub const fn stable(&self) -> Option<&Arc<StableInfo>> {
        self.stable.as_ref()
    }

    /// Sets the super table for which [`Self::next_change`] returned `None`, or the error that rejects all points.
    pub fn bind(&mut self, stable: Result<Arc<StableInfo>>) {
        match stable {
            Ok(stable) => self.stable = Some(stable),
            Err(error) => (self.stable, self.refusal) = (None, Some(error)),
        }
    }

    pub(super) const fn tag_count(&self) -> usize {
        self.sizes[Role::Tag as usize].count
    }

    /// Makes room for a value and returns the index of its column. `guess` is tried before the name is hashed.
    #[inline]
    pub(super) fn admit(&mut self, role: Role, name: &str, value: DataType, guess: usize) -> Result<usize> {
        match self.columns.get(guess) {
            Some(column) if column.needed == value && column.role == role && column.name == name => Ok(guess),
            _ => self.admit_by_name(role, name, value),
        }
    }

    fn admit_by_name(&mut self, role: Role, name: &str, value: DataType) -> Result<usize> {
        let index = match self.by_name.get(name) {
            Some(&index) => index,
            None => self.append(role, name, value)?,
        };
        let column = &mut self.columns[index];
        column.check(role, value)?;
        if value.length() > column.needed.length() {
            self.undo.push(Undo { widened: Some((index, column.needed)), sizes: self.sizes });
            let before = column.declared().row_bytes();
            column.needed = value;
            self.sizes[role as usize].bytes += column.declared().row_bytes() - before;
        }
        self.check_size(role, name)?;
        Ok(index)
    }

    fn append(&mut self, role: Role, name: &str, value: DataType) -> Result<usize> {
        if name.is_empty() || name.len() > NAME_BYTES_MAX {
            return Err(Error::with(Code::InvalidIdentifier, name)
                .hint(format!("use 1 to {NAME_BYTES_MAX} bytes for the name of a field or tag")));
        }
        let stored = match &self.stable {
            Some(stable) => stored_type(&stable.schema, role, name)?,
            None if name == TIME => return Err(name_in_use(Code::DuplicateColumn, name)),
            None => None,
        };
        let column = Column { name: name.to_owned(), role, needed: stored.unwrap_or(value), stored };
        self.undo.push(Undo { widened: None, sizes: self.sizes });
        if stored.is_none() {
            let size = &mut self.sizes[role as usize];
            size.count += 1;
            size.bytes += column.declared().row_bytes();
        }
        self.by_name.insert(name.to_owned(), self.columns.len());
        self.columns.push(column);
        Ok(self.columns.len() - 1)
    }

    fn check_size(&self, role: Role, name: &str) -> Result<()> {
        let Size { count, bytes } = self.sizes[role as usize];
        let (what, count_max, too_many, bytes_max, too_long) = match role {
            Role::Field => ("column", COLUMNS_MAX, Code::TooManyColumns, ROW_BYTES_MAX, Code::RowTooLong),
            Role::Tag => ("tag", TAGS_MAX, Code::TagCount, TAG_BYTES_MAX, Code::TagsTooLong),
        };
        if count > count_max {
            Err(Error::with(too_many, format!("{what}s={count} {what}s_max={count_max} {what}={name}")))
        } else if bytes > bytes_max {
            Err(Error::with(too_long, format!("bytes={bytes} bytes_max={bytes_max} {what}={name}")))
        } else {
            Ok(())
        }
    }

    /// Keeps the changes of the current point, and returns the number of columns that it appended.
    pub(super) fn commit(&mut self) -> usize {
        self.undo.drain(..).filter(|undo| undo.widened.is_none()).count()
    }

    /// Reverts the changes of the current point.
    pub(super) fn roll_back(&mut self) {
        while let Some(Undo { widened, sizes }) = self.undo.pop() {
            self.sizes = sizes;
            if let Some((index, needed)) = widened {
                self.columns[index].needed = needed;
            } else if let Some(column) = self.columns.pop() {
                self.by_name.remove(&column.name);
            }
        }
    }

    /// The next statement that the super table needs, given its `current` state.
    ///
    /// # Errors
    /// If it has changed so that some of the points no longer fit.
    pub fn next_change(&self, database: &str, current: Option<&StableInfo>) -> Result<Option<Statement>> {
        let name = || ObjectName::new(Some(database), &self.name);
        let Some(current) = current else { return Ok(Some(self.create(name()))) };
        if current.schema.key().is_some() {
            return Err(Error::with(Code::LineKey, &self.name));
        }
        for column in self.with_role(Role::Field).chain(self.with_role(Role::Tag)) {
            if let Some(change) = column.change(&current.schema)? {
                return Ok(Some(Statement::AlterTable { stable: true, name: name(), change }));
            }
        }
        Ok(None)
    }

    fn create(&self, name: ObjectName) -> Statement {
        let specs = |role| self.with_role(role).map(|column| spec(&column.name, column.declared()));
        let columns = [spec(TIME, DataType::Timestamp)].into_iter().chain(specs(Role::Field)).collect();
        let mut tags: Vec<_> = specs(Role::Tag).collect();
        if tags.is_empty() {
            tags.push(spec(NO_TAG, DataType::NChar(1)));
        }
        Statement::CreateStable { if_not_exists: true, name, columns, tags, options: TableOptions::default() }
    }

    fn with_role(&self, role: Role) -> impl Iterator<Item = &Column> {
        self.columns.iter().filter(move |column| column.role == role)
    }
}

impl Column {
    fn check(&self, role: Role, value: DataType) -> Result<()> {
        let name = &self.name;
        if role != self.role {
            return Err(name_in_use(Code::DuplicateColumn, name));
        }
        let length_max = length_max(role, value);
        if value.length() > length_max {
            return Err(
                Error::with(Code::ValueTooLong, name).hint(format!("shorten it to a length of {length_max}"))
            );
        }
        match self.stored {
            Some(stored) => check_stored(name, stored, value),
            None if discriminant(&self.needed) == discriminant(&value) => Ok(()),
            None => Err(Error::with(
                Code::LineType,
                format!("{name}: {} and {}", self.needed.name(), value.name()),
            )
            .hint("field type conflict: use one type in all points")),
        }
    }

    /// The type after the DDL. A new or widened column gets the next power of two above its longest value.
    fn declared(&self) -> DataType {
        let width = |length: u16| if length < EXACT_FROM { (length + 1).next_power_of_two() } else { length };
        match self.needed {
            needed if self.stored == Some(needed) => needed,
            DataType::Varchar(length) => DataType::Varchar(width(length)),
            DataType::Varbinary(length) => DataType::Varbinary(width(length)),
            DataType::Geometry(length) => DataType::Geometry(width(length)),
            DataType::NChar(length) => DataType::NChar(width(length)),
            fixed => fixed,
        }
    }

    fn change(&self, schema: &TableSchema) -> Result<Option<AlterTable>> {
        let (name, data_type) = (&self.name, self.declared());
        let Some(stored) = stored_type(schema, self.role, name)? else {
            return Ok(Some(match self.role {
                Role::Field => AlterTable::AddColumn(spec(name, data_type)),
                Role::Tag => AlterTable::AddTag(spec(name, data_type)),
            }));
        };
        check_stored(name, stored, self.needed)?;
        Ok(stored.widens_to(self.needed).then(|| match self.role {
            Role::Field => AlterTable::ModifyColumn { name: name.clone(), data_type },
            Role::Tag => AlterTable::ModifyTag { name: name.clone(), data_type },
        }))
    }
}

fn stored_type(schema: &TableSchema, role: Role, name: &str) -> Result<Option<DataType>> {
    match (role, schema.column(name), schema.tag(name)) {
        (Role::Field, _, Some(_)) => Err(name_in_use(Code::TagExists, name)),
        (Role::Tag, Some(_), _) => Err(name_in_use(Code::ColumnExists, name)),
        (_, column, tag) => Ok(column.or(tag).map(|(_, stored)| stored.data_type)),
    }
}

/// Checks that a stored column holds the value, or can be widened to.
fn check_stored(name: &str, stored: DataType, value: DataType) -> Result<()> {
    if discriminant(&stored) != discriminant(&value) {
        let types =
            format!("field type conflict: {name} is {}, but the value is {}", stored.name(), value.name());
        return Err(Error::with(Code::LineFormat, types).hint("point type and db type mismatch"));
    }
    if value.length() > stored.length() && !stored.widens_to(value) {
        return Err(Error::text(
            Code::AlterLength,
            format!("{name} is {stored} and cannot be widened to {value}"),
        )
        .hint("create the column with enough room before writing to it"));
    }
    Ok(())
}

const fn length_max(role: Role, data_type: DataType) -> u16 {
    match (role, data_type) {
        (Role::Field, DataType::NChar(_)) => NCHAR_CHARS_MAX,
        (Role::Field, _) => VARCHAR_BYTES_MAX,
        (Role::Tag, DataType::NChar(_)) => NCHAR_TAG_CHARS_MAX,
        (Role::Tag, _) => VARCHAR_TAG_BYTES_MAX,
    }
}

fn name_in_use(code: Code, name: &str) -> Error {
    Error::with(code, name).hint("rename it: fields, tags and the timestamp column need different names")
}

fn spec(name: &str, data_type: DataType) -> ColumnSpec {
    let name = name.to_owned();
    ColumnSpec { name, data_type, encoding: None, compression: None, level: None, is_key: false }
}
