//! `tidemark demo --cluster`: three nodes, a writer and a consumer group. A leader is killed, and no row may be lost.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use client::{Connection, ConnectionSettings};
use model::{Error, Result};
use tool_common::child::ServerProcess;

use crate::check::{wait_for, wrong};
use crate::meters::Meters;
use crate::process::{ConsumerProcess, ignore_user_settings};
use crate::scenario::{CREATE_TOPIC, METERS, WRITE_PAUSE};
use crate::screen::{SHOWS_DURATIONS, Screen};
use crate::tally::Tally;

const NODES: u32 = 3;
const CREATE_DATABASE: &str = "CREATE DATABASE demo VGROUPS 6 REPLICA 3";
/// Rows that are written and delivered before the kill, and again after it.
const ROWS_PER_PHASE: u64 = 2_000;

/// Seconds from the kill until every vgroup has acknowledged, and delivered, a write that began after it.
struct Resumed {
    writes: f64,
    delivery: f64,
}

struct Demo {
    screen: Screen,
    /// By dnode id.
    nodes: BTreeMap<u32, ServerProcess>,
    connection: Connection,
    tally: Arc<Tally>,
}

pub(super) async fn run(dir: &Path) -> Result<()> {
    let mut demo = Demo::start(dir).await?;
    demo.screen.step("Create a database with three replicas of each vgroup, and a topic");
    demo.screen.say(CREATE_DATABASE);
    demo.connection.sql(CREATE_DATABASE).await?;
    let meters = Meters::create(&demo.connection, Arc::clone(&demo.tally)).await?;
    demo.screen.say(CREATE_TOPIC);
    demo.connection.sql(CREATE_TOPIC).await?;
    demo.leaders().await?;

    demo.screen.step("Write 100 meters while a group of two consumers reads");
    let hosts = &demo.connection.settings().host;
    let consumer = |name| ConsumerProcess::start(name, hosts, "high_voltage", "billing", &demo.tally);
    let _consumers = [consumer("A")?, consumer("B")?];
    let stop = AtomicBool::new(false);
    let failure = async {
        let resumed = demo.lose_leader(&meters).await;
        stop.store(true, Ordering::Relaxed);
        resumed
    };
    let ((), resumed) = tokio::try_join!(meters.write_until(&stop, WRITE_PAUSE), failure)?;

    demo.screen.step("Stop the meters and wait for the last row");
    // The summary counts what does not arrive.
    wait_for(|| async { Ok(demo.tally.totals().missing() == 0) }).await?;
    demo.summary(&meters, &resumed).await
}

impl Demo {
    async fn start(dir: &Path) -> Result<Self> {
        let mut screen = Screen::new();
        screen.print("Tidemark cluster demo: kill a leader under load and lose no row.");
        screen.step("Start three nodes in a temporary directory");
        let secret = format!("{:032x}", rand::random_range(0..=u128::MAX));
        let mut nodes = BTreeMap::<u32, ServerProcess>::new();
        for dnode in 1..=NODES {
            let (data, log) = (dir.join(format!("node{dnode}")), dir.join(format!("node{dnode}.log")));
            let join: Vec<&str> = nodes.get(&1).map_or_else(Vec::new, |first| vec!["--join", &first.address]);
            let node = ServerProcess::start_with(&data, "127.0.0.1:0", &log, |command| {
                ignore_user_settings(command);
                command.env("TIDEMARK_CLUSTER_SECRET", &secret).args(&join);
            })?;
            let line =
                format!("tidemark serve --data-dir node{dnode} --grpc {} {}", node.address, join.join(" "));
            screen.say(line.trim_end());
            nodes.insert(dnode, node);
        }
        let host = nodes.values().map(|node| node.address.as_str()).collect::<Vec<_>>().join(",");
        let connection = Connection::open(ConnectionSettings::new(host)).await?;
        let demo = Self { screen, nodes, connection, tally: Arc::default() };
        let voters =
            "SELECT COUNT(*) FROM information_schema.ins_mnodes WHERE `role` IN ('leader', 'follower')";
        if !wait_for(|| async { Ok(demo.count(voters).await? == u64::from(NODES)) }).await? {
            return Err(wrong("the three nodes did not all become mnodes".to_owned()));
        }
        Ok(demo)
    }

