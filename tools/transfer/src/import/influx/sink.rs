//! Checks the points of one part, and writes them in batches.

use std::collections::{BTreeMap, BTreeSet};

use import::{Child, excerpt};
use ingest::points::series_table_name;
use model::limits::{check_row_bytes, check_table_name, check_tag_bytes, value_bytes};
use model::{
    Code, ColumnDef, DataType, Error, ErrorKind, Precision, Result, Value, Zone, format_timestamp, quote_name,
};
use tool_common::unix_time_ns;

use super::catalog::Part;
use super::field::{Field, Numbers, convert, convert_field, spelling};
use super::job::Job;
use super::select::Point;
use super::table::{Key, Need, Table, qualified, statements};

const PENDING_BYTES_MAX: usize = 16 << 20;
/// The server refuses a whole batch if one of its rows leaves KEEP on the way.
const KEEP_MARGIN_NS: i64 = 600_000_000_000;
/// No number or boolean has a longer text.
const NUMBER_BYTES_MAX: usize = 24;
/// Live writers may change the table at the same time.
const CHANGE_ATTEMPTS: usize = 3;

/// The values of a row, and the position of its table among the pending ones.
type Row = (usize, Vec<Value>);

pub(super) struct Sink<'a> {
    job: &'a Job<'a>,
    part: &'a Part,
    table: Option<Table>,
    /// The statements to widen a column that have been tried.
    widenings: BTreeSet<String>,
    /// The current series is the last one.
    children: Vec<Child>,
    /// The first tick that the current series accepts.
    first_tick: i64,
    /// By the positions of their columns. A NULL for a missing field would overwrite a stored value.
    rows: BTreeMap<Vec<usize>, Vec<Row>>,
    pending_bytes: usize,
}

impl<'a> Sink<'a> {
    pub fn new(job: &'a Job<'a>, part: &'a Part) -> Self {
        let (widenings, children, rows) = (BTreeSet::new(), Vec::new(), BTreeMap::new());
        Self { job, part, table: None, widenings, children, first_tick: 0, rows, pending_bytes: 0 }
    }

    /// Prepares for `points` of the series with `tags`. The inner error is why none of them can be stored.
    pub async fn start_series(
        &mut self,
        tags: &BTreeMap<String, String>,
        points: &[Point],
    ) -> Result<Result<()>> {
        if self.pending_bytes >= PENDING_BYTES_MAX {
            self.send().await?;
        }
        let part = self.part;
        let given = tags.iter().filter(|(_, value)| !value.is_empty());
        let mut tags = Vec::from_iter(given.map(|(name, value)| (Key::Tag(name), value.as_str())));
        tags.extend(self.job.tag_of(&part.policy).map(|policy| (Key::Policy, policy)));
        let needs = needs(&part.fields, &tags, points);
        if !self.meets(&needs) {
            self.flush().await?;
            match self.make_room(&needs).await {
                Err(error) if is_about_data(&error) => return Ok(Err(error)),
                made => made?,
            }
        }
        self.widen_numbers(&needs).await?;
        let table = self.table()?;
        let child = match child(table, &part.measurement, &tags) {
            Ok(child) => child,
            Err(error) => return Ok(Err(error)),
        };
        let of_policy = self.job.first_tick(&part.policy, unix_time_ns() + KEEP_MARGIN_NS);
        self.first_tick = table.first_tick(&child.name, KEEP_MARGIN_NS).max(of_policy);
        self.pending_bytes += child.name.len() + size_of_val(child.tags.as_slice());
        self.pending_bytes += tags.iter().map(|(_, value)| value.len()).sum::<usize>();
        self.children.push(child);
        Ok(Ok(()))
    }

    /// Queues a point of the current series, and returns the positions of its fields that are stored as NULL. An error is
    /// about that point.
    pub fn push(&mut self, point: &Point) -> Result<Vec<usize>> {
        let table = self.table()?;
        let target = table.writer.target();
        let tick = target.precision().ticks_from_ns(point.time_ns);
        if tick < self.first_tick || tick > *target.times_by_table().common.end() {
            return Err(outside_keep(self.first_tick, target.precision()));
        }
        let (mut layout, mut row, mut bytes) = (vec![0], vec![Value::Timestamp(tick)], size_of::<i64>());
        let mut nulls = Vec::new();
        for (at, value) in &point.values {
            let field =
                self.part.fields.get(*at).ok_or_else(|| Error::internal("a value without a field"))?;
            let (position, column) = found(table, Key::Field(&field.name))?;
            let value =
                convert_field(value, column.data_type).ok_or_else(|| self.field_misfit(column, value))?;
            nulls.extend(value.is_null().then_some(*at));
            bytes += value_bytes(column.data_type, &value);
            layout.push(position);
            row.push(value);
        }
        check_row_bytes(bytes)?;
        let child =
            self.children.len().checked_sub(1).ok_or_else(|| Error::internal("a point without a series"))?;
        self.pending_bytes += bytes + size_of_val(row.as_slice()) + size_of::<Row>();
        self.rows.entry(layout).or_default().push((child, row));
        Ok(nulls)
    }

