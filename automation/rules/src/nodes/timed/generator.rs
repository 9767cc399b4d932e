//! `generator`: makes a message in each period.
//!
//! With a `msgCount`, the node saves each message before it emits it. So whichever executor runs it next goes on with
//! the count, and at most repeats that message.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use model::fields::Fields;
use model::rules::{Call, EntityType, HeldCall, Message, Metadata, Originator, Reply, Uuid};
use model::{Code, Error, Result};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::held::call;
use super::{SECONDS_MAX, now_ms, own_originator, retrying};
use crate::context::Context;
use crate::node::{Background, Node, Setup};
use crate::output::{FAILURE, Output, SUCCESS};
use crate::script::{Change, Script, Signature};

pub(crate) const CLASS: &str = "debug.TbMsgGeneratorNode";
pub(crate) const ID_KEY: &str = "originatorId";
const TYPE_KEY: &str = "originatorType";
const DEFAULT_SCRIPT: &str =
    "return {msg: {temp: 42, humidity: 77}, metadata: {data: 40}, msgType: 'POST_TELEMETRY_REQUEST'};";
/// The most JSON that a message may take, so that it fits into the saved state and into a queue.
const MESSAGE_BYTES_MAX: usize = 60_000;

/// The originator of the messages.
enum Source {
    Node,
    Chain,
    Database(String),
    Table { database: String, name: String },
}

struct Generator {
    /// 0 means no limit.
    count: u32,
    period_sec: u32,
    source: Source,
    script: Script,
}

#[derive(Default, Serialize, Deserialize)]
struct State {
    made: u32,
    last: Option<Message>,
    /// The relation of `last`, until it has been emitted.
    unsent: Option<String>,
}

pub(super) fn build(setup: &mut Setup<'_>, (): &()) -> Result<Box<dyn Node>> {
    Ok(Box::new(Generator {
        count: setup.config.integer("msgCount", 0..=u32::MAX)?.unwrap_or(0),
        period_sec: setup.config.integer("periodInSeconds", 1..=SECONDS_MAX)?.unwrap_or(1),
        source: source(setup.config)?,
        script: Script::of_config_or(setup, "jsScript", "tbelScript", Signature::Generator, DEFAULT_SCRIPT)?,
    }))
}

fn source(config: &mut Fields) -> Result<Source> {
    let kind = config.text(TYPE_KEY)?.unwrap_or_else(|| EntityType::RuleNode.name().to_owned());
    let entity = EntityType::ALL.into_iter().find(|entity| entity.name().eq_ignore_ascii_case(&kind));
    let id = config.text(ID_KEY)?;
    let is_foreign = id.as_ref().is_some_and(|id| id.parse::<Uuid>().is_ok());
    Ok(match (entity, id) {
        (Some(EntityType::RuleNode), _) => Source::Node,
        (Some(EntityType::RuleChain), _) => Source::Chain,
        (Some(EntityType::Tenant), Some(id)) if !is_foreign => Source::Database(id),
        (Some(EntityType::Tenant), _) | (_, None) => {
            config.warn(ID_KEY, "names no database or table, so the node itself is the originator");
            Source::Node
        }
        (_, Some(id)) if is_foreign => {
            let text = format!("the originator belongs to another server: {TYPE_KEY}={kind} {ID_KEY}={id}");
            return Err(Error::text(Code::NodeUnsupported, text)
                .hint(format!("name a table with --link {id}=DATABASE.TABLE")));
        }
        (Some(EntityType::Device), Some(id)) => {
            let names = id.split_once('.').ok_or_else(|| config.invalid(ID_KEY, "must be database.table"))?;
            Source::Table { database: names.0.to_owned(), name: names.1.to_owned() }
        }
        _ => return Err(config.invalid(TYPE_KEY, "must be one of RULE_NODE, RULE_CHAIN, TENANT, DEVICE")),
    })
}

/// Makes `target` the originator in a configuration: a `database.table`, or a database in place of a tenant.
pub(crate) fn set_originator(config: &mut Map<String, Value>, target: &str) {
    let is_tenant = config.get(TYPE_KEY).and_then(Value::as_str) == Some(EntityType::Tenant.name());
    if !is_tenant || target.contains('.') {
        config.insert(TYPE_KEY.to_owned(), EntityType::Device.name().into());
    }
    config.insert(ID_KEY.to_owned(), target.into());
}

