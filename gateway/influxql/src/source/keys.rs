//! Finds the fields that the queried points have.
//!
//! A super table has its columns for all times and policies. InfluxDB knows only the fields of the shards that a statement reads.
//! That matters for a field that has the name of a tag, and, if a measurement has several policies, for wildcards and for a field
//! with several types. Nothing is queried in any other case.

use std::collections::{BTreeMap, BTreeSet};

use arrow::array::Array as _;
use ingest::{Role, stored_column};
use model::Result;
use query::ast::{BinaryOp, Expr};

use super::batches::Batches;
use super::lookup::{has_table, warn_of_named_policies};
use super::measurement::Measurement;
use super::stored::{has_rows, remote_and_local};
use super::{condition, tree};
use crate::context::Context;
use crate::plan::{Checked, Schema, TimeRange};
use crate::syntax::ast::{self, Cast};

/// The time to plan a condition grows faster than its size.
const FIELDS_PER_QUERY: usize = 128;
const ROWS_PER_QUERY: u64 = 256;

/// The merged keys of a SELECT's measurements.
pub(crate) async fn schema(cx: &Context, measurements: &[Measurement], select: &Checked) -> Result<Schema> {
    let present = without_absent_types(cx, measurements).await?;
    let measurements = present.as_deref().unwrap_or(measurements);
    let mut merged = Schema::default();
    for (index, measurement) in measurements.iter().enumerate() {
        merged.merge(&measurement.schema());
        if index % 8 == 7 {
            tokio::task::yield_now().await;
        }
    }
    let mut shared = merged.shared_names();
    let has_policies = measurements.iter().any(Measurement::has_policies);
    if shared.is_empty() && !has_policies {
        return Ok(merged);
    }
    let (named, has_wildcard) = (select.plain_names(), select.has_wildcard());
    shared.retain(|name| has_wildcard || named.contains(name.as_str()));
    if shared.is_empty() && !has_wildcard {
        return Ok(merged);
    }

    merged = Schema::default();
    for measurement in measurements {
        let mut own = measurement.schema();
        if has_wildcard && measurement.has_policies() {
            // Within a shard, InfluxDB lists a field also where it has no values. That is not worth a download.
            let [_, local] = remote_and_local(cx, measurement, select.reach.whole_weeks());
            let [remote, _] = remote_and_local(cx, measurement, select.reach);
            remove_without_values(cx, measurement, &mut own, &[local, remote]).await?;
        }
        let hiding = own.fields.keys().filter(|name| shared.contains(*name)).cloned().collect();
        for name in without_values(cx, measurement, hiding, select.reach).await? {
            own.fields.remove(&name);
        }
        if own.fields.is_empty() {
            warn_of_named_policies(cx, measurement).await?;
        }
        merged.merge(&own);
        tokio::task::coop::consume_budget().await;
    }
    for name in merged.shared_names().iter().filter(|name| named.contains(name.as_str())) {
        warn_of_hidden_tag(cx, measurements, name, select.reach).await?;
    }
    Ok(merged)
}

/// If a field has several types, the measurements that have a series in their policy. The others must not decide its type.
async fn without_absent_types(
    cx: &Context,
    measurements: &[Measurement],
) -> Result<Option<Vec<Measurement>>> {
    if measurements.len() < 2 || !measurements.iter().any(Measurement::has_policies) {
        return Ok(None);
    }
    let mut types = BTreeMap::new();
    let has_conflict = measurements.iter().any(|measurement| {
        measurement.schema().fields.into_iter().any(|(name, own)| *types.entry(name).or_insert(own) != own)
    });
    if !has_conflict {
        return Ok(None);
    }
    let mut present = Vec::new();
    for measurement in measurements {
        if !measurement.has_policies()
            || has_table(cx, measurement, condition::in_policy(measurement)).await?
        {
            present.push(measurement.clone());
        }
    }
    Ok(Some(present))
}

