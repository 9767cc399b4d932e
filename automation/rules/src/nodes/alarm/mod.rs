//! The nodes that create, clear and check alarms.

mod clear;
mod create;
mod status_filter;
#[cfg(test)]
mod tests;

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
/// The metadata that tells what has happened to the alarm in a message.
const FLAGS: [&str; 3] = ["isNewAlarm", "isExistingAlarm", "isClearedAlarm"];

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

impl Subject<'_> {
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

    /// FNV-1a of the message, the node and the queue. It is stored, so it must not depend on the build.
    fn cause(&self) -> u64 {
        let Message { id, ts_ns, .. } = self.message;
        let bytes = id.0.into_iter().chain(ts_ns.to_le_bytes()).chain(self.cx.node.id.node.to_le_bytes());
        bytes
            .chain(self.cx.queue.map_or(0, |queue| queue.mark).to_le_bytes())
            .fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3))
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

/// The message with `alarm` as its data, and `flag` as the only one of [`FLAGS`].
fn output(message: Message, alarm: &Alarm, flag: &str, relation: &'static str) -> Output {
    let mut message = Message { kind: "ALARM".into(), ..message.with_data(alarm.to_json()) };
    FLAGS.iter().for_each(|flag| drop(message.metadata.remove(flag)));
    message.metadata.set(flag, "true");
    Output::Next(message, relation.into())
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
        .hint("docs/alarms.md describes the JSON of an alarm")
}
