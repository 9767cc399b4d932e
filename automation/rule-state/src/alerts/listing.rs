//! SHOW ALERTS.

use std::collections::{BTreeMap, BTreeSet};

use engine::service::{Cell, Kind, STATUS_TIMEOUT, SystemTable};
use engine::{Session, Unread};
use futures::future::BoxFuture;
use model::alert::duration_text;
use model::rules::Severity;
use model::{Code, Error, Result, SqlDialect, WalHolder};
use query::source::Relation;
use routing::LeaderService;
use tokio::time::timeout;

use super::definition::{Definition, alarms_vgroup};
use super::statement::{create_sql, delivery_problem};
use crate::alarms::NS_PER_MS;
use crate::service::{AlertStatus, RuleState};
use crate::state::{self, Header, encode, malformed};

/// An alert and its state.
#[derive(Clone, Debug)]
pub struct ListedAlert {
    /// Also the type of its alarms.
    pub name: String,
    /// The database of its table.
    pub database: String,
    /// The super, child or normal table.
    pub table: String,
    /// `None` for NO DATA.
    pub condition: Option<String>,
    /// The SQL mode of the condition.
    pub dialect: SqlDialect,
    /// The period after FOR, or 0.
    pub duration_ms: u64,
    /// That of its alarms.
    pub severity: Severity,
    /// The name of the integration after NOTIFY.
    pub notify: Option<String>,
    /// WITH ACTIVITY EVENTS.
    pub sends_activity: bool,
    /// The user who created it.
    pub owner: String,
    /// `Active`, `Pending`, `Paused` or `Failed`.
    pub state: &'static str,
    /// Why it is not active, or else a warning.
    pub reason: Option<String>,
    /// `None` while the alarms cannot be read.
    pub active_alarms: Option<u64>,
    /// The tables whose condition holds, but not yet for long enough. `None` unless it runs.
    pub pending: Option<u64>,
    /// How far it is behind the writes. `None` unless it runs.
    pub lag_ms: Option<u64>,
    /// The WAL that is kept for it, and until when. `None` while a vgroup does not answer.
    pub unread: Option<Unread>,
    /// Milliseconds since the epoch.
    pub created_ms: i64,
    /// The statement that creates it.
    pub sql: String,
}

impl RuleState {
    /// The alerts that the user owns or that read her databases, in name order. A super user gets all.
    ///
    /// # Errors
    /// If the session is closed.
    #[inline(never)]
    pub fn list_alerts<'a>(&'a self, session: &'a Session) -> BoxFuture<'a, Result<Vec<ListedAlert>>> {
        Box::pin(async move {
            session.check_open()?;
            let metadata = self.engine.metadata();
            let is_visible = |it: &Definition| metadata.privileges(&session.user).sees_topic(&it.topic);
            let mut alerts = Vec::from_iter(Definition::all(&metadata).filter(is_visible));
            if alerts.is_empty() {
                return Ok(Vec::new());
            }
            alerts.sort_by(|a, b| a.name.cmp(&b.name));
            let mut vgroups = BTreeSet::new();
            for alert in &alerts {
                if let Ok(source) = metadata.catalog().database(&alert.topic.database_name) {
                    vgroups.extend(source.info.log_vgroups());
                }
            }
            let (statuses, counts, executors, holds) = tokio::join!(
                timeout(STATUS_TIMEOUT, self.statuses_of_leader()),
                timeout(STATUS_TIMEOUT, self.count_active_alarms()),
                timeout(STATUS_TIMEOUT, self.engine.mnode().executors()),
                self.engine.unread_holds(vgroups),
            );
            let statuses = statuses.unwrap_or_else(|_| Err(Error::of(Code::NotLeader)));
            let counts = counts.ok().and_then(Result::ok);
            let executors = executors.ok().and_then(Result::ok);
            let listed = |definition: Definition| {
                let status = statuses.as_ref().ok().and_then(|statuses| statuses.get(&definition.alert.id));
                let AlertStatus { failure, warning, pending, lag_ms } = status.cloned().unwrap_or_default();
                let notified = definition.alert.notify.and_then(|id| metadata.integration_by_id(id));
                let (state, reason) = match (definition.pause(&metadata), failure, &statuses) {
                    (Some(reason), ..) => ("Paused", Some(reason)),
                    (_, Some(reason), _) => ("Failed", Some(reason)),
                    (_, _, Err(error)) => ("Pending", Some(format!("the alarms have no leader: {error}"))),
                    _ if pending.is_none() => ("Pending", Some("it is starting".to_owned())),
                    _ => (
                        "Active",
                        notified.and_then(|it| delivery_problem(it, executors.as_ref())).or(warning),
                    ),
                };
                let sql = create_sql(&metadata, &definition);
                let Definition { name, topic, alert, dialect, .. } = definition;
                let key = (i64::from(topic.database.0), name.clone());
                let source = metadata.catalog().database(&topic.database_name).ok();
                ListedAlert {
                    name,
                    database: topic.database_name.clone(),
                    table: alert.table,
                    condition: alert.condition,
                    dialect,
                    duration_ms: alert.duration_ms,
                    severity: alert.severity,
                    notify: notified.map(|integration| integration.name.clone()),
                    sends_activity: alert.sends_activity,
                    owner: alert.owner,
                    state,
                    reason,
                    active_alarms: counts.as_ref().map(|counts| counts.get(&key).copied().unwrap_or(0)),
                    pending,
                    lag_ms,
                    unread: source.and_then(|source| holds.total(&WalHolder::Alert(topic.id), &source.info)),
                    created_ms: topic.create_time_ns / NS_PER_MS,
                    sql,
                }
            };
            Ok(alerts.into_iter().map(listed).collect())
        })
    }