#[async_trait]
impl Node for Generator {
    async fn process(&self, _: Message, _: &Context<'_>) -> Result<Output> {
        Err(Error::with(Code::NodeFailed, "a generator takes no input").hint("remove the connection to it"))
    }

    fn background(&self) -> Option<Background> {
        Some(Background::Singleton)
    }

    async fn run(&self, cx: &Context<'_>) {
        let mut state = retrying(cx, || self.load(cx)).await;
        let period_ms = i64::from(self.period_sec) * 1_000;
        let mut due_ms = state.last.as_ref().map_or_else(|| now_ms(cx), Message::ts_ms) + period_ms;
        loop {
            if let (Some(relation), Some(message)) = (state.unsent.take(), &state.last) {
                let queued = cx.leaving(message.clone(), &relation);
                retrying(cx, || cx.emit(queued.clone())).await;
                retrying(cx, || self.save(cx, &state)).await;
            }
            if self.count > 0 && state.made >= self.count {
                return;
            }
            let wait_ms = (due_ms - now_ms(cx)).clamp(0, period_ms);
            tokio::time::sleep(Duration::from_millis(wait_ms.unsigned_abs())).await;
            // Periods that were missed are not made up for.
            due_ms = if now_ms(cx) - due_ms < period_ms { due_ms } else { now_ms(cx) } + period_ms;
            let (message, relation) = self.next(cx, state.last.take()).await;
            state = State {
                made: state.made.saturating_add(1),
                last: Some(message),
                unsent: Some(relation.into()),
            };
            retrying(cx, || self.save(cx, &state)).await;
        }
    }
}

impl Generator {
    /// The next message and its relation. After a failure, that is the previous message with the error.
    async fn next(&self, cx: &Context<'_>, previous: Option<Message>) -> (Message, &'static str) {
        let (id, ts_ns, originator) = (cx.services.new_id(), cx.services.now_ns(), own_originator(cx));
        let (kind, data, mut metadata) = match previous {
            Some(Message { kind, data, metadata, .. }) => (kind, data, metadata),
            None => ("".into(), "{}".into(), Metadata::default()),
        };
        metadata.remove("error");
        let mut previous = Message { id, ts_ns, kind, originator, data, metadata, is_stored: false };
        match self.make(cx, previous.clone()).await {
            Ok(message) => (message, SUCCESS),
            Err(error) => {
                previous.metadata.set("error", error.to_string());
                (previous, FAILURE)
            }
        }
    }

    async fn make(&self, cx: &Context<'_>, previous: Message) -> Result<Message> {
        let originator = self.originator(cx).await?;
        let change: Change = cx.run_script(&self.script, &previous).await?;
        let message = change.apply(previous).with_originator(originator);
        let bytes = serde_json::to_vec(&message).map_err(Error::internal)?.len();
        if bytes > MESSAGE_BYTES_MAX {
            return Err(Error::with(Code::RuleLimit, format_args!("generated message of {bytes} bytes"))
                .hint(format!("return at most {MESSAGE_BYTES_MAX} bytes")));
        }
        Ok(message)
    }

    async fn originator(&self, cx: &Context<'_>) -> Result<Arc<Originator>> {
        let named = |entity, database: &str, name: &str| {
            let (database, name) = (database.to_owned(), name.to_owned());
            Ok(Arc::new(Originator { entity, database, name, stable: String::new() }))
        };
        match &self.source {
            Source::Node => Ok(own_originator(cx)),
            Source::Chain => named(EntityType::RuleChain, "", &cx.node.chain_name),
            Source::Database(name) => named(EntityType::Tenant, name, name),
            Source::Table { database, name } => {
                match cx.call(Call::Device { database: database.clone(), name: name.clone() }).await? {
                    Reply::Device(Some(device)) => Ok(device.originator),
                    _ => Err(Error::with(Code::TableNotExist, format_args!("{database}.{name}"))),
                }
            }
        }
    }

    async fn load(&self, cx: &Context<'_>) -> Result<State> {
        if self.count > 0
            && let Reply::Json(state) = call(cx, HeldCall::LoadState).await?
        {
            return serde_json::from_str(&state).map_err(|_| {
                Error::with(Code::Damaged, "the saved state of a generator")
                    .hint("rename the node to start again")
            });
        }
        Ok(State::default())
    }

    async fn save(&self, cx: &Context<'_>, state: &State) -> Result<()> {
        if self.count > 0 {
            call(cx, HeldCall::SaveState(serde_json::to_string(state).map_err(Error::internal)?)).await?;
        }
        Ok(())
    }
}
