//! Tells what each reader holds, and when it will lose its oldest unread message.

use std::collections::BTreeMap;
use std::ops::Range;

use model::{UnreadHold, Version, WalHolder, WalOptions};
use wal::SegmentAge;

use super::{Holds, Service, managed_groups, services};
use crate::changes::{self, ChangesRequest};
use crate::checkpoint::holds_unread;
use crate::growth::{Growth, bytes_per_day, seconds_until};
use crate::held_space::SpaceForecast;
use crate::state::{Feed, GroupHold, GroupKey, Subject};
use crate::subscribe::UnreadSearch;

/// How long one call searches for groups, and again for services. What it does not reach counts as unread.
const SEARCH_NS_MAX: i64 = 25_000_000;
const NS_PER_S: i64 = 1_000_000_000;
/// A reader whose message has waited this long is not keeping up.
const BEHIND_NS: i64 = 3_600 * NS_PER_S;

/// What retention will do with the segments if no reader moves.
struct Forecast {
    now_ns: i64,
    wal: WalOptions,
    /// The last one is the open segment, as if it were closed now.
    segments: Vec<SegmentAge>,
    held_below: Version,
    keep: Option<Version>,
    /// After a restore, no period starts before this.
    grace_ns: i64,
    written_per_day: u64,
    held_per_day: u64,
    /// `None` if no bound applies.
    space_forecast: Option<SpaceForecast>,
}

impl Forecast {
    /// The held bytes and the expiry for a reader whose oldest message is in the segment `at`. A pause for the clock is left
    /// out, because it can end at any time.
    fn of_segment(&self, at: usize) -> (u64, Option<i64>) {
        let unread = self.segments.get(at..).unwrap_or_default();
        let Some(oldest) = unread.first() else { return (0, None) };
        let held = unread.iter().take_while(|segment| segment.next <= self.held_below);
        let held_bytes: u64 = held.map(|segment| segment.bytes).sum();
        if self.keep.is_some_and(|keep| keep < oldest.next) {
            return (held_bytes, None);
        }
        let by_age = self.wal.unread_retention_s().map(|period_s| self.end_of(oldest, period_s));
        // Under a size limit, even a new message can be less than a day from deletion. That must raise no alert for a
        // reader that keeps up, so the limits count only for one that is behind.
        let waited_ns = self.now_ns.saturating_sub(oldest.closed_ns);
        let is_behind =
            |cut_ns: &i64| held_bytes > 0 || waited_ns >= BEHIND_NS.min(cut_ns.saturating_sub(self.now_ns));
        let by_limits = [self.by_size(unread), self.by_bound(oldest, held_bytes)];
        (held_bytes, by_limits.into_iter().flatten().filter(is_behind).chain(by_age).min())
    }

    fn end_of(&self, segment: &SegmentAge, period_s: i64) -> i64 {
        segment.closed_ns.max(self.grace_ns).saturating_add(period_s.saturating_mul(NS_PER_S))
    }

    fn by_size(&self, unread: &[SegmentAge]) -> Option<i64> {
        let kib = u64::try_from(self.wal.retention_size_kib).ok().filter(|kib| *kib > 0)?;
        let bytes = unread.iter().map(|segment| segment.bytes).sum();
        let growth = Growth { bytes, bytes_per_day: self.written_per_day };
        let left_s = seconds_until(kib.saturating_mul(1_024), |seconds| growth.after(seconds))?;
        Some(later(self.now_ns, left_s))
    }

    fn by_bound(&self, oldest: &SegmentAge, held_bytes: u64) -> Option<i64> {
        let growth = Growth { bytes: held_bytes.max(oldest.bytes), bytes_per_day: self.held_per_day };
        let left_s = self.space_forecast.as_ref()?.seconds_until_release(growth)?;
        let held_ns =
            if held_bytes > 0 { self.now_ns } else { self.end_of(oldest, self.wal.retention_period_s) };
        Some(later(held_ns.max(self.now_ns), left_s))
    }
}

fn later(time_ns: i64, seconds: u64) -> i64 {
    time_ns.saturating_add(seconds.cast_signed().saturating_mul(NS_PER_S))
}

