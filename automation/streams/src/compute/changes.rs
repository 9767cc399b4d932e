//! Notes the records of the source.

use std::sync::Arc;

use model::DatabaseOptions;
use query::source::TimeRange;
use query::stream::Partitioning;
use vnode::changes::{Change, ChangeRecord, Spacing};

use super::Computation;

impl Computation {
    /// Notes a record of the source. Records come in the order of their receive times. `target` has the current options
    /// of the target's database.
    pub(crate) fn note(&mut self, record: &ChangeRecord, target: &DatabaseOptions, now_ns: i64) {
        let (uid, children) = (self.stream.target_uid, &self.worker.children);
        let edge = |minutes: u64| *target.accepted_ticks_within(minutes, record.received_ns).start();
        let usual = target.shortest_inherited_minutes(Some(uid), self.definition.target_schema.sole_policy());
        let has_own_keeps = target.table_keeps.stables.get(&uid).is_some_and(|of| !of.children.is_empty());
        let kept_from = |table: &str| {
            let child = if has_own_keeps { children.get(table) } else { None };
            edge(child.and_then(|child| target.own_keep_minutes(Some(uid), &child.name)).unwrap_or(usual))
        };
        self.worker.schedule.note_rows(&self.definition.plan, record, &kept_from, now_ns);
        let (mut has_read_tag, mut has_counter_tag) = (self.definition.plan.reads_tags(), false);
        let mut is_tag_uncertain = false;
        for change in &record.changes {
            match change {
                Change::Rows { table, time, spacing } => self.note_ignored(Some(table), *time, Some(spacing)),
                Change::Deleted { table, time } => {
                    self.note_ignored(table.as_ref(), *time, None);
                    self.worker.schedule.future.note_removed(table.as_deref(), *time);
                    self.worker.schedule.closing.note_deleted(&self.definition.plan, table.as_ref(), *time);
                    self.worker.schedule.invalidate(
                        &self.definition.plan,
                        table.as_ref(),
                        *time,
                        record.received_ns,
                    );
                }
                // An outdated definition may have other names.
                Change::Tags(tags) => {
                    let is_read = tags.iter().any(|tag| self.definition.plan.reads_tag(tag));
                    is_tag_uncertain = self.needs_reload && !is_read;
                    has_read_tag &= is_read || is_tag_uncertain;
                    let counters = self.definition.plan.counters();
                    has_counter_tag =
                        tags.iter().any(|tag| counters.iter().any(|counter| counter.reads(tag)));
                }
                Change::Table { name, dropped } if *dropped || has_read_tag => {
                    // Its readings have the old value of that tag in them.
                    if has_counter_tag {
                        self.horizons.forget_readings(if self.definition.plan.has_child_tables() {
                            name
                        } else {
                            ""
                        });
                    }
                    if !*dropped && !is_tag_uncertain {
                        self.note_ignored(Some(name), TimeRange::ALL, None);
                    }
                    self.note_table(name, *dropped, record.received_ns);
                }
                Change::Schema => self.needs_reload = true,
                // Results are written before the checkpoint, so they may have rows that no record tells of.
                // No record was missed, so the history stays out.
                Change::PowerLoss if self.stream.created_ns < record.received_ns => {
                    tracing::warn!(
                        stream = self.stream.name,
                        "the source has lost power, recomputing the results"
                    );
                    metrics::counter!("tidemark_stream_recomputes_total").increment(1);
                    self.recompute_results();
                }
                Change::Table { .. } | Change::Created(_) | Change::Generated(_) | Change::PowerLoss => {}
            }
        }
    }

    /// Counts a change of the rows in `time` if a final window ignores it. `spacing` tells where the rows of a write are.
    fn note_ignored(&mut self, table: Option<&Arc<str>>, time: TimeRange, spacing: Option<&Spacing>) {
        let (plan, all) = (&self.definition.plan, self.horizons.all());
        if all.is_empty() {
            return;
        }
        let table = table.map(|table| if plan.has_child_tables() { &**table } else { "" });
        if spacing.is_some()
            && plan.has_counters()
            && table.is_some_and(|of| self.horizons.take_lost_step(of))
        {
            self.finals.note(table, self.horizons.range(table).last_inclusive);
        }
        if plan.first_open(time.first) > all.last_inclusive {
            return;
        }
        let finals = table.map_or(all, |table| self.horizons.range(Some(table)));
        let Some(rows) = plan.cover_starts(finals).map(|cover| cover.source) else { return };
        let has_rows = |of: &Spacing| {
            of.rows_before(time, rows.last_inclusive.saturating_add(1)) > of.rows_before(time, rows.first)
        };
        if !time.intersect(rows).is_empty() && spacing.is_none_or(has_rows) {
            self.finals.note(table, plan.starts(time).intersect(finals).last_inclusive);
        } else if time.first < rows.first && table.is_some_and(|table| self.horizons.has_readings(table)) {
            // The step from this history to the first final reading is in no result.
            self.finals.note(table, finals.first);
        }
    }

    /// Counts rows that RESUME STREAM IGNORE UNTREATED has skipped.
    pub(crate) const fn note_untreated(&mut self, rows: u64) {
        self.worker.schedule.ignored.untreated_rows += rows;
    }

    /// The table's rows are gone, or may belong to another partition.
    fn note_table(&mut self, name: &Arc<str>, is_dropped: bool, received_ns: i64) {
        let plan = &self.definition.plan;
        self.has_table_change = true;
        if is_dropped {
            self.finality.is_check_due = true;
            self.worker.schedule.note_dropped(name);
        } else {
            self.worker.schedule.closing.regroup(name);
        }
        // If the source itself is gone, the reload fails and the results stay.
        self.is_source_dropped |= is_dropped && **name == self.stream.source_table;
        self.needs_reload |= self.is_source_dropped;
        if plan.partitioning() == Partitioning::PerTable {
            self.worker.children.forget(name);
            self.has_orphans = true;
            self.worker.schedule.invalidate(plan, Some(name), TimeRange::ALL, received_ns);
        } else {
            self.recompute_results();
        }
    }
}
