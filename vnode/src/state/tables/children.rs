//! The children of a super table, and an index of their tags.
//!
//! The children are divided into *zones* of a few thousand. When a condition first uses a tag, a zone builds an inverted
//! index of it: the distinct values, and the tables that have each. The condition is then evaluated once per value instead
//! of once per table. A zone keeps its indexes until one of its tables changes. So unused tags and the creation of tables
//! cost no indexing, and the query's own expression decides each comparison.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use arrow_array::{ArrayRef, RecordBatch};
use arrow_buffer::{BooleanBuffer, BooleanBufferBuilder};
use datafusion::error::{DataFusionError, Result as DfResult};
use hashbrown::HashMap;
use model::invariant::Invariant as _;
use model::{ColumnId, Result, SchemaVersion, TableUid, Value, Version};
use parking_lot::Mutex;
use query::source::TagCondition;
use store::{KeyedTag, ZonePolicies, value_array};

use super::digests::{DigestScope, DigestSearch, Digests};
use super::raw_tags::{RawTags, TagPlace};
use crate::arrays::evaluate_predicate;

/// The most tables in a zone. A larger zone takes longer to index again after a change, and smaller ones mean more zones to
/// search.
const ZONE_TABLES: usize = if cfg!(test) { 8 } else { 4_096 };
/// A zone keeps a tag for scans if it has at least this many tables for each value.
const TABLES_PER_VALUE_MIN: usize = if cfg!(test) { 1 } else { 8 };

/// Children of one super table.
#[derive(Debug, Default)]
pub(super) struct Children {
    /// In uid order, without overlap. No zone is empty.
    zones: Vec<Arc<Zone>>,
    len: usize,
    digests: Mutex<Digests>,
    /// Whether any child has had a name that is not generated. Until then, the requests of points need no `digests`.
    pub(super) has_had_other_names: bool,
}

/// Looks up children, starting at the previous result. The tables of a write usually have consecutive uids.
pub(crate) struct ChildFinder<'a> {
    /// `None` where there are none.
    children: Option<&'a Children>,
    /// The zone and the position in it at which the next lookup starts.
    next: (usize, usize),
}

/// A range of children with the indexes of their tags. Shared with readers and copied on write.
#[derive(Default)]
pub(crate) struct Zone {
    /// Ascending.
    tables: Vec<TableUid>,
    /// The index of each tag that a condition has used.
    values: Mutex<Vec<(ColumnId, Arc<TagValues>)>>,
    /// The values of each tag that a scan has read.
    scanned: Mutex<Vec<ScannedTag>>,
    /// The retention policy of each table, with the tag that it was read from.
    policies: Mutex<Option<(ColumnId, Arc<ZonePolicies>)>>,
}

/// The tag at `place` of a schema, for all tables of a zone.
struct ScannedTag {
    schema: SchemaVersion,
    place: usize,
    /// With the version at which the last table was created. `None` if the values are many, or a table has another
    /// schema.
    keyed: Option<(Arc<KeyedTag>, Version)>,
}

/// Children that conditions do not rule out.
#[derive(Debug)]
pub(crate) struct Matching {
    /// In uid order.
    pub(crate) tables: Vec<TableUid>,
    /// Whether every condition was evaluated, so that all of `tables` match.
    pub(crate) is_exact: bool,
}

/// The inverted index of one tag in a zone.
struct TagValues {
    /// The distinct values.
    values: ArrayRef,
    /// For each value, the end of its entries in `places`.
    ends: Vec<usize>,
    /// The positions of the zone's tables, grouped by value.
    places: Vec<u16>,
}

impl Children {
    pub(super) const fn len(&self) -> usize {
        self.len
    }

    pub(super) fn zone(&self, at: usize) -> Option<&Arc<Zone>> {
        self.zones.get(at)
    }

    /// The zone that has `uid`, if any does.
    pub(super) fn zone_with(&self, uid: TableUid) -> Option<&Arc<Zone>> {
        self.zones.get(self.zones.partition_point(|zone| zone.tables.last().is_some_and(|last| *last < uid)))
    }

    pub(super) fn uids(&self) -> Vec<TableUid> {
        self.zones.iter().flat_map(|zone| zone.tables.iter().copied()).collect()
    }

    pub(super) fn uids_from(&self, first: TableUid) -> impl Iterator<Item = TableUid> {
        let at = self.zones.partition_point(|zone| zone.tables.last().is_some_and(|last| *last < first));
        self.zones.iter().skip(at).flat_map(move |zone| {
            zone.tables.iter().skip(zone.tables.partition_point(|uid| *uid < first)).copied()
        })
    }

