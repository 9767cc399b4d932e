//! The table `_executor.held`, all of which its leader keeps in memory.
//!
//! Releasing a message sets its row to NULL, and a later message takes that row. So the table does not grow with time.
//!
//! A node gives each message that it holds a new id. So any leader recognizes a resent message for as long as it is held, and
//! the one that has released it does so for a while longer. A call with an id also leaves a receipt, which outlasts both.

use std::collections::{BTreeMap, HashSet, VecDeque};
use std::sync::Arc;

use arrow::array::{ArrayRef, BinaryArray, Int64Array, StringArray};
use async_trait::async_trait;
use engine::service::SystemStable;
use model::DataType::{BigInt, Timestamp, Varbinary, Varchar};
use model::executor::{Event, EventKind};
use model::integration::IntegrationId;
use model::invariant::Invariant as _;
use model::rules::{Held, HeldCall, MAIN, NodeId, Queued, Reply, RuleCatalog, Uuid};
use model::{Clock as _, Code, Error, Result};
use serde::{Deserialize, Serialize};
use system_logs::Cells;

use super::node::{Entry, NodeMessages};
use crate::service::RuleState;
use crate::state::{Changes, DATABASE, KEY_OFFSET_NS, Kind, Recent, StateTable, TAG, damaged};

const MESSAGE_BYTES_MAX: u16 = 65_000;
const QUEUE_BYTES_MAX: u16 = 64;
const TOTAL_BYTES_MAX: usize = 256 << 20;
/// The id of the row with a node's state.
const STATE_ID: i64 = 0;
/// The dead letters in one write.
const DEAD_LETTERS_MAX: usize = 256;
/// The released messages that are remembered.
const RELEASED_MIN: usize = 100_000;

/// What a call is about. Holds of one node run in no order, so each has its own subject.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) enum Subject {
    State(NodeId),
    Message(Uuid),
}

/// `None` is a free row.
pub(crate) struct Row(Option<(NodeId, i64, Entry)>);

#[derive(Default)]
pub(crate) struct HeldMessages {
    nodes: BTreeMap<NodeId, NodeMessages>,
    /// The ids of the messages in `nodes`.
    pending: HashSet<Uuid>,
    released: Recent<Uuid, (), RELEASED_MIN>,
    free_keys: VecDeque<i64>,
    last_key: i64,
    last_id: i64,
    bytes: usize,
    /// The revision of the catalog that has all of `nodes`.
    revision: Option<u64>,
}

#[async_trait]
impl StateTable for HeldMessages {
    const KIND: Kind = Kind::Held;
    const STABLE: SystemStable = SystemStable {
        database: DATABASE,
        name: "held",
        columns: &[
            ("row_key", Timestamp),
            ("chain", Varchar(36)),
            ("node", BigInt),
            ("id", BigInt),
            ("due_ms", BigInt),
            ("queue", Varchar(QUEUE_BYTES_MAX)),
            ("originator", Varchar(36)),
            ("message", Varbinary(MESSAGE_BYTES_MAX)),
        ],
        tag: TAG,
    };
    const CHILD: &'static str = "held_0";
    const RECEIPTS_CHILD: &'static str = "held_receipts_0cvsc9b";
    /// `None` does nothing.
    type Operation = Option<(NodeId, HeldCall)>;
    type Answer = Reply;
    type Row = Row;
    type Subject = Subject;

    async fn load(rules: &RuleState) -> Result<Self> {
        let mut held =
            Self { last_key: rules.engine.clock().now_ns().saturating_add(KEY_OFFSET_NS), ..Self::default() };
        let sql = "SELECT row_key, `chain`, `node`, id, due_ms, `queue`, originator, `message` FROM held";
        rules
            .read_state_rows(sql, Vec::new(), |mut cells| {
                let key = cells.integer().invariant("a state row has its key")?;
                held.last_key = held.last_key.max(key);
                match read(key, cells).ok_or_else(|| damaged(Self::STABLE.name, key))? {
                    Row(Some((node, id, entry))) => held.insert(node, id, entry),
                    Row(None) => held.free_keys.push_back(key),
                }
                Ok(())
            })
            .await?;
        Ok(held)
    }

    async fn follow_catalog(&mut self, rules: &RuleState, changes: &mut Changes<Self>) {
        let catalog = Arc::clone(rules.engine.metadata().rules());
        if self.revision != Some(catalog.revision) {
            match self.drop_orphans(rules, &catalog, changes).await {
                Ok(()) => self.revision = Some(catalog.revision),
                Err(error) => {
                    tracing::warn!(%error, "cannot give up the held messages of removed rule nodes")
                }
            }
        }
    }

    fn is_change(operation: &Self::Operation) -> bool {
        matches!(
            operation,
            Some((_, HeldCall::Hold { .. } | HeldCall::Release { .. } | HeldCall::SaveState(_)))
        )
    }

    fn subject_of(operation: &Self::Operation) -> Option<Subject> {
        match operation {
            Some((node, HeldCall::SaveState(_))) => Some(Subject::State(*node)),
            Some((_, HeldCall::Hold { queued, .. })) => Some(Subject::Message(queued.message.id)),
            _ => None,
        }
    }