impl Holds {
    /// The readers that may have something unread. The next call continues the search for groups. Blocks.
    pub(crate) fn report(&self) -> Vec<UnreadHold> {
        let replica = &*self.replica;
        let (first, end) = (replica.group.log().first_version(), replica.state.read().shown_end());
        let (services, deadline_ns) =
            (services(replica), replica.clock.now_ns().saturating_add(SEARCH_NS_MAX));
        let (managed, mut groups, mut unread) = (managed_groups(&services), Vec::new(), Vec::new());
        {
            let state = replica.state.read();
            for (topic, group, hold) in state.group_holds() {
                let (key, from) = ((topic, group.to_owned()), state.group_unread_from(topic, &hold, first));
                if from < end && !managed.contains(&key) {
                    groups.push((key, from, Some(hold)));
                }
            }
        }
        for Service { holder, subject, unread_from: from, .. } in services {
            match (holder, subject) {
                (WalHolder::Group { topic, group }, _) => groups.push(((topic, group), from, None)),
                (holder, Subject::Feed(Feed { relation, child })) => {
                    let request = ChangesRequest { relation, child, from, gap_ticks: i64::MAX };
                    unread.push((holder, changes::find(replica, &request, end, deadline_ns)));
                }
                (holder, Subject::Topic(_)) => unread.push((holder, from)),
            }
        }
        // Only the leader's tracker knows of every reload.
        let is_leader = replica.group.serving_term().map(|term| self.search.tracker.enter_term(term)).is_ok();
        let deadline_ns = replica.clock.now_ns().saturating_add(SEARCH_NS_MAX);
        for (key, from, hold) in groups {
            let next = if is_leader { self.first_message(&key, from..end, hold, deadline_ns) } else { from };
            unread.push((WalHolder::Group { topic: key.0, group: key.1 }, next));
        }
        unread.retain(|(_, position)| *position < end);
        if unread.is_empty() {
            return Vec::new();
        }
        let (forecast, mut by_segment) = (self.forecast(), BTreeMap::new());
        Vec::from_iter(unread.into_iter().map(|(holder, position)| {
            let at = forecast.segments.partition_point(|segment| segment.next <= position);
            let (bytes, expires_ns) = *by_segment.entry(at).or_insert_with(|| forecast.of_segment(at));
            UnreadHold { holder, bytes, expires_ns }
        }))
    }

    /// The first version in `range` that may have a message for a group, or else its end. Blocks.
    fn first_message(
        &self,
        key: &GroupKey,
        range: Range<Version>,
        hold: Option<GroupHold>,
        deadline_ns: i64,
    ) -> Version {
        let UnreadSearch { replica, topics, .. } = &self.search;
        {
            let state = replica.state.read();
            let Some(topic) = state.topics.get(key.0) else { return range.end };
            if hold.is_some_and(|hold| hold.is_in_snapshot) || topics.awaits_reload(topic, &state) {
                return range.start;
            }
            if !topics.has_table(topic, &state) {
                return range.end;
            }
        }
        let budget_ns = deadline_ns.saturating_sub(replica.clock.now_ns()).max(0);
        let row = hold.filter(|hold| hold.resume == range.start).and_then(|hold| hold.row);
        let is_read =
            row.is_some_and(|row| matches!(self.search.hides_rest(key.0, range.start, row), Ok(true)));
        let from = if is_read { range.start.next() } else { range.start };
        self.search
            .find_all(&[(key.clone(), from..range.end)], budget_ns)
            .pop()
            .map_or(from, |found| found.next)
    }

    /// How fast the held segments grow. Those that are past the retention period tell best, because they are compressed.
    pub(super) fn held_per_day(&self, segments: &[SegmentAge]) -> u64 {
        let now_ns = self.replica.clock.now_ns();
        let old_ns = now_ns.saturating_sub(self.wal().retention_period_s.saturating_mul(NS_PER_S));
        bytes_per_day(segments, old_ns).or_else(|| bytes_per_day(segments, now_ns)).unwrap_or(0)
    }

    /// Blocks.
    fn forecast(&self) -> Forecast {
        let (replica, wal) = (&*self.replica, self.wal());
        let (mut segments, now_ns) = (replica.group.segment_ages(), replica.clock.now_ns());
        let (written_per_day, held_per_day) =
            (bytes_per_day(&segments, now_ns).unwrap_or(0), self.held_per_day(&segments));
        let closed_bytes: u64 = segments.iter().map(|segment| segment.bytes).sum();
        let bytes = replica.group.log_bytes().saturating_sub(closed_bytes);
        segments.push(SegmentAge { next: Version(u64::MAX), bytes, closed_ns: now_ns });
        Forecast {
            now_ns,
            wal,
            segments,
            held_below: self.checkpoints.held_below(replica),
            keep: replica.applied_hold().from,
            grace_ns: self.checkpoints.grace_start_ns(now_ns).unwrap_or(i64::MIN),
            written_per_day,
            held_per_day,
            space_forecast: if holds_unread(&wal) { replica.space.space_forecast(self) } else { None },
        }
    }
}
