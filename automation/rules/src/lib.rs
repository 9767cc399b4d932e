//! Rule chains: reads ThingsBoard's files, and passes a message from node to node.
//!
//! Nodes reach the server, the clock and randomness only through [`Services`]. This crate knows no queue and opens no
//! connection: the executor has the queues and the nodes that call other systems.

mod chain;
mod context;
mod file;
#[cfg(test)]
mod fixtures;
mod node;
mod nodes;
mod route;
mod script;
mod template;
#[cfg(test)]
mod testing;

pub use chain::{BackgroundNode, Chains, NodeTiming, NodeTypes};
pub use context::{Context, NodeInfo, Services};
pub use file::{Compiler, join_files};
pub use node::{Background, FAILURE, Node, NodeType, Output, SUCCESS, Setup};
pub use route::{Failure, Outcome, Progress};
pub use script::ScriptSettings;
pub use template::Template;