    async fn apply(
        &mut self,
        rules: &RuleState,
        operation: Self::Operation,
        changes: &mut Changes<Self>,
    ) -> Result<Reply> {
        let Some((node, call)) = operation else { return Ok(Reply::Done) };
        match call {
            HeldCall::Hold { due_ms, queue, queued, pending_max, is_per_originator } => {
                let (message, originator) = (queued.message.id, queued.message.originator.id());
                if self.pending.contains(&message) || self.released.get(&message).is_some() {
                    return Ok(Reply::Done);
                }
                let entry = Entry {
                    key: 0,
                    due_ms,
                    queue,
                    originator,
                    message: Some(message),
                    encoded: queued.encode()?,
                };
                self.admit(rules, node, &entry).await?.check_room(&entry, pending_max, is_per_originator)?;
                let id = rules.engine.clock().now_ns().max(self.last_id.saturating_add(1));
                self.store(node, id, entry, changes);
            }
            HeldCall::Due { now_ms, is_per_originator } => {
                let due = self.nodes.get(&node).map(|messages| messages.due(now_ms, is_per_originator));
                let due = due.transpose()?;
                let held =
                    due.into_iter().flatten().map(|(id, Entry { key, due_ms, queue, encoded, .. })| {
                        let queued = Queued::decode(encoded).map_err(|_| damaged(Self::STABLE.name, *key))?;
                        Ok(Held { id, due_ms: *due_ms, queue: queue.clone(), queued })
                    });
                return held.collect::<Result<_>>().map(Reply::Held);
            }
            HeldCall::Release { ids, error: None } => self.release(node, &ids, changes),
            HeldCall::Release { ids, error: Some(error) } => {
                self.give_up(rules, node, &ids, &error, changes).await?;
            }
            HeldCall::SaveState(state) => {
                let (queue, originator) = (String::new(), Uuid::default());
                let entry = Entry {
                    key: 0,
                    due_ms: 0,
                    queue,
                    originator,
                    message: None,
                    encoded: state.into_bytes(),
                };
                let old = self.admit(rules, node, &entry).await?.state.take();
                if let Some(old) = old {
                    // The new state takes the same row, so one write replaces it.
                    self.bytes -= old.bytes();
                    self.free_keys.push_front(old.key);
                }
                self.store(node, STATE_ID, entry, changes);
            }
            HeldCall::LoadState => {
                if let Some(state) = self.nodes.get(&node).and_then(|messages| messages.state.as_ref()) {
                    return Ok(Reply::Json(String::from_utf8_lossy(&state.encoded).into_owned()));
                }
            }
        }
        Ok(Reply::Done)
    }

    async fn recall(&mut self, _: &RuleState, _: Self::Operation, _: &Changes<Self>) -> Result<Reply> {
        Ok(Reply::Done)
    }

    fn columns(rows: &[&Row]) -> Vec<ArrayRef> {
        type Used = (NodeId, i64, Entry);
        let used = || rows.iter().map(|row| row.0.as_ref());
        let texts = |cell: fn(&Used) -> String| -> ArrayRef {
            Arc::new(StringArray::from_iter(used().map(|row| row.map(cell))))
        };
        let numbers = |cell: fn(&Used) -> i64| -> ArrayRef {
            Arc::new(Int64Array::from_iter(used().map(|row| row.map(cell))))
        };
        vec![
            texts(|(node, ..)| node.chain.to_string()),
            numbers(|(node, ..)| node.node.cast_signed()),
            numbers(|(_, id, _)| *id),
            numbers(|(.., entry)| entry.due_ms),
            texts(|(.., entry)| entry.queue.clone()),
            texts(|(.., entry)| entry.originator.to_string()),
            Arc::new(BinaryArray::from_iter(used().map(|row| row.map(|(.., entry)| &entry.encoded)))),
        ]
    }
}

impl HeldMessages {
    /// Checks the limits of the table, and that the node exists.
    async fn admit(&mut self, rules: &RuleState, node: NodeId, entry: &Entry) -> Result<&mut NodeMessages> {
        if entry.encoded.len() > MESSAGE_BYTES_MAX.into() || entry.queue.len() > QUEUE_BYTES_MAX.into() {
            return Err(Error::with(
                Code::RuleLimit,
                format_args!("message of {} bytes", entry.encoded.len()),
            )
            .hint(format!("a node can keep messages of up to {MESSAGE_BYTES_MAX} bytes")));
        }
        if self.bytes + entry.bytes() > TOTAL_BYTES_MAX {
            let detail = format!("the pending messages of all nodes exceed {TOTAL_BYTES_MAX} bytes");
            return Err(Error::with(Code::RuleLimit, detail).hint("shorten the periods of the nodes"));
        }
        let catalog = Arc::clone(rules.engine.metadata().rules());
        if !self.nodes.contains_key(&node) && !nodes_of(rules, &catalog, node.chain).await?.contains(&node) {
            return Err(Error::with(Code::NodeFailed, "the node has been removed from its chain"));
        }
        Ok(self.nodes.entry(node).or_default())
    }

