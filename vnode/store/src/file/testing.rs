//! Builds data files of one table for tests.

use model::{TableUid, Version};
use parquet::arrow::ArrowWriter;
use parquet::file::metadata::KeyValue;

use crate::format::table_index::{self, TableIndex};
use crate::manifest::FileMeta;

/// Ends a file with a table index that gives all `rows` to table 1.
pub(super) fn finish(mut writer: ArrowWriter<Vec<u8>>, rows: u64) -> Vec<u8> {
    writer.flush().unwrap();
    let mut tables = TableIndex::default();
    tables.push(TableUid(1), rows, 0, 0);
    let index = tables.encode().unwrap();
    let place = format!("{},{},{}", writer.bytes_written(), index.len(), crc32fast::hash(&index));
    writer.write_all(&index).unwrap();
    writer.append_key_value_metadata(KeyValue::new(table_index::KEY.to_owned(), place));
    writer.into_inner().unwrap()
}

/// The manifest entry of such a file, without the size and checksum of its footer.
pub(super) fn file_meta(name: &str, content: &[u8], rows: u64) -> FileMeta {
    FileMeta {
        name: name.to_owned(),
        owner: TableUid(1),
        bucket: 0,
        generation: 1,
        rows,
        tables: 1,
        first_table: TableUid(1),
        last_table: TableUid(1),
        first_version: Version(1),
        last_version: Version(1),
        first_tick: 0,
        last_tick_inclusive: 0,
        partial: false,
        bytes: content.len() as u64,
        checksum: crc32fast::hash(content),
        footer_bytes: 0,
        footer_checksum: 0,
        remote: None,
    }
}
