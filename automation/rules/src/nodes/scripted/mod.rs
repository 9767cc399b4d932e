//! The nodes whose behaviour is a script.

mod filter;
mod log;
mod switch;
#[cfg(test)]
mod tests;
mod transform;

use model::Result;

use crate::node::{NodeType, Setup};
use crate::script::{Script, Signature};

pub(crate) const TYPES: &[NodeType] = &[
    NodeType { class: "filter.TbJsFilterNode", alias: "script filter", build: filter::build },
    NodeType { class: "filter.TbJsSwitchNode", alias: "switch", build: switch::build },
    NodeType { class: "transform.TbTransformMsgNode", alias: "script transform", build: transform::build },
    NodeType { class: "action.TbLogNode", alias: "log", build: log::build },
];

const JS_KEY: &str = "jsScript";
const TBEL_KEY: &str = "tbelScript";

fn script(setup: &mut Setup<'_>) -> Result<Script> {
    Script::of_config(setup, JS_KEY, TBEL_KEY, Signature::Message)
}
