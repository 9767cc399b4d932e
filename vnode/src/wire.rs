//! Encodes the requests and responses that hold Arrow arrays, for calls between dnodes.
//!
//! A message is a postcard header followed by one [frame](proto::frame) for each block. Decoding copies no rows.

#[cfg(test)]
mod frozen_tests;

use std::fmt::Display;
use std::sync::Arc;

use arrow_array::ArrayRef;
use bytes::Bytes;
use model::{Code, ColumnId, Error, Result, TableUid, Value, Version};
use proto::frame;
use proto::write::{TableName, TableRun, WriteBlock};
use serde::{Deserialize, Serialize};

use crate::propose::{Ack, NewChildren, WriteRequest};
use crate::record::SnapshotCursor;
use crate::record::{Fence, WriteId};
use crate::subscribe::{
    Batch, BatchKind, Block, BlockSchema, NumberedBlock, Range, Read, RecordRun, RowBatch, RowBounds, Tables,
    Values,
};

/// A frame aligns its buffers relative to its start, so it stays valid at any multiple of this.
const FRAME_ALIGNMENT: usize = 64;

#[derive(Serialize, Deserialize)]
struct WriteHeader<R> {
    id: WriteId,
    blocks: Vec<WriteBlockHeader<R>>,
    replicated: bool,
    mark: u32,
    as_of_ns: Option<i64>,
    new_children: NewChildren,
    fence: Option<Fence>,
    generated: Vec<usize>,
}

/// `R` is a run: table name, tags, their ids and end row. It is borrowed for encoding and owned for decoding.
#[derive(Serialize, Deserialize)]
struct WriteBlockHeader<R> {
    stable: Option<TableUid>,
    columns: Vec<ColumnId>,
    runs: Vec<R>,
}

type OwnedRun = (String, Option<Vec<Value>>, Option<Box<[ColumnId]>>, u32);

impl WriteRequest {
    /// Encodes the request and its id for another dnode.
    ///
    /// # Errors
    /// A block has no columns, columns of different lengths, or an unsupported type.
    pub fn encode(&self, id: WriteId) -> Result<Bytes> {
        let blocks = self.blocks.iter().map(|block| WriteBlockHeader {
            stable: block.stable,
            columns: block.columns.iter().map(|(id, _)| *id).collect(),
            runs: block
                .runs
                .iter()
                .map(|TableRun { table, end }| (&table.name, &table.create_tags, &table.tag_ids, *end))
                .collect(),
        });
        let mut out = encode_header(&WriteHeader {
            id,
            blocks: blocks.collect(),
            replicated: self.replicated,
            mark: self.mark,
            as_of_ns: self.as_of_ns,
            new_children: self.new_children.clone(),
            fence: self.fence,
            generated: self.generated.clone(),
        })?;
        let columns = self.blocks.iter().flat_map(|block| &block.columns);
        out.reserve(columns.map(|(_, column)| frame::bytes_of(column) + FRAME_ALIGNMENT).sum());
        for block in &self.blocks {
            let columns: Vec<ArrayRef> = block.columns.iter().map(|(_, column)| Arc::clone(column)).collect();
            frame::encode(&columns, &mut out).map_err(invalid)?;
        }
        Ok(out.into())
    }

    /// Decodes the result of [`encode`](Self::encode), with [`Ack::Durable`]. The vnode validates the rows when they are
    /// written.
    ///
    /// # Errors
    /// The message is malformed.
    pub fn decode(bytes: Bytes) -> Result<(WriteId, Self)> {
        let (header, mut position): (WriteHeader<OwnedRun>, _) = decode_header(&bytes)?;
        let mut blocks = Vec::with_capacity(header.blocks.len());
        for WriteBlockHeader { stable, columns, runs } in header.blocks {
            let frame = frame::decode(&bytes, position).map_err(invalid)?;
            if frame.columns.len() != columns.len() {
                return Err(invalid("column count differs from the header"));
            }
            position = frame.end;
            let run = |(name, tags, tag_ids, end): OwnedRun| TableRun {
                table: Arc::new(TableName { tag_ids, ..TableName::new(name, tags) }),
                end,
            };
            let columns = columns.into_iter().zip(frame.columns).collect();
            blocks.push(WriteBlock { stable, columns, runs: runs.into_iter().map(run).collect() });
        }
        check_end(&bytes, position)?;
        let WriteHeader { id, replicated, mark, as_of_ns, new_children, fence, generated, .. } = header;
        Ok((
            id,
            Self { blocks, replicated, mark, as_of_ns, new_children, fence, generated, ack: Ack::Durable },
        ))
    }
}

