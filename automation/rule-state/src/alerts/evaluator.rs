//! One alert on a table: it turns rows and other changes into transitions. Does no I/O.
//!
//! [`Latest`] finds the readings among the rows, the condition is evaluated on all of them at once, and [`Machine`] takes the
//! verdicts. "Conditions" in `docs/alerts.md` defines the result.

#[cfg(test)]
mod driver;
#[cfg(test)]
mod model_tests;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

use arrow::array::{Array as _, ArrayRef, Int64Array, RecordBatch, StringArray, UInt64Array, new_null_array};
use arrow::compute::take;
use arrow::datatypes::DataType as Arrow;
use model::alert::{Alert, HoldKind};
use model::{ColumnId, Error, Precision, Result, TableSchema, Value, Version, VgroupId, Zone};
use query::source::ScanColumn;
use query::topic::{AlertCondition, AlertInput, TopicDefinition, TopicTable, Verdict};
use text::json::{Encoder, Object, Time};

use super::checkpoint::{Checkpoint, Extension};
use super::late::{EarlierStart, LateRange, LateRanges};
use super::latest::{Latest, Reading, array_of};
use super::machine::{AHEAD_MAX_NS, LastAlarm, Machine, Row, Rule, Uptime, forget_verdicts};
use super::rows::Rows;
use super::transition::{Position, Transition};

const ENCODER: Encoder = Encoder { time: Time::Rfc3339(Zone::UTC), ..Encoder::SINK };
/// A longer reading is left out of its alarm's details.
const READING_BYTES_MAX: usize = 4_096;

/// The values to look up in the stored rows: by column and by the last timestamp to look at, the tables that lack one.
/// `None` stands for all tables.
pub(super) type Seeds = BTreeMap<(ColumnId, i64), Option<BTreeSet<String>>>;

/// When the definition changes, also its hold, store a checkpoint and start another one from that.
pub(super) struct Evaluator {
    /// With the types that its columns have now.
    definition: TopicDefinition,
    alert: Alert,
    /// The timestamp column.
    time: ColumnId,
    condition: AlertCondition,
    latest: Latest,
    machine: Machine,
    late: LateRanges,
    outages: Vec<Range<i64>>,
    seeds: Seeds,
    /// Set until the first seeding of an alert that has no rows to catch up on: when it starts.
    first_ns: Option<i64>,
    needs_tables: bool,
    is_unsaved: bool,
}

impl Evaluator {
    /// `alarms` are those that are active, or were cleared since the checkpoint.
    pub fn new(
        definition: &TopicDefinition,
        stored: Checkpoint,
        alarms: Vec<(String, LastAlarm)>,
        now_ns: i64,
    ) -> Result<Self> {
        let (Some(alert), Some(time)) = (definition.alert.clone(), definition.columns.first()) else {
            return Err(Error::internal("the topic of an alert has no alert"));
        };
        let condition = AlertCondition::compile(definition)?;
        let Checkpoint { settled_ns, mut tables, extension, is_first, .. } = stored;
        let is_replaced = extension.as_ref().is_some_and(|stored| stored.condition != alert.condition);
        let is_extended = extension.is_some();
        let Extension { mut latest, paused_until_ns, seed_until_ns, .. } = extension.unwrap_or_default();
        if is_replaced {
            for table in &mut tables {
                forget_verdicts(table, alert.is_no_data());
            }
        }
        let first_ns = is_first.then_some(settled_ns);
        if !is_extended {
            let times = tables.iter().filter_map(|table| table.newest_ticks);
            let times = times.map(|ticks| definition.precision.convert(ticks, Precision::Ns));
            times
                .filter(|ns| *ns <= now_ns.saturating_add(AHEAD_MAX_NS))
                .for_each(|ns| latest.reached.extend(ns, ns));
        }
        latest.reached.extend(settled_ns.saturating_add(if is_first { AHEAD_MAX_NS } else { 0 }), settled_ns);
        latest.reached = latest.reached.until(now_ns);
        let added = latest.set_columns(tracked(&condition, time.id));
        let missing = seed_until_ns.iter().flat_map(|ns| latest.columns().iter().map(|id| (*id, *ns)));
        let missing = missing.chain(added.into_iter().map(|id| (id, latest.reached.newest_ns)));
        let mut seeds = Seeds::new();
        seeds.extend(missing.map(|(id, ns)| ((id, definition.precision.ticks_from_ns(ns)), None)));

        let duration_ns =
            Precision::Ms.convert(i64::try_from(alert.duration_ms).unwrap_or(i64::MAX), Precision::Ns);
        let rule = Rule {
            is_no_data: alert.is_no_data(),
            has_clear: alert.clear_condition.is_some(),
            duration_ns,
            precision: definition.precision,
        };
        let mut machine = Machine::new(rule, tables, alarms, now_ns);
        machine.set_uptime(Uptime::new(&[], alert.hours.as_ref())?);
        // A pause that has ended since the checkpoint still applies to the rows that are read again.
        let since_ms = Precision::Ms.ticks_from_ns(settled_ns.min(now_ns));
        let pause = alert.hold_at(since_ms).filter(|hold| hold.kind == HoldKind::Paused);
        let pause_ns =
            pause.map(|hold| Precision::Ms.convert(hold.until_ms.unwrap_or(i64::MAX), Precision::Ns));
        if let Some(until_ns) = pause_ns.or(paused_until_ns.map(|until_ns| until_ns.min(now_ns))) {
            machine.pause(until_ns);
        }
        Ok(Self {
            definition: definition.clone(),
            time: time.id,
            condition,
            late: LateRanges::default(),
            latest,
            outages: Vec::new(),
            seeds,
            first_ns,
            needs_tables: rule.is_no_data || is_first,
            is_unsaved: is_replaced || machine.paused_until_ns() != paused_until_ns,
            alert,
            machine,
        })
    }

