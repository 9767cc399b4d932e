//! Finds in the WAL the latest values after a DELETE, and those of a column that a new condition has added. Storage lacks
//! them if a later statement, which the alert has yet to read, has deleted or overwritten them.
//!
//! The search goes backwards from the alert's offset, in growing ranges of versions.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use arrow::array::Array as _;
use engine::Engine;
use model::{ColumnId, DatabaseInfo, Result, Value, Version, VgroupId};
use query::source::{ScanColumn, TimeRange};
use query::stream::value_at;
use routing::VnodeClient;
use vnode::changes::{Change, ChangeRecord, ChangesRequest};

use super::cover::Need;
use super::machine::AHEAD_MAX_NS;
use super::topic_rows::RowReader;

const FIRST_VERSIONS: u64 = 64;
const GROWTH: u64 = 4;
/// These bound the work in one vgroup: the reads of the change feed, and the records whose values are read.
const READS_MAX: usize = 32;
const RECORDS_MAX: usize = 1_024;

/// What is known of the latest value in one table.
#[derive(Debug, Default)]
pub(super) struct Recalled {
    /// The newest value that the table is known to have had, with its timestamp.
    pub value: Option<(i64, Value)>,
    /// Whether it had no newer one.
    pub is_certain: bool,
    /// The times that were deleted between the current record of the search and the alert's offset.
    deleted: Vec<TimeRange>,
}

impl Recalled {
    /// `value` is from a stored row that precedes the alert's offset.
    pub fn new(value: Option<(i64, Value)>) -> Self {
        Self { value, ..Self::default() }
    }

    pub fn ticks(&self) -> Option<i64> {
        self.value.as_ref().map(|(ticks, _)| *ticks)
    }

    /// Whether a row within `time` can have a newer value that was not deleted.
    fn may_improve(&self, time: TimeRange) -> bool {
        let covers = |deleted: &TimeRange| {
            deleted.first <= time.first && time.last_inclusive <= deleted.last_inclusive
        };
        !self.is_certain && Some(time.last_inclusive) > self.ticks() && !self.deleted.iter().any(covers)
    }
}

/// The search for the values of one column.
pub(super) struct Recall<'a> {
    pub engine: &'a Engine,
    pub layout: &'a DatabaseInfo,
    pub need: &'a Need,
    pub column: ColumnId,
    /// Later rows do not count.
    pub until_ticks: i64,
}

type Tables = BTreeMap<String, Recalled>;

