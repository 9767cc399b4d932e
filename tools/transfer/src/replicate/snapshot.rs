//! The initial copy: the stored tables and rows of every vgroup, before any WAL is applied.
//!
//! The server sends tables, tags and columns as they were at each snapshot's version, even after a restart. The target
//! keeps that schema until all snapshots are copied, so any message can be applied twice. Rows may be newer than the
//! version. The WAL then repeats every write and delete since, in order, which makes the target converge.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use client::{Consumer, Message, Skipped};
use indicatif::ProgressBar;
use model::{Code, Error, Result};
use tokio::time::Instant;
use tool_common::note;

use super::cut::{self, Offsets};
use super::event::{self, Event};
use super::layout::Layout;
use super::source::{COMMIT_PERIOD, Source};
use super::target::TargetDatabase;

/// How long to retry while a super table is changing, and the pause between attempts.
const CUT_TIMEOUT: Duration = Duration::from_secs(30);
const CUT_PAUSE: Duration = Duration::from_millis(50);

/// Copies the group's snapshots. All vgroups are paused before and after.
pub(super) struct InitialCopy<'a> {
    pub(super) consumer: &'a Consumer,
    pub(super) source: &'a Source,
    pub(super) layout: &'a Layout,
    pub(super) target: &'a mut TargetDatabase,
    pub(super) events: &'a mut u64,
    pub(super) progress: &'a ProgressBar,
}

/// How far the snapshots are copied.
#[derive(Default)]
struct Progress {
    /// The latest message of each vgroup. It stays uncommitted because it may be the last one: committing that would let
    /// retention delete the vgroup's WAL while other vgroups are still being copied.
    latest: BTreeMap<u32, Message>,
    /// The message before the latest, until it is committed.
    uncommitted: BTreeMap<u32, Message>,
    /// The finished vgroups, and where their WAL follows.
    finished: BTreeMap<u32, i64>,
    /// Every vgroup sends every super table.
    stables: BTreeSet<String>,
}