    pub const fn definition(&self) -> &TopicDefinition {
        &self.definition
    }

    /// The data columns and tags that [`Rows`] must have, besides names and timestamps.
    pub fn required(&self) -> Vec<ScanColumn> {
        let mut required = Vec::new();
        for column in self.condition.inputs().iter().filter_map(|input| input.scanned()) {
            if ![ScanColumn::Tbname, ScanColumn::Column(self.time)].contains(&column)
                && !required.contains(&column)
            {
                required.push(column);
            }
        }
        required
    }

    /// Takes the rows of the records in `versions`. After an error, start again from the checkpoint.
    pub fn read(&mut self, rows: &Rows, versions: Range<Version>) -> Result<()> {
        let (precision, time) = (self.definition.precision, ScanColumn::Column(self.time));
        let written =
            move |column: ScanColumn| if column == time { Some(&rows.time) } else { rows.column(column) };
        let (definition, alert) = (&self.definition, &self.alert);
        let mut runs = rows.runs(&versions)?.iter().filter(|run| reads(definition, alert, &run.table));
        let (all_runs, ignored_rows) = (runs.clone(), self.latest.ignored_rows);
        let (readings, columns) =
            self.latest.take(rows, &mut runs, &|id| written(ScanColumn::Column(id)), precision)?;
        let mut late = Vec::new();
        if self.latest.ignored_rows > ignored_rows && !alert.is_no_data() {
            let taken = BTreeSet::from_iter(readings.iter().map(|it| it.row));
            for run in all_runs.filter(|run| Some(run.received_ns) >= self.machine.paused_until_ns()) {
                let rows = rows.of(run)?.filter(|(row, _)| !taken.contains(row));
                late.extend(rows.map(|(row, ticks)| Reading { run, index: 0, row, ticks }));
            }
        }
        if readings.is_empty() {
            return self.note_late(late, &written);
        }
        let batch = self.condition.batch(readings.len(), &mut |input, to| match input {
            AlertInput::Latest(id) => {
                let column = columns.iter().find(|column| column.id == id);
                column.ok_or_else(|| Error::internal("an alert keeps no value of a column"))?.array(to)
            }
            AlertInput::Row(_) | AlertInput::Now => own_values(input, to, &readings, &written, precision),
        })?;
        let (verdicts, condition) = (self.condition.verdicts(&batch)?, &self.condition);
        for (place, (reading, verdict)) in readings.iter().zip(verdicts).enumerate() {
            let (run, ticks) = (reading.run, reading.ticks);
            let position = Position::new(run.version, if alert.is_no_data() { 0 } else { reading.index });
            let row = Row { table: &run.table, ticks, position, received_ns: run.received_ns };
            if alert.is_no_data() {
                let is_last = readings.get(place + 1).is_none_or(|next| !std::ptr::eq(next.run, run));
                if is_last && verdict == Some(Verdict::Raise) {
                    self.machine.hear(row);
                }
            } else if let Some(verdict) = verdict {
                self.machine.read(row, verdict, &|| encode(definition, condition, &batch, place));
            } else {
                self.latest.ignored_rows += 1;
            }
        }
        self.note_late(late, &written)
    }

