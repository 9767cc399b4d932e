//! CREATE ALERT, DROP ALERT and SHOW CREATE ALERT.

use engine::service::random_bytes;
use engine::{Outcome, Session, StatementContext};
use mnode::{DropTopicSpec, Executors, Metadata, TopicSpec};
use model::alert::{ALERTS_MAX, Alert, Hours, TOPIC_PREFIX, name_of_topic};
use model::integration::{Integration, IntegrationId};
use model::rules::Severity;
use model::{Code, Error, Result, Zone};
use query::ast::{AlertHours, CreateAlert};
use routing::MetadataChange;
use system_logs::ALARMS;

use super::access::{exists, replaceable, shown_integration, visible};
use super::checkpoint::STATE;
use super::definition::Definition;
use super::reload::{Replaced, edited};
use super::spelling::{context_note, create_sql};
use crate::alarms::Alarms;
use crate::service::RuleState;
use crate::state::{DATABASE, StateTable as _};

/// It is part of each alarm's details.
const CONDITION_BYTES_MAX: usize = 2_000;
/// Scripts can read such a number exactly.
const ID_MAX: i64 = (1 << 53) - 1;

impl RuleState {
    /// Returns a note for the user.
    pub(crate) async fn create_alert(
        &self,
        session: &Session,
        cx: &StatementContext,
        create: &CreateAlert,
    ) -> Result<Option<String>> {
        let (name, metadata) = (&create.name, self.engine.metadata());
        let replaces = metadata.catalog().topic(&format!("{TOPIC_PREFIX}{name}")).is_ok();
        if replaces && create.if_not_exists {
            return Ok(Some(format!("alert {name} exists, nothing was changed")));
        }
        if replaces && !create.or_replace {
            return Err(exists(name));
        }
        let alert = new_alert(&metadata, session, cx, create)?;
        let (mut spec, advice) = match create.query {
            Some(_) => self.compile_query_alert(session, cx, create, alert).await?,
            None => (self.engine.compile_alert(session, cx, create, alert).await?, None),
        };
        if replaces {
            replaceable(&metadata, session, name)?;
        }
        let retention_s =
            self.engine.metadata().catalog().database(&spec.database)?.info.options.wal.retention_period_s;
        if create.query.is_none() && retention_s == 0 {
            let text = format!("an alert reads the WAL, and database {} retains none", spec.database);
            return Err(Error::text(Code::WalRetentionZero, text).hint("raise its WAL_RETENTION_PERIOD"));
        }
        if !replaces {
            check_room(&metadata, session, &spec)?;
        }
        self.ensure_alert_tables().await?;
        if create.notify.is_some() {
            self.logs.ensure_alert_events().await?;
        }
        let mut cleared = None;
        if replaces {
            match self.replace_alert(session, name, &spec).await? {
                Replaced::Same => {
                    return Ok(Some(format!(
                        "alert {name} has this definition already, nothing was changed"
                    )));
                }
                Replaced::InPlace => return Ok(lines([advice, self.delivery_note(create).await])),
                Replaced::NeedsDrop { cause } => {
                    check_room(&metadata, session, &spec)?;
                    cleared = Some(format!("the alarms of alert {name} were cleared, because {cause}"));
                }
            }
        }
        if create.query.is_none() {
            self.save_first_checkpoint(&spec).await?;
        }
        let _hold_lock = self.lock_hold(name).await;
        if replaces {
            // The hold is read last, because the first checkpoint can take long.
            let hold = self.drop_replaced(session, name).await?;
            spec.definition = edited(&spec.definition, None, |alert| alert.hold = hold)?;
        }
        match self.engine.change_metadata(session, MetadataChange::CreateTopic(spec)).await {
            Err(error) if error.code() == Code::TopicExists && create.if_not_exists => Ok(None),
            Err(error) if error.code() == Code::TopicExists => Err(exists(name)),
            Err(error) if replaces => Err(error.about("(the old alert is dropped: repeat the statement)")),
            Err(error) => Err(error),
            Ok(()) => Ok(lines([cleared, advice, self.delivery_note(create).await])),
        }
    }

