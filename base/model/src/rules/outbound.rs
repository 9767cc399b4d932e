//! The rule nodes that call other systems.

use serde_json::Value;

use super::Chain;

/// The class, without its package prefix, and the alias of each such node type.
pub const OUTBOUND_NODES: [(&str, &str); 4] = [
    ("rest.TbRestApiCallNode", "rest api call"),
    ("mqtt.TbMqttNode", "mqtt"),
    ("kafka.TbKafkaNode", "kafka"),
    ("mail.TbSendEmailNode", "send email"),
];

impl Chain {
    /// Whether one of its nodes is among the [`OUTBOUND_NODES`]. True if its document cannot be read.
    #[must_use]
    pub fn calls_other_systems(&self) -> bool {
        let Ok(document) = serde_json::from_str::<Value>(&self.document.0) else { return true };
        let nodes = document.pointer("/metadata/nodes").and_then(Value::as_array);
        nodes.into_iter().flatten().filter_map(|node| node.get("type")?.as_str()).any(|kind| {
            OUTBOUND_NODES
                .iter()
                .any(|(class, alias)| kind.ends_with(class) || kind.eq_ignore_ascii_case(alias))
        })
    }
}
