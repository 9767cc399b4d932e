//! Streams against a model that keeps every row for ever. `STREAM_SEED=N` replays one seed, and `STREAM_SEEDS=N` runs that
//! many.
//!
//! `workload` chooses the operations, and `run` applies them to the `server` and to the model of the `source`. The `judge`
//! compares the `results` of each `stream` with its `windows` in the model. `power` makes the files lose their latest writes.
//! `chained`, `close_keep`, `consumption`, `first_window` and `reopened` test other streams on the same server and source.
//!
//! The source does not change between the first step of a stream and the next check. So a window that has become final must
//! have all changes before that check, however the steps were ordered or interrupted.

mod chained;
mod close_keep;
mod consumption;
mod first_window;
mod judge;
mod meter;
mod power;
mod reopened;
mod results;
mod run;
mod server;
mod source;
mod stream;
mod windows;
mod workload;

use run::{Interruption, Run};
use source::{Change, KeepOf};
use workload::{DECK, Operation, WHILE_RUNNING};

use super::random::seeds;

/// The hours that pass in each round. The shortest KEEP has 48.
const ROUND_HOURS: [i64; 10] = [7, 30, 50, 14, 100, 5, 26, 60, 11, 40];
/// Seed 0, the default, ends after these rounds, which have each operation and each interruption.
const DEFAULT_ROUNDS: usize = 5;
/// The source loses its power after these rounds, first before and then after the checkpoints have passed the lost rows.
const POWER_LOSS_ROUNDS: [usize; 2] = [DEFAULT_ROUNDS, 8];
const INTERRUPTIONS: [Interruption; 6] = [
    Interruption::None,
    Interruption::Kill,
    Interruption::WalExpiry,
    Interruption::ShortTargets,
    Interruption::Kill,
    Interruption::WalExpiry,
];

#[tokio::test(flavor = "multi_thread")]
async fn each_result_has_all_changes_before_it_became_final() {
    for seed in seeds("STREAM_SEED") {
        let mut run = Run::start(seed).await;
        let rounds = if seed == 0 { DEFAULT_ROUNDS } else { ROUND_HOURS.len() };
        for (round, hours) in ROUND_HOURS.into_iter().take(rounds).enumerate() {
            // The first operations are still pending when their rows expire.
            run.draw(2).await;
            run.pass_time(hours).await;
            run.draw(2).await;
            let live = WHILE_RUNNING[round % WHILE_RUNNING.len()];
            run.catch_up(INTERRUPTIONS[round % INTERRUPTIONS.len()], live).await;
            Box::pin(run.delete_hidden_row()).await;
            if let Some(index) = POWER_LOSS_ROUNDS.iter().position(|&of| of == round) {
                Box::pin(run.lose_power(index.is_multiple_of(2))).await;
            }
        }

        // A long KEEP shows which rows are gone, and a restore recomputes the windows that had them.
        run.change(Change::Keep(KeepOf::Database, 72)).await;
        run.catch_up(Interruption::None, Operation::Expire).await;
        for (of, hours) in [(KeepOf::Database, 2_400), (KeepOf::Stable, 0), (KeepOf::Child, 0)] {
            run.change(Change::Keep(of, hours)).await;
        }
        for operation in [
            Operation::WriteLate,
            Operation::WriteHistory,
            Operation::Retag,
            Operation::Backup,
            Operation::Restore,
        ] {
            run.operate(operation).await;
        }
        run.catch_up(Interruption::None, Operation::WriteLate).await;

        // The history expires too.
        run.pass_time(1).await;
        run.change(Change::Keep(KeepOf::Database, 72)).await;
        run.catch_up(Interruption::None, Operation::Retag).await;

        let (coverage, operations) = (&run.coverage, &run.operations);
        assert!(DECK.iter().all(|operation| operations.contains(operation)), "{operations:?}");
        assert!(coverage.expired_rows > 0 && coverage.removed_rows > 0, "{coverage:?}");
        assert!(coverage.final_windows > 0 && coverage.early_rows > 0, "{coverage:?}");
        assert!(coverage.ignored_changes > 0 && coverage.current_windows > 0, "{coverage:?}");
    }
}
