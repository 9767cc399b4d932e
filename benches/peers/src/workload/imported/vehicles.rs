//! 90 days of 20,000 vehicles that report at irregular times, against the faster of DuckDB and chDB.
//!
//! Each round imports the file of `python/vehicle_data.py` anew. Each query runs three times after a restart.

use super::history::{STATES, ask_after_restarts, import_parquet, with_faster};
use super::queries;
use super::report::Report;
use super::systems::Systems;
use crate::error::Result;
use crate::figures::{Line, float, note, thousands};
use crate::peer::debian;
use crate::peer::driver::Call;
use crate::workload::Bench;

const QUERIES: &str = include_str!("vehicles.toml");
const ROWS: u64 = 50_000_000;
const TAGS: &str = "vehicle,depot,model";

/// Measures.
pub async fn run(bench: &Bench) -> Result<Vec<Line>> {
    let (queries, rows) = (queries::parse(QUERIES)?, bench.amount(ROWS));
    let file = debian::folder()?.join(format!("vehicles-{}.parquet", bench.percent));
    let mut systems = Systems::start(bench, true).await?;
    note(&format!("making {}, unless it is there", file.display()));
    systems.duckdb()?.call(&Call::WriteVehicles { file: &file, rows }).await?;

    let names = [systems.peer_names(), vec!["the faster"]].concat();
    let mut report = Report::new(names, STATES.len(), queries.len());
    for round in 0..bench.rounds {
        let seconds = import_parquet(&mut systems, bench, "vehicles", &file, TAGS).await?;
        note(&format!("round {round}: imported in {seconds:.1?} s"));
        report.import.0.push(with_faster(seconds));
        ask_after_restarts(&mut systems, bench, &queries, &mut report).await?;
    }
    let import = format!("Parquet import of {} rows, with the flush, s", thousands(float(rows)));
    let mut lines = vec![report.line(import, &[&report.import])];
    lines.extend(report.query_lines(&STATES, &queries));
    Ok(lines)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn there_are_sixteen_queries() {
        assert_eq!(queries::parse(QUERIES).unwrap().len(), 16);
    }
}
