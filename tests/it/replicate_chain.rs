//! `tidemark replicate` from A to B and from B to C, through random changes, splits and kills.
//!
//! Whenever both commands have run with `--until-end`, B and C answer as A does. A seed fixes the statements and the
//! faults, but not how far the commands have got at each fault.

use std::collections::BTreeSet;
use std::process::{Child, Command};
use std::time::Duration;

use client::Connection;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom as _, SliceRandom as _};
use rand::{RngExt as _, SeedableRng as _};

use crate::replicate::everything;
use crate::support::{Log, Server, connect, query, run, seeds, tidemark, wait_for};

const START_MS: i64 = 1_700_000_000_000;
const CHANGES_PER_FAULT: usize = 12;
const TOPIC: &str = "CREATE TOPIC t WITH META AS DATABASE d";

/// Servers are numbered from 0 for A. A link has the number of its source.
#[derive(Clone, Copy, Debug)]
enum Fault {
    KillLink(usize),
    KillServer(usize),
    Split(usize),
    /// Ends both links, and runs them with `--until-end`.
    CatchUp,
}

/// Generates statements that A accepts.
struct History {
    random: StdRng,
    children: BTreeSet<u32>,
    /// The columns, tags and tables that come and go, if they exist now.
    optional: BTreeSet<&'static str>,
    step: i64,
}

impl History {
    fn change(&mut self) -> String {
        self.step += 1;
        let (value, child) = (self.step, self.random.random_range(0..8_u32));
        // Few timestamps, so that rows are overwritten, deleted and written again.
        let at = START_MS + self.random.random_range(0..20_i64);
        let (exists, until) = (self.children.contains(&child), at + 4);
        match self.random.random_range(0..20_u32) {
            0 if exists => format!("DELETE FROM d.c{child} WHERE ts >= {at} AND ts < {until}"),
            1 => format!("DELETE FROM d.st WHERE ts >= {at} AND ts < {until}"),
            2 | 3 if exists => format!("ALTER TABLE d.c{child} SET TAG g = {value}"),
            4 if exists => {
                self.children.remove(&child);
                format!("DROP TABLE d.c{child}")
            }
            5 => self
                .toggle("w", "ALTER STABLE d.st ADD COLUMN w INT", "ALTER STABLE d.st DROP COLUMN w")
                .into(),
            6 => self.toggle("h", "ALTER STABLE d.st ADD TAG h INT", "ALTER STABLE d.st DROP TAG h").into(),
            7 => self.toggle("n", "CREATE TABLE d.n (ts TIMESTAMP, v INT)", "DROP TABLE d.n").into(),
            8 => {
                let create = "CREATE STABLE d.other (ts TIMESTAMP, v INT) TAGS (g INT)";
                self.toggle("other", create, "DROP STABLE d.other").into()
            }
            9 if exists && self.optional.contains("h") => {
                format!("ALTER TABLE d.c{child} SET TAG h = {value}")
            }
            10 | 11 if self.optional.contains("n") => format!("INSERT INTO d.n VALUES ({at}, {value})"),
            12 if self.optional.contains("other") => {
                format!("INSERT INTO d.o{child} USING d.other TAGS ({value}) VALUES ({at}, {value})")
            }
            _ => {
                self.children.insert(child);
                let column =
                    if self.optional.contains("w") && self.random.random_bool(0.5) { "w" } else { "v" };
                format!(
                    "INSERT INTO d.c{child} USING d.st (g) TAGS ({value}) (ts, {column}) \
                     VALUES ({at}, {value}) ({until}, {value})"
                )
            }
        }
    }

