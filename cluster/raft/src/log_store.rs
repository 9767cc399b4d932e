//! The log as openraft writes it: the WAL and the vote file.
//!
//! What waits for the disk (fsync, a new segment) goes to a blocking thread. A node without a cluster writes to the page
//! cache right here, on the core's task. A node of a cluster does not: such a write blocks on a frozen file system.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use model::{Error, Result, is_far_ahead};
use openraft::storage::{IOFlushed, LogState, RaftLogStorage};
use wal::{Kind, NewRecord, Version};

use crate::entry::{Content, Entry};
use crate::error::of_wal;
use crate::log_reader::LogReader;
use crate::proposal::Committed;
use crate::shared::Shared;
use crate::type_config::TypeConfig;
use crate::types::{LogId, MembershipExt, StoredMembership, Vote, log_id, next_of};
use crate::{format, recovery, state_files};

/// The one writer of a group's log.
pub(crate) struct LogStore {
    shared: Arc<Shared>,
    pub(crate) reader: LogReader,
    /// Time of the last record: the next one is not older, unless the clock was set back.
    last_time_ns: i64,
    /// Memory of the batch before.
    batch: Vec<NewRecord>,
}

impl LogStore {
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        let last_time_ns = shared.wal.last().map_or(i64::MIN, |last| last.time_ns);
        let reader = LogReader { shared: Arc::clone(&shared), recent: Arc::default() };
        Self { shared, reader, last_time_ns, batch: Vec::new() }
    }

    /// Writes a batch, and returns the entries with their records instead of keeping them.
    pub(crate) async fn write_and_return(&mut self, entries: Vec<Entry>) -> Result<Vec<Entry>> {
        self.write(entries).await?;
        Ok(self.reader.recent.lock().take())
    }

    /// Writes a batch and keeps it in memory. Returns its last version.
    async fn write(&mut self, mut entries: Vec<Entry>) -> Result<Option<Version>> {
        // Only openraft's storage suite appends what it has purged.
        let purged_next = next_of(*self.shared.purged.lock());
        entries.retain(|entry| entry.version() >= purged_next);
        let last = entries.last().map(Entry::version);
        while !entries.is_empty() {
            entries = self.write_until_step(entries).await?;
        }
        Ok(last)
    }

    /// Writes `entries` as far as their times do not fall, and returns the others. They need a segment of their own.
    async fn write_until_step(&mut self, mut entries: Vec<Entry>) -> Result<Vec<Entry>> {
        let Some(first) = entries.first().map(Entry::version) else { return Ok(entries) };
        let now_ns = self.shared.clock.now_ns();
        self.batch.clear();
        let (mut time_ns, mut earlier) = (self.last_time_ns, None);
        for entry in &entries {
            let record = to_record(entry, earlier.replace(entry), now_ns, time_ns)?;
            if record.time_ns < time_ns && !self.batch.is_empty() {
                break;
            }
            time_ns = record.time_ns;
            self.batch.push(record);
        }
        let rest = entries.split_off(self.batch.len());
        let members = self.prepare_members(&entries).await?;
        let bytes = self.batch.iter().map(|record| wal::record_bytes(record.body.len())).sum();
        while let Err(error) = self.append_batch(first, now_ns).await {
            if !self.shared.made_room(error.code()).await {
                return Err(error);
            }
        }
        self.last_time_ns = time_ns;
        self.shared.syncer.written(bytes);
        if let Some(members) = members {
            self.set_members(members);
        }
        let (applied_next, needed) = (self.shared.progress.lock().next(), self.shared.needed_by_followers());
        let mut recent = self.reader.recent.lock();
        recent.trim(applied_next, needed);
        for (mut entry, NewRecord { time_ns, kind, body, .. }) in
            entries.into_iter().zip(self.batch.drain(..))
        {
            entry.record = Some(Committed { version: entry.version(), time_ns, kind, body });
            if let Content::Proposed(proposed) = &entry.content {
                proposed.written();
            }
            recent.push(entry);
        }
        Ok(rest)
    }

    /// Keeps the batch, also after an error.
    async fn append_batch(&mut self, first: Version, now_ns: i64) -> Result<()> {
        if !self.shared.has_network
            && self.shared.wal.try_append(first, &self.batch, now_ns).map_err(of_wal)?.is_some()
        {
            return Ok(());
        }
        // This may wait for the disk: to write, to start a segment, or for another thread that does.
        let batch = std::mem::take(&mut self.batch);
        let append = move |shared: &Shared| {
            let appended = shared.wal.append(first, &batch, now_ns).map(drop).map_err(of_wal);
            Ok((batch, appended))
        };
        let (batch, appended) = self.shared.blocking(append).await?;
        self.batch = batch;
        appended
    }

    /// Starts or ends the fsync of every append, as the members require. Returns the last membership in `entries`.
    async fn prepare_members(&self, entries: &[Entry]) -> Result<Option<StoredMembership>> {
        let shared = &self.shared;
        let last = entries.iter().rev().find_map(|entry| match &entry.content {
            Content::Membership(members) => Some(StoredMembership::new(Some(entry.log_id), members.clone())),
            _ => None,
        });
        let is_replicated = shared.syncer.is_replicated();
        let has_others = |members: &StoredMembership| members.membership().has_others(shared.node);
        if !is_replicated && last.as_ref().is_some_and(has_others) {
            // The records so far count as committed, and are about to reach another node.
            shared.sync().await?;
            shared.set_replicated(true);
        } else if is_replicated
            && last.is_none()
            && !has_others(&shared.members())
            && !has_others(&shared.progress.lock().membership)
        {
            shared.set_replicated(false);
        }
        Ok(last)
    }

    fn set_members(&self, members: StoredMembership) {
        *self.shared.members.lock() = Arc::new(members);
        self.shared.changed.notify_one();
    }

    async fn truncate(&mut self, from: Version) -> Result<()> {
        // Pending flush reports refer to the log as it is now.
        self.shared.sync().await?;
        self.reader.recent.lock().truncate(from);
        let cut = move |shared: &Shared| {
            shared
                .wal
                .cut_from(from.max(shared.wal.first_version()), shared.clock.now_ns())
                .map_err(of_wal)?;
            shared.update_durable_end();
            let is_cut = next_of(*shared.members().log_id()) > from;
            is_cut.then(|| recovery::last_membership(shared)).transpose()
        };
        if let Some(members) = self.shared.blocking(cut).await? {
            self.set_members(members);
        }
        self.last_time_ns = self.shared.wal.last().map_or(i64::MIN, |last| last.time_ns);
        Ok(())
    }

    /// Stores a vote unless it says no more than the stored one, after everything that is in the log: an election must
    /// not rest on records that a crash takes away.
    async fn store_vote(&self, vote: Vote) -> Result<()> {
        let stored = *self.shared.vote.lock();
        if stored.is_some_and(|stored| stored.leader_id == vote.leader_id) {
            *self.shared.vote.lock() = Some(vote);
            return Ok(());
        }
        let store = move |shared: &Shared| {
            shared.wal.sync().map_err(of_wal)?;
            shared.syncer.serve(&shared.wal, Duration::ZERO);
            state_files::write_vote(&*shared.disk, &shared.dir, &vote)?;
            *shared.vote.lock() = Some(vote);
            Ok(())
        };
        self.shared.blocking(store).await
    }
}

