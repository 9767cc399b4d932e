//! Chooses how a column chunk is encoded: each candidate encodes a sample, the smallest result after compression wins.

use std::sync::Arc;

use arrow_array::ArrayRef;
use arrow_schema::{DataType, Field, SchemaRef};
use parquet::arrow::ArrowSchemaConverter;
use parquet::arrow::arrow_writer::{ArrowRowGroupWriterFactory, compute_leaves};
use parquet::basic::{Compression, Encoding, ZstdLevel};
use parquet::errors::Result;
use parquet::file::properties::{EnabledStatistics, WriterProperties, WriterPropertiesBuilder};
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::types::{ColumnPath, TypePtr};

use super::schema::is_blob;

/// Rows of a sample: enough to hold several tables or several pages of one.
pub(crate) const SAMPLE_ROWS: usize = 32 * 1024;
/// Rows per data page, which is the least that a point query decodes per column.
const PAGE_ROWS: usize = 4_096;
/// Bytes of BLOB values per write to a column. Parquet checks the size of a page only after many rows of one write.
pub(crate) const BLOB_WRITE_BYTES: usize = 1 << 20;

/// zstd levels by kind of job. See `docs/decisions/0011-data-file-compression.md` for measurements.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CompressionLevels {
    /// Level for flushes. A slow flush stalls writers, and compaction rewrites its files anyway.
    pub flush: i32,
    /// Level for compaction, whose files are long-lived.
    pub compaction: i32,
}

impl Default for CompressionLevels {
    fn default() -> Self {
        Self { flush: 1, compaction: 3 }
    }
}

/// Encoding of one column chunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Choice {
    Dictionary,
    Plain(Encoding),
}

/// Candidate encodings for a column. The most likely one comes first and wins ties.
fn candidates(field: &Field) -> &'static [Choice] {
    use Choice::{Dictionary, Plain};
    match field.data_type() {
        // With a dictionary or shared prefixes, one page of repeated values could decode to gigabytes.
        DataType::Binary if is_blob(field) => &[Plain(Encoding::PLAIN)],
        DataType::Boolean => &[Plain(Encoding::PLAIN), Plain(Encoding::RLE)],
        DataType::Float32 | DataType::Float64 => {
            &[Plain(Encoding::BYTE_STREAM_SPLIT), Dictionary, Plain(Encoding::PLAIN)]
        }
        DataType::Int8
        | DataType::Int16
        | DataType::Int32
        | DataType::Int64
        | DataType::UInt8
        | DataType::UInt16
        | DataType::UInt32
        | DataType::UInt64
        | DataType::Decimal128(..=18, _)
        | DataType::Timestamp(..) => &[
            Plain(Encoding::DELTA_BINARY_PACKED),
            Dictionary,
            Plain(Encoding::BYTE_STREAM_SPLIT),
            Plain(Encoding::PLAIN),
        ],
        // Past 18 digits, Parquet stores decimals as fixed-length byte arrays instead of integers.
        DataType::Decimal128(..) => &[Plain(Encoding::BYTE_STREAM_SPLIT), Dictionary, Plain(Encoding::PLAIN)],
        DataType::Utf8 | DataType::Binary => {
            &[Dictionary, Plain(Encoding::DELTA_LENGTH_BYTE_ARRAY), Plain(Encoding::DELTA_BYTE_ARRAY)]
        }
        // tbname, which is one value over many rows, and _set, which has few values.
        _ => &[Dictionary],
    }
}

/// The first candidate that needs no dictionary.
fn likeliest_plain(field: &Field) -> Option<Encoding> {
    candidates(field).iter().find_map(|candidate| match candidate {
        Choice::Plain(encoding) => Some(*encoding),
        Choice::Dictionary => None,
    })
}

