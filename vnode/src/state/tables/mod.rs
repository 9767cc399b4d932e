//! Child and normal tables: by name, by uid, and as they were at any version that the log still has.
//!
//! There may be millions of children, of which few are used at a time. So they are kept postcard-encoded in contiguous
//! pages, and decoded to a [`TableEntry`] on demand.

mod children;
mod digests;
mod entry;
mod loader;
mod packed;
mod raw_tags;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher as _, RandomState};
use std::sync::{Arc, OnceLock};

use hashbrown::HashTable;
use model::series::is_generated_name;
use model::{
    ColumnId, Error, SchemaVersion, TableInfo, TableKind, TableSchema, TableUid, Value, Version, invariant,
};
use query::source::TagCondition;
use store::ZonePolicies;

use self::children::Children;
use self::raw_tags::{Head, RawTags, TagPlace};

pub(crate) use self::children::{ChildFinder, Matching, Zone};
pub(crate) use self::digests::{DigestScope, DigestSearch};
pub use self::entry::{OlderTags, TableAt, TableEntry, TagsAt};
pub(crate) use self::loader::TablesLoader;
pub(crate) use self::packed::Packed;

/// Identifies a table and its super table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TableKey {
    /// The table's uid.
    pub uid: TableUid,
    /// Its super table, `None` for a normal table.
    pub stable: Option<TableUid>,
}

/// Child and normal tables.
#[derive(Debug, Default)]
pub struct Tables {
    entries: Entries,
    /// The name index of the tables that exist. The names themselves are only in `entries`.
    by_name: HashTable<Named>,
    hasher: RandomState,
    children: BTreeMap<TableUid, Children>,
    /// The tables that were dropped or have earlier tags. Only these need pruning.
    with_history: BTreeSet<TableUid>,
    normal: usize,
}

/// An entry of the name index. It keeps the hash, so that growing the index need not read a million names.
#[derive(Clone, Copy, Debug)]
struct Named {
    hash: u64,
    uid: TableUid,
}

/// Tables by uid.
#[derive(Debug, Default)]
struct Entries {
    /// Every table: a child as postcard, nothing for one that is `whole`.
    packed: Packed,
    /// Normal tables, whose schemas are asked for with every write.
    whole: BTreeMap<TableUid, TableEntry>,
    /// See [`Tables::check`].
    fault: OnceLock<Error>,
}

/// The fields after [`Head`]: tags, instant and version of its creation, TTL, comment, schema version of the tags.
type Tags<'a> = (Vec<Value>, i64, Version, u32, Option<&'a str>, SchemaVersion);

const IS_WHOLE: &str = "a table without packed bytes is held whole";
const DECODES: &str = "a packed table decodes";

impl Entries {
    /// The result of a lookup that cannot fail. If it did, the error is kept as the fault.
    #[inline]
    #[track_caller]
    fn required<T>(&self, found: Option<T>, expected: &str) -> Option<T> {
        if found.is_none() {
            self.fail(invariant::broken(expected));
        }
        found
    }

    #[cold]
    fn fail(&self, error: Error) {
        self.fault.get_or_init(|| {
            tracing::error!(%error, "cannot read a table");
            error
        });
    }

