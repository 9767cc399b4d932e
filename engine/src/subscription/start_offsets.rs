//! Makes a group's start its offset in each vgroup that has none, with auto-commit or once the group has committed anything.
//!
//! A consumer that commits single messages never commits in a vgroup that has had none, and retention would not wait for the
//! group there. The server therefore commits the offset at which the next owner would start anyway.

use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use model::{Code, Error, Result, TopicId, Version, VgroupId};
use tokio::time::timeout;
use vnode::{CommitRequest, GroupOffsets};

use super::skipped_parents::{self, StoredPosition};
use crate::engine::Engine;
use crate::stream_registry::{ReaderStart, ReaderStarts};

/// How often a stream looks for the commits of other members, and repeats what has failed.
const CHECK_PERIOD: Duration = Duration::from_secs(5);
/// How long a vgroup without a leader may delay a commit to another one.
const STORE_WAIT: Duration = Duration::from_secs(2);

/// Call after the consumer has committed. It waits only the first time after a reader has opened.
pub(super) async fn store_after_commit(engine: &Engine, starts: &ReaderStarts) {
    starts.has_committed.store(true, Ordering::Relaxed);
    if starts.has_new_reader.swap(false, Ordering::Relaxed) {
        store(engine, starts).await;
    }
}

/// Never returns.
pub(super) async fn store_periodically(engine: &Engine, starts: &ReaderStarts) {
    loop {
        // A reader that opens in time gets the first retained version, so that it is told of an earlier deletion only once.
        let is_due = timeout(CHECK_PERIOD, starts.has_opened.notified()).await.is_err();
        store_where(engine, starts, is_due).await;
    }
}

/// Stores the missing offsets in all of a stream's vgroups, if they are due.
pub(super) async fn store(engine: &Engine, starts: &ReaderStarts) {
    store_where(engine, starts, true).await;
}

async fn store_where(engine: &Engine, starts: &ReaderStarts, includes_unopened: bool) {
    let mut pending = starts.readers.lock().clone();
    pending.retain(|_, start| !start.is_done && (start.is_open || includes_unopened));
    let storing = async {
        if pending.is_empty() || !has_committed(engine, starts).await {
            return;
        }
        let mut stores = Vec::new();
        for ((topic, vgroup), start) in pending {
            stores.push(async move {
                match store_start(engine, starts, topic, vgroup, start).await {
                    Ok(false) => {}
                    Err(error) if error.code() != Code::ConsumerMismatch => {
                        tracing::debug!(%vgroup, %error, "cannot store a start offset, will retry");
                    }
                    // After a rebalance, the next owner stores it.
                    Ok(true) | Err(_) => starts.mark_done((topic, vgroup), start.epoch),
                }
            });
        }
        join_all(stores).await;
    };
    if timeout(STORE_WAIT, storing).await.is_err() {
        tracing::debug!(group = starts.group, "cannot store the start offsets in time, will retry");
    }
}

/// Whether the group is known to have an offset in any of its topics. A vgroup without a leader does not delay the others.
async fn has_committed(engine: &Engine, starts: &ReaderStarts) -> bool {
    if starts.has_committed.load(Ordering::Relaxed) {
        return true;
    }
    let (topics, mut answers) = (starts.topics.lock().clone(), FuturesUnordered::new());
    for topic in topics {
        for vgroup in engine.cache.catalog().topic_vgroups(topic) {
            answers.push(offsets(engine, &starts.group, topic, vgroup));
        }
    }
    while let Some(answer) = answers.next().await {
        if answer.is_ok_and(|offsets| offsets.committed.is_some()) {
            starts.has_committed.store(true, Ordering::Relaxed);
            return true;
        }
    }
    false
}

