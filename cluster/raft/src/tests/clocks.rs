//! What a wrong clock does to leadership, record times, retention and a restore.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use model::{Clock as _, ClockAgreement, Code, DnodeId, Result};
use parking_lot::Mutex;
use wal::{Kind, Retention, Version};
use wal_sim::SimDisk;

use super::cluster::{Cluster, pass, until};
use super::support::{Bench, LONG, data};
use crate::{ComparedClock, Proposal, RestoreSource, RestoredLog, Until};

const SECOND: i64 = 1_000_000_000;
const HOUR: i64 = 3_600 * SECOND;

/// The time and the verdict, and the grace period.
#[derive(Debug, Default)]
struct Compared(Mutex<(i64, ClockAgreement)>, AtomicI64);

impl ComparedClock for Compared {
    fn reading_ns(&self) -> i64 {
        self.0.lock().0
    }

    fn set_agreement(&self, agreement: ClockAgreement) {
        self.0.lock().1 = agreement;
    }

    fn grace_left_ns(&self) -> i64 {
        self.1.load(Ordering::SeqCst)
    }

    fn hear_of_grace(&self, left_ns: i64) {
        self.1.fetch_max(left_ns, Ordering::SeqCst);
    }
}

/// Gives the nodes clocks that show these hours.
fn compare(cluster: &Cluster, hours: &[i64]) -> Vec<Arc<Compared>> {
    let clocks = cluster.nodes.values().zip(hours).map(|(node, hours)| {
        let clock = Arc::new(Compared(Mutex::new((hours * HOUR, ClockAgreement::Agreed)), AtomicI64::new(0)));
        node.network.compare_clocks(Arc::<Compared>::clone(&clock));
        clock
    });
    clocks.collect()
}

#[tokio::test(start_paused = true)]
async fn an_outvoted_node_hands_over_and_leads_again_only_after_the_correction() -> Result<()> {
    let cluster = Cluster::of_three().await;
    let clocks = compare(&cluster, &[1, 0, 0]);
    until("node 1 hands over", || cluster.group(1).serving_term().err()).await;
    assert_eq!(clocks[0].0.lock().1, ClockAgreement::Outvoted { offset_ms: 3_600_000 });
    assert_eq!(clocks[1].0.lock().1, ClockAgreement::Agreed);
    pass(1).await;
    let leader = cluster.group(cluster.leader().await);
    assert_eq!(leader.transfer_leader(Some(DnodeId(1))).await.unwrap_err().code(), Code::DnodeOffline);
    clocks[0].0.lock().0 = 0;
    pass(1).await;
    leader.transfer_leader(Some(DnodeId(1))).await
}

#[tokio::test(start_paused = true)]
async fn an_outvoted_node_leaves_an_election_to_the_other() {
    for (hours, fit) in [([0, 1, 0], 3), ([0, 0, 1], 2)] {
        let mut cluster = Cluster::of_three().await;
        compare(&cluster, &hours);
        pass(1).await;
        cluster.close(1).await;
        assert_eq!(cluster.leader().await, fit);
    }
}

#[tokio::test(start_paused = true)]
async fn an_outvoted_node_with_the_longest_log_leads_until_another_has_caught_up() {
    let mut cluster = Cluster::of_three().await;
    compare(&cluster, &[0, 1, 0]);
    cluster.close(3).await;
    cluster.write(3).await;
    cluster.close(1).await;
    cluster.open(3).await.unwrap();
    until("node 3 leads", || cluster.group(3).serving_term().ok()).await;
    assert_eq!(cluster.converge().await.bodies().len(), 3);
}

