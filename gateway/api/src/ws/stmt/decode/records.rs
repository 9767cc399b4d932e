//! Decodes the bind data of stmt2, which consists of column records.
//!
//! A record is its total length, a type, a count, a NULL flag for each value, an optional length for each value, and the
//! values. A fixed-width NULL takes space unless all values are NULL.

use std::fmt::Display;
use std::sync::Arc;

use arrow::array::{ArrayRef, Int32Array, Int32DictionaryArray};
use arrow::datatypes::DataType;
use model::{Error, Result};
use query::binding::PARAMETERS_MAX;

use super::column::{ARRAY_BYTES, Budget, Column, JSON, arrow_type};
use super::cursor::{Cursor, malformed};
use crate::ws::request::protocol_error;

/// Bound rows. Every array has a value for each row.
pub(in crate::ws::stmt) struct Rows {
    /// At most one array.
    pub names: Vec<ArrayRef>,
    pub tags: Vec<ArrayRef>,
    pub columns: Vec<ArrayRef>,
}

/// Turns arrays with a value for each table into arrays with one for each row, without copying the values.
pub(in crate::ws::stmt) fn repeat(
    arrays: impl IntoIterator<Item = ArrayRef>,
    table_of_row: &Int32Array,
) -> Result<Vec<ArrayRef>> {
    let repeated =
        arrays.into_iter().map(|values| Int32DictionaryArray::try_new(table_of_row.clone(), values));
    repeated.map(|array| Ok(Arc::new(array.map_err(Error::internal)?) as ArrayRef)).collect()
}

/// `stmt2_bind_exec`: one record for each parameter.
pub(in crate::ws::stmt) fn by_parameter(body: &[u8], budget: &mut Budget) -> Result<Vec<Rows>> {
    let data = sized(&mut Cursor(body))?;
    let mut header = data.at(4)?;
    let (rows, _tables, count, offset) = (header.u32()?, header.u32()?, header.u32()?, header.u32()?);
    let columns = records(data.at(offset)?, count)?.into_iter().map(|record| {
        let mut column = Column::new(arrow_type(record.type_number)?, budget)?;
        record.append_to(&mut column, rows, budget)?;
        column.finish()
    });
    Ok(vec![Rows { names: Vec::new(), tags: Vec::new(), columns: columns.collect::<Result<_>>()? }])
}

/// `stmt2_bind`: a name, tags and columns for each table. Consecutive tables with equal types share their arrays.
pub(in crate::ws::stmt) fn by_table(body: &[u8], budget: &mut Budget) -> Result<Vec<Rows>> {
    let mut body = Cursor(body);
    if body.i32()? >= 0 {
        return Err(Error::not_supported("binding a single column")
            .hint("bind all columns, with the column index -1"));
    }
    let data = sized(&mut body)?;
    let mut header = data.at(4)?;
    let (tables, tag_count, column_count) = (header.u32()?, header.u32()?, header.u32()?);
    let mut section = |width| Section::open(data, header.u32()?, tables, width);
    let (mut names, mut tags, mut columns) = (section(2)?, section(4)?, section(4)?);
    if tables > data.0.len() {
        return Err(malformed("the data is too short for its number of tables"));
    }
    let mut groups: Vec<Group> = Vec::new();
    for _ in 0..tables {
        let table = Table {
            name: names.as_mut().map(Section::name).transpose()?,
            tags: tags.as_mut().map_or(Ok(Vec::new()), |section| section.records(tag_count))?,
            columns: columns.as_mut().map_or(Ok(Vec::new()), |section| section.records(column_count))?,
        };
        match groups.last_mut() {
            Some(group) if table.types().eq(group.types.iter().copied()) => group.add(table, budget)?,
            _ => groups.push(Group::new(table, budget)?),
        }
    }
    groups.into_iter().map(Group::finish).collect()
}

/// Takes a structure that starts with its total length.
fn sized<'a>(cursor: &mut Cursor<'a>) -> Result<Cursor<'a>> {
    let length = cursor.at(0)?.u32()?;
    cursor.items(length, 1)
}

/// A length for each table, followed by the tables' data.
struct Section<'a> {
    lengths: Cursor<'a>,
    data: Cursor<'a>,
}

impl<'a> Section<'a> {
    fn open(message: Cursor<'a>, offset: usize, tables: usize, length_bytes: usize) -> Result<Option<Self>> {
        if offset == 0 {
            return Ok(None);
        }
        let mut data = message.at(offset)?;
        Ok(Some(Self { lengths: data.items(tables, length_bytes)?, data }))
    }

    fn name(&mut self) -> Result<&'a [u8]> {
        self.data
            .take(self.lengths.u16()?)?
            .strip_suffix(&[0])
            .ok_or_else(|| malformed("a table name does not end in NUL"))
    }

    fn records(&mut self, count: usize) -> Result<Vec<Record<'a>>> {
        records(self.data.items(self.lengths.u32()?, 1)?, count)
    }
}

