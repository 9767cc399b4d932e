//! The super tables of a database. Every change of the catalog is published as a new copy, so a copy shares all pages
//! that did not change.

use std::borrow::Borrow;
use std::fmt;
use std::sync::Arc;

use model::{StableInfo, TableUid};

/// A longer page is split.
const PAGE_LEN_MAX: usize = 256;

/// The super tables of a database, in name order.
#[derive(Clone, Default)]
pub struct Stables {
    by_name: Pages<String>,
    by_uid: Pages<TableUid>,
}

impl Stables {
    /// The super table called `name`.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&Arc<StableInfo>> {
        self.by_name.get(name)
    }

    pub(super) fn get_by_uid(&self, uid: TableUid) -> Option<&Arc<StableInfo>> {
        self.by_uid.get(&uid)
    }

    /// Whether a super table is called `name`.
    #[must_use]
    pub fn contains_key(&self, name: &str) -> bool {
        self.get(name).is_some()
    }

    /// All names.
    pub fn keys(&self) -> impl Iterator<Item = &String> + Clone {
        self.by_name.iter().map(|(name, _)| name)
    }

    /// All super tables.
    pub fn values(&self) -> impl Iterator<Item = &Arc<StableInfo>> + Clone {
        self.by_name.iter().map(|(_, stable)| stable)
    }

    /// The super tables whose names begin with `prefix`.
    pub fn starting_with<'a>(&'a self, prefix: &str) -> impl Iterator<Item = &'a Arc<StableInfo>> {
        let (page, Ok(at) | Err(at)) = self.by_name.locate(prefix);
        let rest = self.by_name.0.iter().skip(page).flat_map(|page| page.iter()).skip(at);
        rest.take_while(move |(name, _)| name.starts_with(prefix)).map(|(_, stable)| stable)
    }

    /// The number of super tables.
    #[must_use]
    pub fn len(&self) -> usize {
        self.by_name.0.iter().map(|page| page.len()).sum()
    }

    /// Whether there is none.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.by_name.0.is_empty()
    }

    /// Adds a super table, or replaces the one of that name.
    pub(super) fn insert(&mut self, name: String, stable: Arc<StableInfo>) {
        if let Some(replaced) = self.by_name.insert(name, Arc::clone(&stable))
            && replaced.uid != stable.uid
        {
            self.by_uid.remove(&replaced.uid);
        }
        self.by_uid.insert(stable.uid, stable);
    }

    pub(super) fn remove(&mut self, name: &str) {
        if let Some(removed) = self.by_name.remove(name) {
            self.by_uid.remove(&removed.uid);
        }
    }
}

impl FromIterator<Arc<StableInfo>> for Stables {
    fn from_iter<I: IntoIterator<Item = Arc<StableInfo>>>(stables: I) -> Self {
        let mut all = Self::default();
        stables.into_iter().for_each(|stable| all.insert(stable.name.clone(), stable));
        all
    }
}

impl PartialEq for Stables {
    fn eq(&self, other: &Self) -> bool {
        self.by_name.iter().eq(other.by_name.iter())
    }
}

impl fmt::Debug for Stables {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.keys().zip(self.values())).finish()
    }
}

type Entry<K> = (K, Arc<StableInfo>);

/// A sorted map in copy-on-write pages, none of them empty.
#[derive(Clone)]
struct Pages<K>(Vec<Arc<Vec<Entry<K>>>>);

impl<K> Default for Pages<K> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<K: Ord + Clone> Pages<K> {
    fn iter(&self) -> impl Iterator<Item = &Entry<K>> + Clone {
        self.0.iter().flat_map(|page| page.iter())
    }

    /// The page of a key, and the place in it where the key is or belongs.
    fn locate<Q: Ord + ?Sized>(&self, key: &Q) -> (usize, Result<usize, usize>)
    where
        K: Borrow<Q>,
    {
        let order = |(known, _): &Entry<K>| Q::cmp(known.borrow(), key);
        let later = self.0.get(1..).unwrap_or_default();
        let page = later.partition_point(|page| page.first().is_some_and(|first| order(first).is_le()));
        (page, self.0.get(page).map_or(Err(0), |entries| entries.binary_search_by(order)))
    }

    fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&Arc<StableInfo>>
    where
        K: Borrow<Q>,
    {
        let (page, at) = self.locate(key);
        self.0.get(page)?.get(at.ok()?).map(|(_, stable)| stable)
    }

    fn insert(&mut self, key: K, stable: Arc<StableInfo>) -> Option<Arc<StableInfo>> {
        if self.0.is_empty() {
            self.0.push(Arc::default());
        }
        let (page, at) = self.locate(&key);
        let entries = Arc::make_mut(self.0.get_mut(page)?);
        match at {
            Ok(at) => return Some(std::mem::replace(&mut entries.get_mut(at)?.1, stable)),
            Err(at) => entries.insert(at, (key, stable)),
        }
        if entries.len() > PAGE_LEN_MAX {
            let upper = entries.split_off(PAGE_LEN_MAX / 2);
            self.0.insert(page + 1, Arc::new(upper));
        }
        None
    }

    fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<Arc<StableInfo>>
    where
        K: Borrow<Q>,
    {
        let (page, Ok(at)) = self.locate(key) else { return None };
        let entries = Arc::make_mut(self.0.get_mut(page)?);
        let (_, removed) = entries.remove(at);
        if entries.is_empty() {
            self.0.remove(page);
        }
        Some(removed)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use model::TableSchema;

    use super::*;

    fn stable(uid: u64, name: u64) -> Arc<StableInfo> {
        let (name, schema) = (format!("m{name}"), Arc::new(TableSchema::new(vec![], vec![])));
        Arc::new(StableInfo { uid: TableUid(uid), name, schema, create_time_ns: 0, comment: None })
    }

    #[test]
    fn it_answers_as_an_ordered_map_does() {
        let (mut stables, mut expected) = (Stables::default(), BTreeMap::new());
        for uid in 0..6_000 {
            let next = stable(uid, uid * uid % 2_003);
            if uid % 5 == 0 {
                stables.remove(&next.name);
                expected.remove(&next.name);
            } else {
                stables.insert(next.name.clone(), Arc::clone(&next));
                expected.insert(next.name.clone(), next);
            }
        }
        assert!(stables.values().eq(expected.values()) && stables.len() == expected.len());
        assert!(expected.iter().all(|(name, stable)| stables.get(name) == Some(stable)));
        assert!(expected.values().all(|stable| stables.get_by_uid(stable.uid) == Some(stable)));
        assert_eq!(stables.by_uid.iter().count(), expected.len());
        for prefix in ["", "a", "m1", "m77", "z"] {
            assert!(
                stables.starting_with(prefix).eq(expected.values().filter(|s| s.name.starts_with(prefix)))
            );
        }
        expected.keys().for_each(|name| stables.remove(name));
        assert!(stables.is_empty());
    }

    #[test]
    fn a_change_copies_one_page_of_each_index() {
        let mut original = Stables::default();
        for n in 0..10_000 {
            original.insert(format!("m{n}"), stable(n, n));
        }
        let mut copy = original.clone();
        copy.insert("m7".into(), stable(7, 7));
        assert_eq!(copy.by_name.0.iter().filter(|page| Arc::strong_count(page) == 1).count(), 1);
        assert_eq!(copy.by_uid.0.iter().filter(|page| Arc::strong_count(page) == 1).count(), 1);
    }
}
