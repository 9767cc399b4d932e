//! Three nodes on this machine: what replication costs under load and when idle, and how long a failover takes.

use std::collections::BTreeSet;
use std::time::Duration;

use client::{AutoOffsetReset, Consumer, ConsumerSettings};

use super::Bench;
use super::publish::IN_FLIGHT;
use crate::error::{Error, Result};
use crate::figures::{Cost, Line, Meter, Ratio, count, float, median, note, now, thousands};
use crate::load::{Load, ROW_BYTES, Schema, instant};
use crate::peer::cluster::{Cluster, NODES};
use crate::peer::nats::{self, Nats};
use crate::peer::tidemark::{DATABASE, STABLE, WAL_LEVEL, create_topic};

const INGEST_VGROUPS: u64 = 3;
const INGEST_IN_FLIGHT: usize = 64;
const FAILOVER_VGROUPS: u64 = 6;
/// One row for each of enough tables to reach every vgroup.
const TURN: Load = Load { schema: Schema::Meters, tables: 100, writes: 100, rows: 1 };
const TURNS_BEFORE_KILL: u64 = 50;
/// A consumer that gets nothing for so long has not resumed.
const STALL: Duration = Duration::from_secs(30);
/// For elections and the first checkpoints to finish.
const IDLE_SETTLE: Duration = Duration::from_secs(5);
const IDLE_SECONDS: u64 = 5;

/// Measures the load and the failover.
pub async fn run(bench: &Bench) -> Result<Vec<Line>> {
    Ok(vec![publish(bench).await?, ingest(bench).await?, failover(bench).await?])
}

/// Writes `load` to a new database, after a first write to each table.
async fn write(cluster: &Cluster, vgroups: u64, replicas: u32, load: Load, in_flight: usize) -> Result<Cost> {
    cluster.create(vgroups, replicas).await?;
    let writer = cluster.writer(in_flight).await?;
    Load { writes: load.tables, ..load }.write(&writer, 0).await?;
    let meter = Meter::start_all(cluster.processes())?;
    load.write(&writer, load.tables).await?;
    let cost = meter.stop()?;
    let stored = cluster.number(&format!("SELECT COUNT(*) FROM {DATABASE}.{STABLE}")).await?;
    let written = load.total_rows() + load.tables * load.rows;
    if u64::from(stored) != written {
        return Err(Error::Odd(format!("{written} rows were acknowledged, but {stored} are stored")));
    }
    // No flush or compaction may run during the other side's turn.
    cluster.connection.sql(&format!("DROP DATABASE {DATABASE}")).await?;
    Ok(cost)
}

async fn publish(bench: &Bench) -> Result<Line> {
    let cluster = Cluster::start(&bench.tidemark).await?;
    let nats = Nats::start_cluster(NODES as usize).await?;
    let writes = bench.amount(200_000);
    let load = Load { schema: Schema::Meters, tables: 1_000, writes, rows: 100 };
    let payload = bytes::Bytes::from(vec![0x5a; usize::try_from(load.rows * ROW_BYTES).unwrap_or(0)]);
    let (mut ours, mut theirs) = (Vec::new(), Vec::new());
    for round in 0..bench.rounds {
        let cost = write(&cluster, bench.vgroups.into(), NODES, load, IN_FLIGHT).await?;
        let context = Nats::create_on(&nats).await?.connect(IN_FLIGHT).await?;
        nats::publish(&context, payload.clone(), load.tables, IN_FLIGHT).await?;
        let meter = Meter::start_all(nats.iter().map(|node| &node.process))?;
        nats::publish(&context, payload.clone(), writes, IN_FLIGHT).await?;
        let their_cost = meter.stop()?;
        context.delete_stream(nats::STREAM).await.map_err(Error::peer(nats::NAME))?;
        note(&format!("round {round}: {}; NATS {}", cost.of_writes(writes), their_cost.of_writes(writes)));
        ours.push(cost);
        theirs.push(their_cost);
    }
    let ratio = Cost::speed(&ours, &theirs);
    Ok(Line {
        work: format!(
            "{} replicated writes of 100 rows on three nodes, {IN_FLIGHT} in flight ({} vgroups)",
            thousands(float(writes)),
            bench.vgroups
        ),
        ours: format!(
            "REPLICA 3, acknowledged after a majority's fsync: {}",
            Cost::median(&ours).of_writes(writes)
        ),
        reference: format!(
            "NATS JetStream R3, {} bytes each, acknowledged after a majority's write, fsync every two minutes: {}",
            payload.len(),
            Cost::median(&theirs).of_writes(writes)
        ),
        ratio: Ratio::HigherIsBetter(format!("{ratio:.2} of its rate")),
    })
}

async fn ingest(bench: &Bench) -> Result<Line> {
    let cluster = Cluster::start(&bench.tidemark).await?;
    let load = Load { schema: Schema::Meters, tables: 100, writes: bench.amount(3_000), rows: 10_000 };
    let rows = load.total_rows();
    let shown = |cost: Cost| {
        format!("{} rows/s ({:.0} ns each)", thousands(cost.rate(rows)), cost.cpu_us_each(rows) * 1e3)
    };
    let (mut replicated, mut single) = (Vec::new(), Vec::new());
    for round in 0..bench.rounds {
        let three = write(&cluster, INGEST_VGROUPS, NODES, load, INGEST_IN_FLIGHT).await?;
        let one = write(&cluster, INGEST_VGROUPS, 1, load, INGEST_IN_FLIGHT).await?;
        note(&format!("round {round}: REPLICA 3 {}; REPLICA 1 {}", shown(three), shown(one)));
        replicated.push(three);
        single.push(one);
    }
    let ratio = Cost::speed(&replicated, &single);
    let durability = if WAL_LEVEL.get() == Some(&1) { "WAL_LEVEL 1 without fsync" } else { "with fsync" };
    Ok(Line {
        work: format!(
            "columnar ingest of {} rows in writes of 10,000 on three nodes ({INGEST_VGROUPS} vgroups)",
            thousands(float(rows))
        ),
        ours: format!("REPLICA 3, with fsync: {}", shown(Cost::median(&replicated))),
        reference: format!("REPLICA 1, {durability}: {}", shown(Cost::median(&single))),
        ratio: Ratio::HigherIsBetter(format!("{ratio:.2} of its rate")),
    })
}

