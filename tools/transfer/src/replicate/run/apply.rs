//! Applies messages to the target, and commits their offsets.

use std::collections::BTreeMap;

use client::{Message, MessageKind};
use model::{Code, Error, Result};
use tokio::time::Instant;
use tool_common::note;

use super::{Replication, barrier_event};
use crate::replicate::barrier::StableChange;
use crate::replicate::event::{self, Event};

impl Replication {
    pub(super) async fn apply_message(&mut self, message: Message) -> Result<()> {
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
                let (expired, again) = (self.target.expired, self.source.table_keep.then(|| creates.clone()));
                self.target.write(&message, creates).await?;
                // The source may have raised a KEEP just before it took these rows.
                if let Some(creates) = again
                    && self.target.expired > expired
                    && self.copy_keeps().await?
                {
                    self.target.expired = expired;
                    self.target.write(&message, creates).await?;
                }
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

    pub(super) fn report_gap(&self, vgroup: u32, lost: client::Skipped) -> Result<()> {
        let text = format!(
            "the next records are no longer in the source's WAL: vgroup={vgroup} versions={}..{}",
            lost.from, lost.to
        );
        if self.source.accept_loss {
            note(&format!("{text}; the target will not have them"));
            return Ok(());
        }
        Err(Error::text(Code::OffsetOutOfRange, text).hint(
            "pass --accept-loss to continue without them; raise WAL_UNREAD_PERIOD to keep records \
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
        let events = message.json().map_or_else(|| Ok(Vec::new()), event::parse)?;
        let count = events.len() as u64;
        for event in event::merge(events) {
            self.target.apply(event, self.layout.tables(vgroup)).await?;
        }
        self.events += count;
        self.commit(vgroup, message.next()).await
    }

    /// Applies a change of a super table. Then commits and seeks past it in the paused vgroups of `waiting`.
    pub(super) async fn apply_stable_change(&mut self, waiting: &BTreeMap<u32, StableChange>) -> Result<()> {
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
    pub(super) async fn flush_and_commit(&mut self) -> Result<()> {
        self.target.flush().await?;
        for (vgroup, next) in std::mem::take(&mut self.uncommitted) {
            self.commit(vgroup, next).await?;
        }
        self.uncommitted_rows = 0;
        self.committed_at = Instant::now();
        Ok(())
    }

    /// Commits the vgroups of `commit_at_end` that are read to their end. All polled messages must be committed first.
    pub(super) async fn commit_ends(&mut self) -> Result<()> {
        for vgroup in self.commit_at_end.clone() {
            if let Some(end) = self.consumer.read_end(&self.source.topic, vgroup) {
                self.commit(vgroup, end).await?;
                self.commit_at_end.remove(&vgroup);
            }
        }
        Ok(())
    }

    pub(super) async fn commit(&self, vgroup: u32, offset: i64) -> Result<()> {
        self.consumer.commit_offset_sync(&self.source.topic, vgroup, offset).await
    }
}
