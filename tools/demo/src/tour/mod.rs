//! The tour of a single server. It writes, queries and consumes rows, kills a consumer and the server, replays rows at
//! their original pace, forwards them to a webhook, and raises and clears an alarm.
//!
//! The server and the consumers are child processes. All counts come from the consumers' output, and a wrong count fails
//! the tour.

mod alarm;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use client::{Connection, ConnectionSettings, ConsumerSettings};
use model::{Error, Result};
use tool_common::child::ServerProcess;

use crate::check::{PATIENCE, now, wait_for, wrong};
use crate::meters::Meters;
use crate::process::{ConsumerProcess, ignore_user_settings};
use crate::scenario::{CREATE_TOPIC, METERS, WRITE_PAUSE};
use crate::screen::{SHOWS_DURATIONS, Screen};
use crate::tally::{Tally, Totals};
use crate::webhook::RecoveringWebhook;

/// Instants of each meter written before anybody consumes.
const HISTORY: u32 = 300;
/// Rows on the tape, and the pause between their writes.
const TAPE_ROWS: usize = 10;
const TAPE_PAUSE: Duration = Duration::from_millis(200);
/// How much sooner than the tape the whole replay may seem to be, seen from here.
const TAPE_GRAIN: Duration = Duration::from_millis(100);

/// Runs the tour with its data in `dir`.
pub(crate) async fn run(dir: &Path) -> Result<()> {
    Story::begin(dir).await?.tell().await
}

fn start_server(dir: &Path, address: &str) -> Result<ServerProcess> {
    ServerProcess::start_with(&dir.join("data"), address, &dir.join("server.log"), ignore_user_settings)
}

struct Story<'a> {
    dir: &'a Path,
    screen: Screen,
    server: ServerProcess,
    connection: Connection,
    tally: Arc<Tally>,
    consumers: Vec<ConsumerProcess>,
}

impl<'a> Story<'a> {
    async fn begin(dir: &'a Path) -> Result<Self> {
        let mut screen = Screen::new();
        screen.print("Tidemark demo: write rows once, then query them and consume them from the WAL.");
        screen.step("Start a server in a temporary directory");
        let server = start_server(dir, "127.0.0.1:0")?;
        screen.say(format_args!(
            "tidemark serve --data-dir {}/data --grpc {}",
            dir.display(),
            server.address
        ));
        let options = ConnectionSettings::new(&server.address);
        let connection = Connection::open(options).await?;
        Ok(Self { dir, screen, server, connection, tally: Arc::default(), consumers: Vec::new() })
    }

    async fn tell(mut self) -> Result<()> {
        let meters = Arc::new(self.write_history().await?);
        self.query().await?;
        self.sql(CREATE_TOPIC).await?;
        self.screen.step("Subscribe to rows above 220 V while the meters keep writing");
        self.screen
            .say("CREATE TOPIC high_voltage AS SELECT ts, tbname, voltage FROM meters WHERE voltage > 220");
        let stop = Arc::new(AtomicBool::new(false));
        let writing = tokio::spawn({
            let (meters, stop) = (Arc::clone(&meters), Arc::clone(&stop));
            async move { meters.write_until(&stop, WRITE_PAUSE).await }
        });
        self.join("A", &[4]).await?;
        self.join("B", &[2, 2]).await?;
        self.join("C", &[1, 1, 2]).await?;
        self.kill_consumer().await?;
        self.kill_server().await?;
        stop.store(true, Ordering::Relaxed);
        writing.await.map_err(Error::internal)??;
        let totals = self.drain().await?;
        let gaps_ok = self.replay().await?;
        self.forward().await?;
        self.raise_alarm().await?;
        self.summary(&meters, totals, gaps_ok).await
    }

    async fn sql(&self, sql: &str) -> Result<u64> {
        let result = self.connection.sql(sql).await?;
        let affected = result.affected_rows();
        result.rows().await?;
        Ok(affected)
    }

    async fn write_history(&mut self) -> Result<Meters> {
        self.screen.step("Create a database with 4 vgroups and write 5 minutes of data for 100 meters");
        self.sql("CREATE DATABASE demo VGROUPS 4").await?;
        let meters = Meters::create(&self.connection, Arc::clone(&self.tally)).await?;
        let started = self.screen.seconds();
        meters.write(HISTORY).await?;
        self.screen.say_timed(format_args!("{} rows acknowledged", meters.rows()), started);
        Ok(meters)
    }

    async fn query(&mut self) -> Result<()> {
        let sql = "SELECT _wstart, COUNT(*), AVG(voltage), MAX(current) FROM demo.meters INTERVAL(1m)";
        self.screen.step("Query one-minute averages");
        self.screen.say(sql);
        let rows = self.connection.sql(sql).await?.rows().await?;
        let mut counted = 0;
        for row in rows.iter() {
            let (start, count): (i64, i64) = (row.get(0)?, row.get(1)?);
            let (voltage, current): (f64, f64) = (row.get(2)?, row.get(3)?);
            counted += count;
            let start = model::format_timestamp(start, model::Precision::Ms, model::Zone::UTC);
            self.screen.say(format_args!("{start}  {count:>6} rows  {voltage:7.2} V  {current:5.1} A"));
        }
        let written = i64::from(HISTORY) * i64::from(METERS);
        if counted == written {
            Ok(())
        } else {
            Err(wrong(format!("the query counted {counted} rows, but {written} were written")))
        }
    }

