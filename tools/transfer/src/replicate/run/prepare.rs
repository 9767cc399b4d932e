//! What precedes reading the WALs: the assignment, the initial copy, the check for gaps, and crash recovery.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use model::cold::ColdCollect as _;
use model::{Code, Error, Result};
use tokio::time::Instant;
use tool_common::note;

use super::{FIRST_OFFSET, Replication, barrier_event};
use crate::replicate::barrier::{Barrier, Neighbors, StableChange, partly_committed};
use crate::replicate::cut::{self, Offsets};
use crate::replicate::restore;
use crate::replicate::snapshot::InitialCopy;

/// How long to wait for all vgroups. It exceeds the session timeout of a crashed member.
const ASSIGNMENT_TIMEOUT: Duration = Duration::from_secs(30);

impl Replication {
    /// Waits until the consumer has every vgroup, copies unfinished snapshots, and recovers from a crash.
    pub(super) async fn prepare(&mut self) -> Result<()> {
        let is_first = self.assigned.is_empty();
        // Reading the WAL of a vgroup would discard its unread snapshot.
        self.consumer.pause_new_vgroups(true);
        self.await_vgroups().await?;
        self.check_restore().await?;
        let has_copied = Box::pin(self.copy_snapshots()).await?;
        if has_copied {
            // Retired vgroups may have been drained and removed meanwhile.
            self.await_vgroups().await?;
        }
        self.reading = self.layout.oldest(&self.assigned);
        self.barrier = Barrier::new(self.reading.len());
        let offsets = self.source.offsets(&self.consumer, &self.layout).await?;
        self.check_retention(&offsets, is_first && !has_copied)?;
        self.commit_starts(&offsets).await?;
        self.recover().await?;
        // While all vgroups are paused, because a reader passes skipped changes without a poll.
        let starts = self.positions();
        self.skip_check.begin(&starts);
        self.consumer.pause_new_vgroups(false);
        self.reading.iter().try_for_each(|vgroup| self.consumer.resume(&self.source.topic, *vgroup))
    }

    /// Reports a restore of the source that the group has not seen.
    async fn check_restore(&mut self) -> Result<()> {
        if self.has_checked_restore {
            return Ok(());
        }
        let mut offsets = self.source.offsets(&self.consumer, &self.layout).await?;
        for (vgroup, at) in &mut offsets {
            // A child reports its origin as the offset, although the group may not have run since before the split.
            if self.layout.lineage(*vgroup).skip(1).any(|ancestor| self.assigned.contains(&ancestor)) {
                at.committed = None;
            }
        }
        let is_unseen = restore::is_unseen(&offsets);
        if is_unseen && cut::has_progress(&offsets) {
            let text =
                "the source was restored or recovered, and the target may have changes that it has lost";
            if !self.source.accept_loss {
                return Err(Error::text(Code::OffsetOutOfRange, text).hint(format!(
                    "run once with --accept-loss to keep them, or export what you need, {}",
                    self.source.rebuild_hint(&self.consumer)
                )));
            }
            note(&format!("{text}; the target keeps them"));
        } else if is_unseen && !self.target.is_empty().await? {
            // A group that began after the backup looks like a new one, which must be able to start.
            note(&format!(
                "the source was restored or recovered, and has no offsets of this group; if the group ran before \
                 that, the target may have changes that the source has lost: export what you need, {}",
                self.source.rebuild_hint(&self.consumer)
            ));
        }
        self.has_checked_restore = true;
        Ok(())
    }

    /// Leaves all vgroups paused.
    async fn await_vgroups(&mut self) -> Result<()> {
        let deadline = Instant::now() + ASSIGNMENT_TIMEOUT;
        let mut is_reported = !self.assigned.is_empty();
        loop {
            self.assigned = self.assignment();
            // No vgroup may deliver messages until all are assigned.
            for vgroup in &self.assigned {
                match self.consumer.pause(&self.source.topic, *vgroup) {
                    Err(e) if e.code() == Code::VgroupNotAssigned => {}
                    paused => paused?,
                }
            }
            self.layout = self.fetch_layout().await?;
            let live = self.layout.live();
            if live.is_subset(&self.assigned)
                && self.assigned.iter().all(|vgroup| self.layout.contains(*vgroup))
            {
                return Ok(());
            }
            let text = format!("{} of {} vgroups", live.intersection(&self.assigned).count(), live.len());
            if Instant::now() >= deadline {
                return Err(self.incomplete_assignment(&text));
            }
            if !is_reported {
                note(&format!("waiting for the group's other member to leave: assigned {text}"));
                is_reported = true;
            }
            // No message can come. The poll waits, and reports a removal from the group.
            self.poll().await?;
        }
    }

