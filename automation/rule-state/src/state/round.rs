//! Applies the requests that have waited for the leader of a state table, and writes their rows.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

use arrow::array::{ArrayRef, Int64Array};
use arrow::compute::cast;
use engine::service::CheckedStable;
use futures::future::try_join_all;
use model::invariant::Invariant as _;
use model::{Code, Error, Precision, Result, StableInfo, TableUid, Value, VgroupId};
use proto::write::{TableName, TableRun, WriteBlock};
use rand::TryRng as _;
use rand::rngs::SysRng;
use routing::PendingWrite;
use routing::layout::vgroup_for;
use vnode::{ChangeAttempt, WriteId, WriteRequest};

use super::batch::{Answers, Sent, positions_of, write_id};
use super::receipts::{RECEIPTS, Receipts};
use super::resends::Resends;
use super::{Changes, StateTable, encode, locate};
use crate::service::RuleState;

/// The rows in one block.
const BLOCK_ROWS_MAX: usize = 256;

/// What is in memory is valid for as long as this stays the same.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Tenure {
    stable: TableUid,
    receipts: Option<TableUid>,
    vgroup: VgroupId,
    term: u64,
}

/// A table in memory.
pub(super) struct Loaded<T: StateTable> {
    tenure: Tenure,
    /// Of the writes that belong to no batch.
    last_write: WriteId,
    table: T,
    resends: Resends<T::Subject>,
    receipts: Receipts,
}

/// After any error, memory may differ from the table, so it must be loaded again.
pub(super) struct Round<'a, T: StateTable> {
    rules: &'a RuleState,
    stable: Arc<StableInfo>,
    receipts_stable: Option<Arc<StableInfo>>,
    loaded: Loaded<T>,
    changes: Changes<T>,
    /// How many of `changes` are in `writes`.
    written: usize,
    writes: Vec<PendingWrite>,
}

impl<'a, T: StateTable> Round<'a, T> {
    /// Confirms that this node leads, and loads the table unless `loaded` is still valid.
    pub async fn begin(rules: &'a RuleState, loaded: Option<Loaded<T>>) -> Result<Self> {
        let CheckedStable { database, stable } = locate::<T>(rules)?;
        let vgroup = vgroup_for(&database, T::CHILD)?;
        // Only calls with an id need it, and their callers report what is wrong with it.
        let receipts_stable =
            RECEIPTS.find(&rules.engine.metadata()).ok().flatten().map(|found| found.stable);
        let receipts = receipts_stable.as_ref().map(|stable| stable.uid);
        let tenure =
            Tenure { stable: stable.uid, receipts, vgroup, term: rules.leaders.confirm(vgroup).await? };
        let loaded = match loaded.filter(|loaded| loaded.tenure == tenure) {
            Some(loaded) => loaded,
            None => {
                let producer = SysRng.try_next_u64().map_err(Error::internal)?;
                let (last_write, table) = (WriteId { producer, sequence: 0 }, T::load(rules).await?);
                let mut resends = Resends::new();
                let receipts = match tenure.receipts {
                    Some(_) => Receipts::load::<T>(rules, &mut resends).await?,
                    None => Receipts::default(),
                };
                Loaded { tenure, last_write, table, resends, receipts }
            }
        };
        let mut round = Self {
            rules,
            stable,
            receipts_stable,
            loaded,
            changes: Vec::new(),
            written: 0,
            writes: Vec::new(),
        };
        round.loaded.table.follow_catalog(rules, &mut round.changes).await;
        round.write(None, round.changes.len()).await?;
        Ok(round)
    }

    /// Answers a request. The inner error refuses it, and has changed nothing.
    pub async fn answer(
        &mut self,
        attempt: Option<ChangeAttempt>,
        operations: Vec<Sent<T::Operation>>,
    ) -> Result<Result<Answers>> {
        let Some(attempt) = attempt else { return self.apply(None, operations).await.map(Ok) };
        let admitted = self.rules.leaders.admit(self.loaded.tenure.vgroup, attempt).await;
        match admitted.and_then(|sequences| applied_positions(attempt.id, &sequences)) {
            Ok(applied) if applied.is_empty() => self.apply(Some(attempt.id), operations).await.map(Ok),
            Ok(applied) => Ok(self.recall(&applied, operations).await),
            Err(error) => Ok(Err(error)),
        }
    }

    /// Waits until all rows are written.
    pub async fn finish(self) -> Result<Loaded<T>> {
        try_join_all(self.writes).await?;
        Ok(self.loaded)
    }

    async fn apply(
        &mut self,
        batch: Option<WriteId>,
        operations: Vec<Sent<T::Operation>>,
    ) -> Result<Answers> {
        let mut answers = Vec::with_capacity(operations.len());
        // The operations that have succeeded since the last write.
        let mut succeeded: Option<RangeInclusive<u8>> = None;
        let id = |positions: Option<RangeInclusive<u8>>| Some(write_id(batch?, &positions?));
        for (position, sent) in (0..=u8::MAX).zip(operations) {
            let before = self.changes.len();
            let answer = self.apply_once(sent, false).await;
            if answer.is_ok() {
                succeeded = Some(succeeded.map_or(position, |positions| *positions.start())..=position);
            } else {
                self.write(id(succeeded.take()), before).await?;
                self.write(None, self.changes.len()).await?;
            }
            answers.push(Some(answer));
        }
        self.write(id(succeeded), self.changes.len()).await?;
        Ok(answers)
    }

