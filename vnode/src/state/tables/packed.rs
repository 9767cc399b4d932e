//! Byte strings by uid, packed: a million short ones take little more than their bytes.
//!
//! They lie in pages, one after the other. Uids of new tables rise, so that nearly all of them are put at the end of the
//! last page; any other change moves the rest of a page, which is a few kilobytes.

use model::TableUid;

/// The entries in a full page. Larger pages make a change in the middle slower, and smaller ones mean more pages to search.
const PAGE_ENTRIES: usize = 256;

/// Byte strings by uid.
#[derive(Clone, Debug, Default)]
pub(crate) struct Packed {
    /// The lower bound of each page's uids, ascending. The first page may also hold lower ones.
    firsts: Vec<TableUid>,
    pages: Vec<Page>,
}

#[derive(Clone, Debug, Default)]
struct Page {
    /// Ascending, each with where its bytes end.
    entries: Vec<(TableUid, usize)>,
    bytes: Vec<u8>,
}

impl Packed {
    /// The page that has `uid`, or would have it.
    fn page_of(&self, uid: TableUid) -> usize {
        self.firsts.partition_point(|first| *first <= uid).saturating_sub(1)
    }

    /// The bytes of an entry.
    pub(crate) fn get(&self, uid: TableUid) -> Option<&[u8]> {
        self.pages.get(self.page_of(uid))?.get(uid)
    }

    /// Those that are not below `first`, in uid order.
    pub(crate) fn iter_from(&self, first: TableUid) -> impl Iterator<Item = (TableUid, &[u8])> {
        let pages = self.pages.split_at(self.page_of(first)).1;
        pages.iter().flat_map(Page::iter).filter(move |(uid, _)| *uid >= first)
    }

    /// Adds or replaces an entry.
    pub(crate) fn insert(&mut self, uid: TableUid, bytes: &[u8]) {
        let at = self.page_of(uid);
        let next = match self.pages.get_mut(at) {
            None => Some((uid, Page::of(uid, bytes))),
            // An entry that follows a full page starts a new page instead of splitting it.
            Some(full) if full.entries.len() >= PAGE_ENTRIES && full.last() < Some(uid) => {
                full.shrink();
                Some((uid, Page::of(uid, bytes)))
            }
            Some(page) => {
                page.put(uid, bytes);
                (page.entries.len() > 2 * PAGE_ENTRIES).then(|| page.split()).flatten()
            }
        };
        if let Some((first, page)) = next {
            let behind = self.pages.len().min(at + 1);
            self.firsts.insert(behind, first);
            self.pages.insert(behind, page);
        }
    }

    /// The total length of the byte strings.
    pub(crate) fn bytes(&self) -> usize {
        self.pages.iter().map(|page| page.bytes.len()).sum()
    }

    /// Takes an entry out.
    pub(crate) fn remove(&mut self, uid: TableUid) {
        let at = self.page_of(uid);
        let Some(page) = self.pages.get_mut(at) else { return };
        page.remove(uid);
        if page.entries.is_empty() {
            self.firsts.remove(at);
            self.pages.remove(at);
        }
    }
}

/// Reads entries, and tries the page of the previous one first.
pub(super) struct PackedReader<'a> {
    packed: &'a Packed,
    page: usize,
}

impl<'a> PackedReader<'a> {
    pub(super) const fn new(packed: &'a Packed) -> Self {
        Self { packed, page: 0 }
    }

    /// The bytes of an entry.
    pub(super) fn get(&mut self, uid: TableUid) -> Option<&'a [u8]> {
        let Packed { firsts, pages } = self.packed;
        let is_behind = firsts.get(self.page).is_some_and(|first| *first <= uid);
        let is_before = firsts.get(self.page + 1).is_none_or(|next| uid < *next);
        if !(is_behind && is_before) {
            self.page = self.packed.page_of(uid);
        }
        pages.get(self.page)?.get(uid)
    }
}

impl Page {
    fn of(uid: TableUid, bytes: &[u8]) -> Self {
        Self { entries: vec![(uid, bytes.len())], bytes: bytes.to_vec() }
    }

    fn last(&self) -> Option<TableUid> {
        self.entries.last().map(|(uid, _)| *uid)
    }

