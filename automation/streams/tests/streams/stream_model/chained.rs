//! The stream `fine` writes `r`, and `coarse` adds that up by day. However `fine` moves its results, a day has the sum of the
//! results of `fine`, unless `r` hid some of them when `coarse` was created.

use std::collections::BTreeMap;

use super::server::Server;
use super::source::{Change, Source};
use super::windows::window_of;
use super::workload::{Operation, Workload};
use crate::random::seeds;

const NOW: i64 = 134;
const OPTIONS: &str = "TRIGGER AT_ONCE IGNORE EXPIRED 0 FILL_HISTORY 1";

#[derive(Clone, Copy, Debug)]
enum Step {
    Source(Operation),
    /// Gives `r` a KEEP that hides some days.
    Hide,
    /// Removes that KEEP.
    Show,
    /// Drops `coarse` and creates it again.
    Recreate,
}

/// Each run has all of them, in random order.
const STEPS: [Step; 7] = [
    Step::Source(Operation::Retag),
    Step::Source(Operation::Retag),
    Step::Source(Operation::WriteLate),
    Step::Source(Operation::DeleteFromTable),
    Step::Hide,
    Step::Show,
    Step::Recreate,
];

struct Chain {
    server: Server,
    source: Source,
    workload: Workload,
    /// The first hour that `r` shows.
    kept_from: i64,
    /// The sum of each window of `fine` and each day at the last check.
    stored: [BTreeMap<i64, i64>; 2],
    /// The earlier days are final.
    horizon: i64,
}

impl Chain {
    async fn start(seed: u64) -> Self {
        let source = Source::new(NOW, 2_400);
        let (server, workload) = (Server::start(seed, &source).await, Workload::new(seed));
        let mut chain = Self {
            server,
            source,
            workload,
            kept_from: i64::MIN,
            stored: Default::default(),
            horizon: i64::MIN,
        };
        chain.write_readings(0).await;
        let keys = if seed.is_multiple_of(2) { "tbname, k" } else { "k" };
        let names = if seed % 4 < 2 { "" } else { "SUBTABLE(CONCAT('k', CAST(k AS VARCHAR(4))))" };
        let query =
            format!("SELECT _wstart AS w, SUM(v) AS total FROM raw.m PARTITION BY {keys} INTERVAL(6h)");
        chain.server.run(&format!("CREATE STREAM fine {OPTIONS} INTO r {names} AS {query}")).await;
        chain.create_coarse().await;
        chain
    }

    async fn create_coarse(&mut self) {
        let hidden = self.stored[0].range(..self.kept_from).next_back();
        self.horizon = self.horizon.max(hidden.map_or(i64::MIN, |(start, _)| window_of(*start, 24).end));
        let query = "SELECT _wstart AS w, SUM(total) AS total FROM r PARTITION BY tbname INTERVAL(24h)";
        self.server.run(&format!("CREATE STREAM coarse {OPTIONS} INTO days AS {query}")).await;
    }

    async fn change(&mut self, change: Change) {
        self.server.change(&change).await;
        self.source.apply(&change);
    }

    async fn write_readings(&mut self, first: i64) {
        let readings = self.workload.readings(&self.source, first);
        self.change(readings).await;
    }

    async fn operate(&mut self, operation: Operation) {
        let change = self.workload.change(operation, &self.source).unwrap();
        self.change(change).await;
    }

    async fn take(&mut self, step: Step) {
        match step {
            Step::Source(operation) => self.operate(operation).await,
            Step::Hide => {
                let drawn = self.workload.random.within(48..100);
                let hours = drawn + i64::from(NOW - drawn + 1 == self.kept_from);
                self.kept_from = NOW - hours + 1;
                self.server.run(&format!("ALTER STABLE r KEEP {hours}h")).await;
            }
            Step::Show => {
                self.kept_from = i64::MIN;
                self.server.run("ALTER STABLE r KEEP 0").await;
            }
            Step::Recreate => {
                self.server.run("DROP STREAM coarse").await;
                self.create_coarse().await;
            }
        }
        // These rows keep `lag` above 0 until the streams have seen the step.
        self.write_readings(NOW).await;
        self.check().await;
    }

    async fn check(&mut self) {
        self.server.note("check");
        // The lag of `coarse` does not include that of `fine`.
        self.server.await_lag_0().await;
        self.server.await_lag_0().await;
        let rows = Vec::from_iter(self.source.tables.iter().flat_map(|table| table.rows.clone()));
        let [fine, days] = &mut self.stored;
        add_up(fine, rows, 6, self.kept_from);
        add_up(days, Vec::from_iter(fine.clone()), 24, self.horizon);
        assert_eq!(self.server.totals("days").await, *days, "kept_from={}", self.kept_from);
    }
}

/// Replaces the `sums` of the windows that begin at `first` or later.
fn add_up(sums: &mut BTreeMap<i64, i64>, rows: Vec<(i64, i64)>, hours: i64, first: i64) {
    sums.retain(|start, _| *start < first);
    for (hour, value) in rows.into_iter().filter(|(hour, _)| window_of(*hour, hours).start >= first) {
        *sums.entry(window_of(hour, hours).start).or_default() += value;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_stream_counts_each_row_once_however_the_first_moves_its_results() {
    for seed in seeds("STREAM_SEED") {
        let mut chain = Chain::start(seed).await;
        let mut supervisor = chain.server.start_streams();
        chain.check().await;
        chain.take(Step::Hide).await;
        let mut steps = STEPS.to_vec();
        while !steps.is_empty() {
            let index = chain.workload.random.index(steps.len());
            chain.take(steps.swap_remove(index)).await;
        }

        // The results move while `coarse` does not exist, and the stream that has moved them is dropped.
        chain.take(Step::Hide).await;
        chain.server.run("DROP STREAM coarse").await;
        chain.operate(Operation::Retag).await;
        chain.server.await_lag_0().await;
        chain.server.run("DROP STREAM fine").await;
        chain.create_coarse().await;
        chain.check().await;
        supervisor.stop().await;
    }
}
