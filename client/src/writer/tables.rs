//! Tables as batches call them.
//!
//! Who writes rows of many tables names each with every batch. What a name stands for is worked out once: a writer hands the
//! tables of a batch that it has taken on to the next one.

use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use hashbrown::HashTable;
use model::{Code, Error, Result, Value, vgroup_slot};
use parking_lot::Mutex;
use proto::names::NUMBERS_MAX;
use proto::write::TableName;

/// A handle to a table, valid only for the [`Batch`](crate::Batch) that returned it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Table {
    /// Place among the tables of its batch.
    pub(super) place: u32,
    /// Which batch that is: in another one it would be another table.
    batch: u32,
}

impl Table {
    /// The handle that is so many places later, whether or not a table is there.
    #[inline]
    pub(super) const fn after(self, places: u32) -> Self {
        Self { place: self.place.wrapping_add(places), batch: self.batch }
    }
}

/// The tables that a batch knows, by place and by name.
#[derive(Clone, Debug, Default)]
pub(super) struct Tables {
    /// Number of the batch, which no other one of this process has.
    batch: u32,
    named: Vec<NamedTable>,
    /// Each place with the hash of its name, so that growing and dropping the table reads no name.
    places: HashTable<(u64, u32)>,
    hasher: RandomState,
}

#[derive(Clone, Debug)]
pub(super) struct NamedTable {
    pub(super) name: Arc<TableName>,
    /// Index into the target's vgroups.
    pub(super) vgroup_index: usize,
    /// The batch that said its tags: they are not for a later one that says none.
    batch: u32,
}

impl Tables {
    #[inline]
    pub(super) fn get(&self, table: Table) -> Result<&NamedTable> {
        let found = self.at(table.place).filter(|_| table.batch == self.batch);
        found.ok_or_else(|| Error::with(Code::InvalidParameters, "the table handle belongs to another batch"))
    }

    /// This batch's handle for a place.
    pub(super) fn handle(&self, place: u32) -> Table {
        Table { place, batch: self.batch }
    }

    /// The table at a place.
    #[inline]
    pub(super) fn at(&self, place: u32) -> Option<&NamedTable> {
        self.named.get(place as usize)
    }

    /// Whether the table at a place is called `name`.
    #[inline]
    pub(super) fn is_at(&self, place: u32, name: &str) -> bool {
        self.at(place).is_some_and(|table| table.name.name == name)
    }

    /// Where the table called `name` is.
    pub(super) fn find(&self, name: &str) -> Option<u32> {
        let found = self.places.find(self.hasher.hash_one(name), |(_, place)| self.is_at(*place, name));
        found.map(|(_, place)| *place)
    }

    /// The table at a place, where this batch may call it so without tags: none were said, or this batch said them.
    #[inline]
    pub(super) fn without_tags(&self, place: u32) -> Option<Table> {
        let known = self.at(place)?;
        let is_it = known.name.create_tags.is_none() || known.batch == self.batch;
        is_it.then_some(Table { place, batch: self.batch })
    }

    /// The table at a place, where it has these tags.
    pub(super) fn with_tags(self: &mut Arc<Self>, place: u32, tags: &[Value]) -> Option<Table> {
        let (batch, known) = (self.batch, self.at(place)?);
        if known.name.create_tags.as_deref() != Some(tags) {
            return None;
        }
        if known.batch != batch {
            Arc::make_mut(self).named.get_mut(place as usize)?.batch = batch;
        }
        Some(Table { place, batch })
    }

    /// A table as this batch calls it, in the place of what it was.
    pub(super) fn put(
        &mut self,
        place: Option<u32>,
        name: &str,
        create_tags: Option<Vec<Value>>,
        slots: &[usize],
    ) -> Result<Table> {
        let slot = vgroup_slot(name, slots.len()).and_then(|slot| slots.get(slot));
        let (batch, vgroup_index) = (self.batch, slot.copied().unwrap_or(0));
        let table = NamedTable { name: Arc::new(TableName::new(name, create_tags)), vgroup_index, batch };
        if let Some((place, held)) =
            place.and_then(|place| Some((place, self.named.get_mut(place as usize)?)))
        {
            *held = table;
            return Ok(Table { place, batch });
        }
        let place = u32::try_from(self.named.len())
            .map_err(|_| Error::with(Code::InvalidParameters, "too many tables in one batch"))?;
        let hash = self.hasher.hash_one(name);
        self.places.insert_unique(hash, (hash, place), |(hash, _)| *hash);
        self.named.push(table);
        Ok(Table { place, batch })
    }
}