/// The record of an entry. `previous_ns` is the time of the record before it.
fn to_record(entry: &Entry, earlier: Option<&Entry>, now_ns: i64, previous_ns: i64) -> Result<NewRecord> {
    let (kind, own_ns, body) = match (&entry.record, &entry.content) {
        (Some(record), _) => (record.kind, record.time_ns, record.body.clone()),
        (None, Content::Noop) => (Kind::Noop, now_ns, Bytes::new()),
        (None, Content::Membership(members)) => {
            (Kind::Membership, now_ns, format::encode_membership(members)?.into())
        }
        (None, Content::Proposed(p)) => (p.proposal.kind, p.proposal.time_ns, p.proposal.body.clone()),
        (None, Content::Record { .. } | Content::Unread(_)) => {
            return Err(Error::internal("raft entry has no record"));
        }
    };
    // A follower keeps the leader's time. A proposal that has only waited for long does not show that the clock fell.
    let clock_ns = if entry.record.is_some() { own_ns } else { own_ns.max(now_ns) };
    let time_ns = if is_far_ahead(previous_ns, clock_ns) { clock_ns } else { own_ns.max(previous_ns) };
    let (term, schemas) = (entry.log_id.leader_id.term, entry.schemas_after(earlier).to_vec());
    Ok(NewRecord { term, time_ns, kind, flags: entry.flags(), body, schemas })
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = LogReader;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        let purged = *self.shared.purged.lock();
        let last = self.shared.wal.last().map(|last| log_id(last.version, last.term));
        Ok(LogState { last_purged_log_id: purged, last_log_id: last.max(purged) })
    }

    async fn get_log_reader(&mut self) -> LogReader {
        self.reader.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        self.store_vote(*vote).await.map_err(|e| self.shared.ends_core(e))
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        // Not stored: a lone voter's whole log is committed, and a follower learns it from the leader.
        self.shared.committed_next.fetch_max(next_of(committed).get(), Ordering::AcqRel);
        Ok(())
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + Send,
        I::IntoIter: Send,
    {
        match self.write(entries.into_iter().collect()).await.map_err(|e| self.shared.ends_core(e))? {
            Some(last) => self.shared.syncer.report_flush(last, callback),
            None => callback.io_completed(Ok(())),
        }
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        self.truncate(next_of(last)).await.map_err(|e| self.shared.ends_core(e))
    }

    /// Deletes nothing, because retention does.
    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        if next_of(Some(upto)) > self.shared.wal.next_version() {
            self.last_time_ns = self.last_time_ns.max(0);
            let time_ns = self.last_time_ns;
            let skipped = self.shared.blocking(move |shared| recovery::skip_to(shared, upto, time_ns)).await;
            skipped.map_err(|e| self.shared.ends_core(e))?;
            self.reader.recent.lock().truncate(Version::ZERO);
        }
        let mut purged = self.shared.purged.lock();
        *purged = purged.max(Some(upto));
        Ok(())
    }
}
