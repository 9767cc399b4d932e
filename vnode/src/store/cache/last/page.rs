//! The last rows of up to 256 tables with consecutive uids, packed into a few buffers.
//!
//! If a column is NULL in the last row, its slot holds the last non-NULL value with a separate timestamp. If there
//! is no such value, the timestamp says since when the column is known to be NULL. These timestamps are stored only
//! once a table on the page departs from the default: a value belongs to the last row, and a NULL column has always
//! been NULL.

use std::cmp::Ordering;
use std::ops::Range;

use query::source::TimeRange;

use super::layout::{IncomingRows, Layout, Slot, TEXT_SLOT_BYTES, key_order};

/// The low bits of a uid, which identify a table within its page.
pub(super) const PAGE_BITS: u32 = 8;
/// The timestamp for a table without rows or a column that has always been NULL.
pub(super) const NEVER: i64 = i64::MIN;
/// The string buffer is compacted when its garbage exceeds both this size and the live bytes.
const UNUSED_TEXTS_MIN: usize = 4_096;
/// A page with more string bytes is evicted: offsets have 32 bits, and one row can add 64 KiB per column.
pub(super) const TEXTS_MAX: usize = 1 << 30;

/// A page. Shared with readers and copied on write.
#[derive(Clone, Debug, Default)]
pub(super) struct Page {
    /// The lower bits of the tables' uids, ascending.
    tables: Vec<u8>,
    /// The timestamp of each table's last row.
    ticks: Vec<i64>,
    /// The rows, concatenated as described by the [`Layout`].
    rows: Vec<u8>,
    texts: Vec<u8>,
    unused_texts: usize,
    /// [`LastValue::time`] by table and column. Empty while all have the default.
    times: Vec<i64>,
}

/// The cached state of one column of a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LastValue {
    /// The value's timestamp or, without a value, the time since which the column is NULL.
    pub(super) time: i64,
    pub(super) exists: bool,
}

impl Page {
    pub(super) fn len(&self) -> usize {
        self.tables.len()
    }

    pub(super) fn texts_bytes(&self) -> usize {
        self.texts.len()
    }

    /// Allocated size.
    pub(super) fn bytes(&self) -> usize {
        let numbers = self.ticks.capacity() + self.times.capacity();
        let bytes = self.tables.capacity() + self.rows.capacity() + self.texts.capacity();
        size_of::<Self>() + bytes + numbers * size_of::<i64>()
    }

    pub(super) fn tables(&self) -> &[u8] {
        &self.tables
    }

    /// The index of a table in the page.
    pub(super) fn find(&self, table: u8) -> Option<usize> {
        self.locate(table).ok()
    }

    fn locate(&self, table: u8) -> Result<usize, usize> {
        // Most pages are dense and need no search.
        if self.tables.get(usize::from(table)) == Some(&table) {
            return Ok(usize::from(table));
        }
        self.tables.binary_search(&table)
    }

    /// Adds a table without rows, if it is not there.
    pub(super) fn add(&mut self, layout: &Layout, table: u8) {
        let Err(at) = self.locate(table) else { return };
        self.tables.insert(at, table);
        self.ticks.insert(at, NEVER);
        let (row, columns) = (at * layout.row_bytes, layout.slots.len());
        self.rows.splice(row..row, std::iter::repeat_n(0, layout.row_bytes));
        if !self.times.is_empty() {
            self.times.splice(at * columns..at * columns, std::iter::repeat_n(NEVER, columns));
        }
    }

    pub(super) fn remove(&mut self, layout: &Layout, at: usize) {
        if at >= self.tables.len() {
            return;
        }
        for column in 0..layout.slots.len() {
            self.set(layout, at, column, None);
        }
        self.tables.remove(at);
        self.ticks.remove(at);
        self.rows.drain(at * layout.row_bytes..(at + 1) * layout.row_bytes);
        if !self.times.is_empty() {
            let columns = layout.slots.len();
            self.times.drain(at * columns..(at + 1) * columns);
        }
    }

    /// Time of a table's last row; [`NEVER`] if it has none.
    pub(super) fn last_tick(&self, at: usize) -> i64 {
        self.ticks.get(at).copied().unwrap_or(NEVER)
    }

    fn row(&self, layout: &Layout, at: usize) -> &[u8] {
        self.rows.get(at * layout.row_bytes..(at + 1) * layout.row_bytes).unwrap_or_default()
    }

    fn has_value(&self, layout: &Layout, at: usize, column: usize) -> bool {
        self.row(layout, at).get(column / 8).is_some_and(|bits| bits >> (column % 8) & 1 == 1)
    }

