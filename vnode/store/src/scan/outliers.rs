//! Searches page statistics for integers outside a range. It reads no rows, and so needs only the stub of a remote file.

use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

use arrow_schema::DataType;
use model::{ColumnId, Result, TableUid};
use query::source::TimeRange;

use super::row_ranges::table_time;
use super::snapshot::StoreSnapshot;
use crate::deletions::OwnerDeletions;
use crate::file::{DataFile, OpenFile};
use crate::format::page_statistics::Key;

/// An integer column, and the values that are no outliers.
#[derive(Debug)]
pub struct IntegerLimits {
    /// The column.
    pub column: ColumnId,
    /// Its current type.
    pub data_type: DataType,
    /// The values that are no outliers.
    pub range: RangeInclusive<i128>,
}

/// What the statistics say about some columns.
#[derive(Debug)]
pub struct Outliers {
    /// The columns that certainly have one.
    pub found: Vec<ColumnId>,
    /// Has an outlier in one of the other columns exactly if the whole snapshot has. Its other rows may be missing or outdated.
    pub undecided: StoreSnapshot,
}

impl StoreSnapshot {
    /// Opens the files of `owner`, and therefore blocks.
    pub fn outliers(&self, owner: TableUid, limits: &[IntegerLimits]) -> Result<Outliers> {
        let (files, deletions) = (self.files_of(owner), self.deletions.of(owner, TimeRange::ALL));
        let search = Search { snapshot: self, owner, deletions };
        let (mut found, mut suspects) = (Vec::new(), Vec::<Arc<DataFile>>::new());
        for limits in limits {
            match search.suspects(limits)? {
                Some(of_column) => suspects.extend(of_column),
                None => found.push(limits.column),
            }
        }
        // A later file may have overwritten the outlier. Earlier ones cannot change the answer.
        let is_needed = |file: &&Arc<DataFile>| {
            suspects.iter().any(|suspect| Arc::ptr_eq(suspect, file) || may_overwrite(file, suspect))
        };
        let files = Arc::new(files.iter().filter(is_needed).cloned().collect());
        Ok(Outliers { found, undecided: Self { files, ..self.clone() } })
    }
}

struct Search<'a> {
    snapshot: &'a StoreSnapshot,
    owner: TableUid,
    deletions: OwnerDeletions,
}

impl Search<'_> {
    /// The files that may have a visible outlier; `None` if one certainly has.
    fn suspects(&self, limits: &IntegerLimits) -> Result<Option<Vec<Arc<DataFile>>>> {
        let mut suspects = Vec::new();
        for data in self.snapshot.files_of(self.owner) {
            let file = data.open()?;
            let (all, mut pages, mut is_unknown) = (0..data.meta.rows, Vec::new(), false);
            file.statistics(limits.column, &limits.data_type).visit(
                std::slice::from_ref(&all),
                &mut |page| {
                    match page.bounds {
                        // The bounds of integers are values of the page.
                        Some((Key::Integer(min), Key::Integer(max))) => {
                            let fits = limits.range.contains(&min) && limits.range.contains(&max);
                            pages.extend((!fits).then_some(page.rows));
                        }
                        Some(_) => is_unknown = true,
                        None => {}
                    }
                },
            );
            for rows in &pages {
                if self.are_all_visible(data, &file, rows)? {
                    return Ok(None);
                }
            }
            if is_unknown || !pages.is_empty() {
                suspects.push(Arc::clone(data));
            }
        }
        Ok(Some(suspects))
    }

    /// Whether none of the `rows` of a file can be deleted or overwritten.
    fn are_all_visible(&self, data: &DataFile, file: &OpenFile, rows: &Range<u64>) -> Result<bool> {
        let files = self.snapshot.files_of(self.owner).iter();
        let later = files.filter(|other| may_overwrite(other, data)).map(|other| other.open());
        let (later, of_rows) = (later.collect::<Result<Vec<_>>>()?, time_of(file, rows));
        let entries = (file.tables.at_row(rows.start)..).map_while(|at| file.tables.get(at));
        for entry in entries.take_while(|entry| entry.rows.start < rows.end) {
            let (table, time) = (entry.table, entry.time.intersect(of_rows));
            let mut others = Vec::from_iter(later.iter().map(|other| table_time(other, table)));
            for memtable in &self.snapshot.memtables {
                others.extend(memtable.table_times(self.owner, std::iter::once(table))?);
            }
            if others.into_iter().flatten().any(|other| !other.intersect(time).is_empty())
                || self.deletions.is_dropped(table)
                || self.deletions.hide_any(table, data.meta.last_version, time)
            {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

fn may_overwrite(later: &DataFile, earlier: &DataFile) -> bool {
    later.meta.generation > earlier.meta.generation
        && !later.meta.time().intersect(earlier.meta.time()).is_empty()
}

/// Bounds on the timestamps of some rows.
fn time_of(file: &OpenFile, rows: &Range<u64>) -> TimeRange {
    let tick = |key: Key<'_>| if let Key::Integer(tick) = key { i64::try_from(tick).ok() } else { None };
    let mut time = TimeRange { first: i64::MAX, last_inclusive: i64::MIN };
    file.statistics(ColumnId::TIMESTAMP, &DataType::Int64).visit(std::slice::from_ref(rows), &mut |page| {
        let (min, max) = page.bounds.unwrap_or((Key::Least, Key::Greatest));
        time.first = time.first.min(tick(min).unwrap_or(i64::MIN));
        time.last_inclusive = time.last_inclusive.max(tick(max).unwrap_or(i64::MAX));
    });
    time
}
