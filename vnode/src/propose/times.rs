//! Gives generated timestamps their final values.
//!
//! The node that received the rows proposes a time for each. The leader moves it behind the table's last generated
//! timestamp, so these are unique and in the order of the WAL, whichever nodes and clocks the rows came through.

use arrow_array::Int64Array;
use model::{Error, Precision, Result};
use wal::Kind;

use super::{Checked, ResolvedWrite, TimesRequest, WriteRequest, ticks};
use crate::record::{OffsetRecord, ReservedTime};
use crate::state::{GeneratedTimes, table_key};

/// If the sender's clock is further ahead of the leader's, its times are moved back by the difference.
const SKEW_MAX_NS: i64 = 1_000_000_000;
/// No generated timestamp is older by the leader's clock. Rows wait less long, so the sender's clock is behind.
const AGE_MAX_NS: i64 = 60_000_000_000;
/// Publishers are slowed down long before this lead, so a proposal that is further ahead dates from a wrong clock.
const LEAD_MAX_NS: i64 = 180_000_000_000;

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
            let (mut assigned, mut start) = (ticks(column).unwrap_or_default().to_vec(), 0);
            for run in &sent.runs {
                let rows = assigned.get_mut(start..run.end as usize).unwrap_or_default();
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
    pub(super) fn reserve(&mut self, requests: Vec<TimesRequest>) -> Result<(Vec<i64>, Checked)> {
        let (mut all, mut reserved) = (Vec::new(), Vec::with_capacity(requests.len()));
        for TimesRequest { table, as_of_ns, mut ticks } in requests {
            reserved.push(self.assign(&table, as_of_ns, &mut ticks));
            all.append(&mut ticks);
        }
        Ok((all, Checked::new(Kind::Offset, OffsetRecord::Reserved(reserved).encode())?))
    }

    /// Changes the ticks that a sender has proposed at `sender_ns` by its clock.
    fn assign(&mut self, name: &str, sender_ns: i64, ticks: &mut [i64]) -> ReservedTime {
        let precision = self.precision;
        let (table, to_ticks) = (table_key(name), |ns| precision.ticks_from_ns(ns));
        let skew_ns = sender_ns.saturating_sub(self.now_ns);
        let skew = if skew_ns > SKEW_MAX_NS { to_ticks(skew_ns) } else { 0 };
        let mut last =
            to_ticks(self.times.bound_ns(table, self.now_ns).max(self.now_ns.saturating_sub(AGE_MAX_NS)));
        let (now, latest) = (to_ticks(self.now_ns), to_ticks(self.now_ns.saturating_add(LEAD_MAX_NS)));
        for tick in ticks {
            let proposed = Some(tick.saturating_sub(skew)).filter(|proposed| *proposed <= latest);
            last = proposed.unwrap_or(now).max(last.saturating_add(1));
            *tick = last;
        }
        let last_ns = precision.convert(last, Precision::Ns);
        self.times.record(table, last_ns, self.now_ns);
        ReservedTime { table, last_ns }
    }
}
