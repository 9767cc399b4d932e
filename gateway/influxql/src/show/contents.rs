//! SHOW TAG KEYS, TAG VALUES and FIELD KEYS. Each gives a series for each measurement, to which LIMIT and OFFSET apply.

use std::collections::{BTreeMap, BTreeSet};

use model::Result;

use super::{condition, has_rows, in_one_policy, searched_range, tables, text, unqualified, write};
use crate::context::Context;
use crate::output::Output;
use crate::plan::{Schema, TimeRange};
use crate::scalar::{Match, Regexes as _, Test, Value};
use crate::source::{self, Purpose, Tables};
use crate::syntax::ast::{KeyFilter, Show};

/// Lists or counts the values of `keys`, or else all tag keys. InfluxDB ignores SLIMIT and SOFFSET here.
pub(super) async fn tags(
    cx: &Context,
    show: &Show,
    keys: Option<&KeyFilter>,
    output: &mut Output,
) -> Result<()> {
    let (database, from) = (show.database.as_deref(), unqualified(&show.from));
    let measurements = source::measurements(cx, database, &from, Purpose::Show).await?;
    if let Some(time) = condition::time_range(cx, show)?
        && !database_has_rows(cx, database, time).await?
    {
        return Ok(());
    }
    let wanted = keys.map(|keys| key_test(cx, keys)).transpose()?;
    let (lists_values, searched) = (wanted.is_some(), searched_range(&measurements));
    for measurement in &measurements {
        let schema = measurement.schema();
        let keys = wanted_keys(&schema, wanted.as_ref())?;
        tokio::task::coop::consume_budget().await;
        if keys.is_empty() {
            continue;
        }
        let filter = condition::filter(cx, show.condition.as_ref(), &schema)?;
        if !lists_values && searched.is_none() && matches!(filter.test, Test::Constant(true)) {
            let rows = Vec::from_iter(keys.iter().map(|key| text(key)));
            write(output, &measurement.name, &["tagKey"], &rows, show.rows).await?;
            continue;
        }
        let stored = tables(cx, measurement, &filter, &keys, searched).await?;
        // The rows count against the memory of `stored`.
        let (columns, rows): (&[&str], _) = match (show.counts, lists_values) {
            (true, _) => (&["count"], count_row(&keys, &stored)),
            (false, true) => (&["key", "value"], value_rows(&keys, &stored)),
            (false, false) => (&["tagKey"], key_rows(&keys, &stored)),
        };
        write(output, &measurement.name, columns, &rows, show.rows).await?;
    }
    Ok(())
}

/// InfluxDB's default index is one for all shards of a database. It lists every tag if any shard lies in the time range.
async fn database_has_rows(cx: &Context, database: Option<&str>, time: TimeRange) -> Result<bool> {
    let measurements = source::measurements(cx, database, &[], Purpose::Show).await?;
    let searched = searched_range(&measurements).map(|_| time);
    for measurement in &measurements {
        if has_rows(cx, measurement, searched).await? {
            return Ok(true);
        }
    }
    Ok(false)
}

fn key_test(cx: &Context, keys: &KeyFilter) -> Result<Match> {
    Ok(match keys {
        KeyFilter::In(keys) => Match::OneOf { values: keys.iter().cloned().collect(), negated: false },
        KeyFilter::NotEqual(key) => Match::OneOf { values: [key.clone()].into(), negated: true },
        KeyFilter::Matches { regex, negated } => {
            Match::Regex { regex: cx.compile(regex)?, negated: *negated }
        }
    })
}

fn wanted_keys(schema: &Schema, test: Option<&Match>) -> Result<Vec<String>> {
    let mut keys = Vec::new();
    for key in &schema.tags {
        if test.map_or(Ok(true), |test| test.holds(key))? {
            keys.push(key.clone());
        }
    }
    Ok(keys)
}

fn key_rows(keys: &[String], stored: &Tables) -> Vec<Value> {
    let is_used = |index: usize| {
        stored.list.iter().any(|table| table.tags.get(index).is_some_and(|value| !value.is_empty()))
    };
    let used = keys.iter().enumerate().filter(|(index, _)| is_used(*index));
    used.map(|(_, key)| text(key)).collect()
}

fn value_rows(keys: &[String], stored: &Tables) -> Vec<Value> {
    let mut rows = Vec::new();
    for (index, key) in keys.iter().enumerate() {
        let key = text(key);
        for value in stored.values(index) {
            rows.extend([key.clone(), Value::String(value.clone())]);
        }
    }
    rows
}

/// A value of several keys counts once. Without values there is no row.
fn count_row(keys: &[String], stored: &Tables) -> Vec<Value> {
    let values: BTreeSet<_> = (0..keys.len()).flat_map(|index| stored.values(index)).collect();
    Vec::from_iter(i64::try_from(values.len()).ok().filter(|count| *count > 0).map(Value::Integer))
}

/// A measurement that is named with several policies has the fields of all of them.
pub(super) async fn field_keys(cx: &Context, show: &Show, output: &mut Output) -> Result<()> {
    let from = in_one_policy(cx, show);
    let measurements = source::measurements(cx, show.database.as_deref(), &from, Purpose::Show).await?;
    let searched = searched_range(&measurements);
    for policies in measurements.chunk_by(|left, right| left.stable.uid == right.stable.uid) {
        let (mut name, mut fields) = ("", BTreeMap::new());
        for measurement in policies {
            tokio::task::coop::consume_budget().await;
            // The search for the fields of a policy also shows whether it has rows.
            if measurement.has_policies() || has_rows(cx, measurement, searched).await? {
                let mut schema = measurement.schema();
                source::keep_fields_of_policy(cx, measurement, &mut schema).await?;
                name = &measurement.name;
                fields.append(&mut schema.fields);
            }
        }
        if !fields.is_empty() {
            let rows = Vec::from_iter(fields.iter().flat_map(|(key, of)| [text(key), text(of.name())]));
            write(output, name, &["fieldKey", "fieldType"], &rows, show.rows).await?;
        }
    }
    Ok(())
}