    /// The zone that has `uid`, or would have it.
    fn zone_of(&mut self, uid: TableUid) -> Option<(usize, &mut Arc<Zone>)> {
        let behind =
            self.zones.partition_point(|zone| zone.tables.first().is_some_and(|first| *first <= uid));
        let at = behind.saturating_sub(1);
        self.zones.get_mut(at).map(|zone| (at, zone))
    }

    pub(super) fn insert(&mut self, uid: TableUid) {
        let full = match self.zone_of(uid) {
            // New tables have the highest uids. One that follows a full zone starts a new zone instead of splitting it.
            Some((at, zone)) if zone.tables.len() < ZONE_TABLES || zone.tables.last() > Some(&uid) => {
                let tables = Zone::change(zone);
                let Err(place) = tables.binary_search(&uid) else { return };
                tables.insert(place, uid);
                (tables.len() > ZONE_TABLES).then(|| (at + 1, tables.split_off(ZONE_TABLES / 2)))
            }
            Some((at, _)) => Some((at + 1, vec![uid])),
            None => Some((0, vec![uid])),
        };
        if let Some((at, tables)) = full {
            self.zones.insert(at, Arc::new(Zone::of(tables)));
        }
        self.len += 1;
        self.digests.get_mut().note(uid, self.len);
    }

    pub(super) fn remove(&mut self, uid: TableUid) {
        let Some((at, zone)) = self.zone_of(uid) else { return };
        let Ok(place) = zone.tables.binary_search(&uid) else { return };
        let tables = Zone::change(zone);
        tables.remove(place);
        if tables.is_empty() {
            self.zones.remove(at);
        }
        self.len -= 1;
        self.digests.get_mut().note(uid, self.len);
    }

    /// Discards the indexes of the zone of a table whose tags have changed.
    pub(super) fn changed(&mut self, uid: TableUid) {
        if let Some((_, zone)) = self.zone_of(uid) {
            Zone::change(zone);
        }
        self.digests.get_mut().note(uid, self.len);
    }

    /// The children that `search` asks for. `None` if the index needs a further call to catch up.
    pub(super) fn with_digests(
        &self,
        search: &DigestSearch<'_>,
        scope: DigestScope,
    ) -> Option<BTreeSet<TableUid>> {
        if !scope.includes_generated && !self.has_had_other_names {
            return Some(BTreeSet::new());
        }
        let mut digests = self.digests.lock();
        digests.cover(scope, !search.new_series.is_empty());
        let is_complete = digests.catch_up(|first| self.uids_from(first), search.digest_of, search.table_of);
        is_complete.then(|| digests.search(search))
    }
}

impl<'a> ChildFinder<'a> {
    pub(super) const fn new(children: Option<&'a Children>) -> Self {
        Self { children, next: (0, 0) }
    }

    /// Whether this child exists.
    pub(crate) fn has(&mut self, uid: TableUid) -> bool {
        let Some(Children { zones, .. }) = self.children else { return false };
        let (at, place) = self.next;
        let tables = zones.get(at).map(|zone| zone.tables.as_slice()).unwrap_or_default();
        // Tables that were created together have consecutive uids, so one in any order is found without a search.
        let distance = tables.first().and_then(|first| usize::try_from(uid.0.checked_sub(first.0)?).ok());
        if distance.and_then(|place| tables.get(place)) == Some(&uid) {
            return true;
        }
        if tables.get(place) != Some(&uid) {
            let behind = zones.partition_point(|zone| zone.tables.first().is_some_and(|first| *first <= uid));
            let at = behind.saturating_sub(1);
            let place = zones.get(at).and_then(|zone| zone.tables.binary_search(&uid).ok());
            let Some(place) = place else { return false };
            self.next = (at, place);
        }
        self.next.1 += 1;
        true
    }
}

impl Zone {
    fn of(tables: Vec<TableUid>) -> Self {
        Self { tables, ..Self::default() }
    }

    /// Discards the zone's indexes, and returns its tables for a change. A reader that holds the zone keeps the old one.
    fn change(zone: &mut Arc<Self>) -> &mut Vec<TableUid> {
        let zone = Arc::make_mut(zone);
        zone.values.get_mut().clear();
        zone.scanned.get_mut().clear();
        *zone.policies.get_mut() = None;
        &mut zone.tables
    }

