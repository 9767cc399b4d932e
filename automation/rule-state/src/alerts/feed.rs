//! Reads what has happened to an alert's tables. The change feed gives the receive times and the dropped tables, and the
//! alert's topic gives the verdicts.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use arrow::array::{Array as _, ArrayRef, AsArray as _, BooleanArray, Int64Array, StringArray};
use arrow::compute::cast;
use arrow::datatypes::{DataType as Arrow, Int64Type};
use engine::Engine;
use futures::future::{BoxFuture, join_all, try_join_all};
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use model::{Clock as _, DataType, DatabaseInfo, Error, Precision, Result, Version, VgroupId, Zone};
use text::json::{Encoder, Object, Time};
use vnode::changes::{Change, ChangeBatch, ChangeRecord, ChangesRequest};
use vnode::subscribe::{Batch, Read, ReadOptions, SubscribeRequest};

use super::definition::Definition;
use super::machine::{Machine, Position, Row};
use super::waits::Waits;

/// Encodes readings and tags.
pub(super) const ENCODER: Encoder = Encoder { time: Time::Rfc3339(Zone::UTC), ..Encoder::SINK };
/// How long one read of the topic may hold a thread.
const READ_NS: i64 = 10_000_000;

pub(super) struct Feed<'a> {
    engine: &'a Engine,
    definition: &'a Definition,
    cursors: BTreeMap<VgroupId, Cursor>,
    /// Waits outlive [`Self::ready`], because cancelling a call to another node resets its HTTP/2 stream.
    waits: FuturesUnordered<BoxFuture<'a, VgroupId>>,
    awaited: BTreeSet<VgroupId>,
}

#[derive(Default)]
struct Cursor {
    next: Version,
    /// Every record that was received before this time has been read.
    read_until_ns: Option<i64>,
    is_caught_up: bool,
    is_sealed: bool,
}

/// What one read of every vgroup has found, besides what it has passed to the machine.
#[derive(Default)]
pub(super) struct Round {
    /// Retention or truncation has removed unread records.
    pub has_loss: bool,
    /// The table may have been altered or dropped.
    pub has_schema_change: bool,
    /// That of a vgroup which could not be read.
    pub error: Option<Error>,
}

/// One batch of the alert's topic.
struct Verdicts {
    /// The rows of each WAL record.
    records: Vec<(Version, Range<usize>)>,
    tables: StringArray,
    holds: BooleanArray,
    ticks: Int64Array,
    /// The other columns that the condition reads.
    columns: Vec<(String, DataType, ArrayRef)>,
}

impl<'a> Feed<'a> {
    pub fn new(
        engine: &'a Engine,
        definition: &'a Definition,
        offsets: &BTreeMap<VgroupId, Version>,
    ) -> Self {
        let cursor =
            |(vgroup, next): (&VgroupId, &Version)| (*vgroup, Cursor { next: *next, ..Cursor::default() });
        let cursors = offsets.iter().map(cursor).collect();
        Self { engine, definition, cursors, waits: FuturesUnordered::new(), awaited: BTreeSet::new() }
    }

    /// Reads a bounded part of each vgroup, and passes it to `machine`.
    pub async fn read(
        &mut self,
        machine: &mut Machine,
        foreign_clears: &(dyn Fn() -> u64 + Sync),
    ) -> Result<Round> {
        let layout = self.engine.cache().layout(self.definition.topic.database)?;
        let mut round = Round { has_loss: self.follow_layout(&layout), ..Round::default() };
        let (engine, definition, started_ns) = (self.engine, self.definition, self.engine.clock().now_ns());
        let reads =
            self.cursors.iter().map(|(vgroup, cursor)| read_vgroup(engine, definition, *vgroup, cursor.next));
        let reads = join_all(Vec::from_iter(reads)).await;
        // Only now does it include every clear that preceded these rows.
        machine.set_foreign_clears(foreign_clears());
        for (cursor, read) in self.cursors.values_mut().zip(reads) {
            cursor.is_caught_up = read.as_ref().is_ok_and(|(batch, _)| batch.is_caught_up());
            let (batch, verdicts) = match read {
                Ok(read) => read,
                Err(error) => {
                    round.error = Some(error);
                    continue;
                }
            };
            round.has_loss |= batch.lost;
            round.has_schema_change |= pass_on(definition, &batch.records, &verdicts, machine);
            (cursor.next, cursor.is_sealed) = (batch.next, batch.sealed);
            // The rows of a split vgroup continue in its children.
            let is_at_end = cursor.is_caught_up && !cursor.is_sealed;
            let until_ns = if is_at_end { started_ns } else { batch.read_until_ns };
            cursor.read_until_ns = cursor.read_until_ns.max(Some(until_ns).filter(|ns| *ns > i64::MIN));
        }
        Ok(round)
    }

