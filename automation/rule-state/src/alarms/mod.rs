//! Alarms: the calls of nodes, the statements, and the deletion of old ones.

mod events;
mod listing;
mod readable;
mod row;
mod series;
mod step;
mod table;

use std::ops::RangeInclusive;
use std::sync::Arc;

use engine::service::changed_meanwhile;
use engine::{Outcome, Session};
use futures::future::BoxFuture;
use model::alert::Details;
use model::invariant::Invariant as _;
use model::rules::{ALARM_ACK, Alarm, AlarmAction, Call, CallId, Reply, Request, Uuid};
use model::{Clock as _, Code, Error, Result, Value};

pub use self::listing::{AlarmCount, AlarmFilter, ListedAlarm};
use self::readable::Readable;
use self::row::{ALARMS, COLUMNS, NAME_BYTES_MAX, number_of};
pub(crate) use self::row::{NS_PER_MS, Row};
use self::series::batch_labels;
pub(crate) use self::series::{JSON_BYTES_MAX, tags_of};
use self::step::as_raised;
pub(crate) use self::step::{AlertStep, Clear, Raise, StepAction};
pub(crate) use self::table::Alarms;
use self::table::{Answer, Mark, Operation};
use crate::service::RuleState;

const ALARM_CLEAR: &str = "ALARM_CLEAR";
/// How long a cleared alarm is kept: 30 days.
const RETENTION_NS: i64 = 30 * 86_400_000 * NS_PER_MS;
/// The DELETE statements of one cleanup. The next one continues.
const DELETES_MAX: usize = 1_000;

