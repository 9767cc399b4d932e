//! Reads and changes the alarms of alerts.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::alert::{Details, Unannounced, with_values};
use model::invariant::Invariant as _;
use model::rules::{EntityType, Originator};
use model::{Precision, Result, Value, Zone, format_timestamp, parse_timestamp};
use serde_json::{Map, Value as Json};

use super::activity::StoredAlarm;
use super::definition::Definition;
use super::machine::LastAlarm;
use super::recency::DAY_MS;
use super::transition::{Position, Transition};
pub(super) use crate::alarms::JSON_BYTES_MAX;
use crate::alarms::{AlertStep, Clear, NS_PER_MS, Raise, StepAction, tags_of};
use crate::service::RuleState;

const TEXT_CHARS_MAX: usize = 1_000;
/// A condition with its FOR is shorter, and a query may not be.
const CONDITION_CHARS_MAX: usize = 2_100;

impl RuleState {
    /// Stores transitions in order. The alarms of a silence, of history and of late rows are unannounced.
    pub(super) async fn store_transitions(
        &self,
        definition: &Definition,
        transitions: &[Transition],
        is_silenced: bool,
        are_late: bool,
    ) -> Result<()> {
        let (database, alert) = (definition.topic.database, &definition.alert);
        let catalog = self.engine.cache().catalog();
        let stable =
            catalog.database_by_id(database).and_then(|found| found.stable_by_uid(definition.relation));
        let stable = stable.map_or("", |stable| stable.name.as_str());
        let untagged = transitions.iter().filter(|it| it.start_ms.is_some() && it.tags.is_none());
        let names = Vec::from_iter(BTreeSet::from_iter(untagged.map(|it| (database, &*it.table))));
        let tags = tags_of(&self.engine, &names).await;
        let tags = BTreeMap::from_iter(names.iter().map(|(_, name)| *name).zip(tags));
        let is_private = lacks_write(self, definition);
        let mut steps = Vec::<AlertStep>::with_capacity(transitions.len());
        for transition in transitions {
            let (cause, time_ms) = (transition.position.0, transition.time_ms);
            let reading = reading_of(definition, transition);
            let action = if let Some(start_ms) = transition.start_ms {
                // The end of a silence must not announce a backfill.
                let unannounced = match is_silenced && transition.age_ms <= DAY_MS {
                    true => Some(Unannounced::Silenced),
                    false => (are_late || transition.is_history()).then_some(Unannounced::History),
                };
                let tags = transition.tags.as_ref().or(tags.get(&*transition.table));
                let details = Details {
                    text: with_values(&alert.when(), &reading).chars().take(TEXT_CHARS_MAX).collect(),
                    condition: alert.when().chars().take(CONDITION_CHARS_MAX).collect(),
                    reading,
                    tags: tags.invariant("the tags of each raise are given or looked up")?.clone(),
                    alert_id: alert.id,
                    notify: alert.notify.filter(|_| unannounced.is_none()).map(|id| id.to_string()),
                    unannounced,
                    late: are_late,
                    private_to: is_private.then(|| alert.owner.clone()),
                    ..Details::default()
                };
                let details = serde_json::to_string(&details).map_err(model::Error::internal)?;
                let raise = Raise { cause, severity: alert.severity, start_ms, time_ms, details };
                StepAction::Change { raise: Some(raise), clear: None }
            } else {
                let clear =
                    Clear { cause, time_ms: Some(time_ms), reading: Some(Json::Object(reading).to_string()) };
                // A raise and its clear are one step.
                let previous = steps.last_mut().filter(|step| step.originator.name == *transition.table);
                if let Some(StepAction::Change { clear: end @ None, .. }) =
                    previous.map(|step| &mut step.action)
                {
                    *end = Some(clear);
                    continue;
                }
                StepAction::Change { raise: None, clear: Some(clear) }
            };
            let originator = device(&definition.topic.database_name, &transition.table, stable);
            let kind = definition.name.clone();
            steps.push(AlertStep { database: database.0.into(), alert: alert.id, originator, kind, action });
        }
        self.apply_alert_steps(steps, is_private).await
    }