    /// Notes those of `rows` that are late, which is all that have a value. Only one that lacks another value, or whose own
    /// values make the condition true, can belong to an alarm.
    fn note_late(&mut self, mut rows: Vec<Reading<'_>>, written: &Columns<'_, '_>) -> Result<()> {
        let values = |row: usize| {
            let arrays = self.latest.columns().iter().filter_map(|id| written(ScanColumn::Column(*id)));
            arrays.filter(|array| array.is_valid(row)).count()
        };
        rows.retain(|it| values(it.row) > 0);
        if rows.is_empty() {
            return Ok(());
        }
        let precision = self.definition.precision;
        let batch = self
            .condition
            .batch(rows.len(), &mut |input, to| own_values(input, to, &rows, written, precision))?;
        for (Reading { run, row, ticks, .. }, verdict) in
            rows.into_iter().zip(self.condition.verdicts(&batch)?)
        {
            let may_raise = verdict == Some(Verdict::Raise) || values(row) < self.latest.columns().len();
            let newest = self.machine.newest_ticks(&run.table).map_or(ticks, |newest| newest.max(ticks));
            self.late.add(
                &run.table,
                LateRange { first: ticks, last: ticks, newest, may_raise, failures: 0, is_reported: false },
            );
        }
        Ok(())
    }

    /// The late rows since the last call. They must be checked before the next checkpoint.
    pub fn take_late(&mut self) -> LateRanges {
        std::mem::take(&mut self.late)
    }

    /// See [`Machine::waits_since`].
    pub fn waits_since(&self, table: &str) -> Option<i64> {
        self.machine.waits_since(table)
    }

    /// Late rows have shown that a wait began earlier.
    pub fn backdate(&mut self, EarlierStart { table, start, reached, raised_by }: &EarlierStart) {
        self.is_unsaved |= self.machine.backdate(table, *start..=*reached, raised_by.as_deref());
    }

    /// Whether [`Self::set_table`] and [`Self::set_tables`] need tags.
    pub const fn needs_tags(&self) -> bool {
        self.alert.tag_filter.is_some()
    }

    /// A table was created, or its tags have changed.
    pub fn set_table(
        &mut self,
        name: &str,
        tags: &[(ColumnId, Value)],
        version: Version,
        received_ns: i64,
    ) -> Result<()> {
        if self.watched(&[(name, tags)], received_ns)?.contains(name) {
            self.machine.add(name, received_ns);
        } else {
            self.machine.drop_table(name, Position::new(version, 0), received_ns);
        }
        Ok(())
    }

    /// Whether it needs [`Self::set_tables`] before the first rows.
    pub const fn needs_tables(&self) -> bool {
        self.needs_tables
    }

    /// Takes exactly the tables that exist, with their tags. It clears the alarms of all that it does not watch.
    pub fn set_tables(
        &mut self,
        tables: &BTreeMap<String, Vec<(ColumnId, Value)>>,
        now_ns: i64,
    ) -> Result<()> {
        let listed = Vec::from_iter(tables.iter().map(|(name, tags)| (name.as_str(), tags.as_slice())));
        let watched = self.watched(&listed, now_ns)?;
        self.latest.retain(&|name| tables.contains_key(name));
        self.machine.retain(&|name| watched.contains(name), now_ns);
        let waiting = self.machine.waiting();
        watched.iter().for_each(|name| self.machine.add(name, now_ns));
        // Otherwise each restart would begin the silence of these tables again.
        self.is_unsaved |= self.machine.waiting() != waiting;
        self.needs_tables = false;
        Ok(())
    }

    pub fn drop_table(&mut self, name: &str, version: Version, received_ns: i64) {
        self.latest.drop_table(name);
        self.machine.drop_table(name, Position::new(version, 0), received_ns);
    }

    /// The rows of one table or of all were deleted. The newest stored value before them replaces each one that it remembers.
    pub fn delete(&mut self, name: Option<&str>, ticks: &RangeInclusive<i64>, received_ns: i64) {
        // Rows within the range, and live rows before a deleted future row, are written after the DELETE.
        let read_ns = self.latest.reached.until(received_ns).newest_ns.max(received_ns);
        let before = ticks.start().saturating_sub(1).max(0);
        let until = before.min(self.definition.precision.ticks_from_ns(read_ns));
        for (column, table) in self.latest.delete(name, ticks) {
            if let Some(tables) = self.seeds.entry((column, until)).or_insert(Some(BTreeSet::new())) {
                tables.insert(table);
            }
        }
        self.machine.delete(name, ticks, received_ns);
    }