impl RuleState {
    /// Answers a [`Call::Alarm`] with the privileges of `owner`.
    #[doc(hidden)] // Public for the tests in `services`.
    #[inline(never)]
    pub fn alarm_call<'a>(
        &'a self,
        owner: &'a Session,
        request: &'a Request,
        id: Option<CallId>,
    ) -> BoxFuture<'a, Result<Reply>> {
        Box::pin(async move {
            let Call::Alarm(call) = &request.call else { return Err(Error::internal("not an alarm call")) };
            let (originator, mut database) = (&call.originator, 0);
            if !originator.database.is_empty() {
                match call.action {
                    AlarmAction::Current | AlarmAction::Get(_) => {
                        self.engine.require_read_or_write(owner, &originator.database)?;
                    }
                    _ => self.engine.require_write(owner, &originator.database)?,
                }
                database = number_of(&self.engine.cache().catalog().database(&originator.database)?.info);
            }
            if matches!(call.action, AlarmAction::Raise { .. }) {
                // A row that is too long would fail the write of its whole batch.
                if originator.name.len().max(originator.stable.len()) > NAME_BYTES_MAX.into() {
                    return Err(Error::with(
                        Code::RuleLimit,
                        "the name of the alarm's originator is too long",
                    )
                    .hint(format!("shorten it to {NAME_BYTES_MAX} bytes")));
                }
                self.ensure_state_table::<Alarms>().await?;
            }
            let answer =
                self.on_state_table_for::<Alarms>(&Operation::Call(database, call.clone()), id).await?;
            let Some(Answer { state, .. }) = answer.flatten() else { return Ok(Reply::Alarm(None)) };
            // A repeated call sends its event again, because the first one may have been interrupted before that.
            let event = match call.action {
                AlarmAction::Raise { .. } if state.is_new => Some("ENTITY_CREATED"),
                AlarmAction::Raise { .. } => Some("ENTITY_UPDATED"),
                AlarmAction::Clear { .. } => Some(ALARM_CLEAR),
                AlarmAction::Current | AlarmAction::Get(_) => None,
            };
            if let Some(kind) = event.filter(|_| !call.is_quiet) {
                self.send_alarm_events(&[(kind, state.alarm.clone())], request.executions).await;
            }
            Ok(Reply::Alarm(Some(Box::new(state))))
        })
    }

    /// Applies the steps of alerts in order. Unless `is_quiet`, the changes of announced alarms send events.
    pub(crate) async fn apply_alert_steps(&self, steps: Vec<AlertStep>, is_quiet: bool) -> Result<()> {
        let operations = Vec::from_iter(steps.into_iter().map(Operation::AlertStep));
        let (answers, mut events) = (self.change_state_table::<Alarms>(&operations).await?, Vec::new());
        for Answer { state, .. } in answers.into_iter().flatten() {
            if !is_quiet && has_events(&state.alarm) {
                events.extend(state.is_new.then(|| ("ENTITY_CREATED", as_raised(&state.alarm))));
                events.extend(state.alarm.clear_ms.is_some().then_some((ALARM_CLEAR, state.alarm)));
            }
        }
        self.send_alarm_events(&events, 0).await;
        Ok(())
    }

    /// Passes the alarms that meet an SQL condition to `read`, in order of creation.
    pub(crate) async fn read_alarms(
        &self,
        condition: &str,
        values: Vec<Value>,
        read: &mut (dyn FnMut(Row) + Send),
    ) -> Result<()> {
        let sql = format!("SELECT {COLUMNS} FROM alarms WHERE {condition} ORDER BY row_key");
        self.read_state_rows(&sql, values, |cells| {
            if let Some(row) = Row::read(cells) {
                read(row);
            }
            Ok(())
        })
        .await
    }

    /// Waits for the changes of alarms that this node has sent, also for callers that have left.
    pub(crate) async fn flush_alarm_changes(&self) -> Result<()> {
        let nothing =
            Operation::Mark { id: Uuid::default(), mark: Mark::Cleared, databases: Some(Vec::new()) };
        self.on_state_table::<Alarms>(&nothing).await.map(drop)
    }

    /// SHOW ALARMS: those that the user may read, newest first.
    pub(crate) async fn show_alarms(
        &self,
        session: &Session,
        is_cleared: Option<bool>,
        like: Option<String>,
        limit: Option<u64>,
    ) -> Result<Outcome> {
        self.ensure_state_table::<Alarms>().await?;
        let readable = self.readable_alarms(session).await?;
        let Readable { condition, mut values, details } =
            readable.ok_or_else(|| changed_meanwhile(ALARMS.database))?;
        let mut conditions = vec![condition];
        conditions.extend(is_cleared.map(|is| format!("clear_ts IS {}NULL", if is { "NOT " } else { "" })));
        conditions.extend(like.as_ref().map(|_| "`type` LIKE ?".to_owned()));
        values.extend(like.map(Value::Text));
        let sql = format!(
            "SELECT id, db_name, originator, `type`, severity, `status`, start_ts, end_ts, ack_ts, clear_ts, \
             {details} AS details FROM alarms WHERE {} ORDER BY row_key DESC{}",
            conditions.join(" AND "),
            limit.map(|limit| format!(" LIMIT {limit}")).unwrap_or_default()
        );
        let Outcome::Rows(rows) = self.on_state_rows(&sql, values).await? else {
            return Err(Error::internal("a query returned no result"));
        };
        let engine = Arc::clone(&self.engine);
        let labels = move |batch| -> BoxFuture<'static, Vec<String>> {
            Box::pin(batch_labels(Arc::clone(&engine), batch))
        };
        Ok(Outcome::Rows(rows.with_text_column("series", Box::new(labels))))
    }

    /// ACK ALARM.
    pub(crate) async fn ack_alarm(&self, session: &Session, id: Uuid) -> Result<Outcome> {
        self.mark_alarm(session, id, Mark::Acknowledged).await
    }

    /// CLEAR ALARM.
    pub(crate) async fn clear_alarm(&self, session: &Session, id: Uuid) -> Result<Outcome> {
        self.mark_alarm(session, id, Mark::Cleared).await
    }

    async fn mark_alarm(&self, session: &Session, id: Uuid, mark: Mark) -> Result<Outcome> {
        let databases = self.writable_databases(session);
        let answer = self.on_state_table::<Alarms>(&Operation::Mark { id, mark, databases }).await?;
        let Some(Answer { state, is_changed }) = answer.flatten() else {
            return Err(Error::with(Code::AlarmNotExist, format_args!("id={id}"))
                .hint("SHOW ALARMS lists them; changing one needs WRITE on its database"));
        };
        let (event, word) = match mark {
            Mark::Acknowledged => (ALARM_ACK, "acknowledged"),
            Mark::Cleared => (ALARM_CLEAR, "cleared"),
        };
        if !is_changed {
            return Ok(Outcome::Noted(format!("the alarm is already {word}")));
        }
        if has_events(&state.alarm) {
            self.send_alarm_events(&[(event, state.alarm)], 0).await;
        }
        Ok(Outcome::Done)
    }

    /// The databases whose alarms the user may change. `None` for a super user, who may change all.
    fn writable_databases(&self, session: &Session) -> Option<Vec<i64>> {
        let is_super = self.engine.metadata().privileges(&session.user).is_super();
        let databases = (!is_super).then(|| self.engine.visible_databases(session, |access| access.write))?;
        Some(databases.iter().map(|database| number_of(&database.info)).collect())
    }

    /// Deletes the alarms that were cleared long ago, and those of dropped databases.
    pub(crate) async fn delete_obsolete_alarms(&self) -> Result<()> {
        if ALARMS.find(&self.engine.metadata())?.is_none() {
            return Ok(());
        }
        // No alarm is old while the clock is in doubt.
        let now_ns = self.engine.clock().expiry_now_ns();
        let cutoff_ns = now_ns.map_or(i64::MIN, |now_ns| now_ns.saturating_sub(RETENTION_NS));
        let catalog = self.engine.cache().catalog();
        let known = Vec::from_iter(catalog.databases().map(|database| number_of(&database.info)));
        // A database with a higher id was created after `catalog` was read.
        let newest = known.iter().copied().max().unwrap_or(0);
        let (mut ranges, mut is_in_range) = (Vec::<RangeInclusive<i64>>::new(), false);
        let sql = "SELECT row_key, clear_ts, db_id, details FROM alarms ORDER BY row_key";
        self.read_state_rows(sql, Vec::new(), |mut cells| {
            let key = cells.integer().invariant("a state row has its key")?;
            let (clear_ns, database) = (cells.integer(), cells.integer());
            // The time of a reading can be long before the alarm was stored.
            let mut stored_ns =
                || Some(Details::parse(cells.text()?)?.clear_stored_ms?.saturating_mul(NS_PER_MS));
            let is_obsolete = clear_ns
                .is_some_and(|ns| ns < cutoff_ns && stored_ns().is_none_or(|ns| ns < cutoff_ns))
                || database.is_some_and(|id| (1..newest).contains(&id) && !known.contains(&id));
            let extended = if is_obsolete && is_in_range { ranges.pop() } else { None };
            is_in_range = is_obsolete && ranges.len() < DELETES_MAX;
            if is_in_range {
                ranges.push(extended.map_or(key, |range| *range.start())..=key);
            }
            Ok(())
        })
        .await?;
        for range in ranges {
            let ends = vec![Value::Int(*range.start()), Value::Int(*range.end())];
            self.on_state_rows("DELETE FROM alarms WHERE row_key >= ? AND row_key <= ?", ends).await?;
        }
        Ok(())
    }
}

/// Whether Main learns of its changes. It does not for an alarm that is unannounced or private.
fn has_events(alarm: &Alarm) -> bool {
    Details::parse(&alarm.details).is_none_or(|it| it.unannounced.is_none() && it.private_to.is_none())
}
