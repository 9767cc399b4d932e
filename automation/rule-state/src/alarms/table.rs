//! The leader's view of the alarms: an index of all active ones, and a cache of rows.

use std::collections::HashMap;
use std::sync::atomic::Ordering;

use arrow::array::ArrayRef;
use async_trait::async_trait;
use engine::service::SystemStable;
use model::alert::Details;
use model::invariant::Invariant as _;
use model::rules::{Alarm, AlarmAction, AlarmCall, AlarmState, Uuid};
use model::{Clock as _, Code, Error, Result, Value};
use quick_cache::Weighter;
use quick_cache::unsync::Cache;
use ring::digest::{Context, SHA256};
use serde::{Deserialize, Serialize};

use super::row::{ALARMS, COLUMNS, NS_PER_MS, Row, columns, id_of, key_of};
use super::step::{AlertStep, StepAction, Versions, acknowledged};
use crate::service::RuleState;
use crate::state::{Changes, KEY_OFFSET_NS, Kind, StateTable, damaged};

/// The limit of the shared alarms, and of the private ones of each user. The index takes about 50 MB for as many.
const ACTIVE_MAX: usize = 1_000_000;
const CACHE_BYTES: u64 = 32 << 20;
/// How many cleared alarms are remembered, and for how long after a restart, to recognize a repeated message.
const CLEARED_MAX: usize = 65_536;
const CLEARED_NS: i64 = 3_600_000 * NS_PER_MS;

/// A hash of an originator and an alarm type, and for a private alarm of its alert. Receipts store it.
type Subject = [u8; 16];

