//! Builds a system table row by row.

use std::sync::Arc;

use arrow::array::{
    Array as _, ArrayRef, BooleanBuilder, Int8Builder, Int16Builder, Int32Builder, Int64Builder,
    StringBuilder, TimestampMillisecondBuilder,
};
use arrow::datatypes::{Field, Schema};
use arrow::record_batch::RecordBatch;
use model::{Code, DatabaseInfo, Error, Result};
use query::source::{Relation, RelationKind};

use super::names::database_of;

const BYTES_MAX: usize = 2_000_000_000;

/// A cell of a system table.
pub enum Cell {
    /// NULL in a column of any kind.
    Null,
    /// A boolean.
    Bool(bool),
    /// An integer. It is NULL if its column is too narrow.
    Int(i64),
    /// A string.
    Text(String),
    /// Nanoseconds since the epoch.
    Time(i64),
    /// Milliseconds since the epoch, for times that nanoseconds cannot hold.
    TimeMs(i64),
}

impl<T: Into<Cell>> From<Option<T>> for Cell {
    fn from(value: Option<T>) -> Self {
        value.map_or(Self::Null, Into::into)
    }
}

impl From<&str> for Cell {
    fn from(value: &str) -> Self {
        Self::Text(value.to_owned())
    }
}

impl From<String> for Cell {
    fn from(value: String) -> Self {
        Self::Text(value)
    }
}

macro_rules! int_cells {
    ($($int:ty),+) => {
        $(impl From<$int> for Cell {
            fn from(value: $int) -> Self {
                Self::Int(i64::try_from(value).unwrap_or(i64::MAX))
            }
        })+
    };
}
int_cells!(u8, i16, u16, i32, u32, i64, u64, usize);

/// Type of a system table's column.
#[derive(Clone, Copy)]
pub enum Kind {
    /// BOOL.
    Bool,
    /// TINYINT.
    Tiny,
    /// SMALLINT.
    Small,
    /// INT.
    Int,
    /// BIGINT.
    Big,
    /// VARCHAR.
    Text,
    /// TIMESTAMP in milliseconds.
    Time,
}

/// Columns and rows of a system table.
pub struct SystemTable {
    columns: &'static [(&'static str, Kind)],
    builders: Vec<Builder>,
    bytes: usize,
}

/// Cells go straight into Arrow builders, because a table can have millions of rows.
enum Builder {
    Bool(BooleanBuilder),
    Tiny(Int8Builder),
    Small(Int16Builder),
    Int(Int32Builder),
    Big(Int64Builder),
    Text(StringBuilder),
    Time(TimestampMillisecondBuilder),
}

fn int<T: TryFrom<i64>>(cell: &Cell) -> Option<T> {
    match cell {
        Cell::Int(v) => T::try_from(*v).ok(),
        _ => None,
    }
}

impl Builder {
    fn new(kind: Kind) -> Self {
        match kind {
            Kind::Bool => Self::Bool(BooleanBuilder::new()),
            Kind::Tiny => Self::Tiny(Int8Builder::new()),
            Kind::Small => Self::Small(Int16Builder::new()),
            Kind::Int => Self::Int(Int32Builder::new()),
            Kind::Big => Self::Big(Int64Builder::new()),
            Kind::Text => Self::Text(StringBuilder::new()),
            Kind::Time => Self::Time(TimestampMillisecondBuilder::new()),
        }
    }

    /// A cell of another kind is NULL.
    fn push(&mut self, cell: &Cell) {
        match self {
            Self::Bool(values) => {
                values.append_option(if let Cell::Bool(v) = cell { Some(*v) } else { None })
            }
            Self::Tiny(values) => values.append_option(int(cell)),
            Self::Small(values) => values.append_option(int(cell)),
            Self::Int(values) => values.append_option(int(cell)),
            Self::Big(values) => values.append_option(int(cell)),
            Self::Text(values) => values.append_option(if let Cell::Text(v) = cell { Some(v) } else { None }),
            Self::Time(values) => values.append_option(match cell {
                Cell::Time(ns) => Some(ns.div_euclid(1_000_000)),
                Cell::TimeMs(ms) => Some(*ms),
                _ => None,
            }),
        }
    }

    fn finish(self) -> ArrayRef {
        match self {
            Self::Bool(mut values) => Arc::new(values.finish()),
            Self::Tiny(mut values) => Arc::new(values.finish()),
            Self::Small(mut values) => Arc::new(values.finish()),
            Self::Int(mut values) => Arc::new(values.finish()),
            Self::Big(mut values) => Arc::new(values.finish()),
            Self::Text(mut values) => Arc::new(values.finish()),
            Self::Time(mut values) => Arc::new(values.finish()),
        }
    }
}

impl SystemTable {
    /// An empty table.
    pub fn new(columns: &'static [(&'static str, Kind)]) -> Self {
        Self { columns, bytes: 0, builders: columns.iter().map(|(_, kind)| Builder::new(*kind)).collect() }
    }

    /// Adds a row. Missing trailing cells are NULL.
    pub fn push<const N: usize>(&mut self, row: [Cell; N]) {
        self.bytes += row
            .iter()
            .map(|cell| if let Cell::Text(text) = cell { 4 + text.len() } else { 8 })
            .sum::<usize>();
        let cells = row.iter().chain(std::iter::repeat(&Cell::Null));
        self.builders.iter_mut().zip(cells).for_each(|(builder, cell)| builder.push(cell));
    }

    /// Adds a row in which the other columns are NULL.
    pub(super) fn push_named(&mut self, cells: &[(&str, Cell)]) {
        for (builder, (column, _)) in self.builders.iter_mut().zip(self.columns) {
            builder.push(cells.iter().find(|(name, _)| name == column).map_or(&Cell::Null, |(_, cell)| cell));
        }
    }

    /// The approximate size. It fails before a text column can overflow its 32-bit offsets.
    pub(super) fn bytes(&self) -> Result<usize> {
        if self.bytes > BYTES_MAX {
            return Err(Error::with(
                Code::OutOfMemory,
                format!("the system table exceeds {BYTES_MAX} bytes"),
            )
            .hint("add WHERE db_name = '..' AND table_name = '..'"));
        }
        Ok(self.bytes)
    }

    fn batch(self) -> Result<RecordBatch> {
        let arrays: Vec<ArrayRef> = self.builders.into_iter().map(Builder::finish).collect();
        let fields = self.columns.iter().zip(&arrays);
        let fields: Vec<_> =
            fields.map(|((name, _), array)| Field::new(*name, array.data_type().clone(), true)).collect();
        RecordBatch::try_new(Arc::new(Schema::new(fields)), arrays).map_err(Error::internal)
    }

    /// The rows as the system table `table`.
    pub fn relation(self, table: &str) -> Result<Relation> {
        let database = database_of(table);
        let name = format!("{database}.{table}");
        let system = Arc::new(DatabaseInfo {
            id: model::DatabaseId(0),
            name: database.to_owned(),
            options: model::DatabaseOptions::default(),
            vgroups: Vec::new(),
            create_time_ns: 0,
            splits: model::Splits::default(),
        });
        let kind = RelationKind::System { name, batch: self.batch()? };
        Ok(Relation { database: system, kind, vnodes: Vec::new() })
    }
}