#[tokio::test(start_paused = true)]
async fn the_leader_stays_if_it_is_the_only_voter_or_no_majority_agrees() {
    for (voters, hours) in [(&[1][..], [1, 0, 0]), (&[1, 2, 3], [0, 1, 2])] {
        let cluster = Cluster::new(3).with_voters(voters).await;
        let (clocks, term) = (compare(&cluster, &hours), cluster.status(1).serving_term);
        pass(20).await;
        assert_ne!(clocks[0].0.lock().1.offset_ms(), 0);
        assert_eq!(cluster.status(1).serving_term, term);
        cluster.write(1).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_dead_node_does_not_vouch_for_a_clock_that_jumps_later() {
    let cluster = Cluster::new(3);
    let clocks = compare(&cluster, &[0, 0, 0]);
    pass(1).await;
    cluster.isolate(3);
    pass(3).await;
    clocks[1].0.lock().0 = HOUR;
    pass(1).await;
    assert_eq!(clocks[1].0.lock().1, ClockAgreement::Disputed { offset_ms: 3_600_000 });
}

#[tokio::test(start_paused = true)]
async fn a_node_hears_of_a_grace_period_only_when_it_starts() {
    let cluster = Cluster::new(2);
    let clocks = compare(&cluster, &[0, 0]);
    for left_ns in [HOUR, 2 * HOUR] {
        clocks[0].1.store(left_ns, Ordering::SeqCst);
        pass(1).await;
        assert_eq!(clocks[1].grace_left_ns(), HOUR);
    }
}

#[tokio::test(start_paused = true)]
async fn a_follower_copies_falling_times_from_one_message() -> Result<()> {
    let mut cluster = Cluster::of_three().await;
    cluster.close(3).await;
    for time_ns in [0, HOUR, 0, 2 * HOUR, 0] {
        cluster.group(1).propose(Proposal { time_ns, ..data("x") }).await?;
    }
    cluster.open(3).await?;
    let seen = cluster.converge().await;
    let hours =
        seen.0.iter().filter(|(_, kind, ..)| *kind == Kind::Data).map(|(_, _, time_ns, _)| time_ns / HOUR);
    assert_eq!(Vec::from_iter(hours), [0, 1, 0, 2, 0]);
    assert_eq!(cluster.group(3).log().clock_steps().len(), 2);
    Ok(())
}

#[tokio::test]
async fn nothing_is_deleted_by_age_while_the_clock_is_in_doubt() -> Result<()> {
    let bench = Bench::new(Path::new("/sim"), Arc::new(SimDisk::new()), LONG);
    let (group, _) = bench.open().await?;
    group.propose(data("x")).await?;
    group.roll().await?;
    group.compacted(&group.checkpoint()?).await?;
    bench.clock.advance_ns(2 * HOUR);
    bench.clock.pause_expiry(true);
    assert!(!group.has_expired(Retention::default()));
    assert_eq!(group.trim(Retention::default()).await?.segments, 0);
    bench.clock.pause_expiry(false);
    assert_eq!(group.retain(Retention::default()).await?.segments, 1);
    group.close().await
}

/// Writes a record after each move of the clock, and returns how many a restore to `until_ns` keeps.
async fn restored(moves_ns: &[i64], until_ns: i64) -> Result<u64> {
    let bench = Bench::new(Path::new("/sim"), Arc::new(SimDisk::new()), LONG);
    let (group, _) = bench.open().await?;
    let Version(first) = group.log().next_version();
    for by_ns in moves_ns {
        bench.clock.advance_ns(*by_ns);
        group.propose(Proposal { time_ns: bench.clock.now_ns(), ..data("x") }).await?;
    }
    group.close().await?;
    let now_ns = bench.clock.now_ns();
    let until = Some(Until { time_ns: until_ns, backed_up_ns: now_ns, may_repeat_times: false });
    let source = RestoreSource { dir: "/sim".into(), later_logs: Vec::new(), until, now_ns };
    Ok(RestoredLog::open(&bench.disk, &source, None)?.next_version().0 - first)
}

#[tokio::test]
async fn a_restore_after_one_wrong_reading_keeps_the_right_records_or_refuses() -> Result<()> {
    let moves_ns = [100, 3_700, -3_500, 100, 100].map(|seconds| seconds * SECOND);
    assert_eq!(restored(&moves_ns, 50 * SECOND).await?, 0);
    assert_eq!(restored(&moves_ns, 250 * SECOND).await.unwrap_err().code(), Code::ClockUncertain);
    assert_eq!(restored(&moves_ns, 450 * SECOND).await?, 4);
    Ok(())
}