    /// Begins the snapshots of a new group, and copies those that are unfinished. Returns whether there were any.
    async fn copy_snapshots(&mut self) -> Result<bool> {
        let mut offsets = self.source.offsets(&self.consumer, &self.layout).await?;
        if !self.is_starting_snapshots && self.needs_snapshots(&offsets).await? {
            self.is_starting_snapshots = true;
        }
        let mut initial = InitialCopy {
            consumer: &self.consumer,
            source: &self.source,
            layout: &self.layout,
            target: &mut self.target,
            events: &mut self.events,
            progress: &self.progress,
        };
        self.is_starting_snapshots = self.is_starting_snapshots || initial.has_expired(&offsets)?;
        if self.is_starting_snapshots {
            offsets = initial.begin().await?;
            self.is_starting_snapshots = false;
        }
        if !offsets.values().any(|at| at.in_snapshot) {
            return Ok(false);
        }
        let rows = initial.target.rows;
        let copied = initial.run(&offsets, &self.assigned).await;
        if self.target.rows > rows {
            self.interruptions = 0;
        }
        copied.map(|()| true)
    }

    /// Whether the group is new and has to begin snapshots.
    async fn needs_snapshots(&self, offsets: &Offsets) -> Result<bool> {
        if cut::has_progress(offsets) {
            return Ok(false);
        }
        if offsets.values().any(|at| at.in_snapshot) {
            return Ok(!cut::is_consistent(&self.layout, offsets));
        }
        if self.source.is_from_latest {
            return Ok(false);
        }
        if self.target.is_empty().await? {
            return Ok(true);
        }
        // The tables may come from a replication in the other direction. Only the WAL marks the changes to skip.
        let is_wal_complete = self.gaps(offsets, true).is_empty();
        if !is_wal_complete {
            note(
                "the target is not empty: stored rows are added to it, and its other rows, tables and tags stay",
            );
        } else if !self.inherited.is_empty() {
            note(&format!(
                "the group has no offsets, and continues at the split of its vgroups; if it had not copied the stored \
                 data before that, {}",
                self.source.rebuild_hint(&self.consumer)
            ));
        }
        Ok(!is_wal_complete)
    }

    /// Reports records that retention deleted before the group read them. An idle vgroup delivers no message that would
    /// show the gap.
    fn check_retention(&mut self, offsets: &Offsets, is_first: bool) -> Result<()> {
        for (vgroup, lost) in self.gaps(offsets, is_first) {
            self.report_gap(vgroup, lost)?;
        }
        self.commit_at_end.clear();
        for (&vgroup, at) in offsets {
            // A commit beyond a restore shows to a later run that the restore was seen.
            let needs_commit = at.committed < restore::jump(at)
                || self.layout.is_retired(vgroup)
                || (self.layout.was_split() && at.committed.is_none());
            if needs_commit && self.reading.contains(&vgroup) {
                self.commit_at_end.insert(vgroup);
            }
        }
        Ok(())
    }

    /// Commits the starts that `--start latest` or a split gave the group, so that the next run continues there even if
    /// this one applies nothing. Only a reader learns where they are. Leaves all vgroups paused.
    async fn commit_starts(&mut self, offsets: &Offsets) -> Result<()> {
        let topic = self.source.topic.clone();
        let needs_start = |vgroup: &u32| {
            (self.source.is_from_latest || self.inherited.contains(vgroup))
                && !self.layout.is_retired(*vgroup)
                && offsets.get(vgroup).is_some_and(|at| at.committed.is_none())
        };
        let mut unknown: BTreeSet<u32> = self.reading.iter().copied().filter(needs_start).cold_collect();
        unknown.iter().try_for_each(|vgroup| self.consumer.resume(&topic, *vgroup))?;
        while !unknown.is_empty() {
            let message = self.poll().await?;
            self.check_assignment(message.as_ref())?;
            let mut starts = Vec::new();
            match message {
                Some(message) => {
                    let vgroup = message.vgroup();
                    if let Some(lost) = message.skipped() {
                        self.report_gap(vgroup, lost)?;
                    }
                    // Retention may have deleted records without messages.
                    let first = offsets.get(&vgroup).map_or(0, |at| at.log_first.cast_signed());
                    starts
                        .push((vgroup, message.skipped().map_or(message.begin(), |lost| lost.to).max(first)));
                }
                None => {
                    self.check_online()?;
                    let end = |vgroup: &u32| Some((*vgroup, self.consumer.read_end(&topic, *vgroup)?));
                    starts.extend(unknown.iter().filter_map(end));
                }
            }
            for (vgroup, start) in starts {
                self.consumer.pause(&topic, vgroup)?;
                self.consumer.seek(&topic, vgroup, start)?;
                self.commit(vgroup, start).await?;
                unknown.remove(&vgroup);
            }
        }
        Ok(())
    }

