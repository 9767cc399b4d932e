//! The tables of `_executor` that hold the state of rule nodes: alarms and held messages.
//!
//! Each is one child table, and only the node that leads its vgroup writes it. A task there applies all operations in
//! order to what it holds in memory, and answers them once their rows are written. Its writes are bound to its Raft
//! term, so a former leader cannot change what the next one has loaded.

mod rows;
mod writer;

use arrow::array::ArrayRef;
use async_trait::async_trait;
use bytes::Bytes;
use engine::service::{CheckedStable, SystemStable};
use model::{Code, Error, Result};
use routing::layout::vgroup_for;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

pub(crate) use self::rows::{Cells, damaged};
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
    type Operation: Serialize + DeserializeOwned + Send + Sync;
    type Answer: Serialize + DeserializeOwned + Send;
    type Row: Send + Sync;

    async fn load(rules: &RuleState) -> Result<Self>;

    /// Runs before each batch of operations, and after each change of the rule catalog.
    async fn follow_catalog(&mut self, _engine: &RuleState, _changes: &mut Changes<Self>) {}

    /// Changes nothing if it fails. After a failover it may run again.
    async fn apply(
        &mut self,
        rules: &RuleState,
        operation: Self::Operation,
        changes: &mut Changes<Self>,
    ) -> Result<Self::Answer>;

    /// All columns after the key.
    fn columns(rows: &[&Self::Row]) -> Vec<ArrayRef>;
}

/// The rows that have changed in memory and are not written yet, in order, with their keys.
pub(crate) type Changes<T> = Vec<(i64, <T as StateTable>::Row)>;

/// Names a [`StateTable`] in calls between nodes.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) enum Kind {
    Alarms,
    Held,
}

impl RuleState {
    /// Creates the table's database and super table, unless they exist.
    pub(crate) async fn ensure_state_table<T: StateTable>(&self) -> Result<()> {
        if T::STABLE.find(&self.engine.metadata())?.is_none() {
            let _turn = self.engine.ddl_turn(DATABASE).await;
            if T::STABLE.find(&self.engine.metadata())?.is_none() {
                self.logs.ensure_event_tables().await?;
                self.engine.run_as_system(&T::STABLE.create_statement()).await?;
                self.logs.replicate_when_online(DATABASE.to_owned());
            }
        }
        Ok(())
    }

    /// Applies an operation on the table's leader. `None` if the table does not exist.
    pub(crate) async fn on_state_table<T: StateTable>(
        &self,
        operation: &T::Operation,
    ) -> Result<Option<T::Answer>> {
        let Some(CheckedStable { mut database, .. }) = T::STABLE.find(&self.engine.metadata())? else {
            return Ok(None);
        };
        let request = encode(&(T::KIND, operation))?;
        loop {
            match self.leaders.call(vgroup_for(&database, T::CHILD)?, request.clone()).await {
                Ok(answer) => return postcard::from_bytes(&answer).map(Some).map_err(malformed),
                Err(error) => database = self.engine.await_new_layout(&database, error).await?,
            }
        }
    }
}

fn encode(value: &impl Serialize) -> Result<Bytes> {
    postcard::to_stdvec(value).map(Bytes::from).map_err(Error::internal)
}

pub(crate) fn malformed(cause: postcard::Error) -> Error {
    Error::with(Code::BadRequest, format_args!("call about rule state: {cause}"))
        .hint("run the same release on every node")
}
