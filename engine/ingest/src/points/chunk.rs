//! Collects and validates a bounded number of points.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

use hashbrown::{HashMap, HashSet};
use model::limits::check_table_name;
use model::{Code, DatabaseInfo, Error, Result, StableInfo, TableInfo, TableUid, Value};

use super::cache::{Lookup, SeriesCache, Target, digest};
use super::changed_tags::MissingTags;
use super::measurement::{Measurement, duplicate};
use super::point::{Field, PointError, PointResult};
use super::rejections::Rejections;
use super::replaced::Remainders;
use super::rows::{Cells, Row};
use super::series::TableSearch;
use crate::identity::{Choice, NamedSeries, twins};
use crate::names::{FoundStable, stored_policy};
use crate::rejected::RejectedValue;
use crate::schema::{NeededSchema, SchemaCache, SchemaRules, Style};

// Estimates of the memory that each item takes until the chunk is written.
const POINT_BYTES: usize = 144;
const SERIES_BYTES: usize = 768;
const TAG_BYTES: usize = 96;
const MEASUREMENT_BYTES: usize = 768;

/// Each chunk has a fixed cost for each column. So wide rows get this much room for each, which is about 500 rows.
const ROOM_PER_COLUMN_BYTES: usize = 8 << 10;
/// The most that wide rows multiply the size of a chunk by.
const WIDE_FACTOR_MAX: usize = 4;
/// The most tag values in the answers to one batch of lookups. A table comes with all tags of its super table.
const LOOKUP_VALUES_MAX: usize = 64 << 10;

/// The tick of a row that is to get a timestamp of its own. It is before the KEEP of every database.
pub(super) const GENERATED_TICK: i64 = i64::MIN;

type FindStable = dyn Fn(&str) -> Option<FoundStable> + Send + Sync;

/// What points are checked against.
pub struct ChunkContext {
    /// The database.
    pub database: Arc<DatabaseInfo>,
    /// Finds the super table of a measurement, as [`crate::find_stable`] does.
    pub stable: Box<FindStable>,
    /// Known series.
    pub cache: Arc<SeriesCache>,
    /// What is known of schemas.
    pub schemas: Arc<SchemaCache>,
    /// The super tables that cannot be created or changed, and why. Only points that need a change are rejected.
    pub refused: Arc<BTreeMap<String, Error>>,
    /// The name of the protocol. The same bytes can mean different series in different protocols.
    pub protocol: &'static str,
    /// The tag whose value names the child table. It is not stored.
    pub table_name_key: Option<String>,
    /// InfluxDB's `rp`, which keeps series apart.
    pub retention_policy: Option<String>,
    /// The time of points without a timestamp, and the reference for KEEP.
    pub now_ns: i64,
    /// The memory at which the chunk is full. One with wide rows takes up to four times as much.
    pub bytes_max: usize,
    /// For a retry: the ascending numbers of the points to take. Their series bypass the cache.
    pub retry: Option<Vec<usize>>,
}

impl ChunkContext {
    /// The value of `_rp`, which is empty for the untagged policy.
    fn policy(&self) -> &str {
        match (self.retention_policy.as_deref(), self.protocol) {
            (Some(name), _) => stored_policy(&self.database.options, name),
            (None, "line" | "influxql") => stored_policy(&self.database.options, ""),
            // Prometheus and OpenTSDB know no policies: a new default one must not split or shorten their series.
            (None, _) => "",
        }
    }

    /// The same for one measurement. If that [folds names](FoundStable::folds_names) and lacks the tag, its series go on as
    /// they were, unless the policy is stored: its duration needs the tag.
    pub(super) fn policy_in(&self, measurement: &Measurement) -> &str {
        let policy = self.policy();
        let is_ignored = measurement.folds_names
            && measurement.needed.schema().sole_policy().is_some()
            && self.database.options.policies.get(policy).is_none();
        if is_ignored { "" } else { policy }
    }
}

/// A series of a chunk. It is invalid after the point that added it has been rejected.
#[derive(Clone, Copy, Debug)]
pub struct SeriesId(usize);