    /// The records that the group has yet to read and that are no longer in the WAL.
    fn gaps(&self, offsets: &Offsets, is_first: bool) -> Vec<(u32, client::Skipped)> {
        // Such a group must have passed the parent of each vgroup, even if it once started at the end.
        let is_established = self.layout.was_split() && offsets.values().any(|at| at.committed.is_some());
        let committed = offsets.iter().filter(|(_, at)| at.committed.is_some()).map(|(vgroup, _)| *vgroup);
        // A child has an offset only if its parent had one, was read, or was replaced by its snapshot.
        let passed = self.layout.ancestors(&committed.cold_collect());
        let mut gaps = Vec::new();
        for (&vgroup, at) in offsets {
            let parent = self.layout.parent(vgroup).and_then(|parent| offsets.get(&parent));
            let expected = match (at.committed, parent) {
                (Some(committed), _) => self.assigned.contains(&vgroup).then_some(committed.cast_signed()),
                (None, _) if passed.contains(&vgroup) => None,
                // What precedes a stored start is not owed to the group.
                (None, _) if self.source.is_from_latest && at.start.is_some() => at
                    .start
                    .filter(|start| *start < at.intact_from.unwrap_or(at.log_first))
                    .map(u64::cast_signed),
                // The source knows where the group starts, and reports a gap to the reader.
                (None, None) if self.inherited.contains(&vgroup) => None,
                // The child's WAL began at the split, and the parent's has only grown since.
                (None, Some(parent)) => Some(parent.log_end.cast_signed()),
                (None, None) => {
                    (is_first && (is_established || !self.source.is_from_latest)).then_some(FIRST_OFFSET)
                }
            };
            let to = at.log_first.cast_signed();
            if let Some(from) = expected.filter(|from| *from < to) {
                gaps.push((vgroup, client::Skipped { from, to }));
            }
        }
        gaps
    }

    /// Completes a change of a super table that was committed in only some vgroups. Leaves every vgroup paused at its
    /// committed offset.
    async fn recover(&mut self) -> Result<()> {
        let topic = self.source.topic.clone();
        let mut neighbors = BTreeMap::new();
        for at in self.consumer.assignment(&topic).await? {
            let committed = match self.consumer.committed(&topic, at.vgroup).await {
                Ok(committed) => Some(committed),
                Err(error) if error.code() == Code::NoCommitted => None,
                Err(error) => return Err(error),
            };
            if let Some(&first) = self.first_read.get(&at.vgroup) {
                if committed.is_none() && first < at.begin {
                    self.report_gap(at.vgroup, client::Skipped { from: first, to: at.begin })?;
                }
                self.consumer.seek(
                    &topic,
                    at.vgroup,
                    committed.unwrap_or(first).max(at.begin).min(at.end),
                )?;
            }
            if !self.reading.contains(&at.vgroup) {
                continue;
            }
            let found = match committed {
                Some(committed) => self.read_neighbors(at.vgroup, committed, at.begin, at.end).await?,
                None => Neighbors::default(),
            };
            neighbors.insert(at.vgroup, found);
        }
        if let Some(waiting) = partly_committed(&neighbors) {
            self.apply_stable_change(&waiting).await?;
        }
        Ok(())
    }

    async fn read_neighbors(
        &mut self,
        vgroup: u32,
        committed: i64,
        begin: i64,
        end: i64,
    ) -> Result<Neighbors> {
        let topic = self.source.topic.clone();
        let mut found = Neighbors::default();
        // Retention has deleted these records, so they cannot be checked.
        if committed < begin {
            return Ok(found);
        }
        self.consumer.seek(&topic, vgroup, (committed - 1).max(begin))?;
        self.consumer.resume(&topic, vgroup)?;
        loop {
            let Some(message) = self.poll().await? else {
                let position = self.consumer.position(&topic, vgroup)?;
                if position >= end || !self.consumer.is_reading() {
                    break;
                }
                continue;
            };
            if message.vgroup() != vgroup {
                return Err(Error::of(Code::TopicRebalancing));
            }
            let version = message.last_version();
            let change = barrier_event(&message)?.map(|json| StableChange { version, json });
            match change {
                Some(change) if version == committed - 1 => found.previous = Some(change),
                Some(change) if version == committed => found.next = Some(change),
                _ => {}
            }
            if version >= committed {
                break;
            }
        }
        self.consumer.pause(&topic, vgroup)?;
        self.consumer.seek(&topic, vgroup, committed.min(end))?;
        Ok(found)
    }
}