/// Returns false if the start is not known until a reader opens.
async fn store_start(
    engine: &Engine,
    starts: &ReaderStarts,
    topic: TopicId,
    vgroup: VgroupId,
    start: ReaderStart,
) -> Result<bool> {
    let stored = offsets(engine, &starts.group, topic, vgroup).await?;
    let Some(offset) = missing_offset(start, &stored) else {
        return Ok(start.is_open || stored.committed.is_some());
    };
    if start.is_earliest {
        check_no_skipped_ancestor(engine, &starts.group, topic, vgroup).await?;
    }
    // Clients' sequence numbers start at 1, so this never replaces a commit of the consumer. The epoch fences those of
    // other members.
    let commit = CommitRequest {
        topic,
        group: starts.group.clone(),
        consumer: starts.consumer,
        epoch: start.epoch,
        offset,
        sequence: 0,
        keep: false,
        snapshot: None,
        ack: vnode::Ack::Durable,
    };
    let vnode = engine.router.route(vgroup)?;
    vnode.commit(vec![commit]).await?.into_iter().collect::<Result<()>>().map(|()| true)
}

/// While an ancestor is skipped, the next consumer in snapshot mode needs a snapshot of `vgroup` for the
/// ancestor's rows. It would get none if `vgroup` had an offset.
async fn check_no_skipped_ancestor(
    engine: &Engine,
    group: &str,
    topic: TopicId,
    vgroup: VgroupId,
) -> Result<()> {
    for parent in skipped_parents::parents(engine, vgroup) {
        if skipped_parents::stored(engine, group, topic, parent).await? == StoredPosition::Skip {
            return Err(Error::of(Code::SnapshotUnfinished));
        }
    }
    Ok(())
}

async fn offsets(engine: &Engine, group: &str, topic: TopicId, vgroup: VgroupId) -> Result<GroupOffsets> {
    let vnode = engine.router.route(vgroup)?;
    let mut offsets = vnode.offsets(group, &[topic]).await?;
    offsets.pop().ok_or_else(|| Error::internal("a vgroup gave no offsets"))
}

/// The offset to store, unless the group has one. The reader's position is the last resort, because after a seek or a
/// reconnect it lies past messages that are not committed.
fn missing_offset(start: ReaderStart, stored: &GroupOffsets) -> Option<Version> {
    if stored.committed.is_some() || stored.snapshot.is_some() {
        return None;
    }
    if start.is_earliest {
        // A reader that has yet to open must still be told of what retention has deleted.
        let first = if start.is_open { stored.log_first } else { Version::ZERO };
        return Some(stored.start.map_or(first, |at| at.min(first)));
    }
    stored.start.or_else(|| start.position.map(|at| at.min(stored.log_end)))
}

#[cfg(test)]
mod tests {
    use model::Epoch;

    use super::*;

    #[test]
    fn the_offset_is_never_after_the_place_where_the_next_owner_would_start() {
        let offset = |is_earliest, position: Option<u64>, start: Option<u64>, committed: Option<u64>| {
            let position = position.map(Version);
            let reader =
                ReaderStart { epoch: Epoch(1), is_earliest, is_open: true, position, is_done: false };
            let stored = GroupOffsets {
                committed: committed.map(Version),
                start: start.map(Version),
                log_first: Version(10),
                log_end: Version(90),
                snapshot: None,
            };
            missing_offset(reader, &stored).map(|at| at.0)
        };
        assert_eq!(offset(true, Some(50), None, None), Some(10), "a seek commits nothing");
        assert_eq!(offset(true, None, Some(5), None), Some(5), "the child of a split keeps its gap");
        assert_eq!(offset(false, Some(50), Some(30), None), Some(30), "a reconnect commits nothing");
        assert_eq!(offset(false, Some(50), None, None), Some(50), "it sought before its first poll");
        assert_eq!(offset(false, Some(99), None, None), Some(90));
        assert_eq!(offset(true, None, None, Some(70)), None);
        let unopened = ReaderStart {
            epoch: Epoch(1),
            is_earliest: true,
            is_open: false,
            position: None,
            is_done: false,
        };
        let stored = GroupOffsets { log_first: Version(10), ..GroupOffsets::default() };
        assert_eq!(missing_offset(unopened, &stored), Some(Version::ZERO), "it has yet to be told of a gap");
    }
}