    fn get(&self, uid: TableUid) -> Option<Cow<'_, TableEntry>> {
        match self.packed.get(uid)? {
            [] => self.required(self.whole.get(&uid), IS_WHOLE).map(Cow::Borrowed),
            bytes => self.required(postcard::from_bytes::<TableEntry>(bytes).ok(), DECODES).map(Cow::Owned),
        }
    }

    fn name(&self, uid: TableUid) -> Option<&str> {
        self.name_and_key(uid).map(|(name, _)| name)
    }

    fn name_and_key(&self, uid: TableUid) -> Option<(&str, TableKey)> {
        let (name, stable) = match self.packed.get(uid)? {
            [] => (self.required(self.whole.get(&uid), IS_WHOLE)?.info.name.as_str(), None),
            bytes => {
                let ((_, name, _, stable), _): (Head<'_>, _) =
                    self.required(postcard::take_from_bytes(bytes).ok(), DECODES)?;
                (name, Some(stable))
            }
        };
        Some((name, TableKey { uid, stable }))
    }

    /// A child that exists and has the tags that it was made with.
    fn child(&self, uid: TableUid) -> Option<(Head<'_>, Tags<'_>)> {
        let bytes = self.packed.get(uid).filter(|bytes| !bytes.is_empty())?;
        postcard::take_from_bytes(bytes).ok().map(|(child, _)| child)
    }

    fn put(&mut self, entry: TableEntry) {
        let uid = entry.info.uid;
        let packed = entry.stable().and_then(|_| {
            let mut bytes = Vec::with_capacity(128);
            postcard::to_extend(&entry, &mut bytes).ok().map(|()| bytes)
        });
        self.packed.insert(uid, packed.as_deref().unwrap_or_default());
        match packed {
            Some(_) => self.whole.remove(&uid),
            None => self.whole.insert(uid, entry),
        };
    }

    fn remove(&mut self, uid: TableUid) {
        self.packed.remove(uid);
        self.whole.remove(&uid);
    }
}

impl Tables {
    /// Fails with an internal error once a known table could not be read. That lookup returned `None`, so call this
    /// after lookups whose `None` would leave out rows or tables.
    pub(crate) fn check(&self) -> model::Result<()> {
        self.fault().cloned().map_or(Ok(()), Err)
    }

    pub(super) fn fault(&self) -> Option<&Error> {
        self.entries.fault.get()
    }