/// Removes the fields that may be those of other policies, because they have no value in this one. A policy whose points may be
/// in the cold store keeps them all, because stubs do not tell which series has which field.
pub(crate) async fn keep_fields_of_policy(
    cx: &Context,
    measurement: &Measurement,
    schema: &mut Schema,
) -> Result<()> {
    let [remote, local] = remote_and_local(cx, measurement, TimeRange::ALL);
    if measurement.has_policies() && !has_rows(cx, measurement, remote).await? {
        remove_without_values(cx, measurement, schema, &[local]).await?;
    }
    Ok(())
}

/// Removes the fields that have no value in any of `times`.
async fn remove_without_values(
    cx: &Context,
    measurement: &Measurement,
    schema: &mut Schema,
    times: &[TimeRange],
) -> Result<()> {
    let mut missing: BTreeSet<String> = schema.fields.keys().cloned().collect();
    for time in times {
        if !time.is_empty() {
            missing = without_values(cx, measurement, missing, *time).await?;
        }
    }
    schema.fields.retain(|name, _| !missing.contains(name));
    Ok(())
}

/// Those of the measurement's `fields` that no point within `time` has.
///
/// Each query looks for rows with a field that has not been seen yet. So it ends early if there is one, and can skip pages by
/// their statistics if there is none.
pub(crate) async fn without_values(
    cx: &Context,
    measurement: &Measurement,
    fields: BTreeSet<String>,
    time: TimeRange,
) -> Result<BTreeSet<String>> {
    let stored = |name: &str| stored_column(&measurement.stable.schema, Role::Field, name).map(tree::column);
    let columns = Vec::from_iter(fields.iter().filter_map(|name| Some((name, stored(name)?))));
    let mut missing = BTreeSet::new();
    for chunk in columns.chunks(FIELDS_PER_QUERY) {
        let mut unseen = Vec::from_iter(chunk);
        while !unseen.is_empty() {
            let columns = unseen.iter().map(|(_, column)| column.clone()).collect();
            let Sample { has_values, is_complete } = sample(cx, measurement, columns, time).await?;
            let mut has_values = has_values.into_iter();
            unseen.retain(|_| has_values.next() == Some(false));
            if is_complete {
                break;
            }
        }
        missing.extend(unseen.into_iter().map(|(name, _)| (*name).clone()));
    }
    Ok(missing)
}

/// Some of the rows that have a value in any of a list of columns.
struct Sample {
    /// For each column.
    has_values: Vec<bool>,
    /// Whether there are no further such rows.
    is_complete: bool,
}

async fn sample(
    cx: &Context,
    measurement: &Measurement,
    columns: Vec<Expr>,
    time: TimeRange,
) -> Result<Sample> {
    let mut conditions = tree::given_time_bounds(measurement, time)?;
    conditions.extend(condition::in_policy(measurement));
    let tests = columns.iter().map(|column| tree::is_null(column.clone(), true));
    conditions.extend(tree::join(BinaryOp::Or, tests.collect()));
    let (mut has_values, mut rows) = (vec![false; columns.len()], 0);
    // With tags alone, a query could list tables instead of rows.
    let items = columns.into_iter().chain([tree::time_column(measurement)?]).collect();
    let query =
        tree::query(tree::select(measurement, items, conditions), Vec::new(), false, Some(ROWS_PER_QUERY));
    let mut batches = Batches::start(cx, measurement, query).await?;
    while let Some(batch) = batches.next_batch().await? {
        rows += batch.num_rows() as u64;
        for (has_value, column) in has_values.iter_mut().zip(batch.columns()) {
            *has_value |= column.logical_null_count() < column.len();
        }
    }
    Ok(Sample { has_values, is_complete: rows < ROWS_PER_QUERY })
}

/// Call it for a name that means a field. InfluxDB does not warn.
async fn warn_of_hidden_tag(
    cx: &Context,
    measurements: &[Measurement],
    name: &str,
    time: TimeRange,
) -> Result<()> {
    for measurement in measurements {
        let Some(tag) = measurement.tag(name) else { continue };
        if sample(cx, measurement, vec![tree::column(tag)], time).await?.has_values.contains(&true) {
            let [tag, field] = [Cast::Tag, Cast::Field].map(|cast| ast::Expr::name(name, cast));
            cx.warn(format!(
                "{name} is both a field and a tag in this time range, and the field is read: write {tag} or {field}"
            ));
            break;
        }
    }
    Ok(())
}
