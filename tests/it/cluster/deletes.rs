//! A client that deletes rows of the database `d` while faults are injected, and checks that each DELETE applies once.
//!
//! A round writes a row and deletes the round's time range. As soon as the row is gone, and without waiting for the
//! answer to the DELETE, it writes a second row into that range. No statement is repeated.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use client::Connection;
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;

use super::http::Request;
use super::{column, rest};
use crate::support::Cluster;

const START_MS: i64 = 1_700_000_000_000;
const TABLES: i64 = 4;
/// Bounds the load.
const PAUSE: Duration = Duration::from_millis(100);

pub struct Deletes {
    stop: StopOnDrop,
    client: JoinHandle<Expected>,
}

struct StopOnDrop(Arc<AtomicBool>);

impl Drop for StopOnDrop {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// The numbers of the rows whose fate is known.
#[derive(Default)]
struct Expected {
    deleted: BTreeSet<i64>,
    kept: BTreeSet<i64>,
}

impl Deletes {
    pub fn start(cluster: &Cluster, seed: u64) -> Self {
        rest(cluster.node(1), "CREATE STABLE d.erased (ts TIMESTAMP, n BIGINT) TAGS (g INT)").unwrap();
        let addresses =
            Vec::from_iter(cluster.up().into_iter().map(|id| cluster.node(id).http_address().to_owned()));
        let stop = Arc::new(AtomicBool::new(false));
        let is_stopped = Arc::clone(&stop);
        let client = std::thread::spawn(move || {
            let (mut expected, mut rng) = (Expected::default(), StdRng::seed_from_u64(seed));
            for round in (0..).take_while(|_| !is_stopped.load(Ordering::Relaxed)) {
                let [deleter, writer] = [(); 2].map(|()| addresses.choose(&mut rng).unwrap());
                expected.run_round(round, deleter, writer);
                std::thread::sleep(PAUSE);
            }
            expected
        });
        Self { stop: StopOnDrop(stop), client }
    }

    /// Stops the client, and compares the stored rows with what it was told.
    pub async fn verify(self, connection: &Connection) {
        drop(self.stop);
        let Expected { deleted, kept } = self.client.join().expect("the client does not panic");
        let stored = BTreeSet::from_iter(column::<i64>(connection, "SELECT n FROM d.erased").await);
        assert!(!kept.is_empty(), "no round of DELETE finished");
        assert_eq!(Vec::from_iter(kept.difference(&stored)), [&0; 0], "a DELETE removed later rows");
        assert_eq!(Vec::from_iter(deleted.intersection(&stored)), [&0; 0], "deleted rows are back");
    }
}

impl Expected {
    fn run_round(&mut self, round: i64, deleter: &str, writer: &str) {
        let (first, second) = (2 * round, 2 * round + 1);
        let insert = |n: i64| {
            let (table, time) = (round % TABLES, START_MS + n);
            let sql = format!("INSERT INTO d.erased{table} USING d.erased TAGS (0) VALUES ({time}, {n})");
            Request::sql(writer, &sql).result().is_ok()
        };
        if !insert(first) {
            return;
        }
        let range = format!("d.erased WHERE ts >= {} AND ts <= {}", START_MS + first, START_MS + second);
        let delete = Request::sql(deleter, &format!("DELETE FROM {range}"));
        let is_gone = loop {
            let is_answered = delete.is_answered_within(PAUSE);
            let rows = Request::sql(writer, &format!("SELECT n FROM {range}")).result();
            let is_gone = rows.is_ok_and(|rows| rows.contains(r#""rows":0}"#));
            if is_gone || is_answered {
                break is_gone;
            }
        };
        if is_gone && insert(second) {
            self.kept.insert(second);
        }
        if delete.result().is_ok() || is_gone {
            self.deleted.insert(first);
        }
    }
}
