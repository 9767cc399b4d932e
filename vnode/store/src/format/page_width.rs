//! Estimates decoded row sizes from the page index. Decoded rows can be far larger than encoded ones, so readers
//! need this to bound the memory of a batch.

use parquet::basic::{ConvertedType, Type};
use parquet::file::metadata::ParquetMetaData;

/// Average decoded bytes per row in the widest page of a leaf column. Single rows within a page may be wider.
pub(crate) fn row_bytes_max(metadata: &ParquetMetaData, leaf: usize) -> u64 {
    let column = metadata.file_metadata().schema_descr().column(leaf);
    match column.physical_type() {
        _ if column.converted_type() == ConvertedType::DECIMAL => size_of::<i128>() as u64,
        Type::BOOLEAN => 1,
        Type::INT32 | Type::FLOAT => 4,
        Type::INT64 | Type::DOUBLE => 8,
        Type::INT96 => 12,
        Type::FIXED_LEN_BYTE_ARRAY => u64::try_from(column.type_length()).unwrap_or_default(),
        Type::BYTE_ARRAY => {
            let groups = 0..metadata.num_row_groups();
            groups.map(|group| text_bytes_max(metadata, group, leaf)).max().unwrap_or_default()
                + size_of::<i32>() as u64
        }
    }
}

/// The same estimate for a variable-length column in one row group.
fn text_bytes_max(metadata: &ParquetMetaData, group: usize, leaf: usize) -> u64 {
    let Some(rows) = metadata.row_groups().get(group) else { return 0 };
    let group_rows = rows.num_rows();
    let pages = metadata.offset_index().and_then(|index| index.get(group)?.get(leaf));
    let sizes = pages.and_then(|pages| pages.unencoded_byte_array_data_bytes());
    if let (Some(pages), Some(sizes)) = (pages, sizes) {
        let starts = pages.page_locations().iter().map(|page| page.first_row_index);
        let ends = starts.clone().skip(1).chain([group_rows]);
        return starts
            .zip(ends)
            .zip(sizes)
            .map(|((start, end), bytes)| per_row(*bytes, end - start))
            .max()
            .unwrap_or(0);
    }
    // Without per-page sizes, use the average of the column chunk.
    let Some(chunk) = rows.columns().get(leaf) else { return 0 };
    per_row(chunk.unencoded_byte_array_data_bytes().unwrap_or_else(|| chunk.uncompressed_size()), group_rows)
}

fn per_row(bytes: i64, rows: i64) -> u64 {
    u64::try_from(bytes).unwrap_or_default().div_ceil(u64::try_from(rows).unwrap_or_default().max(1))
}
