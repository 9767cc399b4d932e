//! SHOW SERIES.

use std::sync::Arc;

use model::Result;

use super::{condition, has_rows, in_one_policy, positions, searched_range, tables, write};
use crate::context::Context;
use crate::output::Output;
use crate::scalar::Value;
use crate::source::{self, Purpose};
use crate::syntax::ast::{self, Show};

/// What a key takes beside its text.
const KEY_BYTES: usize = 64;

/// Without a time range, InfluxDB lists the series of all policies, ordered by measurement and tags. With one, it lists those
/// of one policy, ordered by the text of their keys.
pub(super) async fn run(cx: &Context, show: &Show, output: &mut Output) -> Result<()> {
    let time = condition::time_range(cx, show)?;
    let from: Vec<ast::Measurement> = match time {
        Some(_) => in_one_policy(cx, show),
        None => in_all_policies(cx, show).await?,
    };
    if from.is_empty() && !show.from.is_empty() {
        return Ok(());
    }
    let measurements = source::measurements(cx, show.database.as_deref(), &from, Purpose::Show).await?;
    let (mut all, mut memory) = (Vec::<Arc<str>>::new(), cx.memory().await?);
    let searched = time.or(searched_range(&measurements));
    for measurement in &measurements {
        if time.is_none() && all.len() >= positions(show.rows).end {
            break;
        }
        let schema = measurement.schema();
        let filter = condition::filter(cx, show.condition.as_ref(), &schema)?;
        let keys = Vec::from_iter(schema.tags);
        let stored = tables(cx, measurement, &filter, &keys, searched).await?;
        for values in in_order(stored.list.iter().map(|table| table.tags.as_slice()).collect()) {
            let key = series_key(&measurement.name, &keys, values);
            memory.grow(key.len() + KEY_BYTES)?;
            all.push(key.into());
        }
    }
    if time.is_some() {
        all.sort_unstable();
        all.dedup();
    }
    let rows = Vec::from_iter(all.into_iter().map(Value::String));
    write(output, "", &["key"], &rows, show.rows).await
}

/// The sources without their policies. As in InfluxDB, one that names a policy without points is left out.
async fn in_all_policies(cx: &Context, show: &Show) -> Result<Vec<ast::Measurement>> {
    let mut from = Vec::new();
    for source in &show.from {
        if source.policy.is_none() || policy_has_rows(cx, show, source).await? {
            from.push(ast::Measurement { policy: None, ..source.clone() });
        }
    }
    Ok(from)
}

async fn policy_has_rows(cx: &Context, show: &Show, source: &ast::Measurement) -> Result<bool> {
    let name = ast::MeasurementName::Regex(ast::Regex { text: ".".to_owned(), place: source.place });
    let all = [ast::Measurement { name, ..source.clone() }];
    let measurements = source::measurements(cx, show.database.as_deref(), &all, Purpose::Show).await?;
    for measurement in &measurements {
        if has_rows(cx, measurement, searched_range(&measurements)).await? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The distinct series, ordered by the tags that they have: by the first one's key, then by its value, and so on.
fn in_order(mut series: Vec<&[Arc<str>]>) -> Vec<&[Arc<str>]> {
    series.sort_unstable_by(|left, right| present(left).cmp(present(right)));
    series.dedup();
    series
}

fn present(values: &[Arc<str>]) -> impl Iterator<Item = (usize, &Arc<str>)> {
    values.iter().enumerate().filter(|(_, value)| !value.is_empty())
}

/// The series as line protocol writes it.
fn series_key(measurement: &str, keys: &[String], values: &[Arc<str>]) -> String {
    let mut text = String::new();
    push_escaped(&mut text, measurement, ", ");
    for (key, value) in keys.iter().zip(values).filter(|(_, value)| !value.is_empty()) {
        text.push(',');
        push_escaped(&mut text, key, ", =");
        text.push('=');
        push_escaped(&mut text, value, ", =");
    }
    text
}

fn push_escaped(text: &mut String, name: &str, special: &str) {
    for character in name.chars() {
        if special.contains(character) {
            text.push('\\');
        }
        text.push(character);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_ordered_by_tags_and_escaped() {
        let keys = ["g", "h", "r"].map(str::to_owned);
        let series = [["", "x!", "2"], ["", "x", "1"], ["a b,c=d", "", "2"], ["", "", ""], ["", "x", "1"]];
        let series = series.map(|values| Vec::from(values.map(Arc::<str>::from)));
        let ordered = in_order(series.iter().map(Vec::as_slice).collect());
        let listed = Vec::from_iter(ordered.into_iter().map(|tags| series_key("a", &keys, tags)));
        assert_eq!(listed, ["a", r"a,g=a\ b\,c\=d,r=2", "a,h=x,r=1", "a,h=x!,r=2"]);
        assert_eq!(series_key("a b=", &[], &[]), r"a\ b=");
    }
}
