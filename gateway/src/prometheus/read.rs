//! Answers a remote read: for each metric, one query finds the matching child tables and another reads their samples.

use std::collections::{BTreeMap, HashMap};

use arrow::array::{Array as _, ArrayRef, AsArray as _};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Float64Type, Int64Type};
use arrow::record_batch::RecordBatch;
use bytes::Bytes;
use engine::{Engine, Outcome, RequestMemory, ResultStream, Session};
use model::{Code, Error, Result, Zone};
use prost::Message as _;
use query::ast::Statement;

use super::matcher::selectors;
use super::select::MetricScan;
use super::snappy;
use super::wire::{Label, NAME_LABEL, QueryResult, ReadResponse, STALE_NAN, Sample, TimeSeries};

const REQUEST_BYTES_MAX: usize = 256 << 10;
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
    let database =
        engine.readable_database(session, database).map_err(|error| engine.retry_if_stale(error))?;
    let body = snappy::decompress(engine, body, REQUEST_BYTES_MAX).await?;
    let selectors =
        tokio::task::spawn_blocking(move || selectors(&body)).await.map_err(Error::internal)??;
    let mut reader =
        Reader { engine, session, memory: engine.reserve_request(0).await?, samples: 0, label_bytes: 0 };
    let mut results = Vec::new();
    for selector in &selectors {
        let mut series = Vec::new();
        for stable in database.stables.values() {
            let scan = MetricScan { database: &database.info, stable, selector };
            if scan.may_match() {
                series.extend(reader.metric(&scan).await?.into_values());
            }
        }
        results.push(series);
    }
    let encode = move || ReadResponse { results: results.into_iter().map(sorted).collect() }.encode_to_vec();
    snappy::compress(reader.memory, encode).await
}

struct Reader<'a> {
    engine: &'a Engine,
    session: &'a Session,
    memory: RequestMemory,
    samples: usize,
    label_bytes: usize,
}

impl Reader<'_> {
    async fn metric(&mut self, scan: &MetricScan<'_>) -> Result<SeriesByTable> {
        let (mut series, mut candidates) = (SeriesByTable::new(), 0);
        let mut tables = self.start(scan, scan.tables()).await?;
        while let Some(batch) = tables.query.next().await.transpose()? {
            candidates += batch.num_rows();
            self.add_matching_tables(scan, &batch, &mut series)?;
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

    fn add_matching_tables(
        &mut self,
        scan: &MetricScan<'_>,
        batch: &RecordBatch,
        series: &mut SeriesByTable,
    ) -> Result<()> {
        let columns = (0..batch.num_columns()).map(|index| column(batch, index, &DataType::Utf8));
        let columns = columns.collect::<Result<Vec<_>>>()?;
        let [names, tags @ ..] = &columns[..] else { return Ok(()) };
        for row in 0..batch.num_rows() {
            let tags =
                scan.stable.schema.tags.iter().zip(tags).map(|(tag, values)| (&*tag.name, text(values, row)));
            let tags = tags.filter(|(name, value)| !value.is_empty() && *name != NAME_LABEL);
            let labels = tags.chain([(NAME_LABEL, &*scan.stable.name)]);
            let value_of =
                |label: &str| labels.clone().find(|(name, _)| *name == label).unwrap_or_default().1;
            if scan.selector.matchers.iter().all(|matcher| matcher.matches(value_of(&matcher.label))) {
                let labels: Vec<_> =
                    labels.map(|(name, value)| Label { name: name.into(), value: value.into() }).collect();
                self.label_bytes +=
                    labels.iter().map(|label| LABEL_BYTES + 2 * label.encoded_len()).sum::<usize>();
                series.insert(text(names, row).to_owned(), TimeSeries { labels, samples: Vec::new() });
            }
        }
        self.check_size()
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
        let text = format!("/* Prometheus remote read of {}.{} */", scan.database.name, scan.stable.name);
        let cx = self.engine.context(None, Zone::UTC);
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
            let value = value.unwrap_or(f64::from_bits(STALE_NAN));
            series.samples.push(Sample { value, timestamp_ms: tick.div_euclid(ticks_per_ms) });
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
