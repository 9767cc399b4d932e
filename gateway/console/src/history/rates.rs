//! Turns the row counters of all replicas into rates.

use std::collections::BTreeMap;

use model::cold::ColdCollect as _;
use model::{DatabaseId, DnodeId, VgroupId};
use routing::DnodeLoad;

/// The last reading of each node. A replica counts only the rows that it acknowledges as the leader, so failovers,
/// moves and splits count no row twice.
#[derive(Debug, Default)]
pub(super) struct RateMeter(BTreeMap<DnodeId, Reading>);

#[derive(Debug)]
struct Reading {
    time_ns: i64,
    /// By vgroup and the time at which its replica was opened, because a counter starts at zero then.
    rows: BTreeMap<(VgroupId, i64), u64>,
}

impl RateMeter {
    /// The rows per second of each database since the previous reading. `None` if no node had one.
    pub fn update(
        &mut self,
        loads: &[DnodeLoad],
        database_of: impl Fn(VgroupId) -> Option<DatabaseId>,
    ) -> Option<BTreeMap<DatabaseId, f64>> {
        let mut rates: Option<BTreeMap<DatabaseId, f64>> = None;
        for load in loads {
            let rows = load.replicas.iter().map(|at| ((at.vgroup, at.opened_ns), at.written_rows));
            let previous =
                self.0.insert(load.dnode, Reading { time_ns: load.time_ns, rows: rows.cold_collect() });
            let Some(previous) = previous.filter(|previous| previous.time_ns < load.time_ns) else {
                continue;
            };
            let seconds = load.time_ns.saturating_sub(previous.time_ns) as f64 / 1e9;
            let rates = rates.get_or_insert_default();
            for replica in &load.replicas {
                let before = previous.rows.get(&(replica.vgroup, replica.opened_ns)).copied().unwrap_or(0);
                let added = replica.written_rows.saturating_sub(before);
                if let Some(database) = database_of(replica.vgroup).filter(|_| added > 0) {
                    *rates.entry(database).or_default() += added as f64 / seconds;
                }
            }
        }
        rates
    }
}

#[cfg(test)]
mod tests {
    use routing::{MemoryUse, ReplicaLoad};

    use super::*;

    /// `replicas` are vgroups with their opening time and counter.
    fn load(dnode: u32, time_s: i64, replicas: &[(u32, i64, u64)]) -> DnodeLoad {
        let replicas = replicas.iter().map(|&(vgroup, opened_ns, written_rows)| ReplicaLoad {
            vgroup: VgroupId(vgroup),
            opened_ns,
            written_rows,
            write_error: None,
            wal_bytes: 0,
            data_bytes: 0,
        });
        DnodeLoad {
            dnode: DnodeId(dnode),
            time_ns: time_s * 1_000_000_000,
            disk: None,
            memory: MemoryUse::default(),
            process_bytes: None,
            replicas: replicas.collect(),
        }
    }

    fn total(meter: &mut RateMeter, loads: &[DnodeLoad]) -> Option<f64> {
        let rates = meter.update(loads, |vgroup| (vgroup.0 != 99).then_some(DatabaseId(1)))?;
        Some(rates.values().sum())
    }

    #[test]
    fn the_rate_holds_across_a_failover_a_restart_and_a_split() {
        let meter = &mut RateMeter::default();
        // The clock of node 2 is ahead.
        assert_eq!(total(meter, &[load(1, 0, &[(2, 0, 5_000)]), load(2, 500, &[(2, 0, 0)])]), None);
        assert_eq!(total(meter, &[load(1, 2, &[(2, 0, 5_200)]), load(2, 502, &[(2, 0, 0)])]), Some(100.0));
        // Node 1 dies, and node 2 takes over.
        assert_eq!(total(meter, &[load(2, 504, &[(2, 0, 200)])]), Some(100.0));
        // Node 1 returns with a new counter.
        assert_eq!(total(meter, &[load(1, 6, &[(2, 5, 0)]), load(2, 506, &[(2, 0, 400)])]), Some(100.0));
        // The vgroup is split, and node 1 leads one child.
        let split = [load(1, 8, &[(2, 5, 0), (3, 7, 50)]), load(2, 508, &[(2, 0, 500), (4, 7, 50)])];
        assert_eq!(total(meter, &split), Some(100.0));
    }

    #[test]
    fn rows_from_before_the_first_reading_and_of_ignored_vgroups_do_not_count() {
        let meter = &mut RateMeter::default();
        assert_eq!(total(meter, &[load(1, 0, &[(99, 0, 0)])]), None);
        assert_eq!(total(meter, &[load(1, 2, &[(99, 0, 70)]), load(2, 2, &[(2, 0, 9_000)])]), Some(0.0));
        // The clock was set back.
        assert_eq!(total(meter, &[load(2, 1, &[(2, 0, 9_010)])]), None);
        assert_eq!(total(meter, &[load(2, 2, &[(2, 0, 9_020)])]), Some(10.0));
    }
}