    /// The last alarm of each table other than those of late rows, if it is active or was cleared at or after the server's time `since_ns`.
    pub(super) async fn last_alarms(
        &self,
        definition: &Definition,
        since_ns: i64,
    ) -> Result<BTreeMap<String, StoredAlarm>> {
        let condition = "`type` = ? AND db_id = ? AND \
                         (clear_ts IS NULL OR clear_ts >= ? OR details LIKE '%\"clearStoredMs\":%')";
        // The times of alarms are whole milliseconds.
        let since_ms = since_ns.div_euclid(NS_PER_MS);
        let values = vec![
            Value::Text(definition.name.clone()),
            Value::Int(definition.topic.database.0.into()),
            Value::Int(since_ms.saturating_mul(NS_PER_MS)),
        ];
        let mut last = BTreeMap::new();
        self.read_alarms(condition, values, &mut |row| {
            let (alarm, alert) = (row.alarm, definition.alert.id);
            let Some(details) = Details::parse(&alarm.details).filter(|it| it.alert_id == alert && !it.late)
            else {
                return;
            };
            let state = match details.clear_stored_ms.or(alarm.clear_ms) {
                None => LastAlarm::Active(Position(alarm.cause)),
                Some(cleared_ms) if cleared_ms < since_ms => return,
                Some(_) if details.cleared_by.is_some() => LastAlarm::Cleared(Position(alarm.cause)),
                Some(cleared_ms) => LastAlarm::ClearedByOther(cleared_ms.saturating_mul(NS_PER_MS)),
            };
            let (start_ms, row_ms) = (alarm.start_ms, row_ms(&details, definition.precision));
            last.insert(alarm.originator.name.clone(), StoredAlarm { state, start_ms, row_ms });
        })
        .await?;
        Ok(last)
    }

    /// Clears the active alarms of alerts that have been dropped.
    pub(super) async fn clear_orphaned_alarms(&self) -> Result<()> {
        self.flush_alarm_changes().await?;
        let mut steps = Vec::new();
        self.read_alarms("clear_ts IS NULL AND details LIKE '%\"alertId\":%'", Vec::new(), &mut |row| {
            let clear = StepAction::Change { raise: None, clear: Some(Clear::default()) };
            steps
                .extend(Details::parse(&row.alarm.details).map(|it| AlertStep::on(&row, it.alert_id, clear)));
        })
        .await?;
        // The catalog is read last, so it has every alert that has raised one of them.
        self.engine.await_metadata().await?;
        let alerts = BTreeSet::from_iter(Definition::all(&self.engine.metadata()).map(|it| it.alert.id));
        steps.retain(|step| !alerts.contains(&step.alert));
        self.apply_alert_steps(steps, false).await
    }
}

/// Whether the alert's owner lacks WRITE on its database. It must then have no effect on rule chains.
pub(super) fn lacks_write(rules: &RuleState, definition: &Definition) -> bool {
    let metadata = rules.engine.metadata();
    let database = metadata.catalog().database_by_id(definition.topic.database);
    !database.is_some_and(|database| metadata.privileges(&definition.alert.owner).access(database).write)
}

/// A table as the originator of an alarm or a message.
pub(super) fn device(database: &str, table: &str, stable: &str) -> Arc<Originator> {
    let (database, name, stable) = (database.to_owned(), table.to_owned(), stable.to_owned());
    Arc::new(Originator { entity: EntityType::Device, database, name, stable })
}

/// See [`StoredAlarm::row_ms`].
fn row_ms(details: &Details, precision: Precision) -> Option<i64> {
    let text = details.cleared_by.as_ref().unwrap_or(&details.reading).get("ts")?.as_str()?;
    Some(precision.convert(parse_timestamp(text, precision, Zone::UTC)?, Precision::Ms))
}

fn reading_of(definition: &Definition, transition: &Transition) -> Map<String, Json> {
    let values = Some(&transition.values).filter(|values| values.len() <= JSON_BYTES_MAX);
    let mut reading: Map<String, Json> =
        values.and_then(|values| serde_json::from_str(values).ok()).unwrap_or_default();
    // The run of a query has a time. A clear without any reading would stand for a DROP.
    let run = definition.alert.query.is_some().then_some((transition.time_ms, Precision::Ms));
    if let Some((ticks, precision)) = transition.ticks.map(|ticks| (ticks, definition.precision)).or(run) {
        reading.entry("ts").or_insert_with(|| format_timestamp(ticks, precision, Zone::UTC).into());
    }
    reading
}
