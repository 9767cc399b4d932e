//! Consumer groups under faults, on paused time. A real node and engine serve the SDK's consumers over links that
//! delay, lose, repeat and reorder requests. Meanwhile applications join, stall and die, disks fill, topics and groups
//! are dropped, vgroups split, and the server restarts and loses power. With an odd seed, topics are quiet or empty,
//! members poll late or never commit, and retention deletes the WAL.
//!
//! A request goes from an `application` over its `link` and through a `tap` to the `server`. `storm` injects the
//! faults, and `oracle`, `starts` and `calm` state what must hold. `limits` tries the timeouts without a storm.
//!
//! A seed fixes the sequence of actions and the generator of each action, link and power loss. A replay may still
//! differ: the SDK draws its consumer ids and aligns its heartbeats to the wall clock, the server's `select!`s choose
//! at random, and disk work runs on a real thread. A failed run therefore prints its own history.
//!
//! `SEEDS=n` runs more seeds, and `SEED=n` runs one and prints its history. `SUBSCRIPTIONS_LOG` filters the log of the
//! server and the SDK, such as `info`.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::print_stdout, reason = "a test")]

mod application;
mod calm;
#[path = "../common/mod.rs"]
mod common;
mod limits;
mod link;
mod machine;
mod oracle;
mod planted;
mod schema;
mod server;
mod starts;
mod storm;
mod tap;
mod world;

use std::time::Duration;

use tokio::time::timeout;

use crate::common::runtime;
use crate::oracle::{Counts, Violation};
use crate::planted::Planted;
use crate::schema::Traffic;
use crate::storm::{Action, Mix, Storm};
use crate::world::World;

const SEEDS: u64 = 6;
const STEPS: usize = 150;
/// A run with a planted bug ends at its first violation, long before this.
const PLANTED_STEPS_MAX: usize = 2_000;
/// For a planted bug that shows only after the storm.
const FEW_STEPS: usize = 20;
const RUN_MAX: Duration = Duration::from_mins(30);

const EVERYTHING: Mix = Mix {
    traffic: Traffic::Busy,
    actions: &[
        (Action::Write, 100),
        (Action::Join, 20),
        (Action::Wait, 8),
        (Action::Heal, 10),
        (Action::Close, 4),
        (Action::Kill, 4),
        (Action::Stall, 5),
        (Action::ChangeTopics, 5),
        (Action::FreezeLink, 5),
        (Action::CutLink, 8),
        (Action::FillDisk, 5),
        (Action::Restart, 1),
        (Action::PowerLoss, 3),
        (Action::RecreateTopic, 2),
        (Action::ReloadTopic, 4),
        (Action::DropGroup, 2),
        (Action::Split, 2),
    ],
};
/// Members leave as often as they join, so that groups are often without any.
const QUIET: Mix = Mix {
    traffic: Traffic::Quiet,
    actions: &[
        (Action::Write, 70),
        (Action::Join, 26),
        (Action::Wait, 6),
        (Action::Heal, 8),
        (Action::Close, 10),
        (Action::Abandon, 7),
        (Action::Kill, 7),
        (Action::Stall, 3),
        (Action::ChangeTopics, 4),
        (Action::FreezeLink, 3),
        (Action::CutLink, 5),
        (Action::FillDisk, 1),
        (Action::Restart, 2),
        (Action::PowerLoss, 1),
        (Action::RecreateTopic, 1),
        (Action::ReloadTopic, 1),
        (Action::DropGroup, 3),
        (Action::Split, 2),
        (Action::Expire, 12),
    ],
};
const REBALANCES: Mix =
    Mix { traffic: Traffic::Busy, actions: &[(Action::Write, 10), (Action::Join, 3), (Action::Close, 2)] };
const POWER_LOSSES: Mix = Mix {
    traffic: Traffic::Busy,
    actions: &[(Action::Write, 30), (Action::Join, 4), (Action::PowerLoss, 1)],
};
const ABSENCES: Mix = Mix {
    traffic: Traffic::Quiet,
    actions: &[(Action::Write, 10), (Action::Join, 3), (Action::Abandon, 3), (Action::Expire, 1)],
};

struct Outcome {
    violation: Option<Violation>,
    counts: Counts,
    history: Vec<String>,
}

