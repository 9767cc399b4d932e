//! Data: one or more writes, the tables that they made, and their rows.
//!
//! ```text
//! u8 format | varint number of the first row | varint writes
//! per write:  i64 receive time | varint affected rows | u8 flags (bit 0: replicated, bit 1: id, bit 2: mark)
//!             [u64 producer | varint sequence] [varint mark]
//!             varint length, that many bytes of postcard: tables made by this write (length 0: none)
//! varint blocks
//! per block:  varint owner | varint schema version | u8 flags (bit 0: complete, bit 1: shares follow, bit 2: generated)
//!             varint columns, per column: zigzag varint id minus the id before
//!             varint runs, per run: zigzag varint uid minus the uid before, varint rows
//!             [varint shares, per share: varint write minus the write before, varint rows]
//!             u32 bytes of the frame
//! then per block, on 64 bytes: the frame (see proto::frame)
//! ```
//!
//! All descriptors come first, so that a reader sees whose rows these are before it touches a frame. Older formats are
//! still read. Format 2 has no row number. Format 1 also has no shares, and the blocks of each write follow that write.

use std::borrow::Cow;
use std::ops::Range;

use arrow_array::ArrayRef;
use bytes::Bytes;
use model::invariant::Invariant as _;
use model::varint::{self, zigzag};
use model::{ColumnId, SchemaVersion, TableUid};
use proto::frame;
use store::{BlockRun, RowBlock};

use super::bytes::Cursor;
use super::meta::NewTable;
use super::{RecordError, WriteId, small};

const FORMAT: u8 = 3;
const FORMAT_UNNUMBERED: u8 = 2;
const FORMAT_BLOCKS_BY_WRITE: u8 = 1;
const WRITE_REPLICATED: u8 = 1;
const WRITE_HAS_ID: u8 = 2;
const WRITE_HAS_MARK: u8 = 4;
const WRITE_ID_BYTES_MAX: usize = 18;
const BLOCK_COMPLETE: u8 = 1;
const BLOCK_SHARED: u8 = 2;
const BLOCK_GENERATED: u8 = 4;
const FRAME_ALIGN: usize = 64;

/// Body of a Data record.
#[derive(Clone, Debug, Default)]
pub struct DataRecord {
    /// The number of its first row in the vgroup. The others follow in the order of the blocks. `None` in a record of an
    /// earlier release.
    pub first_row: Option<u64>,
    /// In the order they were received.
    pub writes: Vec<WriteRecord>,
    /// Rows of all writes. Of two rows with one key that of the later block wins.
    pub blocks: Vec<SharedBlock>,
}

/// One write request, without its rows.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct WriteRecord {
    /// Receive time, nanoseconds since the epoch.
    pub received_ns: i64,
    /// The number of rows that is reported to the client.
    pub affected_rows: u64,
    /// Written by a replication from another cluster: consumers may leave it out.
    pub replicated: bool,
    /// The mark of the queue whose rule chain wrote it, or 0. Consumers may leave it out.
    pub mark: u32,
    /// Set if the write came through a cluster's write queue, which may resend it.
    pub id: Option<WriteId>,
    /// The child tables that the write creates. They are applied before any rows of the record.
    pub creates: Vec<NewTable>,
}

/// A block of rows, and the write that each row came from.
#[derive(Clone, Debug)]
pub struct SharedBlock {
    /// The rows.
    pub rows: RowBlock,
    /// Each write with rows here, in their order.
    pub shares: Vec<Share>,
    /// Whether the server has generated the timestamps.
    pub is_generated: bool,
}

/// The rows of a block that came from one write. They begin at the end of the previous share.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Share {
    /// The index of the write in its record.
    pub write: u32,
    /// The exclusive end row of the share.
    pub end: u32,
}

/// Everything of a Data record but its rows.
#[derive(Clone, Debug)]
pub struct DataHeader {
    /// See [`DataRecord::first_row`].
    pub first_row: Option<u64>,
    /// In the order they were received.
    pub writes: Vec<WriteRecord>,
    /// Descriptors of the blocks.
    pub blocks: Vec<BlockHeader>,
}

