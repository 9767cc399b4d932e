//! Gives generated timestamps their final values.
//!
//! The node that received the rows proposes a time for each. The leader moves it behind the table's last generated
//! timestamp, so these are unique and in the order of the WAL, whichever nodes and clocks the rows came through.

use arrow_array::Int64Array;
use model::invariant::Invariant as _;
use model::{Error, Precision, Result};
use wal::Kind;

use super::{Checked, ResolvedWrite, TimesRequest, WriteRequest, ticks};
use crate::record::{OffsetRecord, ReservedTime};
use crate::state::{GeneratedTimes, TimeSpan, table_key};

/// If the sender's clock is further ahead of the leader's, its times are moved back by the difference.
const SKEW_MAX_NS: i64 = 1_000_000_000;
/// A generated timestamp is at most this old by the leader's clock. Rows are never queued that long, so an older one means
/// that the sender's clock is behind.
const AGE_MAX_NS: i64 = 60_000_000_000;
/// A proposal that is further ahead may date from a wrong clock, so it is ignored. A burst then gets the next free ticks.
const LEAD_MAX_NS: i64 = 180_000_000_000;
/// How far a vgroup's only replica reserves ahead. After a restart, its tables continue behind that time.
const LEASE_NS: i64 = 100_000_000;

/// Assigns the timestamps of one request.
pub(super) struct Assigner<'a> {
    /// Includes the proposals in flight.
    pub(super) times: &'a mut GeneratedTimes,
    pub(super) precision: Precision,
    /// The leader's clock.
    pub(super) now_ns: i64,
}

