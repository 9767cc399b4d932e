//! Varied queries over noisy readings of 2,000 trucks, against DuckDB and chDB: import, size, first run and warm runs.

mod answer;
mod load;
mod queries;

use client::Connection;

use self::queries::Query;
use super::Bench;
use crate::error::{Error, Result};
use crate::figures::{Line, count, float, median, note, now};
use crate::peer::database::{Database, Kind};
use crate::peer::driver::{Call, Cell};
use crate::peer::tidemark::{self, DATABASE, Tidemark};

/// As in `python/fleet_data.py`.
const TRUCKS: u64 = 2_000;
/// The aims for warm runs, as shares of DuckDB's time.
const RATIO_MAX: f64 = 2.0;
const MEAN_RATIO_MAX: f64 = 0.8;

/// One system's milliseconds for a query.
#[derive(Clone, Debug, Default)]
struct Times {
    /// After a restart, with the files in the kernel's page cache.
    first: f64,
    warm: Vec<f64>,
}

/// Tidemark's time as a share of a peer's.
#[derive(Clone, Copy, Debug)]
struct Ratio {
    first: f64,
    warm: f64,
}

impl Times {
    fn ratio_to(&self, theirs: &Self) -> Ratio {
        let warm = median(self.warm.iter().zip(&theirs.warm).map(|(ours, theirs)| ours / theirs));
        Ratio { first: self.first / theirs.first, warm }
    }

    fn text(&self) -> String {
        format!("{:.1} ({:.1})", median(self.warm.clone()), self.first)
    }
}

/// Lines show the warm figure, and that of the first run in parentheses.
pub async fn run(bench: &Bench) -> Result<Vec<Line>> {
    let mut peers = vec![Database::start(Kind::Duckdb).await?];
    if bench.databases.contains(&Kind::Chdb) {
        peers.push(Database::start(Kind::Chdb).await?);
    }
    let folder = tempfile::tempdir().map_err(Error::io("cannot make a temporary folder"))?;
    let (file, minutes) = (folder.path().join("readings.csv"), bench.amount(2_500));
    note(&format!("making {} rows", TRUCKS * minutes));
    if let Some(duckdb) = peers.first_mut() {
        duckdb.call(&Call::WriteFleet { file: &file, minutes }).await?;
    }
    let (mut server, mut lines) = load::run(bench, &mut peers, &file, TRUCKS * minutes).await?;
    drop(folder);

    let mut all_ratios = Vec::new();
    for query in queries::all()? {
        server = server.restart(&bench.tidemark)?;
        let (ours, theirs) = measure(&server, &mut peers, &query, bench.rounds).await?;
        let ratios: Vec<Ratio> = theirs.iter().map(|theirs| ours.ratio_to(theirs)).collect();
        let reference =
            peers.iter().zip(&theirs).map(|(peer, times)| format!("{} {}", peer.kind.name(), times.text()));
        note(&format!("{}: {}", query.name, ratios_text(&ratios)));
        lines.push(Line {
            work: query.name,
            ours: format!("{} ms", ours.text()),
            reference: reference.collect::<Vec<_>>().join("; "),
            ratio: ratios_text(&ratios),
            aim: "<= 2",
            met: ratios.first().is_some_and(|ratio| ratio.warm <= RATIO_MAX),
        });
        all_ratios.push(ratios);
    }
    lines.push(mean_line(&peers, &all_ratios));
    Ok(lines)
}

/// The systems take turns. The first and the last answers of each peer must equal Tidemark's.
async fn measure(
    server: &Tidemark,
    peers: &mut [Database],
    query: &Query,
    rounds: u32,
) -> Result<(Times, Vec<Times>)> {
    let connection = server.connect().await?;
    tidemark::run(&connection, &format!("USE {DATABASE}")).await?;
    for peer in &mut *peers {
        peer.call(&Call::Reopen {}).await?;
    }
    let (mut ours, mut theirs) = (Times::default(), vec![Times::default(); peers.len()]);
    for round in 0..=rounds {
        let record =
            |times: &mut Times, ms: f64| if round == 0 { times.first = ms } else { times.warm.push(ms) };
        let with_rows = round == 0 || round == rounds;
        let (ms, rows) = ask(&connection, query).await?;
        record(&mut ours, ms);
        for (peer, times) in peers.iter_mut().zip(&mut theirs) {
            let answer = peer.call(&Call::Sql { text: &query.for_peer(peer.kind), with_rows }).await?;
            record(times, answer.seconds * 1e3);
            if with_rows && let Some(difference) = answer::difference(rows.clone(), answer.cells) {
                let (name, peer) = (&query.name, peer.kind.name());
                return Err(Error::Odd(format!(
                    "{name}: Tidemark and {peer} answer differently: {difference}"
                )));
            }
        }
    }
    Ok((ours, theirs))
}

/// The milliseconds until all batches have arrived, and their rows.
async fn ask(connection: &Connection, query: &Query) -> Result<(f64, Vec<Vec<Cell>>)> {
    let (dialect, sql) = query.for_tidemark();
    let started = now();
    let rows = connection.sql_with_dialect(dialect, &sql).await?.rows().await?;
    let ms = started.elapsed().as_secs_f64() * 1e3;
    let columns = rows.columns().len();
    Ok((ms, rows.iter().map(|row| (0..columns).map(|at| answer::cell(&row.value(at))).collect()).collect()))
}

fn ratios_text(ratios: &[Ratio]) -> String {
    let texts = ratios.iter().map(|Ratio { first, warm }| format!("{warm:.2} ({first:.2})"));
    texts.collect::<Vec<_>>().join("; ")
}

/// `ratios` is indexed by query, then by peer.
fn mean_line(peers: &[Database], ratios: &[Vec<Ratio>]) -> Line {
    let mean = |peer: usize, of: fn(&Ratio) -> f64| {
        let logs = ratios.iter().filter_map(|ratios| ratios.get(peer)).map(|ratio| of(ratio).ln());
        (logs.sum::<f64>() / float(count(ratios.len()))).exp()
    };
    let means =
        (0..peers.len()).map(|peer| Ratio { first: mean(peer, |r| r.first), warm: mean(peer, |r| r.warm) });
    let means: Vec<Ratio> = means.collect();
    Line {
        work: format!("Geometric mean of {} queries", ratios.len()),
        ours: String::new(),
        reference: peers.iter().map(|peer| peer.kind.name()).collect::<Vec<_>>().join("; "),
        ratio: ratios_text(&means),
        aim: "<= 0.8",
        met: means.first().is_some_and(|mean| mean.warm <= MEAN_RATIO_MAX),
    }
}
