//! Limits the time that a series of drops spends searching the WAL, and keeps a drop from being counted twice.

use std::collections::VecDeque;

use model::TableUid;

/// The searches of one period share [`SHARED_NS`], so a loop of DROP TABLE does not read a long backlog each time.
const PERIOD_NS: i64 = 10_000_000_000;
const SHARED_NS: i64 = 500_000_000;
/// Every search gets this long, which is enough for groups that keep up.
const SEARCH_NS_MIN: i64 = 5_000_000;
/// A confirmation is resent within seconds.
const CONFIRMED_MAX: usize = 256;

/// What a vnode remembers of its last drops.
#[derive(Debug, Default)]
pub(crate) struct RecentDrops {
    period: i64,
    spent_ns: i64,
    /// The first table of each drop.
    confirmed: VecDeque<TableUid>,
}

impl RecentDrops {
    /// How long a search that begins at `now_ns` may take.
    pub(crate) fn budget_ns(&mut self, now_ns: i64) -> i64 {
        let period = now_ns / PERIOD_NS;
        if std::mem::replace(&mut self.period, period) != period {
            self.spent_ns = 0;
        }
        (SHARED_NS - self.spent_ns).max(SEARCH_NS_MIN)
    }

    /// Records how long a search took.
    pub(crate) fn spend(&mut self, elapsed_ns: i64) {
        self.spent_ns = self.spent_ns.saturating_add(elapsed_ns.max(0));
    }

    /// Returns whether this is the first confirmation of the drop of `table`.
    pub(crate) fn confirm(&mut self, table: TableUid) -> bool {
        if self.confirmed.contains(&table) {
            return false;
        }
        self.confirmed.truncate(CONFIRMED_MAX - 1);
        self.confirmed.push_front(table);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_searches_of_a_period_share_their_time() {
        let mut drops = RecentDrops::default();
        assert_eq!(drops.budget_ns(0), SHARED_NS);
        drops.spend(100);
        assert_eq!(drops.budget_ns(100), SHARED_NS - 100);
        drops.spend(SHARED_NS);
        assert_eq!(drops.budget_ns(PERIOD_NS - 1), SEARCH_NS_MIN);
        assert_eq!(drops.budget_ns(PERIOD_NS), SHARED_NS);
    }
}
