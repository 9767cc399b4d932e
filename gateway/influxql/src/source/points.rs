//! Reads points.

use futures::future::BoxFuture;
use model::Result;
use query::ast::{BinaryOp, Expr};

use super::condition::Condition;
use super::measurement::Measurement;
use super::request::{Batch, Points, Read};
use super::rows::{Entry, Input, Rows, Shape};
use super::scan::Scan;
use super::series::SeriesList;
use super::stream::{Prepared, Stream};
use super::tables::Table;
use super::tree;
use crate::context::Context;
use crate::scalar::{Filter, Key, Kind, filter_work};

/// With more required fields, the dialect drops the rows without any only if a limit depends on it. Few rows lack them all.
const TESTED_FIELDS_MAX: usize = 4;

pub(crate) fn points<'a>(
    cx: &'a Context,
    read: Read<'a>,
    points: Points<'a>,
) -> BoxFuture<'a, Result<Stream<'a>>> {
    Box::pin(async move {
        let measurement = read.measurement;
        let condition = Condition::of_read(read)?;
        let mut scan = Scan::new(read, &condition)?;
        // All tags are listed, because they order the points of one time.
        let tags = Vec::from_iter(measurement.schema().tags);
        let mut inputs =
            Inputs { measurement, tags: &tags, first_tag: read.dimensions.len(), fields: Vec::new() };
        let (required, others) = points.keys.split_at(points.required.min(points.keys.len()));
        let mut keys = inputs.of(required);
        let required = inputs.fields.clone();
        keys.extend(inputs.of(others));
        let filter = condition.points.clone().map(|filter| (inputs.of(&filter.keys), filter));
        scan.values = inputs.fields;
        scan.limit = points.limit.filter(|_| filter.is_none());
        let list = if required.is_empty() || read.time.is_empty() {
            SeriesList::default()
        } else {
            SeriesList::list(cx, read, &condition, &tags).await?
        };

        let tests = required.iter().map(|field| tree::is_null(field.clone(), true));
        let mut has_field = tree::join(BinaryOp::Or, tests.collect());
        if scan.limit == Some(1) && read.descending && list.bounds.len() > 1 {
            select_latest(&mut scan, &required, tree::time_column(measurement)?);
        } else if scan.limit.is_some() || required.len() <= TESTED_FIELDS_MAX {
            scan.conditions.extend(has_field.take());
        }
        let unchecked = has_field.filter(|_| scan.is_grouped && required.len() > 1);
        let row_work = keys.len() + condition.points.as_ref().map_or(0, filter_work);
        let shape = Box::new(PointRows {
            keys,
            required: required.len(),
            filter,
            measurement: measurement.name.clone(),
        });
        let prepared =
            Prepared { list, scan, shape, row_work, limit: points.limit, series_rows: None, parts: None };
        let mut stream = Stream::start(cx, read, prepared).await?;
        if let Some(has_field) = unchecked
            && !all_have_values(&stream, required.len())?
        {
            stream.restart_with(has_field).await?;
        }
        Ok(stream)
    })
}

/// Makes the scan read only the latest row of each table. Without a condition on fields, that needs no scan of the rows. With
/// several required fields, that row may lack them all.
fn select_latest(scan: &mut Scan, required: &[Expr], time: Expr) {
    let selector = match required {
        [field] => tree::call("last", vec![field.clone()]),
        _ => tree::call("last_row", vec![time.clone()]),
    };
    scan.time = Some(tree::of_selected(&selector, time));
    scan.values = scan.values.iter().map(|value| tree::of_selected(&selector, value.clone())).collect();
    (scan.is_grouped, scan.limit) = (true, None);
}

fn all_have_values(stream: &Stream<'_>, required: usize) -> Result<bool> {
    let Some(rows) = stream.all_rows() else { return Ok(false) };
    for entry in &rows.entries {
        if !has_value(rows, entry, required)? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Whether one of the first `required` values is not NULL.
fn has_value(rows: &Rows, entry: &Entry, required: usize) -> Result<bool> {
    for index in 0..required {
        if !rows.is_null(entry, index)? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Finds the tags and columns of keys.
pub(super) struct Inputs<'a> {
    pub measurement: &'a Measurement,
    /// Sorted. Each table is listed with them, from the index `first_tag` on.
    pub tags: &'a [String],
    pub first_tag: usize,
    /// The columns found so far.
    pub fields: Vec<Expr>,
}

impl Inputs<'_> {
    pub fn of(&mut self, keys: &[Key]) -> Vec<Input> {
        keys.iter().map(|key| self.input(key).unwrap_or(Input::Missing)).collect()
    }

    fn input(&mut self, key: &Key) -> Option<Input> {
        Some(match key.kind {
            Kind::Field(data_type) => {
                let column = tree::column(self.measurement.field(key)?);
                Input::Field(tree::index_in(&mut self.fields, column), data_type)
            }
            Kind::Tag | Kind::Unknown => {
                Input::Tag(self.first_tag + self.tags.binary_search(&key.name).ok()?)
            }
        })
    }
}

struct PointRows {
    keys: Vec<Input>,
    /// A point needs one of this many leading values of the scan.
    required: usize,
    /// What the dialect does not evaluate, after the inputs of its keys.
    filter: Option<(Vec<Input>, Filter)>,
    measurement: String,
}

impl Shape for PointRows {
    fn batch(&self, rows: &Rows, entries: &[Entry], tables: &[Table]) -> Result<Batch> {
        let mut batch = Batch::with_capacity(entries.len(), self.keys.len());
        let mut tested = Vec::new();
        for entry in entries {
            if !has_value(rows, entry, self.required)? {
                continue;
            }
            if let Some((inputs, filter)) = &self.filter {
                tested.clear();
                rows.read(entry, inputs, tables, &mut tested)?;
                if !filter.holds(&self.measurement, &tested)? {
                    continue;
                }
            }
            batch.times.push(entry.time);
            rows.read(entry, &self.keys, tables, &mut batch.values)?;
        }
        Ok(batch)
    }
}