    /// Who owns how many vgroups, by the consumers' names; what nobody owns is under "-".
    async fn owners(&self) -> Result<BTreeMap<String, Vec<i64>>> {
        let mut names = BTreeMap::new();
        for row in self.connection.sql("SHOW CONSUMERS").await?.rows().await?.iter() {
            names.insert(row.by_name::<String>("consumer_id")?, row.by_name::<String>("client_id")?);
        }
        let mut owners: BTreeMap<String, Vec<i64>> = BTreeMap::new();
        for row in self.connection.sql("SHOW SUBSCRIPTIONS").await?.rows().await?.iter() {
            let owner: Option<String> = row.by_name("consumer_id")?;
            let name = owner.and_then(|id| names.get(&id).cloned()).unwrap_or_else(|| "-".to_owned());
            owners.entry(name).or_default().push(row.by_name::<i64>("vgroup_id")?);
        }
        Ok(owners)
    }

    /// Waits until the live consumers, and nobody else, share the vgroups in these sizes.
    async fn settle(&self, sizes: &[usize]) -> Result<()> {
        let live: Vec<&str> = self.consumers.iter().map(|consumer| consumer.name).collect();
        let settled = wait_for(|| async {
            let owners = self.owners().await?;
            let mut counts: Vec<usize> =
                live.iter().map(|name| owners.get(*name).map_or(0, Vec::len)).collect();
            counts.sort_unstable();
            Ok(counts == sizes && owners.keys().all(|name| live.contains(&name.as_str())))
        });
        if !settled.await? {
            return Err(wrong(format!("vgroups per consumer did not reach {sizes:?}")));
        }
        let owners = self.owners().await?;
        let shown = owners.iter().map(|(name, vgroups)| format!("{name} owns {vgroups:?}"));
        self.screen.say(shown.collect::<Vec<_>>().join(", "));
        Ok(())
    }

    async fn join(&mut self, name: &'static str, sizes: &[usize]) -> Result<()> {
        let started = self.screen.seconds();
        let consumer =
            ConsumerProcess::start(name, &self.server.address, "high_voltage", "billing", &self.tally)?;
        self.consumers.push(consumer);
        self.settle(sizes).await?;
        self.screen.say_timed(format_args!("  {name} joined"), started);
        Ok(())
    }

    async fn kill_consumer(&mut self) -> Result<()> {
        self.screen.step("Kill consumer C (SIGKILL; session timeout 6 s)");
        if let Some(mut consumer) = self.consumers.pop() {
            consumer.kill()?;
        }
        let started = self.screen.seconds();
        self.settle(&[2, 2]).await?;
        self.screen.say_timed("its vgroups resumed from the committed offsets", started);
        self.caught_up().await
    }

    async fn kill_server(&mut self) -> Result<()> {
        self.screen.step("Kill the server (SIGKILL) under load and start it again");
        self.server.process.kill()?;
        let started = self.screen.seconds();
        let address = self.server.address.clone();
        self.server = start_server(self.dir, &address)?;
        self.screen.say_timed("ready again", started);
        self.settle(&[2, 2]).await?;
        self.caught_up().await
    }

    /// Waits until every row acknowledged before this call has arrived somewhere.
    async fn caught_up(&self) -> Result<()> {
        let expected = self.tally.totals().expected;
        let arrived = wait_for(|| async { Ok(self.tally.totals().arrived >= expected) }).await?;
        if !arrived {
            let missing = self.tally.totals().missing();
            return Err(wrong(format!("{missing} acknowledged rows have not arrived")));
        }
        self.screen.say(format_args!("{expected} matching rows written so far, none missing"));
        Ok(())
    }

    async fn drain(&mut self) -> Result<Totals> {
        self.screen.step("Stop the meters and wait for the last row");
        self.caught_up().await?;
        Ok(self.tally.totals())
    }