    /// Follows the types of `schema`, and forgets the values of the columns that it lacks.
    pub fn set_schema(&mut self, schema: &TableSchema) -> Result<()> {
        let mut is_retyped = false;
        for column in &mut self.definition.columns {
            match schema.column_by_id(column.id) {
                Some((_, now)) if column.data_type.was_changed_to(now.data_type) => {
                    (column.data_type, is_retyped) = (now.data_type, true);
                }
                Some(_) => {}
                None => self.latest.drop_column(column.id),
            }
            // Otherwise the column would count as one that never had a value, which clears the alarm.
            if column.data_type.is_numeric()
                && let Some(ticks) = self.latest.forget_unparsed(column.id)
            {
                self.seeds.insert((column.id, ticks), None);
            }
        }
        if is_retyped {
            self.condition = AlertCondition::compile(&self.definition)?;
            self.latest.set_columns(tracked(&self.condition, self.time));
        }
        Ok(())
    }

    /// Sets the times in which the server took no rows, in nanoseconds. It must know each one before the rows that follow it.
    pub fn set_outages(&mut self, outages: &[Range<i64>]) {
        if self.outages != outages {
            self.outages = outages.to_vec();
            self.machine.set_outages(outages);
        }
    }

    /// See [`Machine::set_foreign_clears`].
    pub const fn set_foreign_clears(&mut self, count: u64) {
        self.machine.set_foreign_clears(count);
    }

    /// See [`Machine::assume_alarm`].
    pub fn assume_alarm(&mut self, name: &str) {
        self.machine.assume_alarm(name);
    }

    /// Raises the alarms that are due, and ends a pause. Every record that was received before `until_ns` must have been read.
    pub fn fire_timers(&mut self, until_ns: i64) {
        let paused_until_ns = self.machine.paused_until_ns();
        self.machine.fire_timers(until_ns);
        self.is_unsaved |= self.machine.paused_until_ns() != paused_until_ns;
    }

    /// Whether it holds changes back. That lasts until it has read the rows of a pause that has ended.
    pub const fn is_paused(&self) -> bool {
        self.machine.paused_until_ns().is_some()
    }

    /// See [`Machine::rewind`].
    pub fn rewind(&mut self, now_ns: i64) {
        self.latest.reached = self.latest.reached.until(now_ns);
        self.is_unsaved |= self.machine.rewind(now_ns);
    }

    /// When [`Self::fire_timers`] may next have work.
    pub fn next_timer_ns(&self) -> Option<i64> {
        self.machine.next_timer_ns()
    }

    /// The changes since the last call, in order. They must be stored before the next checkpoint.
    pub fn take_transitions(&mut self) -> Vec<Transition> {
        self.machine.take_transitions()
    }

    /// The tables whose condition holds, but not yet for long enough.
    pub fn pending(&self) -> usize {
        if self.alert.is_no_data() { 0 } else { self.machine.waiting() }
    }

    /// The rows that were late or had no verdict.
    pub const fn ignored_rows(&self) -> u64 {
        self.latest.ignored_rows
    }

    pub const fn future_rows(&self) -> u64 {
        self.latest.future_rows
    }

    /// Whether it needs a checkpoint even if it has read no row, because a restart would not restore its state.
    pub const fn is_unsaved(&self) -> bool {
        self.is_unsaved
    }

    /// Call [`Self::note_checkpoint`] once it is stored.
    pub fn checkpoint(&self, offsets: &BTreeMap<VgroupId, Version>, settled_ns: i64) -> Result<Vec<u8>> {
        let seed_until = self.seeds.keys().map(|(_, until)| *until).max();
        let extension = Extension {
            condition: self.alert.condition.clone(),
            latest: self.latest.clone(),
            paused_until_ns: self.machine.paused_until_ns(),
            seed_until_ns: seed_until.map(|ticks| self.definition.precision.convert(ticks, Precision::Ns)),
        };
        Checkpoint::encode(offsets, settled_ns, &Vec::from_iter(self.machine.tables()), &extension)
    }

    pub const fn note_checkpoint(&mut self) {
        self.is_unsaved = false;
    }

    /// Whether it lacks values that stored rows may have. It should get them before the next rows.
    pub fn needs_seed(&self) -> bool {
        !self.seeds.is_empty()
    }

    /// What to pass to [`Self::seed`] before [`Self::note_seeded`].
    pub const fn wanted_seeds(&self) -> &Seeds {
        &self.seeds
    }

    /// Takes the last stored value of a column, with its timestamp.
    pub fn seed(&mut self, table: &str, column: ColumnId, (ticks, value): (i64, Value)) {
        // As for any row that is ahead of the clock, only the values from before its arrival are late.
        let received_ns = self.first_ns.unwrap_or(self.latest.reached.received_ns);
        let late_before = ticks.min(self.definition.precision.ticks_from_ns(received_ns));
        if self.first_ns.is_some() {
            self.machine.seed(table, late_before);
        }
        self.latest.seed(table, column, (ticks, value), late_before);
    }

