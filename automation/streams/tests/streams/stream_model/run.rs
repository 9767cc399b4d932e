//! Applies each operation to the server and to the model. The streams run only in [`Run::catch_up`].

use tempfile::TempDir;

use super::judge::Judge;
use super::results::Coverage;
use super::server::Server;
use super::source::{BUCKET_HOURS, Change, Source, Table};
use super::stream::{FIRST_HOURS, Function, STREAMS, Window};
use super::windows::window_of;
use super::workload::{Operation, Workload};

/// The first KEEP, and the history that the streams begin with.
const KEEP_HOURS: i64 = 96;
/// It exists during one power loss, and gets only rows of the last day.
pub(super) const WITHOUT_HISTORY: &str = "CREATE STREAM without_history TRIGGER AT_ONCE IGNORE EXPIRED 0 INTO recent AS \
                               SELECT _wstart AS w, SUM(v) AS total FROM raw.m INTERVAL(6h)";

/// What happens while the streams have work.
#[derive(Clone, Copy, Debug)]
pub(super) enum Interruption {
    None,
    /// The streams end in the middle of it, without a last checkpoint, and the node restarts.
    Kill,
    /// The WAL that the streams have not read is deleted.
    WalExpiry,
    /// The targets of the INTERVAL sums hide all but a day of their results, while the running streams get a change.
    ShortTargets,
}

/// What a restore returns to.
#[derive(Clone)]
struct Model {
    source: Source,
    /// One for each stream.
    judges: Vec<Judge>,
}

pub(super) struct Run {
    server: Server,
    model: Model,
    workload: Workload,
    backup: Option<(TempDir, Model)>,
    pub operations: Vec<Operation>,
    pub coverage: Coverage,
}

impl Run {
    pub async fn start(seed: u64) -> Self {
        let source = Source::new(KEEP_HOURS, KEEP_HOURS);
        let server = Server::start(seed, &source).await;
        let judges = STREAMS.map(Judge::new).to_vec();
        let mut run = Self {
            server,
            model: Model { source, judges },
            workload: Workload::new(seed),
            backup: None,
            operations: Vec::new(),
            coverage: Coverage::default(),
        };
        run.change(Change::Retag(0, 1)).await;
        run.write_readings(0).await;
        for (number, stream) in STREAMS.into_iter().enumerate() {
            run.server.run(&stream.create_sql(number)).await;
        }
        run
    }

    pub async fn change(&mut self, change: Change) {
        self.server.change(&change).await;
        self.model.source.apply(&change);
    }

    async fn write_readings(&mut self, first: i64) {
        let readings = self.workload.readings(&self.model.source, first);
        self.change(readings).await;
    }

    /// Advances the clock, and writes the readings of that time.
    pub async fn pass_time(&mut self, hours: i64) {
        let before = self.model.source.now;
        self.server.set_clock(before + hours);
        self.model.source.set_clock(before + hours);
        self.write_readings(before + 1).await;
    }

    pub async fn draw(&mut self, count: usize) {
        for _ in 0..count {
            let operation = self.workload.draw();
            self.operate(operation).await;
        }
    }

    pub async fn operate(&mut self, operation: Operation) {
        self.operations.push(operation);
        self.server.note(&format!("{operation:?}"));
        match operation {
            Operation::Expire => self.server.flush().await,
            Operation::Restart => self.server.restart(None).await,
            Operation::Backup => self.backup = Some(self.take_backup().await),
            Operation::Restore => self.restore().await,
            _ => {
                let change = self.workload.change(operation, &self.model.source).unwrap();
                self.change(change).await;
            }
        }
    }

    async fn take_backup(&self) -> (TempDir, Model) {
        (self.server.restored_copy().await, self.model.clone())
    }

    async fn restore(&mut self) {
        let (dir, mut model) = match self.backup.take() {
            Some(backup) => backup,
            None => self.take_backup().await,
        };
        self.server.restart(Some(dir)).await;
        model.source.set_clock(self.model.source.now);
        self.model = model;
    }

    /// Lets the streams do their work and checks them. Does the same for `live`, which meets their state in memory.
    pub async fn catch_up(&mut self, interruption: Interruption, live: Operation) {
        // A row at the clock's time closes all past windows, and keeps `lag` above 0 until the streams have run.
        self.write_readings(self.model.source.now).await;
        self.server.note(&format!("the streams start, interruption: {interruption:?}"));
        match interruption {
            Interruption::None | Interruption::ShortTargets => {}
            Interruption::Kill => self.kill().await,
            Interruption::WalExpiry => self.expire_wal().await,
        }
        let mut supervisor = self.server.start_streams();
        self.check().await;
        if matches!(interruption, Interruption::ShortTargets) {
            self.set_target_keep("24h").await;
            self.operate(Operation::WriteLate).await;
            self.operate(Operation::Retag).await;
            self.server.await_lag_0().await;
            self.set_target_keep("0").await;
            self.check().await;
        }
        self.operate(live).await;
        self.check().await;
        supervisor.stop().await;
    }