/// Series of one super table whose tables are not known.
#[derive(Debug)]
pub struct NewSeries<'a> {
    /// The super table.
    pub stable: &'a Arc<StableInfo>,
    /// In the order of their first points.
    pub series: Vec<(SeriesId, NamedSeries<'a>)>,
}

pub(super) struct Series {
    pub measurement: usize,
    pub table: SeriesTable,
}

pub(super) enum SeriesTable {
    Cached(Arc<Target>),
    Uncached(Box<UncachedSeries>),
}

pub(super) struct UncachedSeries {
    pub key: Vec<u8>,
    /// Only the tags that it has, with their positions in the schema.
    pub tags: Vec<(usize, Value)>,
    /// The measurement, if the super table has another name.
    pub folded_from: Option<Box<str>>,
    pub search: TableSearch,
    /// Of the table that the search has found, unless its name is the hash of the series.
    pub digest: Option<u64>,
    /// The position of its first point in the request.
    pub offset: usize,
}

/// Consecutive points of a request. A rejected point leaves no row, table or column behind.
pub struct Chunk {
    pub(super) context: ChunkContext,
    pub(super) measurements: Vec<Measurement>,
    pub(super) series: Vec<Series>,
    pub(super) rows: Vec<Row>,
    pub(super) cells: Cells,
    pub(super) remainders: Remainders,
    pub(super) rejections: Rejections,
    /// Values of accepted points that are not stored as they were sent.
    notes: Vec<PointError>,
    /// By the name of the table.
    missing_tags: BTreeMap<String, MissingTags>,
    accepted_ticks: RangeInclusive<i64>,
    /// By the name as it is written. Several names can fold to one super table.
    measurement_by_name: HashMap<String, usize>,
    measurement_by_uid: HashMap<TableUid, usize>,
    uncached_by_key: HashMap<Vec<u8>, usize>,
    /// The cached targets that have a digest, each once, with the number of tags of its super table.
    unconfirmed: Vec<(Lookup, usize)>,
    /// The addresses of those targets.
    unconfirmed_addresses: HashSet<usize>,
    /// Whether cached targets that have a digest are discarded instead.
    repeats_searches: bool,
    /// Whether every series is decoded, as if none were cached.
    ignores_cache: bool,
    /// A cache key: `scope_bytes` that identify database, protocol and options, then the last series text.
    key: Vec<u8>,
    scope_bytes: usize,
    /// What the chunk held before the current point.
    before: Lengths,
    /// The measurement that the current point may have changed.
    touched: Option<usize>,
    points: usize,
    empty_points: u64,
    bytes: usize,
    schema_bytes: usize,
    is_server_timed: bool,
    /// Whether each point without a timestamp gets one of its own. Otherwise they all get the time of the request.
    pub(super) generates_times: bool,
    /// Whether a string is text whatever it says, so that it creates its column even if it spells a missing-value marker.
    pub(super) has_typed_strings: bool,
    /// Whether a tag's text may go to a number or BOOL tag. TDengine refuses that, and so do its routes here.
    pub(super) reads_number_tags: bool,
    /// When the current message was received, if that was before the request.
    pub(super) received_ns: Option<i64>,
    /// That time as a tick, by the number of each point without a timestamp.
    pub(super) received_ticks: BTreeMap<usize, i64>,
}

#[derive(Clone, Copy, Default)]
struct Lengths {
    series: usize,
    rows: usize,
    notes: usize,
}

/// The calls of a decoder.
impl Chunk {
    /// Reads strings and tags as InfluxDB's own routes do. Call it before the first point.
    pub const fn use_influxdb_types(&mut self) {
        (self.has_typed_strings, self.reads_number_tags) = (true, true);
    }

    /// Whether the decoder must stop before the next point.
    #[must_use]
    pub fn is_full(&self) -> bool {
        match &self.context.retry {
            Some(points) => points.last().is_none_or(|last| self.points > *last),
            None => {
                let (bytes, bytes_max) = (self.bytes + self.cells.bytes(), self.context.bytes_max);
                let wide_bytes_max = || bytes_max.saturating_mul(WIDE_FACTOR_MAX);
                bytes >= bytes_max
                    && bytes >= wide_bytes_max().min(self.cells.widest() * ROOM_PER_COLUMN_BYTES)
            }
        }
    }

