//! Changes an alert in place: CREATE OR REPLACE, PAUSE, SILENCE and RESUME ALERT.
//!
//! Each is one reload of the alert's topic, made from the definition that the statement has read. If another statement has
//! changed that meanwhile, the mnode refuses the reload, and it is made again from the new definition.

use engine::{Session, StatementContext};
use mnode::{ReloadSpec, TopicKind, TopicSpec};
use model::alert::{Alert, Hold, HoldKind, REPLACED_VERSION};
use model::{Code, Error, Precision, Result};
use query::ast::HoldEnd;
use query::literal::{LiteralContext, Raw};
use query::topic::TopicDefinition;
use routing::MetadataChange;
use serde_json::{Map, Value};

use super::access::{replaceable, visible};
use crate::alarms::NS_PER_MS;
use crate::service::RuleState;

const ATTEMPTS_MAX: usize = 8;

/// What [`RuleState::replace_alert`] has done.
pub(super) enum Replaced {
    /// Nothing, because the alert has this definition.
    Same,
    /// The alert has the new definition, with its id, state and alarms.
    InPlace,
    /// Nothing, because its state does not fit the new definition.
    NeedsDrop { cause: &'static str },
}

impl RuleState {
    /// Gives the alert the definition of `new`, apart from the id and the hold.
    pub(super) async fn replace_alert(
        &self,
        session: &Session,
        name: &str,
        new: &TopicSpec,
    ) -> Result<Replaced> {
        for _ in 0..ATTEMPTS_MAX {
            let metadata = self.engine.metadata();
            let old = replaceable(&metadata, session, name)?;
            let (id, hold) = (old.alert.id, old.alert.hold);
            let definition = edited(&new.definition, Some(old.topic.definition_version), |alert| {
                (alert.id, alert.hold) = (id, hold);
            })?;
            let (before, after) = (parse(&old.topic.definition)?, parse(&definition)?);
            if old.topic.database_name != new.database || !is_same_source(&before, &after) {
                return Ok(Replaced::NeedsDrop { cause: "it now reads another table or database" });
            }
            if strands_alarms(&before, &after) {
                return Ok(Replaced::NeedsDrop { cause: "its key has changed" });
            }
            if old.pause(&metadata).is_none() && is_same(&before, after) {
                return Ok(Replaced::Same);
            }
            let spec = ReloadSpec {
                name: new.name.clone(),
                if_exists: false,
                database: new.database.clone(),
                of_stable: matches!(new.kind, TopicKind::Query { of_stable: true }),
                sql: new.sql.clone(),
                schema_json: new.schema_json.clone(),
                definition,
            };
            if self.try_reload(session, spec).await? {
                return Ok(Replaced::InPlace);
            }
        }
        Err(keeps_changing(name))
    }

    /// Drops the alert, and returns the hold that it had at that moment.
    pub(super) async fn drop_replaced(&self, session: &Session, name: &str) -> Result<Option<Hold>> {
        for _ in 0..ATTEMPTS_MAX {
            self.engine.await_metadata().await?;
            let metadata = self.engine.metadata();
            let Ok(old) = visible(&metadata, session, name) else { return Ok(None) };
            let (topic, definition_version) = (old.topic.id, old.topic.definition_version);
            match self
                .engine
                .change_metadata(session, MetadataChange::DropAlert { topic, definition_version })
                .await
            {
                Err(error) if error.code() == Code::RuleExists => continue,
                dropped => dropped?,
            }
            if let Err(error) = self.clear_orphaned_alarms().await {
                tracing::debug!(%error, "cannot clear the alarms of a replaced alert yet");
            }
            return Ok(old.alert.hold);
        }
        Err(keeps_changing(name))
    }

    /// PAUSE ALERT or SILENCE ALERT. It replaces an earlier hold.
    pub(crate) async fn hold_alert(
        &self,
        session: &Session,
        cx: &StatementContext,
        name: &str,
        kind: HoldKind,
        end: Option<HoldEnd>,
    ) -> Result<Option<String>> {
        let until_ms = end.map(|end| end_ms(cx, &end)).transpose()?;
        self.set_hold(session, cx, name, Some(Hold { kind, until_ms })).await
    }

