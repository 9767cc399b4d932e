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

mod apply;
mod outage;
mod prepare;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{IsTerminal as _, stderr};
use std::time::Duration;

use client::{Consumer, Message, MessageKind};
use indicatif::ProgressBar;
use model::cold::ColdCollect as _;
use model::{Code, Error, Result};
use tokio::time::Instant;
use tool_common::Signals;

use super::barrier::Barrier;
use super::event::{self, Event};
use super::keep;
use super::layout::Layout;
use super::skipped::SkipCheck;
use super::source::{COMMIT_PERIOD, Source};
use super::target::TargetDatabase;

/// Offsets are committed after this many rows, even before [`COMMIT_PERIOD`] ends.
const UNCOMMITTED_ROWS_MAX: u64 = 50_000;
/// How long vgroups wait at a change of a super table while the others have nothing left to read.
const BARRIER_TIMEOUT: Duration = Duration::from_mins(1);
/// A vgroup that takes longer to answer may be without a leader, and deliver the change later.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// Rebalances in a row that may interrupt the replication before it has applied a message.
const INTERRUPTIONS_MAX: u32 = 10;
/// How often --table-keep compares the catalogs.
const KEEP_PERIOD: Duration = Duration::from_mins(1);

/// The first version of a WAL, unless a split created the vgroup.
const FIRST_OFFSET: i64 = 1;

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
    /// Vgroups in which the group had a start but no committed offset before it subscribed. The children of a split
    /// inherit such a start.
    inherited: BTreeSet<u32>,
    /// Whether the source was checked for a restore. The consumer reports a later one.
    has_checked_restore: bool,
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
    keep_copied_at: Instant,
    skip_check: SkipCheck,
    /// A signal has arrived, so a failure ends the command.
    is_stopping: bool,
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
            inherited: BTreeSet::new(),
            has_checked_restore: false,
            interruptions: 0,
            is_starting_snapshots: false,
            barrier: Barrier::new(0),
            progressed_at: Instant::now(),
            keep_copied_at: Instant::now(),
            skip_check: SkipCheck::new(consumer.settings().exclude_replicated),
            is_stopping: false,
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

    /// Joins the group, and replicates until a signal, the end or a failure.
    async fn run_as_member(&mut self, signals: &mut Signals) -> Result<()> {
        tokio::select! {
            subscribed = self.subscribe() => subscribed?,
            () = signals.next() => return Ok(()),
        }
        loop {
            match self.follow(signals).await {
                Err(error) if !self.is_stopping && self.is_interruption(&error).await? => {
                    self.interruptions += 1;
                }
                done => return done,
            }
            self.target.flush().await?;
            self.uncommitted.clear();
        }
    }

    async fn subscribe(&mut self) -> Result<()> {
        self.target.load_tables("").await?;
        self.inherited.clear();
        if self.fetch_layout().await?.was_split() {
            let has_only_start = "`committed` IS NULL AND `lag` IS NOT NULL";
            self.inherited = self.source.group_vgroups(&self.consumer, has_only_start).await?;
        }
        self.consumer.subscribe([self.source.topic.as_str()]).await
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
        self.copy_keeps().await?;
        loop {
            let message = tokio::select! {
                message = self.poll() => message?,
                () = signals.next() => {
                    self.is_stopping = true;
                    self.flush_and_commit().await?;
                    self.check_skipped().await;
                    return Ok(());
                }
            };
            self.check_assignment(message.as_ref())?;
            let is_idle = message.is_none();
            match message {
                Some(message) => {
                    self.skip_check.add(&message);
                    self.apply_message(message).await?;
                    self.interruptions = 0;
                }
                None => {
                    self.flush_and_commit().await?;
                    self.commit_ends().await?;
                }
            }
            if self.source.until_end && !self.barrier.is_waiting() && self.has_reached(&ends) {
                return self.finish().await;
            }
            if is_idle {
                self.check_online()?;
            }
            self.check_barrier().await?;
            let is_due =
                self.uncommitted_rows >= UNCOMMITTED_ROWS_MAX || self.committed_at.elapsed() >= COMMIT_PERIOD;
            if is_due {
                self.flush_and_commit().await?;
                self.commit_ends().await?;
                self.target.reset_writers().await?;
            }
            if self.keep_copied_at.elapsed() >= KEEP_PERIOD {
                self.copy_keeps().await?;
            }
            if self.skip_check.is_due() {
                self.check_skipped().await;
            }
            self.progress.set_message(self.summary());
            self.progress.tick();
        }
    }

    /// Ends a run with --until-end. The source may have more to deliver by now.
    async fn finish(&mut self) -> Result<()> {
        self.flush_and_commit().await?;
        for (vgroup, position) in self.positions() {
            if self.commit_at_end.contains(&vgroup) {
                self.commit(vgroup, position).await?;
            }
        }
        self.copy_keeps().await?;
        self.check_skipped().await;
        Ok(())
    }

    /// With --table-keep, copies the tables' own KEEP. Returns whether that changed one.
    async fn copy_keeps(&mut self) -> Result<bool> {
        self.keep_copied_at = Instant::now();
        Ok(self.source.table_keep && Box::pin(keep::copy(&self.source, &mut self.target)).await?)
    }

    async fn check_skipped(&mut self) {
        let positions = self.positions();
        Box::pin(self.skip_check.check(&self.source, self.consumer.id(), &positions)).await;
    }

    /// For each vgroup that is being read, the version before which every message was polled.
    fn positions(&self) -> BTreeMap<u32, i64> {
        let topic = self.source.topic.as_str();
        let position = |vgroup: u32| {
            self.consumer.read_end(topic, vgroup).or_else(|| self.consumer.position(topic, vgroup).ok())
        };
        self.reading.iter().filter_map(|vgroup| Some((*vgroup, position(*vgroup)?))).cold_collect()
    }

    async fn poll(&mut self) -> Result<Option<Message>> {
        let message = self.source.poll(&self.consumer).await?;
        if let Some(message) = &message {
            self.first_read.entry(message.vgroup()).or_insert_with(|| message.begin());
        }
        Ok(message)
    }

    fn assignment(&self) -> BTreeSet<u32> {
        self.consumer.membership().vgroups.into_iter().map(|(_, vgroup)| vgroup).cold_collect()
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
        let is_stuck = self.barrier.is_waiting()
            && !self.consumer.is_reading()
            && self.consumer.membership().lost.is_none()
            && self.consumer.offline().is_empty();
        if !is_stuck {
            self.progressed_at = Instant::now();
        } else if self.progressed_at.elapsed() >= BARRIER_TIMEOUT {
            if self.are_others_at_end().await {
                let text = "a change of a super table arrived from only some of the source's vgroups";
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

    fn incomplete_assignment(&self, text: &str) -> Error {
        let offline = self.consumer.offline();
        let error =
            Error::text(Code::ConsumerNotReady, format!("the group has another member: assigned {text}"));
        match offline.first() {
            Some(offline) => Error::text(
                Code::ConsumerNotReady,
                format!("vgroup {} is offline: {}", offline.vgroup, offline.error),
            )
            .hint(
                "replication needs every vgroup: bring it back online first (see `tidemark manual recovery`)",
            ),
            None => {
                error.hint("run one replicate process per group: stop the other, or choose another --group")
            }
        }
    }

    async fn end_offsets(&self) -> Result<BTreeMap<u32, i64>> {
        let assignment = self.consumer.assignment(&self.source.topic).await?;
        Ok(assignment.into_iter().map(|at| (at.vgroup, at.end)).cold_collect())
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
}

/// The message's JSON if it is an event that needs the barrier.
fn barrier_event(message: &Message) -> Result<Option<String>> {
    let Some(json) = message.json().filter(|_| message.kind() == MessageKind::TableMeta) else {
        return Ok(None);
    };
    let events = event::parse(json)?;
    Ok(events.iter().any(Event::needs_barrier).then(|| json.to_owned()))
}