#[derive(Serialize, Deserialize)]
pub(crate) enum Operation {
    /// The call of a node, with the id of the originator's database.
    Call(i64, AlarmCall),
    /// A statement. Unless `databases` is `None`, an alarm outside them counts as missing.
    Mark { id: Uuid, mark: Mark, databases: Option<Vec<i64>> },
    /// Never sent. It keeps the index of the next variant.
    Reserved,
    /// Its answer `is_new` if the step has announced the alarm.
    AlertStep(AlertStep),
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
    /// The number of those by the user to whom they are private. The shared ones have the empty name.
    counts: HashMap<String, usize>,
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
        let mut alarms = Self::empty();
        let last = "SELECT LAST(row_key) FROM alarms";
        rules
            .read_state_rows(last, Vec::new(), |mut cells| {
                // An empty table may give NULL.
                alarms.last_key = cells.integer().unwrap_or(0);
                Ok(())
            })
            .await?;
        // Chains clear at the server's time. An alert recognizes its repeated rows by itself.
        let sql = format!("SELECT row_key, {COLUMNS} FROM alarms WHERE clear_ts IS NULL OR clear_ts > ?");
        let since = vec![Value::Int(rules.engine.clock().now_ns().saturating_sub(CLEARED_NS))];
        rules
            .read_state_rows(&sql, since, |mut cells| {
                let key = cells.integer().invariant("a state row has its key")?;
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
        let (found, database, state) = match operation {
            Operation::Call(database, call) => {
                let found = self.row(rules, self.key_for(database, &call), changes).await?;
                let visible = found.as_ref().filter(|row| row.database == database);
                let state = self.answer(&call, visible.map(|row| row.alarm.clone()), "", now_ns)?;
                refuse_forged_details(database, &call)?;
                (found, database, state)
            }
            Operation::Mark { id, mark, databases } => {
                let Some(row) = self.marked_row(rules, id, databases, changes).await? else {
                    return Ok(None);
                };
                let (database, alarm) = (row.database, marked(row.alarm.clone(), mark, now_ns / NS_PER_MS));
                (Some(row), database, Some(AlarmState { alarm, is_new: false }))
            }
            Operation::Reserved => return Err(Error::internal("reserved alarm operation")),
            Operation::AlertStep(step) => return self.apply_step(rules, step, changes).await,
        };
        let Some(state) = state else { return Ok(None) };
        let is_changed = found.is_none_or(|row| row.alarm != state.alarm);
        if is_changed {
            if state.alarm.clear_ms.is_some() {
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
        let (row, raised_by) = match operation {
            Operation::Mark { id, databases, .. } => {
                (self.marked_row(rules, id, databases, changes).await?, None)
            }
            Operation::Call(database, call) => {
                let subject = subject(database, call.originator.id(), &call.kind);
                let raised_by = matches!(call.action, AlarmAction::Raise { .. }).then_some(call.cause);
                let key = match raised_by {
                    Some(_) => {
                        self.active.get(&subject).or(self.cleared.peek(&subject).map(|(key, _)| key)).copied()
                    }
                    None => self.cleared_by(subject, call.cause),
                };
                (self.row(rules, key, changes).await?, raised_by)
            }
            Operation::Reserved => return Err(Error::internal("reserved alarm operation")),
            Operation::AlertStep(step) => return self.recall_step(rules, step, changes).await,
        };
        Ok(row.map(|Row { alarm, .. }| {
            let is_new = raised_by.is_some_and(|cause| is_raised_by(&alarm, cause));
            Answer { state: AlarmState { alarm, is_new }, is_changed: true }
        }))
    }

    fn columns(rows: &[&Row]) -> Vec<ArrayRef> {
        columns(rows)
    }
}

impl Alarms {
    fn empty() -> Self {
        Self {
            active: HashMap::new(),
            counts: HashMap::new(),
            cleared: Cache::new(CLEARED_MAX),
            rows: Cache::with_weighter(CACHE_BYTES, RowBytes),
            last_key: 0,
        }
    }

    async fn apply_step(
        &mut self,
        rules: &RuleState,
        step: AlertStep,
        changes: &mut Changes<Self>,
    ) -> Result<Option<Answer>> {
        let now_ns = rules.engine.clock().now_ns();
        let owner = step.raise().and_then(|raise| privacy(&raise.details)).map(|(_, owner)| owner);
        let key = match &step.action {
            StepAction::Change { raise: Some(raise), .. } if raise.is_late() => None,
            StepAction::Change { .. } => subjects(&step).iter().find_map(|it| self.active.get(it)).copied(),
            StepAction::Announce { id, .. } | StepAction::Summarize { id, .. } => Some(key_of(*id)),
        };
        let found = self.row(rules, key, changes).await?.map(|row| row.alarm);
        // The alarm of a chain stands in for a shared one, but not for a private one.
        let found = found.filter(|alarm| owner.is_none() || step.own_details(alarm).is_some());
        let Versions { alarms, announces } = match (found, step.raise()) {
            (Some(alarm), _) => step.apply(alarm, false, now_ns / NS_PER_MS),
            (None, Some(raise)) => {
                let call = step.raising_call(raise);
                let created = self.answer(&call, None, owner.as_deref().unwrap_or(""), now_ns)?;
                let Some(AlarmState { alarm, .. }) = created else { return Ok(None) };
                let end_ms = raise.time_ms.max(alarm.start_ms);
                step.apply(Alarm { end_ms, ..alarm }, true, now_ns / NS_PER_MS)
            }
            (None, None) => return Ok(None),
        };
        let Some(alarm) = alarms.last().cloned() else { return Ok(None) };
        let (key, database) = (key_of(alarm.id), step.database);
        self.remember(key, Row { database, alarm: alarm.clone() });
        changes.extend(alarms.into_iter().map(|alarm| (key, Row { database, alarm })));
        Ok(Some(Answer { state: AlarmState { alarm, is_new: announces }, is_changed: true }))
    }

    async fn recall_step(
        &mut self,
        rules: &RuleState,
        step: AlertStep,
        changes: &Changes<Self>,
    ) -> Result<Option<Answer>> {
        let key = match &step.action {
            StepAction::Change { clear, .. } => subjects(&step).into_iter().find_map(|subject| match clear {
                Some(clear) => self.cleared_by(subject, clear.cause),
                None => self.active.get(&subject).copied(),
            }),
            StepAction::Announce { id, .. } => Some(key_of(*id)),
            StepAction::Summarize { .. } => None,
        };
        let row = self.row(rules, key, changes).await?.filter(|row| step.own_details(&row.alarm).is_some());
        Ok(row.map(|Row { alarm, .. }| {
            let is_new = matches!(step.action, StepAction::Announce { .. })
                || step.raise().is_some_and(|raise| is_raised_by(&alarm, raise.cause));
            Answer { state: AlarmState { alarm, is_new }, is_changed: true }
        }))
    }

    /// The row that a call is about, if there is one.
    fn key_for(&self, database: i64, call: &AlarmCall) -> Option<i64> {
        if let AlarmAction::Get(id) = call.action {
            return Some(key_of(id));
        }
        let subject = subject(database, call.originator.id(), &call.kind);
        self.active.get(&subject).copied().or_else(|| self.cleared_by(subject, call.cause))
    }

    /// The row of the last alarm, if `cause` has cleared it.
    fn cleared_by(&self, subject: Subject, cause: u64) -> Option<i64> {
        self.cleared.peek(&subject).filter(|(_, last)| *last == cause).map(|(key, _)| *key)
    }

    /// The row of an [`Operation::Mark`].
    async fn marked_row(
        &mut self,
        rules: &RuleState,
        id: Uuid,
        databases: Option<Vec<i64>>,
        changes: &Changes<Self>,
    ) -> Result<Option<Row>> {
        let row = self.row(rules, Some(key_of(id)), changes).await?;
        Ok(row.filter(|row| row.alarm.id == id && databases.is_none_or(|ids| ids.contains(&row.database))))
    }

    /// A new alarm counts toward the limit of `owner`.
    fn answer(
        &self,
        call: &AlarmCall,
        found: Option<Alarm>,
        owner: &str,
        now_ns: i64,
    ) -> Result<Option<AlarmState>> {
        let creates = matches!(call.action, AlarmAction::Raise { .. })
            && found.as_ref().is_none_or(|alarm| alarm.clear_ms.is_some());
        if creates && self.counts.get(owner).is_some_and(|count| *count >= ACTIVE_MAX) {
            return Err(Error::with(Code::RuleLimit, format_args!("{ACTIVE_MAX} alarms are active"))
                .hint("clear some alarms, and do not put changing values into the alarm type"));
        }
        let key = now_ns.saturating_add(KEY_OFFSET_NS).max(self.last_key.saturating_add(1));
        call.apply(found, now_ns / NS_PER_MS, || id_of(key, call.cause))
    }

    async fn row(
        &mut self,
        rules: &RuleState,
        key: Option<i64>,
        changes: &Changes<Self>,
    ) -> Result<Option<Row>> {
        let Some(key) = key else { return Ok(None) };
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
        let shared = subject(row.database, row.alarm.originator.id(), &row.alarm.kind);
        let (subject, owner) = match privacy(&row.alarm.details) {
            Some((alert, owner)) => (private_subject(shared, alert), owner),
            None => (shared, String::new()),
        };
        let count = self.counts.entry(owner).or_default();
        if row.alarm.clear_ms.is_none() {
            *count += usize::from(self.active.insert(subject, key).is_none());
        } else if self.active.get(&subject).is_none_or(|active| *active == key) {
            *count = count.saturating_sub(usize::from(self.active.remove(&subject).is_some()));
            if self.cleared.peek(&subject).is_none_or(|(last, _)| *last <= key) {
                self.cleared.insert(subject, (key, row.alarm.cause));
            }
        }
        self.last_key = self.last_key.max(key);
        self.rows.insert(key, row);
    }
}

/// The alert and the owner of a private alarm.
fn privacy(details: &str) -> Option<(i64, String)> {
    let details = details.contains("\"privateTo\"").then(|| Details::parse(details))??;
    Some((details.alert_id, details.private_to?))
}

/// A chain must not pass its alarm off as a private one. Nor as that of any alert without a database, which needs no WRITE.
fn refuse_forged_details(database: i64, call: &AlarmCall) -> Result<()> {
    let (AlarmAction::Raise { details, .. } | AlarmAction::Clear { details: Some(details) }) = &call.action
    else {
        return Ok(());
    };
    // A JSON parser also accepts names with escapes, which `Details::parse` does not.
    let is_alerts = || serde_json::from_str::<Details>(details).is_ok();
    if privacy(details).is_some() || (database == 0 && is_alerts()) {
        return Err(Error::text(Code::PermissionDenied, "only an alert can give an alarm these details")
            .hint("leave out the member alertId"));
    }
    Ok(())
}

fn is_raised_by(alarm: &Alarm, cause: u64) -> bool {
    alarm.id == id_of(key_of(alarm.id), cause)
}

fn marked(alarm: Alarm, mark: Mark, now_ms: i64) -> Alarm {
    match mark {
        Mark::Acknowledged => acknowledged(alarm, now_ms),
        Mark::Cleared if alarm.clear_ms.is_none() => Alarm { clear_ms: Some(now_ms), cause: 0, ..alarm },
        Mark::Cleared => alarm,
    }
}

fn subject(database: i64, originator: Uuid, kind: &str) -> Subject {
    let mut hash = Context::new(&SHA256);
    [&database.to_le_bytes()[..], &originator.0, kind.as_bytes()].iter().for_each(|part| hash.update(part));
    hash.finish().as_ref().first_chunk().copied().unwrap_or_default()
}

fn private_subject(shared: Subject, alert: i64) -> Subject {
    subject(alert, Uuid(shared), "")
}

/// Where the alert's alarm can be. It stays private or shared when the privileges of the owner change.
fn subjects(step: &AlertStep) -> [Subject; 2] {
    let shared = subject(step.database, step.originator.id(), &step.kind);
    [private_subject(shared, step.alert), shared]
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use model::rules::{EntityType, Originator, Severity};

    use super::*;

    #[test]
    fn private_alarms_use_up_only_the_limit_of_their_owner() {
        let mut alarms = Alarms::empty();
        let (database, name, stable) = ("d".to_owned(), "t".to_owned(), String::new());
        let originator = Arc::new(Originator { entity: EntityType::Device, database, name, stable });
        let details = Details { private_to: Some("u".to_owned()), ..Details::default() };
        let details = serde_json::to_string(&details).unwrap();
        let action = AlarmAction::Raise { severity: Severity::Major, start_ms: 1, details };
        let call = AlarmCall { originator, kind: "hot".to_owned(), cause: 1, is_quiet: true, action };
        alarms.counts.insert("u".to_owned(), ACTIVE_MAX - 1);
        let alarm = alarms.answer(&call, None, "u", 1).unwrap().unwrap().alarm;
        alarms.remember(1, Row { database: 1, alarm: alarm.clone() });
        assert_eq!(alarms.key_for(1, &call), None, "a chain does not find it");
        assert_eq!(
            ["u", "v", ""].map(|owner| alarms.answer(&call, None, owner, 2).is_ok()),
            [false, true, true]
        );

        alarms.remember(1, Row { database: 1, alarm: marked(alarm, Mark::Cleared, 3) });
        assert!(alarms.answer(&call, None, "u", 4).is_ok());
        assert!(refuse_forged_details(1, &call).is_err());
    }
}