#[derive(Serialize, Deserialize)]
enum ReadHeader {
    Batch(Box<BatchHeader>),
    CaughtUp(Range),
    NoTable(Range),
    Timeout(Range),
}

#[derive(Serialize, Deserialize)]
struct BatchHeader {
    kind: BatchKind,
    begin: Version,
    next: Version,
    /// The distinct schemas of the blocks.
    schemas: Vec<Arc<BlockSchema>>,
    blocks: Vec<BlockHeader>,
    json: String,
    skipped: Option<(Version, Version)>,
    truncated: bool,
    written_ns: i64,
    records: Vec<RecordRun>,
    range: Range,
    snapshot: Option<SnapshotCursor>,
}

#[derive(Serialize, Deserialize)]
struct BlockHeader {
    tables: Tables,
    /// Index into the batch's schemas.
    schema: usize,
    frame_bytes: usize,
}

impl Read {
    /// Encodes the result of a read for another dnode.
    ///
    /// # Errors
    /// A column has a type that frames do not carry.
    pub fn encode(&self) -> Result<Bytes> {
        let header = match self {
            Self::Batch(batch) => return encode_batch(batch),
            Self::CaughtUp(range) => ReadHeader::CaughtUp(*range),
            Self::NoTable(range) => ReadHeader::NoTable(*range),
            Self::Timeout(range) => ReadHeader::Timeout(*range),
        };
        encode_header(&header).map(Bytes::from)
    }

    /// Decodes and validates the result of [`encode`](Self::encode).
    ///
    /// # Errors
    /// The message is malformed.
    pub fn decode(bytes: Bytes) -> Result<Self> {
        let (header, mut position) = decode_header(&bytes)?;
        let read = match header {
            ReadHeader::Batch(header) => Self::Batch(Box::new(decode_batch(*header, &bytes, &mut position)?)),
            ReadHeader::CaughtUp(range) => Self::CaughtUp(range),
            ReadHeader::NoTable(range) => Self::NoTable(range),
            ReadHeader::Timeout(range) => Self::Timeout(range),
        };
        check_end(&bytes, position).map(|()| read)
    }
}

#[derive(Serialize, Deserialize)]
struct RowBatchHeader<N, T> {
    schemas: Vec<Arc<BlockSchema>>,
    blocks: Vec<BlockHeader>,
    /// The numbers and receive times of each block. They are borrowed for encoding and owned for decoding.
    rows: Vec<(N, T)>,
    next: u64,
    bounds: RowBounds,
    has_table: bool,
}

impl RowBatch {
    /// Encodes the batch for another dnode.
    ///
    /// # Errors
    /// A column has a type that frames do not carry.
    pub fn encode(&self) -> Result<Bytes> {
        let EncodedBlocks { schemas, blocks, frames } =
            encode_blocks(self.blocks.iter().map(|block| &block.rows))?;
        let rows = self.blocks.iter().map(|block| (&block.numbers, &block.received_ns)).collect();
        let Self { next, bounds, has_table, .. } = *self;
        Ok(append_frames(
            encode_header(&RowBatchHeader { schemas, blocks, rows, next, bounds, has_table })?,
            frames,
        ))
    }

    /// Decodes and validates the result of [`encode`](Self::encode).
    ///
    /// # Errors
    /// The message is malformed.
    pub fn decode(bytes: Bytes) -> Result<Self> {
        let (header, mut position): (RowBatchHeader<Vec<u64>, Vec<i64>>, _) = decode_header(&bytes)?;
        let RowBatchHeader { schemas, blocks, rows, next, bounds, has_table } = header;
        let blocks = decode_blocks(&schemas, blocks, &bytes, &mut position)?;
        let is_numbered = |(block, (numbers, times)): (&Block, &(Vec<u64>, Vec<i64>))| {
            !numbers.is_empty() && numbers.len() == block.rows() && times.len() == block.rows()
        };
        if blocks.len() != rows.len() || !blocks.iter().zip(&rows).all(is_numbered) {
            return Err(invalid("row numbers differ from the rows"));
        }
        check_end(&bytes, position)?;
        let blocks = blocks.into_iter().zip(rows);
        let blocks =
            blocks.map(|(rows, (numbers, received_ns))| NumberedBlock { rows, numbers, received_ns });
        Ok(Self { blocks: blocks.collect(), next, bounds, has_table })
    }
}

struct EncodedBlocks {
    schemas: Vec<Arc<BlockSchema>>,
    blocks: Vec<BlockHeader>,
    frames: Vec<Bytes>,
}

