//! Snapshots across splits, crashes and failover.

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::{Mirror, ROWS, TABLES, create, lag, split, subscribe, trim, write};
use crate::support::{POLL_INTERVAL, Server, connect, query, wait_for};

#[tokio::test(flavor = "multi_thread")]
async fn a_new_group_after_a_split_reads_only_the_children() {
    let server = Server::start();
    let connection = connect(&server).await;
    create(&connection, "VGROUPS 1").await;
    for value in [1, 2] {
        split(&connection).await;
        for table in 0..TABLES {
            write(&connection, table, 0..5, value).await;
        }
    }
    let (mut mirror, consumer) = (Mirror::default(), subscribe(&connection, "g", "t").await);
    mirror.converge(&connection, &consumer).await;
    assert_eq!((mirror.repeats, mirror.stale, mirror.gaps), (0, 0, 0));
    consumer.commit_all_sync().await.unwrap();
    wait_for("no lag", || async { lag(&connection).await == 0 }).await;

    // A later split is followed through the WAL.
    split(&connection).await;
    for table in 0..TABLES {
        write(&connection, table, 0..5, 3).await;
    }
    mirror.converge(&connection, &consumer).await;
    assert_eq!((mirror.repeats, mirror.stale, mirror.gaps), (0, 0, 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_vgroup_that_is_split_finishes_its_snapshot() {
    let mut server = Server::start();
    let connection = connect(&server).await;
    create(&connection, "VGROUPS 1 WAL_RETENTION_PERIOD 1 WAL_RETENTION_SIZE 1").await;
    let (mut mirror, consumer) = (Mirror::default(), subscribe(&connection, "g", "t").await);
    mirror.take(&consumer, 3).await;
    consumer.close().await.unwrap();
    write(&connection, 0, 0..5, 1).await;
    split(&connection).await;
    for table in 0..TABLES {
        write(&connection, table, 0..3, 2).await;
    }
    query(&connection, "FLUSH DATABASE d").await;
    server.kill();
    server.start_again();

    let connection = connect(&server).await;
    let consumer = subscribe(&connection, "g", "t").await;
    mirror.converge(&connection, &consumer).await;
    assert_eq!((mirror.repeats, mirror.stale, mirror.gaps), (0, 0, 0));
    consumer.commit_all_sync().await.unwrap();
    wait_for("the parent is dropped", || async {
        trim(&connection).await;
        let retired = "SELECT vgroup_id FROM information_schema.ins_vgroups WHERE `state` = 'retired'";
        query(&connection, retired).await.iter().next().is_none()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_copy_converges_under_writes_trims_restarts_and_a_kill() {
    let seed = std::env::var("TIDEMARK_SEED").map_or(21, |seed| seed.parse().unwrap());
    println!("TIDEMARK_SEED={seed}");
    let mut random = StdRng::seed_from_u64(seed);
    let mut server = Server::start();
    let mut connection = connect(&server).await;
    create(&connection, "VGROUPS 2 WAL_RETENTION_PERIOD 1 WAL_RETENTION_SIZE 1").await;
    // More than the steps below can read. A group that has caught up no longer holds the WAL.
    for table in 0..TABLES {
        write(&connection, table, ROWS + 100..ROWS + 2_000, 0).await;
    }
    let (mut mirror, mut consumer) = (Mirror::default(), subscribe(&connection, "g", "t").await);
    mirror.take(&consumer, 1).await;
    let (kill_at, split_at) = (random.random_range(10..40), random.random_range(10..60));
    for step in 1..100 {
        if step == kill_at {
            server.kill_and_restart_on_the_same_port();
            connection = connect(&server).await;
        } else if step == split_at {
            split(&connection).await;
        }
        match random.random_range(0..12) {
            0..4 => {
                let first = random.random_range(0..ROWS + 50);
                write(&connection, random.random_range(0..TABLES + 2), first..first + 20, step).await;
            }
            4 => drop(query(&connection, "FLUSH DATABASE d").await),
            5 => drop(query(&connection, "TRIM DATABASE d").await),
            6 => {
                // What it has not committed comes again.
                consumer.close().await.unwrap();
                consumer = subscribe(&connection, "g", "t").await;
            }
            action => {
                for _ in 0..random.random_range(1..4) {
                    if let Some(message) = consumer.poll(POLL_INTERVAL).await.unwrap() {
                        mirror.apply(&message);
                    }
                }
                if action % 2 == 0 {
                    consumer.commit_all_sync().await.unwrap();
                }
            }
        }
    }
    mirror.converge(&connection, &consumer).await;
    assert_eq!(mirror.gaps, 0);
}

#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_continues_on_the_next_leader() {
    let mut cluster = crate::support::Cluster::start().await;
    let connection = cluster.connect().await;
    create(&connection, "VGROUPS 1 REPLICA 3 WAL_RETENTION_PERIOD 1 WAL_RETENTION_SIZE 1").await;
    let vgroup = "SELECT vgroup_id FROM information_schema.ins_vgroups WHERE db_name = 'd'";
    let vgroup = crate::support::number(&connection, vgroup).await;
    let leader = cluster.leader(u32::try_from(vgroup).unwrap()).await;
    let connection = cluster.connect_to(leader % 3 + 1).await;
    let (mut mirror, consumer) = (Mirror::default(), subscribe(&connection, "g", "t").await);
    mirror.take(&consumer, 3).await;
    write(&connection, 0, 0..5, 1).await;
    trim(&connection).await;

    cluster.kill(leader);
    write(&connection, 0, 5..10, 2).await;
    mirror.converge(&connection, &consumer).await;
    assert_eq!((mirror.repeats, mirror.stale, mirror.gaps), (0, 0, 0));
    assert!(!consumer.offsets_for_time("t", 0).await.unwrap().is_empty());
}
