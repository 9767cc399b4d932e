//! The methods of a [`Vnode`] for consumer groups whose offsets are row numbers.

use futures::future::BoxFuture;
use model::{Code, Error, Result, TopicId, Version};

use super::Vnode;
use crate::propose::{self, RowCommit};
use crate::state::{Subject, VnodeState};
use crate::status::{GroupOffsets, RowOffset};
use crate::subscribe::RowSearch;

impl Vnode {
    /// The number that the next written row gets. It is final once the vnode is sealed.
    #[must_use]
    pub fn next_row(&self) -> u64 {
        self.replica.state.read().rows.next()
    }

    /// The topic and name of each group that has a committed offset.
    #[must_use]
    pub fn committed_groups(&self) -> Vec<(TopicId, String)> {
        let state = self.replica.state.read();
        let groups = state.groups.iter().filter(|(_, _, held)| held.committed.is_some());
        groups.map(|(topic, group, _)| (topic, group.to_owned())).collect()
    }

    /// Like [`commit`](Self::commit), for a row number. Returns the group's committed offset, which is the version that
    /// holds the row.
    ///
    /// # Errors
    /// [`Code::ConsumerMismatch`] if the consumer does not own the vgroup in this epoch; [`Code::BadRequest`] if the
    /// metadata is too long; WAL errors.
    #[inline(never)]
    pub fn commit_row(&self, request: RowCommit) -> BoxFuture<'_, Result<Version>> {
        Box::pin(async move {
            self.serving_term()?;
            let (topic, group) = (request.topic, request.group.clone());
            let found = self.find_row(RowSearch::Number(request.row.min(self.next_row()))).await?;
            let mut offset = found.version;
            if found.is_trimmed && !self.hides_deleted_rows(topic, request.row) {
                // The row's version is unknown. Committing any deleted version makes the group's loss show as a gap.
                let GroupOffsets { committed, log_first, .. } = self.offsets(topic, &group);
                let deleted = log_first.prev().unwrap_or_default();
                offset = committed.map_or(deleted, |committed| committed.min(deleted));
            }
            let commit = |state: &VnodeState, _: &propose::Context, is_idle| {
                propose::control::commit_row(state, request, offset, is_idle)
            };
            if self.replica.proposer.pipelined(commit).await?.is_none() {
                self.replica.proposer.acknowledge_unchanged(propose::Ack::Durable).await?;
            }
            Ok(self.offsets(topic, &group).committed.unwrap_or(offset))
        })
    }

    /// The row at which a group resumes: the committed one, or else the first at or after its committed offset or start.
    /// It is a deleted row exactly if the group may have lost a message.
    ///
    /// # Errors
    /// [`Code::SnapshotUnfinished`] if the group has yet to read stored rows, which have no numbers; WAL errors.
    #[inline(never)]
    pub fn row_offset<'a>(
        &'a self,
        topic: TopicId,
        group: &'a str,
    ) -> BoxFuture<'a, Result<Option<RowOffset>>> {
        Box::pin(async move {
            let held = self.replica.state.read().groups.get(topic, group).cloned();
            let Some(held) = held else { return Ok(None) };
            let Some(version) = held.resume_point() else { return Ok(None) };
            // The same rules as for a reader that is not in snapshot mode.
            if held.has_unread_offset(self.sealed_at()) {
                return Ok(None);
            }
            if held.snapshot.is_some() {
                return Err(Error::of(Code::SnapshotUnfinished));
            }
            let rows = held.committed.and_then(|committed| committed.rows);
            let row = match rows.as_ref().and_then(|rows| rows.row) {
                Some(row) => self.skip_deleted_rows(topic, group, version, row).await?,
                None => self.row_at(topic, group, version).await?,
            };
            let is_row_commit = rows.as_ref().is_some_and(|rows| rows.row.is_some());
            let row = if is_row_commit { self.serve_resume_row(row).await? } else { row };
            Ok(Some(RowOffset { row, metadata: rows.map(|rows| rows.metadata).unwrap_or_default() }))
        })
    }

    /// The row for a group that resumes at `version`. After a loss it is a deleted one, so that the group's reader fails.
    async fn row_at(&self, topic: TopicId, group: &str, version: Version) -> Result<u64> {
        let found = self.find_row(RowSearch::Version(version)).await?;
        if !found.is_trimmed {
            return Ok(found.number);
        }
        let first = self.replica.group.log().first_version();
        let state = self.replica.state.read();
        let tail = state.deleted_tail(Subject::Topic(topic), first);
        if state.skip_hidden(topic, group, version, first) >= first.min(state.rows.data_end()) {
            return Ok(found.number);
        }
        let readable = state.rows.skip_back(found.bounds.first).min(tail.map_or(u64::MAX, |tail| tail.row));
        Ok(readable.checked_sub(1).unwrap_or(found.number))
    }

    /// Moves a committed row past deleted ones, unless a message was among them. Sarama resets an offset that is before the first one.
    async fn skip_deleted_rows(
        &self,
        topic: TopicId,
        group: &str,
        version: Version,
        row: u64,
    ) -> Result<u64> {
        // In this order, because a deletion in between must not be taken as checked.
        let first_row = self.find_row(RowSearch::First).await?.number;
        let first = self.replica.group.log().first_version();
        let is_intact = || self.replica.state.read().skip_hidden(topic, group, version, first) >= first;
        Ok(if row < first_row && is_intact() { first_row } else { row })
    }

    fn hides_deleted_rows(&self, topic: TopicId, row: u64) -> bool {
        let first = self.replica.group.log().first_version();
        self.replica.state.read().hides_deleted_rows(topic, row, first)
    }
}
