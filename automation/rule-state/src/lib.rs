//! The server's side of the rule engine: the catalog of queues and chains, alerts, alarms, held messages, and the calls
//! of nodes.
//!
//! It runs no chain. Executors do that, and only the [`model::rules::ChainCompiler`] understands a chain's nodes.
//!
//! A module imports only those that are listed after it:
//!
//! 1. `show`, `tables`, `catalog`, `calls`: SQL, the REST API and the calls of executors.
//! 2. `leader`, `cleanup`, `drop_guard`: what concerns both state tables.
//! 3. `alerts`: their statements, and the tasks that turn their topics into alarms.
//! 4. `alarms`, `held`, `data`: the two state tables, and the originators' tables.
//! 5. `state`, `log`: the writer of a state table, and the writes to a queue.
//! 6. `service`: the shared state.

mod alarms;
mod alerts;
mod calls;
mod catalog;
mod cleanup;
mod data;
mod drop_guard;
#[cfg(test)]
mod frozen_tests;
mod held;
mod leader;
mod log;
mod service;
mod show;
mod state;
mod tables;

pub use alarms::{AlarmCount, AlarmFilter, ListedAlarm};
pub use alerts::{AlertSupervisor, ListedAlert};
pub use catalog::{
    ChainChange, ChainEdit, ChainSnapshot, ImportOptions, ImportedChain, NewNode, NodeConnection,
};
pub use leader::StateLeader;
pub use log::LogWrite;
pub use service::RuleState;

#[cfg(test)]
mod tests {
    #[test]
    fn no_module_imports_a_higher_layer() {
        assert_eq!(layers::violations(env!("CARGO_MANIFEST_DIR")).unwrap(), [""; 0]);
        assert_eq!(layers::module_violations(env!("CARGO_MANIFEST_DIR"), "alerts").unwrap(), [""; 0]);
    }
}
