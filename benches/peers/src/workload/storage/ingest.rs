//! Writing all rows, acknowledged: ours over the network, DuckDB and chDB in process, the other servers over the network.

use std::sync::Arc;
use std::time::Duration;

use super::ours::{self, CONNECTIONS, Ours};
use super::{ROWS, Setup, beside};
use crate::data::Kind;
use crate::error::Result;
use crate::figures::{Cost, Line, Meter, float, median, note, thousands};
use crate::peer::database::{self, Database};
use crate::peer::tidemark::{DATABASE, run};
use crate::workload::Bench;

const AIM: f64 = 2.0;
const AIM_CPU_US: (f64, f64) = (0.25, 0.15);
const AIM_TEXT: f64 = 1.0;
const AIM_TEXT_CPU_US: f64 = 0.6;
const AIM_LOG_BYTES: f64 = 24.0;
const AIM_ANON_MB: f64 = 400.0;

/// Turns of writing, each into a database made anew.
#[derive(Default)]
struct Turns {
    columns: Vec<Cost>,
    /// The same and the flush behind it, in CPU alone.
    flushed_cpu_s: Vec<f64>,
    text: Vec<Cost>,
    anon_bytes: Vec<f64>,
    log_bytes: u64,
    peers: Vec<(database::Kind, Vec<Cost>)>,
}

/// Writes all of one device, then the next; lines of the table for the meters alone, as there are no aims for the hosts.
pub(super) async fn device_order(setup: &mut Setup, bench: &Bench) -> Result<Vec<Line>> {
    let amount = setup.ours.amount;
    let is_meters = amount.kind == Kind::Meters;
    let turns = take_turns(setup, bench, is_meters).await?;
    if !is_meters {
        return Ok(Vec::new());
    }
    let rows = amount.total();
    let millions = float(rows) / 1e6;
    let (columns, text) = (Cost::median(&turns.columns), Cost::median(&turns.text));
    let (by_columns, by_text) = (turns.to_duckdb(&turns.columns), turns.to_duckdb(&turns.text));
    let (server_us, client_us) = (columns.cpu_us_each(rows), columns.client_cpu_s * 1e6 / float(rows));
    let flushed_us = median(turns.flushed_cpu_s.iter().map(|cpu_s| cpu_s * 1e6 / float(rows)));
    let log_bytes = float(turns.log_bytes) / float(rows);
    let anon_mb = median(turns.anon_bytes.iter().copied()) / 1e6;
    Ok(vec![
        Line {
            work: format!(
                "{millions} M rows of meters, columnar SDK, writes of 10,000, {CONNECTIONS} connections"
            ),
            ours: format!("{}; {flushed_us:.2} with the flush behind it", of_rows(&columns, rows)),
            reference: turns.beside(rows),
            ratio: format!("{by_columns:.2} of DuckDB's rate"),
            aim: ">= 2; <= 0.25 and 0.15",
            met: by_columns >= AIM && server_us <= AIM_CPU_US.0 && client_us <= AIM_CPU_US.1,
        },
        Line {
            work: "the same as INSERT text of 10,000 rows".into(),
            ours: of_rows(&text, rows),
            reference: "the same".into(),
            ratio: format!("{by_text:.2} of DuckDB's rate"),
            aim: ">= 1; <= 0.6",
            met: by_text >= AIM_TEXT && text.cpu_us_each(rows) <= AIM_TEXT_CPU_US,
        },
        Line {
            work: "log, bytes a row".into(),
            ours: format!("{log_bytes:.1}"),
            reference: String::new(),
            ratio: String::new(),
            aim: "<= 24",
            met: log_bytes <= AIM_LOG_BYTES,
        },
        Line {
            work: "most `RssAnon` of the server while the columns came".into(),
            ours: format!("{anon_mb:.0} MB"),
            reference: String::new(),
            ratio: String::new(),
            aim: "<= 400 MB",
            met: anon_mb <= AIM_ANON_MB,
        },
    ])
}

