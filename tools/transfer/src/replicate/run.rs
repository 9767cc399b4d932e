//! The replication loop: the order in which messages are applied and offsets are committed.
//!
//! Rows are written in batches, and their offsets are committed periodically, since writing a row again is harmless.
//! Before an event, all earlier rows are written and committed. The event is then applied and committed at once. So a
//! restart after a crash repeats either the rows since the last event or one event, and never rows from before an
//! applied event.
//!
//! A new group first copies a snapshot of every vgroup (see `snapshot`), and reads the WALs from there.
//!
//! After SPLIT VGROUP, the group is assigned the retired parent and its children until it has committed all of the parent.
//! The children stay paused until then, so the vgroups that are being read always hold each table once. When that set
//! changes, the replication resumes from its committed offsets, as it does after a crash.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{IsTerminal as _, stderr};
use std::time::Duration;

use client::{Connection, Consumer, Message, MessageKind};
use indicatif::ProgressBar;
use model::{Code, Error, Result, quote_name};
use tokio::time::Instant;
use tool_common::{Signals, note};

use super::barrier::{Barrier, Neighbors, StableChange, partly_committed};
use super::cut::{self, Offsets};
use super::event::{self, Event};
use super::layout::Layout;
use super::snapshot::InitialCopy;
use super::target::TargetDatabase;

/// The timeout of one poll.
pub(super) const POLL_TIMEOUT: Duration = Duration::from_millis(200);
/// Offsets are committed after this many rows, or after this period.
const UNCOMMITTED_ROWS_MAX: u64 = 50_000;
pub(super) const COMMIT_PERIOD: Duration = Duration::from_secs(1);
/// How long to wait for all vgroups. It exceeds the session timeout of a crashed member.
const ASSIGNMENT_TIMEOUT: Duration = Duration::from_secs(30);
/// How long vgroups wait at a change of a super table while the others have nothing left to read.
const BARRIER_TIMEOUT: Duration = Duration::from_secs(60);
/// A vgroup that takes longer to answer may be without a leader, and deliver the change later.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// Rebalances in a row that may interrupt the replication before it has applied a message.
const INTERRUPTIONS_MAX: u32 = 10;

/// The first version of a WAL, unless a split created the vgroup.
const FIRST_OFFSET: i64 = 1;

/// The topic, and the flags that control how it is read.
#[derive(Debug)]
pub(super) struct Source {
    pub(super) connection: Connection,
    pub(super) database: String,
    pub(super) topic: String,
    pub(super) until_end: bool,
    /// A group without offsets starts at the end of the WAL.
    pub(super) is_from_latest: bool,
    pub(super) accept_loss: bool,
}

impl Source {
    /// The group's offsets in all vgroups of `layout`.
    pub(super) async fn offsets(&self, consumer: &Consumer, layout: &Layout) -> Result<Offsets> {
        let vgroups = layout.all();
        let offsets = consumer.group_offsets(&self.topic, &vgroups).await?;
        Ok(vgroups.into_iter().zip(offsets).collect())
    }

    /// The remedy when the target cannot be completed.
    pub(super) fn rebuild_hint(&self, consumer: &Consumer) -> String {
        let (group, topic) = (quote_name(&consumer.settings().group), quote_name(&self.topic));
        format!(
            "drop the target database, run DROP CONSUMER GROUP {group} ON {topic} on the source, and start again"
        )
    }
}

/// A running replication.
#[derive(Debug)]
pub(super) struct Replication {
    consumer: Consumer,
    source: Source,
    target: TargetDatabase,
    layout: Layout,
    /// The assignment that `reading` was derived from.
    assigned: BTreeSet<u32>,
    /// The assigned vgroups that have no assigned parent.
    reading: BTreeSet<u32>,
    /// Vgroups to commit once they are read to their end, even if they deliver nothing. That releases a retired vgroup's
    /// children, and shows to a later run that a child's parent was read.
    commit_at_end: BTreeSet<u32>,
    /// Where the first message of each vgroup began. A vgroup without a committed offset resumes there.
    first_read: BTreeMap<u32, i64>,
    interruptions: u32,
    /// Snapshots were requested and do not form a cut yet, so the group's offsets are no progress.
    is_starting_snapshots: bool,
    barrier: Barrier,
    /// When a vgroup last had something to read, or none was waiting at the barrier.
    progressed_at: Instant,
    /// For each vgroup, the offset after the messages that are queued for the target but not committed.
    uncommitted: BTreeMap<u32, i64>,
    uncommitted_rows: u64,
    committed_at: Instant,
    events: u64,
    progress: ProgressBar,
}