/// Descriptor of a block: whose rows, which columns, and where they lie.
#[derive(Clone, Debug)]
pub struct BlockHeader {
    /// See [`RowBlock::owner`].
    pub owner: TableUid,
    /// See [`RowBlock::schema_version`].
    pub schema_version: SchemaVersion,
    /// See [`RowBlock::complete`].
    pub complete: bool,
    /// Supplied columns.
    pub columns: Vec<ColumnId>,
    /// See [`RowBlock::runs`].
    pub runs: Vec<BlockRun>,
    /// See [`SharedBlock::shares`].
    pub shares: Vec<Share>,
    /// See [`SharedBlock::is_generated`].
    pub is_generated: bool,
    /// The rows of the frame that precede this descriptor's. After [`Self::of_writes`], it covers only a part of the frame.
    skipped: u32,
    frame_rows: u32,
    frame_len: usize,
    frame_at: usize,
}

impl DataRecord {
    /// The body.
    ///
    /// # Errors
    /// A column has a type that frames do not carry, or a block's runs or shares do not ascend.
    pub fn encode(&self) -> Result<Bytes, RecordError> {
        let mut out = Vec::with_capacity(self.size_hint());
        match self.first_row {
            Some(first_row) => {
                out.push(FORMAT);
                varint::put(first_row, &mut out);
            }
            None => out.push(FORMAT_UNNUMBERED),
        }
        varint::put(self.writes.len() as u64, &mut out);
        for write in &self.writes {
            write.put(&mut out)?;
        }
        varint::put(self.blocks.len() as u64, &mut out);
        let mut lengths_at = Vec::with_capacity(self.blocks.len());
        for block in &self.blocks {
            put_block(block, &mut out)?;
            lengths_at.push(out.len());
            out.extend_from_slice(&[0; 4]);
        }
        for (block, at) in self.blocks.iter().zip(lengths_at) {
            out.resize(out.len().next_multiple_of(FRAME_ALIGN), 0);
            let start = out.len();
            let columns: Vec<ArrayRef> =
                block.rows.columns.iter().map(|(_, column)| column.clone()).collect();
            frame::encode(&columns, &mut out)?;
            let len =
                u32::try_from(out.len() - start).map_err(|_| RecordError::Invalid("frame exceeds 4 GiB"))?;
            let slot = out.get_mut(at..at + 4).invariant("a frame length has its place");
            slot.map_err(RecordError::internal)?.copy_from_slice(&len.to_le_bytes());
        }
        Ok(Bytes::from(out))
    }

    /// The size of the body, or slightly more. The memtable keeps the buffer, including its unused capacity.
    fn size_hint(&self) -> usize {
        let blocks = self.blocks.iter().map(|block| {
            let RowBlock { columns, runs, .. } = &block.rows;
            let values: usize = columns.iter().map(|(_, column)| frame::bytes_of(column)).sum();
            values + 8 * columns.len() + 4 * runs.len() + 8 * block.shares.len() + 96
        });
        let ids = self.writes.iter().filter(|write| write.id.is_some()).count();
        blocks.sum::<usize>() + 24 * self.writes.len() + WRITE_ID_BYTES_MAX * ids + 26
    }

    /// Reads a body with all its rows. Their buffers are shared with `body`.
    ///
    /// # Errors
    /// The bytes are not a valid body.
    pub fn decode(body: &Bytes) -> Result<Self, RecordError> {
        let DataHeader { first_row, writes, blocks } = DataHeader::decode(body)?;
        let blocks = blocks.into_iter().map(|block| {
            let rows = block.rows(body)?;
            Ok(SharedBlock { rows, shares: block.shares, is_generated: block.is_generated })
        });
        Ok(Self { first_row, writes, blocks: blocks.collect::<Result<_, RecordError>>()? })
    }
}