    /// Its alarms are cleared when this returns, or else by the supervisor.
    pub(crate) async fn drop_alert(&self, session: &Session, name: &str, if_exists: bool) -> Result<()> {
        let metadata = self.engine.metadata();
        let found = match visible(&metadata, session, name) {
            Err(_) if if_exists => return Ok(()),
            found => found?,
        };
        // The mnode decides for those who see its topic, because the owner of the database may drop a reader's alert.
        let privileges = metadata.privileges(&session.user);
        if !privileges.sees_topic(&found.topic) {
            return if if_exists { Ok(()) } else { privileges.require_owner(&found.topic.creator) };
        }
        let name = found.topic.name.clone();
        let spec = DropTopicSpec { name, if_exists, force: true, keeps_other_topics: true };
        self.engine.change_metadata(session, MetadataChange::DropTopic(spec)).await?;
        if let Err(error) = self.clear_orphaned_alarms().await {
            tracing::debug!(%error, "cannot clear the alarms of a dropped alert yet");
        }
        Ok(())
    }

    pub(crate) fn show_create_alert(
        &self,
        session: &Session,
        cx: &StatementContext,
        name: String,
    ) -> Result<Outcome> {
        let metadata = self.engine.metadata();
        let found = visible(&metadata, session, &name)?;
        let sql = create_sql(&found, shown_integration(&metadata, session, &found));
        let mut outcome = Outcome::text([("name", vec![name]), ("create_sql", vec![sql])])?;
        if let Outcome::Rows(result) = &mut outcome {
            result.note = context_note(&found, cx).unwrap_or_default();
        }
        Ok(outcome)
    }

    /// Fails if there are alerts that need `table` of `_executor`, or without one that database. Those of users without
    /// WRITE do not count: they start again with new tables.
    pub(crate) fn check_no_alert_needs(&self, table: Option<&str>) -> Result<()> {
        let is_needed = table.is_none_or(|table| [ALARMS.name, Alarms::CHILD, STATE.name].contains(&table));
        let metadata = self.engine.metadata();
        let blocking = Definition::all(&metadata).filter(|alert| !metadata.is_readers_alert(&alert.topic));
        let count = if is_needed { blocking.count() } else { 0 };
        if count == 0 {
            return Ok(());
        }
        Err(Error::text(Code::RuleExists, format!("{DATABASE} has the state of alerts: count={count}"))
            .hint("run DROP ALERT for each one in SHOW ALERTS"))
    }

    pub(super) async fn ensure_alert_tables(&self) -> Result<()> {
        self.ensure_state_table::<Alarms>().await?;
        self.logs.ensure_executor_stable(&STATE).await
    }

    async fn delivery_note(&self, create: &CreateAlert) -> Option<String> {
        let name = create.notify.as_deref()?;
        let executors = self.engine.mnode().executors().await.ok();
        delivery_problem(self.engine.metadata().integration(name)?, executors.as_ref())
    }
}

fn lines(notes: impl IntoIterator<Item = Option<String>>) -> Option<String> {
    notes.into_iter().flatten().reduce(|first, second| format!("{first}\n{second}"))
}

/// Why the notifications of an integration wait or fail. It leaves out the sink's error, which only the integration's owner
/// may see.
pub(super) fn delivery_problem(integration: &Integration, executors: Option<&Executors>) -> Option<String> {
    let name = &integration.name;
    if integration.disabled_ms.is_some() {
        return Some(format!("notifications wait, because integration {name} is disabled"));
    }
    let Executors { executors, unassigned } = executors?;
    if executors.is_empty() || unassigned.iter().any(|(id, _)| *id == integration.id) {
        return Some(format!("notifications wait, because no executor is running for integration {name}"));
    }
    let mut statuses = executors.iter().flat_map(|executor| &executor.running);
    statuses
        .any(|status| status.id == integration.id && (status.is_degraded || status.error.is_some()))
        .then(|| format!("notifications fail in integration {name}; SHOW INTEGRATIONS has the cause"))
}

