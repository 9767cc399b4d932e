//! A table never gets a generated timestamp twice, and their order is that of the WAL.

use super::cluster::Cluster;
use super::*;

const HOUR_MS: i64 = 3_600_000;

async fn start(dir: &Path, clock: &Arc<ManualClock>) -> Arc<Vnode> {
    let vnode = open(dir, clock).await;
    with_meter(&vnode).await;
    vnode
}

/// The values 1 to `count` at consecutive ticks from 0.
fn consecutive(count: i32) -> Vec<Row> {
    (1..=count).map(|v| row("a", i64::from(v) - 1, v)).collect()
}

#[tokio::test]
async fn writes_in_flight_that_propose_one_timestamp_get_consecutive_ones() {
    let dir = tempfile::tempdir().unwrap();
    let vnode = start(dir.path(), &clock()).await;
    let mut pending = Vec::new();
    for v in (1..=20).step_by(2) {
        pending.push(vnode.begin_write(generated("a", 0, &[v, v + 1])).await.unwrap());
    }
    futures::future::try_join_all(pending.into_iter().map(PendingWrite::finish)).await.unwrap();
    assert_eq!(scan(&vnode).await, consecutive(20));
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn timestamps_from_clients_and_other_tables_neither_move_nor_count() {
    let dir = tempfile::tempdir().unwrap();
    let vnode = start(dir.path(), &clock()).await;
    vnode.write(generated("a", 0, &[1, 2])).await.unwrap();
    let mut mixed = rows(&[("a", 0, 7), ("a", 500, 8)], None);
    mixed.blocks.extend(rows(&[("a", 0, 3), ("b", 0, 4)], Some(1)).blocks);
    vnode.write(WriteRequest { generated: vec![1], ..mixed }).await.unwrap();
    crash(vnode).await;

    let vnode = open(dir.path(), &clock()).await;
    vnode.write(generated("a", 0, &[5])).await.unwrap();
    let a = [(0, 7), (1, 2), (2, 3), (3, 5), (500, 8)].map(|(tick, v)| row("a", tick, v));
    assert_eq!(scan(&vnode).await, [&a[..], &[row("b", 0, 4)]].concat());
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn rows_and_reservations_survive_a_checkpoint_and_a_crash() {
    let dir = tempfile::tempdir().unwrap();
    let vnode = start(dir.path(), &clock()).await;
    let request =
        |table: &str| TimesRequest { table: table.into(), as_of_ns: START_NS, ticks: vec![START_MS] };
    vnode.write(generated("a", 0, &[1, 2])).await.unwrap();
    vnode.flush().await.unwrap();
    let reserved = vnode.reserve_times(["b", "c", "b"].map(request).into()).await.unwrap();
    assert_eq!(reserved, [START_MS, START_MS, START_MS + 1]);
    // The only replica has reserved ahead.
    let applied = vnode.positions().applied;
    assert_eq!(vnode.reserve_times(["a", "d"].map(request).into()).await.unwrap(), [START_MS + 2, START_MS]);
    assert_eq!(vnode.positions().applied, applied);
    crash(vnode).await;

    let vnode = open(dir.path(), &clock()).await;
    assert_eq!(vnode.reserve_times(["a", "d"].map(request).into()).await.unwrap(), [START_MS + 101; 2]);
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn the_next_leader_continues_and_stamps_no_resend_again() {
    let cluster = Cluster::start(database(1)).await;
    let (old_node, old) = cluster.leader().await;
    send(&old, 1, &generated("a", 0, &[1, 2])).await.unwrap();
    cluster.isolate(Some(old_node));

    let (_, new) = cluster.leader().await;
    send(&new, 1, &generated("a", 0, &[1, 2])).await.unwrap();
    send(&new, 2, &generated("a", 0, &[3])).await.unwrap();
    assert_eq!(scan(&new).await, consecutive(3));
    cluster.stop().await;
}

#[tokio::test]
async fn the_clock_of_the_sender_changes_neither_the_order_nor_the_time() {
    let dir = tempfile::tempdir().unwrap();
    let vnode = start(dir.path(), &clock()).await;
    for (v, skew_ms) in (1..).zip([HOUR_MS, 0, -HOUR_MS, 5_000, -5_000]) {
        vnode.write(generated("a", skew_ms, &[v])).await.unwrap();
    }
    // The sender's clock is right again, but it continues from its last proposal.
    vnode.write(WriteRequest { as_of_ns: Some(START_NS), ..generated("a", HOUR_MS, &[6]) }).await.unwrap();
    assert_eq!(scan(&vnode).await, consecutive(6));
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn a_table_stays_ahead_after_a_small_jump_of_the_clock_and_returns_after_a_large_one() {
    let (dir, clock) = (tempfile::tempdir().unwrap(), clock());
    let vnode = start(dir.path(), &clock).await;
    for (table, jump_ms) in [("b", 24 * HOUR_MS), ("a", HOUR_MS)] {
        clock.advance_ns(jump_ms * 1_000_000);
        vnode.write(generated(table, jump_ms, &[1])).await.unwrap();
        clock.advance_ns(-jump_ms * 1_000_000);
        vnode.write(generated(table, 0, &[2])).await.unwrap();
    }
    crash(vnode).await;

    let vnode = open(dir.path(), &clock).await;
    vnode.write(generated("b", 0, &[3])).await.unwrap();
    let expected =
        [("a", HOUR_MS, 1), ("a", HOUR_MS + 1, 2), ("b", 0, 2), ("b", 1, 3), ("b", 24 * HOUR_MS, 1)];
    assert_eq!(scan(&vnode).await, expected.map(|(table, tick, v)| row(table, tick, v)));
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn a_table_skips_the_times_that_it_has_used_before_a_step_back_of_the_clock() {
    let (dir, clock) = (tempfile::tempdir().unwrap(), clock());
    let mut vnode = start(dir.path(), &clock).await;
    // Right, a day ahead, right again, and at the same time a day later. Then a day behind, where it has been before.
    let mut before_ms = 0;
    for (v, now_ms) in (1..).zip([0, 24 * HOUR_MS, 1, 24 * HOUR_MS, 0]) {
        clock.advance_ns((now_ms - std::mem::replace(&mut before_ms, now_ms)) * 1_000_000);
        vnode.write(generated("a", now_ms, &[v])).await.unwrap();
        if v % 2 == 1 {
            vnode.flush().await.unwrap();
        }
        crash(vnode).await;
        vnode = open(dir.path(), &clock).await;
    }
    let expected = [(0, 1), (1, 3), (2, 5), (24 * HOUR_MS, 2), (24 * HOUR_MS + 1, 4)];
    assert_eq!(scan(&vnode).await, expected.map(|(tick, v)| row("a", tick, v)));
    vnode.close().await.unwrap();
}
