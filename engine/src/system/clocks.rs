//! `ins_clocks`: whether each node trusts its clock enough to delete data by age.

use model::{ClockAgreement, ClockStatus};

use super::table::{Cell, Kind, SystemTable};
use crate::engine::Engine;

impl Engine {
    pub(super) async fn ins_clocks(&self) -> SystemTable {
        let mut table = SystemTable::new(&[
            ("dnode_id", Kind::Int),
            ("status", Kind::Text),
            ("clock_time", Kind::Time),
            ("offset_ms", Kind::Big),
            ("jump_ms", Kind::Big),
            ("grace_left_ms", Kind::Big),
            ("note", Kind::Text),
        ]);
        let topology = self.topology().await;
        for dnode in self.dnodes() {
            let clock = topology.report(dnode.id).map(|report| report.clock);
            table.push([
                dnode.id.0.into(),
                clock.map_or("offline", status).into(),
                clock.map(|clock| Cell::Time(clock.time_ns)).into(),
                clock.map(|clock| clock.agreement.offset_ms()).into(),
                clock.map(|clock| clock.jump_ms).into(),
                clock.map(|clock| clock.grace_left_ms).into(),
                clock.map_or_else(|| Cell::from("does not answer"), |clock| clock.note().into()),
            ]);
        }
        table
    }
}

/// A clock that differs from the others comes first, because waiting does not correct it.
const fn status(clock: ClockStatus) -> &'static str {
    match clock.agreement {
        ClockAgreement::Outvoted { .. } => "outvoted",
        ClockAgreement::Disputed { .. } => "disputed",
        _ if clock.grace_left_ms > 0 => "waiting",
        ClockAgreement::Unchecked => "unchecked",
        ClockAgreement::Agreed => "ok",
    }
}
