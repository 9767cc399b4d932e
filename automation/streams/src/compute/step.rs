//! Chooses and does the next piece of work.

use std::sync::Arc;
use std::time::Duration;

use engine::{Session, StatementContext};
use futures::future::BoxFuture;
use mnode::StableChange;
use model::{DataType, Result};
use query::source::{ScanBounds, TimeRange};
use query::stream::CounterSeries;
use routing::MetadataChange;

use super::clock_guard::Verdict;
use super::context::Context;
use super::definition::{Definition, find_target};
use super::job::Report;
use super::{Computation, Step, lookup, orphans, retagged, retention, review};
use crate::source_keep::SourceKeep;

/// The backfill gets a step after this many others, so that it ends under a constant load.
const STEPS_BETWEEN_BACKFILL: u32 = 8;
/// The pause before a step is repeated, in which a new KEEP can reach the vgroups.
const REPEAT_PAUSE: Duration = Duration::from_millis(20);

impl Computation {
    /// Does a bounded amount of work. After an error, the next call repeats it.
    pub(crate) fn step(&mut self, now_ns: i64) -> BoxFuture<'_, Result<Step>> {
        Box::pin(async move {
            let step = self.try_step(now_ns).await;
            // The cause may be a schema change that has not been noted yet.
            self.needs_reload |= step.is_err();
            step
        })
    }

    async fn try_step(&mut self, now_ns: i64) -> Result<Step> {
        let engine = Arc::clone(&self.engine);
        let session = engine.stream_session(&self.stream.owner, self.fence)?;
        let statement = engine.context(self.stream.database.clone(), self.zone);
        let (target_database, target) = find_target(&engine, &self.stream)?;
        let is_target_altered = target.schema.version != self.definition.target_schema.version;
        // The skipped results may fit now.
        if is_target_altered && std::mem::take(&mut self.has_skipped) {
            self.recompute_results();
        }
        if self.needs_reload || is_target_altered {
            let definition =
                Definition::load(&engine, &session, &statement, &self.stream, &self.create).await?;
            self.horizons
                .follow_counters(definition.plan.counters().iter().map(CounterSeries::key).collect());
            self.definition = Arc::new(definition);
            self.worker.children.forget_all();
            self.needs_reload = false;
            self.is_source_dropped = false;
        }
        self.note_keep(statement.now_ns)?;
        let target_keep = SourceKeep::new(
            &target_database.options,
            None,
            &target.name,
            target.uid,
            target.schema.sole_policy(),
        );
        let keep_ms =
            self.expiry.keep.shortest_minutes.min(target_keep.shortest_minutes).saturating_mul(60_000);
        if self.clock_guard.before_step(&engine.clock().status(), keep_ms)? == Verdict::Recompute {
            self.recompute_results();
        }
        let definition = Arc::clone(&self.definition);
        let statement = StatementContext { reads_all_policies: definition.reads_all_policies, ..statement };
        let mut cx = Context {
            engine: &engine,
            session,
            definition: &definition,
            watermark_ns: self.create.watermark_ns,
            expiry: self.expiry.clone(),
            horizons: std::mem::take(&mut self.horizons),
            hold: self.finality.valid_hold,
            bounds: Arc::new(ScanBounds::within(TimeRange::ALL)),
            cut_at: None,
            has_backlog: self.finality.hold().is_none(),
            is_new: false,
            finals: std::mem::take(&mut self.finals),
            has_table_change: self.has_table_change,
            settled_until: self.settled_until,
            is_pass: false,
            must_repeat: false,
            statement,
            target_database,
            target_uid: target.uid,
            target_keep,
            history_before: self.worker.schedule.min_time().unwrap_or(i64::MIN),
            mixture: self.mixture,
            skipped: None,
            skipped_results: 0,
            wider_tag: None,
        };
        let report = self.work(&mut cx, now_ns).await;
        (self.expiry, self.finals) = (cx.expiry.clone(), std::mem::take(&mut cx.finals));
        self.horizons = std::mem::take(&mut cx.horizons);
        if cx.must_repeat {
            tokio::time::sleep(REPEAT_PAUSE).await;
            return Ok(Step { rows: 0, skipped: None });
        }
        if let Some((tag, data_type)) = cx.wider_tag.take() {
            self.widen_tag(&cx.session, tag, data_type).await?;
            return Ok(Step { rows: 0, skipped: None });
        }
        let report = report?;
        if self.is_settled() && self.backfill.is_none() {
            // A pass forgets its cause in a restart.
            if self.has_table_change || cx.is_pass {
                Box::pin(retagged::drop_emptied(&cx, &mut self.worker.children)).await?;
            }
            self.settled_until = self.worker.schedule.max_time().unwrap_or(i64::MAX);
            self.has_table_change = false;
        }
        self.mixture = cx.mixture;
        self.has_skipped |= cx.skipped.is_some();
        self.worker.schedule.ignored.skipped_results += cx.skipped_results as u64;
        Ok(Step { rows: report.written_rows, skipped: cx.skipped })
    }

    /// The user did not choose the length of a key tag, so it grows with the keys.
    async fn widen_tag(&self, session: &Session, tag: String, data_type: DataType) -> Result<()> {
        let (database, name) = (self.stream.target_database.clone(), self.stream.target_table.clone());
        let change = StableChange::ModifyTag { name: tag, data_type };
        self.engine.change_metadata(session, MetadataChange::AlterStable { database, name, change }).await
    }

    async fn work(&mut self, cx: &mut Context<'_>, now_ns: i64) -> Result<Report> {
        if self.is_watermark_ahead {
            if Box::pin(review::lower_watermark(cx, &mut self.worker.schedule)).await? {
                tracing::warn!(
                    stream = self.stream.name,
                    "the watermark was ahead of the clock, recomputing the results"
                );
                self.recompute_results();
            }
            self.is_watermark_ahead = false;
            return Ok(Report::default());
        }
        if self.is_review_due {
            Box::pin(review::future_rows(cx, &mut self.worker.schedule)).await?;
            self.is_review_due = false;
            return Ok(Report::default());
        }
        Box::pin(retention::prepare(cx)).await?;
        if self.finality.is_check_due {
            Box::pin(self.finality.check(cx, &mut self.worker, self.backfill.is_some())).await?;
        }
        Box::pin(self.finality.begin(cx)).await?;
        if self.has_orphans {
            Box::pin(orphans::empty(cx, &mut self.worker.children)).await?;
            self.has_orphans = false;
            return Ok(Report::default());
        }
        if !self.worker.schedule.closing.lookup.is_empty() {
            Box::pin(lookup::run(cx, &mut self.worker.schedule)).await?;
        }
        if self.queue.is_empty() {
            if self.worker.schedule.unlinked.earliest().is_some() {
                Box::pin(self.worker.neighbours.link(cx, &mut self.worker.schedule, now_ns)).await?;
            }
            self.queue.extend(self.worker.schedule.take_due(cx.plan(), now_ns));
        }
        if self.queue.is_empty() && self.backfill.is_none() && self.finality.is_ready() {
            return self.finality.advance(cx, &mut self.worker).await.map(|()| Report::default());
        }
        let is_backfill_due = self.queue.is_empty() || self.steps_since_backfill >= STEPS_BETWEEN_BACKFILL;
        let Some(pass) = self.backfill.as_mut().filter(|_| is_backfill_due) else {
            self.steps_since_backfill = self.steps_since_backfill.saturating_add(1);
            return Box::pin(self.worker.advance(cx, &mut self.queue)).await;
        };
        (self.steps_since_backfill, cx.is_pass) = (0, true);
        let report = Box::pin(pass.step(cx, &mut self.worker)).await?;
        if self.backfill.take_if(|pass| pass.is_finished()).is_some() {
            self.end_pass(cx);
        }
        Ok(report)
    }

    /// Notes what a finished pass has made up for.
    fn end_pass(&self, cx: &mut Context<'_>) {
        let (ignored, finals) = (self.ignored_before_pass, &mut cx.finals);
        finals.applied_late_rows = finals.applied_late_rows.max(ignored.expired_rows);
        finals.applied_untreated_rows = finals.applied_untreated_rows.max(ignored.untreated_rows);
        if cx.horizons.all().is_empty() {
            (finals.table, finals.time) = (None, None);
        }
    }
}
