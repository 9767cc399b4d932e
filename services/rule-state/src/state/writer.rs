//! The task that applies the operations on a state table, and writes each batch of them together.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock, Weak};

use arrow::array::{ArrayRef, Int64Array};
use arrow::compute::cast;
use bytes::Bytes;
use engine::service::CheckedStable;
use futures::future::try_join_all;
use model::{Code, Error, Precision, Result, StableInfo, TableUid, Value, VgroupId};
use proto::write::{TableName, TableRun, WriteBlock};
use rand::TryRngCore as _;
use rand::rngs::OsRng;
use routing::CatalogCache;
use routing::layout::vgroup_for;
use tokio::sync::{mpsc, oneshot};
use vnode::{WriteId, WriteRequest};

use super::{Changes, StateTable, encode, malformed};
use crate::service::RuleState;

/// The operations that can wait. Further callers wait for room.
const QUEUED_MAX: usize = 1_024;
/// The operations in one batch, and the rows in one write. With the longest rows, that is 16 MB.
const BATCH_MAX: usize = 256;

struct Job<T: StateTable> {
    operation: T::Operation,
    answer: oneshot::Sender<Result<T::Answer>>,
}

/// Starts the task at first use. The task ends when this is dropped.
pub(crate) struct Writer<T: StateTable>(OnceLock<mpsc::Sender<Job<T>>>);

/// What is in memory is valid for as long as this stays the same.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Tenure {
    stable: TableUid,
    vgroup: VgroupId,
    term: u64,
}

struct Loaded<T> {
    tenure: Tenure,
    last_write: WriteId,
    table: T,
}

impl<T: StateTable> Writer<T> {
    pub const fn new() -> Self {
        Self(OnceLock::new())
    }

    /// Applies an encoded operation, which the caller has routed to `vgroup`.
    pub async fn call(&self, rules: &RuleState, vgroup: VgroupId, operation: &[u8]) -> Result<Bytes> {
        if locate::<T>(rules)?.1 != vgroup {
            return Err(Error::with(Code::VgroupSplit, format_args!("vgroup={vgroup}")));
        }
        let operation = postcard::from_bytes(operation).map_err(malformed)?;
        let jobs = self.0.get_or_init(|| {
            let (sender, jobs) = mpsc::channel(QUEUED_MAX);
            tokio::spawn(run(rules.this.clone(), rules.engine.cache().clone(), jobs));
            sender
        });
        let (answer, answered) = oneshot::channel();
        jobs.send(Job { operation, answer }).await.map_err(|_| Error::of(Code::ShuttingDown))?;
        encode(&answered.await.map_err(|_| Error::of(Code::ShuttingDown))??)
    }
}

async fn run<T: StateTable>(
    rules: Weak<RuleState>,
    mut cache: CatalogCache,
    mut jobs: mpsc::Receiver<Job<T>>,
) {
    let (mut loaded, mut revision) = (None, 0);
    loop {
        let mut batch = Vec::new();
        tokio::select! {
            biased;
            count = jobs.recv_many(&mut batch, BATCH_MAX) => if count == 0 { return },
            Ok(()) = cache.changed(), if loaded.is_some() => {
                if cache.metadata().rules().revision == revision {
                    continue;
                }
            }
        }
        revision = cache.metadata().rules().revision;
        let Some(rules) = rules.upgrade() else { return };
        // A caller that has left may have sent a later operation since.
        batch.retain(|job| !job.answer.is_closed());
        let (operations, senders): (Vec<_>, Vec<_>) =
            batch.into_iter().map(|job| (job.operation, job.answer)).unzip();
        // After a failure, memory may differ from the table, so it is loaded again.
        match apply_batch::<T>(&rules, loaded.take(), operations).await {
            Ok((current, answers)) => {
                loaded = Some(current);
                senders.into_iter().zip(answers).for_each(|(sender, answer)| drop(sender.send(answer)));
            }
            Err(error) => senders.into_iter().for_each(|sender| drop(sender.send(Err(error.clone())))),
        }
    }
}

async fn apply_batch<T: StateTable>(
    rules: &RuleState,
    loaded: Option<Loaded<T>>,
    operations: Vec<T::Operation>,
) -> Result<(Loaded<T>, Vec<Result<T::Answer>>)> {
    let (stable, vgroup) = locate::<T>(rules)?;
    let term = rules.leaders.confirm(vgroup).await?;
    let tenure = Tenure { stable: stable.uid, vgroup, term };
    let mut loaded = match loaded.filter(|loaded| loaded.tenure == tenure) {
        Some(loaded) => loaded,
        None => {
            let last_write =
                WriteId { producer: OsRng.try_next_u64().map_err(Error::internal)?, sequence: 0 };
            Loaded { tenure, last_write, table: T::load(rules).await? }
        }
    };
    let (mut changes, mut answers) = (Vec::new(), Vec::with_capacity(operations.len()));
    loaded.table.follow_catalog(rules, &mut changes).await;
    for operation in operations {
        answers.push(loaded.table.apply(rules, operation, &mut changes).await);
    }
    let mut writes = Vec::new();
    for block in blocks::<T>(&stable, &changes)? {
        loaded.last_write.sequence += 1;
        let request = WriteRequest { blocks: vec![block], ..WriteRequest::default() };
        writes.push(rules.leaders.begin_write_in(vgroup, term, loaded.last_write, &request).await?);
    }
    try_join_all(writes).await?;
    Ok((loaded, answers))
}

fn locate<T: StateTable>(rules: &RuleState) -> Result<(Arc<StableInfo>, VgroupId)> {
    let dropped = || Error::with(Code::Conflict, format_args!("{} was dropped", T::STABLE.name));
    let CheckedStable { database, stable } = T::STABLE.find(&rules.engine.metadata())?.ok_or_else(dropped)?;
    Ok((stable, vgroup_for(&database, T::CHILD)?))
}

/// A second change of a row starts a new block, so that a topic delivers both.
fn blocks<T: StateTable>(stable: &StableInfo, changes: &Changes<T>) -> Result<Vec<WriteBlock>> {
    let (mut blocks, mut rows) = (Vec::new(), BTreeMap::new());
    for (key, row) in changes {
        if rows.len() == BATCH_MAX || rows.contains_key(key) {
            blocks.push(block::<T>(stable, &std::mem::take(&mut rows))?);
        }
        rows.insert(*key, row);
    }
    if !rows.is_empty() {
        blocks.push(block::<T>(stable, &rows)?);
    }
    Ok(blocks)
}

fn block<T: StateTable>(stable: &StableInfo, rows: &BTreeMap<i64, &T::Row>) -> Result<WriteBlock> {
    let keys: ArrayRef = Arc::new(Int64Array::from_iter_values(rows.keys().copied()));
    let arrays = [keys].into_iter().chain(T::columns(&Vec::from_iter(rows.values().copied())));
    let columns = stable.schema.columns.iter().zip(arrays).map(|(column, array)| {
        Ok((column.id, cast(&array, &column.data_type.arrow(Precision::Ns)).map_err(Error::internal)?))
    });
    let table = Arc::new(TableName::new(T::CHILD, Some(vec![Value::Int(0)])));
    let runs = vec![TableRun { table, end: u32::try_from(rows.len()).map_err(Error::internal)? }];
    Ok(WriteBlock { stable: Some(stable.uid), columns: columns.collect::<Result<_>>()?, runs })
}