    /// Adds one point: `add` finds or adds its series, then adds its row. Returns whether the row was taken.
    pub fn point(&mut self, add: impl FnOnce(&mut Self) -> PointResult<()>) -> bool {
        self.before = Lengths { series: self.series.len(), rows: self.rows.len(), notes: self.notes.len() };
        let result = add(self);
        let is_wanted =
            self.context.retry.as_ref().is_none_or(|points| points.binary_search(&self.points).is_ok());
        self.points += 1;
        self.bytes += POINT_BYTES;
        match result {
            Ok(()) if is_wanted => return self.accept(),
            Err(error) if is_wanted => self.reject(error),
            _ => {}
        }
        self.restart_point();
        false
    }

    #[inline]
    fn accept(&mut self) -> bool {
        self.bytes += self.notes[self.before.notes..].iter().map(PointError::bytes).sum::<usize>();
        if self.rows.len() == self.before.rows {
            // It has only missing-value markers without a column, so it creates neither a table nor a tag.
            (self.empty_points, self.before.notes) = (self.empty_points + 1, self.notes.len());
            self.restart_point();
            return false;
        }
        self.end_changes(NeededSchema::commit);
        true
    }

    #[cold]
    fn reject(&mut self, mut error: PointError) {
        let series = self.series.get(self.before.series).map(|series| series.measurement);
        if let Some(index) = self.touched.or(series) {
            error = error.in_table(self.measurements[index].needed.name());
        }
        self.bytes += error.bytes();
        self.rejections.push(error);
    }

    /// Reverts all that the current point has added.
    pub(super) fn restart_point(&mut self) {
        self.end_changes(NeededSchema::roll_back);
        self.rows.truncate(self.before.rows);
        self.notes.truncate(self.before.notes);
        for series in self.series.drain(self.before.series..) {
            if let SeriesTable::Uncached(series) = series.table {
                self.uncached_by_key.remove(&series.key);
            }
        }
    }

    #[inline]
    fn end_changes(&mut self, end: impl FnOnce(&mut NeededSchema)) {
        if let Some(index) = self.touched.take() {
            let measurement = &mut self.measurements[index];
            end(&mut measurement.needed);
            let growth = measurement.take_growth();
            self.grow_schema(growth);
        }
    }

    /// Finds a series by `text`, the undecoded bytes that determine its measurement and tags.
    pub fn find_series(&mut self, text: &[u8]) -> Option<SeriesId> {
        self.set_key(text);
        if let Some(&index) = self.uncached_by_key.get(&self.key) {
            return Some(SeriesId(index));
        }
        if self.context.retry.is_some() {
            self.context.cache.remove(&self.key);
            return None;
        }
        let target = self.context.cache.get(&self.key)?;
        if self.ignores_cache || target.vgroup_count != self.context.database.vgroups.len() {
            return None;
        }
        if self.repeats_searches && target.digest.is_some() {
            self.context.cache.remove(&self.key);
            return None;
        }
        let measurement = match self.measurement_by_uid.get(&target.stable) {
            Some(&index) if !target.is_folded => index,
            _ => self.measurement(&target.measurement).ok()?,
        };
        let stable = self.measurements[measurement].needed.stored()?;
        if stable.uid != target.stable || stable.schema.version != target.schema_version {
            return None;
        }
        if target.digest.is_some() && self.unconfirmed_addresses.insert(Arc::as_ptr(&target).addr()) {
            self.unconfirmed.push((Lookup(Arc::clone(&target)), stable.schema.tags.len()));
        }
        self.series.push(Series { measurement, table: SeriesTable::Cached(target) });
        Some(SeriesId(self.series.len() - 1))
    }