impl Replication {
    pub(super) fn new(consumer: Consumer, source: Source, target: TargetDatabase) -> Self {
        let progress =
            if stderr().is_terminal() { ProgressBar::new_spinner() } else { ProgressBar::hidden() };
        Self {
            layout: Layout::default(),
            assigned: BTreeSet::new(),
            reading: BTreeSet::new(),
            commit_at_end: BTreeSet::new(),
            first_read: BTreeMap::new(),
            interruptions: 0,
            is_starting_snapshots: false,
            barrier: Barrier::new(0),
            progressed_at: Instant::now(),
            consumer,
            source,
            target,
            uncommitted: BTreeMap::new(),
            uncommitted_rows: 0,
            committed_at: Instant::now(),
            events: 0,
            progress,
        }
    }

    /// The counts of rows and events, as one line.
    pub(super) fn summary(&self) -> String {
        let expired = match self.target.expired {
            0 => String::new(),
            rows => format!(" expired={rows}"),
        };
        format!("replicated rows={} events={}{expired}", self.target.rows, self.events)
    }

    /// Replicates until a signal arrives or, with --until-end, the end is reached.
    pub(super) async fn run(&mut self) -> Result<()> {
        let mut signals = Signals::new()?;
        tokio::select! {
            subscribed = self.consumer.subscribe([self.source.topic.as_str()]) => subscribed?,
            () = signals.next() => return Ok(()),
        }
        loop {
            match self.follow(&mut signals).await {
                Err(error) if self.is_interruption(&error).await? => self.interruptions += 1,
                done => return done,
            }
            self.target.flush().await?;
            self.uncommitted.clear();
        }
    }

    /// Whether `error` comes from the rebalance after a split or a move, rather than from another member of the group.
    async fn is_interruption(&self, error: &Error) -> Result<bool> {
        let may_be_split = match error.code() {
            _ if self.interruptions >= INTERRUPTIONS_MAX => false,
            Code::TopicRebalancing | Code::NeedAssignment => return Ok(true),
            code => matches!(code, Code::VgroupNotAssigned | Code::ConsumerMismatch | Code::InvalidVgroup),
        };
        Ok(may_be_split && self.fetch_layout().await?.was_split())
    }

    async fn fetch_layout(&self) -> Result<Layout> {
        Layout::fetch(&self.source.connection, &self.source.database).await
    }

    /// Replicates from the committed offsets on. Fails with [`Code::TopicRebalancing`] when other vgroups have to be read.
    async fn follow(&mut self, signals: &mut Signals) -> Result<()> {
        tokio::select! {
            ready = self.prepare() => ready?,
            () = signals.next() => return Ok(()),
        }
        let ends = self.end_offsets().await?;
        loop {
            let message = tokio::select! {
                message = self.poll() => message?,
                () = signals.next() => return self.flush_and_commit().await,
            };
            self.check_assignment(message.as_ref())?;
            match message {
                Some(message) => {
                    self.apply_message(message).await?;
                    self.interruptions = 0;
                }
                None => {
                    self.flush_and_commit().await?;
                    self.commit_ends().await?;
                    if self.source.until_end && !self.barrier.is_waiting() && self.has_reached(&ends) {
                        return Ok(());
                    }
                    self.check_online()?;
                }
            }
            self.check_barrier().await?;
            let is_due =
                self.uncommitted_rows >= UNCOMMITTED_ROWS_MAX || self.committed_at.elapsed() >= COMMIT_PERIOD;
            if is_due {
                self.flush_and_commit().await?;
                self.commit_ends().await?;
                self.target.reset_writers().await?;
            }
            self.progress.set_message(self.summary());
            self.progress.tick();
        }
    }

    async fn poll(&mut self) -> Result<Option<Message>> {
        let message = self.consumer.poll(POLL_TIMEOUT).await?;
        if let Some(message) = &message {
            self.first_read.entry(message.vgroup()).or_insert_with(|| message.begin());
        }
        Ok(message)
    }

