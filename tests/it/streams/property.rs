//! With nothing ignored, a target equals its batch query once lag is 0. `STREAM_SEED=N` replays one seed, and
//! `STREAM_SEEDS=N` runs that many.

use client::Connection;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::{caught_up, sorted_rows};
use crate::support::{Server, connect, query};

const START_MS: i64 = 1_750_000_020_000;
const SECONDS: i64 = 240;
const TABLES: i64 = 4;
const AGGREGATES: &str = "count(*) AS n, sum(v) AS total, min(v) AS low, last(v) AS newest";
const AGGREGATED: &str = "w, part, n, total, low, newest";

/// A stream's query, and the columns of its target that the query selects.
type Query = (String, &'static str);

fn queries() -> Vec<Query> {
    let windowed = |part: &str, rest: &str| {
        (format!("SELECT _wstart AS w, {part} AS part, {AGGREGATES} FROM d.m {rest}"), AGGREGATED)
    };
    let linked = |part: &str, [x, y]: [&str; 2], rest: &str| {
        (format!("SELECT _wstart AS w, {part} AS part, {x} AS x, {y} AS y FROM d.m {rest}"), "w, part, x, y")
    };
    let counters = ["increase(v)", "increase(s * 2, 5)"];
    let mut queries = vec![
        (
            "SELECT ts, tbname AS part, v * 2 AS twice, s FROM d.m WHERE v > 2 PARTITION BY tbname".into(),
            "ts, part, twice, s",
        ),
        windowed("0", "INTERVAL(30s)"),
        windowed("g", "WHERE v <> 3 PARTITION BY g INTERVAL(20s, 3s) SLIDING(5s)"),
        windowed("s", "PARTITION BY s INTERVAL(15s)"),
        windowed("tbname", "PARTITION BY tbname INTERVAL(10s) HAVING count(*) > 1"),
        windowed("g", "PARTITION BY g SESSION(ts, 2s)"),
        linked("0", counters, &format!("WHERE ts >= {} INTERVAL(5s)", START_MS + 7_000)),
        linked("g", counters, "WHERE v <> 3 PARTITION BY g INTERVAL(6s) SLIDING(2s)"),
        linked("s", counters, "PARTITION BY s INTERVAL(4s)"),
        linked("g", counters, "PARTITION BY g SESSION(ts, 2s)"),
        linked("tbname", ["twa(v)", "twa(s)"], "PARTITION BY tbname INTERVAL(4s)"),
        linked(
            "tbname",
            ["elapsed(ts)", "increase(s)"],
            "WHERE v > 2 PARTITION BY tbname INTERVAL(6s) SLIDING(3s)",
        ),
    ];
    for window in [
        "INTERVAL(10s)",
        "SESSION(ts, 5s)",
        "STATE_WINDOW(s)",
        "EVENT_WINDOW START WITH v > 6 END WITH v < 3",
        "COUNT_WINDOW(3)",
        "COUNT_WINDOW(4, 2)",
    ] {
        queries.push(windowed("tbname", &format!("PARTITION BY tbname {window}")));
    }
    for window in [
        "SESSION(ts, 5s)",
        "STATE_WINDOW(s)",
        "EVENT_WINDOW START WITH v > 6 END WITH v < 3",
        "COUNT_WINDOW(4, 2)",
    ] {
        queries.push(linked("tbname", ["increase(v)", "rate(s)"], &format!("PARTITION BY tbname {window}")));
    }
    queries
}

fn seeds() -> std::ops::Range<u64> {
    let variable = |name| std::env::var(name).ok().map(|value| value.parse::<u64>().unwrap());
    variable("STREAM_SEED").map_or(0..variable("STREAM_SEEDS").unwrap_or(1), |seed| seed..seed + 1)
}

/// Random changes of the source, remembered for the report of a failure.
struct Workload {
    seed: u64,
    queries: Vec<Query>,
    rng: StdRng,
    /// The second up to which rows have arrived in order.
    now: i64,
    history: Vec<String>,
}

impl Workload {
    /// Creates the source with some rows, and then the streams.
    async fn start(connection: &Connection, seed: u64, replicas: u32, queries: Vec<Query>) -> Self {
        let mut workload =
            Self { seed, queries, rng: StdRng::seed_from_u64(seed), now: 0, history: Vec::new() };
        query(connection, &format!("CREATE DATABASE d VGROUPS 2 REPLICA {replicas}")).await;
        query(connection, &format!("CREATE DATABASE results VGROUPS 1 REPLICA {replicas}")).await;
        query(connection, "CREATE STABLE d.m (ts TIMESTAMP, v INT, s INT) TAGS (g INT)").await;
        for table in 0..TABLES {
            query(connection, &format!("CREATE TABLE d.t{table} USING d.m TAGS ({})", table % 2)).await;
        }
        workload.change(connection, 6).await;
        for (number, (select, _)) in workload.queries.iter().enumerate() {
            let options = "TRIGGER AT_ONCE WATERMARK 1s IGNORE EXPIRED 0 IGNORE UPDATE 0 FILL_HISTORY 1";
            query(
                connection,
                &format!("CREATE STREAM s{number} {options} INTO results.r{number} AS {select}"),
            )
            .await;
        }
        workload
    }

    /// No two tables share a timestamp, so the order within a partition is defined.
    fn time(table: i64, second: i64) -> i64 {
        START_MS + second * 1_000 + table
    }

    fn value(&mut self, below: i32) -> String {
        if self.rng.random_bool(0.1) {
            "NULL".to_owned()
        } else {
            self.rng.random_range(0..below).to_string()
        }
    }

    fn insert(&mut self, is_late: bool) -> String {
        let mut sql = "INSERT INTO".to_owned();
        for _ in 0..self.rng.random_range(1..8) {
            self.now = (self.now + self.rng.random_range(0..3)).min(SECONDS);
            let second = if is_late { self.rng.random_range(0..=self.now) } else { self.now };
            let table = self.rng.random_range(0..TABLES);
            let (time, v, s) = (Self::time(table, second), self.value(10), self.value(3));
            sql += &match self.rng.random_bool(0.2) {
                true => format!(" d.t{table} (ts, v) VALUES ({time}, {v})"),
                false => format!(" d.t{table} VALUES ({time}, {v}, {s})"),
            };
        }
        sql
    }

    fn statement(&mut self) -> String {
        let table = self.rng.random_range(0..TABLES);
        let first = Self::time(0, self.rng.random_range(0..=self.now));
        let range = format!("ts >= {first} AND ts < {}", first + self.rng.random_range(1..12) * 1_000);
        match self.rng.random_range(0..20) {
            0..8 => self.insert(false),
            8..15 => self.insert(true),
            15..17 => format!("DELETE FROM d.t{table} WHERE {range}"),
            17 => format!("DELETE FROM d.m WHERE {range}"),
            18 => format!("ALTER TABLE d.t{table} SET TAG g = {}", self.rng.random_range(0..3)),
            _ => "FLUSH DATABASE d".to_owned(),
        }
    }

    async fn run(&mut self, connection: &Connection, sql: String) {
        query(connection, &sql).await;
        self.history.push(sql);
    }

    async fn change(&mut self, connection: &Connection, statements: usize) {
        for _ in 0..statements {
            let sql = self.statement();
            self.run(connection, sql).await;
        }
    }

    /// Deletes WAL records that the streams have not read.
    async fn overtake(&mut self, connection: &Connection) {
        let streams = 0..self.queries.len();
        for number in streams.clone() {
            query(connection, &format!("PAUSE STREAM s{number}")).await;
        }
        self.change(connection, 8).await;
        for sql in ["ALTER DATABASE d WAL_RETENTION_PERIOD 0", "FLUSH DATABASE d", "TRIM DATABASE d WAL"] {
            self.run(connection, sql.to_owned()).await;
        }
        self.run(connection, "ALTER DATABASE d WAL_RETENTION_PERIOD 3600".to_owned()).await;
        for number in streams {
            query(connection, &format!("RESUME STREAM s{number}")).await;
        }
    }

    async fn check(&mut self, connection: &Connection, after: &str) {
        self.history.push(format!("-- check after {after}"));
        caught_up(connection).await;
        let mut rows = 0;
        for (number, (select, columns)) in self.queries.iter().enumerate() {
            let expected = sorted_rows(connection, select).await;
            let actual = sorted_rows(connection, &format!("SELECT {columns} FROM results.r{number}")).await;
            let missing = Vec::from_iter(expected.iter().filter(|row| !actual.contains(row)));
            let extra = Vec::from_iter(actual.iter().filter(|row| !expected.contains(row)));
            assert!(
                actual == expected,
                "seed {} after {after}: {select}\nmissing: {missing:?}\nextra: {extra:?}\n{}",
                self.seed,
                self.history.join(";\n")
            );
            rows += expected.len();
        }
        assert!(rows > 0, "seed {} left nothing to compare", self.seed);
    }
}

#[tokio::test]
async fn targets_equal_their_queries_after_changes_kills_and_retention() {
    for seed in seeds() {
        let mut server = Server::start();
        let mut connection = connect(&server).await;
        let mut workload = Workload::start(&connection, seed, 1, queries()).await;
        for _ in 0..3 {
            workload.change(&connection, 12).await;
            workload.check(&connection, "changes").await;
        }
        for _ in 0..2 {
            workload.change(&connection, 10).await;
            server.kill();
            server.start_again();
            connection = connect(&server).await;
        }
        workload.check(&connection, "kill -9").await;
        workload.overtake(&connection).await;
        workload.change(&connection, 4).await;
        workload.check(&connection, "retention").await;
    }
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn targets_equal_their_queries_after_failover() {
    for seed in seeds() {
        let mut cluster = crate::support::Cluster::start().await;
        // A failover is the same for every kind of window. Four consecutive seeds cover all queries.
        let some = queries().into_iter().skip(usize::try_from(seed % 4).unwrap()).step_by(4).collect();
        let mut workload = Workload::start(&cluster.connect().await, seed, 3, some).await;
        workload.change(&cluster.connect().await, 12).await;
        let leader = cluster.leader(1).await;
        cluster.kill(leader);
        let connection = cluster.connect_to(cluster.leader(1).await).await;
        workload.change(&connection, 12).await;
        workload.check(&connection, "failover").await;
        cluster.restart(leader);
        workload.change(&connection, 12).await;
        workload.check(&connection, "rejoining").await;
    }
}
