//! Finds the tables that a new series may take, without comparing it with each of them.
//!
//! A table *fits* a series if both have the same retention policy, the tags of one are a subset of the other's, and the
//! table's name contains the value of a shared tag. Absent tags and those of the server do not count.

use std::collections::BTreeSet;

use crate::series::is_generated_name;
use crate::tag_digest::{digest, is_absent, is_server_tag, of_value, tag_text};
use crate::{ColumnDef, ColumnId, POLICY_TAG, TableUid, Value};

/// The tag in which a table stores the series that took it, as the name that its writer would have given a new table.
pub const SERIES_TAG: &str = "ss_series";
/// The tag with the name of the device that writes to a table with another name. It is in the server scope, so that no
/// device can read or change it, and other writers do not compare it.
pub const DEVICE_TAG: &str = "ss_device";
/// The most fitting tables that are listed for one series.
pub const FITS_MAX: usize = 8;

/// Asks for the children of a super table by their tags.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DigestRequest {
    /// The super table.
    pub stable: TableUid,
    /// Results of [`digest`], for the children that have exactly those tags.
    pub digests: Vec<u64>,
    /// Whether children with a [generated name](is_generated_name) are needed too. Points find those by name.
    pub includes_generated: bool,
    /// Asks for the child that each of these has taken, or else for those that fit it.
    pub new_series: Vec<SeriesDigests>,
}

/// The hashes of a series. Nodes send them to each other, so they must never change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SeriesDigests {
    /// Of the name that its writer would give a new table.
    pub name: u64,
    /// The tags that count.
    pub tags: Vec<ColumnId>,
    /// One for each of `tags`. They include the retention policy, so two policies share no tag.
    pub digests: Vec<u64>,
}

/// The hashes of a child table.
#[derive(Clone, Debug)]
pub struct TableDigests {
    series: SeriesDigests,
    /// The tags whose values occur in its name.
    named: Vec<ColumnId>,
    /// Of its [`SERIES_TAG`].
    taker: Option<u64>,
}

/// The hashes of a child as it is now. `None` if it does not exist, or has a generated name.
pub type TableDigestsOf<'a> = &'a dyn Fn(TableUid) -> Option<TableDigests>;

/// The children of one super table. It may have outdated entries, so a lookup checks each.
#[derive(Debug, Default)]
pub struct TagIndex {
    /// A child is listed under its taker, each of its tags, and the [`whole_key`] of all of them.
    entries: BTreeSet<(u64, TableUid)>,
    /// The sets of tags that the children have.
    tag_sets: BTreeSet<Vec<ColumnId>>,
}

impl TagIndex {
    /// Adds a child, or its changed tags.
    pub fn insert(&mut self, uid: TableUid, table: &TableDigests) {
        self.entries.extend(table.taker.map(|taker| (taker, uid)));
        if !table.named.is_empty() {
            let SeriesDigests { tags, digests, .. } = &table.series;
            self.entries.extend(digests.iter().chain([&whole_key(digests)]).map(|key| (*key, uid)));
            self.tag_sets.insert(tags.clone());
        }
    }

    /// The child that `series` has taken.
    #[must_use]
    pub fn taken_by(&self, series: &SeriesDigests, table_of: TableDigestsOf<'_>) -> Option<TableUid> {
        self.with_all(vec![series.name])
            .find(|uid| table_of(*uid).is_some_and(|table| table.taker == Some(series.name)))
    }

    /// Up to [`FITS_MAX`] children that fit `series`, and that no series has taken.
    #[must_use]
    pub fn fitting(&self, series: &SeriesDigests, table_of: TableDigestsOf<'_>) -> BTreeSet<TableUid> {
        let subsets = self.tag_sets.iter().filter_map(|tags| {
            let digests: Option<Vec<u64>> = tags.iter().map(|tag| series.get(*tag)).collect();
            Some(vec![whole_key(&digests?)])
        });
        let mut found = BTreeSet::new();
        for uid in subsets.chain([series.digests.clone()]).flat_map(|keys| self.with_all(keys)) {
            if table_of(uid).is_some_and(|table| table.taker.is_none() && table.fits(series)) {
                found.insert(uid);
                if found.len() == FITS_MAX {
                    break;
                }
            }
        }
        found
    }