/// Plays a storm and the calm after it on a new machine, until they end or the oracle objects.
fn run(seed: u64, planted: Option<Planted>, mix: Mix, steps: usize) -> Outcome {
    let dir = tempfile::tempdir().unwrap();
    runtime::block_on(std::env::var("SUBSCRIPTIONS_LOG").ok(), async {
        let world = World::new(planted, mix.traffic);
        let mut storm = Storm::new(&world, seed, dir.path());
        let story = Box::pin(async {
            storm.set_up().await?;
            for _ in 0..steps {
                storm.step(mix).await?;
            }
            calm::calm(&mut storm).await
        });
        let played = tokio::select! {
            biased;
            () = world.until_violation() => Ok(Ok(())),
            played = timeout(RUN_MAX, story) => played,
        };
        let report = |outcome| match outcome {
            Ok(Ok(())) => {}
            Ok(Err(error)) => world.report(Violation::Failed(error)),
            Err(_) => world.report(Violation::Hangs),
        };
        report(played);
        report(timeout(RUN_MAX, storm.machine.shut_down()).await);
        if runtime::has_panicked() {
            world.report(Violation::Panicked);
        }
        let mut history = std::mem::take(&mut *world.history.lock());
        let oracle = world.oracle.lock();
        history.push(oracle.summary());
        Outcome { violation: oracle.violation.clone(), counts: oracle.counts, history }
    })
}

#[test]
fn every_group_gets_every_row() {
    for seed in runtime::seeds("SEED", "SEEDS", SEEDS) {
        let mix = if seed.is_multiple_of(2) { EVERYTHING } else { QUIET };
        let Outcome { violation, counts, history } = run(seed, None, mix, STEPS);
        if violation.is_some() || runtime::number("SEED").is_some() {
            println!("{}", history.join("\n"));
        }
        println!("seed {seed}: {counts:?}");
        let replay =
            format!("SEED={seed} cargo test --workspace --test subscriptions every_group -- --nocapture");
        assert!(violation.is_none(), "{violation:?}; replay: {replay}");
        assert!(counts.messages > 0 && counts.commits > 0, "seed {seed} did nothing");
        assert!(mix.traffic == Traffic::Busy || counts.deletions > 0, "seed {seed} deleted no WAL");
    }
}

macro_rules! planted {
    ($($name:ident: $planted:ident, $mix:ident, $steps:ident => $expected:pat $(if $guard:expr)?,)+) => { $(
        #[test]
        fn $name() {
            let Outcome { violation, history, .. } = run(0, Some(Planted::$planted), $mix, $steps);
            let is_expected = matches!(&violation, Some($expected) $(if $guard)?);
            assert!(is_expected, "{}\n{:?}", history.join("\n"), violation);
        }
    )+ };
}

planted! {
    a_token_with_two_owners_is_caught: ReusesTokens, REBALANCES, PLANTED_STEPS_MAX
        => Violation::TwoOwners { .. },
    a_commit_of_a_former_owner_is_caught: CommitsAreNotFenced, REBALANCES, PLANTED_STEPS_MAX
        => Violation::CommitMovedBack { .. },
    a_commit_of_unprocessed_messages_is_caught: CommitsAhead, REBALANCES, PLANTED_STEPS_MAX
        => Violation::CommitCoversUnprocessed { .. },
    a_message_without_its_rows_is_caught: DropsRows, REBALANCES, PLANTED_STEPS_MAX
        => Violation::WrongRows { .. },
    a_repeated_message_is_caught: RepeatsMessages, REBALANCES, PLANTED_STEPS_MAX
        => Violation::OutOfOrder { .. },
    a_lost_wake_up_is_caught: LosesWakeUps, REBALANCES, FEW_STEPS
        => Violation::NotDelivered { .. },
    a_removal_that_is_not_due_is_caught: IgnoresHeartbeats, REBALANCES, FEW_STEPS
        => Violation::RemovedEarly(_),
    a_needless_rebalance_is_caught: MovesWithoutNeed, REBALANCES, FEW_STEPS
        => Violation::MovedWithoutNeed,
    a_start_at_the_first_poll_is_caught: StartsAtFirstPoll, ABSENCES, PLANTED_STEPS_MAX
        => Violation::StartsTooLate { .. },
    an_unreported_gap_is_caught: HidesGaps, ABSENCES, PLANTED_STEPS_MAX
        => Violation::UnreportedGap { .. } | Violation::StartsTooLate { .. },
    a_false_gap_is_caught: InventsGaps, REBALANCES, PLANTED_STEPS_MAX
        => Violation::FalseGap { .. },
    an_unreported_truncation_is_caught: HidesTruncations, POWER_LOSSES, PLANTED_STEPS_MAX
        => Violation::WrongTruncation { .. } | Violation::FalseGap { .. },
    a_reused_version_is_caught: ReusesVersions, POWER_LOSSES, PLANTED_STEPS_MAX
        => Violation::VersionReused { .. } | Violation::RowNumberReused { .. } | Violation::WrongTruncation { .. },
    // Any record may be lost, and the node may notice that itself and refuse to start.
    a_missing_fsync_is_caught: SyncDoesNothing, POWER_LOSSES, PLANTED_STEPS_MAX
        => any if !matches!(any, Violation::Hangs | Violation::Panicked),
}
