//! Reads entries for openraft: from memory while they are recent, otherwise from the WAL on a blocking thread.

use std::collections::VecDeque;
use std::fmt::Debug;
use std::io;
use std::ops::{Bound, Range, RangeBounds};
use std::sync::Arc;

use futures::{Stream, stream};
use model::{Error, Result};
use openraft::RaftLogReader;
use openraft::entry::RaftEntry as _;
use parking_lot::Mutex;
use wal::{Version, WalError};

use crate::entry::{Content, Entry, Schemas};
use crate::error::of_wal;
use crate::proposal::Committed;
use crate::shared::Shared;
use crate::type_config::TypeConfig;
use crate::types::{Vote, log_id, next_of};

/// A read for replication or apply ends with the entry that reaches this many bytes.
const BATCH_BYTES: usize = 1 << 20;
/// What an entry counts beside its body.
const ENTRY_BYTES: usize = 64;
/// How much of the applied log stays in memory for followers that have yet to receive it.
const RECENT_BYTES_MAX: usize = 16 << 20;

#[derive(Clone)]
pub(crate) struct LogReader {
    pub(crate) shared: Arc<Shared>,
    pub(crate) recent: Arc<Mutex<Recent>>,
}

/// The last entries that this core appended: their versions have no gaps and end with the log.
#[derive(Default)]
pub(crate) struct Recent {
    entries: VecDeque<Entry>,
    bytes: usize,
    /// The core has stopped. Its replication tasks may linger, and must not send what a later leader writes.
    is_closed: bool,
}

/// Takes entries until they reach `bytes_max`.
struct Budget(usize);

impl Budget {
    fn admits(&mut self, entry: &Entry) -> bool {
        let left = self.0;
        self.0 = left.saturating_sub(entry.body_bytes() + ENTRY_BYTES);
        left > 0
    }
}

impl Recent {
    pub(crate) fn push(&mut self, entry: Entry) {
        self.bytes += entry.body_bytes();
        self.entries.push_back(entry);
    }

    /// Drops applied entries, except for a bounded amount from `needed` on.
    pub(crate) fn trim(&mut self, applied_next: Version, needed: Option<Version>) {
        loop {
            let kept = needed
                .filter(|_| self.bytes <= RECENT_BYTES_MAX)
                .map_or(applied_next, |v| v.min(applied_next));
            let Some(entry) = self.entries.pop_front_if(|entry| entry.version() < kept) else { return };
            self.bytes -= entry.body_bytes();
        }
    }

    pub(crate) fn truncate(&mut self, from: Version) {
        while let Some(entry) = self.entries.pop_back_if(|entry| entry.version() >= from) {
            self.bytes -= entry.body_bytes();
        }
    }

    /// Fails the proposals from `from` on.
    pub(crate) fn abandon(&self, from: Version, error: impl Fn() -> Error) {
        for entry in self.entries.iter().rev().take_while(|entry| entry.version() >= from) {
            if let Content::Proposed(proposed) = &entry.content {
                proposed.abandon(error());
            }
        }
    }

    pub(crate) fn take(&mut self) -> Vec<Entry> {
        self.bytes = 0;
        self.entries.drain(..).collect()
    }

    pub(crate) fn close(&mut self) {
        *self = Self { is_closed: true, ..Self::default() };
    }

    fn get(&self, range: &Range<Version>, mut budget: Budget) -> Option<Vec<Entry>> {
        let skip =
            usize::try_from(range.start.get().checked_sub(self.entries.front()?.log_id.index)?).ok()?;
        let entries = self.entries.range(skip.min(self.entries.len())..);
        let entries = entries.take_while(|entry| entry.version() < range.end && budget.admits(entry));
        Some(entries.cloned().collect()).filter(|entries: &Vec<_>| !entries.is_empty())
    }
}

/// Reads the next entry from the WAL.
type ReadNext = Box<dyn FnMut() -> Result<Option<Entry>>>;

/// Unmapped, because the state machine keeps these bodies.
fn without_schemas(shared: &Shared, from: Version) -> ReadNext {
    let mut reader = shared.wal.reader(from).unmapped();
    Box::new(move || unless_purged(reader.next())?.map(Entry::of_stored).transpose())
}

fn with_schemas(shared: &Shared, from: Version) -> ReadNext {
    let (mut reader, mut next) = (shared.wal.copy_reader(from), from);
    let mut carried = Vec::new();
    Box::new(move || {
        let Some(copy) = unless_purged(reader.next_record())? else { return Ok(None) };
        let record = Committed { version: next, time_ns: copy.time_ns, kind: copy.kind, body: copy.body };
        next = next.next();
        carried.extend(copy.schemas);
        let mut entry = Entry::of_record(copy.term, record, copy.flags, Schemas::default())?;
        // Raft's own entries have no schemas, so the next record takes those that precede them.
        if let Content::Record { schemas, .. } = &mut entry.content {
            *schemas = Schemas { len: carried.len(), list: std::mem::take(&mut carried).into() };
        }
        Ok(Some(entry))
    })
}

