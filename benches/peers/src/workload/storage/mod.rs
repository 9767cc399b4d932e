//! Rows stored: written, left on disk, queried, by Tidemark and by databases beside it, all of the same data.

mod asked;
mod children;
mod ingest;
mod ours;
mod query;
mod size;

use std::sync::Arc;

use tempfile::TempDir;

use self::ours::Ours;
use super::Bench;
use crate::data::{Amount, Kind, Order, Write};
use crate::error::{Error, Result};
use crate::figures::{Line, note};
use crate::peer::database::{self, Database};
use crate::peer::driver::Call;

pub use children::run as create_children;
pub use ours::{number, settle};

/// What takes part: all hold the same rows once they are written.
struct Setup {
    ours: Ours,
    peers: Vec<Database>,
    writes: Arc<Vec<Write>>,
    order: Order,
    /// Of the Arrow file with the same writes.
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
        let writes = Arc::new(amount.writes(order));
        let folder = tempfile::Builder::new().prefix("peers-rows-").tempdir();
        let folder = folder.map_err(Error::io("cannot make a temporary folder"))?;
        amount.save(&writes, &folder.path().join(ROWS))?;
        let ours = Ours::start(&bench.tidemark, amount).await?;
        let mut peers = Vec::new();
        for kind in &bench.databases {
            peers.push(Database::start(*kind).await?);
        }
        Ok(Self { ours, peers, writes, order, folder })
    }

    /// Makes the peer's table anew.
    async fn create(peer: &mut Database, kind: Kind) -> Result<()> {
        let [number, text] = kind.tags();
        let mut columns =
            vec![("device", "VARCHAR"), (number, "INT"), (text, "VARCHAR"), ("ts", "TIMESTAMP")];
        columns.extend(kind.values());
        peer.call(&Call::Create { table: kind.table(), columns }).await.map(drop)
    }
}

/// Name of the Arrow file.
const ROWS: &str = "rows.arrow";

/// Device after device: writing, bytes on disk, queries.
pub async fn run(bench: &Bench, kind: Kind) -> Result<Vec<Line>> {
    let mut setup = Setup::new(bench, kind, Order::Device).await?;
    let mut lines = ingest::device_order(&mut setup, bench).await?;
    lines.extend(size::run(&mut setup).await?);
    lines.extend(asked::run(&mut setup, bench).await?);
    Ok(lines)
}

/// Meters, each row another device's: writing.
pub async fn by_time(bench: &Bench) -> Result<Vec<Line>> {
    Ok(vec![ingest::time_order(&mut Setup::new(bench, Kind::Meters, Order::Time).await?, bench).await?])
}

/// Figures of peers for a cell of the table.
fn beside(figures: impl Iterator<Item = (database::Kind, String)>) -> String {
    let told: Vec<String> = figures.map(|(kind, figure)| format!("{} {figure}", kind.name())).collect();
    told.join("; ")
}
