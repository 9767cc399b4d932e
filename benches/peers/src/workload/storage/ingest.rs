//! Writing all rows, acknowledged: ours over the network, DuckDB and chDB in process, the other servers over the network.

use std::sync::Arc;
use std::time::Duration;

use super::ours::{self, CONNECTIONS, Ours};
use super::{Setup, beside};
use crate::data::Order;
use crate::error::Result;
use crate::figures::{Cost, Line, Meter, Ratio, float, median, note, thousands};
use crate::peer::tidemark::{DATABASE, run as run_sql};
use crate::workload::Bench;

/// The rounds of one way to write.
#[derive(Default)]
struct Rounds {
    costs: Vec<Cost>,
    /// The server's CPU seconds for the writes and the flush after them.
    flushed_cpu_s: Vec<f64>,
    anon_bytes: Vec<f64>,
    log_bytes: Vec<f64>,
}

/// The peers get the rows in time order.
pub(super) async fn run(setup: &mut Setup, bench: &Bench) -> Result<Vec<Line>> {
    let (amount, rows) = (setup.ours.amount, setup.ours.amount.total());
    let [in_time_order, in_device_order] = [Order::Time, Order::Device].map(|order| setup.ours.shares(order));
    let statements =
        in_device_order.iter().flat_map(|share| share.iter()).map(|write| ours::text(amount, write));
    let statements = Arc::new(Vec::from_iter(statements));
    let (mut by_time, mut by_device, mut as_text) = (Rounds::default(), Rounds::default(), Rounds::default());
    let mut theirs: Vec<Vec<Cost>> = vec![Vec::new(); setup.peers.len()];
    for round in 0..bench.rounds {
        let ours = &setup.ours;
        as_text.add(ours, ours.run_all(&statements)).await?;
        by_device.add(ours, ours.write(&in_device_order)).await?;
        by_time.add(ours, ours.write(&in_time_order)).await?;
        // No compaction may run during the peers' turns.
        run_sql(ours.connection()?, &format!("DROP DATABASE {DATABASE}")).await?;
        for (costs, cost) in theirs.iter_mut().zip(setup.load_peers().await?) {
            costs.push(cost);
        }
        note(&format!("round {round}: {:?}, by device {:?}", by_time.costs.last(), by_device.costs.last()));
    }
    let of_peers = |text: &dyn Fn(&[Cost]) -> String| {
        beside(setup.peers.iter().zip(&theirs).map(|(peer, costs)| (peer.kind, text(costs))))
    };
    let against_device_order = |work: &str, ours: &Rounds| Line {
        work: work.into(),
        ours: ours.text(rows),
        reference: format!("columnar, in device order: {}", by_device.text(rows)),
        ratio: Ratio::HigherIsBetter(format!("{:.2}", Cost::speed(&ours.costs, &by_device.costs))),
    };
    Ok(vec![
        Line {
            work: format!(
                "{} M rows of meters in time order, columnar writes of 10,000, {CONNECTIONS} connections",
                float(rows) / 1e6
            ),
            ours: of_rows(&by_time.costs, rows),
            reference: of_peers(&|costs| of_rows(costs, rows)),
            ratio: Ratio::HigherIsBetter(of_peers(&|costs| {
                format!("{:.2}", Cost::speed(&by_time.costs, costs))
            })),
        },
        against_device_order("the same, against device order", &by_time),
        against_device_order("INSERT text of 10,000 rows in device order", &as_text),
    ])
}

impl Rounds {
    /// Makes the database anew, with its tables, and measures what writes to it.
    async fn add(&mut self, ours: &Ours, work: impl Future<Output = Result<()>>) -> Result<()> {
        ours.create().await?;
        ours.create_children().await?;
        let meter = Meter::start(&ours.server.process)?;
        self.anon_bytes.push(ours.server.process.peak_anon_bytes(Duration::from_millis(20), work).await?);
        self.costs.push(meter.stop()?);
        run_sql(ours.connection()?, &format!("FLUSH DATABASE {DATABASE}")).await?;
        self.flushed_cpu_s.push(meter.stop()?.cpu_s);
        self.log_bytes.push(float(ours.server.disk_bytes()?.log));
        Ok(())
    }

    fn text(&self, rows: u64) -> String {
        format!(
            "{}, {:.2} with the flush; WAL {:.1} bytes a row; peak `RssAnon` {:.0} MB",
            of_rows(&self.costs, rows),
            median(self.flushed_cpu_s.clone()) * 1e6 / float(rows),
            median(self.log_bytes.clone()) / float(rows),
            median(self.anon_bytes.clone()) / 1e6
        )
    }
}

/// Rate and CPU of so many rows. Microseconds a row are seconds a million rows.
fn of_rows(rounds: &[Cost], rows: u64) -> String {
    let cost = Cost::median(rounds);
    let client_us = cost.client_cpu_s * 1e6 / float(rows);
    let client = if client_us > 0.0 { format!(" + {client_us:.2}") } else { String::new() };
    format!("{} rows/s, {:.2}{client} CPU s / M rows", thousands(cost.rate(rows)), cost.cpu_us_each(rows))
}
