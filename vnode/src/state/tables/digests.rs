//! Finds children by the digest of all their tags.
//!
//! Writers ask for every new series, so unlike the index of a zone, this one survives the creation of tables. It is built at
//! the first request, and catches up at each later one. Creating a table costs nothing until then.

use std::collections::BTreeSet;

use model::tag_index::{SeriesDigests, TableDigestsOf, TagIndex};
use model::{ColumnId, TableUid};

/// The tables that are indexed in one step, which bounds the delay for writers.
const STEP_TABLES: usize = if cfg!(test) { 4 } else { 4_096 };
/// The most children that are returned for one digest. Tags that so many share identify none of them.
const SHARED_MAX: usize = 8;

/// Which children and tags an index covers.
#[derive(Debug, Default)]
pub(crate) struct DigestScope {
    /// The tags that count in a digest, in the order of the schema.
    pub tags: Vec<ColumnId>,
    pub includes_generated: bool,
}

/// What a request asks for, and how the hashes of a child are computed.
pub(crate) struct DigestSearch<'a> {
    pub digests: &'a [u64],
    pub digest_of: DigestOf<'a>,
    pub new_series: &'a [SeriesDigests],
    pub table_of: TableDigestsOf<'a>,
}

/// The index of one super table. It may have outdated entries, so a lookup checks each.
#[derive(Debug, Default)]
pub(super) struct Digests {
    scope: DigestScope,
    entries: BTreeSet<(u64, TableUid)>,
    /// Only once a request has had new series.
    by_tag: Option<TagIndex>,
    /// The children before this uid are in `entries` or in `changed`, unless the scope leaves them out.
    next: TableUid,
    changed: Vec<TableUid>,
    /// The number of changes since the index was started. Each may have outdated an entry.
    changes: usize,
}

/// The digest of a child that exists. With `false`, it is `None` for a child with a generated name.
pub(crate) type DigestOf<'a> = &'a dyn Fn(TableUid, bool) -> Option<u64>;

impl Digests {
    /// Notes that a child was added, changed or removed. `children` is how many there are.
    pub fn note(&mut self, uid: TableUid, children: usize) {
        if uid < self.next {
            self.changed.push(uid);
            self.changes += 1;
            if self.changes > children + STEP_TABLES {
                *self = Self::default();
            }
        }
    }

    /// Starts again unless the index covers `scope`. An added tag is NULL in every child, and so changes no digest.
    pub fn cover(&mut self, scope: DigestScope, has_new_series: bool) {
        let includes_generated = scope.includes_generated || self.scope.includes_generated;
        let needs_tags = has_new_series || self.by_tag.is_some();
        if includes_generated != self.scope.includes_generated
            || needs_tags != self.by_tag.is_some()
            || !scope.tags.starts_with(&self.scope.tags)
        {
            *self = Self { by_tag: needs_tags.then(TagIndex::default), ..Self::default() };
        }
        self.scope = DigestScope { includes_generated, ..scope };
    }

    /// Indexes some of the missing children, and returns whether it now has all. `from` lists the children from a uid on.
    pub fn catch_up<I: Iterator<Item = TableUid>>(
        &mut self,
        from: impl FnOnce(TableUid) -> I,
        digest_of: DigestOf<'_>,
        table_of: TableDigestsOf<'_>,
    ) -> bool {
        let mut step = self.changed.split_off(self.changed.len().saturating_sub(STEP_TABLES));
        for uid in from(self.next).take(STEP_TABLES) {
            step.push(uid);
            self.next = TableUid(uid.0 + 1);
        }
        let entry = |uid: &TableUid| Some((digest_of(*uid, self.scope.includes_generated)?, *uid));
        self.entries.extend(step.iter().filter_map(entry));
        if let Some(by_tag) = &mut self.by_tag {
            for (uid, table) in step.iter().filter_map(|uid| Some((*uid, table_of(*uid)?))) {
                by_tag.insert(uid, &table);
            }
        }
        step.len() < STEP_TABLES
    }

    /// The children that `search` asks for.
    pub fn search(&self, search: &DigestSearch<'_>) -> BTreeSet<TableUid> {
        let mut found = BTreeSet::new();
        for digest in search.digests {
            found.extend(self.find(*digest, search.digest_of));
        }
        let Some(by_tag) = &self.by_tag else { return found };
        for series in search.new_series {
            match by_tag.taken_by(series, search.table_of) {
                Some(taken) => _ = found.insert(taken),
                None => found.extend(by_tag.fitting(series, search.table_of)),
            }
        }
        found
    }

    /// The children that have `digest` now.
    fn find<'a>(&'a self, digest: u64, digest_of: DigestOf<'a>) -> impl Iterator<Item = TableUid> {
        let entries = self.entries.range((digest, TableUid(0))..=(digest, TableUid(u64::MAX)));
        entries.map(|(_, uid)| *uid).filter(move |uid| digest_of(*uid, true) == Some(digest)).take(SHARED_MAX)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use rand::rngs::StdRng;
    use rand::{RngExt as _, SeedableRng as _};

    use super::*;

    /// Children with an odd uid count as having a generated name.
    #[test]
    fn the_index_finds_what_a_search_of_all_children_finds() {
        for seed in 0..50 {
            let mut rng = StdRng::seed_from_u64(seed);
            let (mut index, mut children) = (Digests::default(), BTreeMap::new());
            // The digest depends on the tag, so another tag stands for DROP TAG.
            let mut tag = 1;
            for step in 1..300 {
                let (uid, value) = (TableUid(rng.random_range(0..step)), rng.random_range(0..100_u64));
                match rng.random_range(0..20) {
                    0..8 => _ = children.insert(uid, value),
                    8..14 => _ = children.remove(&uid),
                    14 => tag += 1,
                    _ => {}
                }
                index.note(uid, children.len());
                if rng.random_bool(0.8) {
                    continue;
                }
                let digest_of = |uid: TableUid, includes_generated: bool| {
                    let value = children.get(&uid).filter(|_| includes_generated || uid.0.is_multiple_of(2));
                    value.map(|value| value + u64::from(tag))
                };
                let includes_generated = rng.random_bool(0.1);
                index.cover(DigestScope { tags: vec![ColumnId(tag)], includes_generated }, step % 2 == 0);
                while !index.catch_up(
                    |first| children.range(first..).map(|(uid, _)| *uid),
                    &digest_of,
                    &|_| None,
                ) {}
                for digest in 0..130 {
                    let is_needed = |uid: &TableUid| digest_of(*uid, includes_generated).is_some();
                    let found = Vec::from_iter(index.find(digest, &digest_of).filter(is_needed));
                    let has_it = |uid: &TableUid| digest_of(*uid, includes_generated) == Some(digest);
                    assert_eq!(found, Vec::from_iter(children.keys().copied().filter(has_it)), "seed {seed}");
                }
            }
        }
    }
}
