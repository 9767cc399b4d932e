//! Writes beside an integration whose endpoint accepts connections and never answers, against writes without one.

use std::net::TcpListener;
use std::time::Duration;

use tokio::time::interval;

use super::Bench;
use crate::error::{Error, Result};
use crate::figures::{Cost, Latency, Line, Meter, Ratio, float, median, note, now, thousands};
use crate::load::{Load, Schema};
use crate::peer::tidemark::{self, Tidemark, Topic};

const VGROUPS: u32 = 4;
const WRITE: Load = Load { schema: Schema::Meters, tables: 100, writes: 1, rows: 100 };
/// One write in this time is 50,000 rows a second.
const PERIOD: Duration = Duration::from_millis(2);
const PACED_WRITES: u64 = 4_000;
const UNPACED_WRITES: u64 = 200_000;

struct Round {
    latency: Latency,
    /// The server's memory after the paced writes.
    mib: f64,
    unpaced: Cost,
}

/// Measures the highest rate, and the latency at a fixed rate.
pub async fn run(bench: &Bench) -> Result<Vec<Line>> {
    let mut rounds = [Vec::new(), Vec::new()];
    for number in 0..bench.rounds {
        for (rounds, has_sink) in rounds.iter_mut().zip([true, false]) {
            let round = measure(bench, has_sink).await?;
            note(&format!("round {number}, sink {has_sink}: {:?} {:?}", round.latency, round.unpaced));
            rounds.push(round);
        }
    }
    let costs = rounds.each_ref().map(|rounds| Vec::from_iter(rounds.iter().map(|round| round.unpaced)));
    let latencies = rounds.each_ref().map(|rounds| Vec::from_iter(rounds.iter().map(|round| round.latency)));
    let (speed, (_, p99)) = (Cost::speed(&costs[0], &costs[1]), Latency::ratio(&latencies[0], &latencies[1]));
    let rows = bench.amount(UNPACED_WRITES) * WRITE.rows;
    let [rate, bare_rate] =
        costs.map(|costs| format!("{} rows/s", thousands(Cost::median(&costs).rate(rows))));
    let [paced, bare_paced] = [0, 1].map(|side| {
        let mib = median(rounds[side].iter().map(|round| round.mib));
        format!("p99 {:.2} ms, {mib:.0} MiB", Latency::median(&latencies[side]).p99_ms)
    });
    let line = |work: &str, ours, bare, ratio| Line {
        work: format!("100-row writes beside a hanging sink, {work}"),
        ours,
        reference: format!("without the integration: {bare}"),
        ratio,
    };
    Ok(vec![
        line("highest rate", rate, bare_rate, Ratio::HigherIsBetter(format!("{speed:.2}"))),
        line("50,000 rows/s", paced, bare_paced, Ratio::LowerIsBetter(format!("{p99:.2} of its p99"))),
    ])
}

async fn measure(bench: &Bench, has_sink: bool) -> Result<Round> {
    let server = Tidemark::start(&bench.tidemark)?;
    let connection = server.connect().await?;
    server.create(&connection, VGROUPS, Schema::Meters).await?;
    Topic::Stable.create(&connection).await?;
    // The kernel accepts the connections, and nobody reads them.
    let endpoint = TcpListener::bind("127.0.0.1:0").map_err(Error::io("cannot listen"))?;
    if has_sink {
        let (address, topic) =
            (endpoint.local_addr().map_err(Error::io("cannot listen"))?, Topic::Stable.name());
        let keys =
            format!("'restEndpointUrl' = 'http://{address}/', 'ackStrategy' = 'RETRY_ALL', 'retries' = 0");
        let create = format!("CREATE INTEGRATION hanging TYPE HTTP FROM TOPIC {topic} WITH ({keys})");
        tidemark::run(&connection, &create).await?;
    }

    let (writer, paced_writes) = (server.writer(64).await?, bench.amount(PACED_WRITES));
    let (mut ticks, mut times) = (interval(PERIOD), Vec::new());
    for write in 0..paced_writes {
        ticks.tick().await;
        let started = now();
        WRITE.write(&writer, write).await?;
        times.push(started.elapsed());
    }
    let mib = server.process.anon_bytes()? / float(1 << 20);

    let meter = Meter::start(&server.process)?;
    Load { writes: bench.amount(UNPACED_WRITES), ..WRITE }.write(&writer, paced_writes).await?;
    Ok(Round { latency: Latency::of(times)?, mib, unpaced: meter.stop()? })
}
