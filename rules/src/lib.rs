//! Rule chains: reads ThingsBoard's files, and passes a message from node to node.
//!
//! Nodes reach the server, the clock and randomness only through [`Services`]. This crate knows no queue and opens no
//! connection: the executor has the queues and the nodes that call other systems.

mod context;
mod node;

pub use context::{Context, NodeInfo, Services};
pub use node::{Background, FAILURE, Node, NodeType, Output, SUCCESS, Setup};