    /// Answers the changes that an earlier attempt has applied. The ids of the others would be out of order.
    async fn recall(
        &mut self,
        applied: &[RangeInclusive<u8>],
        operations: Vec<Sent<T::Operation>>,
    ) -> Result<Answers> {
        let mut answers = Vec::with_capacity(operations.len());
        for (position, sent) in (0..=u8::MAX).zip(operations) {
            if applied.iter().any(|positions| positions.contains(&position)) {
                answers.push(Some(Ok(self.apply_once(sent, true).await?)));
            } else {
                answers.push(None);
            }
        }
        Ok(answers)
    }

    /// Applies an operation, unless it `is_written` by an earlier attempt of its batch or the executor has sent it before.
    async fn apply_once(&mut self, sent: Sent<T::Operation>, is_written: bool) -> Result<Vec<u8>> {
        let (Sent { operation, call }, Loaded { table, resends, receipts, .. }) = (sent, &mut self.loaded);
        let call = call.zip(T::subject_of(&operation));
        let resent = call.filter(|(id, subject)| resends.is_applied(*id, *subject));
        if let Some(first) = resent.and_then(|(id, _)| resends.answer(id)) {
            return first;
        }
        let answer = if is_written || resent.is_some() {
            Ok(table.recall(self.rules, operation, &self.changes).await?)
        } else if call.is_some() && self.receipts_stable.is_none() {
            // This node's catalog may lag, so there may be a receipt that it has not loaded.
            Err(Error::with(
                Code::Conflict,
                "this node cannot check yet whether a rule node's call was already applied",
            ))
        } else {
            let before = self.changes.len();
            let answer = table.apply(self.rules, operation, &mut self.changes).await;
            // Most clears find no alarm. Without a change there is nothing to repeat, so they need no write.
            if let Some((id, subject)) = call.filter(|_| answer.is_ok() && self.changes.len() > before) {
                receipts.push(id, encode(&subject)?);
            }
            answer
        };
        let answer = answer.and_then(|answer| encode(&answer));
        if let Some((id, subject)) = call {
            resends.record(id, subject, &answer);
        }
        answer
    }

    /// Queues the unwritten changes before `end` as one write, with their receipts.
    async fn write(&mut self, id: Option<WriteId>, end: usize) -> Result<()> {
        let changes = self
            .changes
            .get(std::mem::replace(&mut self.written, end)..end)
            .invariant("changes are written in order")?;
        if changes.is_empty() {
            return Ok(());
        }
        let mut blocks = blocks::<T>(&self.stable, changes)?;
        if let (Some(stable), Some((keys, columns))) = (&self.receipts_stable, self.loaded.receipts.take()) {
            blocks.push(block_of(stable, T::RECEIPTS_CHILD, T::KIND as i64, keys, columns)?);
        }
        let request = WriteRequest { blocks, ..WriteRequest::default() };
        let id = id.unwrap_or_else(|| {
            self.loaded.last_write.sequence += 1;
            self.loaded.last_write
        });
        let Tenure { vgroup, term, .. } = self.loaded.tenure;
        let write = self.rules.leaders.begin_write_in(vgroup, term, id, &request).await?;
        self.writes.push(write);
        Ok(())
    }
}

/// Fails if a write of a later batch is applied. The sender has then given this one up.
fn applied_positions(batch: WriteId, sequences: &[u64]) -> Result<Vec<RangeInclusive<u8>>> {
    let positions: Option<_> = sequences.iter().map(|sequence| positions_of(batch, *sequence)).collect();
    positions.ok_or_else(|| {
        Error::text(Code::OutcomeUnknown, "a change of a rule node's stored state arrived out of order")
    })
}

/// A second change of a row starts a new block, so that a topic delivers both.
fn blocks<T: StateTable>(stable: &StableInfo, changes: &[(i64, T::Row)]) -> Result<Vec<WriteBlock>> {
    let (mut blocks, mut rows) = (Vec::new(), BTreeMap::new());
    for (key, row) in changes {
        if rows.len() == BLOCK_ROWS_MAX || rows.contains_key(key) {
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
    let columns = T::columns(&Vec::from_iter(rows.values().copied()));
    block_of(stable, T::CHILD, 0, rows.keys().copied().collect(), columns)
}

fn block_of(
    stable: &StableInfo,
    child: &'static str,
    tag: i64,
    keys: Vec<i64>,
    columns: Vec<ArrayRef>,
) -> Result<WriteBlock> {
    let end = u32::try_from(keys.len()).map_err(Error::internal)?;
    let keys: ArrayRef = Arc::new(Int64Array::from(keys));
    let arrays = [keys].into_iter().chain(columns);
    let columns = stable.schema.columns.iter().zip(arrays).map(|(column, array)| {
        Ok((column.id, cast(&array, &column.data_type.arrow(Precision::Ns)).map_err(Error::internal)?))
    });
    let table = Arc::new(TableName::new(child, Some(vec![Value::Int(tag)])));
    let runs = vec![TableRun { table, end }];
    Ok(WriteBlock { stable: Some(stable.uid), columns: columns.collect::<Result<_>>()?, runs })
}
