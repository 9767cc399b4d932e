//! The last rows of up to 256 tables with consecutive uids, packed into a few buffers.
//!
//! If a column is NULL in the last row, its slot holds the last non-NULL value with a separate timestamp. If there
//! is no such value, the timestamp says since when the column is known to be NULL. These timestamps are stored only
//! once a table on the page departs from the default: a value belongs to the last row, and a NULL column has always
//! been NULL.
//!
//! These methods run for each written row, so they return a plain `None` if an index lies outside the page. The callers
//! report that as a broken invariant.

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

    pub(super) fn remove(&mut self, layout: &Layout, at: usize) -> Option<()> {
        if at >= self.tables.len() {
            return None;
        }
        for column in 0..layout.slots.len() {
            self.set(layout, at, column, None)?;
        }
        self.tables.remove(at);
        self.ticks.remove(at);
        self.rows.drain(at * layout.row_bytes..(at + 1) * layout.row_bytes);
        if !self.times.is_empty() {
            let columns = layout.slots.len();
            self.times.drain(at * columns..(at + 1) * columns);
        }
        Some(())
    }

    /// Time of a table's last row; [`NEVER`] if it has none.
    pub(super) fn last_tick(&self, at: usize) -> Option<i64> {
        self.ticks.get(at).copied()
    }

    fn row(&self, layout: &Layout, at: usize) -> Option<&[u8]> {
        self.rows.get(at * layout.row_bytes..(at + 1) * layout.row_bytes)
    }

    fn has_value(&self, layout: &Layout, at: usize, column: usize) -> Option<bool> {
        Some(self.row(layout, at)?.get(column / 8)? >> (column % 8) & 1 == 1)
    }

    /// The cached value of a column, which may be older than the last row; `Some(None)` if there is none.
    pub(super) fn value(&self, layout: &Layout, at: usize, column: usize) -> Option<Option<&[u8]>> {
        let slot = layout.slots.get(column)?;
        if !self.has_value(layout, at, column)? {
            return Some(None);
        }
        let bytes = self.row(layout, at)?.get(slot.at..slot.at + slot.width)?;
        if !slot.is_text() {
            return Some(Some(bytes));
        }
        self.texts.get(text_slot(bytes)?).map(Some)
    }

    pub(super) fn last_value(&self, layout: &Layout, at: usize, column: usize) -> Option<LastValue> {
        let exists = self.has_value(layout, at, column)?;
        let time = if !self.times.is_empty() {
            *self.times.get(at * layout.slots.len() + column)?
        } else if exists || !layout.keeps_values {
            self.last_tick(at)?
        } else {
            NEVER
        };
        Some(LastValue { time, exists })
    }

    /// Applies one sorted run of written rows to the table at index `at`.
    pub(super) fn update(
        &mut self,
        layout: &Layout,
        at: usize,
        rows: &IncomingRows,
        run: Range<usize>,
    ) -> Option<()> {
        let last = run.end.checked_sub(1)?;
        let tick = *rows.ticks.get(last)?;
        if tick > self.last_tick(at)? && rows.is_whole(last) {
            // Fast path: a newer row without NULLs replaces everything.
            for (column, cells) in rows.columns.iter().enumerate() {
                self.set(layout, at, column, Some(cells.as_ref()?.value(last)?))?;
            }
            if !self.times.is_empty() {
                let columns = layout.slots.len();
                self.times.get_mut(at * columns..(at + 1) * columns)?.fill(tick);
            }
            self.set_last_tick(at, tick)
        } else if layout.keeps_values {
            self.update_values(layout, at, rows, run, tick)
        } else {
            self.update_row(layout, at, rows, last, tick)
        }
    }

    /// The update for layouts that keep only the last row.
    fn update_row(
        &mut self,
        layout: &Layout,
        at: usize,
        rows: &IncomingRows,
        row: usize,
        tick: i64,
    ) -> Option<()> {
        let mut order = tick.cmp(&self.last_tick(at)?);
        if order.is_eq()
            && let Some(key) = layout.key
            && let Some(held) = self.value(layout, at, key)?
        {
            let new = rows.columns.get(key)?.as_ref()?.value(row)?;
            order = key_order(&layout.slots.get(key)?.data_type, new, held)?;
        }
        if order.is_lt() {
            return Some(());
        }
        // A new row has no older values to keep.
        let replaces = order.is_gt() || rows.complete;
        for (column, cells) in rows.columns.iter().enumerate() {
            match cells {
                Some(cells) => self.set(layout, at, column, cells.value(row))?,
                None if replaces => self.set(layout, at, column, None)?,
                None => {}
            }
        }
        self.set_last_tick(at, tick)
    }

    /// The update for layouts that also keep the last value of each column.
    fn update_values(
        &mut self,
        layout: &Layout,
        at: usize,
        rows: &IncomingRows,
        run: Range<usize>,
        tick: i64,
    ) -> Option<()> {
        let newest = tick.max(self.last_tick(at)?);
        let times = rows.ticks.get(run.clone())?;
        for (column, cells) in rows.columns.iter().enumerate() {
            let held = self.last_value(layout, at, column)?;
            let found = match cells.as_ref().and_then(|cells| Some((cells, cells.last_value(&run)?))) {
                Some((cells, row)) => Some((cells.value(row)?, *rows.ticks.get(row)?)),
                None => None,
            };
            let now = match found.filter(|(_, time)| *time >= held.time) {
                Some((value, time)) => {
                    self.set(layout, at, column, Some(value))?;
                    LastValue { time, exists: true }
                }
                // The row that has the value may have been overwritten with NULL.
                None if held.exists
                    && tick >= held.time
                    && (cells.is_some() || rows.complete)
                    && times.binary_search(&held.time).is_ok() =>
                {
                    self.set(layout, at, column, None)?;
                    LastValue { exists: false, ..held }
                }
                None => held,
            };
            self.set_time(layout, at, column, now, newest)?;
        }
        self.set_last_tick(at, newest)
    }

    /// Invalidates values in a deleted range. Evicts the table if its last row was deleted.
    pub(super) fn delete(&mut self, layout: &Layout, at: usize, range: TimeRange) -> Option<()> {
        let last = self.last_tick(at)?;
        if last == NEVER {
            return Some(());
        }
        if range.contains(last) {
            return self.remove(layout, at);
        }
        // If `times` is empty, all values belong to the last row.
        for column in 0..if self.times.is_empty() { 0 } else { layout.slots.len() } {
            let held = self.last_value(layout, at, column)?;
            if held.exists && range.contains(held.time) {
                self.set(layout, at, column, None)?;
            }
        }
        Some(())
    }

    /// Whether the layout keeps last values and some column has none.
    pub(super) fn misses_value(&self, layout: &Layout, at: usize) -> Option<bool> {
        for column in 0..if layout.keeps_values { layout.slots.len() } else { 0 } {
            if !self.has_value(layout, at, column)? {
                return Some(true);
            }
        }
        Some(false)
    }

    /// Marks columns without a value as unknown before `first`.
    pub(super) fn forget_before(&mut self, layout: &Layout, at: usize, first: i64) -> Option<()> {
        let last = self.last_tick(at)?;
        for column in 0..if layout.keeps_values { layout.slots.len() } else { 0 } {
            let held = self.last_value(layout, at, column)?;
            if !held.exists {
                self.set_time(layout, at, column, LastValue { time: held.time.max(first), ..held }, last)?;
            }
        }
        Some(())
    }

    /// Copies a table from another page, whose layout may differ. Columns missing there have always been NULL.
    pub(super) fn copy(
        &mut self,
        layout: &Layout,
        table: u8,
        other: &Self,
        from: (&Layout, usize),
    ) -> Option<()> {
        let (at, (old, old_at)) = (self.find(table)?, from);
        let last = other.last_tick(old_at)?;
        self.set_last_tick(at, last)?;
        for (column, slot) in layout.slots.iter().enumerate() {
            let Some(old_column) = old.column(slot.id) else { continue };
            self.set(layout, at, column, other.value(old, old_at, old_column)?)?;
            self.set_time(layout, at, column, other.last_value(old, old_at, old_column)?, last)?;
        }
        Some(())
    }

    fn set_last_tick(&mut self, at: usize, tick: i64) -> Option<()> {
        *self.ticks.get_mut(at)? = tick;
        Some(())
    }

    /// Stores a value's timestamp unless it is the default. Columns must be updated in order; `newest` is the last
    /// row's timestamp after the update.
    fn set_time(
        &mut self,
        layout: &Layout,
        at: usize,
        column: usize,
        value: LastValue,
        newest: i64,
    ) -> Option<()> {
        if !layout.keeps_values {
            return Some(());
        }
        if self.times.is_empty() {
            if value.time == if value.exists { newest } else { NEVER } {
                return Some(());
            }
            let columns = layout.slots.len();
            let mut times = Vec::with_capacity(self.len() * columns);
            for (table, of) in
                (0..self.len()).flat_map(|table| (0..columns).map(move |column| (table, column)))
            {
                times.push(match self.last_value(layout, table, of)? {
                    // Earlier columns of this table are already updated.
                    LastValue { exists: true, .. } if table == at && of < column => newest,
                    held => held.time,
                });
            }
            self.times = times;
        }
        *self.times.get_mut(at * layout.slots.len() + column)? = value.time;
        Some(())
    }

    fn set(&mut self, layout: &Layout, at: usize, column: usize, value: Option<&[u8]>) -> Option<()> {
        let (slot, start) = (layout.slots.get(column)?, at * layout.row_bytes);
        let row = self.rows.get_mut(start..start + layout.row_bytes)?;
        let (bits, bit) = (row.get_mut(column / 8)?, 1_u8 << (column % 8));
        *bits = if value.is_some() { *bits | bit } else { *bits & !bit };
        let cell = row.get_mut(slot.at..slot.at + slot.width)?;
        if !slot.is_text() {
            return match value {
                Some(value) => (value.len() == cell.len()).then(|| cell.copy_from_slice(value)),
                None => Some(()),
            };
        }
        let held = text_slot(cell)?;
        let (mut begin, room, value) = (held.start, held.len(), value.unwrap_or_default());
        if value.len() <= room {
            self.unused_texts += room - value.len();
            self.texts.get_mut(begin..begin + value.len())?.copy_from_slice(value);
        } else {
            self.unused_texts += room;
            begin = self.texts.len();
            self.texts.extend_from_slice(value);
        }
        cell.copy_from_slice(&text_slot_bytes(begin, value.len()));
        if self.unused_texts > UNUSED_TEXTS_MIN.max(self.texts.len() / 2) {
            self.compact_texts(layout)?;
        }
        Some(())
    }

    fn compact_texts(&mut self, layout: &Layout) -> Option<()> {
        let mut kept = Vec::with_capacity(self.texts.len().saturating_sub(self.unused_texts));
        let slots: Vec<&Slot> = layout.slots.iter().filter(|slot| slot.is_text()).collect();
        for row in self.rows.chunks_exact_mut(layout.row_bytes.max(1)) {
            for slot in &slots {
                let cell = row.get_mut(slot.at..slot.at + slot.width)?;
                let text = self.texts.get(text_slot(cell)?)?;
                cell.copy_from_slice(&text_slot_bytes(kept.len(), text.len()));
                kept.extend_from_slice(text);
            }
        }
        self.texts = kept;
        self.unused_texts = 0;
        Some(())
    }
}

/// Decodes where a string lies in the page's string buffer.
fn text_slot(cell: &[u8]) -> Option<Range<usize>> {
    let slot = u64::from_ne_bytes(cell.try_into().ok()?);
    let start = usize::try_from(slot >> 32).ok()?;
    Some(start..start + usize::try_from(slot & u64::from(u32::MAX)).ok()?)
}

fn text_slot_bytes(start: usize, len: usize) -> [u8; TEXT_SLOT_BYTES] {
    ((start as u64) << 32 | len as u64).to_ne_bytes()
}
