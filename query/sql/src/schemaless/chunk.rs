//! Collects and validates a bounded number of points.

use std::ops::RangeInclusive;
use std::sync::Arc;

use hashbrown::HashMap;
use model::{Code, DatabaseInfo, Error, Result, StableInfo, TableInfo, TableUid, Value};

use super::cache::{SeriesCache, Target};
use super::point::{Field, PointError, PointResult};
use super::rejections::Rejections;
use super::rows::{Cells, Row};
use super::schema::{Measurement, Role};
use super::series::{TableSearch, table_name};

// Estimates of the memory that each item takes until the chunk is written.
const POINT_BYTES: usize = 144;
const SERIES_BYTES: usize = 768;
const TAG_BYTES: usize = 96;
const MEASUREMENT_BYTES: usize = 1_024;
const COLUMN_BYTES: usize = 256;

type FindStable = dyn Fn(&str) -> Option<Arc<StableInfo>> + Send + Sync;

/// What points are checked against.
pub struct ChunkContext {
    /// The database.
    pub database: Arc<DatabaseInfo>,
    /// Finds a super table of the database.
    pub stable: Box<FindStable>,
    /// Known series.
    pub cache: Arc<SeriesCache>,
    /// The name of the protocol. The same bytes can mean different series in different protocols.
    pub protocol: &'static str,
    /// The tag whose value names the child table. It is not stored.
    pub table_name_key: Option<String>,
    /// The time of points without a timestamp, and the reference for KEEP.
    pub now_ns: i64,
    /// The memory at which the chunk is full.
    pub bytes_max: usize,
    /// For a retry: the ascending numbers of the points to take. Their series bypass the cache.
    pub retry: Option<Vec<usize>>,
}

/// A series of a chunk. It is invalid after the point that added it has been rejected.
#[derive(Clone, Copy, Debug)]
pub struct SeriesId(usize);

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
    /// With indexes into the measurement's columns.
    pub tags: Vec<(usize, Value)>,
    pub search: TableSearch,
}

/// Consecutive points of a request. A rejected point leaves no row, table or column behind.
pub struct Chunk {
    pub(super) context: ChunkContext,
    pub(super) measurements: Vec<Measurement>,
    pub(super) series: Vec<Series>,
    pub(super) rows: Vec<Row>,
    pub(super) cells: Cells,
    pub(super) rejections: Rejections,
    accepted_ticks: RangeInclusive<i64>,
    measurement_by_name: HashMap<String, usize>,
    measurement_by_uid: HashMap<TableUid, usize>,
    uncached_by_key: HashMap<Vec<u8>, usize>,
    /// A cache key: `scope_bytes` that identify database, protocol and options, then the last series text.
    key: Vec<u8>,
    scope_bytes: usize,
    /// The columns of the last row, in the order of its fields.
    columns: Vec<usize>,
    /// Reused to sort fields: their columns, and their positions.
    sorted: (Vec<usize>, Vec<usize>),
    /// The measurement that the current point may have changed.
    touched: Option<usize>,
    points: usize,
    bytes: usize,
    schema_bytes: usize,
    is_server_timed: bool,
}

/// The calls of a decoder.
impl Chunk {
    /// Whether the decoder must stop before the next point.
    #[must_use]
    pub fn is_full(&self) -> bool {
        match &self.context.retry {
            Some(points) => points.last().is_none_or(|last| self.points > *last),
            None => self.bytes() >= self.context.bytes_max,
        }
    }

    /// Adds one point: `add` finds or adds its series, then adds its row. Returns whether the point was taken.
    pub fn point(&mut self, add: impl FnOnce(&mut Self) -> PointResult<()>) -> bool {
        let (series, rows) = (self.series.len(), self.rows.len());
        let result = add(self);
        let is_wanted =
            self.context.retry.as_ref().is_none_or(|points| points.binary_search(&self.points).is_ok());
        self.points += 1;
        self.bytes += POINT_BYTES;
        match result {
            Ok(()) if is_wanted => {
                let appended = self.touched.take().map_or(0, |index| self.measurements[index].commit());
                self.grow_schema(appended * COLUMN_BYTES);
                return true;
            }
            Err(error) if is_wanted => self.rejections.push(error),
            _ => {}
        }
        self.roll_back(series, rows);
        false
    }

