//! Rows on their way to a writer, column by column.

use std::sync::Arc;

use arrow_array::ArrayRef;
use model::{Code, ColumnId, DataType, Error, Result, Value};

use super::column::ColumnBuilder;
use super::runs::Runs;
use super::tables::{Table, Tables};
use super::target::{Target, TargetColumn};
use crate::decode::Column;

/// Rows for any number of tables, in any order. If rows have the same table and primary key, the last one wins.
///
/// A batch has a fixed set of columns. When a row already exists, omitted columns keep their stored values and an
/// explicit NULL overwrites them.
///
/// The writer caches table names across batches. To skip that lookup too, keep one batch and its [`Table`] handles, and
/// write the result of [`Self::take`].
#[derive(Debug)]
pub struct Batch {
    pub(super) target: Arc<Target>,
    ids: Vec<ColumnId>,
    /// Place of the column that is part of a composite key.
    key: Option<usize>,
    columns: Vec<ColumnBuilder>,
    tables: Arc<Tables>,
    /// Where the next table is looked for first.
    next_table: u32,
    runs: Runs,
    merges_repeats: bool,
}

/// What a batch becomes.
pub(super) struct Finished {
    pub(super) columns: Vec<(ColumnId, ArrayRef)>,
    pub(super) tables: Arc<Tables>,
    pub(super) runs: Runs,
    /// Of rows of one key each column has its last value, and NULL only where none has one. Else the last row stands.
    pub(super) merges_repeats: bool,
}

impl Batch {
    pub(super) fn new(target: Arc<Target>, columns: Vec<TargetColumn>, tables: Arc<Tables>) -> Result<Self> {
        let ids = columns.iter().map(|column| column.id).collect();
        let key = columns.iter().position(|column| column.is_key);
        let builders = columns.into_iter().map(|column| ColumnBuilder::new(column.column));
        let columns = builders.collect::<Result<_>>()?;
        Ok(Self {
            target,
            ids,
            key,
            columns,
            tables,
            next_table: 0,
            runs: Runs::default(),
            merges_repeats: false,
        })
    }

    /// Returns a handle to an existing table.
    ///
    /// # Errors
    /// [`Code::TableNotExist`] if the writer targets a normal table with a different name.
    #[inline]
    pub fn table(&mut self, name: &str) -> Result<Table> {
        let place = self.place_of(name)?;
        match place.and_then(|place| self.tables.without_tags(place)) {
            Some(table) => Ok(table),
            None => self.name(place, name, None),
        }
    }

    /// Returns a handle to a child table, which the write creates if it is missing. `tags` follow the super table's tag
    /// order. If called again for the same name, the last tags win.
    ///
    /// # Errors
    /// [`Code::TagsNotMatched`] for the wrong number of tags. [`Code::WrongValueType`], [`Code::OutOfRange`] or
    /// [`Code::ValueTooLong`] for an invalid tag value.
    pub fn child(&mut self, name: &str, tags: &[Value]) -> Result<Table> {
        let place = self.place_of(name)?;
        if let Some(table) = place.and_then(|place| self.tables.with_tags(place, tags)) {
            return Ok(table);
        }
        let columns = self.target.tag_columns();
        if columns.len() != tags.len() {
            let text = format!("table={name} needed={} given={}", columns.len(), tags.len());
            return Err(Error::with(Code::TagsNotMatched, text));
        }
        let tags =
            columns.iter().zip(tags).map(|(column, tag)| fit_tag(column, tag)).collect::<Result<_>>()?;
        self.name(place, name, Some(tags))
    }

    /// Where a table is among those that are known. They usually come in the order of the batch before.
    #[inline]
    fn place_of(&mut self, name: &str) -> Result<Option<u32>> {
        let guess = self.next_table;
        if !self.tables.is_at(guess, name) {
            return self.look_up(name);
        }
        self.next_table = guess.wrapping_add(1);
        Ok(Some(guess))
    }