    /// Deletes the newest hidden row of the first table. Only the result of a current window may change.
    pub async fn delete_hidden_row(&mut self) {
        let (before, table) = (self.model.source.clone(), &self.model.source.tables[0]);
        // Three undeleted rows before it give the readings.
        let hidden = table.rows.range(window_of(table.kept_from - 1, BUCKET_HOURS).start..table.kept_from);
        let Some((&hour, _)) = hidden.filter(|(hour, _)| !table.expired.contains(hour)).skip(3).last() else {
            return;
        };
        // The streams never run until a table is silent. So a day that one has not passed has no result to keep.
        let day = window_of(hour, 24);
        let is_waiting = |of: &Table| {
            of.rows.range(day.clone()).next().is_some()
                && of.rows.range(day.end..=before.now.max(day.end)).next().is_none()
        };
        if before.tables.iter().any(is_waiting) {
            return;
        }
        self.change(Change::Delete(Some(0), hour..=hour)).await;
        let mut supervisor = self.server.start_streams();
        self.server.await_lag_0().await;
        self.server.await_final(hour).await;
        supervisor.stop().await;
        for (number, judge) in self.model.judges.iter_mut().enumerate() {
            judge.lose(&before, hour, self.server.final_hours(number).await, &mut self.coverage);
        }
    }

    /// The source loses a write whose results are stored. `is_before_checkpoint` says that no checkpoint has passed it.
    pub async fn lose_power(&mut self, is_before_checkpoint: bool) {
        // Once a checkpoint has passed a lost row, a stream may add history.
        if is_before_checkpoint {
            self.server.run(WITHOUT_HISTORY).await;
        }
        self.write_readings(self.model.source.now).await;
        let mut supervisor = self.server.start_streams();
        self.check().await;
        let (durable, source) = (self.server.snapshot(is_before_checkpoint).await, self.model.source.clone());
        let lost = self.workload.recent_rows(&source);
        self.change(lost).await;
        self.check().await;
        supervisor.stop().await;

        self.server.note(&format!("power loss, before the checkpoint: {is_before_checkpoint}"));
        self.server.restart_from(durable).await;
        // The next opening must still know of the loss.
        self.server.restart(None).await;
        self.model.source = source;
        self.write_readings(self.model.source.now).await;
        let mut supervisor = self.server.start_streams();
        self.check().await;
        if is_before_checkpoint {
            let (totals, now) = (self.server.totals("recent").await, self.model.source.now);
            let [oldest, newest] = [now - 23, now].map(|hour| window_of(hour, 6).start);
            let is_right = totals.contains_key(&newest) && totals.keys().all(|start| *start >= oldest);
            assert!(is_right, "without FILL_HISTORY at hour {now}: {totals:?}");
            self.server.run("DROP STREAM without_history").await;
        }
        supervisor.stop().await;
    }

    async fn set_target_keep(&mut self, keep: &str) {
        for (number, stream) in STREAMS.into_iter().enumerate() {
            if stream.function == Function::Sum && matches!(stream.window, Window::Interval(_)) {
                self.server.run(&format!("ALTER STABLE r{number} KEEP {keep}")).await;
            }
        }
    }

    async fn kill(&mut self) {
        let source = &self.model.source;
        let window = window_of(source.now, FIRST_HOURS);
        let count: usize = source.tables.iter().map(|table| table.rows.range(window.clone()).count()).sum();
        let supervisor = self.server.start_streams();
        self.server.await_count(window.start, count).await;
        drop(supervisor);
        self.server.restart(None).await;
    }

    async fn expire_wal(&mut self) {
        self.server.run("ALTER DATABASE raw WAL_RETENTION_PERIOD 0").await;
        self.server.trim("TRIM DATABASE raw WAL").await;
        self.server.run("ALTER DATABASE raw WAL_RETENTION_PERIOD 3600").await;
    }

    async fn check(&mut self) {
        self.server.note("check");
        self.server.await_horizons().await;
        self.server.await_lag_0().await;
        let Model { source, judges } = &mut self.model;
        source.observe(&self.server.source_rows().await);
        for table in &source.tables {
            self.coverage.expired_rows += table.expired.len();
            self.coverage.removed_rows += table.removed.len();
        }
        for (number, judge) in judges.iter_mut().enumerate() {
            let rows = self.server.results(number).await;
            judge.check(source, self.server.final_hours(number).await, &rows, &mut self.coverage);
        }
    }
}
