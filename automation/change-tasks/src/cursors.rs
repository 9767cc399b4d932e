//! Where a reader of the change feed is in each vgroup, and how it follows a split.

use std::collections::BTreeMap;

use engine::Engine;
use futures::future::{BoxFuture, try_join_all};
use model::cold::ColdCollect as _;
use model::{DatabaseInfo, Error, Result, Version, VgroupId};
use vnode::changes::ChangeBatch;

/// The clock of a vgroup's leader may be this far ahead.
const SKEW_NS: i64 = 1_000_000_000;

/// A cursor for each vgroup that is read now.
#[derive(Debug)]
pub struct Cursors(BTreeMap<VgroupId, Cursor>);

/// The position in one vgroup.
#[derive(Clone, Copy, Debug, Default)]
pub struct Cursor {
    /// The next version to read.
    pub next: Version,
    /// Every record that was received before this time has been read.
    pub read_until_ns: Option<i64>,
    /// Whether the last read reached the end of the WAL.
    pub is_caught_up: bool,
    /// Whether the vgroup was split, so that its rows continue in its children.
    pub is_sealed: bool,
}

impl Cursor {
    /// The position after `batch`.
    pub fn after(batch: &ChangeBatch) -> Self {
        let read_until_ns = Some(batch.read_until_ns).filter(|ns| *ns > i64::MIN);
        Self { next: batch.next, read_until_ns, is_caught_up: batch.is_caught_up(), is_sealed: batch.sealed }
    }
}

impl Cursors {
    /// Starts at these versions.
    pub fn new(offsets: &BTreeMap<VgroupId, Version>) -> Self {
        let cursor =
            |(vgroup, next): (&VgroupId, &Version)| (*vgroup, Cursor { next: *next, ..Cursor::default() });
        Self(offsets.iter().map(cursor).cold_collect())
    }

    /// `None` unless `vgroup` is read now.
    pub fn get(&self, vgroup: VgroupId) -> Option<&Cursor> {
        self.0.get(&vgroup)
    }

    /// In the order of the vgroups.
    pub fn iter(&self) -> impl Iterator<Item = (VgroupId, &Cursor)> {
        self.0.iter().map(|(vgroup, cursor)| (*vgroup, cursor))
    }

    /// Moves to the end of a read.
    pub fn advance(&mut self, vgroup: VgroupId, end: Cursor) {
        debug_assert!(self.0.contains_key(&vgroup), "a vgroup that was read has a cursor");
        if let Some(cursor) = self.0.get_mut(&vgroup) {
            *cursor = Cursor { read_until_ns: cursor.read_until_ns.max(end.read_until_ns), ..end };
        }
    }

    /// Reads again where the clock has been set back since the last read. Otherwise each new timer would fire at once.
    pub fn forget_after(&mut self, now_ns: i64) {
        for cursor in self.0.values_mut() {
            if cursor.read_until_ns > Some(now_ns.saturating_add(SKEW_NS)) {
                cursor.read_until_ns = None;
                cursor.is_caught_up &= cursor.is_sealed;
            }
        }
    }

    /// The time before which every record has been read, if that is known.
    pub fn read_until_ns(&self) -> Option<i64> {
        self.0.values().map(|cursor| cursor.read_until_ns).min().flatten()
    }

    /// Whether every vgroup has been read to its end, and none continues in children.
    pub fn is_caught_up(&self) -> bool {
        self.0.values().all(|cursor| cursor.is_caught_up && !cursor.is_sealed)
    }

    /// The next version of each vgroup.
    pub fn offsets(&self) -> BTreeMap<VgroupId, Version> {
        self.0.iter().map(|(vgroup, cursor)| (*vgroup, cursor.next)).cold_collect()
    }

    /// Whether [`Self::offsets`] would return `offsets`.
    pub fn is_at(&self, offsets: &BTreeMap<VgroupId, Version>) -> bool {
        self.0.iter().map(|(vgroup, cursor)| (vgroup, &cursor.next)).eq(offsets)
    }

