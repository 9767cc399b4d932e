//! Rule chains: the cost of a message, the delay of an alarm, and memory under a backlog.

mod alarm;
mod backlog;
mod throughput;

use client::Connection;
use serde_json::{Value, json};

use super::Bench;
use crate::error::Result;
use crate::figures::Line;
use crate::peer::tidemark::run as run_sql;

/// A node's class and configuration, and the relation by which messages go on to the next node.
type Step = (&'static str, Value, &'static str);

/// Measures all of them.
pub async fn run(bench: &Bench) -> Result<Vec<Line>> {
    let mut lines = throughput::run(bench).await?;
    lines.push(alarm::run(bench).await?);
    lines.push(backlog::run(bench).await?);
    Ok(lines)
}

fn type_switch() -> Step {
    ("filter.TbMsgTypeSwitchNode", json!({}), "Post telemetry")
}

fn filter(script: &str) -> Step {
    ("filter.TbJsFilterNode", json!({ "scriptLang": "JS", "jsScript": script }), "True")
}

fn save() -> Step {
    ("telemetry.TbMsgTimeseriesNode", json!({}), "Success")
}

/// Makes `steps` the root chain of Main.
async fn set_root(connection: &Connection, steps: &[Step]) -> Result<()> {
    let node = |(class, configuration, _): &Step| json!({ "type": format!("org.thingsboard.rule.engine.{class}"), "name": class, "configuration": configuration });
    let connection_to = |(from, (.., relation)): (usize, &Step)| json!({ "fromIndex": from, "toIndex": from + 1, "type": relation });
    let connections = steps.iter().enumerate().take(steps.len().saturating_sub(1)).map(connection_to);
    let metadata = json!({
        "firstNodeIndex": 0,
        "nodes": Vec::from_iter(steps.iter().map(node)),
        "connections": Vec::from_iter(connections),
    });
    // The scripts here have no quote or backslash.
    let file = json!({ "ruleChain": { "name": "bench" }, "metadata": metadata });
    run_sql(connection, &format!("CREATE RULE CHAIN FROM JSON '{file}' WITH ('root' = true)")).await
}