    /// Adds a series that [`Self::find_series`] did not find. Sorts `tags`.
    ///
    /// # Errors
    /// If a name is invalid or repeated, or a tag does not fit the super table.
    pub fn add_series(
        &mut self,
        text: &[u8],
        measurement: &str,
        tags: &mut [Field<'_>],
        offset: usize,
    ) -> PointResult<SeriesId> {
        let index = self.measurement(measurement).map_err(|error| PointError::new(error, offset))?;
        self.touched = Some(index);
        self.set_key(text);
        let (values, search) = self.admit_tags(index, tags, offset)?;
        let folded_from = (self.measurements[index].needed.name() != measurement).then(|| measurement.into());
        self.bytes += SERIES_BYTES + 4 * self.key.len() + TAG_BYTES * values.len();
        self.uncached_by_key.insert(self.key.clone(), self.series.len());
        let series =
            UncachedSeries { key: self.key.clone(), tags: values, folded_from, search, digest: None, offset };
        self.series.push(Series { measurement: index, table: SeriesTable::Uncached(Box::new(series)) });
        Ok(SeriesId(self.series.len() - 1))
    }

    fn admit_tags(
        &mut self,
        index: usize,
        tags: &mut [Field<'_>],
        offset: usize,
    ) -> PointResult<(Vec<(usize, Value)>, TableSearch)> {
        let measurement = &mut self.measurements[index];
        let (mut values, mut named) = (Vec::<(usize, Value)>::with_capacity(tags.len()), None);
        for at in 0..tags.len() {
            let tag = &tags[at];
            if self.context.table_name_key.as_deref() == Some(&*tag.name) {
                let search = TableSearch::named(&tag.value.text(), measurement.folds_names);
                named = Some(search.map_err(|error| tag.reject(error))?);
            } else {
                let guess = values.last().map_or(0, |(position, _)| position + 1);
                values.extend(measurement.admit_tag(tags, at, guess)?);
            }
        }
        tags.sort_by(|a, b| a.name.cmp(&b.name));
        if let Some([_, repeated]) = tags.array_windows().find(|[a, b]| a.name == b.name) {
            return Err(duplicate(repeated));
        }
        let policy = self.context.policy_in(measurement);
        let position = measurement.needed.admit_retention_policy(policy);
        let position = position.map_err(|error| PointError::new(error, offset))?;
        values.extend(position.map(|position| (position, Value::Text(policy.to_owned()))));
        let search = named.unwrap_or_else(|| {
            TableSearch::hashed(measurement.needed.name(), tags, position.map(|_| policy))
                .or_imported(measurement.needed.stored().map(Arc::as_ref), &values)
        });
        Ok((values, search))
    }

    /// Adds a row with at least one field, and converts the fields in place. `time_ns` is `None` for the server's time, and
    /// `offset` is its position.
    ///
    /// # Errors
    /// If a field is repeated or does not fit the super table, or the time is outside KEEP.
    pub fn add_row(
        &mut self,
        SeriesId(owner): SeriesId,
        fields: &mut [Field<'_>],
        time_ns: Option<i128>,
        offset: usize,
    ) -> PointResult<()> {
        let at_time = |error| PointError::new(error, offset);
        let index = self.series[owner].measurement;
        self.touched = Some(index);
        let layout =
            self.measurements[index].admit_fields(index, fields, self.has_typed_strings, &mut self.cells)?;
        let tick =
            self.accepted_tick(time_ns.or(self.received_ns.map(i128::from)), index).map_err(at_time)?;
        self.check_table_keep(owner, tick).map_err(at_time)?;
        let measurement = &self.measurements[index];
        measurement.note_missing_markers(fields, &mut self.notes);
        if let Some(values) = measurement.push_row(layout, fields, &mut self.cells).map_err(at_time)? {
            self.is_server_timed |= time_ns.is_none();
            if let Some(time_ns) = time_ns {
                self.remainders.note(self.points, time_ns, tick, self.context.database.options.precision);
            } else if self.received_ns.is_some() {
                self.received_ticks.insert(self.points, tick);
            }
            let tick = if time_ns.is_none() && self.generates_times { GENERATED_TICK } else { tick };
            self.rows.push(Row { tick, owner, values, point: self.points, offset });
        }
        Ok(())
    }

    /// Makes a text field a number, if it spells one and its column is no text column. For a format that quotes numbers.
    pub(super) fn read_quoted(
        &mut self,
        SeriesId(owner): SeriesId,
        field: &mut Field<'_>,
    ) -> PointResult<()> {
        let index = self.series[owner].measurement;
        self.touched = Some(index);
        let precision = self.context.database.options.precision;
        self.notes.extend(self.measurements[index].read_quoted(field, precision)?);
        Ok(())
    }

    /// The time of the request.
    pub(super) const fn now_ns(&self) -> i64 {
        self.context.now_ns
    }

    /// Whether a time is within KEEP.
    #[must_use]
    pub fn accepts_time(&self, time_ns: i128) -> bool {
        self.tick(time_ns).is_some_and(|tick| self.accepted_ticks.contains(&tick))
    }

    fn tick(&self, time_ns: i128) -> Option<i64> {
        let precision = self.context.database.options.precision;
        match i64::try_from(time_ns) {
            Ok(time_ns) => Some(precision.ticks_from_ns(time_ns)),
            Err(_) => time_ns.div_euclid(precision.ns_per_tick().into()).try_into().ok(),
        }
    }

    fn accepted_tick(&self, time_ns: Option<i128>, measurement: usize) -> Result<i64> {
        let tick = self.tick(time_ns.unwrap_or(self.context.now_ns.into())).ok_or_else(|| {
            Error::with(Code::TimestampOutOfRange, "the time overflows the database's precision")
                .hint("check the unit of the timestamp; a database with nanosecond precision ends in 2262")
        })?;
        self.context.database.options.check_tick(
            &self.accepted_ticks,
            tick,
            self.measurements[measurement].needed.name(),
        )?;
        Ok(tick)
    }

    /// Checks a time against the KEEP of the series' table, super table or policy. While the table is not looked up, any of its
    /// names may accept the time, and the plan checks it again.
    fn check_table_keep(&self, series: usize, tick: i64) -> Result<()> {
        let options = &self.context.database.options;
        if !options.may_be_past_table_keep(tick, self.context.now_ns) {
            return Ok(());
        }
        let Series { measurement, table } = &self.series[series];
        let measurement = &self.measurements[*measurement];
        let (stable, policy) =
            (measurement.needed.stored().map(|stable| stable.uid), self.context.policy_in(measurement));
        let check =
            |name: &str| options.check_table_tick(stable, name, Some(policy), tick, self.context.now_ns);
        match table {
            SeriesTable::Cached(target) => check(&target.table.name),
            SeriesTable::Uncached(uncached) => match check(uncached.search.first_name()) {
                Err(_) if uncached.search.other_names().any(|name| check(name).is_ok()) => Ok(()),
                checked => checked,
            },
        }
    }

    fn measurement(&mut self, name: &str) -> Result<usize> {
        if let Some(&index) = self.measurement_by_name.get(name) {
            return Ok(index);
        }
        check_table_name(name)?;
        let found = (self.context.stable)(name);
        let index = match found.as_ref().and_then(|found| self.measurement_by_uid.get(&found.info.uid)) {
            Some(&index) => index,
            None => self.add_measurement(name, found)?,
        };
        self.measurement_by_name.insert(name.to_owned(), index);
        self.grow_schema(MEASUREMENT_BYTES + name.len());
        Ok(index)
    }

    fn add_measurement(&mut self, name: &str, found: Option<FoundStable>) -> Result<usize> {
        let ChunkContext { schemas, refused, now_ns, .. } = &self.context;
        let folds_names = found.as_ref().is_some_and(|found| found.folds_names);
        let rules = SchemaRules { style: Style::Points, auto_columns: true, now_ns: *now_ns };
        let mut needed = NeededSchema::new(name, found.map(|found| found.info), rules, Arc::clone(schemas));
        needed.reads_number_tags = self.reads_number_tags;
        let (uid, refusal) = (needed.stored().map(|stable| stable.uid), refused.get(needed.name()).cloned());
        let index = self.measurements.len();
        self.measurements.push(Measurement::new(needed, folds_names, refusal)?);
        self.measurement_by_uid.extend(uid.map(|uid| (uid, index)));
        Ok(index)
    }

    fn set_key(&mut self, text: &[u8]) {
        self.key.truncate(self.scope_bytes);
        self.key.extend_from_slice(text);
    }

    const fn grow_schema(&mut self, bytes: usize) {
        self.bytes += bytes;
        self.schema_bytes += bytes;
    }
}

/// The calls of the writer.
impl Chunk {
    /// An empty chunk.
    #[must_use]
    pub fn new(context: ChunkContext) -> Self {
        let name_key = context.table_name_key.as_deref().unwrap_or_default();
        // The table of a series can depend on whether its policy is stored.
        let policy = (context.policy(), context.database.options.policies.get(context.policy()).is_some());
        let key = format!("{} {} {name_key:?}{policy:?}", context.database.id, context.protocol).into_bytes();
        Self {
            accepted_ticks: context.database.options.accepted_ticks(context.now_ns),
            context,
            measurements: Vec::new(),
            series: Vec::new(),
            rows: Vec::new(),
            cells: Cells::default(),
            remainders: Remainders::default(),
            rejections: Rejections::default(),
            notes: Vec::new(),
            missing_tags: BTreeMap::new(),
            measurement_by_name: HashMap::new(),
            measurement_by_uid: HashMap::new(),
            uncached_by_key: HashMap::new(),
            unconfirmed: Vec::new(),
            unconfirmed_addresses: HashSet::new(),
            repeats_searches: false,
            ignores_cache: false,
            scope_bytes: key.len(),
            key,
            before: Lengths::default(),
            touched: None,
            points: 0,
            empty_points: 0,
            bytes: 0,
            schema_bytes: 0,
            is_server_timed: false,
            generates_times: false,
            has_typed_strings: false,
            reads_number_tags: false,
            received_ns: None,
            received_ticks: BTreeMap::new(),
        }
    }

    /// The database.
    #[must_use]
    pub const fn database(&self) -> &Arc<DatabaseInfo> {
        &self.context.database
    }

    /// An estimate of the memory that the chunk and its blocks take.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes + self.cells.bytes() + self.cells.divided_bytes(self.context.database.vgroups.len())
    }

    /// Whether a row has the server's time.
    #[must_use]
    pub const fn is_server_timed(&self) -> bool {
        self.is_server_timed
    }

    /// The number of accepted points that have a value to store.
    #[must_use]
    pub const fn row_count(&self) -> usize {
        self.rows.len()
    }

    /// The number of accepted points that have only missing-value markers without a column.
    #[must_use]
    pub const fn empty_points(&self) -> u64 {
        self.empty_points
    }

    /// Drops the points, so that further ones can be validated against the same schemas. Returns the bytes kept.
    pub fn discard_points(&mut self) -> usize {
        self.before = Lengths::default();
        self.restart_point();
        (self.cells, self.rejections, self.bytes) = (Cells::default(), Rejections::default(), 0);
        self.remainders = Remainders::default();
        self.unconfirmed.clear();
        self.unconfirmed_addresses.clear();
        self.measurements.iter_mut().for_each(Measurement::forget_layout);
        self.schema_bytes
    }

    /// Removes the rejections so far.
    pub fn take_rejections(&mut self) -> Rejections {
        std::mem::take(&mut self.rejections)
    }

    /// Removes the values of accepted points that are not stored as they were sent.
    pub fn take_notes(&mut self) -> Vec<PointError> {
        std::mem::take(&mut self.notes)
    }

    /// Whether a super table must be created or changed. The points must then be decoded again.
    #[must_use]
    pub fn is_changed(&self) -> bool {
        self.measurements.iter().any(|measurement| measurement.needed.is_changed())
    }

    /// The super tables that must be created or changed.
    #[must_use]
    pub fn changes(&self) -> Vec<&NeededSchema> {
        self.measurements
            .iter()
            .map(|measurement| &measurement.needed)
            .filter(|needed| needed.is_changed())
            .collect()
    }

    /// The lookups on which cached series depend, in batches. If one has another answer now, decode the points again into
    /// a chunk that is prepared with [`Self::repeat_searches`].
    #[must_use]
    pub fn cached_lookups(&self) -> Vec<Vec<&Lookup>> {
        let (mut batches, mut batch, mut values) = (Vec::new(), Vec::new(), 0);
        for (lookup, tags) in &self.unconfirmed {
            batch.push(lookup);
            values += *tags;
            if values >= LOOKUP_VALUES_MAX {
                batches.push(std::mem::take(&mut batch));
                values = 0;
            }
        }
        if !batch.is_empty() {
            batches.push(batch);
        }
        batches
    }

    /// Before decoding: treats the series that would be in [`Self::cached_lookups`] as uncached.
    pub const fn repeat_searches(&mut self) {
        self.repeats_searches = true;
    }

    /// Before decoding: makes [`Self::uncached_series`] list every series.
    pub const fn ignore_cache(&mut self) {
        self.ignores_cache = true;
    }

    /// The tables to look up next. Pass each answer to [`Self::resolve`], and repeat until there are none.
    #[must_use]
    pub fn lookups(&self) -> Vec<(SeriesId, &str)> {
        let (mut lookups, mut values) = (Vec::new(), 0);
        for (index, Series { measurement, table }) in self.series.iter().enumerate() {
            if let SeriesTable::Uncached(series) = table
                && let Some(stable) = self.measurements[*measurement].needed.stored()
                && let Some(name) = series.search.lookup()
            {
                lookups.push((SeriesId(index), name));
                values += stable.schema.tags.len();
                if values >= LOOKUP_VALUES_MAX {
                    break;
                }
            }
        }
        lookups
    }

    /// Takes the answer to one lookup.
    pub fn resolve(&mut self, SeriesId(index): SeriesId, found: Option<&TableInfo>) {
        if let Some(Series { measurement, table: SeriesTable::Uncached(series) }) = self.series.get_mut(index)
            && let Some(stable) = self.measurements[*measurement].needed.stored()
        {
            series.search.advance(stable, found);
            let Some(table) = found.filter(|_| series.search.is_found()) else { return };
            series.digest = (!series.search.has_hashed_name()).then(|| digest(table));
            if let Some(missing) =
                MissingTags::of(stable, table, &series.tags, series.offset, &mut self.notes)
            {
                self.missing_tags
                    .entry(table.name.clone())
                    .or_insert_with(|| MissingTags::none(table))
                    .add(missing);
            }
        }
    }

    /// After the lookups: the series for which no name has found a table, by super table.
    #[must_use]
    pub fn new_series(&self) -> Vec<NewSeries<'_>> {
        self.series_with(TableSearch::is_new)
    }

    /// The series that were not found in the cache, by super table.
    #[must_use]
    pub fn uncached_series(&self) -> Vec<NewSeries<'_>> {
        self.series_with(|_| true)
    }

