//! What a stream knows about the KEEP of its source, and about the rows that the source has lost.

use std::sync::Arc;

use mnode::Database;
use model::stream::Stream;
use model::{CLOCK_TOLERANCE_NS, DatabaseInfo, TableKeeps};
use query::source::TimeRange;
use vnode::Retention;

use super::ranges::{NONE, before, hull};
use crate::source_keep::SourceKeep;

/// Rows count as hidden up to this much too early, because a leader's clock may be ahead. The edge then stands still for
/// most of that time, so that successive steps agree on it.
pub(super) const MARGIN_NS: i64 = 60_000_000_000;
/// A slow step widens the margin, so that its repetition can finish within it.
const MARGIN_MAX_NS: i64 = 60 * MARGIN_NS;

#[derive(Clone, Debug)]
pub(super) struct Expiry {
    pub stream: Arc<Stream>,
    pub database: Arc<DatabaseInfo>,
    pub keep: SourceKeep,
    clock_jumps: u64,
    /// The start of the step.
    now_ns: i64,
    /// No leader's clock was later during a read.
    hiding_ns: i64,
    /// The last summaries of the vgroups, since `database` or `clock_jumps` changed.
    pub answers: Option<Arc<[Retention]>>,
    /// The KEEP of the target that its vgroups have confirmed since then.
    pub target_keep: Option<SourceKeep>,
}

/// The times at which a table, or any table of the source, may lack rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Loss {
    /// What the vgroups have recorded.
    pub deleted: TimeRange,
    /// What they may have deleted without a record.
    pub assumed: TimeRange,
}

impl Loss {
    pub const NONE: Self = Self { deleted: NONE, assumed: NONE };

    pub fn union(self, other: Self) -> Self {
        Self { deleted: hull([self.deleted, other.deleted]), assumed: hull([self.assumed, other.assumed]) }
    }

    pub fn time(self) -> TimeRange {
        hull([self.deleted, self.assumed])
    }

    /// Whether a missing row can matter to windows that depend on the rows from `time` on.
    pub fn reaches(self, time: i64) -> bool {
        !self.time().is_empty() && time <= self.time().last_inclusive
    }
}

impl Expiry {
    pub fn new(stream: Arc<Stream>, database: &Database) -> Self {
        Self {
            keep: SourceKeep::of(&stream, database),
            stream,
            database: Arc::clone(&database.info),
            clock_jumps: 0,
            now_ns: 0,
            hiding_ns: i64::MIN,
            answers: None,
            target_keep: None,
        }
    }

    /// Call it before each step. Returns whether the database has changed or the clock has jumped.
    pub fn follow(&mut self, database: &Database, clock_jumps: u64, now_ns: i64) -> bool {
        // The source can gain or lose the tag `_rp`.
        let has_policies = database.info.options.shorter_policies().next().is_some();
        let has_changed = !self.is_based_on(&database.info, clock_jumps)
            || (has_policies && self.keep != SourceKeep::of(&self.stream, database));
        if has_changed {
            let new = Self::new(Arc::clone(&self.stream), database);
            *self = Self { clock_jumps, ..new };
        }
        self.now_ns = now_ns;
        self.pass_time(now_ns);
        has_changed
    }

    pub fn is_based_on(&self, database: &Arc<DatabaseInfo>, clock_jumps: u64) -> bool {
        Arc::ptr_eq(&self.database, database) && self.clock_jumps == clock_jumps
    }

    pub fn pass_time(&mut self, now_ns: i64) {
        if self.hiding_ns < now_ns.saturating_add(CLOCK_TOLERANCE_NS) {
            self.renew_margin(now_ns);
        }
    }

    /// Lets the edge stand still for as long as possible.
    pub fn renew_margin(&mut self, now_ns: i64) {
        let margin_ns = now_ns.saturating_sub(self.now_ns).saturating_mul(2).clamp(MARGIN_NS, MARGIN_MAX_NS);
        self.hiding_ns = self.hiding_ns.max(now_ns.saturating_add(margin_ns));
    }

    /// A table with this KEEP hides no row from here on.
    pub fn edge(&self, keep_minutes: u64) -> i64 {
        *self.database.options.accepted_ticks_within(keep_minutes, self.hiding_ns).start()
    }

    /// No table shows an earlier row.
    pub fn kept_from(&self) -> i64 {
        *self.database.options.accepted_ticks_within(self.keep.longest_minutes, self.now_ns).start()
    }

    /// Whether no KEEP at all can have cost a row from `time` on, by `now_ns`. The vgroups need not be asked then.
    pub fn is_recent(&mut self, time: i64, now_ns: i64) -> bool {
        self.pass_time(now_ns);
        self.answers.is_some() && time >= self.edge(TableKeeps::MINUTES_MIN) && !self.summary().reaches(time)
    }

    fn answers(&self) -> &[Retention] {
        self.answers.as_deref().unwrap_or_default()
    }

    /// The KEEP of a source without child tables, or else the usual one.
    pub fn usual_minutes(&self) -> u64 {
        let is_asked = self.keep.depends_on_policy && self.stream.source_parent.is_some();
        let answer = self.answers().first().filter(|_| is_asked);
        answer.map_or(self.keep.usual_minutes, |answer| answer.keep_minutes)
    }

    /// Whether KEEP may hide a stored row, by the last answers.
    pub fn hides_rows(&self) -> bool {
        self.answers().iter().any(|answer| answer.may_hide_rows)
    }

    /// The loss of all tables, by the last answers.
    pub fn summary(&self) -> Loss {
        let of = |all: &Retention| self.loss(all, all.keep_minutes, all.deleted);
        // The clock may have been far ahead at the drop.
        let dropped = self.stream.progress.finals.dropped_before.map(|edge| {
            let is_ahead = edge > self.database.options.precision.ticks_from_ns(self.now_ns);
            before(if is_ahead { self.edge(self.keep.usual_minutes) } else { edge })
        });
        self.answers().iter().map(of).fold(Loss { assumed: hull(dropped), ..Loss::NONE }, Loss::union)
    }

    /// Expiry has left a record of each later row that it has deleted.
    pub fn recorded_from(&self) -> i64 {
        let bounds = self.answers().iter().filter_map(|answer| answer.unrecorded);
        bounds.map(|bounds| bounds.before).max().unwrap_or(i64::MIN)
    }

    /// The loss of one table of `vgroup`, or of all.
    pub fn loss(&self, vgroup: &Retention, keep_minutes: u64, deleted: Option<TimeRange>) -> Loss {
        let likely_before = vgroup.unrecorded.map_or(i64::MIN, |bounds| bounds.likely_before);
        let assumed = likely_before.min(self.edge(keep_minutes));
        let missing_before = self.stream.progress.finals.missing_before.unwrap_or(i64::MIN);
        Loss { deleted: hull(deleted), assumed: before(assumed.max(missing_before)) }
    }
}
