//! Encodes the data of a TMQ message: a head, then raw blocks that are each followed by their schema and table name.

use std::ops::Range;

use bytes::BufMut as _;
use client::{Block, Column, Message};
use model::{Result, varint};

use crate::ws::block;

const HEAD_VERSION: u8 = 100;
const LOG_OFFSET_TAG: u8 = 0x11;
const OFFSETS_BYTES: u32 = 18;
const ENTRY_HEAD_BYTES: usize = 18;
const BLOCK_COUNT_AT: usize = 5 + OFFSETS_BYTES as usize;

/// A payload under construction.
pub(super) struct Payload<'a> {
    pub bytes: Vec<u8>,
    pub blocks: Vec<EncodedBlock>,
    precision: u8,
    /// The source of the latest block, and its encoded schema.
    last: &'a Block,
    schema: Vec<u8>,
    /// A block's length precedes it as a varint, so it is encoded here first.
    scratch: Vec<u8>,
}

pub(super) struct EncodedBlock {
    /// The index of its source among the message's blocks.
    pub source: usize,
    pub rows: usize,
    /// Its place in the payload.
    pub bytes: Range<usize>,
}

impl<'a> Payload<'a> {
    pub fn new(message: &Message, first: &'a Block) -> Self {
        let mut bytes = vec![HEAD_VERSION];
        bytes.put_u32_le(OFFSETS_BYTES);
        for offset in [message.begin(), message.next()] {
            bytes.push(LOG_OFFSET_TAG);
            bytes.put_i64_le(offset);
        }
        bytes.put_u32_le(0);
        let (with_table_name, with_schema) = (first.table().is_some(), true);
        bytes.extend([with_table_name, with_schema].map(u8::from));
        let precision = block::precision_number(message.precision());
        Self {
            bytes,
            blocks: Vec::new(),
            precision,
            last: first,
            schema: schema(first.columns()),
            scratch: Vec::new(),
        }
    }

    /// Whether `source` has the schema and the table name length of the latest block.
    pub fn matches(&self, source: &Block) -> bool {
        self.has_schema_of(source) && self.last.table().map(str::len) == source.table().map(str::len)
    }

    fn has_schema_of(&self, source: &Block) -> bool {
        std::ptr::eq(self.last.columns(), source.columns()) || self.last.columns() == source.columns()
    }

    /// Appends `rows` of the shared batch of `source`, which is block `index` of the message.
    pub fn push(&mut self, index: usize, source: &'a Block, rows: Range<usize>) -> Result<()> {
        if !self.has_schema_of(source) {
            self.schema = schema(source.columns());
        }
        self.last = source;
        self.scratch.clear();
        block::encode(source.columns(), source.shared_batch().0.columns(), rows.clone(), &mut self.scratch)?;
        let out = &mut self.bytes;
        varint::put((ENTRY_HEAD_BYTES + self.scratch.len()) as u64, out);
        out.put_u64_le(1);
        // The protocol's only big-endian field.
        out.put_u64(rows.len() as u64);
        let is_compressed = 0;
        out.extend([is_compressed, self.precision]);
        let bytes = out.len()..out.len() + self.scratch.len();
        out.extend_from_slice(&self.scratch);
        out.extend_from_slice(&self.schema);
        if let Some(table) = source.table() {
            put_name(out, table);
        }
        self.blocks.push(EncodedBlock { source: index, rows: rows.len(), bytes });
        Ok(())
    }

    pub fn finish(mut self) -> (Vec<u8>, Vec<EncodedBlock>) {
        block::patch(&mut self.bytes, BLOCK_COUNT_AT, self.blocks.len());
        // The client's sleep time for replay. The server paces replay itself.
        self.bytes.put_u64_le(0);
        (self.bytes, self.blocks)
    }
}

fn schema(columns: &[Column]) -> Vec<u8> {
    let (version, flags) = (0, 1);
    let mut out = Vec::new();
    put_zigzag(&mut out, columns.len());
    put_zigzag(&mut out, version);
    for (id, column) in (1..).zip(columns) {
        out.extend([column.data_type.wire_id(), flags]);
        put_zigzag(&mut out, block::schema_bytes(column.data_type) as usize);
        put_zigzag(&mut out, id);
        put_name(&mut out, &column.name);
    }
    out
}

fn put_zigzag(out: &mut Vec<u8>, value: usize) {
    varint::put((value as u64) << 1, out);
}

fn put_name(out: &mut Vec<u8>, name: &str) {
    varint::put(name.len() as u64 + 1, out);
    out.extend_from_slice(name.as_bytes());
    out.push(0);
}
