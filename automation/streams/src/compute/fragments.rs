//! Decides which windows a change has cut off a final one. A result for them would count its rows again.
//!
//! A target has no window ends. But between a final result and the next one, an old row can only belong to the final one.
//! Only the change that makes the cut tells old rows from new ones, so the checkpoint keeps the start of the latest cut-off
//! part for later changes and recomputations.

use query::source::TimeRange;
use query::stream::WindowKind;

use super::finality::{Around, Remainder, keys_within};
use super::ranges::range;
use super::scope::{OpenWindows, Scope};

/// Why a job runs, as far as that explains a window without a result.
#[derive(Clone, Copy)]
pub(super) struct ChangeContext<'a> {
    pub kind: WindowKind,
    pub open: OpenWindows,
    /// Its changes do not tell which rows are new.
    pub is_recomputation: bool,
    pub has_delete: bool,
    /// Later rows are new.
    pub settled_until: i64,
    /// Earlier rows may be history that the stream has not read.
    pub history_until: i64,
    /// Earlier rows may look changed only because of a restart.
    pub replayed_until: i64,
    /// The start of the latest cut-off part of any partition.
    pub cut_until: Option<i64>,
    /// Whether the partition has changed at a time, in this piece or in one that became due with it.
    pub has_changed: &'a dyn Fn(i64) -> bool,
}

impl ChangeContext<'_> {
    pub fn is_new(self, time: i64) -> bool {
        time > self.settled_until || (!self.is_recomputation && (self.has_changed)(time))
    }

    /// Whether new rows have extended a window that is longer than KEEP.
    pub fn has_outgrown(self, remainder: Remainder, scope: &Scope) -> bool {
        let last = remainder.window.last_inclusive;
        // The newest rows of an open window still wait for the watermark.
        let is_waiting = self.open != OpenWindows::Write && last >= scope.open_from;
        let is_written = !self.is_recomputation && (self.has_changed)(last);
        let is_extended = last > self.settled_until.max(self.history_until)
            || (!self.has_delete && (is_waiting || is_written));
        is_extended
            && last > self.replayed_until
            && self.kind != WindowKind::Event
            && scope.dirty.first > remainder.lost_until
            && Some(last) > self.cut_until
    }

    /// The end of what `window` was before the change, if it has old rows that formed a window then.
    fn old_end(self, scope: &Scope, window: TimeRange, follows_old_rows: bool) -> Option<i64> {
        let TimeRange { first, last_inclusive: last } = window;
        let has_old_rows = match self.kind {
            // An event gets its result from its last row. If that is new, an old start may have had a later end.
            WindowKind::Event if self.is_new(last) => {
                let mut ends = scope.segments.iter().map(|segment| segment.last_inclusive);
                return if self.is_new(first) {
                    None
                } else {
                    ends.find(|end| *end > last && !self.is_new(*end))
                };
            }
            WindowKind::Event => true,
            _ if !self.is_new(first) => true,
            // A late row at its start has come together with the cut.
            WindowKind::Session { .. } => {
                self.has_delete
                    && first <= self.settled_until
                    && !scope.changes.covers(range(first, last.min(self.settled_until)))
            }
            WindowKind::State => follows_old_rows && !self.is_new(last),
            _ => false,
        };
        has_old_rows.then_some(last)
    }

    /// Whether old rows from `first` to `end` had a result before the change.
    fn was_due(self, scope: &Scope, first: i64, end: i64) -> bool {
        // A window that waits for its trigger is written without a change of its first row.
        let was_closed = end > scope.dirty.last_inclusive && end < scope.open_from;
        let follows_delete = self.has_delete && first > scope.dirty.last_inclusive;
        !self.is_recomputation && (self.open == OpenWindows::Write || was_closed || follows_delete)
    }
}

/// Why a window without a result may be a part of a final one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Evidence {
    /// It has old rows, which were due.
    DueRows,
    /// It has old rows. Only a later result shows that they were processed.
    OldRows,
    /// It begins no later than a known cut-off part, which may be that of another partition.
    EarlierCut,
}

/// The windows after missing rows that no result confirms, and that a change may have cut off a final window.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Fragments {
    /// The last time at which a row may be missing.
    pub lost_until: i64,
    /// In order.
    pub windows: Vec<(TimeRange, Evidence)>,
}

