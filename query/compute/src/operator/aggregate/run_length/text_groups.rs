//! Numbers the groups of one text or binary key.
//!
//! With many groups, the time goes into cache misses and page faults. A slot therefore has only eight bytes, and the
//! slots of several rows are loaded at once.

use std::hash::BuildHasher as _;
use std::hint::black_box;
use std::sync::Arc;

use arrow::array::{Array as _, ArrayRef, AsArray as _, BinaryArray, StringArray};
use arrow::buffer::{BooleanBuffer, NullBuffer, OffsetBuffer};
use arrow_schema::{DataType, SchemaRef};
use datafusion::common::{Result as DfResult, internal_err, resources_err};
use datafusion::logical_expr::EmitTo;
use datafusion::physical_plan::aggregates::group_values::{GroupValues, new_group_values};
use datafusion::physical_plan::aggregates::order::GroupOrdering;
use hashbrown::DefaultHashBuilder;

use super::runs::row_number;

/// Rows whose slots are loaded together.
const CHUNK_ROWS: usize = 64;
/// Most lookups end within this many slots after the first, which may be in the next cache line.
const PROBES: usize = 4;
/// The table never has more than 2^32 slots.
const GROUPS_MAX: usize = 1 << 31;

/// The hash table for keys of `schema`.
pub(crate) fn group_values(schema: SchemaRef, ordering: &GroupOrdering) -> DfResult<Box<dyn GroupValues>> {
    if let [key] = &schema.fields()[..]
        && matches!(key.data_type(), DataType::Utf8 | DataType::Binary)
    {
        return Ok(Box::new(TextGroups::new(*key.data_type() == DataType::Utf8)));
    }
    new_group_values(schema, ordering)
}

#[derive(Clone, Copy, Default)]
struct Slot {
    hash: u32,
    /// The group plus one, or 0 if the slot is free.
    number: u32,
}

/// A table with linear probing. The high bits of a hash select the slot, so growing reads and writes in order.
struct TextGroups {
    is_text: bool,
    hasher: DefaultHashBuilder,
    /// A power of two of them, at most two thirds full.
    slots: Vec<Slot>,
    /// The keys of the groups, in Arrow's layout.
    offsets: Vec<i32>,
    bytes: Vec<u8>,
    null_group: Option<usize>,
}

impl TextGroups {
    fn new(is_text: bool) -> Self {
        let hasher = DefaultHashBuilder::default();
        Self { is_text, hasher, slots: Vec::new(), offsets: vec![0], bytes: Vec::new(), null_group: None }
    }

    fn add(&mut self, keys: &BinaryArray, groups: &mut Vec<usize>) -> DfResult<()> {
        let mut hashes = [0; CHUNK_ROWS];
        for first in (0..keys.len()).step_by(CHUNK_ROWS) {
            let rows = first..keys.len().min(first + CHUNK_ROWS);
            self.reserve(rows.len())?;
            for (row, hash) in rows.clone().zip(&mut hashes) {
                *hash = u32::try_from(self.hasher.hash_one(keys.value(row)) >> 32).unwrap_or_default();
            }
            // These loads do not depend on each other, so their cache misses overlap.
            let load = |all: u32, hash: &u32| {
                let at = home(*hash, &self.slots);
                all ^ self.slots[at].number ^ self.slots[(at + PROBES) & (self.slots.len() - 1)].number
            };
            black_box(hashes[..rows.len()].iter().fold(0, load));
            for (row, hash) in rows.zip(hashes) {
                groups.push(if keys.is_null(row) {
                    self.of_null()?
                } else {
                    self.of_key(keys.value(row), hash)?
                });
            }
        }
        Ok(())
    }

    #[inline]
    fn of_key(&mut self, key: &[u8], hash: u32) -> DfResult<usize> {
        let mut at = home(hash, &self.slots);
        while let Some(group) = self.slots[at].number.checked_sub(1) {
            if self.slots[at].hash == hash && self.key(group as usize) == key {
                return Ok(group as usize);
            }
            at = (at + 1) & (self.slots.len() - 1);
        }
        let group = self.append(key)?;
        self.slots[at] = Slot { hash, number: row_number(group + 1) };
        Ok(group)
    }

