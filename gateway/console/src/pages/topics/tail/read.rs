//! Reads the newest rows of one vgroup with a bounded amount of work.

use std::collections::VecDeque;
use std::time::Duration;

use engine::{TailStart, TopicBatch, TopicBlock, TopicRead};
use model::backup::RESTORED_VERSION_MIN;
use model::{Clock as _, Error, Result, TopicId, Version, VgroupId};

use super::entry::{ENTRIES_MAX, Entries, READ_ENTRIES_MAX, View, entry_count};
use crate::web::Operator;

/// One poll stops reading a vgroup at any of these limits, or at [`READ_ENTRIES_MAX`].
const READ_NS_MAX: i64 = 200_000_000;
const READ_BYTES_MAX: usize = 8 << 20;
/// A tail that runs out of time skips ahead only if it is more versions behind than this.
const BEHIND_VERSIONS_MAX: u64 = 64;
/// A vgroup that takes longer, for example during an election, is left to the next poll.
const TIMEOUT: Duration = Duration::from_secs(5);

/// What one poll found in one vgroup.
pub(super) struct Found {
    pub entries: Entries,
    /// Where the next poll starts.
    pub next: Version,
    /// Versions before `next` that were not read.
    pub jumped_versions: u64,
    /// Whether retention or a truncation has removed records that the tail would have shown.
    pub has_gap: bool,
}

pub(super) async fn newest(
    operator: &Operator,
    topic: TopicId,
    vgroup: VgroupId,
    start: TailStart,
    view: &View,
) -> Result<Found> {
    let backlog = Backlog { keeps_all: !view.search.is_empty(), ..Backlog::default() };
    let read = tokio::time::timeout(TIMEOUT, read(operator, topic, vgroup, start, backlog)).await;
    let (backlog, mut found) = read.map_err(|_| Error::not_leader(vgroup.0, None))??;
    if !backlog.batches.is_empty() {
        let view = view.clone();
        let convert = move || Entries::of(vgroup, &backlog.batches, backlog.read_entries, &view);
        found.entries = tokio::task::spawn_blocking(convert).await.map_err(Error::internal)??;
    }
    Ok(found)
}

async fn read(
    operator: &Operator,
    topic: TopicId,
    vgroup: VgroupId,
    start: TailStart,
    mut backlog: Backlog,
) -> Result<(Backlog, Found)> {
    let mut tail = operator.engine.tail_topic(&operator.session, topic, vgroup, start).await?;
    let clock = operator.engine.clock();
    let deadline_ns = clock.now_ns().saturating_add(READ_NS_MAX);
    let mut has_gap = tail.is_trimmed;
    let (position, next) = loop {
        let range = match tail.read(deadline_ns).await? {
            TopicRead::Batch(batch) => {
                let range = batch.range;
                has_gap |= batch.skipped.is_some();
                backlog.push(*batch);
                range
            }
            TopicRead::Timeout(range) => range,
            TopicRead::CaughtUp(range) | TopicRead::NoTable(range) => break (range.position, range.position),
        };
        if backlog.is_full() {
            break (range.position, skip_ahead(range.position, range.end, backlog.read_records));
        }
        if range.position >= range.end || clock.now_ns() >= deadline_ns {
            break (range.position, skip_ahead(range.position, range.end, BEHIND_VERSIONS_MAX));
        }
    };
    let mut jumped_versions = next.0.saturating_sub(position.0);
    if jumped_versions >= RESTORED_VERSION_MIN.0 {
        // Only the vnode knows how far the versions have jumped at a restore.
        let vnode = operator.engine.vnode(vgroup)?;
        let behind = vnode.change_lag(position).await?;
        jumped_versions = behind.saturating_sub(vnode.change_lag(next).await?);
    }
    Ok((backlog, Found { entries: Entries::default(), next, jumped_versions, has_gap }))
}

/// The position from which at most `behind_max` versions are left to read.
fn skip_ahead(position: Version, end: Version, behind_max: u64) -> Version {
    position.max(Version(end.0.saturating_sub(behind_max)))
}

/// The last batches that were read: just enough for [`ENTRIES_MAX`] entries.
#[derive(Default)]
struct Backlog {
    /// A search may find its entries in any batch.
    keeps_all: bool,
    batches: VecDeque<TopicBatch>,
    kept_entries: usize,
    read_entries: usize,
    read_records: u64,
    read_bytes: usize,
}

impl Backlog {
    fn push(&mut self, batch: TopicBatch) {
        self.kept_entries += entry_count(&batch);
        self.read_entries += entry_count(&batch);
        self.read_records += 1;
        self.read_bytes += batch.json.len() + batch.blocks.iter().map(TopicBlock::bytes).sum::<usize>();
        self.batches.push_back(batch);
        while !self.keeps_all
            && let Some(oldest) = self.batches.front().map(entry_count)
            && self.kept_entries - oldest >= ENTRIES_MAX
        {
            self.kept_entries -= oldest;
            self.batches.pop_front();
        }
    }

    const fn is_full(&self) -> bool {
        self.read_entries >= READ_ENTRIES_MAX || self.read_bytes >= READ_BYTES_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn skipping_never_moves_backwards() {
        assert_eq!(skip_ahead(Version(10), Version(1_000), 64), Version(936));
        assert_eq!(skip_ahead(Version(10), Version(50), 64), Version(10));
        assert_eq!(skip_ahead(Version(70), Version(50), 1), Version(70));
    }
}