    fn look_up(&mut self, name: &str) -> Result<Option<u32>> {
        if !self.target.is_super() && name != self.target.table() {
            return Err(Error::with(
                Code::TableNotExist,
                format!("{name} (this writer writes only to {})", self.target.table()),
            ));
        }
        let place = self.tables.find(name);
        self.next_table = place.map_or(self.next_table, |place| place.wrapping_add(1));
        Ok(place)
    }

    fn name(&mut self, place: Option<u32>, name: &str, create_tags: Option<Vec<Value>>) -> Result<Table> {
        let tables = Arc::make_mut(&mut self.tables);
        let table = tables.put(place, name, create_tags, &self.target.slots)?;
        self.next_table = table.place.wrapping_add(1);
        Ok(table)
    }

    /// Moves the rows into a new batch for writing. This batch becomes empty and its [`Table`] handles stay valid.
    #[must_use]
    pub fn take(&mut self) -> Self {
        Self {
            target: Arc::clone(&self.target),
            ids: self.ids.clone(),
            key: self.key,
            columns: self.columns.iter_mut().map(ColumnBuilder::take).collect(),
            tables: Arc::clone(&self.tables),
            next_table: self.next_table,
            runs: self.runs.take(),
            merges_repeats: self.merges_repeats,
        }
    }

    /// Rows of one key become one as those of an INSERT do: a NULL leaves the value of an earlier one.
    pub(crate) fn merging_repeats(self) -> Self {
        Self { merges_repeats: true, ..self }
    }

    /// Returns the number of rows that have been assigned to a table.
    #[inline]
    #[must_use]
    pub fn len(&self) -> usize {
        self.runs.rows()
    }

    /// Whether the batch has no rows.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the builder of the column at `index`. After appending to every column, assign the new rows to a table
    /// with [`Self::rows_of`].
    #[must_use]
    pub fn column(&mut self, index: usize) -> Option<&mut ColumnBuilder> {
        self.columns.get_mut(index)
    }

    /// Name and type of the column at `index`.
    pub(crate) fn column_at(&self, index: usize) -> Option<&Column> {
        self.columns.get(index).map(ColumnBuilder::column)
    }

    /// Returns all column builders, in the batch's column order.
    pub fn columns(&mut self) -> &mut [ColumnBuilder] {
        &mut self.columns
    }

    /// Assigns the next `rows` rows to `table`.
    #[inline]
    pub fn rows_of(&mut self, table: Table, rows: usize) {
        self.runs.push(table, rows);
    }

    /// Appends one row.
    ///
    /// # Errors
    /// [`Code::ColumnCount`] for the wrong number of values, [`Code::KeyNull`] for a NULL in a composite key, or an
    /// error from [`ColumnBuilder::append`]. The row is not added.
    pub fn push(&mut self, table: Table, row: &[Value]) -> Result<()> {
        self.check_count(row.len())?;
        if let Some(key) = self.key
            && row.get(key) == Some(&Value::Null)
        {
            let name = self.columns.get(key).map_or("", |column| &column.column().name);
            return Err(Error::with(Code::KeyNull, name));
        }
        let refused = self
            .columns
            .iter_mut()
            .zip(row)
            .enumerate()
            .find_map(|(index, (column, value))| column.append(value).err().map(|error| (index, error)));
        if let Some((filled, error)) = refused {
            for column in self.columns.iter_mut().take(filled) {
                column.pop()?;
            }
            return Err(error);
        }
        self.rows_of(table, 1);
        Ok(())
    }

    /// Appends rows to `table` from arrays of equal length, one per column.
    ///
    /// # Errors
    /// [`Code::ColumnCount`] or [`Code::WrongValueType`] if the arrays do not match the batch's columns.
    pub fn push_arrays(&mut self, table: Table, arrays: &[ArrayRef]) -> Result<()> {
        self.push_arrays_of(&[(table, arrays.first().map_or(0, |array| array.len()))], arrays)
    }

