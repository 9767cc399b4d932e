//! A write on its way to one vgroup: columnar already, names not yet resolved to table ids.
//!
//! INSERT text, the columnar writer and CSV import all end here, so that one validation serves them all.

use std::borrow::Borrow;
use std::hash::{Hash, Hasher};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use arrow_array::cast::AsArray as _;
use arrow_array::types::Decimal128Type;
use arrow_array::{Array, ArrayRef};
use model::{ColumnId, DataType, Decimal, Result, TableUid, Value};

/// Rows of one super table (any number of its children) or of one normal table, all with the same supplied columns, all
/// for one vgroup.
///
/// Invariants, checked by the receiver: at least one run and one row; `columns[0]` is the primary timestamp without
/// nulls; all columns have as many rows as the last run's `end`; ends rise strictly; rows of a run ascend strictly by
/// time, with a composite key by time and key, whose column is there and without nulls; a table has one run.
#[derive(Clone, Debug)]
pub struct WriteBlock {
    /// The super table, `None` for a normal table.
    pub stable: Option<TableUid>,
    /// Supplied columns: the rest keep their old value. Arrow types are [`model::DataType::arrow`] of the column.
    pub columns: Vec<(ColumnId, ArrayRef)>,
    /// Which rows are whose, in row order.
    pub runs: Vec<TableRun>,
}

/// Rows of one table within a [`WriteBlock`].
#[derive(Clone, Debug, PartialEq)]
pub struct TableRun {
    /// Whose they are.
    pub table: Arc<TableName>,
    /// First row that is not the table's any more.
    pub end: u32,
}

/// A table as one who writes calls it. Which table that is, the shard finds out with each write: between two of them it may
/// have been dropped and another made.
#[derive(Clone, Debug, Default)]
pub struct TableName {
    /// Its name.
    pub name: String,
    /// Tags to create the child with if it does not exist, in the order of the super table's tags or of `tag_ids`.
    pub create_tags: Option<Vec<Value>>,
    /// The tags that `create_tags` belong to, if they are only some. The others are NULL. Only the server sets it.
    pub tag_ids: Option<Box<[ColumnId]>>,
    /// Which table it was last.
    pub found: FoundTable,
}

/// The table that a shard found a name to stand for. It may be gone by the next write, and is to be looked for then; where it
/// still exists, the name is its own.
#[derive(Debug, Default)]
pub struct FoundTable(AtomicU64);

/// A table's name as the key of a map, where it lies.
#[derive(Clone, Debug)]
pub struct NameKey(pub Arc<TableName>);

impl WriteBlock {
    /// Number of rows.
    #[must_use]
    pub fn rows(&self) -> usize {
        self.columns.first().map_or(0, |(_, column)| column.len())
    }
}

/// Checks the values of a DECIMAL column against its precision, which Arrow does not enforce. Other types pass.
///
/// # Errors
/// [`model::Code::DecimalOverflow`] with the first value that is too large.
pub fn check_precision(column: &str, data_type: DataType, values: &dyn Array) -> Result<()> {
    let DataType::Decimal { precision, scale } = data_type else { return Ok(()) };
    let Some(values) = values.as_primitive_opt::<Decimal128Type>() else { return Ok(()) };
    let limit = 10_u128.saturating_pow(precision.into());
    match values.iter().flatten().find(|value| value.unsigned_abs() >= limit) {
        Some(unscaled) => Err(Decimal::overflow(column, data_type, Decimal { unscaled, scale })),
        None => Ok(()),
    }
}

impl TableName {
    /// A table called `name`.
    #[must_use]
    pub fn new(name: impl Into<String>, create_tags: Option<Vec<Value>>) -> Self {
        Self { name: name.into(), create_tags, tag_ids: None, found: FoundTable::default() }
    }

    /// A child that is created with `values` for the tags `ids` if it does not exist. Its other tags are NULL.
    #[must_use]
    pub fn with_tags(name: impl Into<String>, ids: Vec<ColumnId>, values: Vec<Value>) -> Self {
        Self { tag_ids: Some(ids.into()), ..Self::new(name, Some(values)) }
    }
}

impl PartialEq for TableName {
    /// Whether they are called so with the same tags.
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name && self.create_tags == other.create_tags && self.tag_ids == other.tag_ids
    }
}

impl Clone for FoundTable {
    /// Nothing: the copy of a name is made to be changed.
    fn clone(&self) -> Self {
        Self::default()
    }
}

impl FoundTable {
    /// Which one, if any was found.
    #[must_use]
    pub fn get(&self) -> Option<TableUid> {
        Some(TableUid(self.0.load(Ordering::Relaxed))).filter(|uid| *uid != TableUid(0))
    }

    /// Remembers it.
    pub fn set(&self, uid: TableUid) {
        self.0.store(uid.0, Ordering::Relaxed);
    }
}

impl Borrow<str> for NameKey {
    fn borrow(&self) -> &str {
        &self.0.name
    }
}

impl Hash for NameKey {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.0.name.hash(state);
    }
}

impl PartialEq for NameKey {
    fn eq(&self, other: &Self) -> bool {
        self.0.name == other.0.name
    }
}

impl Eq for NameKey {}