    fn of_null(&mut self) -> DfResult<usize> {
        let group = self.null_group.map_or_else(|| self.append(&[]), Ok)?;
        self.null_group = Some(group);
        Ok(group)
    }

    #[inline]
    fn key(&self, group: usize) -> &[u8] {
        let offset = |at: usize| self.offsets[at].cast_unsigned() as usize;
        &self.bytes[offset(group)..offset(group + 1)]
    }

    #[inline]
    fn append(&mut self, key: &[u8]) -> DfResult<usize> {
        let Ok(end) = i32::try_from(self.bytes.len() + key.len()) else {
            return resources_err!("the keys of an aggregation exceed 2 GiB");
        };
        self.bytes.extend_from_slice(key);
        self.offsets.push(end);
        Ok(self.len() - 1)
    }

    /// Makes room for `more` groups.
    fn reserve(&mut self, more: usize) -> DfResult<()> {
        let groups = self.len() + more;
        if groups * 3 <= self.slots.len() * 2 {
            return Ok(());
        }
        if groups > GROUPS_MAX {
            return resources_err!("an aggregation has more than {GROUPS_MAX} groups");
        }
        let mut slots = vec![Slot::default(); (groups * 3).div_ceil(2).next_power_of_two()];
        for slot in self.slots.iter().filter(|slot| slot.number != 0) {
            let mut at = home(slot.hash, &slots);
            while slots[at].number != 0 {
                at = (at + 1) & (slots.len() - 1);
            }
            slots[at] = *slot;
        }
        self.slots = slots;
        Ok(())
    }

    fn into_keys(self) -> DfResult<BinaryArray> {
        let valid = |null: usize| BooleanBuffer::collect_bool(self.len(), |group| group != null);
        let nulls = self.null_group.map(valid).map(NullBuffer::new);
        Ok(BinaryArray::try_new(OffsetBuffer::new(self.offsets.into()), self.bytes.into(), nulls)?)
    }
}

/// The first slot to try for `hash`.
#[inline]
fn home(hash: u32, slots: &[Slot]) -> usize {
    usize::try_from((u64::from(hash) * slots.len() as u64) >> 32).unwrap_or_default()
}

impl GroupValues for TextGroups {
    fn intern(&mut self, columns: &[ArrayRef], groups: &mut Vec<usize>) -> DfResult<()> {
        let keys = columns.first().and_then(|keys| match keys.as_string_opt::<i32>() {
            Some(texts) => Some(BinaryArray::from(texts.clone())),
            None => keys.as_binary_opt::<i32>().cloned(),
        });
        let Some(keys) = keys else { return internal_err!("a text or binary key expected") };
        groups.clear();
        groups.reserve(keys.len());
        self.add(&keys, groups)
    }

    fn size(&self) -> usize {
        size_of_val(self.slots.as_slice())
            + self.offsets.capacity() * size_of::<i32>()
            + self.bytes.capacity()
    }

    fn is_empty(&self) -> bool {
        self.len() == 0
    }

    fn len(&self) -> usize {
        self.offsets.len() - 1
    }

    fn emit(&mut self, emit_to: EmitTo) -> DfResult<Vec<ArrayRef>> {
        let empty = Self::new(self.is_text);
        let mut keys = std::mem::replace(self, empty).into_keys()?;
        if let EmitTo::First(count) = emit_to {
            let count = count.min(keys.len());
            self.add(&keys.slice(count, keys.len() - count), &mut Vec::new())?;
            keys = keys.slice(0, count);
        }
        let keys: ArrayRef =
            if self.is_text { Arc::new(StringArray::try_from_binary(keys)?) } else { Arc::new(keys) };
        Ok(vec![keys])
    }

    fn clear_shrink(&mut self, _rows: usize) {
        *self = Self::new(self.is_text);
    }
}
