//! The tables of `_executor` that hold the state of rule nodes: alarms and held messages.
//!
//! Each is one child table, and only the node that leads its vgroup writes it. A task there applies all operations in
//! order to what it holds in memory, and answers them once their rows are written. Its writes are bound to its Raft
//! term, so a former leader cannot change what the next one has loaded. A change applies once, whether a node resends it (`batch`)
//! or an executor does (`resends`, `receipts`).

mod batch;
mod caller;
mod receipts;
mod recent;
mod resends;
mod round;
mod rows;
mod writer;

use std::hash::Hash;

use arrow::array::ArrayRef;
use async_trait::async_trait;
use engine::service::{CheckedStable, SystemStable};
use model::{Code, Error, Result};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

pub(crate) use self::batch::Header;
#[cfg(test)]
pub(crate) use self::receipts::RECEIPTS;
pub(crate) use self::recent::Recent;
pub(crate) use self::rows::damaged;
pub(crate) use self::writer::Writer;
use crate::service::RuleState;

pub(crate) const DATABASE: &str = "_executor";
/// A state table's tag. It has no meaning, but a super table needs one.
pub(crate) const TAG: (&str, model::DataType) = ("part", model::DataType::BigInt);
/// The first column of a state table is a key and no time. It is at least 150 years after the epoch, so that KEEP never
/// removes a row that is still needed.
pub(crate) const KEY_OFFSET_NS: i64 = 150 * 365 * 86_400 * 1_000_000_000;

/// What a leader holds in memory of a table.
#[async_trait]
pub(crate) trait StateTable: Sized + Send + 'static {
    const KIND: Kind;
    const STABLE: SystemStable;
    /// The name of its only child table.
    const CHILD: &'static str;
    /// The child table with its receipts. One write can reach only one vgroup, so this name has the same hash as
    /// [`Self::CHILD`]: no number of vgroups and no split separates the two.
    const RECEIPTS_CHILD: &'static str;
    type Operation: Serialize + DeserializeOwned + Send + Sync;
    type Answer: Serialize + DeserializeOwned + Send;
    type Row: Send + Sync;
    /// Receipts store it, so its encoding is part of the format.
    type Subject: Copy + Eq + Hash + Serialize + DeserializeOwned + Send + Sync;

    async fn load(rules: &RuleState) -> Result<Self>;

    /// Runs before each batch of operations, and after each change of the rule catalog.
    async fn follow_catalog(&mut self, _engine: &RuleState, _changes: &mut Changes<Self>) {}

    /// Whether the operation can change a row.
    fn is_change(operation: &Self::Operation) -> bool;

    /// What an executor's change is about, if only its id can tell that it is resent.
    fn subject_of(operation: &Self::Operation) -> Option<Self::Subject>;

    /// An operation that fails may run again.
    async fn apply(
        &mut self,
        rules: &RuleState,
        operation: Self::Operation,
        changes: &mut Changes<Self>,
    ) -> Result<Self::Answer>;

    /// The answer to a resent change that is already applied, perhaps by an earlier leader.
    async fn recall(
        &mut self,
        rules: &RuleState,
        operation: Self::Operation,
        changes: &Changes<Self>,
    ) -> Result<Self::Answer>;

    /// All columns after the key.
    fn columns(rows: &[&Self::Row]) -> Vec<ArrayRef>;
}

/// The rows that have changed in memory and are not written yet, in order, with their keys.
pub(crate) type Changes<T> = Vec<(i64, <T as StateTable>::Row)>;

/// Names a [`StateTable`] in calls between nodes, and in the tag of its receipts.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) enum Kind {
    Alarms,
    Held,
    /// No table: it asks the leader of the alarms for the status of the alerts.
    Alerts,
}

impl RuleState {
    /// Creates the table's database and super table, unless they exist.
    pub(crate) async fn ensure_state_table<T: StateTable>(&self) -> Result<()> {
        self.logs.ensure_executor_stable(&T::STABLE).await
    }
}

fn locate<T: StateTable>(rules: &RuleState) -> Result<CheckedStable> {
    let dropped = || Error::with(Code::Conflict, format_args!("{} was dropped", T::STABLE.name));
    T::STABLE.find(&rules.engine.metadata())?.ok_or_else(dropped)
}

pub(crate) fn encode(value: &impl Serialize) -> Result<Vec<u8>> {
    postcard::to_vec(value).map_err(Error::internal)
}

pub(crate) fn malformed(cause: impl std::fmt::Display) -> Error {
    Error::with(Code::BadRequest, format_args!("call about rule state: {cause}"))
        .hint("run the same release on every node")
}
