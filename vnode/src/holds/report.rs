//! Tells what each reader holds, and when it will lose its oldest unread message.

use model::{UnreadHold, Version, WalHolder};
use wal::SegmentAge;

use super::{Holds, managed_groups};

/// How long one call searches for groups, and again for services. What it does not reach counts as unread.
const SEARCH_NS_MAX: i64 = 25_000_000;
/// For this long after held segments were released, more are expected to follow.
const RELEASING_NS: u64 = 86_400_000_000_000;
const NS_PER_S: i64 = 1_000_000_000;

/// What retention will do with the closed segments.
struct Forecast {
    segments: Vec<SegmentAge>,
    /// For each held segment, its size and that of the later ones.
    held_bytes: Vec<u64>,
    /// `None` if the segments are not deleted by age, or go earlier for their size.
    period_s: Option<i64>,
    keep: Option<Version>,
}

impl Forecast {
    fn hold_of(&self, holder: WalHolder, position: Version) -> UnreadHold {
        let at = self.segments.partition_point(|segment| segment.next <= position);
        let segment =
            self.segments.get(at).filter(|segment| self.keep.is_none_or(|keep| segment.next <= keep));
        let expires_ns = segment
            .zip(self.period_s)
            .map(|(segment, period_s)| segment.closed_ns.saturating_add(period_s.saturating_mul(NS_PER_S)));
        UnreadHold { holder, bytes: self.held_bytes.get(at).copied().unwrap_or(0), expires_ns }
    }
}

impl Holds {
    /// The readers that may have something unread. The next call continues the search. Blocks.
    pub(crate) fn report(&self) -> Vec<UnreadHold> {
        let replica = &*self.replica;
        let (first, end) = (replica.group.log().first_version(), replica.state.read().shown_end());
        let mut groups = self.groups.list(first, |_, from| from < end);
        if let Ok(term) = replica.group.serving_term() {
            self.groups.advance(term, &mut groups, end, replica.clock.now_ns().saturating_add(SEARCH_NS_MAX));
        }
        self.services.search(end, SEARCH_NS_MAX);
        let services = self.services.positions();
        let managed = managed_groups(&services);
        groups.retain(|group| !managed.contains(&group.key));
        let groups = groups
            .into_iter()
            .map(|group| (WalHolder::Group { topic: group.key.0, group: group.key.1 }, group.next));
        let unread = groups.chain(services).filter(|(_, position)| first.max(*position) < end);
        let forecast = self.forecast();
        unread.map(|(holder, position)| forecast.hold_of(holder, position)).collect()
    }

    fn forecast(&self) -> Forecast {
        let (replica, wal) = (&*self.replica, self.wal());
        let (segments, held_below) = (replica.group.segment_ages(), self.checkpoints.held_below(replica));
        let (mut held_bytes, mut sum) = (Vec::new(), 0);
        for segment in segments.iter().rev().filter(|segment| segment.next <= held_below) {
            sum += segment.bytes;
            held_bytes.push(sum);
        }
        held_bytes.reverse();
        // The size limit keeps the WAL within one segment of it.
        let largest = segments.iter().map(|segment| segment.bytes).max().unwrap_or(0);
        let size_max = u64::try_from(wal.retention_size_kib).ok().filter(|kib| *kib > 0);
        let is_full =
            size_max.is_some_and(|kib| replica.group.log_bytes() + largest > kib.saturating_mul(1_024));
        let now_ns = replica.clock.now_ns();
        let is_releasing =
            self.released_ns.lock().is_some_and(|last_ns| last_ns.abs_diff(now_ns) < RELEASING_NS);
        let period_s = self.checkpoints.unread_retention(replica, &wal).period_s;
        let period_s = (period_s >= 0 && !is_full && !is_releasing).then_some(period_s);
        Forecast { segments, held_bytes, period_s, keep: replica.applied_hold().from }
    }
}
