//! SHOW ALERTS.

use std::collections::{BTreeMap, BTreeSet};

use engine::service::{Cell, Kind, STATUS_TIMEOUT, SystemTable};
use engine::{Session, Unread};
use futures::future::BoxFuture;
use mnode::{Executors, Metadata};
use model::alert::{AlertQuery, Details, Hold, HoldKind, Hours, duration_text};
use model::cold::ColdSort as _;
use model::rules::Severity;
use model::{Clock as _, Code, Error, Result, SqlDialect, WalHolder};
use query::source::Relation;
use routing::LeaderService;
use tokio::time::timeout;

use super::access::{is_visible, shown_integration};
use super::definition::{Definition, alarms_vgroup};
use super::spelling::{create_sql, no_data_scope};
use super::statement::delivery_problem;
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
    /// `None` for NO DATA, and for an alert on a query without WHEN.
    pub condition: Option<String>,
    /// The condition after CLEAR WHEN.
    pub clear_condition: Option<String>,
    /// The column after NO DATA IN.
    pub column: Option<String>,
    /// The condition after WHERE of NO DATA.
    pub tag_filter: Option<String>,
    /// The hours of NO DATA.
    pub hours: Option<Hours>,
    /// Set for an alert on a query.
    pub query: Option<AlertQuery>,
    /// Its pause or silence, while that is in force.
    pub hold: Option<Hold>,
    /// The SQL mode of the condition, the tag filter or the query.
    pub dialect: SqlDialect,
    /// The period after FOR, or 0.
    pub duration_ms: u64,
    /// That of its alarms.
    pub severity: Severity,
    /// The name of the integration after NOTIFY. It is hidden from a user who only has READ on the database.
    pub notify: Option<String>,
    /// WITH ACTIVITY EVENTS.
    pub sends_activity: bool,
    /// The user who created it.
    pub owner: String,
    /// `Active`, `Pending`, `Paused`, `Silenced` or `Failed`.
    pub state: &'static str,
    /// Why it is not active, or else a warning.
    pub reason: Option<String>,
    /// `None` while the alarms cannot be read.
    pub active_alarms: Option<u64>,
    /// The tables whose condition holds, but not yet for long enough. `None` unless it runs.
    pub pending: Option<u64>,
    /// How far it is behind the writes. `None` unless it runs.
    pub lag_ms: Option<u64>,
    /// The rows that were older than those it had. `None` unless it runs on a table.
    pub ignored_rows: Option<u64>,
    /// The rows that were dated ahead of their arrival. `None` unless it runs on a table.
    pub future_rows: Option<u64>,
    /// The WAL that is kept for it, and until when. `None` while a vgroup does not answer.
    pub unread: Option<Unread>,
    /// Milliseconds since the epoch.
    pub created_ms: i64,
    /// The statement that creates it.
    pub sql: String,
}