    fn series_with(&self, is_wanted: fn(&TableSearch) -> bool) -> Vec<NewSeries<'_>> {
        let mut all = BTreeMap::new();
        for (index, Series { measurement, table }) in self.series.iter().enumerate() {
            if let SeriesTable::Uncached(series) = table
                && is_wanted(&series.search)
                && let Some(stable) = self.measurements[*measurement].needed.stored()
            {
                let empty = || NewSeries { stable, series: Vec::new() };
                let named = NamedSeries { name: series.search.created_name(), tags: &series.tags };
                all.entry(*measurement).or_insert_with(empty).series.push((SeriesId(index), named));
            }
        }
        all.into_values().collect()
    }

    /// Takes the result of the search by tags for one of [`Self::new_series`]. It ignores one that has got a table since.
    pub fn resolve_by_tags(&mut self, SeriesId(index): SeriesId, choice: &Choice<Arc<TableInfo>>) {
        let Some(Series { measurement, table: SeriesTable::Uncached(series) }) = self.series.get_mut(index)
        else {
            return;
        };
        match choice {
            _ if !series.search.is_new() => {}
            Choice::New => {}
            Choice::Existing(table) => {
                series.search.end_by_tags(table.name.clone());
                series.digest = Some(digest(table));
            }
            Choice::Twin(other) => {
                let reason = twins(&self.context.database.name, series.search.created_name(), &other.name);
                let note = PointError::of_value(RejectedValue::new("", &[], reason), series.offset);
                self.notes.push(note.in_table(self.measurements[*measurement].needed.name()));
            }
        }
    }

    /// After the lookups: removes the tags that the writer must set.
    pub fn take_missing_tags(&mut self) -> Vec<MissingTags> {
        std::mem::take(&mut self.missing_tags).into_values().collect()
    }
}