impl Fragments {
    /// `stored` has the ascending keys of the results in the scope.
    pub fn find(lost_until: i64, scope: &Scope, stored: &[i64], context: ChangeContext<'_>) -> Option<Self> {
        let has_result = |keys: TimeRange| !keys_within(stored, keys).is_empty();
        let (mut windows, mut follows_old_rows) = (Vec::new(), false);
        for &window in scope.windows.iter().filter(|window| window.first > lost_until) {
            // A late row has moved the start of a live window.
            let has_moved = has_result(window) && context.is_new(window.first);
            if has_moved || has_result(range(lost_until.saturating_add(1), window.first)) {
                break;
            }
            if Some(window.first) <= context.cut_until {
                windows.push((window, Evidence::EarlierCut));
            }
            if let Some(end) = context.old_end(scope, window, follows_old_rows) {
                let was_due = context.was_due(scope, window.first, end);
                windows.push((window, if was_due { Evidence::DueRows } else { Evidence::OldRows }));
                follows_old_rows = true;
            }
        }
        (!windows.is_empty()).then_some(Self { lost_until, windows })
    }

    /// The last window that is cut off. New windows before it are final too, because their results would confirm it.
    pub fn last_cut(&self, around: Around) -> Option<(TimeRange, Evidence)> {
        let is_cut = |&(window, evidence): &(TimeRange, Evidence)| {
            around.next.map_or(evidence != Evidence::OldRows, |next| window.first < next)
        };
        self.windows.iter().copied().rfind(is_cut).filter(|_| around.has_earlier)
    }
}

#[cfg(test)]
mod tests {
    use super::super::ranges::RangeSet;
    use super::*;

    const SESSION: WindowKind = WindowKind::Session { gap_ticks: 5 };
    const EARLIER: Around = Around { has_earlier: true, next: None };
    const FOLLOWED: Around = Around { next: Some(250), ..EARLIER };
    const CHANGE: ChangeContext<'static> = ChangeContext {
        kind: SESSION,
        open: OpenWindows::Write,
        is_recomputation: false,
        has_delete: false,
        settled_until: 300,
        history_until: i64::MIN,
        replayed_until: i64::MIN,
        cut_until: None,
        has_changed: &|_| false,
    };
    const WINDOW: TimeRange = range(190, 200);

    /// Whether [`WINDOW`] is cut off, when the rows before 100 are missing.
    fn is_cut(dirty: TimeRange, context: ChangeContext<'_>, around: Around) -> bool {
        let all = Scope::new(RangeSet::of(TimeRange::ALL), dirty, 300);
        let scope = Scope { changes: RangeSet::of(dirty), windows: vec![WINDOW], ..all };
        let context = ChangeContext { has_changed: &|time| dirty.contains(time), ..context };
        let found = Fragments::find(99, &scope, around.next.as_slice(), context);
        found.and_then(|found| found.last_cut(around)).is_some()
    }

    #[test]
    fn old_rows_before_the_next_result_get_no_new_one() {
        for kind in [SESSION, WindowKind::State, WindowKind::Count { size: 4, slide: 2 }] {
            let change = ChangeContext { kind, ..CHANGE };
            let pass = ChangeContext { is_recomputation: true, ..change };
            let on_close = ChangeContext { open: OpenWindows::Omit, ..change };
            assert!(is_cut(range(180, 189), change, EARLIER) && is_cut(range(180, 189), on_close, EARLIER));
            assert!(is_cut(TimeRange::ALL, pass, FOLLOWED));
            assert!(!is_cut(range(180, 189), change, Around::default()));
            assert!(!is_cut(range(180, 189), change, Around { next: Some(150), ..EARLIER }));
            // New rows, a window that closes, and a stream that was behind.
            assert!(!is_cut(WINDOW, change, FOLLOWED));
            assert!(!is_cut(range(205, 205), on_close, EARLIER));
            assert!(!is_cut(TimeRange::ALL, ChangeContext { settled_until: 150, ..pass }, FOLLOWED));
        }
    }

    #[test]
    fn a_known_cut_holds_when_all_rows_look_new() {
        let pass = ChangeContext { is_recomputation: true, settled_until: i64::MIN, ..CHANGE };
        assert!(is_cut(TimeRange::ALL, ChangeContext { cut_until: Some(190), ..pass }, EARLIER));
        assert!(!is_cut(TimeRange::ALL, ChangeContext { cut_until: Some(189), ..pass }, EARLIER));
    }

    #[test]
    fn a_late_row_may_move_the_start_of_the_next_result() {
        for kind in [SESSION, WindowKind::State, WindowKind::Event] {
            let change = ChangeContext { kind, cut_until: Some(250), ..CHANGE };
            assert!(!is_cut(range(190, 190), change, Around { next: Some(192), ..EARLIER }));
        }
    }
}