fn records(mut data: Cursor<'_>, count: usize) -> Result<Vec<Record<'_>>> {
    if count > PARAMETERS_MAX {
        return Err(malformed(format_args!("{count} columns")));
    }
    // The Node connector sends columns of unequal length as records that contradict their own counts.
    let read = |number| {
        Record::read(&mut data)
            .map_err(|_| length_error(format_args!("the values of column {number} do not match their count")))
    };
    (1..=count).map(read).collect()
}

/// Programs written for TDengine match the first words.
fn length_error(detail: impl Display) -> Error {
    protocol_error(format!("bind data length error: {detail}"))
        .hint("bind the same number of values for each column")
}

struct Record<'a> {
    type_number: usize,
    null_flags: &'a [u8],
    lengths: Cursor<'a>,
    values: Cursor<'a>,
}

impl<'a> Record<'a> {
    fn read(data: &mut Cursor<'a>) -> Result<Self> {
        let mut record = sized(data)?.at(4)?;
        let (type_number, count) = (record.u32()?, record.u32()?);
        let null_flags = record.take(count)?;
        let has_lengths = record.array()? != [0];
        let lengths = record.items(if has_lengths { count } else { 0 }, 4)?;
        let value_bytes = record.u32()?;
        Ok(Self { type_number, null_flags, lengths, values: record.items(value_bytes, 1)? })
    }

    /// The Node connector repeats a tag for each of the table's `rows`. As in an INSERT, the first value counts.
    fn without_repeats(mut self, rows: usize, width: Option<usize>) -> Result<Self> {
        if let Some(first) = self.null_flags.get(..1)
            && (2..=rows).contains(&self.null_flags.len())
        {
            self.null_flags = first;
            if first == [0] {
                let length = width.map_or_else(|| self.lengths.at(0)?.u32(), Ok)?;
                self.values = self.values.items(length, 1)?;
            }
        }
        Ok(self)
    }

    fn append_to(mut self, column: &mut Column, rows: usize, budget: &mut Budget) -> Result<()> {
        if self.null_flags.len() != rows {
            return Err(length_error(format_args!(
                "a column has {} values instead of {rows}",
                self.null_flags.len()
            )));
        }
        // The flag 2 asks to keep the stored value, which NULL would overwrite.
        if self.null_flags.iter().any(|&flag| flag > 1) {
            return Err(Error::not_supported("NULL flags other than 0 and 1")
                .hint("omit the column to keep its values"));
        }
        if !self.null_flags.contains(&0) {
            return (0..rows).try_for_each(|_| column.push(None, budget));
        }
        for &flag in self.null_flags {
            let length = column.width.map_or_else(|| self.lengths.u32(), Ok)?;
            let value = self.values.take(length)?;
            // The Python connector encodes a JSON document once more, as a JSON string.
            let unquoted: Option<String> =
                if self.type_number == JSON { serde_json::from_slice(value).ok() } else { None };
            let value = unquoted.as_ref().map_or(value, String::as_bytes);
            column.push((flag == 0).then_some(value), budget)?;
        }
        if self.values.0.is_empty() {
            Ok(())
        } else {
            Err(malformed("a column has more bytes than its values take"))
        }
    }
}

struct Table<'a> {
    name: Option<&'a [u8]>,
    tags: Vec<Record<'a>>,
    columns: Vec<Record<'a>>,
}

impl Table<'_> {
    fn types(&self) -> impl Iterator<Item = usize> {
        self.tags.iter().chain(&self.columns).map(|record| record.type_number)
    }
}

/// Tables whose records have the same types.
struct Group {
    types: Vec<usize>,
    names: Option<Column>,
    tags: Vec<Column>,
    columns: Vec<Column>,
    tables: i32,
    table_of_row: Vec<i32>,
}

impl Group {
    fn new(first: Table<'_>, budget: &mut Budget) -> Result<Self> {
        budget.spend(ARRAY_BYTES * (1 + first.tags.len()))?;
        let names = first.name.map(|_| Column::new(DataType::Utf8, budget)).transpose()?;
        let mut tags = first
            .types()
            .map(|number| Column::new(arrow_type(number)?, budget))
            .collect::<Result<Vec<_>>>()?;
        let columns = tags.split_off(first.tags.len());
        let mut group = Self {
            types: first.types().collect(),
            names,
            tags,
            columns,
            tables: 0,
            table_of_row: Vec::new(),
        };
        group.add(first, budget).map(|()| group)
    }

    fn add(&mut self, table: Table<'_>, budget: &mut Budget) -> Result<()> {
        let rows = table.columns.first().map_or(1, |record| record.null_flags.len());
        if let Some(names) = &mut self.names {
            names.push(table.name, budget)?;
        }
        for (record, tag) in table.tags.into_iter().zip(&mut self.tags) {
            record.without_repeats(rows, tag.width)?.append_to(tag, 1, budget)?;
        }
        for (record, column) in table.columns.into_iter().zip(&mut self.columns) {
            record.append_to(column, rows, budget)?;
        }
        budget.spend(rows * size_of::<i32>())?;
        self.table_of_row.extend(std::iter::repeat_n(self.tables, rows));
        self.tables += 1;
        Ok(())
    }

    fn finish(self) -> Result<Rows> {
        let finish =
            |columns: Vec<Column>| columns.into_iter().map(Column::finish).collect::<Result<Vec<_>>>();
        let keys = Int32Array::from(self.table_of_row);
        Ok(Rows {
            names: repeat(self.names.map(Column::finish).transpose()?, &keys)?,
            tags: repeat(finish(self.tags)?, &keys)?,
            columns: finish(self.columns)?,
        })
    }
}
