//! Decides where one vgroup is read for the alerts of a table. Does no I/O.
//!
//! Every alert that is within a read takes the rest of it, so alerts at different offsets soon share one. Until then there
//! are up to three reads: at the highest offset, at the next lower one, and at the lowest. So neither an alert that is far
//! behind holds up one that is just behind, nor either of them the rest.

use std::collections::BTreeSet;

use change_tasks::Cursor;
use model::Version;

/// The three reads, in that order.
const LANES: usize = 3;

/// What the alerts want of one vgroup.
#[derive(Default)]
pub(super) struct Demand {
    /// The highest offset, and how many alerts are there.
    head: Version,
    at_head: usize,
    /// The next lower offset and the lowest.
    near: Option<Version>,
    far: Option<Version>,
    alerts: usize,
    /// An alert at the head knows of more records.
    has_backlog: bool,
    /// A timer is due, and waits for the proof that no earlier record is unread.
    has_timer: bool,
}

/// The reads and waits that are under way in one vgroup.
#[derive(Default)]
pub(super) struct Lanes {
    reading: [Option<Version>; LANES],
    awaited: BTreeSet<Version>,
    /// The offset of the last wait that has ended, until a read there begins.
    woken: Option<Version>,
}

/// A read to begin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Lane {
    index: usize,
    pub from: Version,
    /// How many alerts may take its rows.
    pub alerts: usize,
}

impl Lane {
    pub const fn is_head(self) -> bool {
        self.index == 0
    }
}

impl Demand {
    /// Adds an alert. `due_ns` is its timer, if that is due.
    pub fn add(&mut self, cursor: &Cursor, due_ns: Option<i64>) {
        let mut lower = Some(cursor.next).filter(|next| *next < self.head);
        if cursor.next > self.head {
            lower = (self.alerts > 0).then_some(self.head);
            (self.head, self.at_head, self.has_backlog) = (cursor.next, 0, false);
        }
        if cursor.next == self.head {
            self.at_head += 1;
            self.has_backlog |= !cursor.is_caught_up;
        }
        self.near = self.near.max(lower);
        self.far = self.far.into_iter().chain(lower).min();
        self.alerts += 1;
        self.has_timer |= cursor.read_until_ns < due_ns;
    }
}

impl Lanes {
    /// The reads to begin now. One for new records or for a timer begins only if `may_poll` says so.
    pub fn begin(&mut self, demand: &Demand, may_poll: &mut dyn FnMut() -> bool) -> Vec<Lane> {
        let has_news = demand.has_timer || self.woken == Some(demand.head);
        let head = (demand.has_backlog || (has_news && may_poll())).then_some(demand.head);
        let behind = demand.alerts - demand.at_head;
        let wanted = [(head, demand.at_head), (demand.near, behind), (demand.far, behind)];
        let mut lanes = Vec::new();
        for (index, (from, alerts)) in wanted.into_iter().enumerate() {
            if let Some(from) = from.filter(|from| !self.reading.contains(&Some(*from)))
                && let Some(lane) = self.reading.get_mut(index).filter(|lane| lane.is_none())
            {
                *lane = Some(from);
                self.woken = self.woken.filter(|woken| *woken != from);
                lanes.push(Lane { index, from, alerts });
            }
        }
        lanes
    }

    pub fn end(&mut self, lane: Lane) {
        debug_assert!(lane.index < self.reading.len(), "only a lane that has begun ends");
        if let Some(reading) = self.reading.get_mut(lane.index) {
            *reading = None;
        }
    }

    /// The offset at which to begin a wait for new records, if there is nothing else to do there.
    pub fn begin_wait(&mut self, demand: &Demand) -> Option<Version> {
        let is_busy = self.reading.contains(&Some(demand.head)) || self.woken == Some(demand.head);
        (!is_busy && self.awaited.insert(demand.head)).then_some(demand.head)
    }

    /// Asks for a read at the head, also if it has no new record.
    pub const fn probe(&mut self, demand: &Demand) {
        self.woken = Some(demand.head);
    }

    pub fn end_wait(&mut self, at: Version) {
        self.awaited.remove(&at);
        self.woken = Some(at);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn demand(offsets: &[u64]) -> Demand {
        let mut demand = Demand::default();
        for &next in offsets {
            demand.add(&Cursor { next: Version(next), is_caught_up: true, ..Cursor::default() }, None);
        }
        demand
    }

    fn begin(lanes: &mut Lanes, offsets: &[u64]) -> Vec<(u64, usize)> {
        Vec::from_iter(lanes.begin(&demand(offsets), &mut || true).iter().map(|it| (it.from.0, it.alerts)))
    }

    #[test]
    fn alerts_at_one_offset_share_a_wait_and_a_read() {
        let (mut lanes, offsets) = (Lanes::default(), [7; 1_000]);
        assert_eq!(begin(&mut lanes, &offsets), []);
        assert_eq!([(); 2].map(|()| lanes.begin_wait(&demand(&offsets))), [Some(Version(7)), None]);
        lanes.end_wait(Version(7));
        assert_eq!(begin(&mut lanes, &offsets), [(7, 1_000)]);
        assert_eq!((begin(&mut lanes, &offsets), lanes.begin_wait(&demand(&offsets))), (vec![], None));
    }

    #[test]
    fn alerts_that_are_behind_do_not_hold_up_the_head() {
        let (mut lanes, offsets) = (Lanes::default(), [50, 0, 90, 89, 90]);
        assert_eq!(begin(&mut lanes, &offsets), [(89, 3), (0, 3)]);
        lanes.end_wait(Version(90));
        assert_eq!(begin(&mut lanes, &offsets), [(90, 2)]);
    }
}
