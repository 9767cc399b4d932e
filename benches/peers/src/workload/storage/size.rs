//! What rows take on disk once they are as they stay.

use super::{Setup, beside};
use crate::data::Kind;
use crate::error::Result;
use crate::figures::{Line, Ratio, float, note};
use crate::peer::database;
use crate::peer::driver::Call;

/// Measures: all files of our shards but the log, against DuckDB's Parquet file of the same rows.
pub(super) async fn run(setup: &mut Setup) -> Result<Vec<Line>> {
    setup.ours.settle().await?;
    let rows = float(setup.ours.amount.total());
    let ours = float(setup.ours.server.disk_bytes()?.files) / rows;
    let (mut own, mut parquet) = (Vec::new(), f64::NAN);
    for peer in &mut setup.peers {
        own.push((peer.kind, float(peer.call(&Call::Settle {}).await?.bytes) / rows));
        if peer.kind == database::Kind::Duckdb {
            let file = setup.folder.path().join("rows.parquet");
            parquet = float(peer.call(&Call::Parquet { file: &file }).await?.bytes) / rows;
            std::fs::remove_file(&file).map_err(crate::error::Error::io("cannot remove the Parquet file"))?;
        }
    }
    note(&format!("{ours:.2} bytes a row, DuckDB's Parquet {parquet:.2}"));
    let own = beside(own.into_iter().map(|(kind, bytes)| (kind, format!("{bytes:.2}"))));
    Ok(vec![Line {
        work: match setup.ours.amount.kind {
            Kind::Meters => "bytes a row of meters, flushed and compacted",
            Kind::Cpu => "bytes a row of TSBS, flushed and compacted",
        }
        .into(),
        ours: format!("{ours:.2}"),
        reference: format!("DuckDB's zstd Parquet by device and time {parquet:.2}; their own files: {own}"),
        ratio: Ratio::LowerIsBetter(format!("{:.2} of the Parquet", ours / parquet)),
    }])
}
