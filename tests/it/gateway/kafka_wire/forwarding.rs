//! Fetches from a node that does not lead the partition.

use tokio::task::block_in_place;

use super::raw::{Out, Raw};
use super::{FETCH, fetched, send_fetch};
use crate::support::{Cluster, ClusterOptions, number, query};

const OFFSET_OUT_OF_RANGE: i16 = 1;

/// The first offset and the values of `v` in the next response.
fn values(raw: &mut Raw) -> Result<(i64, Vec<i64>), i16> {
    let records = block_in_place(|| fetched(raw))?;
    let text = String::from_utf8_lossy(&records);
    let values = text.split(r#""v":"#).skip(1).map(|rest| rest.split('}').next().unwrap().parse().unwrap());
    Ok((records.first_chunk().map_or(-1, |first| i64::from_be_bytes(*first)), values.collect()))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_serves_fetches_through_a_seek_and_a_failover() {
    let mut cluster = Cluster::start_with(ClusterOptions { kafka: true, ..ClusterOptions::default() }).await;
    let connection = cluster.connect().await;
    for sql in [
        "CREATE DATABASE d VGROUPS 1 REPLICA 3 KEEP 36500",
        "CREATE TABLE d.t (ts TIMESTAMP, v INT)",
        "CREATE TOPIC p AS SELECT v FROM d.t WHERE v > 0",
        "INSERT INTO d.t VALUES (1, 0) (2, 1) (3, 2)",
    ] {
        query(&connection, sql).await;
    }
    let vgroup = number(&connection, "SELECT vgroup_id FROM information_schema.ins_vgroups").await;
    let leader = cluster.leader(vgroup.try_into().unwrap()).await;
    let follower = leader % 3 + 1;
    let connection = cluster.connect_to(follower).await;
    let mut raw = Raw::login(cluster.node(follower).listener("kafka").unwrap(), "root", "taosdata");
    send_fetch(&mut raw, "p", 0);
    assert_eq!(values(&mut raw), Ok((1, vec![1, 2])));

    // A write ends the wait on the leader.
    send_fetch(&mut raw, "p", 3);
    query(&connection, "INSERT INTO d.t VALUES (4, 3)").await;
    assert_eq!(values(&mut raw), Ok((3, vec![3])));

    // The wait outlasts a short fetch, and the client seeks meanwhile.
    let limits = Out::new().i32(-1).i32(50).i32(1).i32(1 << 20).i8(0);
    raw.send(FETCH, 4, limits.i32(1).string("p").i32(1).i32(0).i64(4).i32(1 << 20));
    assert_eq!(values(&mut raw), Ok((-1, vec![])));
    send_fetch(&mut raw, "p", 5);
    assert_eq!(values(&mut raw), Err(OFFSET_OUT_OF_RANGE));
    send_fetch(&mut raw, "p", 2);
    assert_eq!(values(&mut raw), Ok((2, vec![2, 3])));

    send_fetch(&mut raw, "p", 4);
    cluster.kill(leader);
    query(&connection, "INSERT INTO d.t VALUES (5, 4)").await;
    let mut received = values(&mut raw);
    // The fetch may have ended during the election, empty or with an error that clients retry.
    if !matches!(received, Ok((4.., _)) | Err(OFFSET_OUT_OF_RANGE)) {
        send_fetch(&mut raw, "p", 4);
        received = values(&mut raw);
    }
    assert_eq!(received, Ok((4, vec![4])));
}
