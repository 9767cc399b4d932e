//! DELETE, DROP SERIES and DROP MEASUREMENT. They apply to all retention policies.

use std::collections::BTreeMap;

use model::{Code, Error, Result, Zone};
use query::ast::{DropTable, ObjectName, Statement};

use super::execute;
use crate::context::Context;
use crate::plan::{Schema, TimeRange, Where, is_time};
use crate::scalar::{Filter, Test};
use crate::source::{self, Measurement, Purpose};
use crate::syntax::ast::{self, Cast, Comparison, Deletion, Expr, ExprKind, Literal, MeasurementName, Place};

const TABLES_PER_STATEMENT: usize = 1_000;
const FIELD_REFUSED: &str = "fields not supported in WHERE clause during deletion";

/// Deletes rows, and leaves their tables: dropping one that seems empty could lose a concurrent write outside the time range.
pub(super) async fn delete(cx: &Context, deletion: &Deletion) -> Result<()> {
    let Prepared { measurements, filter, time } = prepare(cx, deletion).await?;
    for measurement in &measurements {
        for statement in source::deletions(cx, measurement, &filter, time).await? {
            execute(cx, statement).await?;
        }
        tokio::task::yield_now().await;
    }
    Ok(())
}

/// Drops child tables. Listing them needs READ, so without it only their rows are deleted.
pub(super) async fn drop_series(cx: &Context, deletion: &Deletion) -> Result<()> {
    let Prepared { measurements, filter, time } = prepare(cx, deletion).await?;
    if time != TimeRange::ALL {
        return Err(Error::text(Code::DeleteWhere, "DROP SERIES doesn't support time in WHERE clause")
            .or_at(deletion.condition.as_ref().map(|condition| condition.place.into()))
            .hint("use DELETE for a time range"));
    }
    if cx.engine.require_read(&cx.session, cx.database_or(None)?).is_err() {
        cx.warn("the points are deleted, but dropping their tables also needs READ".to_owned());
        return delete(cx, deletion).await;
    }
    for measurement in &measurements {
        drop_tables(cx, measurement, source::tables(cx, measurement, &filter, &[]).await?).await?;
    }
    Ok(())
}

/// Drops the child tables in the measurement's retention policy.
pub(super) async fn drop_all_series(cx: &Context, measurement: &Measurement) -> Result<()> {
    let filter = Where::split(None, cx.now_ns, Zone::UTC)?.resolve(&measurement.schema(), cx)?;
    drop_tables(cx, measurement, source::tables(cx, measurement, &filter, &[]).await?).await
}

async fn drop_tables(cx: &Context, measurement: &Measurement, tables: source::Tables) -> Result<()> {
    for chunk in tables.list.chunks(TABLES_PER_STATEMENT) {
        let mut drops = Vec::with_capacity(chunk.len());
        for table in chunk {
            let name = ObjectName::new(Some(&measurement.database.name), &table.name);
            drops.push(DropTable { if_exists: true, name, cascades: false });
        }
        execute(cx, Statement::DropTables(drops)).await?;
    }
    tokio::task::yield_now().await;
    Ok(())
}

/// Drops the super table.
pub(super) async fn drop_measurement(cx: &Context, name: &str) -> Result<()> {
    let name = MeasurementName::Exact(name.to_owned());
    let from = [ast::Measurement { database: None, policy: None, name, place: Place::default() }];
    for measurement in source::measurements(cx, None, &from, Purpose::Delete).await? {
        let name = ObjectName::new(Some(&measurement.database.name), &measurement.stable.name);
        execute(cx, Statement::DropStable { if_exists: true, name, cascades: false }).await?;
    }
    Ok(())
}

struct Prepared {
    measurements: Vec<Measurement>,
    /// It reads only tags.
    filter: Filter,
    time: TimeRange,
}

/// Checks the condition against every measurement, so that a refusal removes nothing.
async fn prepare(cx: &Context, deletion: &Deletion) -> Result<Prepared> {
    let measurements = source::measurements(cx, None, &deletion.from, Purpose::Delete).await?;
    let condition = Where::split(deletion.condition.as_ref(), cx.now_ns, Zone::UTC)?;
    let mut names = Names::new();
    if let Some(condition) = &deletion.condition
        && !measurements.is_empty()
    {
        collect_names(condition, &mut names)?;
    }
    let (filter, time) = (condition.resolve(&Schema::default(), cx)?, condition.time);
    for measurement in &measurements {
        let schema = measurement.schema();
        for (name, place) in schema.fields.keys().filter_map(|field| names.get_key_value(field.as_str())) {
            if !schema.tags.contains(*name) {
                return Err(not_a_tag_test(*place));
            }
            check_shared_name(cx, measurement, name, &filter, time)
                .await
                .map_err(|error| error.or_at(Some((*place).into())))?;
        }
        tokio::task::coop::consume_budget().await;
    }
    Ok(Prepared { measurements, filter, time })
}