impl WriteRecord {
    fn put(&self, out: &mut Vec<u8>) -> Result<(), RecordError> {
        out.extend_from_slice(&self.received_ns.to_le_bytes());
        varint::put(self.affected_rows, out);
        let replicated = if self.replicated { WRITE_REPLICATED } else { 0 };
        let has_mark = if self.mark == 0 { 0 } else { WRITE_HAS_MARK };
        out.push(replicated | has_mark | if self.id.is_some() { WRITE_HAS_ID } else { 0 });
        if let Some(id) = self.id {
            out.extend_from_slice(&id.producer.to_le_bytes());
            varint::put(id.sequence, out);
        }
        if self.mark != 0 {
            varint::put(self.mark.into(), out);
        }
        if self.creates.is_empty() {
            varint::put(0, out);
        } else {
            let creates = small::encode(&self.creates)?;
            varint::put(creates.len() as u64, out);
            out.extend_from_slice(&creates);
        }
        Ok(())
    }

    fn decode(cursor: &mut Cursor<'_>) -> Result<Self, RecordError> {
        let received_ns = cursor.i64()?;
        let affected_rows = cursor.varint()?;
        let flags = cursor.u8()?;
        let replicated = flags & WRITE_REPLICATED != 0;
        let id = match flags & WRITE_HAS_ID {
            0 => None,
            _ => Some(WriteId { producer: cursor.i64()?.cast_unsigned(), sequence: cursor.varint()? }),
        };
        let mark = if flags & WRITE_HAS_MARK == 0 { 0 } else { cursor.number()? };
        let creates = match cursor.count()? {
            0 => Vec::new(),
            len => small::decode(cursor.slice(len)?)?,
        };
        Ok(Self { received_ns, affected_rows, replicated, mark, id, creates })
    }
}

fn put_block(block: &SharedBlock, out: &mut Vec<u8>) -> Result<(), RecordError> {
    let SharedBlock { rows, shares, is_generated } = block;
    // Nearly every record has one write. Its share is implied, which keeps small records small.
    let is_shared = !matches!(shares[..], [Share { write: 0, .. }]);
    varint::put(rows.owner.0, out);
    varint::put(u64::from(rows.schema_version.0), out);
    let complete = if rows.complete { BLOCK_COMPLETE } else { 0 };
    let generated = if *is_generated { BLOCK_GENERATED } else { 0 };
    out.push(complete | generated | if is_shared { BLOCK_SHARED } else { 0 });
    varint::put(rows.columns.len() as u64, out);
    let mut before = 0;
    for (id, _) in &rows.columns {
        varint::put(zigzag(i64::from(id.0) - before), out);
        before = i64::from(id.0);
    }
    varint::put(rows.runs.len() as u64, out);
    let (mut uid, mut end) = (0_u64, 0_u32);
    for run in &rows.runs {
        varint::put(zigzag(run.table.0.wrapping_sub(uid).cast_signed()), out);
        put_rows(&mut end, run.end, out)?;
        uid = run.table.0;
    }
    if is_shared {
        varint::put(shares.len() as u64, out);
        let (mut write, mut end) = (0_u32, 0_u32);
        for share in shares {
            let step = share
                .write
                .checked_sub(write)
                .ok_or(RecordError::Invalid("write indexes are not increasing"))?;
            varint::put(u64::from(step), out);
            put_rows(&mut end, share.end, out)?;
            write = share.write;
        }
    }
    Ok(())
}

/// Appends the number of rows from `end` to `next`, and moves `end` there.
#[inline]
fn put_rows(end: &mut u32, next: u32, out: &mut Vec<u8>) -> Result<(), RecordError> {
    let rows = next.checked_sub(*end).filter(|rows| *rows > 0);
    varint::put(u64::from(rows.ok_or(RecordError::Invalid("run ends are not increasing"))?), out);
    *end = next;
    Ok(())
}

/// Reads a number of rows, and adds it to `end`.
#[inline]
fn next_end(end: u32, cursor: &mut Cursor<'_>) -> Result<u32, RecordError> {
    let rows: u32 = cursor.number()?;
    end.checked_add(rows).filter(|_| rows > 0).ok_or(RecordError::Invalid("run ends are not increasing"))
}