    fn assignment(&self) -> BTreeSet<u32> {
        self.consumer.membership().vgroups.into_iter().map(|(_, vgroup)| vgroup).collect()
    }

    /// Fails if a split has added vgroups, or a retired one has been read completely.
    fn check_assignment(&mut self, message: Option<&Message>) -> Result<()> {
        let now = self.assignment();
        let is_drained = |vgroup: &u32| self.layout.is_retired(*vgroup) && !now.contains(vgroup);
        if !now.is_subset(&self.assigned) || self.reading.iter().any(is_drained) {
            self.interruptions = 0;
            return Err(Error::of(Code::TopicRebalancing));
        }
        match message {
            Some(message) if !self.reading.contains(&message.vgroup()) => {
                Err(Error::of(Code::TopicRebalancing))
            }
            _ => Ok(()),
        }
    }

    /// A crash during a change of a super table leaves some vgroups past it. If those are split and drained before the next
    /// run, [`Self::recover`] cannot see that, and the others would wait for them forever. So would they if a super table
    /// was both created and dropped between the starts of two snapshots.
    async fn check_barrier(&mut self) -> Result<()> {
        let is_stuck = (self.layout.was_split() || self.consumer.has_history())
            && self.barrier.is_waiting()
            && !self.consumer.is_reading()
            && self.consumer.membership().lost.is_none()
            && self.consumer.offline().is_empty();
        if !is_stuck {
            self.progressed_at = Instant::now();
        } else if self.progressed_at.elapsed() >= BARRIER_TIMEOUT {
            if self.are_others_at_end().await {
                let text = "only some vgroups deliver a change of a super table";
                let hint = format!("if this repeats, {}", self.source.rebuild_hint(&self.consumer));
                return Err(Error::text(Code::OffsetOutOfRange, text).hint(hint));
            }
            self.progressed_at = Instant::now();
        }
        Ok(())
    }

    /// Whether the vgroups that have not reached the barrier are available and read to their end.
    async fn are_others_at_end(&self) -> bool {
        let offsets =
            tokio::time::timeout(PROBE_TIMEOUT, self.source.offsets(&self.consumer, &self.layout)).await;
        let is_done = |vgroup: &u32| {
            self.barrier.contains(*vgroup) || self.consumer.read_end(&self.source.topic, *vgroup).is_some()
        };
        matches!(offsets, Ok(Ok(_))) && self.reading.iter().all(is_done)
    }

    /// With --until-end, a vgroup that cannot be read would be waited for forever.
    fn check_online(&self) -> Result<()> {
        let is_blocked =
            self.source.until_end && !self.consumer.is_reading() && !self.consumer.offline().is_empty();
        if is_blocked { Err(self.incomplete_assignment("")) } else { Ok(()) }
    }

    /// Leaves the group.
    pub(super) async fn close(&self) -> Result<()> {
        self.progress.finish_and_clear();
        self.consumer.close().await
    }

    // ---------------------------------------------------------------------------------------------------- beginning

    /// Waits until the consumer has every vgroup, copies unfinished snapshots, and recovers from a crash.
    async fn prepare(&mut self) -> Result<()> {
        let is_first = self.assigned.is_empty();
        // Reading the WAL of a vgroup would discard its unread snapshot.
        self.consumer.pause_new_vgroups(true);
        self.await_vgroups().await?;
        let has_copied = Box::pin(self.copy_snapshots()).await?;
        if has_copied {
            // Retired vgroups may have been drained and removed meanwhile.
            self.await_vgroups().await?;
        }
        self.reading = self.layout.oldest(&self.assigned);
        self.barrier = Barrier::new(self.reading.len());
        self.check_retention(is_first && !has_copied).await?;
        self.recover().await?;
        self.consumer.pause_new_vgroups(false);
        self.reading.iter().try_for_each(|vgroup| self.consumer.resume(&self.source.topic, *vgroup))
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
        if cut::has_progress(offsets) || !self.consumer.has_history() {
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
        }
        Ok(!is_wal_complete)
    }

