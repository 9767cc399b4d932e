//! The last rows of up to 256 tables whose uids follow each other, in a few pieces of memory.
//!
//! Of a column that a table's last row has no value of, the last value stands in its place, with a time of its own. Where
//! there is none either, that time says since when: nothing is known of what came before. Times are written down only
//! once a table on the page needs one that differs from what goes without saying: a value is the last row's, and no value
//! means that there never was one.

use std::cmp::Ordering;
use std::ops::Range;

use query::source::TimeRange;

use super::layout::{IncomingRows, Layout, Slot, TEXT_SLOT_BYTES, key_order};

/// Bits of a uid that tell the tables of a page apart.
pub(super) const PAGE_BITS: u32 = 8;
/// Time of the last row of a table that has none, and of the last value of a column that never had one.
pub(super) const NEVER: i64 = i64::MIN;
/// Texts that nothing names any more stay until there are more of them than of the others, and so many bytes.
const UNUSED_TEXTS_MIN: usize = 4_096;
/// A page with more bytes of texts is not held: places are numbers of 32 bits, and one row adds 64 KiB a column.
pub(super) const TEXTS_MAX: usize = 1 << 30;

/// A page. Readers hold it as it is: who changes it while they do changes a copy.
#[derive(Clone, Debug, Default)]
pub(super) struct Page {
    /// The lower bits of the tables' uids, ascending.
    tables: Vec<u8>,
    /// Time of each one's last row.
    ticks: Vec<i64>,
    /// One after the other, as the layout says.
    rows: Vec<u8>,
    texts: Vec<u8>,
    unused_texts: usize,
    /// By table and column: of the value, or since when there is none. Empty where nothing needs to be said.
    times: Vec<i64>,
}

/// What a page holds of one column of a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LastValue {
    /// Of the value; without one, from this time on there is none.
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

    /// Of memory.
    pub(super) fn bytes(&self) -> usize {
        let numbers = self.ticks.capacity() + self.times.capacity();
        let bytes = self.tables.capacity() + self.rows.capacity() + self.texts.capacity();
        size_of::<Self>() + bytes + numbers * size_of::<i64>()
    }

    pub(super) fn tables(&self) -> &[u8] {
        &self.tables
    }

    /// Where a table is.
    pub(super) fn find(&self, table: u8) -> Option<usize> {
        self.locate(table).ok()
    }

    fn locate(&self, table: u8) -> Result<usize, usize> {
        // A page that is full needs no search, and most are.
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

    /// The value that is held of a column, whatever its time.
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

    /// Takes in a table's next write: rows of one run, which ascend.
    pub(super) fn update(&mut self, layout: &Layout, at: usize, rows: &IncomingRows, run: Range<usize>) {
        let Some(last) = run.end.checked_sub(1) else { return };
        let Some(tick) = rows.ticks.get(last).copied() else { return };
        if tick > self.last_tick(at) && rows.is_whole(last) {
            // As it is most often: nothing of what was held matters any more.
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

    /// Where nothing but the last row is held.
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

    /// Where last values are held too: each column by itself.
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

    /// Forgets what a DELETE may have taken. False where that is the last row: nothing is known of the table then.
    pub(super) fn delete(&mut self, layout: &Layout, at: usize, range: TimeRange) -> bool {
        let last = self.last_tick(at);
        if last == NEVER {
            return true;
        }
        if range.contains(last) {
            return false;
        }
        // Without times all values are the last row's.
        for column in 0..if self.times.is_empty() { 0 } else { layout.slots.len() } {
            let held = self.last_value(layout, at, column);
            if held.exists && range.contains(held.time) {
                self.set(layout, at, column, None);
            }
        }
        true
    }

    /// Whether a column that keeps its last value has none.
    pub(super) fn misses_value(&self, layout: &Layout, at: usize) -> bool {
        layout.keeps_values && (0..layout.slots.len()).any(|column| !self.has_value(layout, at, column))
    }

    /// Says of columns without a value that nothing is known of the time before `first`.
    pub(super) fn forget_before(&mut self, layout: &Layout, at: usize, first: i64) {
        let last = self.last_tick(at);
        for column in 0..if layout.keeps_values { layout.slots.len() } else { 0 } {
            let held = self.last_value(layout, at, column);
            if !held.exists {
                self.set_time(layout, at, column, LastValue { time: held.time.max(first), ..held }, last);
            }
        }
    }

    /// Takes over what another page holds of a table, whose layout may have other columns: those that are missing there
    /// never had a value.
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

    /// Notes the time of a value, where it has to be said. `newest` is what the last row's time will be once all columns
    /// are done, which they are in their order.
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
                // Done before this one.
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

/// Where a text begins and how long it is.
fn text_slot(cell: &[u8]) -> (usize, usize) {
    let slot = cell.try_into().map(u64::from_ne_bytes).unwrap_or_default();
    let half = |bits: u64| usize::try_from(bits & u64::from(u32::MAX)).unwrap_or_default();
    (half(slot >> 32), half(slot))
}

fn text_slot_bytes(start: usize, len: usize) -> [u8; TEXT_SLOT_BYTES] {
    ((start as u64) << 32 | len as u64).to_ne_bytes()
}