impl DataHeader {
    /// Reads all but the rows.
    ///
    /// # Errors
    /// The bytes are not a valid Data body.
    pub fn decode(body: &Bytes) -> Result<Self, RecordError> {
        let mut cursor = Cursor::new(body);
        let format = cursor.u8()?;
        let first_row = match format {
            FORMAT => Some(cursor.varint()?),
            FORMAT_UNNUMBERED | FORMAT_BLOCKS_BY_WRITE => None,
            _ => return Err(RecordError::Format(format)),
        };
        let count = cursor.count()?;
        let (mut writes, mut blocks) = (Vec::with_capacity(count), Vec::new());
        for write in (0_u32..).take(count) {
            writes.push(WriteRecord::decode(&mut cursor)?);
            if format == FORMAT_BLOCKS_BY_WRITE {
                BlockHeader::decode_all(&mut cursor, write, &mut blocks)?;
            }
        }
        if format != FORMAT_BLOCKS_BY_WRITE {
            BlockHeader::decode_all(&mut cursor, 0, &mut blocks)?;
        }
        let mut at = cursor.at;
        for block in &mut blocks {
            block.frame_at = at.next_multiple_of(FRAME_ALIGN);
            at = block.frame_at.saturating_add(block.frame_len);
        }
        if at > body.len() && !blocks.is_empty() {
            return Err(RecordError::Truncated { at, have: body.len() });
        }
        Ok(Self { first_row, writes, blocks })
    }

    /// Number of rows over all writes.
    #[must_use]
    pub fn rows(&self) -> u64 {
        self.blocks.iter().map(|block| u64::from(block.row_count())).sum()
    }
}

impl BlockHeader {
    /// Reads a count and that many descriptors. The rows of a block without shares belong to `write`.
    fn decode_all(cursor: &mut Cursor<'_>, write: u32, blocks: &mut Vec<Self>) -> Result<(), RecordError> {
        let count = cursor.count()?;
        blocks.reserve(count);
        for _ in 0..count {
            blocks.push(Self::decode(cursor, write)?);
        }
        Ok(())
    }

    fn decode(cursor: &mut Cursor<'_>, write: u32) -> Result<Self, RecordError> {
        let owner = TableUid(cursor.varint()?);
        let schema_version = SchemaVersion(cursor.number()?);
        let flags = cursor.u8()?;
        let count = cursor.count()?;
        let mut columns = Vec::with_capacity(count);
        let mut before = 0_i64;
        for _ in 0..count {
            before = before.wrapping_add(cursor.signed()?);
            let id = u16::try_from(before).map_err(|_| RecordError::Invalid("column id out of range"))?;
            columns.push(ColumnId(id));
        }
        let count = cursor.count()?;
        let mut runs = Vec::with_capacity(count);
        let (mut uid, mut end) = (0_u64, 0_u32);
        for _ in 0..count {
            uid = uid.wrapping_add(cursor.signed()?.cast_unsigned());
            end = next_end(end, cursor)?;
            runs.push(BlockRun { table: TableUid(uid), end });
        }
        let shares = match flags & BLOCK_SHARED {
            0 => vec![Share { write, end }],
            _ => Share::decode_all(cursor, end)?,
        };
        let frame_len = usize::try_from(cursor.u32()?)
            .map_err(|_| RecordError::Invalid("frame length exceeds the address space"))?;
        let complete = flags & BLOCK_COMPLETE != 0;
        Ok(Self {
            owner,
            schema_version,
            complete,
            columns,
            runs,
            shares,
            is_generated: flags & BLOCK_GENERATED != 0,
            skipped: 0,
            frame_rows: end,
            frame_len,
            frame_at: 0,
        })
    }

    /// Number of rows.
    #[must_use]
    pub fn row_count(&self) -> u32 {
        self.runs.last().map_or(0, |run| run.end)
    }

