//! Gives the rows of a result their series in the target, and passes them on in portions.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future::BoxFuture;
use ingest::points::Decoder as _;
use model::invariant::Invariant as _;
use model::{Code, DatabaseInfo, Error, Result};
use tokio::sync::mpsc::Sender;

use super::points::{FieldColumns, Points, SeriesKey, written};
use crate::context::Context;
use crate::plan::Plan;
use crate::scalar::Value;
use crate::select::Consumer;
use crate::source::{Batch, Measurement};
use crate::syntax::ast::Target;

/// A portion is written once it has this size. The share of memory that writes cannot take holds it.
const PORTION_BYTES: usize = 1 << 20;

pub(super) struct Collector<'a> {
    cx: &'a Context,
    target: &'a Target,
    database: &'a DatabaseInfo,
    sender: &'a Sender<Points>,
    portion: Points,
    /// Whether all rows must be read before the first is written.
    holds_all: bool,
    dimensions: Vec<Arc<str>>,
    fields: FieldColumns,
    /// The tags of `top` or `bottom`, each with its column.
    tag_columns: BTreeMap<Arc<str>, usize>,
    series: Option<Arc<SeriesKey>>,
    losses: Losses,
}

/// What the target does not keep, although no point is rejected.
#[derive(Default)]
struct Losses {
    infinite: u64,
    rounded: u64,
    merged: u64,
    /// The series and tick of the latest point.
    latest: Option<(Arc<SeriesKey>, i64)>,
}

impl<'a> Collector<'a> {
    pub async fn new(
        cx: &'a Context,
        target: &'a Target,
        database: &'a DatabaseInfo,
        sender: &'a Sender<Points>,
    ) -> Result<Self> {
        Ok(Self {
            cx,
            target,
            database,
            sender,
            portion: Points::new(cx.memory().await?),
            holds_all: false,
            dimensions: Vec::new(),
            fields: Arc::default(),
            tag_columns: BTreeMap::new(),
            series: None,
            losses: Losses::default(),
        })
    }

    pub async fn finish(mut self) -> Result<()> {
        self.losses.warnings(self.database).for_each(|warning| self.cx.warn(warning));
        if self.portion.bytes() > 0 { self.send().await } else { Ok(()) }
    }

    async fn send(&mut self) -> Result<()> {
        let portion = std::mem::replace(&mut self.portion, Points::new(self.cx.memory().await?));
        // The writer has failed, and reports why.
        self.sender.send(portion).await.map_err(|_| Error::of(Code::Terminated))
    }

    fn add(&mut self, batch: Batch) -> Result<()> {
        let series = self.series.clone().invariant("rows belong to a series")?;
        if self.tag_columns.is_empty() {
            return self.add_run(series, batch);
        }
        for (time, values) in batch.rows() {
            let mut tags = series.tags.clone();
            tags.extend(self.tag_columns.iter().filter_map(|(key, &index)| match values.get(index)? {
                Value::String(value) if !value.is_empty() => Some((Arc::clone(key), Arc::clone(value))),
                _ => None,
            }));
            let own = SeriesKey { measurement: Arc::clone(&series.measurement), tags };
            self.add_run(
                Arc::new(own),
                Batch { times: vec![time], values: values.to_vec(), width: batch.width },
            )?;
        }
        Ok(())
    }

    fn add_run(&mut self, series: Arc<SeriesKey>, batch: Batch) -> Result<()> {
        self.losses.count(&series, &self.fields, &batch, self.database.options.precision.ns_per_tick());
        self.portion.push(series, Arc::clone(&self.fields), batch).map_err(|error| match self.holds_all {
            true => error.hint(
                "the target is one of several sources, so all rows are read before the first is written: \
                 leave it out of FROM",
            ),
            false => error,
        })
    }
}

impl Consumer for Collector<'_> {
    fn begin(&mut self, plan: &Plan, sources: &[Measurement]) -> Result<()> {
        // Measurements are read one after the other, so the target could have the rows of the others by its turn.
        let is_target = |source: &Measurement| {
            source.database.id == self.database.id && self.target.name.as_ref() == Some(&source.name)
        };
        self.holds_all = sources.iter().any(is_target) && !sources.iter().all(is_target);
        self.dimensions = plan.dimensions.iter().map(|key| key.as_str().into()).collect();
        self.tag_columns.clear();
        // Of the columns that share a name, the last is written.
        let mut fields = BTreeMap::new();
        for (index, column) in plan.columns.iter().enumerate() {
            if !column.is_written_as_tag {
                fields.insert(column.name.as_str(), index);
            } else if !plan.dimensions.contains(&column.name) {
                self.tag_columns.insert(column.name.as_str().into(), index);
            }
        }
        if fields.contains_key("time") {
            return Err(Error::text(Code::InvalidSelected, "a field cannot have the name time")
                .located(self.target.place.to_string())
                .hint("give the column another name with AS"));
        }
        self.fields = fields.into_iter().map(|(name, index)| (index, name.to_owned())).collect();
        Ok(())
    }

    fn series(&mut self, name: &Arc<str>, tags: &[Arc<str>]) {
        let measurement = self.target.name.as_deref().map_or_else(|| Arc::clone(name), Arc::from);
        let tags = self.dimensions.iter().cloned().zip(tags.iter().cloned());
        let tags = tags.filter(|(_, value)| !value.is_empty()).collect();
        self.series = Some(Arc::new(SeriesKey { measurement, tags }));
    }

    fn rows(&mut self, batch: Batch) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            self.add(batch)?;
            if self.portion.bytes() < PORTION_BYTES || self.holds_all { Ok(()) } else { self.send().await }
        })
    }
}

impl Losses {
    /// The rows of a series come in the order of time, so those that share a tick are neighbours.
    fn count(&mut self, series: &Arc<SeriesKey>, fields: &FieldColumns, batch: &Batch, ns_per_tick: i64) {
        let is_infinite = |value: &&Value| matches!(value, Value::Float(float) if float.is_infinite());
        self.infinite += batch.values.iter().filter(is_infinite).count() as u64;
        let mut latest = self.latest.take().filter(|(known, _)| known == series).map(|(_, tick)| tick);
        for (time_ns, _) in batch.rows().filter(|(_, values)| written(fields, values).next().is_some()) {
            let tick = time_ns.div_euclid(ns_per_tick);
            self.rounded += u64::from(time_ns % ns_per_tick != 0);
            self.merged += u64::from(latest.replace(tick) == Some(tick));
        }
        self.latest = latest.map(|tick| (Arc::clone(series), tick));
    }

    fn warnings(&self, database: &DatabaseInfo) -> impl Iterator<Item = String> {
        let (name, precision) = (&database.name, database.options.precision);
        let rounded = format!(
            "times were rounded down, because database {name} has the precision {precision}; write to a database \
             with PRECISION 'ns' to keep them"
        );
        let merged = "points overwrote the fields of another point with the same series and time; to keep series \
                      apart, add GROUP BY *";
        let infinite = "infinite values were not written";
        let all =
            [(self.rounded, rounded), (self.merged, merged.to_owned()), (self.infinite, infinite.to_owned())];
        all.into_iter().filter(|(count, _)| *count > 0).map(|(count, text)| format!("{text} (count={count})"))
    }
}