    /// Reports records that retention deleted before the group read them. An idle vgroup delivers no message that would
    /// show the gap.
    async fn check_retention(&mut self, is_first: bool) -> Result<()> {
        let offsets = self.source.offsets(&self.consumer, &self.layout).await?;
        for (vgroup, lost) in self.gaps(&offsets, is_first) {
            self.report_gap(vgroup, lost)?;
        }
        self.commit_at_end.clear();
        for (&vgroup, at) in &offsets {
            let needs_commit =
                self.layout.is_retired(vgroup) || (self.layout.was_split() && at.committed.is_none());
            if needs_commit && self.reading.contains(&vgroup) {
                self.commit_at_end.insert(vgroup);
            }
        }
        Ok(())
    }

    /// The records that the group has yet to read and that are no longer in the WAL.
    fn gaps(&self, offsets: &Offsets, is_first: bool) -> Vec<(u32, client::Skipped)> {
        // Such a group must have passed the parent of each vgroup, even if it once started at the end.
        let is_established = self.layout.was_split() && offsets.values().any(|at| at.committed.is_some());
        let committed = offsets.iter().filter(|(_, at)| at.committed.is_some()).map(|(vgroup, _)| *vgroup);
        // A child is committed only after its ancestors were read, or replaced by its snapshot.
        let passed = self.layout.ancestors(&committed.collect());
        let mut gaps = Vec::new();
        for (&vgroup, at) in offsets {
            let parent = self.layout.parent(vgroup).and_then(|parent| offsets.get(&parent));
            let expected = match (at.committed, parent) {
                (Some(committed), _) => self.assigned.contains(&vgroup).then_some(committed.cast_signed()),
                (None, _) if passed.contains(&vgroup) => None,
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

    fn incomplete_assignment(&self, text: &str) -> Error {
        let offline = self.consumer.offline();
        let error =
            Error::text(Code::ConsumerNotReady, format!("the group has another member: assigned {text}"));
        match offline.first() {
            Some(offline) => Error::text(
                Code::ConsumerNotReady,
                format!("vgroup {} is offline: {}", offline.vgroup, offline.error),
            )
            .hint("replication needs every vgroup: bring it back online first (see docs/recovery.md)"),
            None => {
                error.hint("run one replicate process per group: stop the other, or choose another --group")
            }
        }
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

    async fn end_offsets(&self) -> Result<BTreeMap<u32, i64>> {
        let assignment = self.consumer.assignment(&self.source.topic).await?;
        Ok(assignment.into_iter().map(|at| (at.vgroup, at.end)).collect())
    }

    fn has_reached(&self, ends: &BTreeMap<u32, i64>) -> bool {
        let position = |vgroup| self.consumer.position(&self.source.topic, vgroup);
        let is_at_end = |vgroup: &u32| self.consumer.read_end(&self.source.topic, *vgroup).is_some();
        let has_children = self.reading.iter().any(|vgroup| self.layout.is_retired(*vgroup));
        !has_children
            && ends
                .iter()
                .all(|(vgroup, end)| is_at_end(vgroup) || position(*vgroup).is_ok_and(|at| at >= *end))
    }

    // ----------------------------------------------------------------------------------------------------- messages

    async fn apply_message(&mut self, message: Message) -> Result<()> {
        match message.skipped() {
            Some(lost) if message.is_truncation() => self.report_divergence(message.vgroup(), lost)?,
            Some(lost) => self.report_gap(message.vgroup(), lost)?,
            None => {}
        }
        match message.kind() {
            MessageKind::TableMeta => self.apply_events(&message).await,
            _ => {
                let mut creates = Vec::new();
                for event in message.json().map_or_else(|| Ok(Vec::new()), event::parse)? {
                    if let Event::CreateChildren(children) = event {
                        creates.extend(children);
                    }
                }
                self.target.write(&message, creates).await?;
                self.uncommitted.insert(message.vgroup(), message.next());
                self.uncommitted_rows += message.rows_len() as u64;
                Ok(())
            }
        }
    }

    /// The target may hold rows, tables and tags that the source no longer has, and new rows would join them.
    fn report_divergence(&self, vgroup: u32, lost: client::Skipped) -> Result<()> {
        let text = format!(
            "the source lost records that were already copied: vgroup={vgroup} versions={}..{}",
            lost.from, lost.to
        );
        if self.source.accept_loss {
            note(&format!("{text}; the target keeps them"));
            return Ok(());
        }
        Err(Error::text(Code::OffsetOutOfRange, text)
            .hint("rows, tables and tags may differ now: rebuild the target, or continue with --accept-loss"))
    }

    fn report_gap(&self, vgroup: u32, lost: client::Skipped) -> Result<()> {
        let text = format!(
            "the next records are no longer in the source's WAL: vgroup={vgroup} versions={}..{}",
            lost.from, lost.to
        );
        if self.source.accept_loss {
            note(&format!("{text}; the target will not have them"));
            return Ok(());
        }
        if lost.from == FIRST_OFFSET && !self.consumer.has_history() {
            return Err(Error::text(Code::OffsetOutOfRange, text).hint(
                "upgrade the source so that its stored rows can be copied, or pass --accept-loss to continue without them",
            ));
        }
        Err(Error::text(Code::OffsetOutOfRange, text).hint(
            "pass --accept-loss to continue without them; raise WAL_RETENTION_PERIOD to keep records \
                 longer",
        ))
    }

    async fn apply_events(&mut self, message: &Message) -> Result<()> {
        let (vgroup, version) = (message.vgroup(), message.last_version());
        self.flush_and_commit().await?;
        self.commit(vgroup, version).await?;
        if let Some(json) = barrier_event(message)? {
            self.consumer.pause(&self.source.topic, vgroup)?;
            let arrived = self.barrier.arrive(vgroup, StableChange { version, json });
            let arrived = arrived.map_err(|error| error.hint(self.source.rebuild_hint(&self.consumer)))?;
            let Some(all) = arrived else { return Ok(()) };
            self.apply_stable_change(&all).await?;
            for vgroup in all.keys() {
                self.consumer.resume(&self.source.topic, *vgroup)?;
            }
            return Ok(());
        }
        for event in message.json().map_or_else(|| Ok(Vec::new()), event::parse)? {
            self.target.apply(event, self.layout.tables(vgroup)).await?;
            self.events += 1;
        }
        self.commit(vgroup, message.next()).await
    }

    /// Applies a change of a super table. Then commits and seeks past it in the paused vgroups of `waiting`.
    async fn apply_stable_change(&mut self, waiting: &BTreeMap<u32, StableChange>) -> Result<()> {
        if let Some((&vgroup, change)) = waiting.first_key_value() {
            for event in event::parse(&change.json)? {
                self.target.apply(event, self.layout.tables(vgroup)).await?;
                self.events += 1;
            }
        }
        // Retired vgroups last: one that is committed to its end leaves the assignment, and `recover` no longer sees it.
        let (retired, live): (Vec<_>, Vec<_>) =
            waiting.iter().partition(|(vgroup, _)| self.layout.is_retired(**vgroup));
        for (vgroup, change) in live.into_iter().chain(retired) {
            self.commit(*vgroup, change.version + 1).await?;
        }
        // Only after all commits, so that no vgroup delivers a later message before then.
        for (vgroup, change) in waiting {
            self.consumer.seek(&self.source.topic, *vgroup, change.version + 1)?;
        }
        Ok(())
    }

    /// Writes all queued rows, and commits their offsets.
    async fn flush_and_commit(&mut self) -> Result<()> {
        self.target.flush().await?;
        for (vgroup, next) in std::mem::take(&mut self.uncommitted) {
            self.commit(vgroup, next).await?;
        }
        self.uncommitted_rows = 0;
        self.committed_at = Instant::now();
        Ok(())
    }

    /// Commits the vgroups of `commit_at_end` that are read to their end. All polled messages must be committed first.
    async fn commit_ends(&mut self) -> Result<()> {
        for vgroup in self.commit_at_end.clone() {
            if let Some(end) = self.consumer.read_end(&self.source.topic, vgroup) {
                self.commit(vgroup, end).await?;
                self.commit_at_end.remove(&vgroup);
            }
        }
        Ok(())
    }

    async fn commit(&self, vgroup: u32, offset: i64) -> Result<()> {
        self.consumer.commit_offset_sync(&self.source.topic, vgroup, offset).await
    }
}

/// The message's JSON if it is an event that needs the barrier.
fn barrier_event(message: &Message) -> Result<Option<String>> {
    let Some(json) = message.json().filter(|_| message.kind() == MessageKind::TableMeta) else {
        return Ok(None);
    };
    let events = event::parse(json)?;
    Ok(events.iter().any(Event::needs_barrier).then(|| json.to_owned()))
}