impl Recall<'_> {
    /// Improves `tables` from the records before `offsets`. Old records that cannot be read must not stop the alert, so an
    /// error only leaves values uncertain.
    pub async fn search(&self, offsets: &BTreeMap<VgroupId, Version>, tables: Tables) -> Tables {
        let mut by_offset = BTreeMap::<Option<(VgroupId, Version)>, Tables>::new();
        for (name, recalled) in tables {
            // The alert may still be in the parent of a split.
            let offset = self
                .layout
                .vgroup_of(&name)
                .into_iter()
                .flat_map(|live| self.layout.lineage(live))
                .find_map(|vgroup| Some((vgroup, *offsets.get(&vgroup)?)));
            by_offset.entry(offset).or_default().insert(name, recalled);
        }
        let mut all = Tables::new();
        for (offset, mut tables) in by_offset {
            if let Some((vgroup, end)) = offset
                && let Err(error) = self.search_vgroup(vgroup, end, &mut tables).await
            {
                tracing::debug!(%vgroup, %error, "cannot search the WAL for the values that an alert lacks");
            }
            all.append(&mut tables);
        }
        all
    }

    async fn search_vgroup(&self, vgroup: VgroupId, mut end: Version, tables: &mut Tables) -> Result<()> {
        let vnode: Arc<dyn VnodeClient> = self.engine.vnode(vgroup)?;
        let oldest = vnode.read_changes(self.request(Version::ZERO)).await?;
        let first = oldest.records.first().map_or(oldest.next, |record| record.version);
        // The WAL of a split's child lacks the rows of its parent.
        let is_complete = !oldest.lost && self.layout.splits.slots.is_empty();
        drop(oldest);

        let (mut versions, mut reads_left, mut records_left) = (FIRST_VERSIONS, READS_MAX, RECORDS_MAX);
        while first < end {
            let start = first.max(Version(end.get().saturating_sub(versions)));
            let Some(mut records) = self.changes(&*vnode, start..end, &mut reads_left).await? else {
                return Ok(());
            };
            let start_ns = records.first().map(|record| record.received_ns);
            while let Some(record) = records.pop() {
                if self.note(&record, tables) {
                    if records_left == 0 || !self.take_values(&*vnode, &record, tables).await? {
                        return Ok(());
                    }
                    records_left -= 1;
                }
            }
            // An earlier row with a newer timestamp was a future row, which makes no value late.
            if let Some(start_ns) = start_ns {
                let precision = self.need.definition.precision;
                let newest = Some(precision.ticks_from_ns(start_ns.saturating_add(AHEAD_MAX_NS)));
                tables.values_mut().for_each(|table| table.is_certain |= table.ticks() >= newest);
            }
            if tables.values().all(|table| table.is_certain) {
                return Ok(());
            }
            (end, versions) = (start, versions.saturating_mul(GROWTH));
        }
        tables.values_mut().for_each(|table| table.is_certain |= is_complete);
        Ok(())
    }

    fn request(&self, from: Version) -> ChangesRequest {
        let definition = &*self.need.definition;
        ChangesRequest { relation: definition.relation, child: definition.child, from, gap_ticks: i64::MAX }
    }

    /// The records in `versions`. `None` if they take too many reads.
    async fn changes(
        &self,
        vnode: &dyn VnodeClient,
        versions: Range<Version>,
        reads_left: &mut usize,
    ) -> Result<Option<Vec<ChangeRecord>>> {
        let (mut from, mut records) = (versions.start, Vec::new());
        while *reads_left > 0 {
            *reads_left -= 1;
            let batch = vnode.read_changes(self.request(from)).await?;
            let is_done = batch.next >= versions.end || batch.is_caught_up();
            from = batch.next;
            // The mark of a power failure has the time of the restart.
            records.extend(
                batch
                    .records
                    .into_iter()
                    .filter(|it| it.version < versions.end && it.changes != [Change::PowerLoss]),
            );
            if is_done {
                return Ok(Some(records));
            }
        }
        Ok(None)
    }

    /// Notes what `record` has deleted. Returns whether it may have written a value that is sought.
    fn note(&self, record: &ChangeRecord, tables: &mut Tables) -> bool {
        let mut has_candidate = false;
        for change in &record.changes {
            match change {
                Change::Rows { table, time, .. } => {
                    let last_inclusive = time.last_inclusive.min(self.until_ticks);
                    let time = TimeRange { first: time.first, last_inclusive };
                    has_candidate |=
                        !time.is_empty() && tables.get(&**table).is_some_and(|table| table.may_improve(time));
                }
                Change::Deleted { table: Some(name), time } => {
                    if let Some(table) = tables.get_mut(&**name) {
                        table.deleted.push(*time);
                    }
                }
                Change::Deleted { table: None, time } => {
                    tables.values_mut().for_each(|table| table.deleted.push(*time));
                }
                // Earlier rows with this name belong to another table.
                Change::Created(name) | Change::Table { name, dropped: true } => {
                    if let Some(table) = tables.get_mut(&**name) {
                        table.is_certain = true;
                    }
                }
                Change::Table { .. }
                | Change::Schema
                | Change::Generated(_)
                | Change::Tags(_)
                | Change::PowerLoss => {}
            }
        }
        has_candidate
    }

    /// Takes the newer values of `record`. Returns `false` if retention has deleted it meanwhile.
    async fn take_values(
        &self,
        vnode: &dyn VnodeClient,
        record: &ChangeRecord,
        tables: &mut Tables,
    ) -> Result<bool> {
        let (version, records) = (record.version, std::slice::from_ref(record));
        let mut reader = RowReader { engine: self.engine, vnode, records, has_loss: false };
        let read = reader.read(std::slice::from_ref(self.need), version..=version).await;
        if let Some(rows) = read.map_err(|fault| fault.error)?
            && let Some(values) = rows.column(ScanColumn::Column(self.column))
        {
            for run in rows.runs(&(version..version.next()))? {
                let Some(table) = tables.get_mut(&*run.table) else { continue };
                let newer = rows.of(run)?.filter(|&(row, ticks)| {
                    ticks <= self.until_ticks
                        && values.is_valid(row)
                        && table.may_improve(TimeRange { first: ticks, last_inclusive: ticks })
                });
                if let Some((row, ticks)) = newer.max_by_key(|(_, ticks)| *ticks) {
                    table.value = Some((ticks, value_at(values.as_ref(), row)?));
                }
            }
        }
        Ok(!reader.has_loss)
    }
}