    /// The cached value of a column, which may be older than the last row.
    pub(super) fn value(&self, layout: &Layout, at: usize, column: usize) -> Option<&[u8]> {
        let slot = layout.slots.get(column).filter(|_| self.has_value(layout, at, column))?;
        let bytes = self.row(layout, at).get(slot.at..slot.at + slot.width)?;
        if !slot.is_text() {
            return Some(bytes);
        }
        let (start, len) = text_slot(bytes);
        self.texts.get(start..start + len)
    }

    pub(super) fn last_value(&self, layout: &Layout, at: usize, column: usize) -> LastValue {
        let exists = self.has_value(layout, at, column);
        let time = match self.times.get(at * layout.slots.len() + column) {
            Some(time) => *time,
            None if exists || !layout.keeps_values => self.last_tick(at),
            None => NEVER,
        };
        LastValue { time, exists }
    }

    /// Applies one sorted run of written rows to the table at index `at`.
    pub(super) fn update(&mut self, layout: &Layout, at: usize, rows: &IncomingRows, run: Range<usize>) {
        let Some(last) = run.end.checked_sub(1) else { return };
        let Some(tick) = rows.ticks.get(last).copied() else { return };
        if tick > self.last_tick(at) && rows.is_whole(last) {
            // Fast path: a newer row without NULLs replaces everything.
            for (column, cells) in rows.columns.iter().enumerate() {
                self.set(layout, at, column, cells.as_ref().and_then(|cells| cells.value(last)));
            }
            let columns = layout.slots.len();
            if let Some(times) = self.times.get_mut(at * columns..(at + 1) * columns) {
                times.fill(tick);
            }
            self.set_last_tick(at, tick);
        } else if layout.keeps_values {
            self.update_values(layout, at, rows, run, tick);
        } else {
            self.update_row(layout, at, rows, last, tick);
        }
    }

    /// The update for layouts that keep only the last row.
    fn update_row(&mut self, layout: &Layout, at: usize, rows: &IncomingRows, row: usize, tick: i64) {
        let same_time = || {
            let key = layout.key?;
            let (held, new) = (self.value(layout, at, key)?, rows.columns.get(key)?.as_ref()?.value(row)?);
            Some(key_order(&layout.slots.get(key)?.data_type, new, held))
        };
        let order = tick.cmp(&self.last_tick(at)).then_with(|| same_time().unwrap_or(Ordering::Equal));
        if order.is_lt() {
            return;
        }
        // A new row has no older values to keep.
        let replaces = order.is_gt() || rows.complete;
        for (column, cells) in rows.columns.iter().enumerate() {
            match cells {
                Some(cells) => self.set(layout, at, column, cells.value(row)),
                None if replaces => self.set(layout, at, column, None),
                None => {}
            }
        }
        self.set_last_tick(at, tick);
    }

    /// The update for layouts that also keep the last value of each column.
    fn update_values(
        &mut self,
        layout: &Layout,
        at: usize,
        rows: &IncomingRows,
        run: Range<usize>,
        tick: i64,
    ) {
        let newest = tick.max(self.last_tick(at));
        let times = rows.ticks.get(run.clone()).unwrap_or_default();
        for (column, cells) in rows.columns.iter().enumerate() {
            let held = self.last_value(layout, at, column);
            let found = cells.as_ref().and_then(|cells| {
                let row = cells.last_value(&run)?;
                let time = rows.ticks.get(row).copied().filter(|time| *time >= held.time)?;
                Some((cells.value(row), time))
            });
            let now = match found {
                Some((value, time)) => {
                    self.set(layout, at, column, value);
                    LastValue { time, exists: true }
                }
                // The row that has the value may have been overwritten with NULL.
                None if held.exists
                    && tick >= held.time
                    && (cells.is_some() || rows.complete)
                    && times.binary_search(&held.time).is_ok() =>
                {
                    self.set(layout, at, column, None);
                    LastValue { exists: false, ..held }
                }
                None => held,
            };
            self.set_time(layout, at, column, now, newest);
        }
        self.set_last_tick(at, newest);
    }

    /// Invalidates values in a deleted range. Returns false if the last row was deleted, so that the table must be
    /// evicted.
    pub(super) fn delete(&mut self, layout: &Layout, at: usize, range: TimeRange) -> bool {
        let last = self.last_tick(at);
        if last == NEVER {
            return true;
        }
        if range.contains(last) {
            return false;
        }
        // If `times` is empty, all values belong to the last row.
        for column in 0..if self.times.is_empty() { 0 } else { layout.slots.len() } {
            let held = self.last_value(layout, at, column);
            if held.exists && range.contains(held.time) {
                self.set(layout, at, column, None);
            }
        }
        true
    }

    /// Whether the layout keeps last values and some column has none.
    pub(super) fn misses_value(&self, layout: &Layout, at: usize) -> bool {
        layout.keeps_values && (0..layout.slots.len()).any(|column| !self.has_value(layout, at, column))
    }

