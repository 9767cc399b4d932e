//! Finds out whether the source has left out changes because another replication wrote them.
//!
//! The source does not say so. A second consumer, which excludes nothing, therefore reads a sample of the same versions.
//! Any change that only this consumer gets was skipped. The sample is small, so that two-way replication does not send
//! its changes back.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use client::{AutoOffsetReset, Consumer, ConsumerSettings, Message, MessageKind};
use model::{Code, Error, Result};
use tokio::time::Instant;
use tool_common::note;

use super::source::Source;

/// The pause between checks doubles from the first to the longest.
const PAUSE_FIRST: Duration = Duration::from_secs(5);
const PAUSE_MAX: Duration = Duration::from_mins(10);
/// A check delays the replication by at most about this time.
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_TIMEOUT: Duration = Duration::from_millis(10);
/// The size of a sample, in all vgroups together.
const SAMPLE_ROWS_MAX: usize = 50_000;
/// The most versions that are remembered for one vgroup.
const VERSIONS_MAX: usize = 10_000;

/// Reports once in a run that changes were skipped.
#[derive(Debug)]
pub(super) struct SkipCheck {
    /// By vgroup.
    windows: BTreeMap<u32, Window>,
    is_enabled: bool,
    pause: Duration,
    checked_at: Instant,
}

/// What one vgroup has delivered since the last check.
#[derive(Debug)]
struct Window {
    first: i64,
    /// Ascending.
    delivered: Vec<i64>,
}

impl Window {
    fn add(&mut self, version: i64) {
        if self.delivered.len() < VERSIONS_MAX && self.delivered.last().is_none_or(|last| *last < version) {
            self.delivered.push(version);
        }
    }

    /// The version before which `delivered` is complete, if the vgroup was read up to `position`.
    fn next(&self, position: i64) -> i64 {
        let last = self.delivered.last().filter(|_| self.delivered.len() >= VERSIONS_MAX);
        last.map_or(position, |last| last + 1)
    }

    fn has_skipped(&self, version: i64, position: i64) -> bool {
        (self.first..self.next(position)).contains(&version)
            && self.delivered.binary_search(&version).is_err()
    }
}

impl SkipCheck {
    pub(super) fn new(is_enabled: bool) -> Self {
        Self { windows: BTreeMap::new(), is_enabled, pause: PAUSE_FIRST, checked_at: Instant::now() }
    }

    /// Starts to record at `positions`, the next version of each vgroup.
    pub(super) fn begin(&mut self, positions: &BTreeMap<u32, i64>) {
        self.windows.clear();
        if self.is_enabled {
            for (&vgroup, &first) in positions {
                self.windows.insert(vgroup, Window { first, delivered: Vec::new() });
            }
        }
    }

    /// Records a message that the replication has received.
    pub(super) fn add(&mut self, message: &Message) {
        let window = self.windows.get_mut(&message.vgroup());
        if let Some(window) = window.filter(|window| window.delivered.len() < VERSIONS_MAX) {
            versions(message).for_each(|version| window.add(version));
        }
    }

    pub(super) fn is_due(&self) -> bool {
        self.is_enabled && self.checked_at.elapsed() >= self.pause
    }

    /// Checks the versions up to `positions`. A failure gives a note, because the replication does not depend on it.
    pub(super) async fn check(&mut self, source: &Source, id: u64, positions: &BTreeMap<u32, i64>) {
        if !self.is_enabled {
            return;
        }
        match self.find(source, id, positions).await {
            Ok(None) => {}
            Ok(Some((vgroup, version))) => {
                note(&format!(
                    "skipped changes that another replication wrote to the source, such as vgroup={vgroup} \
                     version={version}; that is right for two-way replication, but a copy of a copy lacks them: \
                     rebuild it with --include-replicated"
                ));
                self.is_enabled = false;
            }
            Err(error) => note(&format!("cannot check for skipped changes: {}", error.message())),
        }
        self.begin(positions);
        (self.pause, self.checked_at) = (PAUSE_MAX.min(self.pause * 2), Instant::now());
    }

    /// The vgroup and version of a skipped change. The group commits nothing, so the source soon removes it.
    async fn find(
        &self,
        source: &Source,
        id: u64,
        positions: &BTreeMap<u32, i64>,
    ) -> Result<Option<(u32, i64)>> {
        let mut settings = ConsumerSettings::new(format!("replicate-check-{id:x}"));
        settings.client_id = "tidemark replicate".into();
        settings.auto_offset_reset = AutoOffsetReset::Latest;
        settings.enable_auto_commit = false;
        let consumer = source.connection.consumer_with(settings)?;
        let found = tokio::time::timeout(CHECK_TIMEOUT, self.read(&consumer, &source.topic, positions)).await;
        // After a failure, the group removes the member at its session timeout.
        let _ = tokio::time::timeout(CHECK_TIMEOUT, consumer.close()).await;
        found.unwrap_or_else(|_| Err(Error::text(Code::FetchTimeout, "the source did not answer in time")))
    }

    async fn read(
        &self,
        consumer: &Consumer,
        topic: &str,
        positions: &BTreeMap<u32, i64>,
    ) -> Result<Option<(u32, i64)>> {
        consumer.subscribe([topic]).await?;
        let window_of = |vgroup: u32| self.windows.get(&vgroup).zip(positions.get(&vgroup).copied());
        let mut unread = BTreeSet::new();
        for at in consumer.assignment(topic).await? {
            if let Some((window, _)) = window_of(at.vgroup) {
                consumer.seek(topic, at.vgroup, window.first.max(at.begin).min(at.end))?;
                unread.insert(at.vgroup);
            }
        }
        let mut rows = 0;
        while !unread.is_empty() && rows < SAMPLE_ROWS_MAX {
            if let Some(message) = consumer.poll(POLL_TIMEOUT).await?
                && let Some((window, position)) = window_of(message.vgroup())
            {
                if let Some(version) =
                    versions(&message).find(|version| window.has_skipped(*version, position))
                {
                    return Ok(Some((message.vgroup(), version)));
                }
                if message.next() >= window.next(position) {
                    consumer.pause(topic, message.vgroup())?;
                    unread.remove(&message.vgroup());
                }
                // An event takes about as long to deliver as a hundred rows.
                rows += message.rows_len().max(100);
            }
            unread.retain(|vgroup| consumer.read_end(topic, *vgroup).is_none());
        }
        Ok(None)
    }
}

/// The versions of a message's rows, or of its event.
fn versions(message: &Message) -> impl Iterator<Item = i64> {
    let event = (message.kind() == MessageKind::TableMeta).then(|| message.last_version());
    message.row_versions().chain(event)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_version_that_was_passed_and_not_delivered_is_skipped() {
        let mut window = Window { first: 3, delivered: Vec::new() };
        for version in [4, 4, 6] {
            window.add(version);
        }
        let skipped: Vec<i64> = (0..10).filter(|version| window.has_skipped(*version, 8)).collect();
        assert_eq!(skipped, [3, 5, 7]);
        // A full window knows nothing of later versions.
        (7..50_000).for_each(|version| window.add(version));
        assert!(window.has_skipped(5, 50_000) && !window.has_skipped(40_000, 50_000));
    }
}
