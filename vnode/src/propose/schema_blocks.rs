//! The schema blocks that Data records list, which give the names of their columns to a reader of the bare WAL.

use std::collections::HashMap;

use model::{Result, TableSchema, TableUid};
use wal::{SchemaBlock, SchemaKey};

use crate::record::schema::{StoredSchema, key};

/// Bounds the cache, which would otherwise have an entry for every normal table and schema version.
const CACHE_BYTES_MAX: usize = 2 << 20;
/// What the cache holds for a block besides its bytes.
const ENTRY_BYTES: usize = size_of::<(SchemaKey, SchemaBlock)>();
/// A schema is listed if it has at most this many more columns and tags than twice those of the rows. Otherwise narrow
/// writes to a wide table would cost in proportion to the table.
const SPARE_COLUMNS_MAX: usize = 64;

/// A cache of encoded schema blocks.
#[derive(Debug, Default)]
pub(crate) struct SchemaBlocks {
    blocks: HashMap<SchemaKey, SchemaBlock>,
    bytes: usize,
}

impl SchemaBlocks {
    /// The block for rows that have `columns` of the schema's columns, unless it is out of proportion to them.
    pub(super) fn get(
        &mut self,
        owner: TableUid,
        name: &str,
        schema: &TableSchema,
        columns: usize,
    ) -> Result<Option<SchemaBlock>> {
        if schema.columns.len() + schema.tags.len() > 2 * columns + SPARE_COLUMNS_MAX {
            return Ok(None);
        }
        if let Some(block) = self.blocks.get(&key(owner, schema.version)) {
            return Ok(Some(block.clone()));
        }
        let block = StoredSchema { name: name.to_owned(), schema: schema.clone() }.block(owner)?;
        if self.bytes >= CACHE_BYTES_MAX {
            *self = Self::default();
        }
        self.bytes += ENTRY_BYTES + block.bytes.len();
        self.blocks.insert(block.key, block.clone());
        Ok(Some(block))
    }
}