async fn failover(bench: &Bench) -> Result<Line> {
    let (mut writes, mut deliveries) = (Vec::new(), Vec::new());
    for round in 0..bench.rounds {
        let (write_s, delivery_s) = kill_leader(bench).await?;
        note(&format!("round {round}: writes after {write_s:.2} s, delivery after {delivery_s:.2} s"));
        writes.push(write_s);
        deliveries.push(delivery_s);
    }
    let slowest = writes.iter().chain(&deliveries).copied().fold(0.0, f64::max);
    Ok(Line {
        work: format!(
            "SIGKILL of a leader's node, until all {FAILOVER_VGROUPS} vgroups have acknowledged and delivered a new row"
        ),
        ours: format!(
            "writes {:.2} s, delivery {:.2} s; slowest round {slowest:.2} s",
            median(writes),
            median(deliveries)
        ),
        reference: String::new(),
        ratio: Ratio::None,
    })
}

/// Seconds from the kill to the acknowledgement, and to the delivery, of the next turn.
async fn kill_leader(bench: &Bench) -> Result<(f64, f64)> {
    let mut cluster = Cluster::start(&bench.tidemark).await?;
    cluster.create(FAILOVER_VGROUPS, NODES).await?;
    create_topic(
        &cluster.connection,
        "rows_of_meters",
        &format!("SELECT ts, tbname FROM {DATABASE}.{STABLE}"),
    )
    .await?;
    let mut config = ConsumerSettings::new("failover");
    config.auto_offset_reset = AutoOffsetReset::Earliest;
    let consumer = cluster.connection.consumer_with(config)?;
    consumer.subscribe(["rows_of_meters"]).await?;
    let writer = cluster.writer(IN_FLIGHT).await?;
    let leader = cluster.take_leader().await?;
    for turn in 0..TURNS_BEFORE_KILL {
        tokio::try_join!(TURN.write(&writer, turn * TURN.writes), receive(&consumer, turn))?;
    }
    let killed = now();
    drop(leader);
    let elapsed = |()| killed.elapsed().as_secs_f64();
    let write = async { TURN.write(&writer, TURNS_BEFORE_KILL * TURN.writes).await.map(elapsed) };
    tokio::try_join!(write, async { receive(&consumer, TURNS_BEFORE_KILL).await.map(elapsed) })
}

/// Polls until every table's row of `turn` has arrived.
async fn receive(consumer: &Consumer, turn: u64) -> Result<()> {
    let mut tables = BTreeSet::new();
    while count(tables.len()) < TURN.tables {
        let message = consumer.poll(STALL).await?;
        for row in message.ok_or_else(|| Error::Odd(format!("no delivery within {STALL:?}")))?.rows() {
            if row.get::<i64>(0)? == instant(turn) {
                tables.insert(row.get::<String>(1)?);
            }
        }
    }
    Ok(())
}

/// Measures what idle vgroups cost.
pub async fn idle(bench: &Bench) -> Result<Line> {
    let (vgroups, mut rounds) = (bench.amount(300), Vec::new());
    for round in 0..bench.rounds {
        let cluster = Cluster::start(&bench.tidemark).await?;
        let empty = busiest_percent(&cluster).await?;
        let memory = || cluster.processes().map(|node| node.anon_bytes()).sum::<Result<f64>>();
        let empty_bytes = memory()?;
        cluster.create(vgroups, NODES).await?;
        let percent = busiest_percent(&cluster).await?;
        let kib_each = (memory()? - empty_bytes) / float(vgroups * u64::from(NODES)) / 1024.0;
        note(&format!("round {round}: {percent:.1} %, {kib_each:.0} KiB; without vgroups {empty:.1} %"));
        rounds.push([percent, kib_each, empty]);
    }
    let [percent, kib_each, empty] = [0, 1, 2].map(|at| median(rounds.iter().map(|round| round[at])));
    Ok(Line {
        work: format!("{vgroups} idle vgroups at REPLICA 3 for {IDLE_SECONDS} s"),
        ours: format!(
            "{percent:.1} % of a core on the busiest node; {kib_each:.0} KiB of memory per replica"
        ),
        reference: format!("the same nodes without vgroups: {empty:.1} %"),
        ratio: Ratio::None,
    })
}

/// The highest share of a core that a node uses while nothing is asked of it.
async fn busiest_percent(cluster: &Cluster) -> Result<f64> {
    tokio::time::sleep(IDLE_SETTLE).await;
    let meters = cluster.processes().map(Meter::start).collect::<Result<Vec<_>>>()?;
    tokio::time::sleep(Duration::from_secs(IDLE_SECONDS)).await;
    let costs = meters.iter().map(Meter::stop).collect::<Result<Vec<_>>>()?;
    Ok(costs.iter().map(|cost| cost.cpu_s / cost.seconds * 100.0).fold(0.0, f64::max))
}
