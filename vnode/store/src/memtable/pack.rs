//! Packs an owner's small blocks into one.
//!
//! A write to many owners has a block of a row or two for each, and the objects of a block take far more memory than
//! such rows. The memtable would then be flushed early, into a tiny file for each owner. With few owners the files are
//! large anyway, so nothing is copied.
//!
//! A packed block has the sequence number and version of its newest part. No reader can tell the difference, because
//! the memtable is in no snapshot meanwhile, and no DELETE or repeated key lies between the parts.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

use arrow_array::Array;
use arrow_select::interleave::interleave;
use model::invariant::Invariant as _;
use model::{Error, Result, TableUid, Version};

use super::Memtable;
use super::block::MemBlock;
use crate::rows::ticks_of;

/// Blocks are packed once a memtable has this many owners.
const OWNERS_MIN: usize = 64;
/// An owner's blocks are packed once so many have gathered.
const BLOCKS_MIN: usize = 8;

/// How packing changed the size of a memtable.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Packed {
    pub(crate) added_bytes: usize,
    pub(crate) freed_bytes: usize,
}

/// Packs the blocks of one memtable.
#[derive(Debug, Default)]
pub(crate) struct Packer {
    /// The records that blocks are still views of.
    records: BTreeMap<Version, SharedRecord>,
}

/// A record stays in memory until the last of its blocks is packed.
#[derive(Debug, Default)]
struct SharedRecord {
    unpacked_blocks: usize,
    /// What its packed blocks have left in it.
    held_bytes: usize,
}

impl Packer {
    /// Call it after each insert of a block of the record `version`.
    pub(crate) fn note_block(&mut self, memtable: &Memtable, version: Version) {
        if memtable.owners.read().len() >= OWNERS_MIN {
            self.records.entry(version).or_default().unpacked_blocks += 1;
        }
    }

    /// Packs the newest blocks of `owner` if that is due. `last_delete` gives the version of its newest tombstone.
    pub(crate) fn pack(
        &mut self,
        memtable: &mut Memtable,
        owner: TableUid,
        last_delete: impl FnOnce() -> Option<Version>,
    ) -> Result<Packed> {
        let owners = memtable.owners.get_mut();
        if owners.len() < OWNERS_MIN {
            return Ok(Packed::default());
        }
        let Some(rows) = owners.get_mut(&owner).filter(|rows| rows.packable().len() >= BLOCKS_MIN) else {
            return Ok(Packed::default());
        };
        if let Some(version) = last_delete() {
            rows.pack_only_after(version);
        }
        let parts = rows.packable();
        if parts.len() < BLOCKS_MIN {
            return Ok(Packed::default());
        }
        let (count, block) = (parts.len(), combine(parts)?);
        let freed_bytes: usize = parts.iter().map(|part| self.release(part)).sum();
        let added_bytes = block.bytes();
        rows.replace_newest(count, Arc::new(block))?;
        Ok(Packed { added_bytes, freed_bytes })
    }

    /// The bytes that are freed with `block`.
    fn release(&mut self, block: &MemBlock) -> usize {
        if block.is_packed {
            return block.bytes();
        }
        let own_bytes = block.bytes() - block.record_bytes();
        // A record from before there were many owners is not counted, and stays charged.
        let Entry::Occupied(mut entry) = self.records.entry(block.version) else { return own_bytes };
        let record = entry.get_mut();
        record.held_bytes += block.record_bytes();
        record.unpacked_blocks -= 1;
        if record.unpacked_blocks > 0 { own_bytes } else { own_bytes + entry.remove().held_bytes }
    }
}

/// Copies the rows into a block with one run for each table. The parts must have the same columns, and each table's
/// timestamps must ascend from one part to the next.
fn combine(parts: &[Arc<MemBlock>]) -> Result<MemBlock> {
    let newest = parts.last().invariant("a packed block has parts")?;
    let mut runs = Vec::new();
    for (at, part) in parts.iter().enumerate() {
        let mut start = 0;
        for (table, end) in part.runs() {
            runs.push((table, at, start..end));
            start = end;
        }
    }
    runs.sort_by_key(|(table, ..)| *table);
    let (mut rows, mut tables, mut ends) = (Vec::new(), Vec::<i32>::new(), Vec::<u32>::new());
    for (table, at, run) in runs {
        rows.extend(run.map(|row| (at, row)));
        if tables.last() == Some(&table) {
            ends.pop();
        } else {
            tables.push(table);
        }
        ends.push(u32::try_from(rows.len()).ok().invariant("small blocks have few rows")?);
    }
    if ends.len() == rows.len() {
        ends = Vec::new();
    }
    let mut columns = Vec::with_capacity(newest.columns.len());
    for (id, _) in &newest.columns {
        let arrays: Option<Vec<&dyn Array>> =
            parts.iter().map(|part| part.column(*id).map(Arc::as_ref)).collect();
        let arrays = arrays.invariant("the parts of a block have the same columns")?;
        let array = interleave(&arrays, &rows)
            .map_err(|e| Error::internal("cannot pack the blocks of a memtable").caused_by(e))?;
        columns.push((*id, array));
    }
    let ticks = columns.first().and_then(|(_, column)| ticks_of(column));
    let ticks = ticks.invariant("a block begins with its timestamps")?;
    Ok(MemBlock {
        seq: newest.seq,
        version: newest.version,
        time: MemBlock::time_of(&ticks),
        value_bytes: MemBlock::value_bytes_of(&columns),
        ticks,
        columns,
        complete: newest.complete,
        is_packed: true,
        tables,
        ends,
    })
}