/// What a writer's batches have called tables, for the next one.
#[derive(Debug, Default)]
pub(super) struct KnownTables(Mutex<Vec<Tables>>);

impl KnownTables {
    /// Batches that are filled at the same time and know tables from earlier ones.
    const BATCHES: usize = 4;

    /// For a new batch.
    pub(super) fn lend(&self) -> Arc<Tables> {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let batch = NEXT.fetch_add(1, Ordering::Relaxed);
        Arc::new(Tables { batch, ..self.0.lock().pop().unwrap_or_default() })
    }

    /// From a batch that was taken on. Not kept: what another one goes on with, and more tables than a stream has numbers for.
    pub(super) fn give_back(&self, tables: Arc<Tables>) {
        let Some(tables) = Arc::into_inner(tables).filter(|tables| tables.named.len() <= NUMBERS_MAX) else {
            return;
        };
        let mut known = self.0.lock();
        if known.len() < Self::BATCHES {
            known.push(tables);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Calls tables so in a new batch, and gives them back; the names as they go up.
    fn call(known: &KnownTables, names: &[&str]) -> Vec<Arc<TableName>> {
        let mut tables = known.lend();
        let call = |name: &&str| {
            let place = tables.find(name);
            let said = place.and_then(|place| tables.without_tags(place));
            let table =
                said.unwrap_or_else(|| Arc::make_mut(&mut tables).put(place, name, None, &[0, 1]).unwrap());
            Arc::clone(&tables.get(table).unwrap().name)
        };
        let called = names.iter().map(call).collect();
        known.give_back(tables);
        called
    }

    #[test]
    fn a_later_batch_knows_the_tables_of_an_earlier_one() {
        let known = KnownTables::default();
        let first = call(&known, &["a", "b", "c", "b"]);
        assert!(Arc::ptr_eq(&first[1], &first[3]));
        let second = call(&known, &["c", "d", "a", "b"]);
        assert_eq!(second.iter().map(|table| table.name.as_str()).collect::<Vec<_>>(), ["c", "d", "a", "b"]);
        for (again, at) in [(0, 2), (2, 0), (3, 1)] {
            assert!(Arc::ptr_eq(&second[again], &first[at]));
        }
    }

    #[test]
    fn names_with_the_same_hash_are_told_apart() {
        let mut tables = Tables::default();
        let a = tables.put(None, "a", None, &[0]).unwrap();
        let hash = tables.hasher.hash_one("b");
        tables.places.insert_unique(hash, (hash, a.place), |(hash, _)| *hash);
        assert_eq!(tables.find("b"), None);
        let b = tables.put(None, "b", None, &[0]).unwrap();
        assert_eq!(["a", "b", "c"].map(|name| tables.find(name)), [Some(a.place), Some(b.place), None]);
    }

    #[test]
    fn tags_are_what_a_batch_says_itself() {
        let (known, tags) = (KnownTables::default(), [Value::Int(7)]);
        let mut tables = known.lend();
        let made = Arc::make_mut(&mut tables).put(None, "a", Some(tags.to_vec()), &[0, 1]).unwrap();
        assert_eq!(tables.without_tags(made.place), Some(made), "it has said them");
        known.give_back(tables);
        let mut tables = known.lend();
        assert!(tables.get(made).is_err(), "another batch's");
        let place = tables.find("a").unwrap();
        assert_eq!(tables.without_tags(place), None, "who writes to a table that is gone is to be told");
        assert_eq!(tables.with_tags(place, &[Value::Int(8)]), None);
        let again = tables.with_tags(place, &tags).unwrap();
        assert_eq!(tables.without_tags(place), Some(again));
    }

    #[test]
    fn tables_that_another_batch_goes_on_with_are_not_lent() {
        let known = KnownTables::default();
        let tables = known.lend();
        known.give_back(Arc::clone(&tables));
        assert!(known.0.lock().is_empty());
        known.give_back(tables);
        assert_eq!(known.0.lock().len(), 1);
    }
}
