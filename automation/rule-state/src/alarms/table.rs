//! The leader's view of the alarms: an index of all active ones, and a cache of rows.

use std::collections::HashMap;
use std::sync::atomic::Ordering;

use arrow::array::ArrayRef;
use async_trait::async_trait;
use engine::service::SystemStable;
use model::alert::Details;
use model::rules::{Alarm, AlarmAction, AlarmCall, AlarmState, Uuid};
use model::{Clock as _, Code, Error, Result, Value};
use quick_cache::Weighter;
use quick_cache::unsync::Cache;
use ring::digest::{Context, SHA256};
use serde::{Deserialize, Serialize};

use super::row::{ALARMS, COLUMNS, NS_PER_MS, Row, columns, id_of, key_of};
use crate::service::RuleState;
use crate::state::{Changes, KEY_OFFSET_NS, Kind, StateTable, damaged};

/// The index takes about 50 MB then.
const ACTIVE_MAX: usize = 1_000_000;
const CACHE_BYTES: u64 = 32 << 20;
/// How many cleared alarms are remembered, and for how long after a restart, to recognize a repeated message.
const CLEARED_MAX: usize = 65_536;
const CLEARED_NS: i64 = 3_600_000 * NS_PER_MS;

/// A hash of an originator and an alarm type. Receipts store it.
type Subject = [u8; 16];

#[derive(Serialize, Deserialize)]
pub(crate) enum Operation {
    /// The call of a node, with the id of the originator's database.
    Call(i64, AlarmCall),
    /// A statement. Unless `databases` is `None`, an alarm outside them counts as missing.
    Mark { id: Uuid, mark: Mark, databases: Option<Vec<i64>> },
    /// As `Call`, for the alert with the second id. It never updates an active alarm, and clears only its own. The details
    /// of a `Clear` are the reading.
    Alert(i64, AlarmCall, i64),
}

