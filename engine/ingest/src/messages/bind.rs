//! Gives each decoded value its column, and rejects those that can have none.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use model::limits::check_table_name;
use model::{Code, DataType, DatabaseOptions, Error, Result, TableUid, Value};
use serde_json::Value as Json;

use super::limits::{MESSAGE_BYTES_MAX, bad_payload, check_size};
use super::rejections::Rejections;
use super::series::{Field, Point, Series};
use crate::names::equals_in_any_case;
use crate::schema::Spelling;
use crate::{Admitted, Datum, MESSAGE_TIME, NeededSchema, RejectedValue, Role, ValueRules};

/// The rows of one table.
pub struct ChildRows {
    /// The table's name.
    pub name: String,
    /// Values by their tag's position in the schema, ascending. They apply if the table does not exist.
    pub tags: Vec<(usize, Value)>,
    /// In arrival order, except that the rows of a series are sorted if all have their own time.
    pub rows: Vec<Row>,
}

/// One row.
pub struct Row {
    /// `None` until the server assigns one.
    pub tick: Option<i64>,
    /// Whether the server has assigned `tick`. The vgroup's leader may still move it.
    pub is_generated: bool,
    /// Values by their column's position in the schema, ascending.
    pub cells: Vec<(usize, Value)>,
}

/// A value that has a tag.
pub struct BoundTag<'a> {
    /// As it was written.
    pub key: &'a str,
    /// Among the tags of the schema.
    pub position: usize,
    /// In the type of the tag.
    pub value: Value,
}

impl ChildRows {
    /// The approximate memory that it takes.
    pub fn bytes(&self) -> usize {
        let tags: usize = self.tags.iter().map(|(_, value)| bytes_of(value)).sum();
        self.name.len() + tags + self.rows.iter().map(Row::bytes).sum::<usize>()
    }
}

impl Row {
    /// The approximate memory that it takes.
    pub fn bytes(&self) -> usize {
        size_of::<Self>() + self.cells.iter().map(|(_, value)| bytes_of(value)).sum::<usize>()
    }
}

fn bytes_of(value: &Value) -> usize {
    size_of::<(usize, Value)>()
        + match value {
            Value::Text(text) => text.len(),
            Value::Bytes(bytes) => bytes.len(),
            _ => 0,
        }
}

/// Binds the series of one message, or of several in turn. Its results hold only if `needed` has not changed.
pub struct Binder<'a> {
    /// The schema that the values need.
    pub needed: NeededSchema,
    /// What it has left out.
    pub rejected: Rejections,
    rules: ValueRules<'a>,
    /// The receive time of the points that have no default time.
    received_ns: i64,
    /// Whether a row without a time proposes `received_ns`.
    is_backdated: bool,
    accepted: RangeInclusive<i64>,
    table_keeps: Option<KeptTables>,
    bytes: usize,
}

/// The tables of a database in which some have their own KEEP.
struct KeptTables {
    options: DatabaseOptions,
    stable: Option<TableUid>,
    now_ns: i64,
}

impl<'a> Binder<'a> {
    /// The database keeps the times in `accepted`.
    pub fn new(needed: NeededSchema, rules: ValueRules<'a>, accepted: RangeInclusive<i64>) -> Self {
        Self {
            needed,
            rejected: Rejections::default(),
            rules,
            received_ns: rules.received_ns,
            is_backdated: false,
            accepted,
            table_keeps: None,
            bytes: 0,
        }
    }

    /// Also rejects the rows that are past the KEEP of their table: a child of `stable`, or a normal table.
    pub fn apply_table_keeps(&mut self, options: &DatabaseOptions, stable: Option<TableUid>, now_ns: i64) {
        self.table_keeps =
            options.has_shorter_keeps().then(|| KeptTables { options: options.clone(), stable, now_ns });
    }

    /// Says that the next message was received earlier. Its rows without a time get that one, as a generated timestamp.
    pub const fn backdate(&mut self, received_ns: i64) {
        (self.received_ns, self.is_backdated) = (received_ns, true);
    }

    /// The rows that have a value. `None` if there is no such row.
    pub fn bind(&mut self, series: &Series<'_>) -> Option<ChildRows> {
        let table = &*series.table;
        if let Err(reason) = check_table_name(table).and_then(|()| self.check_bytes()) {
            series.points.iter().for_each(|point| self.reject_row(table, point, reason.clone()));
            return None;
        }
        // Tags come first, so that they keep their names if a key has the same.
        let tags = self.bind_series_tags(series);
        let mut rows = Vec::with_capacity(series.points.len());
        self.push_rows(series, &mut rows);
        (!rows.is_empty()).then(|| ChildRows { name: table.to_owned(), tags, rows })
    }

    /// Adds the rows that have a value to `child`, which this binder has returned for the same table. If the series has other
    /// tags, it returns its rows instead.
    pub fn bind_more(&mut self, series: &Series<'_>, child: &mut ChildRows) -> Option<ChildRows> {
        if !self.has_tags(child, &series.tags) && self.check_bytes().is_ok() {
            let other = self.bind(series)?;
            if other.tags != child.tags {
                return Some(other);
            }
            child.rows.extend(other.rows);
        } else {
            self.push_rows(series, &mut child.rows);
        }
        None
    }