    /// The positions of `uids` in the zone, up to the first that it does not have.
    pub(crate) fn positions(&self, uids: impl Iterator<Item = TableUid>) -> Vec<usize> {
        let mut next = 0;
        let position = |uid: TableUid| {
            let is_next = self.tables.get(next) == Some(&uid);
            let at = if is_next { next } else { self.tables.binary_search(&uid).ok()? };
            next = at + 1;
            Some(at)
        };
        uids.map_while(position).collect()
    }

    /// The current values of the tag at `place` of `schema`, with the version at which the last table was created. They
    /// are read from `tags` if they are not known yet. `None` if the tables must be read one by one.
    pub(crate) fn keyed(
        &self,
        schema: SchemaVersion,
        place: usize,
        tags: Option<RawTags<'_>>,
    ) -> Option<(Arc<KeyedTag>, Version)> {
        let mut scanned = self.scanned.lock();
        if let Some(known) = scanned.iter().find(|known| (known.schema, known.place) == (schema, place)) {
            return known.keyed.clone();
        }
        let keyed = self.read_keyed(schema, place, tags?);
        scanned.retain(|known| known.schema == schema);
        scanned.push(ScannedTag { schema, place, keyed: keyed.clone() });
        keyed
    }

    fn read_keyed(
        &self,
        schema: SchemaVersion,
        place: usize,
        mut tags: RawTags<'_>,
    ) -> Option<(Arc<KeyedTag>, Version)> {
        let (mut found, mut created_at) = (Found::default(), Version::default());
        for uid in &self.tables {
            created_at = created_at.max(tags.read(*uid).filter(|child| child.schema == schema)?.created_at);
            found.add(tags.value(place).unwrap_or(RawTags::NULL));
            if found.values.len() * TABLES_PER_VALUE_MIN > self.tables.len() {
                return None;
            }
        }
        let keys = found.tables.iter().map(|number| u16::try_from(*number).ok()).collect::<Option<_>>()?;
        let values = found.values.iter().map(|value| Box::from(*value)).collect();
        Some((Arc::new(KeyedTag { values, keys }), created_at))
    }

    /// The values of `tag`, which is `_rp`. `None` if a table cannot be read.
    pub(super) fn policies(
        &self,
        tag: ColumnId,
        place: TagPlace<'_>,
        mut tags: RawTags<'_>,
    ) -> Option<Arc<ZonePolicies>> {
        let mut known = self.policies.lock();
        if let Some((_, policies)) = known.as_ref().filter(|(known, _)| *known == tag) {
            return Some(Arc::clone(policies));
        }
        let mut found = Found::default();
        for uid in &self.tables {
            found.add(tags.tag(*uid, place)?);
        }
        let mut policies = Vec::from_iter(found.values.iter().map(|bytes| (RawTags::policy(bytes), 0)));
        for number in &found.tables {
            policies.get_mut(*number)?.1 += 1;
        }
        let keys = found.tables.iter().map(|number| u16::try_from(*number).ok()).collect::<Option<_>>()?;
        let policies = Arc::new(ZonePolicies { tables: self.tables.clone(), keys, policies });
        *known = Some((tag, Arc::clone(&policies)));
        Some(policies)
    }

    /// Builds the missing indexes of the tags in `conditions`.
    pub(super) fn index_tags(
        &self,
        conditions: &[TagCondition],
        place_of: impl Fn(SchemaVersion, ColumnId) -> Option<usize>,
        mut tags: RawTags<'_>,
    ) -> Result<()> {
        let mut known = self.values.lock();
        let unknown =
            conditions.iter().filter(|condition| !known.iter().any(|(tag, _)| *tag == condition.tag));
        let mut found: Vec<_> = unknown.map(|condition| (condition, Found::default())).collect();
        if found.is_empty() {
            return Ok(());
        }
        for uid in &self.tables {
            let schema = tags.read(*uid).invariant("a zone has packed children")?.schema;
            for (condition, found) in &mut found {
                let place = place_of(schema, condition.tag);
                found.add(place.and_then(|place| tags.value(place)).unwrap_or(RawTags::NULL));
            }
        }
        for (condition, found) in found {
            known.push((condition.tag, Arc::new(found.by_value(condition)?)));
        }
        Ok(())
    }

