//! A CSV file in time order is imported and queried, against DuckDB and chDB in process.
//!
//! Each round imports the file anew, and takes the data through the states of its [`Dataset`]. `history.rs` and
//! `vehicles.rs` have their own files and states.

mod answer;
mod dataset;
mod history;
mod queries;
mod report;
mod systems;
mod vehicles;

use self::dataset::{Dataset, State};
use self::queries::Query;
use self::report::{Report, Samples};
use self::systems::Systems;
use super::Bench;
use crate::error::Result;
use crate::figures::{Line, median, note};
use crate::peer::driver::Call;
use crate::peer::folder;

pub use self::dataset::{FLEET, MACHINES, MANY_SERIES};
pub use self::history::run as history;
pub use self::vehicles::run as vehicles;

/// A short query runs up to this often in a round, until its runs have taken [`REPEAT_MS`].
const RUNS_MAX: usize = 5;
const REPEAT_MS: f64 = 200.0;

/// Measures.
pub async fn run(bench: &Bench, dataset: &Dataset) -> Result<Vec<Line>> {
    let queries = queries::parse(dataset.queries)?;
    let (folder, steps) = (folder("csv")?, bench.amount(dataset.steps));
    let (file, rows) = (folder.path().join("readings.csv"), dataset.series * steps);
    let mut systems = Systems::start(bench, dataset.is_fleet()).await?;
    note(&format!("making {rows} rows"));
    systems.duckdb()?.call(&Call::WriteCsv { data: dataset.name, file: &file, steps }).await?;

    let mut report = Report::new(systems.peer_names(), dataset.states.len(), queries.len());
    for round in 0..bench.rounds {
        let seconds = systems.import(bench, dataset, &file).await?;
        note(&format!("round {round}: imported in {seconds:.1?} s"));
        report.import.0.push(seconds);
        for (state, samples) in dataset.states.iter().zip(&mut report.states) {
            if *state == State::Compacted {
                systems.compact().await?;
            }
            for (query, Samples(rounds)) in queries.iter().zip(samples) {
                let ms = match state {
                    State::Restarted => {
                        systems.restart(bench).await?;
                        systems.ask(query, true).await?
                    }
                    State::Loaded | State::Compacted => warm(&mut systems, query).await?,
                };
                note(&format!("{}, {}: {ms:.1?} ms", query.name, state.name()));
                rounds.push(ms);
            }
        }
    }
    let mut lines = report.lines(dataset, rows, &queries);
    if dataset.is_fleet() {
        lines.push(systems.size(&file.with_extension("parquet"), rows).await?);
    }
    Ok(lines)
}

/// Each system's median milliseconds after two runs that fill the caches. The answers of those are compared.
async fn warm(systems: &mut Systems, query: &Query) -> Result<Vec<f64>> {
    systems.ask(query, true).await?;
    let count = systems.ask(query, true).await?.len();
    let mut runs: Vec<Vec<f64>> = Vec::new();
    while runs.len() < RUNS_MAX && runs.iter().flatten().sum::<f64>() < REPEAT_MS {
        runs.push(systems.ask(query, false).await?);
    }
    Ok((0..count).map(|system| median(runs.iter().filter_map(|run| run.get(system).copied()))).collect())
}