    /// Gives `entry` a row.
    fn store(&mut self, node: NodeId, id: i64, mut entry: Entry, changes: &mut Changes<Self>) {
        entry.key = self.free_keys.pop_front().unwrap_or_else(|| self.last_key.saturating_add(1));
        self.last_key = self.last_key.max(entry.key);
        changes.push((entry.key, Row(Some((node, id, entry.clone())))));
        self.insert(node, id, entry);
    }

    fn insert(&mut self, node: NodeId, id: i64, entry: Entry) {
        self.bytes += entry.bytes();
        self.last_id = self.last_id.max(id);
        self.pending.extend(entry.message);
        let messages = self.nodes.entry(node).or_default();
        if id == STATE_ID { messages.state = Some(entry) } else { messages.insert(id, entry) }
    }

    fn release(&mut self, node: NodeId, ids: &[i64], changes: &mut Changes<Self>) {
        for &id in ids {
            if let Some(entry) = self.nodes.get_mut(&node).and_then(|messages| messages.remove(id)) {
                self.free(&entry, changes);
            }
        }
    }

    fn free(&mut self, entry: &Entry, changes: &mut Changes<Self>) {
        if let Some(message) = entry.message {
            self.pending.remove(&message);
            self.released.insert(message, (), 1);
        }
        self.bytes -= entry.bytes();
        self.free_keys.push_back(entry.key);
        changes.push((entry.key, Row(None)));
    }

    /// Releases messages once they are stored as dead letters.
    async fn give_up(
        &mut self,
        rules: &RuleState,
        node: NodeId,
        ids: &[i64],
        error: &str,
        changes: &mut Changes<Self>,
    ) -> Result<()> {
        let catalog = Arc::clone(rules.engine.metadata().rules());
        for ids in ids.chunks(DEAD_LETTERS_MAX) {
            let entries = ids.iter().filter_map(|id| self.nodes.get(&node)?.get(*id));
            let letters = entries.map(|entry| dead_letter(rules, &catalog, entry, error));
            let letters = letters.collect::<Result<_>>()?;
            rules.logs.record_events(letters).await?;
            self.release(node, ids, changes);
        }
        Ok(())
    }

    async fn drop_orphans(
        &mut self,
        rules: &RuleState,
        catalog: &RuleCatalog,
        changes: &mut Changes<Self>,
    ) -> Result<()> {
        let mut chains = Vec::from_iter(self.nodes.keys().map(|node| node.chain));
        chains.dedup();
        for chain in chains {
            let existing = nodes_of(rules, catalog, chain).await?;
            let mut orphans = Vec::from_iter(self.nodes.keys().copied());
            orphans.retain(|node| node.chain == chain && !existing.contains(node));
            for node in orphans {
                let ids = self.nodes.get(&node).invariant("an orphan is one of the nodes")?.ids();
                let error = format!("the rule node that held the message was removed: chain={chain}");
                self.give_up(rules, node, &ids, &error, changes).await?;
                if let Some(state) = self.nodes.remove(&node).and_then(|messages| messages.state) {
                    self.free(&state, changes);
                }
            }
        }
        Ok(())
    }
}

/// Empty if the chain has been dropped.
async fn nodes_of(rules: &RuleState, catalog: &RuleCatalog, chain: Uuid) -> Result<Vec<NodeId>> {
    let Some(chain) = catalog.chain(chain).cloned() else { return Ok(Vec::new()) };
    rules.with_compiler(move |compiler| compiler.node_ids(&chain)).await
}

fn dead_letter(rules: &RuleState, catalog: &RuleCatalog, entry: &Entry, error: &str) -> Result<Event> {
    let queue = catalog.queue(&entry.queue).or_else(|| catalog.queue(MAIN));
    let queue = queue.ok_or_else(|| Error::internal("the queue Main is missing"))?;
    let message = Queued::decode(&entry.encoded).map(|queued| queued.message.data.to_string());
    let kind = EventKind::DeadLetter {
        topic: queue.log(),
        vgroup: 0,
        version: 0,
        attempts: 0,
        error: error.to_owned(),
        message: message.unwrap_or_else(|_| String::from_utf8_lossy(&entry.encoded).into_owned()),
        body: Some(entry.encoded.clone()),
    };
    Ok(Event { integration: IntegrationId(queue.id.0), server: rules.engine.endpoint().to_owned(), kind })
}

fn read(key: i64, mut cells: Cells<'_>) -> Option<Row> {
    let Some(chain) = cells.text() else { return Some(Row(None)) };
    let node = NodeId { chain: chain.parse().ok()?, node: cells.integer()?.cast_unsigned() };
    let (id, due_ms, queue) = (cells.integer()?, cells.integer()?, cells.text()?.to_owned());
    let (originator, encoded) = (cells.text()?.parse().ok()?, cells.bytes()?.to_vec());
    let queued = if id == STATE_ID { None } else { Queued::decode(&encoded).ok() };
    let message = queued.map(|queued| queued.message.id);
    Some(Row(Some((node, id, Entry { key, due_ms, queue, originator, message, encoded }))))
}
