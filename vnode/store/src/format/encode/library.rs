//! Encodes BLOBs and decimals of more than 18 digits with the `parquet` crate's column writer.

use std::collections::BTreeSet;
use std::sync::Arc;

use arrow_array::ArrayRef;
use arrow_array::cast::AsArray;
use arrow_array::types::Decimal128Type;
use arrow_schema::{FieldRef, Schema};
use parquet::arrow::ArrowSchemaConverter;
use parquet::arrow::arrow_writer::{ArrowColumnWriter, ArrowRowGroupWriterFactory, compute_leaves};
use parquet::basic::{Compression, Encoding, ZstdLevel};
use parquet::errors::{ParquetError, Result};
use parquet::file::properties::{EnabledStatistics, WriterProperties};
use parquet::file::writer::SerializedFileWriter;
use proto::size::parts;

use super::chunk::PAGE_ROWS;

/// Bytes of values per write to a column. The writer checks the size of a page only after many rows of one write.
const WRITE_BYTES: usize = 1 << 20;
/// Decimals that decide whether a chunk has a dictionary.
const SAMPLE_VALUES: usize = 8_192;

/// A writer for one chunk of `field`, which begins with the rows of `first`.
pub(super) fn column_writer(field: &FieldRef, first: &ArrayRef, level: i32) -> Result<ArrowColumnWriter> {
    let properties = WriterProperties::builder()
        .set_compression(Compression::ZSTD(ZstdLevel::try_new(level).unwrap_or_default()))
        .set_data_page_row_count_limit(PAGE_ROWS);
    let properties = match first.as_primitive_opt::<Decimal128Type>() {
        Some(decimals) => {
            let sample: Vec<i128> = decimals.iter().flatten().take(SAMPLE_VALUES).collect();
            let repeats = 2 * sample.iter().collect::<BTreeSet<_>>().len() <= sample.len();
            properties.set_dictionary_enabled(repeats).set_encoding(Encoding::BYTE_STREAM_SPLIT)
        }
        // With a dictionary or shared prefixes, one page of repeated BLOBs could decode to gigabytes.
        None => properties
            .set_dictionary_enabled(false)
            .set_encoding(Encoding::PLAIN)
            .set_statistics_enabled(EnabledStatistics::None),
    };
    // Only a file can create column writers.
    let schema = Arc::new(Schema::new([Arc::clone(field)]));
    let root = ArrowSchemaConverter::new().convert(&schema)?.root_schema_ptr();
    let file = SerializedFileWriter::new(std::io::sink(), root, Arc::new(properties.build()))?;
    let writer = ArrowRowGroupWriterFactory::new(&file, schema).create_column_writers(0)?.pop();
    writer.ok_or_else(|| ParquetError::General(format!("column {} has no leaf", field.name())))
}

pub(super) fn write(writer: &mut ArrowColumnWriter, field: &FieldRef, array: &ArrayRef) -> Result<()> {
    for part in parts(std::slice::from_ref(array), array.len(), array.len(), WRITE_BYTES) {
        for leaf in compute_leaves(field, &array.slice(part.start, part.len()))? {
            writer.write(&leaf)?;
        }
    }
    Ok(())
}
