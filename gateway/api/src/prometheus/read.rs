//! Answers a remote read: for each metric, one query finds the matching child tables and another reads their samples.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use arrow::array::{Array as _, ArrayRef, AsArray as _};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Float64Type, Int64Type};
use arrow::record_batch::RecordBatch;
use bytes::Bytes;
use engine::{Engine, Outcome, RequestMemory, ResultStream, Session};
use model::{Code, DatabaseInfo, Error, Result, StableInfo, Zone};
use prost::Message as _;
use query::ast::Statement;
use tokio::task::spawn_blocking;
use tokio::time::Instant;

use super::matcher::{Selector, selectors};
use super::metric::Metric;
use super::select::MetricScan;
use super::snappy;
use super::wire::{Label, QueryResult, ReadResponse, STALE_NAN, Sample, TimeSeries};

const REQUEST_BYTES_MAX: usize = 1 << 20;
/// The memory of all regular expressions of a request, and the time that matching them may take.
const PATTERN_BYTES_MAX: usize = 128 << 20;
const MATCH_TIME_MAX: Duration = Duration::from_secs(30);
/// The response is one compressed block, so it is built in memory.
const SAMPLES_MAX: usize = 5_000_000;
/// The memory of a sample in a growing vector and in the encoded response.
const SAMPLE_BYTES: usize = 48;
const LABEL_BYTES: usize = 128;
/// The most table names in one query.
const NAMES_MAX: usize = 1_000;

/// Series by the name of their child table.
type SeriesByTable = HashMap<String, TimeSeries>;

/// Takes a compressed `ReadRequest` and returns a compressed `ReadResponse`.
pub(super) async fn answer(engine: &Engine, session: &Session, database: &str, body: Bytes) -> Result<Bytes> {
    engine.await_metadata().await?;
    let scope = engine.read_scope(session, database).map_err(|error| engine.retry_if_stale(error))?;
    let database = scope.database();
    let body = snappy::decompress(engine, body, REQUEST_BYTES_MAX).await?;
    let (selectors, _pattern_memory) = compile(engine, body).await?;
    let memory = engine.reserve_request(0).await?;
    let mut reader = Reader {
        engine,
        session,
        database: &database.info,
        memory,
        samples: 0,
        label_bytes: 0,
        match_time_left: MATCH_TIME_MAX,
    };
    let mut results = Vec::new();
    for selector in selectors {
        let stables = match selector.required_name() {
            Some(name) => Vec::from_iter(engine::find_stable(database, name).map(|found| found.info)),
            None => database.stables.values().cloned().collect(),
        };
        let mut series = Vec::new();
        for metric in reader.matching(move |is_late| metrics(&stables, &selector, is_late)).await? {
            series.extend(reader.metric(Arc::new(metric)).await?.into_values());
        }
        results.push(series);
    }
    let encode = move || ReadResponse { results: results.into_iter().map(sorted).collect() }.encode_to_vec();
    snappy::compress(reader.memory, encode).await
}

/// Returns the selectors of a request, and the memory that their regular expressions take.
async fn compile(engine: &Engine, body: Bytes) -> Result<(Vec<Arc<Selector>>, RequestMemory)> {
    let mut memory = engine.reserve_request(0).await?;
    let task = spawn_blocking(move || {
        let mut total = 0_usize;
        let selectors = selectors(&body, &mut |bytes| {
            total = total.saturating_add(bytes);
            if total > PATTERN_BYTES_MAX {
                let detail = format!("the regular expressions need more than {PATTERN_BYTES_MAX} bytes");
                return Err(Error::with(Code::RequestTooLarge, detail).hint("simplify them"));
            }
            memory.grow_to(total)
        });
        selectors.map(|selectors| (selectors, memory))
    });
    task.await.map_err(Error::internal)?
}

/// The super tables that can have matching series.
fn metrics(
    stables: &[Arc<StableInfo>],
    selector: &Arc<Selector>,
    is_late: &dyn Fn() -> bool,
) -> Result<Vec<Metric>> {
    stables.iter().filter_map(|stable| Metric::select(stable, selector, is_late).transpose()).collect()
}

struct Reader<'a> {
    engine: &'a Engine,
    session: &'a Session,
    database: &'a DatabaseInfo,
    memory: RequestMemory,
    samples: usize,
    label_bytes: usize,
    match_time_left: Duration,
}

