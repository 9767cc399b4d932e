//! Rule chains and their queues.
//!
//! A [`Fixture`] has the super table `d.m (ts, v, site)` with ten tables, and the topic `readings` on it.

mod alarms;
mod alerts;
mod catalog;
mod cli;
mod executors;
mod external;
mod files;
mod first_chain;
mod ingest;
mod mail;
mod nodes;
mod queues;
mod rest;
mod routing;
mod rpc;
mod scripts;
mod thingsboard;
mod timed;

use serde_json::{Value, json};

pub(crate) use crate::integrations::{Fixture, Session};
use crate::support::{query, wait_for};

/// Builds the file of one chain. Its first node is the one that is added first.
#[derive(Clone, Debug)]
pub(crate) struct Chain {
    name: String,
    nodes: Vec<Value>,
    connections: Vec<Value>,
}

impl Chain {
    pub(crate) fn new(name: &str) -> Self {
        Self { name: name.to_owned(), nodes: Vec::new(), connections: Vec::new() }
    }

    /// Adds a node. `class` lacks the prefix `org.thingsboard.rule.engine.`.
    pub(crate) fn node(mut self, name: &str, class: &str, configuration: Value) -> Self {
        let mut node = json!({"type": format!("org.thingsboard.rule.engine.{class}"), "name": name});
        node["configuration"] = configuration;
        self.nodes.push(node);
        self
    }

    /// Adds a node that runs JavaScript.
    pub(crate) fn script(self, name: &str, class: &str, script: &str) -> Self {
        self.node(name, class, json!({"scriptLang": "JS", "jsScript": script}))
    }

    /// Adds a node that posts the data of each message to `url`.
    pub(crate) fn post(self, name: &str, url: &str) -> Self {
        let configuration = json!({"restEndpointUrlPattern": url, "requestMethod": "POST"});
        self.node(name, "rest.TbRestApiCallNode", configuration)
    }

    /// Sets a member of the last node, such as `queueName`.
    pub(crate) fn with(mut self, key: &str, value: impl Into<Value>) -> Self {
        self.nodes.last_mut().unwrap()[key] = value.into();
        self
    }

    /// Connects two nodes that have been added.
    pub(crate) fn link(mut self, from: &str, relation: &str, to: &str) -> Self {
        let index = |name: &str| self.nodes.iter().position(|node| node["name"] == name).unwrap();
        let connection = json!({"fromIndex": index(from), "toIndex": index(to), "type": relation});
        self.connections.push(connection);
        self
    }

    pub(crate) fn json(&self) -> Value {
        let first = (!self.nodes.is_empty()).then_some(0);
        json!({
            "ruleChain": {"name": self.name},
            "metadata": {"firstNodeIndex": first, "nodes": self.nodes, "connections": self.connections},
        })
    }

    /// The statement that creates or replaces it, with `options` in its WITH clause.
    pub(crate) fn statement(&self, options: &str) -> String {
        let with = if options.is_empty() { String::new() } else { format!(" WITH ({options})") };
        format!("CREATE OR REPLACE RULE CHAIN FROM JSON {}{with}", literal(&self.json().to_string()))
    }
}

/// `text` as an SQL string.
pub(crate) fn literal(text: &str) -> String {
    format!("'{}'", text.replace('\\', r"\\").replace('\'', r"\'"))
}

impl Session {
    /// Creates or replaces `chain`, and makes it the root chain of `queue`.
    pub(crate) async fn set_root(&self, queue: &str, chain: &Chain) {
        self.run(&chain.statement(&format!("'root' = true, 'queue' = '{queue}'"))).await;
        self.await_chains().await;
    }

    /// Waits until the live executors, if there are any, have the newest version of every chain.
    pub(crate) async fn await_chains(&self) {
        wait_for("the executors have the chains", || async {
            !self.column::<String>("SHOW RULE CHAINS", "state").await.contains(&"Pending".to_owned())
                || self.column::<String>("SHOW EXECUTORS", "service_id").await.is_empty()
        })
        .await;
    }

    /// Creates a queue that feeds all rows of `readings` to `chain`. `properties` may override its pack timeout of a
    /// minute.
    pub(crate) async fn create_queue(&self, queue: &str, properties: &str, chain: &Chain) {
        let timeout = "'packProcessingTimeout' = 60000";
        let defaults = ["'partitions' = 2", timeout].into_iter();
        let defaults = defaults.filter(|default| !properties.contains(default.split(' ').next().unwrap()));
        let all = Vec::from_iter(defaults.chain(Some(properties).filter(|text| !text.is_empty())));
        self.run(&format!("CREATE QUEUE {queue} WITH ({})", all.join(", "))).await;
        self.set_root(queue, chain).await;
        self.run(&format!("ALTER QUEUE {queue} BIND TOPIC readings FROM EARLIEST")).await;
    }

    /// A column of the queue's row in SHOW QUEUES.
    pub(crate) async fn of_queue<T: client::FromValue>(&self, queue: &str, column: &str) -> Option<T> {
        let rows = query(&self.0, "SHOW QUEUES").await;
        let row = rows.iter().find(|row| row.by_name::<String>("name").unwrap() == queue)?;
        row.by_name(column).unwrap()
    }

    /// Waits until a counter of SHOW QUEUES is `expected`.
    pub(crate) async fn await_queue(&self, queue: &str, column: &str, expected: i64) {
        wait_for(&format!("{column} of {queue} is {expected}"), || async {
            self.of_queue(queue, column).await == Some(expected)
        })
        .await;
    }

    /// Waits until the queue has committed everything that has been written.
    pub(crate) async fn drain(&self, queue: &str) {
        self.await_queue(queue, "lag_versions", 0).await;
    }
}