    /// The descriptor of only the rows that came from `writes`; `None` if there are none.
    #[must_use]
    pub fn of_writes(&self, writes: Range<u32>) -> Option<Cow<'_, Self>> {
        let mut own = Share::ranges(&self.shares).filter(|(write, _)| writes.contains(write));
        let (_, first) = own.next()?;
        let rows = first.start..own.last().map_or(first.end, |(_, last)| last.end);
        if rows == (0..self.row_count()) {
            return Some(Cow::Borrowed(self));
        }
        let mut part = self.clone();
        part.skipped = self.skipped.saturating_add(rows.start);
        let within = |end: u32| end.min(rows.end).saturating_sub(rows.start);
        let mut before = 0;
        part.runs.retain_mut(|run| {
            run.end = within(run.end);
            std::mem::replace(&mut before, run.end) < run.end
        });
        part.shares.retain_mut(|share| {
            share.end = within(share.end);
            writes.contains(&share.write)
        });
        Some(Cow::Owned(part))
    }

    /// The block's frame in `body`, which this descriptor was read from; `None` if the descriptor covers only a part of it.
    /// The frame is aligned to 64 bytes, so it can be decoded on its own.
    #[must_use]
    pub fn frame(&self, body: &Bytes) -> Option<Bytes> {
        let end = self.frame_at.checked_add(self.frame_len).filter(|end| *end <= body.len())?;
        (self.skipped == 0 && self.row_count() == self.frame_rows).then(|| body.slice(self.frame_at..end))
    }

    /// The rows, which lie in `body`, the body that this descriptor was read from. Buffers are shared with it.
    ///
    /// # Errors
    /// When the columns are not what the descriptor says.
    pub fn rows(&self, body: &Bytes) -> Result<RowBlock, RecordError> {
        self.rows_of(body, |_| true)
    }

    /// Like [`rows`](Self::rows), but decodes only the `wanted` columns, which may be none.
    ///
    /// # Errors
    /// As [`rows`](Self::rows).
    pub fn rows_of(&self, body: &Bytes, wanted: impl Fn(ColumnId) -> bool) -> Result<RowBlock, RecordError> {
        let is_wanted = |at: usize| self.columns.get(at).is_some_and(|id| wanted(*id));
        let frame = frame::decode_some(body, self.frame_at, is_wanted)?;
        let narrow = |rows: u32| usize::try_from(rows).unwrap_or(usize::MAX);
        let (skipped, rows) = (narrow(self.skipped), narrow(self.row_count()));
        if frame.columns.len() != self.columns.len() || frame.rows != narrow(self.frame_rows) {
            return Err(RecordError::Invalid("rows do not match their descriptor"));
        }
        let is_part = rows != frame.rows;
        let part = |column: ArrayRef| if is_part { column.slice(skipped, rows) } else { column };
        let columns = self.columns.iter().zip(frame.columns);
        Ok(RowBlock {
            owner: self.owner,
            schema_version: self.schema_version,
            runs: self.runs.clone(),
            columns: columns.filter_map(|(id, column)| Some((*id, part(column?)))).collect(),
            complete: self.complete,
        })
    }
}

impl Share {
    /// Shares of all `rows` of a block.
    fn decode_all(cursor: &mut Cursor<'_>, rows: u32) -> Result<Vec<Self>, RecordError> {
        let count = cursor.count()?;
        let mut shares = Vec::with_capacity(count);
        let (mut write, mut end) = (0_u32, 0_u32);
        for _ in 0..count {
            write = write.saturating_add(cursor.number()?);
            end = next_end(end, cursor)?;
            shares.push(Self { write, end });
        }
        if end == rows {
            Ok(shares)
        } else {
            Err(RecordError::Invalid("per-write row counts do not match the block"))
        }
    }

    /// The write index and the row range of each share.
    pub fn ranges(shares: &[Self]) -> impl Iterator<Item = (u32, Range<u32>)> {
        let starts = std::iter::once(0).chain(shares.iter().map(|share| share.end));
        shares.iter().zip(starts).map(|(share, start)| (share.write, start..share.end))
    }
}

#[cfg(test)]
mod tests;