impl Reader<'_> {
    /// Runs matchers off the I/O threads, and tells them when the request's time for that is over.
    async fn matching<T: Send + 'static>(
        &mut self,
        work: impl FnOnce(&dyn Fn() -> bool) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let time_left = self.match_time_left;
        let task = spawn_blocking(move || {
            let deadline = Instant::now() + time_left;
            (work(&|| Instant::now() > deadline), deadline.saturating_duration_since(Instant::now()))
        });
        let result;
        (result, self.match_time_left) = task.await.map_err(Error::internal)?;
        result
    }

    async fn metric(&mut self, metric: Arc<Metric>) -> Result<SeriesByTable> {
        let scan = &MetricScan { database: self.database, metric: &metric };
        let (mut series, mut candidates) = (SeriesByTable::new(), 0);
        let mut tables = self.start(scan, scan.tables()).await?;
        while let Some(batch) = tables.query.next().await.transpose()? {
            candidates += batch.num_rows();
            let metric = Arc::clone(&metric);
            for (table, labels) in
                self.matching(move |is_late| matching_tables(&metric, &batch, is_late)).await?
            {
                self.label_bytes +=
                    labels.iter().map(|label| LABEL_BYTES + 2 * label.encoded_len()).sum::<usize>();
                series.insert(table, TimeSeries { labels, samples: Vec::new() });
            }
            self.check_size()?;
        }
        drop(tables);
        if series.len() == candidates && candidates > 0 {
            self.read_samples(scan, None, &mut series).await?;
        } else {
            let names: Vec<_> = series.keys().cloned().collect();
            for names in names.chunks(NAMES_MAX) {
                self.read_samples(scan, Some(names), &mut series).await?;
            }
        }
        Ok(series)
    }

    async fn read_samples(
        &mut self,
        scan: &MetricScan<'_>,
        names: Option<&[String]>,
        series: &mut SeriesByTable,
    ) -> Result<()> {
        let mut rows = self.start(scan, scan.samples(names)).await?;
        while let Some(batch) = rows.query.next().await.transpose()? {
            self.samples += batch.num_rows();
            self.check_size()?;
            add_samples(&batch, scan.ticks_per_ms(), series)?;
        }
        Ok(())
    }

    /// The query has no text, so SHOW QUERIES displays a description.
    async fn start(&self, scan: &MetricScan<'_>, query: Statement) -> Result<ResultStream> {
        let text =
            format!("/* Prometheus remote read of {}.{} */", scan.database.name, scan.metric.stable.name);
        let cx = self.engine.context(None, Zone::UTC).with_all_policies();
        match self.engine.execute_listed(self.session, &cx, &text, query).await? {
            Outcome::Rows(rows) => Ok(rows),
            _ => Err(Error::internal("a query returned no result set")),
        }
    }

    fn check_size(&mut self) -> Result<()> {
        let fits = if self.samples > SAMPLES_MAX {
            Err(Error::with(Code::RequestTooLarge, format!("the response exceeds {SAMPLES_MAX} samples")))
        } else {
            self.memory.grow_to(self.samples * SAMPLE_BYTES + self.label_bytes)
        };
        fits.map_err(|error| error.hint("select fewer series or a shorter time range"))
    }
}

/// The names and labels of the child tables in `batch` that satisfy the selector.
fn matching_tables(
    metric: &Metric,
    batch: &RecordBatch,
    is_late: &dyn Fn() -> bool,
) -> Result<Vec<(String, Vec<Label>)>> {
    let columns = (0..batch.num_columns()).map(|index| column(batch, index, &DataType::Utf8));
    let columns = columns.collect::<Result<Vec<_>>>()?;
    let [names, tags @ ..] = &columns[..] else { return Ok(Vec::new()) };
    let mut tables = Vec::new();
    for row in 0..batch.num_rows() {
        let labels = metric.series(|tag| tags.get(tag).map_or("", |values| text(values, row)), is_late)?;
        tables.extend(labels.map(|labels| (text(names, row).to_owned(), labels)));
    }
    Ok(tables)
}

fn add_samples(batch: &RecordBatch, ticks_per_ms: i64, series: &mut SeriesByTable) -> Result<()> {
    let names = column(batch, 0, &DataType::Utf8)?;
    let (ticks, values) = (column(batch, 1, &DataType::Int64)?, column(batch, 2, &DataType::Float64)?);
    let samples = ticks.as_primitive::<Int64Type>().values().iter().zip(values.as_primitive::<Float64Type>());
    let (mut current_name, mut current) = (None, None);
    for (name, (tick, value)) in names.as_string::<i32>().iter().zip(samples) {
        if name != current_name {
            (current_name, current) = (name, series.get_mut(name.unwrap_or_default()));
        }
        // A table that was created after the first query is unknown.
        if let Some(series) = &mut current {
            let bits = value.map_or(STALE_NAN, f64::to_bits);
            series.samples.push(Sample { bits, timestamp_ms: tick.div_euclid(ticks_per_ms) });
        }
    }
    Ok(())
}

fn column(batch: &RecordBatch, index: usize, data_type: &DataType) -> Result<ArrayRef> {
    cast(batch.column(index), data_type).map_err(Error::internal)
}

fn text(strings: &ArrayRef, row: usize) -> &str {
    if strings.is_null(row) { "" } else { strings.as_string::<i32>().value(row) }
}

/// Prometheus requires sorted labels, distinct series and ascending timestamps.
fn sorted(series: Vec<TimeSeries>) -> QueryResult {
    let mut merged = BTreeMap::<_, Vec<Sample>>::new();
    for TimeSeries { mut labels, samples } in series.into_iter().filter(|series| !series.samples.is_empty()) {
        labels.sort_unstable();
        merged.entry(labels).or_default().extend(samples);
    }
    let series = merged.into_iter().map(|(labels, mut samples)| {
        samples.sort_by_key(|sample| sample.timestamp_ms);
        samples.dedup_by_key(|sample| sample.timestamp_ms);
        TimeSeries { labels, samples }
    });
    QueryResult { series: series.collect() }
}
