//! Rows stored: written, left on disk, queried, by Tidemark and by databases beside it, all of the same data.

mod asked;
mod billion;
mod children;
mod dashboards;
mod ingest;
mod ours;
mod query;
mod size;

use tempfile::TempDir;

use self::ours::Ours;
use super::Bench;
use crate::data::{Amount, Kind, Order};
use crate::error::{Error, Result};
use crate::figures::{Cost, Line, note};
use crate::peer::database::{self, Database};
use crate::peer::driver::Call;

pub use billion::run as billion;
pub use children::run as create_children;
pub use dashboards::run as dashboards;
pub use ours::{number, settle};

/// What takes part: all hold the same rows once they are written.
struct Setup {
    ours: Ours,
    peers: Vec<Database>,
    /// Of the Arrow file for the peers.
    folder: TempDir,
}

impl Setup {
    async fn new(bench: &Bench, kind: Kind, order: Order) -> Result<Self> {
        let (devices, rows) = match kind {
            Kind::Meters => (bench.amount(10_000), 1_000),
            // Three days, which is TSBS' default.
            Kind::Cpu => (100, bench.amount(25_920)),
        };
        let amount = Amount { kind, devices, first: 0, rows };
        note(&format!("making {} rows", amount.total()));
        let folder = tempfile::Builder::new().prefix("peers-rows-").tempdir();
        let folder = folder.map_err(Error::io("cannot make a temporary folder"))?;
        amount.save(&amount.writes(order), &folder.path().join(ROWS))?;
        let ours = Ours::start(&bench.tidemark, amount).await?;
        let mut peers = Vec::new();
        for kind in &bench.databases {
            peers.push(Database::start(*kind).await?);
        }
        Ok(Self { ours, peers, folder })
    }

    /// Writes all rows into a new table of each peer.
    async fn load_peers(&mut self) -> Result<Vec<Cost>> {
        let (kind, mut costs) = (self.ours.amount.kind, Vec::new());
        let [number, text] = kind.tags();
        for peer in &mut self.peers {
            let mut columns =
                vec![("device", "VARCHAR"), (number, "INT"), (text, "VARCHAR"), ("ts", "TIMESTAMP")];
            columns.extend(kind.values());
            peer.call(&Call::Create { table: kind.table(), columns }).await?;
            costs.push(peer.ingest(&self.folder.path().join(ROWS)).await?);
        }
        Ok(costs)
    }
}

/// Name of the Arrow file.
const ROWS: &str = "rows.arrow";

/// Bytes on disk and queries, after the rows were written in device order.
pub async fn run(bench: &Bench, kind: Kind) -> Result<Vec<Line>> {
    let mut setup = Setup::new(bench, kind, Order::Device).await?;
    setup.ours.create().await?;
    setup.ours.create_children().await?;
    setup.ours.write(&setup.ours.shares(Order::Device)).await?;
    setup.load_peers().await?;
    let mut lines = size::run(&mut setup).await?;
    lines.extend(asked::run(&mut setup, bench).await?);
    Ok(lines)
}

/// Writing meters in time order, in device order and as INSERT text.
pub async fn by_time(bench: &Bench) -> Result<Vec<Line>> {
    ingest::run(&mut Setup::new(bench, Kind::Meters, Order::Time).await?, bench).await
}

/// Figures of peers for a cell of the table.
fn beside(figures: impl Iterator<Item = (database::Kind, String)>) -> String {
    let told: Vec<String> = figures.map(|(kind, figure)| format!("{} {figure}", kind.name())).collect();
    told.join("; ")
}