    /// A table that exists.
    #[must_use]
    pub fn get(&self, uid: TableUid) -> Option<Cow<'_, TableEntry>> {
        self.entry(uid).filter(|entry| entry.is_live())
    }

    /// A table that exists or is still in the log.
    #[must_use]
    pub fn entry(&self, uid: TableUid) -> Option<Cow<'_, TableEntry>> {
        self.entries.get(uid)
    }

    /// A table as it was at `version`; `None` before it was made. One that was dropped by then is shown as it was last.
    #[must_use]
    pub fn at(&self, uid: TableUid, version: Version) -> Option<TableAt> {
        let unchanged = if self.with_history.contains(&uid) { None } else { self.entries.child(uid) };
        if let Some(((_, name, _, stable), (tags, _, created_at, _, _, schema))) = unchanged {
            let tags = TagsAt { values: tags.into(), schema };
            let table = TableAt { name: name.into(), stable: Some(stable), tags, dropped_at: None };
            return (created_at <= version).then_some(table);
        }
        let entry = self.entry(uid)?;
        let tags = entry.tags_at(version)?;
        let (name, stable) = (entry.info.name.as_str().into(), entry.stable());
        Some(TableAt { name, stable, tags, dropped_at: entry.dropped_at })
    }

    /// A reader of the current tags of children. Use [`Self::at`] for a table that [has changed](Self::has_history).
    pub(crate) fn raw_tags(&self) -> RawTags<'_> {
        RawTags::new(&self.entries.packed)
    }

    /// Whether a table was dropped or had other tags at a version that the log still has.
    pub(crate) fn has_history(&self, uid: TableUid) -> bool {
        self.with_history.contains(&uid)
    }

    /// Whether a table exists or is still in the log.
    #[must_use]
    pub fn knows(&self, uid: TableUid) -> bool {
        self.entries.packed.get(uid).is_some()
    }

    /// Whether a table exists.
    #[must_use]
    pub fn exists(&self, uid: TableUid) -> bool {
        if self.with_history.contains(&uid) { self.get(uid).is_some() } else { self.knows(uid) }
    }

    /// The table called `name`.
    #[must_use]
    pub fn named(&self, name: &str) -> Option<Cow<'_, TableEntry>> {
        self.entries.get(self.find(name)?.uid)
    }

    /// The uid and super table of the table called `name`. Faster than [`Self::named`], which decodes the whole entry.
    #[must_use]
    pub fn find(&self, name: &str) -> Option<TableKey> {
        let hash = self.hasher.hash_one(name);
        let mut key = None;
        self.by_name.find(hash, |named| {
            if named.hash == hash {
                let entry = self.entries.name_and_key(named.uid).filter(|(found, _)| *found == name);
                key = entry.map(|(_, key)| key);
            }
            key.is_some()
        })?;
        key
    }

    /// A super table's children, to be looked up one after the other.
    pub(crate) fn finder(&self, stable: TableUid) -> ChildFinder<'_> {
        ChildFinder::new(self.children.get(&stable))
    }

    /// The super table, or the table itself, of a table that exists.
    #[must_use]
    pub fn owner(&self, uid: TableUid) -> Option<TableUid> {
        let (_, key) = self.entries.name_and_key(uid).filter(|_| self.exists(uid))?;
        Some(key.stable.unwrap_or(uid))
    }

    /// Name of a table that exists or is still in the log.
    #[must_use]
    pub fn name(&self, uid: TableUid) -> Option<&str> {
        self.entries.name(uid)
    }

    /// Name of a table that was made by `version`, unless it had been dropped by then.
    #[must_use]
    pub fn name_at(&self, uid: TableUid, version: Version) -> Option<&str> {
        // Only tables that may have been dropped are looked at in full.
        let was_dropped =
            || self.entry(uid).is_none_or(|entry| entry.dropped_at.is_some_and(|at| at <= version));
        if self.with_history.contains(&uid) && was_dropped() { None } else { self.name(uid) }
    }

    /// Zone number `at` of a super table's children, in uid order; `None` past the last. It has an index of each tag in
    /// `conditions`. `place` gives the position of a tag in a version of the super table's schema.
    pub(crate) fn zone(
        &self,
        stable: TableUid,
        at: usize,
        conditions: &[TagCondition],
        place: impl Fn(SchemaVersion, ColumnId) -> Option<usize>,
    ) -> model::Result<Option<Arc<Zone>>> {
        let Some(zone) = self.children.get(&stable).and_then(|children| children.zone(at)) else {
            return Ok(None);
        };
        zone.index_tags(conditions, place, self.raw_tags())?;
        Ok(Some(Arc::clone(zone)))
    }

    /// The value of a child's tag `_rp`, which is at `place`.
    pub(crate) fn policy(&self, child: TableUid, place: TagPlace<'_>) -> Option<String> {
        self.raw_tags().tag(child, place).map(RawTags::policy)
    }

    /// The same for all children of a super table, where `tag` is `_rp`. `None` if a child cannot be read.
    pub(crate) fn policies(
        &self,
        stable: TableUid,
        tag: ColumnId,
        place: TagPlace<'_>,
    ) -> Option<Vec<Arc<ZonePolicies>>> {
        let zones = (0..).map_while(|at| self.children.get(&stable)?.zone(at));
        self.entries.required(zones.map(|zone| zone.policies(tag, place, self.raw_tags())).collect(), DECODES)
    }

    /// The children that `search` asks for. `None` if the index needs a further call to catch up.
    pub(crate) fn with_digests(
        &self,
        stable: TableUid,
        search: &DigestSearch<'_>,
        scope: DigestScope,
    ) -> Option<BTreeSet<TableUid>> {
        let Some(children) = self.children.get(&stable) else { return Some(BTreeSet::new()) };
        children.with_digests(search, scope)
    }

    /// The zone of a super table's children that has `uid`, if any does.
    pub(crate) fn zone_with(&self, stable: TableUid, uid: TableUid) -> Option<&Arc<Zone>> {
        self.children.get(&stable)?.zone_with(uid)
    }

    /// The tables that exist, in uid order, from the first one that is not below `first`.
    pub fn live_from(&self, first: TableUid) -> impl Iterator<Item = Cow<'_, TableEntry>> {
        self.entries.packed.iter_from(first).filter_map(move |(uid, _)| self.get(uid))
    }

    /// Names of the tables that exist, in uid order.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.uids().filter(move |uid| self.exists(*uid)).filter_map(move |uid| self.entries.name(uid))
    }

    /// Normal tables, in uid order.
    pub fn normal(&self) -> impl Iterator<Item = &TableEntry> {
        self.entries.whole.values().filter(|entry| entry.is_live() && entry.stable().is_none())
    }

    /// Columns of a normal table that exists.
    #[must_use]
    pub fn normal_schema(&self, uid: TableUid) -> Option<&Arc<TableSchema>> {
        match &self.entries.whole.get(&uid).filter(|entry| entry.is_live())?.info.kind {
            TableKind::Normal { schema } => Some(schema),
            TableKind::Child { .. } => None,
        }
    }

    /// The schema of a normal table that exists, to be changed.
    pub(super) fn normal_schema_mut(&mut self, uid: TableUid) -> Option<&mut Arc<TableSchema>> {
        let entry = self.entries.whole.get_mut(&uid).filter(|entry| entry.is_live())?;
        match &mut Arc::make_mut(&mut entry.info).kind {
            TableKind::Normal { schema } => Some(schema),
            TableKind::Child { .. } => None,
        }
    }

    /// Number of normal tables.
    #[must_use]
    pub const fn normal_count(&self) -> usize {
        self.normal
    }

    /// Number of children of a super table.
    #[must_use]
    pub fn child_count(&self, stable: TableUid) -> usize {
        self.children.get(&stable).map_or(0, Children::len)
    }

    /// Children of a super table, in uid order.
    pub(crate) fn children(&self, stable: TableUid) -> Vec<TableUid> {
        self.children.get(&stable).map(Children::uids).unwrap_or_default()
    }

    /// Children of a super table, in uid order from `first` on.
    pub(crate) fn children_from(&self, stable: TableUid, first: TableUid) -> impl Iterator<Item = TableUid> {
        self.children.get(&stable).into_iter().flat_map(move |children| children.uids_from(first))
    }

    /// Normal tables, in uid order from `first` on.
    pub(crate) fn normal_from(&self, first: TableUid) -> impl Iterator<Item = TableUid> {
        let entries = self.entries.whole.range(first..);
        entries.filter(|(_, entry)| entry.is_live() && entry.stable().is_none()).map(|(uid, _)| *uid)
    }

    /// Tables that exist or are still in the log, in uid order from `first` on.
    pub(crate) fn known_from(&self, first: TableUid) -> impl Iterator<Item = TableUid> {
        self.entries.packed.iter_from(first).map(|(uid, _)| uid)
    }

    /// Number of tables that exist.
    #[must_use]
    pub fn len(&self) -> usize {
        self.by_name.len()
    }

    /// Whether there is none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.by_name.is_empty()
    }

    /// Every table that exists or is still in the log.
    pub(crate) fn uids(&self) -> impl Iterator<Item = TableUid> {
        self.known_from(TableUid(0))
    }

    /// Decodes the result of [`packed`](Self::packed).
    pub(crate) fn unpack(packed: &[u8]) -> model::Result<TableEntry> {
        postcard::from_bytes(packed).map_err(|e| Error::internal("invalid packed table").caused_by(e))
    }

    /// A table in its in-memory encoding, which is cheap to copy and never reaches the disk.
    pub(crate) fn packed(&self, uid: TableUid) -> Option<Cow<'_, [u8]>> {
        match self.entries.packed.get(uid)? {
            [] => {
                let bytes = self.entries.whole.get(&uid).and_then(|entry| postcard::to_vec(entry).ok());
                self.entries.required(bytes, IS_WHOLE).map(Cow::Owned)
            }
            bytes => Some(Cow::Borrowed(bytes)),
        }
    }

    /// All tables, as [`packed`](Self::packed) returns them.
    pub(crate) fn all_packed(&self) -> Packed {
        let mut all = self.entries.packed.clone();
        for uid in self.entries.whole.keys() {
            all.insert(*uid, &self.packed(*uid).unwrap_or_default());
        }
        all
    }

    /// Adds a new table.
    pub(crate) fn put(&mut self, entry: TableEntry) {
        let named = self.put_unnamed(entry);
        self.index_names(named);
    }

    /// Returns what the name index still needs, unless the table was dropped.
    fn put_unnamed(&mut self, entry: TableEntry) -> Option<Named> {
        let uid = entry.info.uid;
        if !entry.is_live() || !entry.older.is_empty() {
            self.with_history.insert(uid);
        }
        let named = entry.is_live().then(|| self.hasher.hash_one(&entry.info.name));
        let (stable, is_generated) = (entry.stable(), is_generated_name(&entry.info.name));
        self.entries.put(entry);
        let hash = named?;
        match stable {
            Some(stable) => {
                let children = self.children.entry(stable).or_default();
                children.insert(uid);
                children.has_had_other_names |= !is_generated;
            }
            None => self.normal += 1,
        }
        Some(Named { hash, uid })
    }

    fn index_names(&mut self, names: impl IntoIterator<Item = Named>) {
        for named in names {
            self.by_name.insert_unique(named.hash, named, |named| named.hash);
        }
    }

    /// Changes the entry of a table that exists.
    fn change(&mut self, uid: TableUid, change: impl FnOnce(&mut TableEntry)) -> Option<TableKey> {
        let mut entry = self.get(uid)?.into_owned();
        change(&mut entry);
        let key = TableKey { uid, stable: entry.stable() };
        self.entries.put(entry);
        Some(key)
    }

    /// Changes properties whose earlier values are not kept. Tags need [`Self::set_tags`].
    pub(super) fn change_info(&mut self, uid: TableUid, change: impl FnOnce(&mut TableInfo)) {
        self.change(uid, |entry| change(Arc::make_mut(&mut entry.info)));
    }

    /// SET TAG.
    pub(super) fn set_tags(
        &mut self,
        uid: TableUid,
        tags: Arc<[Value]>,
        tags_schema: SchemaVersion,
        version: Version,
    ) {
        let changed = self.change(uid, |entry| entry.set_tags(tags, tags_schema, version));
        if let Some(stable) = changed.and_then(|key| key.stable) {
            self.with_history.insert(uid);
            if let Some(children) = self.children.get_mut(&stable) {
                children.changed(uid);
            }
        }
    }

    /// DROP TABLE. Returns the owner of its rows.
    pub(super) fn drop(&mut self, uid: TableUid, version: Version) -> Option<TableUid> {
        let name = self.get(uid)?.info.name.clone();
        let hash = self.hasher.hash_one(&name);
        if let Ok(named) = self.by_name.find_entry(hash, |named| named.uid == uid) {
            named.remove();
        }
        let key = self.change(uid, |entry| entry.dropped_at = Some(version))?;
        match key.stable {
            Some(stable) => {
                if let Some(children) = self.children.get_mut(&stable) {
                    children.remove(uid);
                }
            }
            None => self.normal = self.normal.saturating_sub(1),
        }
        self.with_history.insert(uid);
        Some(key.stable.unwrap_or(uid))
    }

    /// Drops the children of a super table, and returns them.
    pub(super) fn drop_children(&mut self, stable: TableUid, version: Version) -> Vec<TableUid> {
        let children = self.children.remove(&stable).map(|children| children.uids()).unwrap_or_default();
        for uid in &children {
            self.drop(*uid, version);
        }
        children
    }

    /// Forgets what only records before `first` needed. Returns the tables that were removed, and those that changed.
    pub(super) fn prune(&mut self, first: Version) -> Pruned {
        let mut pruned = Pruned::default();
        for uid in std::mem::take(&mut self.with_history) {
            let Some(mut entry) = self.entries.get(uid).map(Cow::into_owned) else { continue };
            if entry.dropped_at.is_some_and(|at| at < first) {
                self.entries.remove(uid);
                pruned.gone.push(uid);
                continue;
            }
            let changed = entry.prune(first);
            if !entry.older.is_empty() || !entry.is_live() {
                self.with_history.insert(uid);
            }
            if changed {
                self.entries.put(entry);
                pruned.changed.push(uid);
            }
        }
        pruned
    }
}

/// What pruning did.
#[derive(Debug, Default)]
pub(super) struct Pruned {
    pub(super) gone: Vec<TableUid>,
    pub(super) changed: Vec<TableUid>,
}

#[cfg(test)]
mod tests;