    /// Marks columns without a value as unknown before `first`.
    pub(super) fn forget_before(&mut self, layout: &Layout, at: usize, first: i64) {
        let last = self.last_tick(at);
        for column in 0..if layout.keeps_values { layout.slots.len() } else { 0 } {
            let held = self.last_value(layout, at, column);
            if !held.exists {
                self.set_time(layout, at, column, LastValue { time: held.time.max(first), ..held }, last);
            }
        }
    }

    /// Copies a table from another page, whose layout may differ. Columns missing there have always been NULL.
    pub(super) fn copy(&mut self, layout: &Layout, table: u8, other: &Self, from: (&Layout, usize)) {
        let (Some(at), (old, old_at)) = (self.find(table), from) else { return };
        let last = other.last_tick(old_at);
        self.set_last_tick(at, last);
        for (column, slot) in layout.slots.iter().enumerate() {
            let Some(old_column) = old.column(slot.id) else { continue };
            self.set(layout, at, column, other.value(old, old_at, old_column));
            self.set_time(layout, at, column, other.last_value(old, old_at, old_column), last);
        }
    }

    fn set_last_tick(&mut self, at: usize, tick: i64) {
        if let Some(held) = self.ticks.get_mut(at) {
            *held = tick;
        }
    }

    /// Stores a value's timestamp unless it is the default. Columns must be updated in order; `newest` is the last
    /// row's timestamp after the update.
    fn set_time(&mut self, layout: &Layout, at: usize, column: usize, value: LastValue, newest: i64) {
        if !layout.keeps_values {
            return;
        }
        if self.times.is_empty() {
            if value.time == if value.exists { newest } else { NEVER } {
                return;
            }
            let columns = layout.slots.len();
            let times = (0..self.len()).flat_map(|table| (0..columns).map(move |column| (table, column)));
            let times = times.map(|(table, of)| match self.last_value(layout, table, of) {
                // Earlier columns of this table are already updated.
                LastValue { exists: true, .. } if table == at && of < column => newest,
                held => held.time,
            });
            self.times = times.collect();
        }
        if let Some(time) = self.times.get_mut(at * layout.slots.len() + column) {
            *time = value.time;
        }
    }

    fn set(&mut self, layout: &Layout, at: usize, column: usize, value: Option<&[u8]>) {
        let Some(slot) = layout.slots.get(column) else { return };
        let start = at * layout.row_bytes;
        let Some(row) = self.rows.get_mut(start..start + layout.row_bytes) else { return };
        if let Some(bits) = row.get_mut(column / 8) {
            let bit = 1 << (column % 8);
            *bits = if value.is_some() { *bits | bit } else { *bits & !bit };
        }
        let Some(cell) = row.get_mut(slot.at..slot.at + slot.width) else { return };
        if !slot.is_text() {
            if let Some(value) = value.filter(|value| value.len() == cell.len()) {
                cell.copy_from_slice(value);
            }
            return;
        }
        let (mut begin, room) = text_slot(cell);
        let value = value.unwrap_or_default();
        if value.len() <= room {
            self.unused_texts += room - value.len();
            if let Some(held) = self.texts.get_mut(begin..begin + value.len()) {
                held.copy_from_slice(value);
            }
        } else {
            self.unused_texts += room;
            begin = self.texts.len();
            self.texts.extend_from_slice(value);
        }
        cell.copy_from_slice(&text_slot_bytes(begin, value.len()));
        if self.unused_texts > UNUSED_TEXTS_MIN.max(self.texts.len() / 2) {
            self.compact_texts(layout);
        }
    }

    fn compact_texts(&mut self, layout: &Layout) {
        let mut kept = Vec::with_capacity(self.texts.len().saturating_sub(self.unused_texts));
        let slots: Vec<&Slot> = layout.slots.iter().filter(|slot| slot.is_text()).collect();
        for row in self.rows.chunks_exact_mut(layout.row_bytes.max(1)) {
            for slot in &slots {
                let Some(cell) = row.get_mut(slot.at..slot.at + slot.width) else { continue };
                let (start, len) = text_slot(cell);
                let begin = kept.len();
                kept.extend_from_slice(self.texts.get(start..start + len).unwrap_or_default());
                cell.copy_from_slice(&text_slot_bytes(begin, len));
            }
        }
        self.texts = kept;
        self.unused_texts = 0;
    }
}

/// Decodes a string's offset and length.
fn text_slot(cell: &[u8]) -> (usize, usize) {
    let slot = cell.try_into().map(u64::from_ne_bytes).unwrap_or_default();
    let half = |bits: u64| usize::try_from(bits & u64::from(u32::MAX)).unwrap_or_default();
    (half(slot >> 32), half(slot))
}

fn text_slot_bytes(start: usize, len: usize) -> [u8; TEXT_SLOT_BYTES] {
    ((start as u64) << 32 | len as u64).to_ne_bytes()
}