    /// Where an entry is, or would be. Uids are usually consecutive, so the distance from the first one is tried first.
    fn find(&self, uid: TableUid) -> Result<usize, usize> {
        let from_first = self.entries.first().and_then(|(first, _)| uid.0.checked_sub(first.0));
        let guess = from_first.and_then(|distance| usize::try_from(distance).ok()).unwrap_or(0);
        if self.entries.get(guess).is_some_and(|(found, _)| *found == uid) {
            return Ok(guess);
        }
        self.entries.binary_search_by_key(&uid, |(uid, _)| *uid)
    }

    fn start(&self, at: usize) -> usize {
        at.checked_sub(1).and_then(|before| self.entries.get(before)).map_or(0, |(_, end)| *end)
    }

    fn get(&self, uid: TableUid) -> Option<&[u8]> {
        self.find(uid).ok().map(|at| self.bytes_at(at))
    }

    /// The bytes of the entry at `at`, which must exist.
    fn bytes_at(&self, at: usize) -> &[u8] {
        &self.bytes[self.start(at)..self.entries[at].1]
    }

    fn iter(&self) -> impl Iterator<Item = (TableUid, &[u8])> {
        self.entries.iter().enumerate().map(move |(at, (uid, _))| (*uid, self.bytes_at(at)))
    }

    fn put(&mut self, uid: TableUid, bytes: &[u8]) {
        let at = self.find(uid).unwrap_or_else(|at| {
            self.entries.insert(at, (uid, self.start(at)));
            at
        });
        self.replace(at, bytes);
    }

    fn remove(&mut self, uid: TableUid) {
        if let Ok(at) = self.find(uid) {
            self.replace(at, &[]);
            self.entries.remove(at);
        }
    }

    /// Replaces the bytes of the entry at `at`, which must exist.
    fn replace(&mut self, at: usize, bytes: &[u8]) {
        let start = self.start(at);
        let end = self.entries.get(at).map_or(start, |(_, end)| *end);
        self.bytes.splice(start..end, bytes.iter().copied());
        for (_, later) in self.entries.iter_mut().skip(at) {
            *later = *later - (end - start) + bytes.len();
        }
    }

    /// Takes the second half away, with its first uid.
    fn split(&mut self) -> Option<(TableUid, Self)> {
        let half = self.entries.len() / 2;
        let start = self.start(half);
        let mut entries = self.entries.split_off(half);
        entries.iter_mut().for_each(|(_, end)| *end -= start);
        let behind = Self { entries, bytes: self.bytes.split_off(start) };
        self.shrink();
        behind.entries.first().map(|(first, _)| *first).map(|first| (first, behind))
    }

    fn shrink(&mut self) {
        self.entries.shrink_to_fit();
        self.bytes.shrink_to_fit();
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    fn bytes(seed: u8) -> Vec<u8> {
        vec![seed; usize::from(seed % 7)]
    }

    proptest! {
        #[test]
        fn is_a_map(steps in proptest::collection::vec((0_u64..1_500, any::<u8>()), 0..3_000)) {
            let (mut packed, mut plain) = (Packed::default(), BTreeMap::new());
            let new = (0..600).map(|uid| (uid * 3, 1));
            for (uid, seed) in new.chain(steps) {
                let uid = TableUid(uid);
                if seed % 4 == 0 {
                    packed.remove(uid);
                    plain.remove(&uid);
                } else {
                    packed.insert(uid, &bytes(seed));
                    plain.insert(uid, bytes(seed));
                }
                prop_assert_eq!(packed.get(uid), plain.get(&uid).map(Vec::as_slice));
            }
            let mut reader = PackedReader::new(&packed);
            for uid in (0..1_800).chain([7, 1_499, 3]).map(TableUid) {
                prop_assert_eq!(reader.get(uid), plain.get(&uid).map(Vec::as_slice));
            }
            let held: Vec<_> = packed.iter_from(TableUid(0)).map(|(uid, bytes)| (uid, bytes.to_vec())).collect();
            prop_assert_eq!(held, plain.clone().into_iter().collect::<Vec<_>>());
            let behind = packed.iter_from(TableUid(700)).map(|(uid, _)| uid);
            prop_assert!(behind.eq(plain.into_keys().filter(|uid| uid.0 >= 700)));
            prop_assert!(packed.pages.iter().all(|page| !page.entries.is_empty()));
        }
    }
}