    fn roll_back(&mut self, series: usize, rows: usize) {
        if let Some(index) = self.touched.take() {
            self.measurements[index].roll_back();
        }
        self.rows.truncate(rows);
        for series in self.series.drain(series..) {
            if let SeriesTable::Uncached(series) = series.table {
                self.uncached_by_key.remove(&series.key);
            }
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
        if target.vgroup_count != self.context.database.vgroups.len() {
            return None;
        }
        let measurement = match self.measurement_by_uid.get(&target.stable) {
            Some(&index) => index,
            None => self.measurement(&target.measurement).ok()?,
        };
        let stable = self.measurements[measurement].stable()?;
        (stable.uid == target.stable && stable.schema.version == target.schema_version).then(|| {
            self.series.push(Series { measurement, table: SeriesTable::Cached(target) });
            SeriesId(self.series.len() - 1)
        })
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
        let measurement = &mut self.measurements[index];
        let (mut values, mut named) = (Vec::with_capacity(tags.len()), None);
        for tag in &*tags {
            if self.context.table_name_key.as_deref() == Some(&*tag.name) {
                named = Some(
                    TableSearch::named(&tag.value.text())
                        .map_err(|error| PointError::new(error, tag.offset))?,
                );
            } else {
                values.push((admit(measurement, Role::Tag, tag, values.len())?, tag.value.to_value()));
            }
        }
        tags.sort_by(|a, b| a.name.cmp(&b.name));
        if let Some([_, repeated]) = tags.array_windows().find(|[a, b]| a.name == b.name) {
            return Err(duplicate(repeated));
        }
        let search = named.unwrap_or_else(|| TableSearch::hashed(measurement.name(), tags));
        self.bytes += SERIES_BYTES + 4 * self.key.len() + TAG_BYTES * measurement.tag_count();
        self.uncached_by_key.insert(self.key.clone(), self.series.len());
        let series = UncachedSeries { key: self.key.clone(), tags: values, search };
        self.series.push(Series { measurement: index, table: SeriesTable::Uncached(Box::new(series)) });
        Ok(SeriesId(self.series.len() - 1))
    }

    /// Adds a row with at least one field. `time_ns` is `None` for the server's time, and `offset` is its position.
    ///
    /// # Errors
    /// If a field is repeated or does not fit the super table, or the time is outside KEEP.
    pub fn add_row(
        &mut self,
        SeriesId(owner): SeriesId,
        fields: &[Field<'_>],
        time_ns: Option<i128>,
        offset: usize,
    ) -> PointResult<()> {
        let index = self.series[owner].measurement;
        self.touched = Some(index);
        let measurement = &mut self.measurements[index];
        self.columns.resize(fields.len(), 0);
        for (column, field) in self.columns.iter_mut().zip(fields) {
            *column = admit(measurement, Role::Field, field, *column)?;
        }
        let is_sorted = self.columns.is_sorted_by(|a, b| a < b);
        if !is_sorted {
            self.sort_fields(fields)?;
        }
        let tick = self.accepted_tick(time_ns, index).map_err(|error| PointError::new(error, offset))?;
        let (columns, positions) = &self.sorted;
        let values = self.cells.begin_row(if is_sorted { &self.columns } else { columns });
        if is_sorted {
            fields.iter().for_each(|field| self.cells.push(&field.value));
        } else {
            positions.iter().for_each(|&position| self.cells.push(&fields[position].value));
        }
        self.is_server_timed |= time_ns.is_none();
        self.rows.push(Row { tick, owner, values, point: self.points, offset });
        Ok(())
    }

    /// Agents may send the same fields in any order. Sorted by column, they share a layout and so a block.
    fn sort_fields(&mut self, fields: &[Field<'_>]) -> PointResult<()> {
        let (columns, positions) = &mut self.sorted;
        positions.clear();
        positions.extend(0..fields.len());
        positions.sort_unstable_by_key(|&position| (self.columns[position], position));
        columns.clear();
        columns.extend(positions.iter().map(|&position| self.columns[position]));
        match columns.array_windows().position(|[a, b]| a == b) {
            Some(first) => Err(duplicate(&fields[positions[first + 1]])),
            None => Ok(()),
        }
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
            self.measurements[measurement].name(),
        )?;
        Ok(tick)
    }

    fn measurement(&mut self, name: &str) -> Result<usize> {
        let name = table_name(name)?;
        if let Some(&index) = self.measurement_by_name.get(&name) {
            return Ok(index);
        }
        let measurement = Measurement::new(name.clone(), (self.context.stable)(&name))?;
        let index = self.measurements.len();
        self.measurement_by_uid.extend(measurement.stable().map(|stable| (stable.uid, index)));
        self.measurement_by_name.insert(name, index);
        self.measurements.push(measurement);
        self.grow_schema(MEASUREMENT_BYTES);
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
        let key = format!("{} {} {name_key:?}", context.database.id, context.protocol).into_bytes();
        Self {
            accepted_ticks: context.database.options.accepted_ticks(context.now_ns),
            context,
            measurements: Vec::new(),
            series: Vec::new(),
            rows: Vec::new(),
            cells: Cells::default(),
            rejections: Rejections::default(),
            measurement_by_name: HashMap::new(),
            measurement_by_uid: HashMap::new(),
            uncached_by_key: HashMap::new(),
            scope_bytes: key.len(),
            key,
            columns: Vec::new(),
            sorted: Default::default(),
            touched: None,
            points: 0,
            bytes: 0,
            schema_bytes: 0,
            is_server_timed: false,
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
        self.bytes + self.cells.bytes()
    }

    /// Whether a row has the server's time.
    #[must_use]
    pub const fn is_server_timed(&self) -> bool {
        self.is_server_timed
    }

    /// Drops the rows, so that further points can be validated against the same measurements. Returns the bytes kept.
    pub fn discard_rows(&mut self) -> usize {
        self.roll_back(0, 0);
        (self.cells, self.bytes) = (Cells::default(), 0);
        self.schema_bytes
    }

    /// Removes the rejections so far.
    pub fn take_rejections(&mut self) -> Rejections {
        std::mem::take(&mut self.rejections)
    }

    /// The numbers of the accepted points, for [`ChunkContext::retry`].
    #[must_use]
    pub fn accepted_points(&self) -> Vec<usize> {
        self.rows.iter().map(|row| row.point).collect()
    }

    /// The measurements with accepted points. Each must be bound before tables are looked up.
    pub fn measurements(&mut self) -> Vec<&mut Measurement> {
        self.measurements.iter_mut().filter(|measurement| !measurement.columns.is_empty()).collect()
    }

    /// The tables to look up next. Pass each answer to [`Self::resolve`], and repeat until there are none.
    #[must_use]
    pub fn lookups(&self) -> Vec<(SeriesId, &str)> {
        let series = self.series.iter().enumerate();
        let lookups = series.filter_map(|(index, Series { measurement, table })| {
            let SeriesTable::Uncached(series) = table else { return None };
            self.measurements[*measurement].stable()?;
            Some((SeriesId(index), series.search.lookup()?))
        });
        lookups.collect()
    }

    /// Takes the answer to one lookup.
    pub fn resolve(&mut self, SeriesId(index): SeriesId, found: Option<&TableInfo>) {
        if let Some(Series { measurement, table: SeriesTable::Uncached(series) }) = self.series.get_mut(index)
            && let Some(stable) = self.measurements[*measurement].stable()
        {
            series.search.advance(stable, found);
        }
    }
}

#[inline]
fn admit(measurement: &mut Measurement, role: Role, field: &Field<'_>, guess: usize) -> PointResult<usize> {
    measurement.admit(role, &field.name, field.value.data_type, guess).map_err(|error| {
        PointError::new(error.about(format_args!("measurement={}", measurement.name())), field.offset)
    })
}

fn duplicate(field: &Field<'_>) -> PointError {
    let error = Error::with(Code::DuplicateColumn, &field.name).hint("use each name once in a point");
    PointError::new(error, field.offset)
}
