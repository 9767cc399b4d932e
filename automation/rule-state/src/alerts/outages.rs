//! The times at which devices could not write, which FOR and NO DATA do not count. Does no I/O.

use std::ops::Range;

use model::{Error, Result, VgroupId};
use serde::{Deserialize, Serialize};

/// It differs from the formats of checkpoints, which share its table.
const FORMAT: u8 = 192;
/// Older ones are forgotten, and then count as uptime.
const OUTAGES_MAX: usize = 256;

/// In the order in which they were noted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Outages(Vec<Outage>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Outage {
    /// `None` if no alert ran.
    vgroup: Option<VgroupId>,
    start_ns: i64,
    end_ns: i64,
}

impl Outages {
    /// Notes an outage of one vgroup, or else of the server.
    pub fn add(&mut self, vgroup: Option<VgroupId>, time: Range<i64>) {
        if time.is_empty() {
            return;
        }
        let mut new = Outage { vgroup, start_ns: time.start, end_ns: time.end };
        self.0.retain(|old| {
            let is_apart = old.vgroup != vgroup || old.end_ns < time.start || time.end < old.start_ns;
            if !is_apart {
                (new.start_ns, new.end_ns) = (new.start_ns.min(old.start_ns), new.end_ns.max(old.end_ns));
            }
            is_apart
        });
        self.0.drain(..self.0.len().saturating_sub(OUTAGES_MAX - 1));
        self.0.push(new);
    }

    /// Call it when the clock may have been set back. An outage in the future would stop every timer.
    pub fn forget_after(&mut self, now_ns: i64) {
        self.0.retain_mut(|outage| {
            outage.end_ns = outage.end_ns.min(now_ns);
            outage.start_ns < outage.end_ns
        });
    }

    /// Those of the server and of the vgroups that an alert `reads`. They may overlap.
    pub fn of(&self, reads: &dyn Fn(VgroupId) -> bool) -> Vec<Range<i64>> {
        let outages = self.0.iter().filter(|outage| outage.vgroup.is_none_or(reads));
        outages.map(|outage| outage.start_ns..outage.end_ns).collect()
    }

    /// The stored form, with the last time at which the alerts ran.
    pub fn encode(&self, alive_ns: i64) -> Result<Vec<u8>> {
        postcard::to_vec(&(FORMAT, alive_ns, self)).map_err(Error::internal)
    }

    pub fn decode(bytes: &[u8]) -> Option<(i64, Self)> {
        postcard::from_bytes(bytes.strip_prefix(&[FORMAT])?).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_alert_gets_the_outages_of_the_server_and_of_its_vgroups() {
        let mut outages = Outages::default();
        outages.add(None, 10..20);
        outages.add(Some(VgroupId(2)), 15..25);
        outages.add(Some(VgroupId(2)), 15..30);
        outages.add(Some(VgroupId(3)), 0..5);
        outages.add(None, 40..900);
        assert_eq!(outages.of(&|vgroup| vgroup == VgroupId(2)), [10..20, 15..30, 40..900]);
        outages.forget_after(50);
        assert_eq!(outages.of(&|vgroup| vgroup == VgroupId(3)), [10..20, 0..5, 40..50]);
    }

    #[test]
    fn the_stored_form_stays_readable() {
        let bytes = [192, 18, 2, 0, 2, 4, 1, 7, 6, 8];
        let (alive_ns, outages) = Outages::decode(&bytes).unwrap();
        assert_eq!((alive_ns, outages.of(&|vgroup| vgroup == VgroupId(7))), (9, vec![1..2, 3..4]));
        assert_eq!(outages.encode(alive_ns).unwrap(), bytes);
    }
}