    /// The time before which every record has been read, if that is known.
    pub fn read_until_ns(&self) -> Option<i64> {
        self.cursors.values().map(|cursor| cursor.read_until_ns).min().flatten()
    }

    pub fn is_caught_up(&self) -> bool {
        self.cursors.values().all(|cursor| cursor.is_caught_up && !cursor.is_sealed)
    }

    pub fn offsets(&self) -> BTreeMap<VgroupId, Version> {
        self.cursors.iter().map(|(vgroup, cursor)| (*vgroup, cursor.next)).collect()
    }

    /// Waits until [`Self::read`] may find something, or fail. Cancel safe.
    pub async fn ready(&mut self, shared: &Waits) {
        for (&vgroup, &Cursor { next, .. }) in &self.cursors {
            let Ok(vnode) = self.engine.vnode(vgroup) else { return };
            if self.awaited.insert(vgroup) {
                self.waits.push(shared.join(vgroup, vnode, next).map(move |()| vgroup).boxed());
            }
        }
        let mut ended = self.waits.next().await;
        while let Some(vgroup) = ended {
            self.awaited.remove(&vgroup);
            ended = self.waits.next().now_or_never().flatten();
        }
    }

    /// Moves from the parents of splits that have been read to their children. Returns whether a vgroup was missed.
    fn follow_layout(&mut self, layout: &DatabaseInfo) -> bool {
        let (mut wanted, mut has_loss) = (BTreeSet::new(), false);
        for live in self.definition.vgroups(layout) {
            let mut next = None;
            let mut lineage = std::iter::successors(Some(live), |child| layout.parent_of(*child));
            has_loss |= !lineage.any(|vgroup| {
                let cursor = self.cursors.get(&vgroup);
                if next.is_none() || !cursor.is_some_and(|cursor| cursor.is_sealed && cursor.is_caught_up) {
                    next = Some(vgroup);
                }
                cursor.is_some()
            });
            wanted.extend(next);
        }
        self.cursors.retain(|vgroup, _| wanted.contains(vgroup));
        for vgroup in wanted {
            self.cursors.entry(vgroup).or_default();
        }
        has_loss
    }
}

/// The next version of each vgroup.
pub(super) async fn log_ends(engine: &Engine, vgroups: Vec<VgroupId>) -> Result<BTreeMap<VgroupId, Version>> {
    let end =
        |vgroup: VgroupId| async move { Ok::<_, Error>((vgroup, engine.vnode(vgroup)?.log_end().await?)) };
    Ok(try_join_all(Vec::from_iter(vgroups.into_iter().map(end))).await?.into_iter().collect())
}

async fn read_vgroup(
    engine: &Engine,
    definition: &Definition,
    vgroup: VgroupId,
    from: Version,
) -> Result<(ChangeBatch, Vec<Verdicts>)> {
    let (vnode, mut verdicts) = (engine.vnode(vgroup)?, Vec::new());
    let Definition { relation, child, precision, .. } = *definition;
    let mut changes =
        vnode.read_changes(ChangesRequest { relation, child, from, gap_ticks: i64::MAX }).await?;
    let has_rows = |record: &&ChangeRecord| record.changes.iter().any(|it| matches!(it, Change::Rows { .. }));
    let written = Vec::from_iter(changes.records.iter().filter(has_rows).map(|record| record.version));
    if let (Some(_), Some(&first), Some(&last)) =
        (&definition.alert.condition, written.first(), written.last())
    {
        let request = SubscribeRequest::groupless(definition.topic.id, first, ReadOptions::default());
        let (mut reader, mut position) = (vnode.subscribe(request).await?, first);
        while position <= last {
            position = match reader.read(engine.clock().now_ns().saturating_add(READ_NS)).await? {
                Read::Batch(batch) => {
                    changes.lost |= batch.skipped.is_some();
                    verdicts.extend(Verdicts::of(&batch, precision)?);
                    batch.next
                }
                Read::Timeout(range) => range.position,
                Read::CaughtUp(_) | Read::NoTable(_) => break,
            };
            tokio::task::yield_now().await;
        }
    }
    Ok((changes, verdicts))
}