/// Chooses an encoding for each column, given its first rows in `sample`.
///
/// With more than [`SAMPLE_ROWS`] rows, only the marginal size of the later rows counts. The first rows fill a
/// dictionary that then serves the whole row group.
pub(crate) fn choose(
    schema: &SchemaRef,
    root: &TypePtr,
    sample: &[ArrayRef],
    level: i32,
) -> Result<Vec<Choice>> {
    let options: Vec<&[Choice]> = schema.fields().iter().map(|f| candidates(f)).collect();
    let first = |options: &[Choice]| options.first().copied().unwrap_or(Choice::Dictionary);
    let mut best: Vec<(Choice, i64)> = options.iter().map(|options| (first(options), i64::MAX)).collect();
    let rows = sample.first().map_or(0, |array| array.len());
    let (first_rows, rows) = if rows > SAMPLE_ROWS { (SAMPLE_ROWS / 2, SAMPLE_ROWS) } else { (0, rows) };
    let rounds = options.iter().map(|options| options.len()).max().unwrap_or_default();
    for round in 0..rounds {
        // One writer encodes all columns, each with its candidate of this round.
        let tried: Vec<Option<Choice>> =
            options.iter().map(|options| options.get(round).copied().filter(|_| options.len() > 1)).collect();
        let mut bytes = encoded_bytes(schema, root, sample, rows, &tried, level)?;
        if first_rows > 0 {
            let before = encoded_bytes(schema, root, sample, first_rows, &tried, level)?;
            bytes.iter_mut().zip(before).for_each(|(bytes, before)| *bytes -= before);
        }
        for ((choice, bytes), best) in tried.iter().zip(bytes).zip(&mut best) {
            if let Some(choice) = choice
                && bytes < best.1
            {
                *best = (*choice, bytes);
            }
        }
    }
    Ok(best.into_iter().map(|(choice, _)| choice).collect())
}

/// Encoded size of the first `rows` of each column that has a candidate; 0 for the others.
fn encoded_bytes(
    schema: &SchemaRef,
    root: &TypePtr,
    sample: &[ArrayRef],
    rows: usize,
    tried: &[Option<Choice>],
    level: i32,
) -> Result<Vec<i64>> {
    let choices: Vec<Choice> = tried.iter().map(|choice| choice.unwrap_or(Choice::Dictionary)).collect();
    let writers = column_writers(schema, root, &choices, level)?;
    let columns = schema.fields().iter().zip(sample).zip(tried);
    let bytes = writers.into_iter().zip(columns).map(|(mut writer, ((field, array), choice))| {
        if choice.is_none() {
            return Ok(0);
        }
        for leaf in compute_leaves(field, &array.slice(0, rows))? {
            writer.write(&leaf)?;
        }
        Ok(i64::try_from(writer.close()?.close().bytes_written).unwrap_or(i64::MAX))
    });
    bytes.collect()
}

/// Writers of the columns of one row group.
pub(crate) fn column_writers(
    schema: &SchemaRef,
    root: &TypePtr,
    choices: &[Choice],
    level: i32,
) -> Result<Vec<parquet::arrow::arrow_writer::ArrowColumnWriter>> {
    // Encodings are file-level properties, so per-row-group encodings need the writer factory of a dummy file.
    let mut builder = base_properties(level);
    for (field, choice) in schema.fields().iter().zip(choices) {
        let path = ColumnPath::from(field.name().as_str());
        if is_blob(field) {
            builder = builder.set_column_statistics_enabled(path.clone(), EnabledStatistics::None);
        }
        builder = match choice {
            Choice::Dictionary => {
                let builder = builder.set_column_dictionary_enabled(path.clone(), true);
                // The fallback encoding for when the dictionary is full.
                match likeliest_plain(field) {
                    Some(encoding) => builder.set_column_encoding(path, encoding),
                    None => builder,
                }
            }
            Choice::Plain(encoding) => builder
                .set_column_dictionary_enabled(path.clone(), false)
                .set_column_encoding(path, *encoding),
        };
    }
    let file = SerializedFileWriter::new(std::io::sink(), Arc::clone(root), Arc::new(builder.build()))?;
    ArrowRowGroupWriterFactory::new(&file, Arc::clone(schema)).create_column_writers(0)
}

/// Properties that all columns share.
pub(crate) fn base_properties(level: i32) -> WriterPropertiesBuilder {
    WriterProperties::builder()
        .set_created_by(concat!("tidemark version ", env!("CARGO_PKG_VERSION")).to_owned())
        .set_compression(Compression::ZSTD(ZstdLevel::try_new(level).unwrap_or_default()))
        .set_data_page_row_count_limit(PAGE_ROWS)
}

/// The Parquet form of a schema.
pub(crate) fn parquet_root(schema: &SchemaRef) -> Result<TypePtr> {
    Ok(ArrowSchemaConverter::new().schema_root("rows").convert(schema)?.root_schema_ptr())
}