    /// Without a `hold`, it is RESUME ALERT. Returns a note for the user.
    pub(crate) async fn set_hold(
        &self,
        session: &Session,
        cx: &StatementContext,
        name: &str,
        hold: Option<Hold>,
    ) -> Result<Option<String>> {
        let _hold_lock = self.lock_hold(name).await;
        for _ in 0..ATTEMPTS_MAX {
            let metadata = self.engine.metadata();
            let old = visible(&metadata, session, name)?;
            let topic = &old.topic;
            metadata.privileges(&session.user).require_owner(&topic.creator)?;
            let stopped = old.pause(&metadata).map(|reason| format!("alert {name} does not run: {reason}"));
            if hold.is_none() && old.alert.hold_at(cx.now_ns / NS_PER_MS).is_none() {
                return Ok(stopped.or_else(|| {
                    Some(format!("alert {name} is not paused or silenced, nothing was changed"))
                }));
            }
            let spec = ReloadSpec {
                name: topic.name.clone(),
                if_exists: false,
                database: topic.database_name.clone(),
                of_stable: matches!(topic.kind, TopicKind::Query { of_stable: true }),
                sql: topic.sql.clone(),
                schema_json: topic.schema_json.clone(),
                definition: edited(&topic.definition, Some(topic.definition_version), |alert| {
                    alert.hold = hold
                })?,
            };
            if self.try_reload(session, spec).await? {
                return Ok(stopped);
            }
        }
        Err(keeps_changing(name))
    }

    /// Makes a hold on this node wait while its alert is dropped and created again. On other nodes it finds no alert then.
    pub(super) async fn lock_hold(&self, name: &str) -> engine::service::KeyGuard<String> {
        let lock_key = format!("hold of alert {name}");
        self.engine.lock_ddl(&lock_key).await
    }

    /// Returns `false` if another statement came first. The metadata then has its change.
    async fn try_reload(&self, session: &Session, spec: ReloadSpec) -> Result<bool> {
        match self.engine.change_metadata(session, MetadataChange::ReloadTopic(spec)).await {
            Err(error) if error.code() == Code::RuleExists => {
                self.engine.await_metadata().await.map(|()| false)
            }
            reloaded => reloaded.map(|()| true),
        }
    }
}

/// The JSON `definition` of a topic with its alert changed by `edit`. A reload needs the version that it replaces.
pub(super) fn edited(
    definition: &str,
    replaced_version: Option<u32>,
    edit: impl FnOnce(&mut Alert),
) -> Result<String> {
    let mut alert =
        Alert::in_definition(definition).ok_or_else(|| Error::internal("the topic is no alert"))?;
    edit(&mut alert);
    let mut members: Map<String, Value> = serde_json::from_str(definition).map_err(Error::internal)?;
    members.insert("alert".to_owned(), serde_json::to_value(alert).map_err(Error::internal)?);
    members.extend(replaced_version.map(|version| (REPLACED_VERSION.to_owned(), Value::from(version))));
    Ok(Value::Object(members).to_string())
}

fn parse(definition: &str) -> Result<TopicDefinition> {
    serde_json::from_str(definition).map_err(Error::internal)
}

/// Whether both are alerts on a query, or both read the same table.
fn is_same_source(old: &TopicDefinition, new: &TopicDefinition) -> bool {
    let table = |topic: &TopicDefinition| {
        topic.alert.as_ref().filter(|alert| alert.query.is_none()).map(|_| (topic.relation, topic.child))
    };
    table(old) == table(new)
}

/// Whether `new` holds the alarms of keys that it does not return, and can never return those of `old`.
fn strands_alarms(old: &TopicDefinition, new: &TopicDefinition) -> bool {
    let key = |topic: &TopicDefinition| Some(topic.alert.as_ref()?.query.as_ref()?.key.clone());
    new.alert.as_ref().is_some_and(|alert| alert.clear_condition.is_some()) && key(old) != key(new)
}

fn is_same(old: &TopicDefinition, new: TopicDefinition) -> bool {
    let has_columns = old.columns.iter().all(|column| new.columns.contains(column));
    has_columns && *old == TopicDefinition { columns: old.columns.clone(), now_ns: old.now_ns, ..new }
}

fn end_ms(cx: &StatementContext, end: &HoldEnd) -> Result<i64> {
    let now_ms = cx.now_ns / NS_PER_MS;
    let (time, at) = match end {
        HoldEnd::For { duration_ms } => return Ok(now_ms.saturating_add_unsigned(*duration_ms)),
        HoldEnd::Until { time, at } => (time, at.0),
    };
    let problem = match LiteralContext::new(Precision::Ms, cx.zone, cx.now_ns).ticks(Raw::Quoted(time)) {
        Ok(until_ms) if until_ms <= now_ms => "has passed",
        // The timers of an alert count nanoseconds.
        Ok(until_ms) if until_ms.checked_mul(NS_PER_MS).is_none() => "is too far ahead",
        Ok(until_ms) => return Ok(until_ms),
        Err(_) => "is invalid",
    };
    Err(Error::text(Code::InvalidParameters, format!("the time after UNTIL {problem}"))
        .hint("write a future time as 'YYYY-MM-DD hh:mm:ss', or a duration as in FOR 2h")
        .or_at(at))
}

fn keeps_changing(name: &str) -> Error {
    Error::text(Code::Conflict, format!("other statements keep changing alert {name}"))
        .hint("repeat the statement")
}