    /// The tables that `conditions` do not rule out. A condition is skipped if its tag has no index or its evaluation
    /// fails. The caller then evaluates the filter for each table, which reports the error.
    pub(crate) fn matching(&self, conditions: &[TagCondition]) -> Matching {
        let (mut matching, mut is_exact) = (None::<BooleanBuffer>, true);
        for condition in conditions {
            let known = self.values.lock().iter().find(|(tag, _)| *tag == condition.tag).cloned();
            let passing = known.and_then(|(_, values)| values.passing(condition, self.tables.len()).ok());
            is_exact &= passing.is_some();
            matching = match (matching, passing) {
                (Some(before), Some(passing)) => Some(&before & &passing),
                (before, passing) => before.or(passing),
            };
        }
        let tables = match matching {
            // The bitmap has a bit for each table, so the index is in bounds.
            Some(matching) => matching.set_indices().map(|at| self.tables[at]).collect(),
            None => self.tables.clone(),
        };
        Matching { tables, is_exact }
    }
}

/// Leaves out the indexes, because a zone is cloned only to be changed.
impl Clone for Zone {
    fn clone(&self) -> Self {
        Self::of(self.tables.clone())
    }
}

impl fmt::Debug for Zone {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Zone").field("tables", &self.tables.len()).finish_non_exhaustive()
    }
}

/// Collects the distinct values of a tag. They are compared as encoded bytes, because floats are not `Eq`.
#[derive(Default)]
struct Found<'a> {
    numbers: HashMap<&'a [u8], usize>,
    values: Vec<&'a [u8]>,
    /// For each table the number of its value.
    tables: Vec<usize>,
}

impl<'a> Found<'a> {
    fn add(&mut self, value: &'a [u8]) {
        // Consecutive tables often have equal tags, which saves the hash lookup.
        let last = self.tables.last().copied().filter(|last| self.values.get(*last) == Some(&value));
        let number = last.unwrap_or_else(|| {
            let next = self.values.len();
            let number = *self.numbers.entry(value).or_insert(next);
            if number == next {
                self.values.push(value);
            }
            number
        });
        self.tables.push(number);
    }

    fn by_value(self, condition: &TagCondition) -> Result<TagValues> {
        // A counting sort. `ends` first holds each value's count, then its start, and after `places` is filled its end.
        let mut ends = vec![0_usize; self.values.len()];
        for number in &self.tables {
            *ends.get_mut(*number).invariant("a table has a value")? += 1;
        }
        let mut start = 0;
        for end in &mut ends {
            start += std::mem::replace(end, start);
        }
        let mut places = vec![0; self.tables.len()];
        for (place, number) in (0_u16..).zip(&self.tables) {
            let end = ends.get_mut(*number).invariant("a table has a value")?;
            *places.get_mut(*end).invariant("a table has a place")? = place;
            *end += 1;
        }
        let values: Option<Vec<Value>> =
            self.values.iter().map(|bytes| postcard::from_bytes(bytes).ok()).collect();
        let values = values.invariant("a tag is an encoded value")?;
        Ok(TagValues { values: value_array(condition.data_type(), values.iter().map(Some)), ends, places })
    }
}

impl TagValues {
    /// Which of a zone's tables have a value that passes.
    fn passing(&self, condition: &TagCondition, tables: usize) -> DfResult<BooleanBuffer> {
        let batch = RecordBatch::try_new(Arc::clone(&condition.schema), vec![Arc::clone(&self.values)])?;
        let verdict = evaluate_predicate(condition.predicate.as_ref(), &batch)?;
        let mut passing = BooleanBufferBuilder::new(tables);
        passing.append_n(tables, false);
        let mut start = 0;
        for (end, passes) in self.ends.iter().zip(verdict.iter()) {
            if passes == Some(true) {
                let places = self.places.get(start..*end).invariant("a value has its places");
                let places = places.map_err(|error| DataFusionError::External(Box::new(error)))?;
                places.iter().for_each(|place| passing.set_bit(usize::from(*place), true));
            }
            start = *end;
        }
        Ok(passing.finish())
    }
}

#[cfg(test)]
mod finder_tests {
    use rand::{RngExt as _, SeedableRng as _};
    use rand_chacha::ChaCha8Rng;

    use super::*;

    #[test]
    fn exactly_the_children_are_found_in_any_order() {
        let mut random = ChaCha8Rng::seed_from_u64(1);
        for share in [1.0, 0.9, 0.3] {
            let mut children = Children::default();
            (5..60).filter(|_| random.random_bool(share)).for_each(|uid| children.insert(TableUid(uid)));
            let (uids, mut finder) = (children.uids(), ChildFinder::new(Some(&children)));
            for uid in (0..70).chain((0..500).map(|_| random.random_range(0..70_u64))).map(TableUid) {
                assert_eq!(finder.has(uid), uids.contains(&uid), "share={share} uid={uid}");
            }
        }
    }
}