    /// The children that are listed under all `keys`. Each key skips to its next child, so the rarest bounds the work.
    fn with_all(&self, keys: Vec<u64>) -> impl Iterator<Item = TableUid> {
        let mut from = TableUid(0);
        std::iter::from_fn(move || {
            keys.first()?;
            loop {
                let start = from;
                for key in &keys {
                    from = self.entries.range((*key, from)..=(*key, TableUid(u64::MAX))).next()?.1;
                }
                if from == start {
                    from = TableUid(start.0.checked_add(1)?);
                    return Some(start);
                }
            }
        })
    }
}

impl SeriesDigests {
    /// For the series with `tags`, whose own table would be called `name`.
    #[must_use]
    pub fn new(name: &str, tags: &[(&ColumnDef, &Value)]) -> Self {
        let policy = digest(tags.iter().copied().filter(|(tag, _)| tag.name == POLICY_TAG));
        let counted = tags.iter().filter(|(tag, value)| counts(tag, value));
        let (tags, digests) =
            counted.map(|(tag, value)| (tag.id, of_value(tag.id, value).wrapping_add(policy))).unzip();
        Self { name: name_digest(name), tags, digests }
    }

    fn get(&self, tag: ColumnId) -> Option<u64> {
        self.digests.get(self.tags.iter().position(|own| *own == tag)?).copied()
    }
}

impl TableDigests {
    /// For the child `name` with `values` for `tags`. `None` if the name is generated, and so holds no value.
    #[must_use]
    pub fn new(name: &str, tags: &[ColumnDef], values: &[Value]) -> Option<Self> {
        if is_generated_name(name) {
            return None;
        }
        let (tags, spelled) = (Vec::from_iter(tags.iter().zip(values)), as_name(name));
        let named = tags
            .iter()
            .filter(|(tag, value)| counts(tag, value) && spelled.contains(&as_name(&tag_text(value))));
        let taker = tags.iter().find(|(tag, value)| tag.name == SERIES_TAG && !is_absent(value));
        Some(Self {
            series: SeriesDigests::new(name, &tags),
            named: named.map(|(tag, _)| tag.id).collect(),
            taker: taker.map(|(_, value)| name_digest(&tag_text(value))),
        })
    }

    fn fits(&self, series: &SeriesDigests) -> bool {
        let own = &self.series;
        let is_shared = |tag: &&ColumnId| own.get(**tag) == series.get(**tag);
        let shared = own.tags.iter().filter(is_shared).count();
        (shared == own.tags.len() || shared == series.tags.len())
            && self.named.iter().any(|tag| is_shared(&tag))
    }
}

/// Text as it is compared with a table's name. SQL converts names to lower case, and an import replaces their dots.
#[must_use]
pub fn as_name(text: &str) -> String {
    text.to_lowercase().replace('.', "_")
}

fn counts(tag: &ColumnDef, value: &Value) -> bool {
    !is_absent(value) && !is_server_tag(&tag.name) && tag.name != POLICY_TAG
}

fn name_digest(name: &str) -> u64 {
    // No tag has this id.
    of_value(ColumnId(0), &Value::Text(name.to_owned()))
}