/// The settings of `create`, with a new id and without the table and the query.
fn new_alert(
    metadata: &Metadata,
    session: &Session,
    cx: &StatementContext,
    create: &CreateAlert,
) -> Result<Alert> {
    let [clear_condition, column] =
        [&create.clear_condition, &create.column].map(|it| it.clone().map(|(text, _)| text));
    let texts = [&create.condition, &clear_condition, &create.tag_filter];
    if texts.into_iter().flatten().any(|text| text.len() > CONDITION_BYTES_MAX) {
        let text = format!("the condition of an alert has at most {CONDITION_BYTES_MAX} bytes");
        return Err(Error::text(Code::RuleLimit, text).hint("divide it among several alerts"));
    }
    Ok(Alert {
        id: i64::from_le_bytes(random_bytes().first_chunk().copied().unwrap_or_default()) & ID_MAX,
        owner: session.user.to_string(),
        table: String::new(),
        condition: create.condition.clone(),
        clear_condition,
        column,
        duration_ms: create.duration_ms,
        severity: create.severity.unwrap_or(Severity::Major),
        notify: create.notify.as_deref().map(|name| notified(metadata, session, name)).transpose()?,
        sends_activity: create.sends_activity,
        tag_filter: create.tag_filter.clone(),
        hours: create.hours.as_ref().map(|hours| with_zone(hours, cx.zone)).transpose()?,
        query: None,
        hold: None,
    })
}

fn with_zone(hours: &AlertHours, default: Zone) -> Result<Hours> {
    let zone = match &hours.zone {
        None => default,
        Some((name, at)) => Zone::parse(name).ok_or_else(|| {
            Error::text(Code::InvalidParameters, format!("unknown time zone: {name}"))
                .hint("write a name such as 'Europe/Madrid', or an offset such as '+01:00'")
                .or_at(at.0)
        })?,
    };
    Ok(Hours { start_minute: hours.start_minute, end_minute: hours.end_minute, zone: query::zone_text(zone) })
}

/// The mnode checks this too, but only after the first checkpoint is stored and a replaced alert is dropped.
fn check_room(metadata: &Metadata, session: &Session, spec: &TopicSpec) -> Result<()> {
    let alerts = metadata.catalog().topics().filter(|topic| name_of_topic(&topic.name).is_some());
    let mut others = Vec::from_iter(alerts.filter(|topic| topic.name != spec.name));
    if others.len() >= ALERTS_MAX
        && metadata.privileges(&session.user).access(metadata.catalog().database(&spec.database)?).write
    {
        others.retain(|topic| !metadata.is_readers_alert(topic));
    }
    if others.len() < ALERTS_MAX {
        return Ok(());
    }
    Err(Error::text(Code::RuleLimit, format!("there are {ALERTS_MAX} alerts already"))
        .hint("drop one; an alert on a super table covers all its child tables"))
}

fn notified(metadata: &Metadata, session: &Session, name: &str) -> Result<IntegrationId> {
    let example = "CREATE INTEGRATION name TYPE HTTP FROM ALERTS WITH ('restEndpointUrl' = '..')";
    let integration = metadata.integration(name).ok_or_else(|| {
        Error::with(Code::IntegrationNotExist, name).hint(format!("create it with {example}"))
    })?;
    metadata.privileges(&session.user).require_owner(&integration.owner)?;
    if !integration.reads_alerts() {
        let text = format!("NOTIFY needs an integration FROM ALERTS, and {name} has another source");
        return Err(Error::text(Code::IntegrationConfig, text).hint(format!("create one with {example}")));
    }
    Ok(integration.id)
}
