//! The server's side of the rule engine: the catalog of queues and chains, the queues' logs, and the calls of nodes.
//!
//! It runs no chain. Executors do that, and only the [`model::rules::ChainCompiler`] understands a chain's nodes.

mod alarms;
mod calls;
mod catalog;
mod data;
mod held;
pub(crate) mod log;
mod replicas;
mod state;

pub(crate) use self::calls::RuleCalls;
pub(crate) use self::data::device_originator;
pub(crate) use self::state::RuleState;

pub use self::alarms::{AlarmCount, AlarmFilter, ListedAlarm};
pub(crate) use self::catalog::to_properties;
pub use self::catalog::{ChainSnapshot, ImportOptions, ImportedChain, NodeEdit};
pub use self::data::history_sql;