    fn toggle(&mut self, name: &'static str, add: &'static str, remove: &'static str) -> &'static str {
        if self.optional.remove(name) {
            return remove;
        }
        self.optional.insert(name);
        add
    }
}

/// A run of `tidemark replicate`. Dropping it kills it, since it would wait for its servers for ever.
struct Link {
    child: Child,
    log: Log,
}

impl Link {
    fn assert_runs(&mut self) {
        assert!(self.child.try_wait().unwrap().is_none(), "the command has ended: {}", self.log.text());
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// The servers' clocks are held, so that no time is spent waiting for the session of a killed command.
struct Chain {
    links: [Option<Link>; 2],
    servers: [Server; 3],
    connections: Vec<Connection>,
    history: History,
}

impl Chain {
    /// B already has rows when C begins to copy it.
    async fn start(seed: u64) -> Self {
        let servers = [(); 3].map(|()| Server::start_on_held_clock());
        let mut connections = Vec::new();
        for server in &servers {
            connections.push(connect(server).await);
        }
        let random = StdRng::seed_from_u64(seed);
        let history = History { random, children: BTreeSet::new(), optional: BTreeSet::new(), step: 0 };
        let mut chain = Self { links: [None, None], servers, connections, history };
        let definitions = [
            "CREATE DATABASE d VGROUPS 2",
            "CREATE STABLE d.st (ts TIMESTAMP, v INT) TAGS (g INT)",
            "CREATE TABLE d.steps (ts TIMESTAMP, v INT)",
            TOPIC,
        ];
        run(&chain.connections[0], &definitions).await;
        chain.change().await;
        chain.run_until_end(0).await;
        query(&chain.connections[1], TOPIC).await;
        chain
    }

    fn command(&self, name: &str, from: usize, to: usize) -> Command {
        let mut command = tidemark();
        command.args([name, "--from", self.servers[from].address(), "--to", self.servers[to].address()]);
        command.args(["--topic", "t"]);
        command
    }

    fn spawn(&self, link: usize, args: &[&str]) -> Link {
        let (mut command, log) = (self.command("replicate", link, link + 1), Log::new());
        command.args(args).args((link == 1).then_some("--include-replicated"));
        Link { child: command.stderr(log.stderr()).spawn().unwrap(), log }
    }

    /// Starts the links that do not run.
    fn follow(&mut self) {
        for link in [0, 1] {
            if self.links[link].is_none() {
                self.links[link] = Some(self.spawn(link, &[]));
            }
        }
    }

    fn kill_link(&mut self, link: usize) {
        self.links[link].take().unwrap().assert_runs();
        self.servers[link].advance(Duration::from_secs(13));
    }

    /// The mnode releases the children of a split vgroup on a timer.
    fn tick(&self) {
        self.servers.iter().for_each(|server| server.advance(Duration::from_millis(20)));
    }

    async fn run_until_end(&self, link: usize) {
        let mut running = self.spawn(link, &["--until-end"]);
        let has_ended = || {
            self.tick();
            std::future::ready(running.child.try_wait().unwrap().is_some())
        };
        wait_for("the command ends", has_ended).await;
        assert!(running.child.wait().unwrap().success(), "link {link}: {}", running.log.text());
    }

    /// Changes A. A row of `steps` before each change shows how far a copy has got.
    async fn change(&mut self) {
        for _ in 0..CHANGES_PER_FAULT {
            let (change, step) = (self.history.change(), self.history.step);
            let mark = format!("INSERT INTO d.steps VALUES ({}, {step})", START_MS + step);
            run(&self.connections[0], &[&mark, &change]).await;
        }
    }

    async fn has_step(&self, server: usize, step: i64) -> bool {
        let sql = format!("SELECT v FROM d.steps WHERE v = {step}");
        let rows = async { self.connections[server].sql(&sql).await?.rows().await }.await;
        rows.is_ok_and(|rows| !rows.is_empty())
    }

    /// Waits until `server` has begun to receive the latest changes, so that a fault meets a link at work.
    async fn await_progress(&self, server: usize) {
        let step = self.history.step + 1 - CHANGES_PER_FAULT as i64;
        let has_arrived = || {
            self.tick();
            for link in self.links.iter().flatten() {
                let text = link.log.text();
                assert!(!text.lines().any(|line| line.starts_with("error[")), "{text}");
            }
            self.has_step(server, step)
        };
        wait_for("the changes arrive", has_arrived).await;
    }

    async fn inject(&mut self, fault: Fault) {
        match fault {
            Fault::KillLink(link) => {
                self.await_progress(link + 1).await;
                self.kill_link(link);
            }
            Fault::KillServer(server) => {
                // A link that has not connected yet would not wait for the server.
                self.await_progress((server + 1).min(2)).await;
                self.servers[server].kill_and_restart_on_the_same_port();
                self.connections[server] = connect(&self.servers[server]).await;
            }
            Fault::Split(server) => {
                let sql = "SELECT vgroup_id FROM information_schema.ins_vgroups \
                           WHERE db_name = 'd' AND `state` = 'ready' ORDER BY 1";
                let rows = query(&self.connections[server], sql).await;
                let vgroups: Vec<i64> = rows.iter().map(|row| row.get(0).unwrap()).collect();
                let vgroup = vgroups.choose(&mut self.history.random).unwrap();
                query(&self.connections[server], &format!("SPLIT VGROUP {vgroup}")).await;
            }
            Fault::CatchUp => {
                self.kill_link(0);
                self.kill_link(1);
                self.change().await;
                self.run_until_end(0).await;
                self.run_until_end(1).await;
                self.assert_equal().await;
            }
        }
    }

    async fn assert_equal(&self) {
        let wanted = everything(&self.connections[0], "d").await;
        for copy in [1, 2] {
            assert_eq!(everything(&self.connections[copy], "d").await, wanted, "server {copy}");
            let output = self.command("compare", 0, copy).output().unwrap();
            assert!(output.status.success(), "server {copy}: {output:?}");
        }
    }
}

/// Every history has each fault `repeats` times, in a random order.
async fn check(seed: u64, repeats: usize) {
    eprintln!("SEED={seed}");
    let mut chain = Chain::start(seed).await;
    let mut faults = [
        Fault::KillLink(0),
        Fault::KillLink(1),
        Fault::KillServer(0),
        Fault::KillServer(1),
        Fault::KillServer(2),
        Fault::Split(0),
        Fault::Split(1),
        Fault::CatchUp,
    ]
    .repeat(repeats);
    faults.shuffle(&mut chain.history.random);
    for fault in faults.into_iter().chain([Fault::CatchUp]) {
        eprintln!("{fault:?} after step {}", chain.history.step);
        chain.follow();
        chain.change().await;
        chain.inject(fault).await;
    }

    // The agreement of `compare` means something only if it can disagree.
    query(&chain.connections[2], &format!("INSERT INTO d.steps VALUES ({}, -1)", START_MS + 1)).await;
    let output = chain.command("compare", 0, 2).output().unwrap();
    assert_eq!(output.status.code(), Some(1));
    assert!(output.stdout.starts_with(b"`steps`: values differ\n"), "{output:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_of_a_copy_follows_a_random_history() {
    for seed in seeds(1) {
        check(seed, 2).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "extended suite: many long histories"]
async fn extended_a_copy_of_a_copy_follows_long_histories() {
    for seed in seeds(10) {
        check(seed, 4).await;
    }
}
