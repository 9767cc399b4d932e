//! A result and the description of its columns.

use std::sync::Arc;

use arrow::array::{ArrayRef, BinaryArray, RecordBatch, RecordBatchOptions, StringArray};
use arrow::datatypes::{Field, Schema};
use engine::{ResultMemory, ResultStream};
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use model::Error;
use query::plan::OutputColumn;

use super::format::Format;
use super::types::{Type, modifier};
use crate::errors::PgResult;

/// A column as RowDescription shows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Column {
    pub name: String,
    /// `None` if its values are [`Encoded`].
    pub(super) value_type: Option<Type>,
    oid: u32,
    size: i16,
    modifier: i32,
}

impl Column {
    /// A column of a query.
    pub fn of(column: &OutputColumn) -> Self {
        let modifier = if column.logical_type.is_some() { -1 } else { modifier(column.data_type) };
        Self { modifier, ..Self::new(column.name.clone(), Type::of_column(column.sql_type())) }
    }

    /// A column of the type `text`.
    pub fn text(name: impl Into<String>) -> Self {
        Self::new(name.into(), Type::Text)
    }

    /// A column of any type, for [`Rows::of_encoded`].
    pub fn encoded(name: String, type_oid: u32, type_size: i16) -> Self {
        Self { name, value_type: None, oid: type_oid, size: type_size, modifier: -1 }
    }

    pub(super) fn new(name: String, value_type: Type) -> Self {
        Self { value_type: Some(value_type), ..Self::encoded(name, value_type.oid(), value_type.size()) }
    }

    pub fn type_oid(&self) -> u32 {
        self.oid
    }

    pub fn type_size(&self) -> i16 {
        self.size
    }

    pub fn type_modifier(&self) -> i32 {
        self.modifier
    }
}

/// A value that is already in both formats.
#[derive(Clone, Debug)]
pub(crate) struct Encoded {
    pub text: Vec<u8>,
    pub binary: Vec<u8>,
}

impl Encoded {
    /// The length of the text, the text and the binary form.
    fn pack(&self) -> Vec<u8> {
        [self.text.len().to_ne_bytes().as_slice(), &self.text, &self.binary].concat()
    }

    pub(super) fn unpack(packed: &[u8], format: Format) -> Option<&[u8]> {
        let (length, forms) = packed.split_first_chunk()?;
        let (text, binary) = forms.split_at_checked(usize::from_ne_bytes(*length))?;
        Some(if format == Format::Text { text } else { binary })
    }
}

/// The rows of a statement. Dropping them ends its query.
pub(crate) struct Rows {
    pub columns: Vec<Column>,
    pub batches: BoxStream<'static, model::Result<RecordBatch>>,
    /// Keep this until the client has received the last row.
    pub memory: Option<Arc<ResultMemory>>,
}

impl Rows {
    /// The rows of a query.
    pub fn of(result: ResultStream) -> Self {
        Self {
            columns: result.query.columns.iter().map(Column::of).collect(),
            batches: result.query.stream.map_err(query::from_datafusion).boxed(),
            memory: Some(result.memory),
        }
    }

    /// Rows with one text for each of `names`.
    pub fn of_texts(names: Vec<String>, rows: Vec<Vec<String>>) -> PgResult<Self> {
        let arrays = (0..names.len())
            .map(|index| Arc::new(StringArray::from_iter(rows.iter().map(|row| row.get(index)))) as ArrayRef);
        let arrays = arrays.collect();
        Self::in_memory(names.into_iter().map(Column::text).collect(), arrays, rows.len())
    }

    /// Rows under columns from [`Column::encoded`]. `None` is NULL.
    pub fn of_encoded(columns: Vec<Column>, rows: Vec<Vec<Option<Encoded>>>) -> PgResult<Self> {
        let arrays = (0..columns.len()).map(|index| {
            let values = rows.iter().map(|row| row.get(index).and_then(Option::as_ref).map(Encoded::pack));
            Arc::new(BinaryArray::from_iter(values)) as ArrayRef
        });
        let arrays = arrays.collect();
        Self::in_memory(columns, arrays, rows.len())
    }

    fn in_memory(columns: Vec<Column>, arrays: Vec<ArrayRef>, rows: usize) -> PgResult<Self> {
        let fields = arrays.iter().map(|array| Field::new("", array.data_type().clone(), true));
        let schema = Arc::new(Schema::new(Vec::from_iter(fields)));
        let options = RecordBatchOptions::new().with_row_count(Some(rows));
        let batch = RecordBatch::try_new_with_options(schema, arrays, &options).map_err(Error::internal)?;
        Ok(Self { columns, batches: stream::iter((rows > 0).then_some(Ok(batch))).boxed(), memory: None })
    }
}
