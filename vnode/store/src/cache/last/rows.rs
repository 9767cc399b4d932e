//! The last rows of one owner's tables.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::{Result, TableUid, invariant};
use query::source::TimeRange;

use super::layout::{IncomingRows, Layout, Slot};
use super::page::{NEVER, PAGE_BITS, Page, TEXTS_MAX};
use crate::block::RowBlock;
use crate::manifest::DeleteScope;

/// Last rows, in pages by uid. A clone is a snapshot and costs one reference per page.
#[derive(Clone, Debug)]
pub struct LastRows {
    pub(super) layout: Arc<Layout>,
    pub(super) pages: BTreeMap<u64, Arc<Page>>,
    tables: usize,
    page_bytes: usize,
}

/// Splits a uid into its page number and low bits.
pub(super) fn locate(table: TableUid) -> (u64, u8) {
    let [low, ..] = table.0.to_le_bytes();
    (table.0 >> PAGE_BITS, low)
}

impl LastRows {
    pub(super) fn new(layout: Arc<Layout>) -> Self {
        Self { layout, pages: BTreeMap::new(), tables: 0, page_bytes: 0 }
    }

    /// Number of cached tables.
    #[must_use]
    pub fn len(&self) -> usize {
        self.tables
    }

    /// Whether no table is cached.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.tables == 0
    }

    pub(crate) fn bytes(&self) -> usize {
        size_of::<Self>() + self.layout.slots.len() * size_of::<Slot>() + self.page_bytes
    }

    /// Minimum bytes per additional table.
    pub(crate) fn table_bytes(&self) -> usize {
        self.layout.table_bytes()
    }

    pub(crate) fn holds(&self, table: TableUid) -> bool {
        let (number, low) = locate(table);
        self.pages.get(&number).is_some_and(|page| page.find(low).is_some())
    }

    pub(crate) fn add(&mut self, table: TableUid) -> Result<()> {
        let (number, low) = locate(table);
        if !self.pages.contains_key(&number) {
            let page = Page::default();
            self.page_bytes += page.bytes();
            self.pages.insert(number, Arc::new(page));
        }
        self.edit(number, |page, layout| {
            page.add(layout, low);
            Some(())
        })
    }

    pub(crate) fn remove(&mut self, table: TableUid) -> Result<()> {
        let (number, low) = locate(table);
        self.edit(number, |page, layout| page.find(low).map_or(Some(()), |at| page.remove(layout, at)))
    }

    /// Whether a load must search further back: the table has no last row yet or, if `values` is set, a column has
    /// no last value. Otherwise marks missing values as unknown before `first`.
    pub(crate) fn misses(&mut self, table: TableUid, values: bool, first: i64) -> Result<bool> {
        let (number, low) = locate(table);
        let mut misses = false;
        self.edit(number, |page, layout| {
            let Some(at) = page.find(low) else { return Some(()) };
            misses = page.last_tick(at)? == NEVER || values && page.misses_value(layout, at)?;
            if misses { Some(()) } else { page.forget_before(layout, at, first) }
        })?;
        Ok(misses)
    }

    /// Evicts the last page. Returns false if there is none.
    pub(super) fn shrink(&mut self) -> bool {
        let Some((_, page)) = self.pages.pop_last() else { return false };
        self.tables -= page.len();
        self.page_bytes -= page.bytes();
        true
    }

    pub(crate) fn write(&mut self, block: &RowBlock) -> Result<()> {
        if self.is_empty() {
            return Ok(());
        }
        let Some(rows) = IncomingRows::new(block, &self.layout) else {
            // Blocks are checked before they are proposed.
            tracing::error!(owner = %block.owner, "rows do not match the table schema, clearing its last cache");
            while self.shrink() {}
            return Ok(());
        };
        let (mut start, mut rest) = (0, block.runs.as_slice());
        while let Some((number, _)) = rest.first().map(|run| locate(run.table)) {
            let len = rest.iter().position(|run| locate(run.table).0 != number).unwrap_or(rest.len());
            let (runs, others) = rest.split_at(len);
            self.edit(number, |page, layout| {
                let mut start = start;
                for run in runs {
                    let end = run.end as usize;
                    if let Some(at) = page.find(locate(run.table).1).filter(|_| start < end) {
                        page.update(layout, at, &rows, start..end)?;
                    }
                    start = end;
                }
                Some(())
            })?;
            start = runs.last().map_or(start, |run| run.end as usize);
            rest = others;
        }
        Ok(())
    }

    pub(super) fn delete(&mut self, scope: &DeleteScope, range: TimeRange) -> Result<()> {
        match scope {
            DeleteScope::All => {
                let numbers: Vec<u64> = self.pages.keys().copied().collect();
                for number in numbers {
                    self.edit(number, |page, layout| {
                        (0..page.len()).rev().try_for_each(|at| page.delete(layout, at, range))
                    })?;
                }
            }
            DeleteScope::Tables(tables) => {
                for (number, low) in tables.iter().copied().map(locate) {
                    self.edit(number, |page, layout| {
                        page.find(low).map_or(Some(()), |at| page.delete(layout, at, range))
                    })?;
                }
            }
        }
        Ok(())
    }

    /// Converts the rows to another layout. New columns are NULL. If a column has another type, the rows are dropped.
    pub(super) fn set_layout(&mut self, layout: Arc<Layout>) -> Result<()> {
        if layout == self.layout {
            return Ok(());
        }
        let old = std::mem::replace(self, Self::new(layout));
        let keeps_type = |slot: &Slot| {
            let before = old.layout.column(slot.id).and_then(|at| old.layout.slots.get(at));
            before.is_none_or(|before| before.data_type == slot.data_type)
        };
        if self.layout.slots.iter().all(keeps_type) {
            self.join(old)?;
        }
        Ok(())
    }

    /// Adds the tables of `other` that are not cached here yet.
    pub(super) fn join(&mut self, other: Self) -> Result<()> {
        for (number, page) in &other.pages {
            if !self.pages.contains_key(number) && other.layout == self.layout {
                self.tables += page.len();
                self.page_bytes += page.bytes();
                self.pages.insert(*number, Arc::clone(page));
                continue;
            }
            for (from, low) in page.tables().iter().enumerate() {
                let table = TableUid(number << PAGE_BITS | u64::from(*low));
                if !self.holds(table) {
                    self.add(table)?;
                    self.edit(*number, |held, layout| held.copy(layout, *low, page, (&other.layout, from)))?;
                }
            }
        }
        Ok(())
    }

    /// Changes a page, if it is there. If `edit` fails, all pages are evicted, so that queries scan their tables.
    fn edit(&mut self, number: u64, edit: impl FnOnce(&mut Page, &Layout) -> Option<()>) -> Result<()> {
        let Some(page) = self.pages.get_mut(&number) else { return Ok(()) };
        let page = Arc::make_mut(page);
        let before = (page.len(), page.bytes());
        if edit(page, &self.layout).is_none() {
            *self = Self::new(Arc::clone(&self.layout));
            return Err(invariant::broken("a change of the last cache lies within its page"));
        }
        let (mut len, mut bytes) = (page.len(), page.bytes());
        if len == 0 || page.texts_bytes() > TEXTS_MAX {
            self.pages.remove(&number);
            (len, bytes) = (0, 0);
        }
        self.tables = self.tables + len - before.0;
        self.page_bytes = self.page_bytes + bytes - before.1;
        Ok(())
    }
}