/// Retention does not wait for openraft. `peer` notices the missing records.
fn unless_purged<T>(read: wal::Result<Option<T>>) -> Result<Option<T>> {
    match read {
        Err(WalError::Purged { .. }) => Ok(None),
        read => read.map_err(of_wal),
    }
}

/// Blocks. The reader is not kept, because an idle one would hold on to a segment that retention has deleted.
fn read_wal(
    shared: &Shared,
    range: Range<Version>,
    bytes_max: usize,
    open: fn(&Shared, Version) -> ReadNext,
) -> Result<Vec<Entry>> {
    let (mut next, mut budget, mut entries) = (open(shared, range.start), Budget(bytes_max), Vec::new());
    for _ in range.start.get()..range.end.get() {
        match if budget.0 > 0 { next()? } else { None } {
            Some(entry) if budget.admits(&entry) => entries.push(entry),
            _ => break,
        }
    }
    Ok(entries)
}

/// Takes the first batch of committed records off `range`, which must not be empty.
pub(crate) async fn take_committed(shared: &Arc<Shared>, range: &mut Range<Version>) -> Result<Vec<Entry>> {
    let whole = range.clone();
    let entries =
        shared.blocking(move |shared| read_wal(shared, whole, BATCH_BYTES, without_schemas)).await?;
    let missing = || Error::internal(format_args!("committed record is missing version={}", range.start));
    range.start = entries.last().ok_or_else(missing)?.version().next();
    Ok(entries)
}

impl LogReader {
    /// openraft collects all of them before it applies any, and a follower that restarts may have to apply a long log.
    /// So only one batch is read from the WAL, and one entry stands for the others that are not in memory.
    async fn committed(&self, range: Range<Version>) -> Result<Vec<Entry>> {
        let (mut stored, recent) = {
            let recent = self.recent.lock();
            let first = recent.entries.front().map_or(range.end, Entry::version);
            let first = first.max(range.start).min(range.end);
            let entries = recent.get(&(first..range.end), Budget(usize::MAX)).unwrap_or_default();
            // openraft would count missing ones as applied.
            if entries.last().map_or(first, |last| last.version().next()) != range.end {
                return Err(Error::internal(format_args!("committed records are missing from={first}")));
            }
            (range.start..first, entries)
        };
        if stored.is_empty() {
            return Ok(recent);
        }
        let mut entries = take_committed(&self.shared, &mut stored).await?;
        if let Some(last) = stored.end.prev().filter(|_| !stored.is_empty()) {
            // Nothing reads its term.
            entries.push(Entry::new(log_id(last, 0), Content::Unread(stored.start)));
        }
        entries.extend(recent);
        Ok(entries)
    }

    async fn read(
        &self,
        range: Range<Version>,
        bytes_max: usize,
        open: fn(&Shared, Version) -> ReadNext,
    ) -> io::Result<Vec<Entry>> {
        if range.is_empty() {
            return Ok(Vec::new());
        }
        if let Some(entries) = self.recent.lock().get(&range, Budget(bytes_max)) {
            return Ok(entries);
        }
        let entries = self.shared.blocking(move |shared| read_wal(shared, range, bytes_max, open)).await;
        if self.recent.lock().is_closed {
            return Err(io::Error::other("raft core has stopped"));
        }
        entries.map_err(|e| self.shared.ends_core(e))
    }

    /// The part of `range` that the log has.
    fn clamp(&self, range: &impl RangeBounds<u64>) -> Range<Version> {
        let from = match range.start_bound() {
            Bound::Included(at) => Version(*at),
            Bound::Excluded(at) => Version(*at).next(),
            Bound::Unbounded => Version::ZERO,
        };
        let end = match range.end_bound() {
            Bound::Included(at) => Version(*at).next(),
            Bound::Excluded(at) => Version(*at),
            Bound::Unbounded => Version(u64::MAX),
        };
        let first = next_of(*self.shared.purged.lock()).max(self.shared.wal.first_version());
        from.max(first)..end.min(self.shared.wal.next_version())
    }
}

impl RaftLogReader<TypeConfig> for LogReader {
    async fn try_get_log_entries<R: RangeBounds<u64> + Clone + Debug + Send>(
        &mut self,
        range: R,
    ) -> io::Result<Vec<Entry>> {
        self.read(self.clamp(&range), usize::MAX, without_schemas).await
    }

    /// For replication. Empty if retention has deleted `start`.
    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        let range = self.clamp(&(start..end));
        if range.start.get() != start {
            return Ok(Vec::new());
        }
        self.read(range, BATCH_BYTES, with_schemas).await
    }

    /// For apply.
    async fn entries_stream<R: RangeBounds<u64> + Clone + Debug + Send>(
        &mut self,
        range: R,
    ) -> impl Stream<Item = io::Result<Entry>> + Send {
        let (entries, error) = match self.committed(self.clamp(&range)).await {
            Ok(entries) => (entries, None),
            Err(error) => (Vec::new(), Some(Err(self.shared.ends_core(error)))),
        };
        stream::iter(entries.into_iter().map(Ok).chain(error))
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(*self.shared.vote.lock())
    }
}