/// A name of both a field and a tag means the tag. Points that have only the field are not to be deleted for lacking the tag.
async fn check_shared_name(
    cx: &Context,
    measurement: &Measurement,
    name: &str,
    filter: &Filter,
    time: TimeRange,
) -> Result<()> {
    // Without READ, the field may have values.
    if cx.engine.require_read(&cx.session, &measurement.database.name).is_ok()
        && !source::without_values(cx, measurement, [name.to_owned()].into(), time).await?.is_empty()
    {
        return Ok(());
    }
    let (both, tag) =
        (format!("{name} is both a field and a tag of {}", measurement.name), Expr::name(name, Cast::Tag));
    if passes_without(&filter.test, filter, name)? {
        return Err(Error::text(Code::DeleteWhere, FIELD_REFUSED).hint(format!(
            "{both}; to test the tag, which is '' in points that have only the field, write {tag}"
        )));
    }
    cx.warn(format!("{both}, and only the tag was tested: to say so, write {tag}"));
    Ok(())
}

/// Whether a test of the tag `name` holds for series that lack it.
fn passes_without(test: &Test, filter: &Filter, name: &str) -> Result<bool> {
    match test {
        Test::And(tests) | Test::Or(tests) => {
            tests.iter().try_fold(false, |passes, test| Ok(passes || passes_without(test, filter, name)?))
        }
        Test::Tag(index, test) if filter.keys.get(*index).is_some_and(|key| key.name == name) => {
            test.holds("")
        }
        _ => Ok(false),
    }
}

/// The names in a condition that have no `::tag`, and so may be fields.
type Names<'a> = BTreeMap<&'a str, Place>;

/// Refuses all but conditions on time, on constants, and tests of a name against a string or a regular expression.
fn collect_names<'a>(condition: &'a Expr, names: &mut Names<'a>) -> Result<()> {
    let key = match &condition.kind {
        // InfluxDB reads this OR as AND, and so deletes other points than the statement says.
        ExprKind::Or(_) if tests_time(condition) => {
            return Err(Error::text(Code::DeleteWhere, "a condition on time cannot be combined with OR")
                .at(condition.place.into())
                .hint("send one DELETE for each time range"));
        }
        ExprKind::And(operands) | ExprKind::Or(operands) => {
            return operands.iter().try_for_each(|operand| collect_names(operand, names));
        }
        ExprKind::Literal(_) => return Ok(()),
        ExprKind::Comparison { .. } if tests_time(condition) => return Ok(()),
        ExprKind::Comparison { operator, left, right } => match (operator, &left.kind, &right.kind) {
            (_, ExprKind::Literal(_), ExprKind::Literal(_)) => return Ok(()),
            (Comparison::Equal | Comparison::NotEqual, key, ExprKind::Literal(Literal::String(_)))
            | (Comparison::Equal | Comparison::NotEqual, ExprKind::Literal(Literal::String(_)), key) => key,
            _ => return Err(not_a_tag_test(condition.place)),
        },
        ExprKind::Matches { operand, .. } => &operand.kind,
        _ => return Err(not_a_tag_test(condition.place)),
    };
    match key {
        ExprKind::Name { name, cast: None } => {
            names.entry(name.as_str()).or_insert(condition.place);
            Ok(())
        }
        ExprKind::Name { cast: Some(Cast::Tag), .. } => Ok(()),
        _ => Err(not_a_tag_test(condition.place)),
    }
}

fn tests_time(condition: &Expr) -> bool {
    match &condition.kind {
        ExprKind::And(operands) | ExprKind::Or(operands) => operands.iter().any(tests_time),
        ExprKind::Comparison { left, right, .. } => is_time(left) || is_time(right),
        _ => false,
    }
}

fn not_a_tag_test(place: Place) -> Error {
    Error::text(Code::DeleteWhere, FIELD_REFUSED)
        .at(place.into())
        .hint("select points by time, and by tags with =, !=, =~ or !~, as in host = 'a'")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::syntax::{Parameters, parse};

    fn names(condition: &str) -> Result<String> {
        let statements = parse(&format!("DELETE WHERE {condition}"), &Parameters::default())?;
        let [ast::Statement::Delete(deletion)] = statements.as_slice() else { panic!("{condition}") };
        let mut names = Names::new();
        collect_names(deletion.condition.as_ref().unwrap(), &mut names)?;
        Ok(Vec::from_iter(names.into_keys()).join(" "))
    }

    #[test]
    fn a_condition_may_test_time_and_tags() {
        assert_eq!(names("(h = 'a' OR r !~ /b/) AND TIME < now() - 1h AND v::tag != ''").unwrap(), "h r");
        assert_eq!(names("1 = 1").unwrap(), "");
    }

    #[test]
    fn any_other_condition_is_refused() {
        for condition in ["v = 1", "h != 1", "h > 'a'", "h != r", "h::field = 'a'", "h = 'a' OR time < 5"] {
            assert_eq!(names(condition).unwrap_err().code(), Code::DeleteWhere, "{condition}");
        }
    }
}