fn encode_blocks<'a>(source: impl Iterator<Item = &'a Block>) -> Result<EncodedBlocks> {
    let mut schemas: Vec<Arc<BlockSchema>> = Vec::new();
    let count = source.size_hint().0;
    let (mut blocks, mut frames) = (Vec::with_capacity(count), Vec::with_capacity(count));
    for block in source {
        let known = schemas.iter().rposition(|schema| Arc::ptr_eq(schema, &block.schema));
        let schema = known.unwrap_or(schemas.len());
        if known.is_none() {
            schemas.push(Arc::clone(&block.schema));
        }
        let frame = block.frame()?;
        blocks.push(BlockHeader { tables: block.tables.clone(), schema, frame_bytes: frame.len() });
        frames.push(frame);
    }
    Ok(EncodedBlocks { schemas, blocks, frames })
}

fn encode_batch(batch: &Batch) -> Result<Bytes> {
    let EncodedBlocks { schemas, blocks, frames } = encode_blocks(batch.blocks.iter())?;
    let Batch { kind, begin, next, skipped, truncated, written_ns, range, .. } = *batch;
    let (json, records) = (batch.json.clone(), batch.records.clone());
    let header = BatchHeader {
        kind,
        begin,
        next,
        schemas,
        blocks,
        json,
        skipped,
        truncated,
        written_ns,
        records,
        range,
        snapshot: batch.snapshot.clone(),
    };
    Ok(append_frames(encode_header(&ReadHeader::Batch(Box::new(header)))?, frames))
}

fn append_frames(mut out: Vec<u8>, frames: Vec<Bytes>) -> Bytes {
    out.reserve(frames.iter().map(|frame| frame.len() + FRAME_ALIGNMENT).sum());
    for frame in frames {
        out.resize(out.len().next_multiple_of(FRAME_ALIGNMENT), 0);
        out.extend_from_slice(&frame);
    }
    out.into()
}

fn decode_batch(header: BatchHeader, bytes: &Bytes, position: &mut usize) -> Result<Batch> {
    let BatchHeader {
        kind,
        begin,
        next,
        schemas,
        blocks,
        json,
        skipped,
        truncated,
        written_ns,
        records,
        range,
        snapshot,
    } = header;
    let blocks = decode_blocks(&schemas, blocks, bytes, position)?;
    Ok(Batch { kind, begin, next, blocks, json, skipped, truncated, written_ns, records, range, snapshot })
}

fn decode_blocks(
    schemas: &[Arc<BlockSchema>],
    blocks: Vec<BlockHeader>,
    bytes: &Bytes,
    position: &mut usize,
) -> Result<Vec<Block>> {
    let block = |BlockHeader { tables, schema, frame_bytes }| {
        let start = position.next_multiple_of(FRAME_ALIGNMENT);
        let end = start.checked_add(frame_bytes).filter(|end| *end <= bytes.len());
        *position = end.ok_or_else(|| invalid("frame is truncated"))?;
        let schema = schemas.get(schema).ok_or_else(|| invalid("unknown schema"))?;
        decode_block(tables, schema, bytes.slice(start..*position))
    };
    blocks.into_iter().map(block).collect()
}

fn decode_block(tables: Tables, schema: &Arc<BlockSchema>, bytes: Bytes) -> Result<Block> {
    let columns = frame::decode(&bytes, 0).map_err(invalid)?.columns;
    let rows = columns.first().map_or(0, |column| column.len());
    if columns.len() != schema.columns.len() {
        return Err(invalid("column count differs from the schema"));
    }
    let sum = |numbers: &[u32]| numbers.iter().copied().map(u64::from).sum::<u64>();
    // `rest` is `None` if a length is too long or ends within a character.
    let rest =
        tables.name_bytes.iter().try_fold(tables.names.as_str(), |rest, bytes| rest.get(*bytes as usize..));
    let is_consistent = tables.name_bytes.len() == tables.rows.len()
        && rest == Some("")
        && (tables.is_empty() || sum(&tables.rows) == rows as u64);
    if !is_consistent {
        return Err(invalid("table list differs from the rows"));
    }
    Ok(Block { tables, schema: Arc::clone(schema), values: Values::Frame { bytes, rows } })
}

fn encode_header(header: &impl Serialize) -> Result<Vec<u8>> {
    postcard::to_vec(header).map_err(invalid)
}

/// Returns the header and its length.
fn decode_header<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<(T, usize)> {
    let (header, rest) = postcard::take_from_bytes(bytes).map_err(invalid)?;
    Ok((header, bytes.len() - rest.len()))
}

fn check_end(bytes: &[u8], position: usize) -> Result<()> {
    if position == bytes.len() { Ok(()) } else { Err(invalid("trailing bytes")) }
}

fn invalid(cause: impl Display) -> Error {
    Error::with(Code::BadRequest, format_args!("invalid rows in a message between dnodes: {cause}"))
}
