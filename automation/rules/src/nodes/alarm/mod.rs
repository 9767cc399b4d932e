//! The nodes that create, clear and check alarms.

mod clear;
mod create;
mod status_filter;
#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::{Arc, LazyLock};

use model::rules::{
    ALARM_ACK, ALARM_EVENT_KEY, Alarm, AlarmAction, AlarmCall, AlarmState, Call, Message, Originator, Reply,
    Uuid,
};
use model::{Code, Error, Result};
use serde_json::Value;
use tokio::sync::{Mutex, MutexGuard};

use crate::context::Context;
use crate::journal::{self, Recorded, stable_hash};
use crate::node::{NodeType, Setup};
use crate::output::Output;
use crate::script::{Script, Signature};
use crate::template::Template;

pub(crate) const TYPES: &[NodeType] = &[
    NodeType { class: "action.TbCreateAlarmNode", alias: "create alarm", build: create::build },
    NodeType { class: "action.TbClearAlarmNode", alias: "clear alarm", build: clear::build },
    NodeType {
        class: "filter.TbCheckAlarmStatusNode",
        alias: "alarm status filter",
        build: status_filter::build,
    },
];

const TYPE_KEY: &str = "alarmType";
const DEFAULT_DETAILS: &str =
    "return metadata.prevAlarmDetails ? JSON.parse(metadata.prevAlarmDetails) : {};";
/// The relation for each change of an alarm, and the metadata that tells it.
const FLAGS: [(&str, &str); 3] =
    [("Created", "isNewAlarm"), ("Updated", "isExistingAlarm"), ("Cleared", "isClearedAlarm")];

/// A node reads an alarm and then changes it. Without these locks, a later message could overtake it in between, and a
/// reading that clears the alarm would find none. All nodes share them, and they are granted in order.
static LOCKS: LazyLock<[Mutex<()>; 1_024]> = LazyLock::new(|| std::array::from_fn(|_| Mutex::new(())));

/// The alarm of one originator and type, as one message at one node sees it.
struct Subject<'a> {
    message: &'a Message,
    cx: &'a Context<'a>,
    originator: Arc<Originator>,
    kind: String,
}

/// The relation by which a message leaves, and its alarm. `None` if it has changed no alarm.
type Changed = Option<(Cow<'static, str>, Alarm)>;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Goal {
    Active,
    Cleared,
}

impl Subject<'_> {
    /// Runs `change` in the message's turn. A retry gets its earlier result instead, with the alarm as it is now.
    async fn change_once(
        &self,
        goal: Goal,
        change: impl Future<Output = Result<Changed>>,
    ) -> Result<Changed> {
        let _lock = self.lock().await;
        let Some(attempt) = self.cx.attempt else { return change.await };
        let (subject, ts_ns) = (journal::Subject::new(&self.originator, &self.kind), self.message.ts_ns);
        let visit = attempt.visit(self.cx.node.id, subject);
        let opposite = attempt.last_change(subject).filter(|last| last.is_active != (goal == Goal::Active));
        let is_due = match &visit.earlier {
            Some(Recorded { relation, alarm: Some(id) }) => {
                let state = self.call(AlarmAction::Get(*id)).await?;
                return Ok(state.map(|state| (relation.clone(), state.alarm)));
            }
            // It has found no alarm to clear. Since then, the retry of an earlier message may have raised one.
            Some(_) => {
                goal == Goal::Cleared
                    && opposite.is_some_and(|last| last.index < attempt.index && last.ts_ns <= ts_ns)
            }
            // It has failed before this node, and must not undo the change of a later message.
            None => !(attempt.is_retry() && opposite.is_some_and(|last| last.index > attempt.index)),
        };
        let changed = if is_due { change.await? } else { None };
        visit.record(match &changed {
            Some((relation, alarm)) => {
                attempt.note_change(subject, ts_ns, goal == Goal::Active);
                Recorded { relation: relation.clone(), alarm: Some(alarm.id) }
            }
            None => Recorded { relation: "False".into(), alarm: None },
        });
        Ok(changed)
    }

    async fn lock(&self) -> MutexGuard<'static, ()> {
        let mut hasher = DefaultHasher::new();
        (&self.originator.database, &self.originator.name, &self.kind).hash(&mut hasher);
        let [low, high, ..] = hasher.finish().to_le_bytes();
        let lock = &LOCKS[usize::from(u16::from_le_bytes([low, high])) % LOCKS.len()];
        // Otherwise tokio could make it yield before it has taken its place in the line.
        tokio::task::unconstrained(lock.lock()).await
    }

    async fn call(&self, action: AlarmAction) -> Result<Option<AlarmState>> {
        let call = AlarmCall {
            originator: Arc::clone(&self.originator),
            kind: self.kind.clone(),
            cause: self.cause(),
            is_quiet: self.message.metadata.get(ALARM_EVENT_KEY).is_some(),
            action,
        };
        match self.cx.call(Call::Alarm(call)).await? {
            Reply::Alarm(state) => Ok(state.map(|state| *state)),
            _ => Err(Error::internal("unexpected reply to an alarm call")),
        }
    }

    /// A hash of the message, the node and the queue. It is stored, so it must not depend on the build.
    fn cause(&self) -> u64 {
        let Message { id, ts_ns, .. } = self.message;
        let bytes = id.0.into_iter().chain(ts_ns.to_le_bytes()).chain(self.cx.node.id.node.to_le_bytes());
        stable_hash(bytes.chain(self.cx.queue.map_or(0, |queue| queue.mark).to_le_bytes()))
    }

    /// Whether the message is the event about a change of this very alarm. A chain without a message type switch would
    /// take it for a reading, and undo the change.
    fn is_own_event(&self) -> bool {
        let Message { id, kind, metadata, data, originator, .. } = self.message;
        metadata
            .get(ALARM_EVENT_KEY)
            .is_some_and(|event| event.parse::<Uuid>().is_ok_and(|event| event == *id))
            && &**kind != ALARM_ACK
            && *originator == self.originator
            && data
                .parse::<Value>()
                .is_ok_and(|alarm| alarm.get("type").is_some_and(|kind| *kind == self.kind))
    }
}