impl RuleState {
    /// The alerts that the user owns or that watch a database which she can read, in name order. A super user gets all.
    ///
    /// # Errors
    /// If the session is closed.
    #[inline(never)]
    pub fn list_alerts<'a>(&'a self, session: &'a Session) -> BoxFuture<'a, Result<Vec<ListedAlert>>> {
        Box::pin(async move {
            session.check_open()?;
            let metadata = self.engine.metadata();
            let mut alerts =
                Vec::from_iter(Definition::all(&metadata).filter(|it| is_visible(&metadata, session, it)));
            if alerts.is_empty() {
                return Ok(Vec::new());
            }
            alerts.cold_sort_by(|a, b| a.name.cmp(&b.name));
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
            let now_ms = self.engine.clock().now_ns() / NS_PER_MS;
            let listed = |definition: Definition| {
                let status = statuses.as_ref().ok().and_then(|statuses| statuses.get(&definition.alert.id));
                let status = status.cloned().unwrap_or_default();
                let hold = definition.alert.hold_at(now_ms);
                let kind = hold.map(|hold| hold.kind);
                let (state, reason) = match (definition.pause(&metadata), kind, &status.failure, &statuses) {
                    (Some(reason), ..) => ("Paused", Some(reason)),
                    (_, Some(HoldKind::Paused), ..) => ("Paused", Some("by PAUSE ALERT".to_owned())),
                    (_, _, Some(failure), _) => {
                        ("Failed", Some(shown(&metadata, session, &definition, failure)))
                    }
                    (.., Err(error)) => ("Pending", Some(format!("the alarms have no leader: {error}"))),
                    (_, None, ..) if status.pending.is_none() => {
                        ("Pending", Some("it is starting".to_owned()))
                    }
                    _ => (
                        if hold.is_some() { "Silenced" } else { "Active" },
                        warnings(&metadata, session, &definition, &status, executors.as_ref()),
                    ),
                };
                let notified = shown_integration(&metadata, session, &definition);
                let sql = create_sql(&definition, notified);
                let counts_rows = status.pending.is_some() && definition.alert.query.is_none();
                let Definition { name, topic, alert, dialect, .. } = definition;
                let key = (i64::from(topic.database.0), name.clone());
                let source = metadata.catalog().database(&topic.database_name).ok();
                ListedAlert {
                    name,
                    database: topic.database_name.clone(),
                    table: alert.table,
                    condition: alert.condition,
                    clear_condition: alert.clear_condition,
                    column: alert.column,
                    tag_filter: alert.tag_filter,
                    hours: alert.hours,
                    query: alert.query,
                    hold,
                    dialect,
                    duration_ms: alert.duration_ms,
                    severity: alert.severity,
                    notify: notified.map(|integration| integration.name.clone()),
                    sends_activity: alert.sends_activity,
                    owner: alert.owner,
                    state,
                    reason,
                    active_alarms: counts.as_ref().map(|counts| counts.get(&key).copied().unwrap_or(0)),
                    pending: status.pending,
                    lag_ms: status.lag_ms,
                    ignored_rows: counts_rows.then_some(status.ignored_rows),
                    future_rows: counts_rows.then_some(status.future_rows),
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
            ("ignored_rows", Kind::Big),
            ("future_rows", Kind::Big),
            ("resumes", Kind::Time),
            ("every", Kind::Text),
            ("clear_condition", Kind::Text),
        ]);
        for alert in self.list_alerts(session).await? {
            let every = alert.query.as_ref().map(|query| duration_text(query.every_ms));
            let watched = alert.query.is_none().then_some(alert.table);
            let condition = match (alert.condition, alert.query.map(|query| query.sql)) {
                (Some(condition), Some(sql)) => format!("{condition} AS {sql}"),
                (Some(text), None) | (None, Some(text)) => text,
                (None, None) => {
                    let column = alert.column.map(|column| format!(" IN {column}")).unwrap_or_default();
                    format!(
                        "NO DATA{column}{}",
                        no_data_scope(alert.tag_filter.as_deref(), alert.hours.as_ref())
                    )
                }
            };
            table.push([
                alert.name.into(),
                alert.database.into(),
                watched.into(),
                condition.into(),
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
                alert.ignored_rows.into(),
                alert.future_rows.into(),
                alert.hold.and_then(|hold| hold.until_ms).map(Cell::TimeMs).into(),
                every.into(),
                alert.clear_condition.into(),
            ]);
        }
        table.relation("rules")
    }

    async fn statuses_of_leader(&self) -> Result<BTreeMap<i64, AlertStatus>> {
        let Some(vgroup) = alarms_vgroup(&self.engine.metadata())? else { return Ok(BTreeMap::new()) };
        let request = || encode(&Header { kind: state::Kind::Alerts, attempt: None }).map(Into::into);
        let answer = self.leaders.call(LeaderService::RuleState, vgroup, &request).await?;
        AlertStatus::decode_all(&answer).map_err(malformed)
    }

    /// The number of active alarms whose alerts belong to users without WRITE.
    pub(crate) async fn count_readers_alarms(&self) -> Result<u64> {
        let metadata = self.engine.metadata();
        let alerts = Definition::all(&metadata).filter(|alert| metadata.is_readers_alert(&alert.topic));
        let (ids, mut count) = (BTreeSet::from_iter(alerts.map(|alert| alert.alert.id)), 0_u64);
        if !ids.is_empty() {
            // The alarms of a chain can have the same type.
            self.read_alarms("clear_ts IS NULL AND details LIKE '%\"alertId\":%'", Vec::new(), &mut |row| {
                count += u64::from(
                    Details::parse(&row.alarm.details).is_some_and(|it| ids.contains(&it.alert_id)),
                );
            })
            .await?;
        }
        Ok(count)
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

/// A failure or a warning as the user may see it. That of a query can quote what only its owner may read.
fn shown(metadata: &Metadata, session: &Session, alert: &Definition, text: &str) -> String {
    let is_owner = metadata.privileges(&session.user).require_owner(&alert.topic.creator).is_ok();
    if is_owner || alert.alert.query.is_none() {
        return text.to_owned();
    }
    format!("its query has a problem, which its owner {} can see", alert.alert.owner)
}

/// The `reason` of an alert that runs.
fn warnings(
    metadata: &Metadata,
    session: &Session,
    alert: &Definition,
    status: &AlertStatus,
    executors: Option<&Executors>,
) -> Option<String> {
    let notified = alert.alert.notify.map(|id| metadata.integration_by_id(id));
    let delivery = if notified.is_some_and(|found| found.is_none_or(|it| !it.reads_alerts())) {
        Some("it notifies nobody, because its integration was dropped or has another source".to_owned())
    } else {
        shown_integration(metadata, session, alert).and_then(|it| delivery_problem(it, executors))
    };
    let warning = status.warning.as_deref().map(|text| shown(metadata, session, alert, text));
    let rows = [
        ("rows were ignored because they were late or gave no verdict", status.ignored_rows),
        ("rows were dated in the future", status.future_rows),
    ];
    let rows =
        rows.into_iter().filter(|(_, count)| *count > 0).map(|(text, count)| format!("{text}: {count}"));
    delivery.into_iter().chain(warning).chain(rows).reduce(|first, second| format!("{first}; {second}"))
}
