//! Child tables made by CREATE TABLE .. USING.

use super::ours::{CONNECTIONS, Ours};
use crate::data::{Amount, Kind};
use crate::error::Result;
use crate::figures::{Cost, Line, Meter, Ratio, note, thousands};
use crate::workload::Bench;

/// Measures.
pub async fn run(bench: &Bench) -> Result<Line> {
    let amount = Amount { kind: Kind::Meters, devices: bench.amount(200_000), first: 0, rows: 0 };
    let ours = Ours::start(&bench.tidemark, amount).await?;
    let mut costs = Vec::new();
    for round in 0..bench.rounds {
        ours.create().await?;
        let meter = Meter::start(&ours.server.process)?;
        ours.create_children().await?;
        let cost = meter.stop()?;
        note(&format!("round {round}: {} tables/s", thousands(cost.rate(amount.devices))));
        costs.push(cost);
    }
    let cost = Cost::median(&costs);
    let rate = cost.rate(amount.devices);
    Ok(Line {
        work: format!("{} child tables, 1,000 a statement, {CONNECTIONS} connections", amount.devices),
        ours: format!("{}/s ({:.1} us each)", thousands(rate), cost.cpu_us_each(amount.devices)),
        reference: "none has them".into(),
        ratio: Ratio::None,
    })
}