fn type_template(setup: &mut Setup<'_>) -> Result<Template> {
    let text = setup.config.text(TYPE_KEY)?;
    Template::of_field(setup.config, TYPE_KEY, text.as_deref().unwrap_or("General Alarm"))
}

fn details_script(setup: &mut Setup<'_>) -> Result<Script> {
    Script::of_config_or(
        setup,
        "alarmDetailsBuildJs",
        "alarmDetailsBuildTbel",
        Signature::Message,
        DEFAULT_DETAILS,
    )
}

async fn details(
    cx: &Context<'_>,
    script: &Script,
    message: &Message,
    previous: Option<&Alarm>,
) -> Result<String> {
    let mut message = message.clone();
    match previous {
        Some(alarm) => message.metadata.set("prevAlarmDetails", alarm.details.clone()),
        None => drop(message.metadata.remove("prevAlarmDetails")),
    }
    cx.run_script::<Value>(script, &message).await.map(|details| details.to_string())
}

/// The message with the alarm as its data, and only the one of [`FLAGS`] that belongs to its relation.
fn output(message: Message, changed: Changed) -> Output {
    let Some((relation, alarm)) = changed else { return Output::verdict(message, false) };
    let mut message = Message { kind: "ALARM".into(), ..message.with_data(alarm.to_json()) };
    for (own, flag) in FLAGS {
        if own == relation {
            message.metadata.set(flag, "true");
        } else {
            message.metadata.remove(flag);
        }
    }
    Output::Next(message, relation)
}

/// The data of a message that is an alarm, its originator and its type.
fn alarm_in(message: &Message) -> Result<(Value, Arc<Originator>, String)> {
    let alarm = message.data.parse::<Value>().unwrap_or_default();
    let kind = alarm.get("type").and_then(Value::as_str).filter(|kind| !kind.is_empty());
    let kind = kind.ok_or_else(|| not_an_alarm("it has no type"))?.to_owned();
    let own_id = message.originator.id().to_string();
    let originator = match alarm.get("originator").filter(|originator| !originator.is_null()) {
        Some(originator) if originator.get("id").is_none_or(|id| *id != own_id) => {
            // Without a database, no privilege would protect the alarms of other users' nodes.
            let named = Alarm::originator_in(&alarm).filter(|originator| !originator.database.is_empty());
            Arc::new(named.ok_or_else(|| not_an_alarm("it lacks originatorDatabase or originatorName"))?)
        }
        _ => Arc::clone(&message.originator),
    };
    Ok((alarm, originator, kind))
}

fn not_an_alarm(problem: &str) -> Error {
    Error::with(Code::NodeFailed, format_args!("the data is not an alarm: {problem}"))
        .hint("`tidemark manual alarms` describes the JSON of an alarm")
}