    pub fn note_seeded(&mut self) {
        (self.seeds, self.first_ns, self.is_unsaved) = (Seeds::new(), None, true);
    }

    /// Those of `tables` that pass the tag filter.
    fn watched<'t>(&self, tables: &[Tagged<'t>], now_ns: i64) -> Result<BTreeSet<&'t str>> {
        let names = tables.iter().map(|(name, _)| *name);
        let is_read = |name: &&str| reads(&self.definition, &self.alert, name);
        if !self.needs_tags() || tables.is_empty() {
            return Ok(names.filter(is_read).collect());
        }
        let batch = self.condition.batch(tables.len(), &mut |input, to| match input {
            AlertInput::Row(ScanColumn::Tag(id)) => {
                let tag = |(_, tags): &Tagged<'_>| {
                    tags.iter().find(|(tag, _)| *tag == id).map_or(Value::Null, |(_, value)| value.clone())
                };
                array_of(&Vec::from_iter(tables.iter().map(tag)), to)
            }
            AlertInput::Row(ScanColumn::Tbname) => {
                Ok(Arc::new(StringArray::from_iter_values(names.clone())) as ArrayRef)
            }
            AlertInput::Now => {
                let now = Value::Timestamp(self.definition.precision.ticks_from_ns(now_ns));
                array_of(&vec![now; tables.len()], to)
            }
            AlertInput::Row(ScanColumn::Column(_)) | AlertInput::Latest(_) => {
                Ok(new_null_array(to, tables.len()))
            }
        })?;
        let verdicts = self.condition.verdicts(&batch)?;
        let passed = names.zip(verdicts).filter(|(_, verdict)| *verdict == Some(Verdict::Raise));
        Ok(passed.map(|(name, _)| name).filter(is_read).collect())
    }
}

/// The name and the tags of a table.
type Tagged<'a> = (&'a str, &'a [(ColumnId, Value)]);

/// Gives the values that were written to a column or tag.
type Columns<'a, 'b> = dyn Fn(ScanColumn) -> Option<&'a ArrayRef> + 'b;

/// The values of `input` that `rows` have themselves.
fn own_values(
    input: AlertInput,
    to: &Arrow,
    rows: &[Reading<'_>],
    written: &Columns<'_, '_>,
    precision: Precision,
) -> Result<ArrayRef> {
    let Some(column) = input.scanned() else {
        let times = rows.iter().map(|it| precision.ticks_from_ns(it.run.received_ns));
        return Ok(Arc::new(Int64Array::from_iter_values(times)));
    };
    let Some(array) = written(column) else { return Ok(new_null_array(to, rows.len())) };
    let indices = UInt64Array::from_iter_values(rows.iter().map(|it| it.row as u64));
    take(array.as_ref(), &indices, None).map_err(Error::internal)
}

/// Whether the alert is on `table`, which belongs to its relation.
fn reads(definition: &TopicDefinition, alert: &Alert, table: &str) -> bool {
    definition.kind == TopicTable::Stable || alert.table == table
}

/// The columns whose new values make a row a reading. With the timestamp among them, every row that is not late is one.
pub(super) fn tracked(condition: &AlertCondition, time: ColumnId) -> Vec<ColumnId> {
    let mut columns = BTreeSet::new();
    for input in condition.inputs() {
        columns.extend(match input {
            AlertInput::Latest(id) => Some(*id),
            AlertInput::Row(ScanColumn::Column(_)) => Some(time),
            AlertInput::Row(_) | AlertInput::Now => None,
        });
    }
    if columns.is_empty() { vec![time] } else { Vec::from_iter(columns) }
}

/// The data columns of a row of the condition's input as JSON, without the timestamp.
fn encode(
    definition: &TopicDefinition,
    condition: &AlertCondition,
    batch: &RecordBatch,
    row: usize,
) -> String {
    let mut json = Vec::new();
    let mut object = Object::new(&mut json);
    for column in definition.columns.iter().skip(1) {
        let place = condition
            .inputs()
            .iter()
            .position(|input| input.scanned() == Some(ScanColumn::Column(column.id)));
        if let Some(array) = place.and_then(|place| batch.columns().get(place))
            && let Ok(write) = ENCODER.column(array, column.data_type, definition.precision)
        {
            write(row, object.member(&column.name));
        }
    }
    object.finish();
    String::from_utf8(json).ok().filter(|json| json.len() <= READING_BYTES_MAX).unwrap_or_default()
}
