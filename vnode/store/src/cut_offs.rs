//! Where KEEP ends for each table of one owner.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::TableUid;

use super::rows::{bucket_of, bucket_range};

/// The first tick that each table of a super table or normal table keeps.
#[derive(Clone, Debug)]
pub struct CutOffs {
    common: i64,
    /// The children whose own KEEP gives them another cut-off.
    own: BTreeMap<TableUid, i64>,
    /// In uid order. Only the zones in which a policy's cut-off differs from `common`.
    zones: Vec<ZoneCutOffs>,
    /// Children with a higher uid did not exist yet.
    last_table: TableUid,
}

/// The retention policies of a range of children. Scans share it, so that they need not visit each child.
#[derive(Debug)]
pub struct ZonePolicies {
    /// Ascending.
    pub tables: Vec<TableUid>,
    /// For each table, the position of its policy.
    pub keys: Vec<u16>,
    /// Each value of `_rp`, with the number of its tables.
    pub policies: Vec<(String, usize)>,
}

#[derive(Clone, Debug)]
struct ZoneCutOffs {
    last_table: TableUid,
    index: Arc<ZonePolicies>,
    /// For each of its policies.
    first_kept: Vec<i64>,
}

impl ZoneCutOffs {
    #[inline]
    fn of(&self, table: TableUid) -> Option<i64> {
        let ZonePolicies { tables, keys, .. } = &*self.index;
        // Tables that were created together have consecutive uids.
        let distance = usize::try_from(table.0.checked_sub(tables.first()?.0)?).ok();
        let guess = distance.filter(|at| tables.get(*at) == Some(&table));
        let at = guess.or_else(|| tables.binary_search(&table).ok())?;
        self.first_kept.get(usize::from(*keys.get(at)?)).copied()
    }

    fn is_no_later_than(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.index, &other.index)
            && self.first_kept.iter().zip(&other.first_kept).all(|(own, other)| own <= other)
    }
}

impl CutOffs {
    /// `common` applies to the tables that `tables` does not list.
    pub fn new(common: i64, tables: impl IntoIterator<Item = (TableUid, i64)>) -> Self {
        let all = Self { common, own: BTreeMap::new(), zones: Vec::new(), last_table: TableUid(u64::MAX) };
        all.with_own(tables)
    }

    /// For all children of a super table, in uid order. The cut-off that most of them have becomes the common one.
    pub fn of_policies(zones: Vec<Arc<ZonePolicies>>, first_kept: &dyn Fn(&str) -> i64) -> Self {
        let mut counts: BTreeMap<i64, usize> = BTreeMap::new();
        let of_zone = |index: Arc<ZonePolicies>| {
            let mut ticks = Vec::with_capacity(index.policies.len());
            for (policy, tables) in &index.policies {
                let tick = first_kept(policy);
                *counts.entry(tick).or_default() += tables;
                ticks.push(tick);
            }
            Some(ZoneCutOffs { last_table: *index.tables.last()?, first_kept: ticks, index })
        };
        let mut zones = Vec::from_iter(zones.into_iter().filter_map(of_zone));
        let last_table = zones.last().map_or(TableUid(0), |zone| zone.last_table);
        let most = counts.into_iter().max_by_key(|(_, tables)| *tables);
        let common = most.map_or_else(|| first_kept(""), |(tick, _)| tick);
        zones.retain(|zone| zone.first_kept.iter().any(|tick| *tick != common));
        Self { common, own: BTreeMap::new(), zones, last_table }
    }

    /// Sets the cut-offs of the children that have their own KEEP.
    pub fn with_own(self, tables: impl IntoIterator<Item = (TableUid, i64)>) -> Self {
        let own = tables.into_iter().filter(|(table, tick)| *tick != self.inherited(*table)).collect();
        Self { own, ..self }
    }

    /// The first tick that `table` keeps.
    #[inline]
    pub fn of(&self, table: TableUid) -> i64 {
        self.own(table).unwrap_or_else(|| self.inherited(table))
    }

    /// The cut-off of a child whose own KEEP gives it another one.
    #[inline]
    pub fn own(&self, table: TableUid) -> Option<i64> {
        self.own.get(&table).copied()
    }

    #[inline]
    fn inherited(&self, table: TableUid) -> i64 {
        self.zone_from(table).and_then(|zone| zone.of(table)).unwrap_or(self.common)
    }

    #[inline]
    fn zone_from(&self, table: TableUid) -> Option<&ZoneCutOffs> {
        self.zones.get(self.zones.partition_point(|zone| zone.last_table < table))
    }

    /// The cut-off of the tables that are not among the [`others`](Self::others).
    pub const fn common(&self) -> i64 {
        self.common
    }

    /// In uid order.
    pub fn others(&self) -> Vec<TableUid> {
        let in_zones = self.zones.iter().flat_map(|zone| &zone.index.tables);
        let known = in_zones.chain(self.own.keys()).copied();
        let mut others = Vec::from_iter(known.filter(|table| self.of(*table) != self.common));
        others.sort_unstable();
        others.dedup();
        others
    }

    fn ticks(&self) -> impl Iterator<Item = i64> {
        self.own.values().chain(self.zones.iter().flat_map(|zone| &zone.first_kept)).copied()
    }

    /// No table keeps a row before this.
    pub fn earliest(&self) -> i64 {
        self.ticks().fold(self.common, i64::min)
    }

    /// Every table keeps its rows from this on.
    pub fn latest(&self) -> i64 {
        self.ticks().fold(self.common, i64::max)
    }

    /// The cut-off of `tables`, if they all have the same.
    pub(crate) fn shared_by(&self, tables: &[TableUid]) -> Option<i64> {
        let first_kept = self.of(*tables.first()?);
        tables.iter().all(|table| self.of(*table) == first_kept).then_some(first_kept)
    }

    /// Whether it keeps all that `other` keeps. The children that were created between the two do not count.
    pub fn is_no_later_than(&self, other: &Self) -> bool {
        let last_table = self.last_table.min(other.last_table);
        let holds = |table: &TableUid| *table > last_table || self.of(*table) <= other.of(*table);
        let holds_in = |zone: &ZoneCutOffs| {
            let both = self.zone_from(zone.last_table).zip(other.zone_from(zone.last_table));
            both.is_some_and(|(own, other)| own.is_no_later_than(other))
                || zone.index.tables.iter().all(holds)
        };
        self.common <= other.common
            && self.own.keys().chain(other.own.keys()).all(holds)
            && self.zones.iter().chain(&other.zones).all(holds_in)
    }

    /// For each table, the earlier of its two cut-offs.
    pub fn earlier_of(self, other: Self) -> Self {
        if self.is_no_later_than(&other) {
            return self;
        }
        let tables = self.others().into_iter().chain(other.others());
        let earlier = tables.map(|table| (table, self.of(table).min(other.of(table))));
        let last_table = self.last_table.min(other.last_table);
        Self { last_table, ..Self::new(self.common.min(other.common), earlier) }
    }

    /// Rounds each down to the start of its time bucket.
    pub fn rounded(mut self, duration_ticks: i64) -> Self {
        let in_zones = self.zones.iter_mut().flat_map(|zone| &mut zone.first_kept);
        for tick in in_zones.chain(self.own.values_mut()).chain([&mut self.common]) {
            *tick = bucket_range(bucket_of(*tick, duration_ticks), duration_ticks).first;
        }
        let own = std::mem::take(&mut self.own);
        self.with_own(own)
    }
}