impl Operation {
    fn may_see(&self, row: &Row) -> bool {
        match self {
            Self::Call(database, _) | Self::Alert(database, ..) => row.database == *database,
            Self::Mark { id, databases, .. } => {
                row.alarm.id == *id && databases.as_ref().is_none_or(|ids| ids.contains(&row.database))
            }
        }
    }
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) enum Mark {
    Acknowledged,
    Cleared,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Answer {
    pub state: AlarmState,
    pub is_changed: bool,
}

#[derive(Clone)]
struct RowBytes;

impl Weighter<i64, Row> for RowBytes {
    fn weight(&self, _: &i64, Row { alarm, .. }: &Row) -> u64 {
        let (originator, overhead) = (&alarm.originator, 320);
        let texts = [&alarm.kind, &alarm.details, &originator.database, &originator.name, &originator.stable];
        texts.iter().map(|text| text.len() as u64).sum::<u64>() + overhead
    }
}

pub(crate) struct Alarms {
    /// The row of every alarm that is not cleared.
    active: HashMap<Subject, i64>,
    /// The row and cause of the last alarm, for subjects that have no active one.
    cleared: Cache<Subject, (i64, u64)>,
    rows: Cache<i64, Row, RowBytes>,
    last_key: i64,
}

#[async_trait]
impl StateTable for Alarms {
    const KIND: Kind = Kind::Alarms;
    const STABLE: SystemStable = ALARMS;
    const CHILD: &'static str = "alarms_0";
    const RECEIPTS_CHILD: &'static str = "alarms_receipts_2gc19sb";
    type Operation = Operation;
    type Answer = Option<Answer>;
    type Row = Row;
    type Subject = Subject;

    async fn load(rules: &RuleState) -> Result<Self> {
        let mut alarms = Self {
            active: HashMap::new(),
            cleared: Cache::new(CLEARED_MAX),
            rows: Cache::with_weighter(CACHE_BYTES, RowBytes),
            last_key: 0,
        };
        let last = "SELECT LAST(row_key) FROM alarms";
        rules
            .read_state_rows(last, Vec::new(), |mut cells| {
                alarms.last_key = cells.integer().unwrap_or(0);
                Ok(())
            })
            .await?;
        let sql = format!("SELECT row_key, {COLUMNS} FROM alarms WHERE clear_ts IS NULL OR clear_ts > ?");
        let since = vec![Value::Int(rules.engine.clock().now_ns().saturating_sub(CLEARED_NS))];
        rules
            .read_state_rows(&sql, since, |mut cells| {
                let key = cells.integer().unwrap_or(0);
                alarms.remember(key, Row::read(cells).ok_or_else(|| damaged(ALARMS.name, key))?);
                Ok(())
            })
            .await?;
        Ok(alarms)
    }

    fn is_change(operation: &Operation) -> bool {
        !matches!(
            operation,
            Operation::Call(_, AlarmCall { action: AlarmAction::Current | AlarmAction::Get(_), .. })
        )
    }

    fn subject_of(operation: &Operation) -> Option<Subject> {
        let Operation::Call(database, call) = operation else { return None };
        Some(subject(*database, call.originator.id(), &call.kind))
    }

    async fn apply(
        &mut self,
        rules: &RuleState,
        operation: Operation,
        changes: &mut Changes<Self>,
    ) -> Result<Option<Answer>> {
        let now_ns = rules.engine.clock().now_ns();
        let found = match self.key_for(&operation) {
            Some(key) => self.row(rules, key, changes).await?,
            None => None,
        };
        let (database, state) = match &operation {
            Operation::Call(database, call) => {
                let found = found.as_ref().filter(|row| operation.may_see(row));
                (*database, self.answer(call, found.map(|row| row.alarm.clone()), now_ns)?)
            }
            Operation::Alert(database, call, alert) => {
                let active = found.as_ref().map(|row| &row.alarm).filter(|alarm| alarm.clear_ms.is_none());
                let state = match (&call.action, active) {
                    (AlarmAction::Raise { .. }, None) => self.answer(call, None, now_ns)?,
                    (AlarmAction::Clear { details }, Some(alarm)) => {
                        let Some(details) = with_clearing(alarm, *alert, details.as_deref()) else {
                            return Ok(None);
                        };
                        let action = AlarmAction::Clear { details: Some(details) };
                        self.answer(&AlarmCall { action, ..call.clone() }, Some(alarm.clone()), now_ns)?
                    }
                    _ => None,
                };
                (*database, state)
            }
            Operation::Mark { mark, .. } => {
                let Some(row) = found.clone().filter(|row| operation.may_see(row)) else {
                    return Ok(None);
                };
                let alarm = marked(row.alarm, *mark, now_ns / NS_PER_MS);
                (row.database, Some(AlarmState { alarm, is_new: false }))
            }
        };
        let Some(state) = state else { return Ok(None) };
        let is_changed = found.is_none_or(|row| row.alarm != state.alarm);
        if is_changed {
            if state.alarm.clear_ms.is_some() && !matches!(operation, Operation::Alert(..)) {
                rules.foreign_clears.fetch_add(1, Ordering::Relaxed);
            }
            let (key, row) = (key_of(state.alarm.id), Row { database, alarm: state.alarm.clone() });
            self.remember(key, row.clone());
            changes.push((key, row));
        }
        Ok(Some(Answer { state, is_changed }))
    }

    /// Gives the alarm as it is now. It counts as changed, because the caller has sent no event yet.
    async fn recall(
        &mut self,
        rules: &RuleState,
        operation: Operation,
        changes: &Changes<Self>,
    ) -> Result<Option<Answer>> {
        let (key, raised_by) = match &operation {
            Operation::Mark { id, .. } => (Some(key_of(*id)), None),
            Operation::Call(database, call) | Operation::Alert(database, call, _) => {
                let subject = subject(*database, call.originator.id(), &call.kind);
                let cleared = self.cleared.peek(&subject).copied();
                if matches!(call.action, AlarmAction::Raise { .. }) {
                    (self.active.get(&subject).copied().or(cleared.map(|(key, _)| key)), Some(call.cause))
                } else {
                    (cleared.filter(|(_, cause)| *cause == call.cause).map(|(key, _)| key), None)
                }
            }
        };
        let Some(key) = key else { return Ok(None) };
        let row = self.row(rules, key, changes).await?.filter(|row| operation.may_see(row));
        Ok(row.map(|Row { alarm, .. }| {
            let is_new = raised_by.is_some_and(|cause| alarm.id == id_of(key, cause));
            Answer { state: AlarmState { alarm, is_new }, is_changed: true }
        }))
    }

    fn columns(rows: &[&Row]) -> Vec<ArrayRef> {
        columns(rows)
    }
}

impl Alarms {
    /// The row that an operation is about, if there is one.
    fn key_for(&self, operation: &Operation) -> Option<i64> {
        match operation {
            Operation::Mark { id, .. }
            | Operation::Call(_, AlarmCall { action: AlarmAction::Get(id), .. }) => Some(key_of(*id)),
            Operation::Call(database, call) | Operation::Alert(database, call, _) => {
                let subject = subject(*database, call.originator.id(), &call.kind);
                let repeated = || self.cleared.peek(&subject).filter(|(_, cause)| *cause == call.cause);
                self.active.get(&subject).copied().or_else(|| Some(repeated()?.0))
            }
        }
    }

    fn answer(&self, call: &AlarmCall, found: Option<Alarm>, now_ns: i64) -> Result<Option<AlarmState>> {
        let creates = matches!(call.action, AlarmAction::Raise { .. })
            && found.as_ref().is_none_or(|alarm| alarm.clear_ms.is_some());
        if creates && self.active.len() >= ACTIVE_MAX {
            return Err(Error::with(Code::RuleLimit, format_args!("{ACTIVE_MAX} alarms are active"))
                .hint("clear alarms, and keep values that change out of the alarm type"));
        }
        let key = now_ns.saturating_add(KEY_OFFSET_NS).max(self.last_key.saturating_add(1));
        call.apply(found, now_ns / NS_PER_MS, || id_of(key, call.cause))
    }

    async fn row(&mut self, rules: &RuleState, key: i64, changes: &Changes<Self>) -> Result<Option<Row>> {
        let unwritten = || changes.iter().rev().find(|(changed, _)| *changed == key).map(|(_, row)| row);
        if let Some(row) = self.rows.get(&key).or_else(unwritten) {
            return Ok(Some(row.clone()));
        }
        if key > self.last_key {
            return Ok(None);
        }
        let (sql, mut found) = (format!("SELECT {COLUMNS} FROM alarms WHERE row_key = ?"), None);
        rules
            .read_state_rows(&sql, vec![Value::Int(key)], |cells| {
                found = Some(Row::read(cells).ok_or_else(|| damaged(ALARMS.name, key))?);
                Ok(())
            })
            .await?;
        Ok(found.inspect(|row| self.rows.insert(key, row.clone())))
    }

    fn remember(&mut self, key: i64, row: Row) {
        let subject = subject(row.database, row.alarm.originator.id(), &row.alarm.kind);
        if row.alarm.clear_ms.is_none() {
            self.active.insert(subject, key);
        } else if self.active.get(&subject).is_none_or(|active| *active == key) {
            self.active.remove(&subject);
            if self.cleared.peek(&subject).is_none_or(|(last, _)| *last <= key) {
                self.cleared.insert(subject, (key, row.alarm.cause));
            }
        }
        self.last_key = self.last_key.max(key);
        self.rows.insert(key, row);
    }
}

/// The details of `alarm` with the reading that clears it. `None` unless the alert has raised it.
fn with_clearing(alarm: &Alarm, alert: i64, reading: Option<&str>) -> Option<String> {
    let details = serde_json::from_str::<Details>(&alarm.details).ok().filter(|it| it.alert_id == alert)?;
    let cleared_by = reading.and_then(|reading| serde_json::from_str(reading).ok()).unwrap_or_default();
    serde_json::to_string(&Details { cleared_by: Some(cleared_by), ..details }).ok()
}

fn marked(alarm: Alarm, mark: Mark, now_ms: i64) -> Alarm {
    match mark {
        Mark::Acknowledged => Alarm { ack_ms: alarm.ack_ms.or(Some(now_ms)), ..alarm },
        Mark::Cleared if alarm.clear_ms.is_none() => Alarm { clear_ms: Some(now_ms), cause: 0, ..alarm },
        Mark::Cleared => alarm,
    }
}

fn subject(database: i64, originator: Uuid, kind: &str) -> Subject {
    let mut hash = Context::new(&SHA256);
    [&database.to_le_bytes()[..], &originator.0, kind.as_bytes()].iter().for_each(|part| hash.update(part));
    hash.finish().as_ref().first_chunk().copied().unwrap_or_default()
}
