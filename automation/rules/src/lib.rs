//! Rule chains: reads ThingsBoard's files, and passes a message from node to node. In this crate, a node is a rule node.
//!
//! Nodes reach the server, the clock and randomness only through [`Services`]. This crate knows no queue and opens no
//! connection: the executor has the queues and the nodes that call other systems.
//! A program that uses it must call [`serve_if_script_process`].
//!
//! Each module imports only those after it:
//!
//! 1. `route`, `chain`: pass a message through the chains of a catalog.
//! 2. `file`: imports and exports chains, and builds their nodes.
//! 3. `fixtures`: chain files for tests.
//! 4. `node_types`, `nodes`: the registry of node types, and the built-in ones.
//! 5. `node`, `context`, `output`: what a node implements, can reach and returns.
//! 6. `script_lane`, `script`: run JavaScript and TBEL in child processes, in batches and in order.
//! 7. `script_settings`, `template`, `perimeter`, `journal`, `nested`, `json_number`: what nodes and scripts share.

// Cargo would report it as unused.
use workspace_hack as _;

mod chain;
mod context;
mod file;
#[cfg(test)]
mod fixtures;
mod journal;
mod json_number;
mod nested;
mod node;
mod node_types;
mod nodes;
mod output;
mod perimeter;
mod route;
mod script;
mod script_lane;
mod script_settings;
mod template;
#[cfg(test)]
mod testing;

pub use chain::{BackgroundNode, Chains, NodeTiming};
pub use context::{Context, NodeInfo, Services};
pub use file::{Compiler, join_files};
pub use journal::{Attempt, Journal};
pub use node::{Background, Node, NodeType, Setup};
pub use node_types::NodeTypes;
pub use output::{FAILURE, Output, SUCCESS};
pub use route::{Failure, Outcome, Progress};
pub use script::serve_if_script_process;
pub use script_lane::ScriptLane;
pub use script_settings::ScriptSettings;
pub use template::Template;

#[cfg(test)]
mod tests {
    #[test]
    fn no_module_imports_a_higher_layer() {
        assert_eq!(layers::violations(env!("CARGO_MANIFEST_DIR")).unwrap(), [""; 0]);
    }
}