/// It is inverted, so that it differs from the key of a single tag.
fn whole_key(digests: &[u64]) -> u64 {
    !digests.iter().copied().fold(0, u64::wrapping_add)
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;
    use crate::{DataType, TableSchema};

    /// The values of `a`, `b`, `c`, the policy and the taker.
    type Tags<'a> = [&'a str; 5];

    fn with_tags<T>(tags: Tags<'_>, make: impl FnOnce(&[ColumnDef], &[Value]) -> T) -> T {
        let names = ["a", "b", "c", POLICY_TAG, SERIES_TAG].map(|name| (name.to_owned(), DataType::NChar(8)));
        let schema = TableSchema::new(vec![("ts".into(), DataType::Timestamp)], names.into());
        make(&schema.tags, &tags.map(|text| Value::Text(text.into())))
    }

    fn series(name: &str, tags: Tags<'_>) -> SeriesDigests {
        with_tags(tags, |tags, values| SeriesDigests::new(name, &Vec::from_iter(tags.iter().zip(values))))
    }

    fn table(name: &str, tags: Tags<'_>) -> TableDigests {
        with_tags(tags, |tags, values| TableDigests::new(name, tags, values).unwrap())
    }

    #[test]
    fn a_table_fits_with_the_same_policy_a_subset_of_the_tags_and_a_shared_value_in_its_name() {
        for (name, stored, given, fits) in [
            ("m_x", ["x", "", "", "", ""], ["x", "y", "", "", ""], true),
            ("m_x_y", ["x", "y", "", "", ""], ["", "y", "", "", ""], true),
            ("m_x", ["x", "y", "", "", ""], ["x", "y", "", "", ""], true),
            ("m_x_1", ["X.1", "", "", "week", ""], ["X.1", "y", "", "week", ""], true),
            ("m_x", ["x", "", "", "", ""], ["X", "y", "", "", ""], false),
            ("m_x", ["x", "", "", "", ""], ["x", "y", "", "week", ""], false),
            ("m_x", ["x", "y", "", "week", ""], ["x", "", "", "", ""], false),
            ("m_x", ["x", "y", "", "", ""], ["x", "", "z", "", ""], false),
            ("m_x", ["x", "y", "", "", ""], ["x", "z", "", "", ""], false),
            ("m_x", ["x", "y", "", "", ""], ["", "y", "", "", ""], false),
            ("m_x", ["x", "", "", "", ""], ["", "", "", "", ""], false),
            ("m_x", ["x", "", "", "", "other"], ["x", "y", "", "", ""], false),
        ] {
            let (mut index, table) = (TagIndex::default(), table(name, stored));
            index.insert(TableUid(1), &table);
            let found = index.fitting(&series("own", given), &|_| Some(table.clone()));
            assert_eq!(found.len(), usize::from(fits), "{name} {stored:?} {given:?}");
        }
    }

    #[test]
    fn only_its_taker_finds_a_taken_table_whatever_their_tags() {
        let (mut index, table) = (TagIndex::default(), table("m", ["x", "", "", "", "own"]));
        index.insert(TableUid(1), &table);
        let found = ["own", "other"]
            .map(|name| index.taken_by(&series(name, ["y", "", "", "", ""]), &|_| Some(table.clone())));
        assert_eq!(found, [Some(TableUid(1)), None]);
    }

    #[test]
    fn a_value_that_all_names_have_does_not_make_a_lookup_check_all_tables() {
        let ids = Vec::from_iter((0..2_000).map(|id: u32| id.to_string()));
        let tables =
            Vec::from_iter(ids.iter().map(|id| table(&format!("m_site_{id}"), ["site", id, "", "", ""])));
        let (mut index, checks) = (TagIndex::default(), Cell::new(0));
        for (uid, table) in (0..).zip(&tables) {
            index.insert(TableUid(uid), table);
        }
        let table_of = |uid: TableUid| {
            checks.set(checks.get() + 1);
            tables.get(usize::try_from(uid.0).unwrap()).cloned()
        };
        for (uid, id) in (0..).zip(&ids) {
            for tags in [["site", id.as_str(), "pi", "", ""], ["", id.as_str(), "", "", ""]] {
                assert_eq!(index.fitting(&series("own", tags), &table_of), BTreeSet::from([TableUid(uid)]));
            }
        }
        assert_eq!(checks.get(), 2 * ids.len());
        assert_eq!(index.fitting(&series("own", ["site", "", "", "", ""]), &table_of).len(), FITS_MAX);
    }
}