    fn field_misfit(&self, column: &ColumnDef, value: &Value) -> Error {
        let error = misfit("field", column, value);
        let is_float = column.data_type == DataType::Float && convert(value, DataType::Double).is_some();
        let to = if is_float { DataType::Double } else { DataType::Varchar(32) };
        if column.data_type.always_converts_to(to) && column.modified(to).is_ok() {
            return error.hint(format!("run {}, or pass --on-error skip", self.modification(column, to)));
        }
        error
    }

    fn modification(&self, column: &ColumnDef, to: DataType) -> String {
        let table = qualified(self.job.database, &self.part.measurement);
        format!("ALTER STABLE {table} MODIFY COLUMN {} {to}", quote_name(&column.name))
    }

    /// If the server refuses, only the points that need the wider type are invalid.
    async fn widen_numbers(&mut self, needs: &[Need<'_>]) -> Result<()> {
        for need in needs {
            let (_, column) = found(self.table()?, need.key)?;
            let Some(wider) = need.numbers.widened(column.data_type) else { continue };
            let sql = self.modification(column, wider);
            if !self.widenings.insert(sql.clone()) {
                continue;
            }
            self.flush().await?;
            self.job.progress.line(&match self.job.connection.sql(&sql).await {
                Ok(_) => format!("widened a column: {sql}"),
                Err(error) if error.may_retry() => return Err(error),
                Err(error) => format!("cannot widen a column with {sql}: {}", error.message()),
            });
            self.table = Table::open(self.job.connection, self.job.database, &self.part.measurement).await?;
        }
        Ok(())
    }

    /// Waits until all points are acknowledged. It ends the current series.
    pub async fn flush(&mut self) -> Result<()> {
        self.send().await?;
        match &self.table {
            Some(table) => table.writer.flush().await.map(drop),
            None => Ok(()),
        }
    }

    async fn send(&mut self) -> Result<()> {
        let (children, layouts) = (std::mem::take(&mut self.children), std::mem::take(&mut self.rows));
        self.pending_bytes = 0;
        for (layout, rows) in layouts {
            let table = self.table()?;
            let batch = batch(table, &layout, &rows, &children)?;
            if let Err(error) = table.writer.write(batch).await {
                // If an earlier write has failed, only the flush tells why.
                return table.writer.flush().await.and(Err(error));
            }
        }
        Ok(())
    }

    fn table(&self) -> Result<&Table> {
        self.table.as_ref().ok_or_else(|| Error::internal("points without a table"))
    }

    fn meets(&self, needs: &[Need<'_>]) -> bool {
        self.table.as_ref().is_some_and(|table| needs.iter().all(|need| table.columns.meets(need)))
    }

    /// Does nothing if the table exists. Adding the fields one by one takes quadratic time.
    async fn create_with_all_fields(&self, needs: &[Need<'_>]) -> Result<()> {
        let tags = needs.iter().filter(|need| !matches!(need.key, Key::Field(_))).copied();
        let fields = self.part.fields.iter().map(|field| Need {
            key: Key::Field(&field.name),
            data_type: field.data_type,
            bytes: NUMBER_BYTES_MAX,
            numbers: Numbers::default(),
        });
        let all = Vec::from_iter(tags.chain(fields));
        for sql in statements(self.job.database, &self.part.measurement, None, &all)? {
            self.job.connection.sql(&sql).await?;
        }
        Ok(())
    }

    async fn make_room(&mut self, needs: &[Need<'_>]) -> Result<()> {
        let (part, mut attempts, mut failure) = (self.part, 0, None);
        check_table_name(&part.measurement)?;
        if self.table.is_none() {
            // If a field cannot be a column, the loop reports it for the series that have it.
            let _ = self.create_with_all_fields(needs).await;
        }
        loop {
            self.table = Table::open(self.job.connection, self.job.database, &part.measurement).await?;
            if self.meets(needs) {
                return Ok(());
            }
            if attempts == CHANGE_ATTEMPTS {
                return Err(
                    failure.unwrap_or_else(|| Error::internal("a table lacks the columns that were added"))
                );
            }
            attempts += 1;
            let stored = self.table.as_ref().map(|table| &table.columns);
            for sql in statements(self.job.database, &part.measurement, stored, needs)? {
                if let Err(error) = self.job.connection.sql(&sql).await {
                    failure = Some(error);
                    break;
                }
            }
        }
    }
}

/// Whether other points could still be stored.
pub(super) fn is_about_data(error: &Error) -> bool {
    matches!(error.code().kind(), ErrorKind::Invalid | ErrorKind::Limit) && !error.may_retry()
}

/// Tags come first, so that they keep a name which a field has too, as in live writes.
fn needs<'a>(fields: &'a [Field], tags: &[(Key<'a>, &str)], points: &[Point]) -> Vec<Need<'a>> {
    let need = |key, data_type, bytes| Need { key, data_type, bytes, numbers: Numbers::default() };
    let mut of_fields: Vec<Option<Need<'a>>> = vec![None; fields.len()];
    for (at, value) in points.iter().flat_map(|point| &point.values) {
        if let Some((known, field)) = of_fields.get_mut(*at).zip(fields.get(*at)) {
            let known = known.get_or_insert_with(|| need(Key::Field(&field.name), field.data_type, 0));
            known.bytes =
                known.bytes.max(if let Value::Text(text) = value { text.len() } else { NUMBER_BYTES_MAX });
            known.numbers.add(value);
        }
    }
    let tags = tags.iter().map(|(key, value)| need(*key, DataType::NChar(1), value.len()));
    tags.chain(of_fields.into_iter().flatten()).collect()
}

fn found<'a>(table: &'a Table, key: Key<'_>) -> Result<(usize, &'a ColumnDef)> {
    table.columns.find(key).ok_or_else(|| Error::internal("a value without a column"))
}

/// The table that live writes give the series.
fn child(table: &Table, measurement: &str, given: &[(Key<'_>, &str)]) -> Result<Child> {
    let all = &table.columns.schema.tags;
    let mut tags = vec![Value::Null; all.len()];
    for (key, text) in given {
        let ((position, column), value) = (found(table, *key)?, Value::Text((*text).to_owned()));
        let tag = tags.get_mut(position).ok_or_else(|| Error::internal("a tag without a position"))?;
        *tag = convert(&value, column.data_type).ok_or_else(|| misfit("tag", column, &value))?;
    }
    check_tag_bytes(given.iter().map(|(_, text)| text.len()).sum())?;
    let named = Vec::from_iter(all.iter().map(|tag| tag.name.as_str()).zip(&tags));
    let name = series_table_name(measurement, &named);
    Ok(Child { name, tags })
}

fn batch(table: &Table, layout: &[usize], rows: &[Row], children: &[Child]) -> Result<client::Batch> {
    let columns = &table.columns.schema.columns;
    let names: Option<Vec<&str>> =
        layout.iter().map(|at| columns.get(*at).map(|column| column.name.as_str())).collect();
    let mut batch =
        table.writer.batch_of(&names.ok_or_else(|| Error::internal("a value without a column"))?)?;
    for run in rows.chunk_by(|a, b| a.0 == b.0) {
        let child = run.first().and_then(|(at, _)| children.get(*at));
        let child = child.ok_or_else(|| Error::internal("a row without a table"))?;
        let handle = batch.child(&child.name, &child.tags)?;
        run.iter().try_for_each(|(_, row)| batch.push(handle, row))?;
    }
    Ok(batch)
}

fn misfit(noun: &str, column: &ColumnDef, value: &Value) -> Error {
    let (name, value) = (excerpt(&column.name), excerpt(&spelling(value)));
    let error = Error::with(Code::CsvCell, format!("{noun}={name} type={} value={value}", column.data_type));
    error.hint(if column.data_type.has_length() {
        "the text exceeds the maximum length; --on-error skip leaves such points out"
    } else {
        "choose another --into, or pass --on-error skip"
    })
}

fn outside_keep(first_tick: i64, precision: Precision) -> Error {
    let first = format_timestamp(first_tick, precision, Zone::UTC);
    Error::with(Code::TimestampOutOfRange, format!("the copy accepts times from {first}"))
        .hint("raise KEEP or the duration of the retention policy, or pass --on-error skip")
}
