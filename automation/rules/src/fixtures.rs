//! Catalogs and files for the tests of routing and importing.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use model::Result;
use model::rules::{Call, ChainLevel, Import, MAIN, Message, Queue, QueueSettings, RuleCatalog, Uuid};
use serde_json::{Value, json};

use crate::{Context, Node, NodeType, NodeTypes, Output, ScriptSettings, Setup};

/// The built-in types and `probe`.
pub(crate) fn types() -> NodeTypes {
    let probe = NodeType { class: "test.Probe", alias: "probe", build: Probe::build };
    NodeTypes::new(ScriptSettings::default()).with(&[probe], ())
}

/// Sleeps for `sleepMs`, calls [`Call::Device`] with its own name and the metadata `error`, and then fails (`fails`),
/// makes `copies` messages, or leaves by `relations`, which default to Success.
struct Probe {
    sleep: Option<Duration>,
    fails: bool,
    copies: Option<u32>,
    relations: Option<Vec<String>>,
}

impl Probe {
    fn build(setup: &mut Setup<'_>, (): &()) -> Result<Box<dyn Node>> {
        let config = &mut *setup.config;
        Ok(Box::new(Self {
            sleep: config.integer("sleepMs", 0..=u32::MAX)?.map(|ms| Duration::from_millis(ms.into())),
            fails: config.boolean("fails")?.unwrap_or(false),
            copies: config.integer("copies", 0..=u32::MAX)?,
            relations: config.texts("relations")?,
        }))
    }
}

#[async_trait]
impl Node for Probe {
    async fn process(&self, message: Message, cx: &Context<'_>) -> Result<Output> {
        if let Some(sleep) = self.sleep {
            tokio::time::sleep(sleep).await;
        }
        let error = message.metadata.get("error").unwrap_or_default().to_owned();
        cx.call(Call::Device { database: error, name: cx.node.name.clone() }).await?;
        match (self.fails, self.copies, &self.relations) {
            (true, ..) => Err(model::Error::text(model::Code::NodeFailed, "broken")),
            (_, Some(copies), _) => Ok(Output::Split(vec![message; copies as usize])),
            (.., Some(relations)) => Ok(Output::Switch(message, relations.clone())),
            _ => Ok(Output::success(message)),
        }
    }
}

/// Main without a root chain.
pub(crate) fn catalog() -> RuleCatalog {
    let main = Queue::new(Uuid([1; 16]), MAIN.to_owned(), 1, QueueSettings::default());
    RuleCatalog { revision: 0, queues: vec![Arc::new(main)], chains: Vec::new() }
}

/// An import by `ann` that overwrites.
pub(crate) fn import_of(catalog: &RuleCatalog) -> Import<'_> {
    static NO_LINKS: BTreeMap<String, String> = BTreeMap::new();
    let seed = catalog.chains.len() as u64;
    Import {
        catalog,
        user: "ann",
        name: None,
        overwrites: true,
        stubs_unsupported: false,
        links: &NO_LINKS,
        level: ChainLevel::Current,
        now_ns: 0,
        seed,
    }
}

pub(crate) fn node_json(name: &str, kind: &str, configuration: Value) -> Value {
    json!({"name": name, "type": kind, "configuration": configuration})
}

/// The first of `nodes` is the first node.
pub(crate) fn chain_file(
    name: &str,
    nodes: impl IntoIterator<Item = Value>,
    links: &[(usize, &str, usize)],
) -> Value {
    let link = |(from, relation, to): &(usize, &str, usize)| json!({"fromIndex": from, "toIndex": to, "type": relation});
    let (nodes, connections) = (Vec::from_iter(nodes), Vec::from_iter(links.iter().map(link)));
    json!({"ruleChain": {"name": name}, "metadata": {"firstNodeIndex": 0, "nodes": nodes, "connections": connections}})
}