/// Writes each row for another device than the one before it.
pub(super) async fn time_order(setup: &mut Setup, bench: &Bench) -> Result<Line> {
    let turns = take_turns(setup, bench, false).await?;
    let rows = setup.ours.amount.total();
    let ratio = turns.to_duckdb(&turns.columns);
    Ok(Line {
        work: format!("{} M rows of meters in time order, every row another device", float(rows) / 1e6),
        ours: of_rows(&Cost::median(&turns.columns), rows),
        reference: turns.beside(rows),
        ratio: format!("{ratio:.2} of DuckDB's rate"),
        aim: ">= 2",
        met: ratio >= AIM,
    })
}

async fn take_turns(setup: &mut Setup, bench: &Bench, with_text: bool) -> Result<Turns> {
    let Setup { ours, peers, writes, order, folder } = setup;
    let rows = ours.amount.total();
    let mut turns = Turns::default();
    let statements = match with_text {
        true => writes.iter().map(|write| ours::text(ours.amount, write)).collect(),
        false => Vec::new(),
    };
    let statements = Arc::new(statements);
    for round in 0..bench.rounds {
        if with_text {
            turns.text.push(written(ours, ours.run_all(&statements)).await?.cost);
        }
        let done = written(ours, ours.write(writes, *order)).await?;
        let mut told = format!("round {round}: {}", of_rows(&done.cost, rows));
        turns.columns.push(done.cost);
        turns.anon_bytes.push(done.anon_bytes);
        turns.flushed_cpu_s.push(done.flushed_cpu_s);
        turns.log_bytes = ours.server.disk_bytes()?.log;
        for peer in &mut *peers {
            // The servers take minutes for what the others do in seconds: once must do.
            if round > 0 && !peer.is_in_process() {
                continue;
            }
            Setup::create(peer, ours.amount.kind).await?;
            let cost = peer.ingest(&folder.path().join(ROWS)).await?;
            told += &format!("; {} {}", peer.kind.name(), of_rows(&cost, rows));
            turns.add(peer, cost);
        }
        note(&told);
    }
    Ok(turns)
}

struct Written {
    cost: Cost,
    flushed_cpu_s: f64,
    anon_bytes: f64,
}

/// Makes the database anew, with its tables, and measures what writes to it.
async fn written(ours: &Ours, work: impl Future<Output = Result<()>>) -> Result<Written> {
    ours.create().await?;
    ours.create_children().await?;
    let meter = Meter::start(&ours.server.process)?;
    let anon_bytes = ours.server.process.peak_anon_bytes(Duration::from_millis(20), work).await?;
    let cost = meter.stop()?;
    run(ours.connection()?, &format!("FLUSH DATABASE {DATABASE}")).await?;
    Ok(Written { cost, flushed_cpu_s: meter.stop()?.cpu_s, anon_bytes })
}

impl Turns {
    fn add(&mut self, peer: &Database, cost: Cost) {
        match self.peers.iter_mut().find(|(kind, _)| *kind == peer.kind) {
            Some((_, costs)) => costs.push(cost),
            None => self.peers.push((peer.kind, vec![cost])),
        }
    }

    /// How many times as fast as DuckDB it was; NaN without it.
    fn to_duckdb(&self, ours: &[Cost]) -> f64 {
        let duckdb = self.peers.iter().find(|(kind, _)| *kind == database::Kind::Duckdb);
        duckdb.map_or(f64::NAN, |(_, theirs)| Cost::speed(ours, theirs))
    }

    fn beside(&self, rows: u64) -> String {
        beside(self.peers.iter().map(|(kind, costs)| (*kind, of_rows(&Cost::median(costs), rows))))
    }
}

/// Rate and CPU of so many rows. Microseconds a row are seconds a million rows.
fn of_rows(cost: &Cost, rows: u64) -> String {
    let client_us = cost.client_cpu_s * 1e6 / float(rows);
    let client = if client_us > 0.0 { format!(" + {client_us:.2}") } else { String::new() };
    format!("{} rows/s, {:.2}{client} CPU s / M rows", thousands(cost.rate(rows)), cost.cpu_us_each(rows))
}
