//! Records which float columns of a file have no NaN.
//!
//! Parquet's statistics ignore NaN, which SQL orders above all other values. The minimum and maximum of a float page
//! are therefore bounds only if the footer lists the page's column.

use arrow_array::ArrayRef;
use arrow_array::cast::AsArray as _;
use arrow_array::types::{Float32Type, Float64Type};
use arrow_schema::Schema;
use model::ColumnId;
use parquet::arrow::PARQUET_FIELD_ID_META_KEY;
use parquet::file::metadata::{KeyValue, ParquetMetaData};

/// Key in the footer's metadata. Its value is a comma-separated list of column ids.
const KEY: &str = "tidemark.nan_free";

/// The position and id of each float column that has had no NaN so far.
#[derive(Debug)]
pub(crate) struct NanFreeColumns(Vec<(usize, String)>);

impl NanFreeColumns {
    pub(crate) fn new(schema: &Schema) -> Self {
        let floats = schema.fields().iter().enumerate().filter(|(_, field)| field.data_type().is_floating());
        let ids = floats
            .filter_map(|(at, field)| Some((at, field.metadata().get(PARQUET_FIELD_ID_META_KEY)?.clone())));
        Self(ids.collect())
    }

    /// Checks the next rows. `columns` must match the schema.
    pub(crate) fn push(&mut self, columns: &[ArrayRef]) {
        self.0.retain(|(at, _)| columns.get(*at).is_some_and(|column| !may_have_nan(column)));
    }

    pub(crate) fn footer_entry(&self) -> KeyValue {
        let ids: Vec<&str> = self.0.iter().map(|(_, id)| id.as_str()).collect();
        KeyValue::new(KEY.to_owned(), ids.join(","))
    }
}

fn may_have_nan(column: &ArrayRef) -> bool {
    // The first pass has no branch and is vectorized. The second ignores the undefined values of NULLs.
    if let Some(doubles) = column.as_primitive_opt::<Float64Type>() {
        doubles.values().iter().fold(false, |found, value| found | value.is_nan())
            && doubles.iter().flatten().any(f64::is_nan)
    } else if let Some(floats) = column.as_primitive_opt::<Float32Type>() {
        floats.values().iter().fold(false, |found, value| found | value.is_nan())
            && floats.iter().flatten().any(f32::is_nan)
    } else {
        true
    }
}

/// Whether the file is known to have no NaN in a column. Files before data format 9 do not say.
pub(crate) fn is_nan_free(metadata: &ParquetMetaData, column: ColumnId) -> bool {
    let mut entries = metadata.file_metadata().key_value_metadata().into_iter().flatten();
    let ids = entries.find(|entry| entry.key == KEY).and_then(|entry| entry.value.as_deref());
    ids.is_some_and(|ids| ids.split(',').any(|id| id.parse() == Ok(column.0)))
}
