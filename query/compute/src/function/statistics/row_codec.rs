//! Keeps rows in aggregation states as bytes in Arrow's row format, which compare like the values.

use arrow::array::{ArrayRef, new_null_array};
use arrow::compute::cast;
use arrow::row::{RowConverter, Rows, SortField};
use arrow_schema::{DataType as Arrow, Field, Fields};
use datafusion::common::{Result as DfResult, internal_datafusion_err};

use crate::function::selector;

/// The types of the arguments after the first `heads`. That number may come from another node's plan.
pub(in crate::function) fn value_types(arguments: &[Arrow], heads: usize) -> DfResult<&[Arrow]> {
    arguments.get(heads..).ok_or_else(|| internal_datafusion_err!("a key and a time expected"))
}

/// The fields of the struct that returns values of these types. Dictionaries become plain values.
pub(in crate::function) fn value_fields(types: &[Arrow]) -> Vec<Field> {
    let field = |(index, data_type): (usize, &Arrow)| {
        let plain = if let Arrow::Dictionary(_, values) = data_type { &**values } else { data_type };
        Field::new(selector::field(index), plain.clone(), true)
    };
    types.iter().enumerate().map(field).collect()
}

/// Encodes `columns`, of which there must be at least one, in ascending order.
pub(in crate::function) fn encode(columns: &[ArrayRef]) -> DfResult<Rows> {
    Ok(converter(columns.iter().map(|column| column.data_type()))?.convert_columns(columns)?)
}

/// Reverses [`encode`] for columns of `types`. `None` becomes a row of NULLs.
pub(in crate::function) fn decode<'a>(
    types: &[Arrow],
    rows: impl Iterator<Item = Option<&'a [u8]>>,
) -> DfResult<Vec<ArrayRef>> {
    let converter = converter(types.iter())?;
    let nulls: Vec<ArrayRef> = types.iter().map(|data_type| new_null_array(data_type, 1)).collect();
    let (nulls, parser) = (converter.convert_columns(&nulls)?, converter.parser());
    let rows = rows.map(|row| row.map_or_else(|| nulls.row(0), |bytes| parser.parse(bytes)));
    let fields = Fields::from(value_fields(types));
    let columns = converter.convert_rows(rows)?;
    columns.iter().zip(&fields).map(|(column, field)| Ok(cast(column, field.data_type())?)).collect()
}

fn converter<'a>(types: impl Iterator<Item = &'a Arrow>) -> DfResult<RowConverter> {
    Ok(RowConverter::new(types.cloned().map(SortField::new).collect())?)
}
