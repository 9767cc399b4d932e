//! Tells the failover of a vgroup, which commits wait for, from a lasting outage.
//!
//! librdkafka repeats a commit only twice, within a second, and only if all its partitions have failed. So the coordinator
//! must wait in its place. It cannot do so for good, because the member's heartbeats queue behind the commits.

use std::collections::BTreeMap;
use std::time::Duration;

use model::VgroupId;
use parking_lot::Mutex;
use tokio::time::Instant;

const FAILOVER_MAX: Duration = Duration::from_secs(15);

/// Since when a group's commits have failed in each vgroup.
#[derive(Default)]
pub(super) struct Outages(Mutex<BTreeMap<VgroupId, Instant>>);

impl Outages {
    /// Notes a failure. Returns whether it may still be a failover.
    pub fn failed(&self, vgroup: VgroupId, now: Instant) -> bool {
        now < *self.0.lock().entry(vgroup).or_insert(now) + FAILOVER_MAX
    }

    pub fn succeeded(&self, vgroup: VgroupId) {
        self.0.lock().remove(&vgroup);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_outage_of_a_vgroup_is_waited_for_only_at_its_beginning() {
        let (outages, start) = (Outages::default(), Instant::now());
        let (first, second, late) = (VgroupId(2), VgroupId(3), start + FAILOVER_MAX);
        assert!(outages.failed(first, start) && outages.failed(first, start + FAILOVER_MAX / 2));
        outages.succeeded(second);
        assert!(!outages.failed(first, late) && outages.failed(second, late));
        outages.succeeded(first);
        assert!(outages.failed(first, late));
    }
}