    pub(crate) async fn alert_rows(&self, session: &Session) -> Result<Relation> {
        let mut table = SystemTable::new(&[
            ("name", Kind::Text),
            ("db_name", Kind::Text),
            ("table_name", Kind::Text),
            ("condition", Kind::Text),
            ("duration", Kind::Text),
            ("severity", Kind::Text),
            ("notify", Kind::Text),
            ("owner", Kind::Text),
            ("state", Kind::Text),
            ("reason", Kind::Text),
            ("active_alarms", Kind::Big),
            ("pending", Kind::Big),
            ("lag_ms", Kind::Big),
            ("created", Kind::Time),
            ("held_bytes", Kind::Big),
            ("unread_expires", Kind::Time),
        ]);
        for alert in self.list_alerts(session).await? {
            table.push([
                alert.name.into(),
                alert.database.into(),
                alert.table.into(),
                alert.condition.as_deref().unwrap_or("NO DATA").into(),
                (alert.duration_ms > 0).then(|| duration_text(alert.duration_ms)).into(),
                alert.severity.name().into(),
                alert.notify.into(),
                alert.owner.into(),
                alert.state.into(),
                alert.reason.into(),
                alert.active_alarms.into(),
                alert.pending.into(),
                alert.lag_ms.into(),
                Cell::TimeMs(alert.created_ms),
                alert.unread.map(|unread| unread.held_bytes).into(),
                alert.unread.and_then(|unread| unread.expires_ns).map(Cell::Time).into(),
            ]);
        }
        table.relation("rules")
    }

    async fn statuses_of_leader(&self) -> Result<BTreeMap<i64, AlertStatus>> {
        let Some(vgroup) = alarms_vgroup(&self.engine.metadata())? else { return Ok(BTreeMap::new()) };
        let request = || encode(&Header { kind: state::Kind::Alerts, attempt: None }).map(Into::into);
        let answer = self.leaders.call(LeaderService::RuleState, vgroup, &request).await?;
        postcard::from_bytes(&answer).map_err(malformed)
    }

    /// By the id of the database and the type.
    async fn count_active_alarms(&self) -> Result<BTreeMap<(i64, String), u64>> {
        let sql = "SELECT db_id, `type`, COUNT(*) FROM alarms WHERE clear_ts IS NULL GROUP BY db_id, `type`";
        let mut counts = BTreeMap::new();
        self.read_state_rows(sql, Vec::new(), |mut cells| {
            if let (Some(database), Some(kind), Some(count)) =
                (cells.integer(), cells.text(), cells.integer())
            {
                counts.insert((database, kind.to_owned()), count.unsigned_abs());
            }
            Ok(())
        })
        .await?;
        Ok(counts)
    }
}