    /// Whether `tags` are the text values that `child` has.
    fn has_tags(&self, child: &ChildRows, tags: &[Field<'_>]) -> bool {
        child.tags.len() == tags.len()
            && child.tags.iter().zip(tags).all(|((position, value), (key, datum))| {
                let tag = self.needed.guessed(Role::Tag, key, *position).map(|tag| tag.data_type);
                matches!(tag, Some(DataType::Varchar(_) | DataType::NChar(_)))
                    && matches!(value, Value::Text(text) if datum.text() == Some(text.as_str()))
            })
    }

    fn push_rows(&mut self, series: &Series<'_>, rows: &mut Vec<Row>) {
        let (table, first) = (&*series.table, rows.len());
        for point in &series.points {
            match self.row(table, point) {
                Ok(row) => {
                    self.needed.commit();
                    rows.extend((!row.cells.is_empty()).then_some(row));
                }
                Err(reason) => {
                    self.needed.roll_back();
                    self.reject_row(table, point, reason);
                }
            }
        }
        // Each step back in time begins a block of the write, and every reader of the WAL pays for each block. The sort is
        // stable, so the last value for a timestamp still wins.
        if let Some(added) = rows.get_mut(first..)
            && added.iter().all(|row| row.tick.is_some() && !row.is_generated)
        {
            added.sort_by_key(|row| row.tick);
        }
    }

    /// Returns what the current message has lost, and gives the next one its own size limit.
    pub fn end_message(&mut self) -> Rejections {
        self.bytes = 0;
        std::mem::take(&mut self.rejected)
    }

    /// The tags of a series that can be stored, with their positions.
    pub fn bind_series_tags(&mut self, series: &Series<'_>) -> Vec<(usize, Value)> {
        let tags = self.cells(&series.table, Role::Tag, &series.tags, false);
        self.needed.commit();
        tags
    }

    /// The attributes that can be stored as tags of `table`. Their case counts, because a device reads them back by name, and
    /// its prefix gives an attribute its scope.
    pub fn bind_tags<'f>(&mut self, table: &str, fields: &'f [Field<'_>]) -> Vec<BoundTag<'f>> {
        let mut tags: Vec<BoundTag<'f>> = Vec::with_capacity(fields.len());
        for field in fields {
            let guess = tags.last().map_or(0, |last| last.position + 1);
            let cell = self.cell(table, Role::Tag, field, guess, Spelling::Exact);
            tags.extend(cell.map(|(position, value)| BoundTag { key: &field.0, position, value }));
        }
        self.needed.commit();
        tags
    }

    /// Fails if the row cannot be stored at all.
    fn row(&mut self, table: &str, point: &Point<'_>) -> Result<Row> {
        self.check_bytes()?;
        // A rule chain may save a message long after it has arrived.
        self.rules.received_ns = point.default_ns.unwrap_or(self.received_ns);
        let (mut tick, stores_ts) = self.tick(table, point)?;
        let is_generated = self.is_backdated && tick.is_none();
        if is_generated {
            tick = Some(self.check_kept(self.rules.precision.ticks_from_ns(self.received_ns))?);
        }
        if let (Some(tick), Some(kept)) = (tick, &self.table_keeps) {
            // A message cannot name a retention policy.
            kept.options.check_table_tick(kept.stable, table, Some(""), tick, kept.now_ns)?;
        }
        let cells = self.cells(table, Role::Field, &point.fields, stores_ts);
        if let (Some(key), Some((2.., _))) = (self.needed.schema().key(), cells.first()) {
            return Err(Error::with(Code::KeyNull, &key.name));
        }
        self.check_bytes()?;
        Ok(Row { tick, is_generated, cells })
    }

    /// A time that cannot be read is rejected, and the row goes on without it. Also returns whether the field `ts` is a value.
    fn tick(&mut self, table: &str, point: &Point<'_>) -> Result<(Option<i64>, bool)> {
        let ValueRules { time: rules, precision, received_ns, .. } = self.rules;
        let mut time =
            point.time.as_ref().map(|time| (MESSAGE_TIME, time, rules.ticks(time, precision, received_ns)));
        let mut stores_ts = false;
        for (key, datum) in &point.fields {
            if !self.is_time(key) {
                continue;
            }
            let may_store = point.may_store_ts && key == MESSAGE_TIME;
            match &time {
                // ThingsBoard's SDK repeats the time among the values.
                Some((_, first, _)) if may_store => stores_ts = first.bytes() != datum.bytes(),
                Some(_) => self.rejected.push(table, RejectedValue::of_datum(key, datum, second_time())),
                None => {
                    let tick = rules.ticks(datum, precision, received_ns);
                    let is_kept = |tick: &Option<i64>| tick.is_none_or(|tick| self.accepted.contains(&tick));
                    if may_store && !tick.as_ref().is_ok_and(is_kept) {
                        stores_ts = true;
                    } else {
                        time = Some((&**key, datum, tick));
                    }
                }
            }
        }
        let given = time.and_then(|(key, datum, tick)| {
            let (tick, reason) = match tick {
                Ok(tick) => (tick, tick.and_then(|tick| rules.skipped(datum, tick, precision))),
                Err(reason) => (None, Some(reason)),
            };
            if let Some(reason) = reason {
                self.rejected.push(table, RejectedValue::of_datum(key, datum, reason));
            }
            tick
        });
        let tick = given.or_else(|| point.default_ns.map(|ns| precision.ticks_from_ns(ns)));
        Ok((tick.map(|tick| self.check_kept(tick)).transpose()?, stores_ts))
    }

    fn check_kept(&self, tick: i64) -> Result<i64> {
        if self.accepted.contains(&tick) {
            return Ok(tick);
        }
        Err(Error::with(Code::TimestampOutOfRange, "the time of the row is outside the database's KEEP")
            .hint("check the device's clock and the unit of its times, or raise KEEP"))
    }

    fn is_time(&mut self, key: &str) -> bool {
        self.needed.schema().columns.first().is_some_and(|first| first.name == key)
            || (key == MESSAGE_TIME && !self.has_ts_column())
    }

    /// Whether a column other than the first is called `ts`.
    fn has_ts_column(&mut self) -> bool {
        let position = self.needed.position(Role::Field, MESSAGE_TIME);
        let column = position.and_then(|position| self.needed.schema().columns.get(position));
        column.is_some_and(|column| column.name == MESSAGE_TIME)
    }

    /// In the order of their positions.
    fn cells(
        &mut self,
        table: &str,
        role: Role,
        fields: &[Field<'_>],
        stores_ts: bool,
    ) -> Vec<(usize, Value)> {
        let mut cells: Vec<(usize, Value)> = Vec::with_capacity(fields.len());
        for field in fields {
            if role == Role::Tag || !self.is_time(&field.0) || (stores_ts && field.0 == MESSAGE_TIME) {
                let guess = cells.last().map_or(usize::from(role == Role::Field), |(last, _)| last + 1);
                let has_namesake =
                    || fields.iter().filter(|(key, _)| equals_in_any_case(key, &field.0)).count() > 1;
                cells.extend(self.cell(table, role, field, guess, Spelling::AnyCase(&has_namesake)));
            }
        }
        if !cells.is_sorted_by(|(a, _), (b, _)| a < b) {
            let count = cells.len();
            cells.sort_by_key(|(position, _)| *position);
            cells.dedup_by_key(|(position, _)| *position);
            if cells.len() < count {
                self.reject_repeats(table, fields);
            }
        }
        cells
    }

    fn cell(
        &mut self,
        table: &str,
        role: Role,
        (key, datum): &Field<'_>,
        guess: usize,
        spelling: Spelling<'_>,
    ) -> Option<(usize, Value)> {
        let (cell, reason) = match self.needed.admit_as(role, key, datum, guess, &self.rules, spelling) {
            Ok(Admitted::Stored { position, value }) => (Some((position, value)), None),
            Ok(Admitted::Respelled { position, value, note }) => (Some((position, value)), Some(note)),
            Ok(Admitted::MissingMarker) => (None, None),
            Ok(Admitted::Dropped) => {
                self.rejected.dropped_keys += 1;
                (None, None)
            }
            Err(reason) => (None, Some(reason)),
        };
        if let Some(reason) = reason {
            self.rejected.push(table, RejectedValue::of_datum(key, datum, reason));
        }
        cell.inspect(|(_, value)| self.bytes += bytes_of(value))
    }

    fn check_bytes(&self) -> Result<()> {
        check_size("decoded_bytes", self.bytes, MESSAGE_BYTES_MAX)
    }

    #[cold]
    fn reject_repeats(&mut self, table: &str, fields: &[Field<'_>]) {
        let mut seen = BTreeSet::new();
        for (key, datum) in fields.iter().filter(|(key, _)| !seen.insert(key)) {
            let reason = Error::with(Code::DuplicateColumn, key).hint("give each value of a row its own key");
            self.rejected.push(table, RejectedValue::of_datum(key, datum, reason));
        }
    }

    /// The log gets the start of the row as a JSON object.
    #[cold]
    fn reject_row(&mut self, table: &str, point: &Point<'_>, reason: Error) {
        let fields = point.fields.iter().map(|(key, datum)| (&**key, datum));
        let mut text = String::from("{");
        for (key, datum) in point.time.iter().map(|time| (MESSAGE_TIME, time)).chain(fields) {
            if text.len() > RejectedValue::VALUE_BYTES_MAX {
                break;
            }
            let value = String::from_utf8_lossy(datum.bytes());
            let value = match datum {
                Datum::Bool(_) | Datum::Number(_) => value.into_owned(),
                _ => Json::from(value).to_string(),
            };
            text.extend([if text.len() > 1 { "," } else { "" }, &Json::from(key).to_string(), ":", &value]);
        }
        text.push('}');
        self.rejected.push(table, RejectedValue::new("", text.as_bytes(), reason));
    }
}

/// Why a row's second timestamp is rejected.
pub fn second_time() -> Error {
    bad_payload("the row already has a timestamp")
}