    /// The same for rows of several tables: whose they are, and how many each, in the order of the rows.
    pub(crate) fn push_arrays_of(&mut self, tables: &[(Table, usize)], arrays: &[ArrayRef]) -> Result<()> {
        self.check_count(arrays.len())?;
        let rows = tables.iter().map(|(_, rows)| rows).sum();
        let fits = |(column, array): (&ColumnBuilder, &ArrayRef)| column.takes(array, rows);
        self.columns.iter().zip(arrays).try_for_each(fits)?;
        for (column, array) in self.columns.iter_mut().zip(arrays) {
            column.append_array(Arc::clone(array))?;
        }
        tables.iter().for_each(|(table, rows)| self.rows_of(*table, *rows));
        Ok(())
    }

    fn check_count(&self, given: usize) -> Result<()> {
        if given == self.columns.len() {
            return Ok(());
        }
        Err(Error::with(Code::ColumnCount, format!("needed={} given={given}", self.columns.len())))
    }

    pub(super) fn finish(mut self) -> Result<Finished> {
        let rows = self.len();
        if let Some(odd) = self.columns.iter().find(|column| column.len() != rows) {
            let text = format!("column={} values={} rows={rows}", odd.column().name, odd.len());
            return Err(Error::with(Code::ColumnCount, text));
        }
        let arrays = self.columns.iter_mut().map(ColumnBuilder::finish).collect::<Result<Vec<_>>>()?;
        let columns = self.ids.into_iter().zip(arrays).collect();
        let Self { tables, runs, merges_repeats, .. } = self;
        Ok(Finished { columns, tables, runs, merges_repeats })
    }
}

/// Converts a tag to its type. The vnode checks it again.
fn fit_tag(column: &TargetColumn, tag: &Value) -> Result<Value> {
    let data_type = column.column.data_type;
    let wrong = |code| Error::with(code, format!("tag={} type={data_type} value={tag}", column.column.name));
    let unsigned =
        matches!(data_type, DataType::UTinyInt | DataType::USmallInt | DataType::UInt | DataType::UBigInt);
    Ok(match (data_type, tag) {
        (_, Value::Null) => Value::Null,
        (DataType::Bool, Value::Bool(_))
        | (DataType::Float, Value::Float(_))
        | (DataType::Double, Value::Double(_))
        | (DataType::Timestamp, Value::Timestamp(_)) => tag.clone(),
        (DataType::Double, Value::Float(v)) => Value::Double(f64::from(*v)),
        #[expect(clippy::cast_possible_truncation, reason = "FLOAT keeps what 32 bits hold")]
        (DataType::Float, Value::Double(v)) => Value::Float(*v as f32),
        (DataType::Timestamp, Value::Int(v)) => Value::Timestamp(*v),
        (DataType::Varchar(_) | DataType::NChar(_) | DataType::Json, Value::Text(text)) => {
            if !data_type.fits(text) {
                return Err(wrong(Code::ValueTooLong));
            }
            tag.clone()
        }
        (DataType::Varbinary(_) | DataType::Geometry(_), Value::Bytes(bytes)) => {
            if !data_type.fits_bytes(bytes) {
                return Err(wrong(Code::ValueTooLong));
            }
            tag.clone()
        }
        (_, Value::Int(v)) if unsigned => {
            Value::UInt(u64::try_from(*v).map_err(|_| wrong(Code::OutOfRange))?)
        }
        (_, Value::UInt(_)) if unsigned => tag.clone(),
        (_, Value::Int(_)) if data_type.is_integer() => tag.clone(),
        (_, Value::UInt(v)) if data_type.is_integer() => {
            Value::Int(i64::try_from(*v).map_err(|_| wrong(Code::OutOfRange))?)
        }
        _ => return Err(wrong(Code::WrongValueType)),
    })
}