impl InitialCopy<'_> {
    /// Begins a snapshot in every live vgroup, replacing the group's positions.
    pub(super) async fn begin(&self) -> Result<Offsets> {
        let (live, deadline) = (self.layout.live(), Instant::now() + CUT_TIMEOUT);
        loop {
            self.consumer.begin_snapshots(&self.source.topic, &live).await?;
            let offsets = self.source.offsets(self.consumer, self.layout).await?;
            if cut::is_consistent(self.layout, &offsets) {
                return Ok(offsets);
            }
            if Layout::fetch(&self.source.connection, &self.source.database).await?.live() != live {
                return Err(Error::of(Code::TopicRebalancing));
            }
            if Instant::now() >= deadline {
                let text = "cannot begin a snapshot: the vgroups disagree on the super tables";
                return Err(Error::text(Code::Conflict, text)
                    .hint("run the command again when the change of a super table has finished"));
            }
            tokio::time::sleep(CUT_PAUSE).await;
        }
    }

    /// Copies the unfinished snapshots, and commits the versions at which the WALs follow.
    pub(super) async fn run(&mut self, offsets: &Offsets, assigned: &BTreeSet<u32>) -> Result<()> {
        let (consumer, topic) = (self.consumer, self.source.topic.as_str());
        let vgroups = cut::unfinished(self.layout, offsets);
        // The snapshots contain everything in the WALs of their ancestors.
        let replaced = &self.layout.ancestors(&vgroups) & assigned;
        for (&vgroup, at) in offsets.iter().filter(|(vgroup, _)| replaced.contains(vgroup)) {
            consumer.skip_retired(topic, vgroup, at.log_end).await?;
        }
        consumer.set_snapshot_mode(true).await;
        for vgroup in &vgroups {
            consumer.resume_snapshot(topic, *vgroup)?;
        }
        let mut progress = Progress::default();
        let mut committed = Instant::now();
        while progress.finished.len() < vgroups.len() {
            match self.source.poll(consumer).await? {
                Some(message) => self.apply_message(message, &vgroups, &mut progress).await?,
                None => self.check_online(&vgroups)?,
            }
            self.pause_finished(&vgroups, &mut progress)?;
            if committed.elapsed() >= COMMIT_PERIOD {
                self.target.reset_writers().await?;
                for message in std::mem::take(&mut progress.uncommitted).into_values() {
                    consumer.commit_sync(&message).await?;
                }
                committed = Instant::now();
            }
            self.progress.set_message(format!("copying stored data: rows={}", self.target.rows));
            self.progress.tick();
        }
        self.target.reset_writers().await?;
        for (&vgroup, &version) in &progress.finished {
            consumer.seek(topic, vgroup, version)?;
            consumer.commit_offset_sync(topic, vgroup, version).await?;
        }
        consumer.set_snapshot_mode(false).await;
        Ok(())
    }

    async fn apply_message(
        &mut self,
        message: Message,
        vgroups: &BTreeSet<u32>,
        progress: &mut Progress,
    ) -> Result<()> {
        let vgroup = message.vgroup();
        if !vgroups.contains(&vgroup) || progress.finished.contains_key(&vgroup) {
            return Err(Error::of(Code::TopicRebalancing));
        }
        if let Some(lost) = message.skipped() {
            return Err(self.expired_error(vgroup, lost));
        }
        if !message.is_snapshot() {
            // The vgroup is paused next, and this message comes again after all snapshots.
            return self.consumer.hand_back(&message);
        }
        if let Some(json) = message.json() {
            self.create(json, vgroup, &mut progress.stables).await?;
        }
        self.target.write(&message, Vec::new()).await?;
        if let Some(previous) = progress.latest.insert(vgroup, message) {
            progress.uncommitted.insert(vgroup, previous);
        }
        Ok(())
    }

    /// Creates the tables of a message, with few statements for its child tables.
    async fn create(&mut self, json: &str, vgroup: u32, stables: &mut BTreeSet<String>) -> Result<()> {
        let mut children = Vec::new();
        for event in event::parse(json)? {
            if matches!(&event, Event::CreateStable(stable) if !stables.insert(stable.name.clone())) {
                continue;
            }
            match event {
                Event::CreateChildren(more) => children.extend(more),
                event => self.target.apply(event, self.layout.tables(vgroup)).await?,
            }
            *self.events += 1;
        }
        self.target.apply(Event::CreateChildren(children), self.layout.tables(vgroup)).await
    }

    fn pause_finished(&self, vgroups: &BTreeSet<u32>, progress: &mut Progress) -> Result<()> {
        for &vgroup in vgroups {
            if progress.finished.contains_key(&vgroup) {
                continue;
            }
            match self.consumer.position(&self.source.topic, vgroup) {
                Ok(version) => {
                    self.consumer.pause(&self.source.topic, vgroup)?;
                    progress.finished.insert(vgroup, version);
                }
                Err(error) if error.code() == Code::SnapshotMode => {}
                Err(error) if error.code() == Code::VgroupNotAssigned => {
                    return Err(Error::of(Code::TopicRebalancing));
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// With --until-end, a vgroup that cannot be read would be waited for forever.
    fn check_online(&self, vgroups: &BTreeSet<u32>) -> Result<()> {
        let offline = self.consumer.offline().into_iter().find(|offline| vgroups.contains(&offline.vgroup));
        match offline {
            Some(offline) if self.source.until_end && !self.consumer.is_reading() => {
                Err(offline.error.located(format!("snapshot of vgroup {}", offline.vgroup)))
            }
            _ => Ok(()),
        }
    }

    /// Whether retention has deleted the WAL after an unfinished snapshot, which is an error without --accept-loss.
    pub(super) fn has_expired(&self, offsets: &Offsets) -> Result<bool> {
        let vgroups = cut::unfinished(self.layout, offsets);
        let expired = offsets
            .iter()
            .find(|(vgroup, at)| vgroups.contains(vgroup) && at.snapshot_version < at.log_first);
        let Some((&vgroup, at)) = expired else { return Ok(false) };
        let lost = Skipped { from: at.snapshot_version.cast_signed(), to: at.log_first.cast_signed() };
        let error = self.expired_error(vgroup, lost);
        if !self.source.accept_loss {
            return Err(error);
        }
        note(&format!(
            "{}; copying everything again, but the target keeps what was deleted since",
            error.message()
        ));
        Ok(true)
    }

    fn expired_error(&self, vgroup: u32, Skipped { from, to }: Skipped) -> Error {
        let text = format!(
            "the records after the unfinished snapshot are no longer in the source's WAL: vgroup={vgroup} \
             versions={from}..{to}"
        );
        Error::text(Code::OffsetOutOfRange, text).hint(self.source.rebuild_hint(self.consumer))
    }
}
