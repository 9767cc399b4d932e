//! SHOW MEASUREMENTS.

use std::collections::BTreeSet;
use std::sync::Arc;

use model::invariant::Invariant as _;
use model::{Code, Error, Result};

use super::{condition, has_rows, positions, searched_range, tables, text, unqualified, write};
use crate::context::Context;
use crate::output::Output;
use crate::plan::{Schema, TimeRange};
use crate::scalar::{Filter, Match, Test};
use crate::source::{self, Measurement, Purpose};
use crate::syntax::ast::Show;

pub(super) async fn run(cx: &Context, show: &Show, output: &mut Output) -> Result<()> {
    if condition::time_range(cx, show)?.is_some() {
        let message = "SHOW MEASUREMENTS doesn't support time in WHERE clause";
        return Err(Error::text(Code::InvalidOperation, message)
            .at(show.place.into())
            .hint("SHOW SERIES takes a time range"));
    }
    let filter = condition::filter(cx, show.condition.as_ref(), &Schema::default())?;
    let (database, from) = (cx.database_or(show.database.as_deref())?, unqualified(&show.from));
    let measurements = match source::measurements(cx, Some(database), &from, Purpose::Show).await {
        // Grafana's connection test passes before the first agent has created the database.
        Err(error) if error.code() == Code::DatabaseNotExist => {
            cx.warn(format!("database not found: {database}"));
            return Ok(());
        }
        measurements => measurements?,
    };
    let (searched, mut names) = (searched_range(&measurements), Vec::new());
    for measurement in &measurements {
        if names.len() >= positions(show.rows).end {
            break;
        }
        if passes(cx, measurement, &filter, searched).await? && has_rows(cx, measurement, searched).await? {
            names.push(text(&measurement.name));
        }
    }
    write(output, "measurements", &["name"], &names, show.rows).await
}

async fn passes(
    cx: &Context,
    measurement: &Measurement,
    filter: &Filter,
    searched: Option<TimeRange>,
) -> Result<bool> {
    if let Test::Constant(holds) = filter.test {
        return Ok(holds);
    }
    let schema = measurement.schema();
    let keys: Vec<String> =
        filter.keys.iter().filter_map(|key| schema.tags.get(&key.name)).cloned().collect();
    let everything = condition::filter(cx, None, &schema)?;
    let stored = match keys.is_empty() {
        true => None,
        false => Some(tables(cx, measurement, &everything, &keys, searched).await?),
    };
    tokio::task::coop::consume_budget().await;
    let mut values = Vec::new();
    for key in &filter.keys {
        let index = keys.iter().position(|name| *name == key.name);
        values.push(stored.as_ref().zip(index).map(|(of, index)| of.values(index)).unwrap_or_default());
    }
    holds(&filter.test, &measurement.name, &values)
}

/// Each test applies to the measurement as a whole, so different series may pass the operands of AND. A negated test holds
/// if the measurement has the tag, and none of its values is excluded.
fn holds(test: &Test, name: &str, values: &[BTreeSet<&Arc<str>>]) -> Result<bool> {
    match test {
        Test::Constant(holds) => Ok(*holds),
        Test::Measurement(test) => test.holds(name),
        Test::And(tests) | Test::Or(tests) => {
            let decisive = matches!(test, Test::Or(_));
            for test in tests {
                if holds(test, name, values)? == decisive {
                    return Ok(decisive);
                }
            }
            Ok(!decisive)
        }
        Test::Tag(index, test) => {
            let values = values.get(*index).invariant("each key has its values")?;
            let (Match::OneOf { negated, .. } | Match::Regex { negated, .. }) = test;
            for value in values {
                if test.holds(value)? != *negated {
                    return Ok(!*negated);
                }
            }
            Ok(*negated && !values.is_empty())
        }
        Test::Row(_) => {
            Err(Error::text(Code::InvalidOperation, "the left side of a comparison must be a tag key")
                .hint("compare a tag with a string or a regular expression, as in host = 'a'"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_test_applies_to_all_values_of_a_tag() {
        let test = |index, value: &str, negated| {
            Test::Tag(index, Match::OneOf { values: [value.to_owned()].into(), negated })
        };
        let (x, y): (Arc<str>, Arc<str>) = ("x".into(), "y".into());
        let values = [BTreeSet::from([&x, &y]), BTreeSet::new()];
        let passes = |test: Test| holds(&test, "m", &values).unwrap();
        assert!(passes(Test::And(vec![test(0, "x", false), test(0, "y", false)])));
        assert!(passes(test(0, "z", true)));
        assert!(!passes(test(0, "x", true)));
        assert!(!passes(test(1, "x", true)));
        assert!(!passes(test(1, "", false)));
    }
}
