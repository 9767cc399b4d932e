//! An alert as SQL text.

use engine::StatementContext;
use model::alert::{Hours, duration_text};
use model::integration::Integration;

use super::definition::Definition;

/// The statement that creates the alert, in its SQL mode.
pub(super) fn create_sql(definition: &Definition, notified: Option<&Integration>) -> String {
    let (alert, quote) = (&definition.alert, |name: &str| definition.dialect.quote_name(name));
    let mut clauses = vec![format!("CREATE ALERT {}", quote(&definition.name))];
    if let Some(query) = &alert.query {
        let key = Vec::from_iter(query.key.iter().map(|name| quote(name)));
        clauses.push(format!("EVERY {}", duration_text(query.every_ms)));
        clauses.extend((!key.is_empty()).then(|| format!("KEY ({})", key.join(", "))));
    } else {
        clauses.push(format!("ON {}.{}", quote(&definition.topic.database_name), quote(&alert.table)));
    }
    clauses.extend(alert.condition.as_ref().map(|condition| format!("WHEN {condition}")));
    clauses.extend(alert.is_no_data().then(|| "WHEN NO DATA".to_owned()));
    clauses.extend(alert.column.as_ref().map(|column| format!("IN {}", quote(column))));
    let scope = no_data_scope(alert.tag_filter.as_deref(), alert.hours.as_ref());
    clauses
        .extend((alert.duration_ms > 0).then(|| format!("FOR {}{scope}", duration_text(alert.duration_ms))));
    clauses.extend(alert.clear_condition.as_ref().map(|condition| format!("CLEAR WHEN {condition}")));
    clauses.push(format!("SEVERITY {}", alert.severity.name()));
    clauses.extend(notified.map(|integration| format!("NOTIFY {}", quote(&integration.name))));
    clauses.extend(alert.sends_activity.then(|| "WITH ACTIVITY EVENTS".to_owned()));
    clauses.extend(alert.query.as_ref().map(|query| format!("AS {}", query.sql)));
    clauses.join(" ")
}

/// What the statement of an alert on a query leaves to its session, if that of `cx` differs.
pub(super) fn context_note(definition: &Definition, cx: &StatementContext) -> Option<String> {
    let (query, zone, dialect) =
        (definition.alert.query.as_ref()?, &definition.source.zone, definition.dialect);
    let database = query.database.as_ref().filter(|_| query.database != cx.database);
    let settings = [
        (dialect != cx.dialect).then(|| format!("the SQL mode {dialect}")),
        (*zone != query::zone_text(cx.zone)).then(|| format!("the time zone {zone}")),
        database.map(|name| format!("the current database {name}")),
    ];
    let settings = settings.into_iter().flatten().reduce(|first, second| format!("{first}, {second}"))?;
    Some(format!("to get the same alert, run this statement with {settings}"))
}

/// The clauses WHERE and BETWEEN of NO DATA, each after a space.
pub(super) fn no_data_scope(tag_filter: Option<&str>, hours: Option<&Hours>) -> String {
    let clauses =
        [tag_filter.map(|filter| format!(" WHERE {filter}")), hours.map(|hours| format!(" {hours}"))];
    clauses.into_iter().flatten().collect()
}