/// Returns whether the alert's own table may have been altered or dropped.
fn pass_on(
    definition: &Definition,
    records: &[ChangeRecord],
    verdicts: &[Verdicts],
    machine: &mut Machine,
) -> bool {
    let runs = verdicts
        .iter()
        .flat_map(|batch| batch.records.iter().map(move |(version, rows)| (batch, version, rows)));
    let (mut runs, mut has_schema_change) = (runs.peekable(), false);
    for ChangeRecord { version, received_ns, changes } in records {
        let (position, received_ns) = (Position::new(*version, 0), *received_ns);
        while let Some((batch, _, rows)) = runs.next_if(|(_, run_version, _)| *run_version <= version) {
            batch.pass_on(rows.clone(), (*version, received_ns), definition.precision, machine);
        }
        for change in changes {
            match change {
                Change::Rows { table, time, .. } if definition.alert.condition.is_none() => {
                    machine.hear(Row { table, ticks: time.last_inclusive, position, received_ns });
                }
                Change::Created(table) => machine.add(table, received_ns),
                Change::Deleted { table, time } => {
                    machine.delete(table.as_deref(), &(time.first..=time.last_inclusive));
                }
                Change::Table { name, dropped: true } => {
                    machine.drop_table(name, position, received_ns);
                    has_schema_change |= !definition.is_on_stable;
                }
                Change::Schema => has_schema_change = true,
                Change::Rows { .. } | Change::Table { .. } | Change::Generated(_) => {}
            }
        }
    }
    has_schema_change
}

impl Verdicts {
    /// `None` if the batch has no rows.
    fn of(batch: &Batch, precision: Precision) -> Result<Option<Self>> {
        let Some(block) = batch.blocks.first() else { return Ok(None) };
        let malformed = || Error::internal("the topic of an alert has other columns");
        let arrays = block.columns()?;
        let [tables, holds, ticks, others @ ..] = &*arrays else { return Err(malformed()) };
        let column = |((name, data_type), array): (&(String, DataType), &ArrayRef)| {
            Ok((name.clone(), *data_type, cast(array, &data_type.arrow(precision)).map_err(Error::internal)?))
        };
        let (mut records, mut end) = (Vec::new(), 0);
        for record in &batch.records {
            records.push((record.version, end..end + record.rows));
            end += record.rows;
        }
        let ticks = cast(ticks, &Arrow::Int64).map_err(Error::internal)?;
        Ok(Some(Self {
            records,
            tables: tables
                .as_string_opt::<i32>()
                .filter(|names| names.len() == end)
                .ok_or_else(malformed)?
                .clone(),
            holds: holds.as_boolean_opt().ok_or_else(malformed)?.clone(),
            ticks: ticks.as_primitive_opt::<Int64Type>().ok_or_else(malformed)?.clone(),
            columns: block.schema.columns.iter().skip(3).zip(others).map(column).collect::<Result<_>>()?,
        }))
    }

    fn pass_on(
        &self,
        rows: Range<usize>,
        record: (Version, i64),
        precision: Precision,
        machine: &mut Machine,
    ) {
        let (version, received_ns) = record;
        let mut rows = Vec::from_iter(rows.filter(|row| self.holds.is_valid(*row)));
        // A write is in time order only among the rows that have the same columns.
        rows.sort_by_key(|row| self.ticks.value(*row));
        for (index, row) in rows.into_iter().enumerate() {
            let (table, position) = (self.tables.value(row), Position::new(version, index));
            let reading = Row { table, ticks: self.ticks.value(row), position, received_ns };
            machine.read(reading, self.holds.value(row), &|| self.values(row, precision));
        }
    }

    fn values(&self, row: usize, precision: Precision) -> String {
        let mut json = Vec::new();
        let mut object = Object::new(&mut json);
        for (name, data_type, array) in &self.columns {
            if let Ok(write) = ENCODER.column(array, *data_type, precision) {
                write(row, object.member(name));
            }
        }
        object.finish();
        String::from_utf8(json)
            .ok()
            .filter(|json| json.len() <= super::raising::JSON_BYTES_MAX)
            .unwrap_or_default()
    }
}