    /// Moves from the parents of splits that have been read to their children. `live` are the vgroups that hold the reader's
    /// tables now. Returns whether records were lost, because a vgroup has vanished or appeared in any other way.
    pub fn follow_layout(&mut self, layout: &DatabaseInfo, live: &[VgroupId]) -> bool {
        let wanted = Vec::from_iter(live.iter().flat_map(|vgroup| layout.lineage(*vgroup)));
        let mut has_loss = self.0.extract_if(.., |vgroup, _| !wanted.contains(vgroup)).count() > 0;
        for retired in &layout.splits.retired {
            if self.get(retired.vgroup).is_some_and(|parent| parent.is_sealed && parent.is_caught_up) {
                self.0.remove(&retired.vgroup);
                for child in retired.children.into_iter().filter(|child| wanted.contains(child)) {
                    self.0.entry(child).or_default();
                }
            }
        }
        for &vgroup in live {
            if !layout.lineage(vgroup).any(|it| self.0.contains_key(&it)) {
                self.0.insert(layout.ancestors(vgroup).last().unwrap_or(vgroup), Cursor::default());
                has_loss = true;
            }
        }
        has_loss
    }
}

/// The offsets from which a reader gets only what is written after this call.
#[inline(never)]
pub fn log_ends(
    engine: &Engine,
    vgroups: Vec<VgroupId>,
) -> BoxFuture<'_, Result<BTreeMap<VgroupId, Version>>> {
    let end = move |vgroup| async move { Ok::<_, Error>((vgroup, engine.vnode(vgroup)?.log_end().await?)) };
    let ends = try_join_all(Vec::from_iter(vgroups.into_iter().map(end)));
    Box::pin(async move { Ok(ends.await?.into_iter().cold_collect()) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reader_finishes_a_parent_before_its_children_and_reports_what_has_vanished() {
        let whole = DatabaseInfo {
            id: model::DatabaseId(1),
            name: "d".into(),
            options: model::DatabaseOptions::default(),
            vgroups: vec![VgroupId(2)],
            create_time_ns: 0,
            splits: model::Splits::default(),
        };
        let once = whole.split(VgroupId(2), [3, 4].map(VgroupId)).unwrap();
        let mut layout = once.split(VgroupId(4), [5, 6].map(VgroupId)).unwrap();
        let follow = |layout: &DatabaseInfo, at: &[u32], finished: Option<u32>, live: &[u32]| {
            let mut cursors = Cursors::new(&at.iter().map(|id| (VgroupId(*id), Version(7))).collect());
            if let Some(id) = finished {
                cursors.advance(
                    VgroupId(id),
                    Cursor { is_caught_up: true, is_sealed: true, ..Cursor::default() },
                );
            }
            let has_loss = cursors.follow_layout(layout, &Vec::from_iter(live.iter().copied().map(VgroupId)));
            (Vec::from_iter(cursors.iter().map(|(vgroup, cursor)| (vgroup.0, cursor.next.0))), has_loss)
        };
        let all = [3, 5, 6];
        assert_eq!(follow(&layout, &[2], None, &all), (vec![(2, 7)], false));
        assert_eq!(follow(&layout, &[2], Some(2), &all), (vec![(3, 0), (4, 0)], false));
        assert_eq!(follow(&layout, &[4], Some(4), &[6]), (vec![(6, 0)], false), "a reader of one table");
        // A stream can store the offsets of a parent together with those of its children.
        assert_eq!(follow(&layout, &[2, 3, 4], None, &all), (vec![(2, 7), (3, 7), (4, 7)], false));
        assert_eq!(follow(&layout, &[2, 3, 4], Some(2), &all), (vec![(3, 7), (4, 7)], false));

        layout.forget_retired(VgroupId(2));
        assert_eq!(follow(&layout, &[2], None, &all), (vec![(3, 0), (4, 0)], true));
    }

    #[test]
    fn a_read_before_the_clock_was_set_back_proves_nothing() {
        let (vgroup, hour_ns) = (VgroupId(2), 3_600 * SKEW_NS);
        let read_at = |ns: i64| Cursor { read_until_ns: Some(ns), is_caught_up: true, ..Cursor::default() };
        let mut cursors = Cursors::new(&BTreeMap::from([(vgroup, Version(0))]));
        cursors.advance(vgroup, read_at(hour_ns));
        cursors.forget_after(hour_ns);
        assert_eq!((cursors.read_until_ns(), cursors.is_caught_up()), (Some(hour_ns), true));
        cursors.forget_after(5);
        assert_eq!((cursors.read_until_ns(), cursors.is_caught_up()), (None, false));
        cursors.advance(vgroup, read_at(5));
        assert_eq!(cursors.read_until_ns(), Some(5));
    }
}
