//! The tables of `_executor` that hold the state of rule nodes: alarms and held messages.
//!
//! Each is one child table, and only the node that leads its vgroup writes it. A task there applies all operations in
//! order to what it holds in memory, and answers them once their rows are written. Its writes are bound to its Raft
//! term, so a former leader cannot change what the next one has loaded.

mod drop_guard;
mod rows;
mod writer;

use std::fmt;
use std::sync::{Arc, Weak};

use arrow::array::ArrayRef;
use async_trait::async_trait;
use bytes::Bytes;
use model::{Code, Error, Result, VgroupId};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

pub(super) use self::rows::{Cells, damaged};
use self::writer::Writer;
use super::alarms::{Alarms, Outbox};
use super::held::HeldMessages;
use crate::engine::Engine;
use crate::routing::layout::vgroup_for;
use crate::routing::{LeaderHandler, Leaders};
use crate::system_stable::{CheckedStable, SystemStable};

pub(super) const DATABASE: &str = "_executor";
/// A state table's tag. It has no meaning, but a super table needs one.
pub(super) const TAG: (&str, model::DataType) = ("part", model::DataType::BigInt);
/// The first column of a state table is a key and no time. It is at least 150 years after the epoch, so that KEEP never
/// removes a row that is still needed.
pub(super) const KEY_OFFSET_NS: i64 = 150 * 365 * 86_400 * 1_000_000_000;

/// What a leader holds in memory of a table.
#[async_trait]
pub(super) trait StateTable: Sized + Send + 'static {
    const KIND: Kind;
    const STABLE: SystemStable;
    /// The name of its only child table.
    const CHILD: &'static str;
    type Operation: Serialize + DeserializeOwned + Send + Sync;
    type Answer: Serialize + DeserializeOwned + Send;
    type Row: Send + Sync;

    async fn load(engine: &Engine) -> Result<Self>;

    /// Runs before each batch of operations, and after each change of the rule catalog.
    async fn follow_catalog(&mut self, _engine: &Engine, _changes: &mut Changes<Self>) {}

    /// Changes nothing if it fails. After a failover it may run again.
    async fn apply(
        &mut self,
        engine: &Engine,
        operation: Self::Operation,
        changes: &mut Changes<Self>,
    ) -> Result<Self::Answer>;

    /// All columns after the key.
    fn columns(rows: &[&Self::Row]) -> Vec<ArrayRef>;
}

/// The rows that have changed in memory and are not written yet, in order, with their keys.
pub(super) type Changes<T> = Vec<(i64, <T as StateTable>::Row)>;

/// Names a [`StateTable`] in calls between nodes.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) enum Kind {
    Alarms,
    Held,
}

/// This node's part in the state tables. It starts no task before first use.
pub(crate) struct RuleState {
    pub(super) engine: Weak<Engine>,
    pub(super) alarm_events: Outbox,
    leaders: Arc<dyn Leaders>,
    alarms: Writer<Alarms>,
    held: Writer<HeldMessages>,
}

impl RuleState {
    pub(crate) fn new(leaders: Arc<dyn Leaders>, engine: &Weak<Engine>) -> Self {
        leaders.set_handler(Weak::<Engine>::clone(engine));
        let (alarms, held) = (Writer::new(), Writer::new());
        Self { engine: engine.clone(), alarm_events: Outbox::default(), leaders, alarms, held }
    }
}

impl fmt::Debug for RuleState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RuleState").finish_non_exhaustive()
    }
}

impl Engine {
    /// Deletes old alarms, and gives up the held messages of nodes that are gone.
    pub(crate) async fn clean_up_rule_state(&self) {
        if let Err(error) = self.expire_alarms().await {
            tracing::warn!(%error, "cannot delete expired alarms");
        }
        if let Err(error) = self.check_held_messages().await {
            tracing::warn!(%error, "cannot check the held messages");
        }
    }

    /// Creates the table's database and super table, unless they exist.
    pub(super) async fn ensure_state_table<T: StateTable>(&self) -> Result<()> {
        if T::STABLE.find(&self.metadata())?.is_none() {
            let _turn = self.schemaless.ddl_turn(DATABASE).await;
            if T::STABLE.find(&self.metadata())?.is_none() {
                self.ensure_event_tables().await?;
                self.run_as_system(&T::STABLE.create_statement()).await?;
                self.replicate_when_online(DATABASE.to_owned());
            }
        }
        Ok(())
    }

    /// Applies an operation on the table's leader. `None` if the table does not exist.
    pub(super) async fn on_state_table<T: StateTable>(
        &self,
        operation: &T::Operation,
    ) -> Result<Option<T::Answer>> {
        let Some(CheckedStable { mut database, .. }) = T::STABLE.find(&self.metadata())? else {
            return Ok(None);
        };
        let request = encode(&(T::KIND, operation))?;
        loop {
            match self.rule_state.leaders.call(vgroup_for(&database, T::CHILD)?, request.clone()).await {
                Ok(answer) => return postcard::from_bytes(&answer).map(Some).map_err(malformed),
                Err(error) => database = self.await_new_layout(&database, error).await?,
            }
        }
    }
}

#[async_trait]
impl LeaderHandler for Engine {
    async fn answer(&self, vgroup: VgroupId, request: Bytes) -> Result<Bytes> {
        let state = &self.rule_state;
        match postcard::take_from_bytes(&request).map_err(malformed)? {
            (Kind::Alarms, operation) => state.alarms.call(self, vgroup, operation).await,
            (Kind::Held, operation) => state.held.call(self, vgroup, operation).await,
        }
    }
}

fn encode(value: &impl Serialize) -> Result<Bytes> {
    postcard::to_stdvec(value).map(Bytes::from).map_err(Error::internal)
}

fn malformed(cause: postcard::Error) -> Error {
    Error::with(Code::BadRequest, format_args!("call about rule state: {cause}"))
        .hint("run the same release on every node")
}
