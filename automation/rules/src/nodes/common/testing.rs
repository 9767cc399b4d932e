//! Shorthands for the tests of nodes.

use model::rules::{Device, Message, Point, Reply, Scope};
use serde_json::Value;

use crate::script_settings::ScriptSettings;
use crate::testing::{TestNode, TestServices, device, message};

/// A node whose configuration has version 0 and causes no warning.
pub(crate) fn node(kind: &str, config: Value) -> TestNode {
    versioned(kind, 0, config)
}

pub(crate) fn versioned(kind: &str, version: u32, config: Value) -> TestNode {
    let node = TestNode::build_with(kind, version, config, ScriptSettings::default()).unwrap();
    assert_eq!(node.warnings, [""; 0]);
    node
}

/// The error of an invalid configuration.
pub(crate) fn refusal(kind: &str, config: Value) -> String {
    TestNode::build(kind, config).err().unwrap().message().to_owned()
}

pub(crate) fn with_metadata(data: &str, pairs: &[(&str, &str)]) -> Message {
    Message { metadata: pairs.iter().copied().collect(), ..message(data) }
}

pub(crate) fn at(ts_ms: i64, data: &str) -> Message {
    Message { ts_ns: ts_ms * 1_000_000, ..message(data) }
}

pub(crate) fn point(key: &str, ts_ms: i64, value: &str) -> Point {
    Point { key: key.to_owned(), ts_ms, value: value.to_owned() }
}

/// The table `name` with these tags.
pub(crate) fn table(name: &str, tags: &[(Scope, &str, &str)]) -> Reply {
    let attributes =
        tags.iter().map(|(scope, key, json)| (*scope, (*key).to_owned(), (*json).to_owned())).collect();
    Reply::Device(Some(Box::new(Device { originator: device(name), created_ms: 5, label: None, attributes })))
}

impl TestNode {
    /// The relation of a node that reads nothing from the server.
    pub(crate) async fn relation(&self, message: Message) -> String {
        self.next(message, &TestServices::default()).await.0
    }

    /// The result of a node that reads nothing from the server.
    pub(crate) async fn output(&self, message: Message) -> Message {
        let (relation, message) = self.next(message, &TestServices::default()).await;
        assert_eq!(relation, "Success");
        message
    }

    /// Asserts that the node fails with an error that contains `text`.
    pub(crate) async fn assert_fails(&self, message: Message, services: &TestServices, text: &str) {
        let error = self.process(message, services).await.unwrap_err();
        assert!(error.message().contains(text), "{error}");
    }
}
