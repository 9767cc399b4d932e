//! Two years of 500 devices, which outgrow the cache, against the faster of DuckDB and chDB.
//!
//! Each round imports the files of `python/history_data.py` anew. Each query runs three times after a restart.

use std::path::Path;

use super::queries::{self, Query};
use super::report::{Report, Samples};
use super::systems::Systems;
use crate::error::{Error, Result};
use crate::figures::{Line, float, note, thousands};
use crate::peer::debian;
use crate::peer::driver::Call;
use crate::workload::Bench;

const QUERIES: &str = include_str!("history.toml");
/// As in the generator.
const DEVICES: u64 = 500;
/// Rows of each device in the Parquet file, and in the CSV file that follows it.
const STEPS: u64 = 2 * 365 * 288;
const LATER_STEPS: u64 = 20_000;
const TAGS: &str = "device,site,model";
/// Small tables, each in a CSV file of its name.
const LOOKUPS: [&str; 2] = ["sites", "errors"];
pub(super) const STATES: [&str; 2] = ["first run after a restart", "third run"];

/// Measures.
pub async fn run(bench: &Bench) -> Result<Vec<Line>> {
    let all = queries::parse(QUERIES)?;
    let (newest, queries) = all.split_first().ok_or_else(|| Error::Odd("no queries".into()))?;
    let (steps, later_steps) = (bench.amount(STEPS), bench.amount(LATER_STEPS));
    let folder = debian::folder()?.join(format!("history-{}", bench.percent));
    let mut systems = Systems::start(bench, true).await?;
    note(&format!("making the files in {}, unless they are there", folder.display()));
    systems.duckdb()?.call(&Call::WriteHistory { folder: &folder, steps, later_steps }).await?;

    let names = [systems.peer_names(), vec!["the faster"]].concat();
    let mut report = Report::new(names, STATES.len(), queries.len());
    let (mut appends, mut newest_first) = (Samples::default(), Samples::default());
    for round in 0..bench.rounds {
        let parquet =
            import_parquet(&mut systems, bench, "history", &folder.join("history.parquet"), TAGS).await?;
        let csv = import_csv(&mut systems, bench, &folder).await?;
        note(&format!("round {round}: Parquet {parquet:.1?} s, CSV {csv:.1?} s"));
        report.import.0.push(with_faster(parquet));
        appends.0.push(with_faster(csv));

        systems.restart(bench).await?;
        newest_first.0.push(with_faster(systems.ask(newest, true).await?));
        ask_after_restarts(&mut systems, bench, queries, &mut report).await?;
    }
    let [rows, later_rows] = [steps, later_steps].map(|steps| thousands(float(steps * DEVICES)));
    let mut lines = vec![
        report.line(format!("Parquet import of {rows} rows, with the flush, s"), &[&report.import]),
        report.line(format!("CSV import of {later_rows} more rows, s"), &[&appends]),
        report.line(format!("{}, first run after a restart, ms", newest.name), &[&newest_first]),
    ];
    lines.extend(report.query_lines(&STATES, queries));
    Ok(lines)
}

/// Adds a round of each query's first and third run to `report`.
pub(super) async fn ask_after_restarts(
    systems: &mut Systems,
    bench: &Bench,
    queries: &[Query],
    report: &mut Report,
) -> Result<()> {
    for (number, query) in queries.iter().enumerate() {
        systems.restart(bench).await?;
        let first = systems.ask(query, true).await?;
        systems.ask(query, false).await?;
        let third = systems.ask(query, true).await?;
        note(&format!("{}: first {first:.1?} ms, third {third:.1?} ms", query.name));
        let samples = report.states.iter_mut().filter_map(|state| state.get_mut(number));
        for (Samples(rounds), ms) in samples.zip([first, third]) {
            rounds.push(with_faster(ms));
        }
    }
    Ok(())
}

/// Replaces all rows with those of the workload `data`, and returns each system's seconds.
pub(super) async fn import_parquet(
    systems: &mut Systems,
    bench: &Bench,
    data: &str,
    file: &Path,
    tags: &str,
) -> Result<Vec<f64>> {
    systems.start_empty(bench).await?;
    let mut seconds = systems.load_peers(&Call::LoadParquet { data, file }).await?;
    let ours = systems.load_ours(bench, file, "readings", Some(tags))? + systems.flush().await?;
    seconds.insert(0, ours);
    systems.wait_until_idle().await.map(|()| seconds)
}

/// Adds the later rows and the small tables, and returns each system's seconds for the rows.
async fn import_csv(systems: &mut Systems, bench: &Bench, folder: &Path) -> Result<Vec<f64>> {
    let file = folder.join("later.csv");
    let mut seconds = systems.load_peers(&Call::AppendCsv { file: &file }).await?;
    seconds.insert(0, systems.load_ours(bench, &file, "readings", Some(TAGS))?);
    for table in LOOKUPS {
        let file = folder.join(format!("{table}.csv"));
        systems.load_peers(&Call::LoadLookup { table, file: &file }).await?;
        systems.load_ours(bench, &file, table, None)?;
    }
    systems.flush().await?;
    systems.wait_until_idle().await.map(|()| seconds)
}

/// Appends the least of the peers' times, as that of one more system.
pub(super) fn with_faster(mut times: Vec<f64>) -> Vec<f64> {
    times.push(times.iter().skip(1).copied().fold(f64::INFINITY, f64::min));
    times
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn twenty_queries_follow_the_newest_quarter_of_an_hour() {
        assert_eq!(queries::parse(QUERIES).unwrap().len(), 21);
    }

    #[test]
    fn the_faster_system_is_one_of_the_peers() {
        assert_eq!(with_faster(vec![1.0, 5.0, 3.0]), [1.0, 5.0, 3.0, 3.0]);
    }
}