    async fn count(&self, sql: &str) -> Result<u64> {
        self.connection.sql(sql).await?.rows().await?.iter().next().map_or(Ok(0), |row| row.get(0))
    }

    /// Prints and returns the vgroups that each dnode leads.
    async fn leaders(&self) -> Result<BTreeMap<u32, Vec<u32>>> {
        let sql = "SELECT dnode_id, vgroup_id FROM information_schema.ins_vnodes WHERE status = 'leader' ORDER BY 2";
        let mut leaders: BTreeMap<u32, Vec<u32>> = BTreeMap::new();
        for row in &self.connection.sql(sql).await?.rows().await? {
            leaders.entry(row.get(0)?).or_default().push(row.get(1)?);
        }
        let shown = leaders.iter().map(|(dnode, vgroups)| format!("dnode {dnode} leads {vgroups:?}"));
        self.screen.say(shown.collect::<Vec<_>>().join(", "));
        Ok(leaders)
    }

    async fn lose_leader(&mut self, meters: &Meters) -> Result<Resumed> {
        self.phase(meters).await?;
        self.screen.step("Kill a leader (SIGKILL) under load");
        // The first leader is usually dnode 1, which also leads the mnodes and serves all three clients.
        let dnode = self.leaders().await?.into_keys().next();
        let victim = dnode.and_then(|dnode| self.nodes.remove_entry(&dnode));
        let (dnode, mut node) = victim.ok_or_else(|| Error::internal("no vgroup has a leader"))?;
        node.process.kill()?;
        let killed = self.screen.seconds();
        self.screen.say(format_args!("killed dnode {dnode}"));
        // Each write has a row for every meter, and so for every vgroup.
        self.acknowledged(meters, meters.rows_sent() + u64::from(METERS)).await?;
        let writes = self.screen.seconds() - killed;
        self.delivered().await?;
        let resumed = Resumed { writes, delivery: self.screen.seconds() - killed };
        self.leaders().await?;
        self.phase(meters).await?;
        Ok(resumed)
    }

    async fn phase(&self, meters: &Meters) -> Result<()> {
        self.acknowledged(meters, meters.rows() + ROWS_PER_PHASE).await?;
        let rows = meters.rows();
        self.delivered().await?;
        self.screen
            .say(format_args!("{rows} rows acknowledged so far, and all that match the topic delivered"));
        Ok(())
    }

    async fn acknowledged(&self, meters: &Meters, rows: u64) -> Result<()> {
        match wait_for(|| async { Ok(meters.rows() >= rows) }).await? {
            true => Ok(()),
            false => Err(wrong(format!("writes stopped after {} rows", meters.rows()))),
        }
    }

    /// Waits for the rows that have been acknowledged so far.
    async fn delivered(&self) -> Result<()> {
        let pending = self.tally.undelivered();
        match wait_for(|| async { Ok(self.tally.has_delivered(&pending)) }).await? {
            true => Ok(()),
            false => {
                Err(wrong(format!("{} acknowledged rows have not arrived", self.tally.totals().missing())))
            }
        }
    }

    async fn summary(&self, meters: &Meters, resumed: &Resumed) -> Result<()> {
        let stored = self.count("SELECT COUNT(*) FROM demo.meters").await?;
        let (acknowledged, totals) = (meters.rows(), self.tally.totals());
        let lost = acknowledged.saturating_sub(stored) + totals.missing() as u64;
        self.screen.print("\nSummary");
        for (what, count) in [
            ("rows written", meters.rows_sent()),
            ("rows acknowledged", acknowledged),
            ("rows stored", stored),
            ("rows matching the topic", totals.expected as u64),
            ("matching rows delivered", totals.arrived as u64),
            ("lost", lost),
            ("delivered more than once", totals.duplicates),
            ("delivered wrongly", totals.wrong),
        ] {
            self.screen.say(format_args!("{what:<32}{count:>8}"));
        }
        if SHOWS_DURATIONS {
            for (what, seconds) in
                [("writes resumed after", resumed.writes), ("delivery resumed after", resumed.delivery)]
            {
                self.screen.say(format_args!("{what:<32}{seconds:>8.2} s"));
            }
        }
        if lost > 0 || totals.wrong > 0 || stored != acknowledged {
            return Err(wrong("the demo's final check failed; see the summary".to_owned()));
        }
        Ok(())
    }
}