    /// Writes ten rows with pauses and replays them; answers whether the pauses came back.
    async fn replay(&mut self) -> Result<bool> {
        self.screen.step("Write ten rows with pauses, then replay them at the original pace");
        self.sql("CREATE TABLE demo.tape (ts TIMESTAMP, v INT)").await?;
        self.sql("CREATE TOPIC tape AS SELECT ts, v FROM demo.tape").await?;
        let mut ticks = tokio::time::interval(TAPE_PAUSE);
        for n in 0..TAPE_ROWS {
            ticks.tick().await;
            self.sql(&format!("INSERT INTO demo.tape VALUES (now, {n})")).await?;
        }
        let config =
            ConsumerSettings::new("viewer").with("enable.replay", "true").map_err(Error::internal)?;
        let config = config.with("auto.offset.reset", "earliest").map_err(Error::internal)?;
        let consumer = self.connection.consumer_with(config)?;
        consumer.subscribe(["tape"]).await?;
        let mut arrivals = Vec::new();
        let mut written = Vec::new();
        while arrivals.len() < TAPE_ROWS {
            let Some(message) = consumer.poll(PATIENCE).await? else {
                return Err(wrong(format!("the replay ended after {} rows", arrivals.len())));
            };
            for _ in message.rows() {
                arrivals.push(now());
                written.push(message.written_ns());
            }
        }
        consumer.close().await?;
        let gaps: Vec<(u128, i64)> = arrivals
            .windows(2)
            .zip(written.windows(2))
            .filter_map(|(a, w)| {
                Some((
                    a.last()?.duration_since(*a.first()?).as_millis(),
                    (w.last()? - w.first()?) / 1_000_000,
                ))
            })
            .collect();
        let line = |pick: fn(&(u128, i64)) -> i128| {
            gaps.iter().map(|gap| pick(gap).to_string()).collect::<Vec<_>>().join(" ")
        };
        self.screen.say(format_args!("written   0 {} ms apart", line(|gap| i128::from(gap.1))));
        self.screen
            .say(format_args!("replayed  0 {} ms apart", line(|gap| i128::try_from(gap.0).unwrap_or(0))));
        // Never early by more than a timer's grain. How late is the machine's affair: it is shown, not judged.
        let seen: u128 = gaps.iter().map(|gap| gap.0).sum();
        let meant: i64 = gaps.iter().map(|gap| gap.1).sum();
        Ok(seen + TAPE_GRAIN.as_millis() >= u128::try_from(meant).unwrap_or(0))
    }

    /// Forwards the tape to a webhook that fails at first.
    async fn forward(&mut self) -> Result<()> {
        self.screen.step("Forward the ten rows to a webhook that is down at first");
        let webhook = RecoveringWebhook::start().await?;
        let create = "CREATE INTEGRATION hook TYPE HTTP FROM TOPIC tape";
        let keys =
            "'from' = 'earliest', 'ackStrategy' = 'RETRY_ALL', 'retries' = 0, 'sendOnlyMsgPayload' = true";
        self.screen.say(format_args!("{create} WITH ('restEndpointUrl' = '{}',", webhook.url()));
        self.screen.say(format_args!("  {keys})"));
        self.sql(&format!("{create} WITH ('restEndpointUrl' = '{}', {keys})", webhook.url())).await?;
        if !wait_for(|| async { Ok(webhook.refused() > 0) }).await? {
            return Err(wrong("the webhook received no request".to_owned()));
        }
        self.screen.say("the webhook answers 503, so the rows wait in the WAL");
        webhook.recover();
        if !wait_for(|| async { Ok(webhook.accepted().len() == TAPE_ROWS) }).await? {
            return Err(wrong(format!(
                "the webhook received {} of {TAPE_ROWS} rows",
                webhook.accepted().len()
            )));
        }
        let example = webhook.accepted().pop_first().unwrap_or_default();
        self.screen
            .say(format_args!("the webhook recovers and receives all {TAPE_ROWS} rows, such as {example}"));
        Ok(())
    }

    async fn summary(mut self, meters: &Meters, totals: Totals, gaps_ok: bool) -> Result<()> {
        let stored = self.connection.sql("SELECT COUNT(*) FROM demo.meters").await?.rows().await?;
        let stored: i64 = stored.iter().next().map_or(Ok(0), |row| row.get(0))?;
        let written = meters.rows();
        self.screen.print("\nSummary");
        self.screen.say(format_args!("rows written and acknowledged   {written:>8}"));
        self.screen.say(format_args!("rows stored                     {stored:>8}"));
        self.screen.say(format_args!("rows matching the topic         {:>8}", totals.expected));
        self.screen.say(format_args!("matching rows delivered         {:>8}", totals.arrived));
        self.screen.say(format_args!("lost                            {:>8}", totals.missing()));
        self.screen.say(format_args!("delivered more than once        {:>8}", totals.duplicates));
        self.screen.say(format_args!("delivered wrongly               {:>8}", totals.wrong));
        for (name, rows) in self.tally.by_consumer() {
            self.screen.say(format_args!("  by consumer {name}                 {rows:>8}"));
        }
        self.screen
            .say(format_args!("replay kept its pace            {:>8}", if gaps_ok { "yes" } else { "no" }));
        if SHOWS_DURATIONS {
            self.screen.say(format_args!("took {:.1} s", self.screen.seconds()));
        }
        self.consumers.clear();
        self.server.process.kill()?;
        let stored_ok = u64::try_from(stored) == Ok(written);
        if totals.missing() > 0 || totals.wrong > 0 || !stored_ok || !gaps_ok {
            return Err(wrong("the demo's final check failed; see the summary".to_owned()));
        }
        Ok(())
    }
}