impl Assigner<'_> {
    /// Replaces the timestamps in the generated blocks of `write`, which is `request` after validation.
    pub(super) fn write(&mut self, request: &WriteRequest, write: &mut ResolvedWrite) -> Result<()> {
        let sender_ns = request.as_of_ns.unwrap_or(self.now_ns);
        for (index, (sent, block)) in request.blocks.iter().zip(&mut write.blocks).enumerate() {
            let column = block.columns.first_mut().filter(|_| request.is_generated(index));
            let Some((_, column)) = column else { continue };
            let (mut assigned, mut start) =
                (ticks(column).invariant("a block begins with its timestamps")?.to_vec(), 0);
            for run in &sent.runs {
                let rows =
                    assigned.get_mut(start..run.end as usize).invariant("a run lies within its block")?;
                self.assign(&run.table.name, sender_ns, rows);
                start = run.end as usize;
            }
            *column = arrow::compute::cast(&Int64Array::from(assigned), column.data_type())
                .map_err(Error::internal)?;
            write.generated.push(index);
        }
        Ok(())
    }

    /// Returns the final ticks of all requests, and the record that keeps them from being assigned again.
    ///
    /// A vgroup's only replica passes its `applied` times. It reserves ahead, and so needs no record for most requests. With
    /// several replicas, the record also proves that the leader is not deposed.
    pub(super) fn reserve(
        &mut self,
        requests: Vec<TimesRequest>,
        applied: Option<&GeneratedTimes>,
    ) -> Result<(Vec<i64>, Option<Checked>)> {
        let (mut all, mut reserved, now_ns) = (Vec::new(), Vec::new(), self.now_ns);
        for TimesRequest { table, as_of_ns, mut ticks } in requests {
            if let Some((table, span)) = self.assign(&table, as_of_ns, &mut ticks)
                && !applied.is_some_and(|applied| applied.covers(table, span))
            {
                // A table that runs ahead of the clock uses its ticks faster.
                let lead_ns = span.last_ns.saturating_sub(now_ns).clamp(0, LEAD_MAX_NS);
                let last_ns = span.last_ns.saturating_add(applied.map_or(0, |_| LEASE_NS + lead_ns / 8));
                reserved.push(ReservedTime { table: Some(table), first_ns: span.first_ns, last_ns });
            }
            all.append(&mut ticks);
        }
        if reserved.is_empty() {
            return Ok((all, None));
        }
        let last_ns = now_ns.saturating_add(LEASE_NS);
        reserved.extend(applied.map(|_| ReservedTime { table: None, first_ns: now_ns, last_ns }));
        Ok((all, Some(Checked::new(Kind::Offset, OffsetRecord::Reserved(reserved).encode())?)))
    }

    /// Changes the ticks that a sender has proposed at `sender_ns` by its clock. Returns the table's key and their span.
    fn assign(&mut self, name: &str, sender_ns: i64, ticks: &mut [i64]) -> Option<(u64, TimeSpan)> {
        let precision = self.precision;
        let (to_ticks, to_ns) =
            (|ns| precision.ticks_from_ns(ns), |tick| precision.convert(tick, Precision::Ns));
        let (table, skew_ns) = (table_key(name), sender_ns.saturating_sub(self.now_ns));
        let skew = if skew_ns > SKEW_MAX_NS { to_ticks(skew_ns) } else { 0 };
        self.times.follow_clock(self.now_ns);
        let mut last = to_ticks(self.times.bound_ns(table).max(self.now_ns.saturating_sub(AGE_MAX_NS)));
        let (now, latest) = (to_ticks(self.now_ns), to_ticks(self.now_ns.saturating_add(LEAD_MAX_NS)));
        let mut first_ahead = to_ticks(self.times.first_ahead_ns());
        for tick in &mut *ticks {
            let proposed = Some(tick.saturating_sub(skew)).filter(|proposed| *proposed <= latest);
            last = proposed.unwrap_or(now).max(last.saturating_add(1));
            if last >= first_ahead {
                last = last.max(to_ticks(self.times.pass(to_ns(last))).saturating_add(1));
                first_ahead = to_ticks(self.times.first_ahead_ns());
            }
            *tick = last;
        }
        let span = TimeSpan { first_ns: to_ns(*ticks.first()?), last_ns: to_ns(last) };
        self.times.record(Some(table), span, self.now_ns);
        Some((table, span))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use rand::{RngExt as _, SeedableRng as _};
    use rand_chacha::ChaCha8Rng;

    use super::*;

    const HOUR_NS: i64 = 3_600_000_000_000;

    /// The clock jumps between more hours than there are spans, and often comes back to the very same time.
    #[test]
    fn no_jump_of_the_clock_or_restart_repeats_a_timestamp() {
        for seed in 0..200 {
            let (mut random, mut seen) = (ChaCha8Rng::seed_from_u64(seed), BTreeSet::new());
            let (mut times, mut applied) = (GeneratedTimes::default(), GeneratedTimes::default());
            let (mut now_ns, is_alone) = (1_000 * HOUR_NS, seed % 2 == 0);
            for _ in 0..300 {
                match random.random_range(0..8) {
                    0 => now_ns = random.random_range(1_000..1_020) * HOUR_NS,
                    1 => now_ns = random.random_range(300..360) * 3 * HOUR_NS,
                    2 => times.clone_from(&applied),
                    _ => now_ns += random.random_range(0..3) * 1_000_000,
                }
                let table = format!("t{}", random.random_range(0..3));
                let request = TimesRequest {
                    table: table.clone(),
                    as_of_ns: now_ns,
                    ticks: vec![now_ns / 1_000_000; 3],
                };
                let mut assigner = Assigner { times: &mut times, precision: Precision::Ms, now_ns };
                let (ticks, record) = assigner.reserve(vec![request], is_alone.then_some(&applied)).unwrap();
                assert!(ticks.iter().all(|tick| seen.insert((table.clone(), *tick))), "seed={seed}");
                if let Some(OffsetRecord::Reserved(reserved)) =
                    record.map(|it| OffsetRecord::decode(&it.body).unwrap())
                {
                    for ReservedTime { table, first_ns, last_ns } in reserved {
                        applied.record(table, TimeSpan { first_ns, last_ns }, now_ns);
                    }
                }
            }
        }
    }
}
