//! Cuts the power of the real server while several clients write, and restarts it on what its disk then has.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use rustix::process::Signal;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::{JoinHandle, spawn_blocking};

use super::history::{Clients, Ledger, Outcome, Promise, Table, Workload, create_database, violations};
use super::loop_disk::LoopDisk;
use crate::support::{Server, wait_for};

const CUTS: u32 = 4;
/// Every writer has finished this many rounds before a cut.
const ROUNDS_MIN: u32 = 3;
/// Fewer than the commands that a session's queue holds.
const ROUNDS_MAX: u32 = 5_000;
const ROUND_PAUSE: Duration = Duration::from_millis(10);

#[tokio::test(flavor = "multi_thread")]
#[ignore = "extended suite: needs root and loop devices"]
async fn extended_what_was_acknowledged_survives_power_cuts() {
    let mut machine = Machine::start("", &Workload::REPEATABLE).await;
    machine.prepare(&[Workload::OpenDelete]).await;
    for cut in 0..CUTS {
        let writers = machine.start_writers(&Workload::REPEATABLE).await;
        let mut clients = Clients::open(&machine.server).await;
        if cut % 2 == 1 {
            Workload::OpenDelete.run(&mut clients, &machine.ledger).await.unwrap();
        }
        let broken = machine.cut_power(writers).await;
        assert!(broken.is_empty(), "cut {cut}: {broken:#?}\n{}", machine.server.log());
    }
}

/// Shows that a cut really loses the page cache.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "extended suite: needs root and loop devices"]
async fn extended_a_power_cut_loses_rows_at_wal_level_1() {
    let rows = [Table::INSERTED, Table::POINTS, Table::CONSUMED, Table::MAPPED].map(Promise::Rows);
    let mut machine = Machine::start("WAL_LEVEL 1", &Workload::PLAIN).await;
    // A cut that comes just after the background sync loses nothing.
    for _ in 0..CUTS {
        let writers = machine.start_writers(&Workload::PLAIN).await;
        let broken = machine.cut_power(writers).await;
        if rows.iter().any(|promise| broken.contains_key(promise)) {
            return;
        }
    }
    panic!("{CUTS} power cuts have lost no row");
}

/// A server whose data directory is on a [`LoopDisk`].
struct Machine {
    /// Dropped before the disk, which it would keep busy.
    server: Server,
    disk: LoopDisk,
    ledger: Ledger,
}

impl Machine {
    async fn start(database_options: &str, workloads: &[Workload]) -> Self {
        let disk = LoopDisk::format();
        let mut server = Server::start_with(&["--mqtt", "127.0.0.1:0", "--postgres", "127.0.0.1:0"]);
        server.kill();
        let mut machine = Self { server, disk, ledger: Ledger::default() };
        machine.boot();
        create_database(&machine.server, database_options, &machine.ledger).await;
        machine.prepare(workloads).await;
        machine
    }

    /// Starts the killed server on the disk.
    fn boot(&mut self) {
        // This removes a link without following it.
        std::fs::remove_dir_all(self.server.data_dir()).unwrap();
        std::os::unix::fs::symlink(self.disk.data_dir(), self.server.data_dir()).unwrap();
        self.server.start_again();
    }

    async fn prepare(&self, workloads: &[Workload]) {
        let mut clients = Clients::open(&self.server).await;
        for workload in workloads {
            workload.prepare(&self.server, &mut clients, &self.ledger).await.unwrap();
        }
    }

    /// Returns once each writer has finished [`ROUNDS_MIN`] rounds, or one has failed.
    async fn start_writers(&self, workloads: &[Workload]) -> Vec<Writer> {
        let mut writers = Vec::new();
        for &workload in workloads {
            writers.push(Writer::start(
                workload,
                Clients::open(&self.server).await,
                Arc::clone(&self.ledger),
            ));
        }
        wait_for("the first rounds of each writer", || async {
            writers.iter().any(|writer| writer.thread.is_finished())
                || writers.iter().all(|writer| writer.rounds.load(Ordering::Relaxed) >= ROUNDS_MIN)
        })
        .await;
        writers
    }

    /// Restarts the server, and returns the promises that it has broken.
    async fn cut_power(&mut self, writers: Vec<Writer>) -> BTreeMap<Promise, String> {
        // Answers that still arrive were sent before this, so they count.
        self.server.signal(Signal::STOP);
        let after = self.disk.after_power_loss();
        for writer in &writers {
            writer.is_cut.send_replace(true);
        }
        self.server.kill();
        for writer in writers {
            let outcome = writer.thread.await.unwrap();
            outcome.unwrap_or_else(|error| panic!("before the cut: {error}\n{}", self.server.log()));
        }
        self.disk = after;
        self.boot();

        let acknowledged = self.ledger.lock().clone();
        let broken = violations(&self.server, &acknowledged).await;
        // The check has received the commands.
        self.ledger.lock().commands.iter_mut().for_each(BTreeSet::clear);
        broken
    }
}

/// Repeats a workload on a thread of its own, because the MQTT client blocks.
struct Writer {
    rounds: Arc<AtomicU32>,
    is_cut: watch::Sender<bool>,
    /// Fails only for an error from before the cut.
    thread: JoinHandle<Outcome>,
}

impl Writer {
    fn start(workload: Workload, mut clients: Clients, ledger: Ledger) -> Self {
        let (rounds, (is_cut, mut cut)) = (Arc::new(AtomicU32::new(0)), watch::channel(false));
        let (finished, runtime) = (Arc::clone(&rounds), Handle::current());
        let thread = spawn_blocking(move || {
            runtime.block_on(async {
                let outcome = tokio::select! {
                    _ = cut.changed() => Ok(()),
                    outcome = repeat(workload, &mut clients, &ledger, &finished) => outcome,
                };
                if *cut.borrow() { Ok(()) } else { outcome }
            })
        });
        Self { rounds, is_cut, thread }
    }
}

async fn repeat(workload: Workload, clients: &mut Clients, ledger: &Ledger, rounds: &AtomicU32) -> Outcome {
    for _ in 0..ROUNDS_MAX {
        workload.run(clients, ledger).await?;
        rounds.fetch_add(1, Ordering::Relaxed);
        tokio::time::sleep(ROUND_PAUSE).await;
    }
    Ok(())
}
