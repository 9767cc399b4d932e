//! The methods of a [`Vnode`] that tell what consumer groups and other readers have yet to read.

use std::sync::Arc;

use futures::future::BoxFuture;
use model::{Result, TopicId, UnreadHold, Version};

use super::Vnode;
use crate::blocking::blocking;
use crate::subscribe::{Behind, RowSearch, Unread, UnreadSearch, find_row};

/// How long one call searches the WAL, for all its groups.
const SEARCH_NS_MAX: i64 = 250_000_000;

/// A group whose backlog is wanted.
#[derive(Clone, Debug)]
pub struct BacklogRequest {
    /// The topic.
    pub topic: TopicId,
    /// The group's name.
    pub group: String,
    /// Its next version to read, if it has one.
    pub position: Option<Version>,
    /// Whether it reads the snapshot at `position` first.
    pub is_in_snapshot: bool,
}

/// What a group has yet to read in one vnode.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Backlog {
    /// Its lag and losses. The lag is 0 if the topic shows none of the later records.
    pub behind: Behind,
    /// The lag in rows, which `docs/internals/positions.md` defines. `None` if it is unknown.
    pub rows: Option<u64>,
    /// When its oldest unread message was written, or its snapshot begun. `None` if it has none, or if the search has yet
    /// to find one.
    pub oldest_ns: Option<i64>,
}

impl Vnode {
    /// The backlog of each group. Reads the WAL for a bounded time, and the next call continues there.
    ///
    /// # Errors
    /// If the blocking thread fails.
    #[inline(never)]
    pub fn backlogs(&self, mut requests: Vec<BacklogRequest>) -> BoxFuture<'_, Result<Vec<Backlog>>> {
        Box::pin(async move {
            let committed_rows = Vec::from_iter(requests.iter_mut().map(|of| self.use_row_commit(of)));
            let behind = |of: &BacklogRequest| self.behind(of.topic, &of.group, of.position);
            let mut backlogs = Vec::from_iter(requests.iter().map(|of| {
                let behind = behind(of);
                let rows = behind.lag.filter(|lag| *lag == 0 && !of.is_in_snapshot);
                Backlog { behind, rows, oldest_ns: None }
            }));
            let end = self.shown_end();
            let (mut lagging, mut ranges, mut snapshots) = (Vec::new(), Vec::new(), Vec::new());
            for ((request, row), backlog) in requests.iter().zip(committed_rows).zip(&mut backlogs) {
                let Some(position) = request.position else { continue };
                if request.is_in_snapshot {
                    snapshots.push((position, backlog));
                } else if backlog.behind.lag > Some(0) {
                    ranges.push(((request.topic, request.group.clone()), position..end));
                    lagging.push((request, row, backlog));
                }
            }
            if lagging.is_empty() && snapshots.is_empty() {
                return Ok(backlogs);
            }
            let (search, versions) =
                (self.unread_search(), Vec::from_iter(snapshots.iter().map(|(at, _)| *at)));
            let (found, begun) = blocking(move || {
                let begun = Vec::from_iter(versions.into_iter().map(|version| search.received_ns(version)));
                Ok((search.find_all(&ranges, SEARCH_NS_MAX), begun))
            })
            .await?;
            for ((request, row, backlog), Unread { next, oldest_ns }) in lagging.into_iter().zip(found) {
                *backlog = Backlog { behind: behind(request), rows: Some(0), oldest_ns };
                // Writes that arrived during the search are left to the next one.
                if next >= end {
                    backlog.behind.lag = Some(0);
                } else if backlog.behind.lag > Some(0) {
                    backlog.rows = self.rows_from(next, row).await;
                }
            }
            for ((_, backlog), begun_ns) in snapshots.into_iter().zip(begun) {
                backlog.behind.lag = backlog.behind.lag.map(|lag| lag.saturating_add(1));
                backlog.oldest_ns = begun_ns;
            }
            Ok(backlogs)
        })
    }

    /// Each group, stream and alert that has something unread. Reads the WAL for a bounded time, and the next call continues
    /// there. What it has not reached counts as unread.
    ///
    /// # Errors
    /// If the blocking thread fails.
    #[inline(never)]
    pub fn unread_holds(&self) -> BoxFuture<'_, Result<Vec<UnreadHold>>> {
        let holds = Arc::clone(&self.holds);
        Box::pin(blocking(move || Ok(holds.report())))
    }

    /// The committed row of a group that resumes there. A consumer that commits rows has no other position.
    fn use_row_commit(&self, request: &mut BacklogRequest) -> Option<u64> {
        let state = self.replica.state.read();
        let held = state.groups.get(request.topic, &request.group)?;
        let committed = held.committed.as_ref().filter(|committed| committed.rows.is_some())?;
        if held.owner.is_none_or(|owner| owner == committed.consumer) {
            request.position = Some(committed.offset);
        }
        committed.row().filter(|_| request.position == Some(committed.offset))
    }

    /// The rows from `version` on, without those below `row`. `None` if some have no numbers, or cannot be read.
    async fn rows_from(&self, version: Version, row: Option<u64>) -> Option<u64> {
        if version < self.replica.state.read().rows.numbered_from() {
            return None;
        }
        let first = find_row(&self.replica, &self.tracker, RowSearch::Version(version)).await.ok()?.number;
        Some(self.replica.state.read().rows.count_from(first.max(row.unwrap_or_default())))
    }

    pub(crate) fn unread_search(&self) -> UnreadSearch {
        UnreadSearch {
            replica: Arc::clone(&self.replica),
            topics: Arc::clone(&self.topics),
            tracker: Arc::clone(&self.tracker),
        }
    }
}
