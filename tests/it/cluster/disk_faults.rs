//! The chaos test's disks that rot, hang and fill. Each function injects a fault, checks its effect and lifts it.
//!
//! A fault that needs a known layout makes the database `probe`. The workload runs beside it on the same disks.

use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use client::{Code, Connection};
use parking_lot::Mutex;
use rand::RngExt as _;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom as _, SliceRandom as _};

use super::http::status;
use super::{assert_replicas_agree, get, hosts, live_vgroups, metric, repair, repeat, rest};
use crate::support::{
    Cluster, SlowSync, SmallDisk, consumer, next_message, number, query, sql_refusal, tidemark, wait_for,
};

const PROBE: &str = "probe";
const TOPIC: &str = "rows_of_probe";
/// The sum of the rows that [`repair::fill`] writes.
const FILLED_SUM: i64 = 6;
const INSERT: &str = "INSERT INTO probe.n VALUES (1000, 10)";
const INSERTED_SUM: i64 = FILLED_SUM + 10;
/// The filter keeps the answer from coming from the statistics of the files.
const SUM: &str = "SELECT SUM(v) FROM probe.n WHERE v * v > 0";
/// Longer than an election takes.
const ELECTION_WAIT: Duration = Duration::from_secs(5);
/// The size of a block header, and the alignment of blocks, as in `docs/internals/wal-format.md`.
const BLOCK_BYTES: usize = 64;

/// Flips any bit in any file of one of the victim's replicas.
pub async fn flip_any_bit(cluster: &mut Cluster, victim: u32, rng: &mut StdRng) {
    let replicas = Cluster::replicas(&cluster.connect().await).await;
    let is_replicated = |vgroup| replicas.iter().filter(|replica| replica.vgroup == vgroup).count() > 1;
    let own = replicas.iter().filter(|replica| replica.dnode == victim && is_replicated(replica.vgroup));
    let dirs = own.map(|replica| format!("vnode/{}", replica.vgroup)).chain(["mnode".to_owned()]);
    cluster.kill(victim);
    let root = cluster.node(victim).data_dir();
    let mut files = Vec::from_iter(dirs.flat_map(|dir| nonempty_files(&root.join(dir))));
    files.sort();
    if let Some(file) = files.choose(rng) {
        let bytes = std::fs::read(file).unwrap();
        // An open segment may be mostly preallocated zeros, which would get nearly all the flips.
        let last_used = bytes.iter().rposition(|&byte| byte != 0).filter(|_| rng.random_bool(0.8));
        let at = rng.random_range(0..=last_used.unwrap_or(bytes.len() - 1));
        flip(file, at as u64, rng);
    }
    cluster.restart(victim);
    await_repair(cluster, &[victim]).await;
}

/// Two replicas have an acknowledged row. One finds it damaged, and meets the third before the other returns.
pub async fn flip_last_record(cluster: &mut Cluster, rng: &mut StdRng) {
    let vgroup = repair::fill(cluster, PROBE).await;
    let mut dnodes = hosts(&cluster.connect().await, vgroup).await;
    dnodes.shuffle(rng);
    let [intact, damaged, behind] = dnodes[..] else { panic!("the replicas are on {dnodes:?}") };
    cluster.kill(behind);
    repeat(&cluster.connect_to(intact).await, INSERT).await;
    cluster.kill(intact);
    cluster.kill(damaged);
    let (segment, at) = last_record(&cluster.node(damaged).data_dir().join(format!("vnode/{vgroup}/wal")));
    flip(&segment, at, rng);
    cluster.restart(damaged);
    cluster.restart(behind);
    tokio::time::sleep(ELECTION_WAIT).await;
    cluster.restart(intact);
    drop_probe(cluster, INSERTED_SUM).await;
}

/// Damages another time bucket on each replica, so that none is whole.
pub async fn flip_buckets(cluster: &mut Cluster, rng: &mut StdRng) {
    let vgroup = repair::fill(cluster, PROBE).await;
    let mut dnodes = hosts(&cluster.connect().await, vgroup).await;
    dnodes.shuffle(rng);
    for (bucket, &dnode) in (1..).zip(&dnodes) {
        repair::damage(cluster, dnode, vgroup, bucket);
        cluster.restart(dnode);
        cluster.await_healthy().await;
    }
    await_repair(cluster, &dnodes).await;
    drop_probe(cluster, FILLED_SUM).await;
}

/// Hangs the fsyncs of a leader, which must lose its leaderships.
pub async fn hang_sync(cluster: &mut Cluster, syncs: &SlowSync) {
    let vgroup = repair::fill(cluster, PROBE).await;
    let victim = cluster.leader(vgroup).await;
    let other = cluster.up().into_iter().find(|&id| id != victim).unwrap();
    let connection = cluster.connect_to(other).await;
    let mut vgroups = live_vgroups(&connection, "d").await;
    vgroups.push(vgroup);
    let (hung, healthy) = (cluster.node(victim), cluster.node(other));
    let hang = syncs.hang(hung);
    wait_for("the hung node is not ready", || async { status(&get(hung, "/ready")) == 503 }).await;
    wait_for("other replicas lead", || async {
        let mut replicas = Cluster::replicas(&connection).await;
        replicas.retain(|replica| replica.dnode != victim && replica.status == "leader");
        vgroups.iter().all(|&vgroup| replicas.iter().any(|replica| replica.vgroup == vgroup))
    })
    .await;
    for sql in [INSERT, "CREATE OR REPLACE VIEW d.latest AS SELECT 0"] {
        wait_for(sql, || async { rest(healthy, sql).is_ok() }).await;
    }
    drop(hang);
    wait_for("the node is ready again", || async { status(&get(hung, "/ready")) == 200 }).await;
    drop_probe(cluster, INSERTED_SUM).await;
}

/// Another program fills the disk of every node. Rows are refused, but elections, queries, consumers and DROP work.
pub async fn fill_all(cluster: &mut Cluster) {
    let mut disks = Vec::new();
    for id in cluster.up() {
        cluster.terminate(id);
        disks.push((id, SmallDisk::mount_with_room(cluster.node(id))));
        cluster.restart(id);
        cluster.await_healthy().await;
    }
    let vgroup = repair::fill(cluster, PROBE).await;
    let connection = cluster.connect().await;
    query(&connection, &format!("CREATE TOPIC {TOPIC} AS SELECT v FROM probe.n")).await;
    // A server gains space when it flushes or deletes held segments, so its disk may have to be filled again.
    let ballast = Mutex::new(Vec::new());
    wait_for("all disks are full, and rows are refused", || async {
        let mut with_room = cluster.up();
        with_room.retain(|&id| metric(cluster.node(id), "disk_full") != Some(1.0));
        ballast.lock().extend(with_room.iter().filter_map(|&id| SmallDisk::occupy(cluster.node(id))));
        // The row does not change the sum, in case an attempt is accepted.
        let refusal = sql_refusal(&connection, "INSERT INTO probe.n VALUES (1000, 0)").await;
        refusal == Some(Code::NoDiskSpace) && with_room.is_empty()
    })
    .await;
    let leader = cluster.leader(vgroup).await;
    cluster.kill(leader);
    repeat(&cluster.connect().await, SUM).await;
    cluster.restart(leader);
    cluster.await_healthy().await;
    let connection = cluster.connect().await;
    assert_eq!(number(&connection, SUM).await, FILLED_SUM);
    consume_probe(&connection).await;
    repeat(&connection, &format!("DROP TOPIC IF EXISTS {TOPIC}")).await;
    repeat(&connection, "DROP DATABASE IF EXISTS probe").await;

    drop(ballast);
    for (id, disk) in disks {
        cluster.terminate(id);
        disk.unmount(cluster.node(id));
        cluster.restart(id);
        cluster.await_healthy().await;
    }
}

/// A new group joins, gets a message and commits it.
async fn consume_probe(connection: &Connection) {
    let settings = [("auto.offset.reset", "earliest"), ("enable.auto.commit", "false")];
    let consumer = consumer(connection, PROBE, &settings);
    consumer.subscribe([TOPIC]).await.expect("a subscription");
    let message = next_message(&consumer).await;
    consumer.commit_sync(&message).await.expect("a commit");
    consumer.close().await.expect("a consumer leaves a working cluster");
}

/// Scrubs, and waits until the files of these nodes are whole. The next fault may destroy the other copies.
async fn await_repair(cluster: &mut Cluster, dnodes: &[u32]) {
    cluster.await_healthy().await;
    let connection = cluster.connect().await;
    repeat(&connection, "SCRUB").await;
    let busy =
        "SELECT dnode_id FROM information_schema.ins_scrubs WHERE status = 'running' OR damaged_replicas > 0";
    let is_whole = |&id: &u32| {
        tidemark().arg("verify").arg(cluster.node(id).data_dir()).output().unwrap().status.success()
    };
    wait_for("the damage is repaired", || async {
        query(&connection, busy).await.is_empty() && dnodes.iter().all(is_whole)
    })
    .await;
    cluster.await_healthy().await;
}

async fn drop_probe(cluster: &mut Cluster, sum: i64) {
    cluster.await_healthy().await;
    let connection = cluster.connect().await;
    assert_eq!(number(&connection, SUM).await, sum);
    assert_replicas_agree(&connection, PROBE).await;
    repeat(&connection, "DROP DATABASE IF EXISTS probe").await;
}

fn nonempty_files(path: &Path) -> Vec<PathBuf> {
    match std::fs::read_dir(path) {
        Ok(entries) => entries.flat_map(|entry| nonempty_files(&entry.unwrap().path())).collect(),
        Err(_) => Vec::from_iter(path.metadata().is_ok_and(|file| file.len() > 0).then(|| path.to_owned())),
    }
}

/// The segment with the last record of a WAL, and the offset of its body, or of its header if it has none.
fn last_record(wal_dir: &Path) -> (PathBuf, u64) {
    let disk: Arc<dyn wal::Disk> = Arc::new(wal::StdDisk);
    let last = wal::verify(&disk, wal_dir).unwrap().into_iter().rfind(|segment| segment.records > 0).unwrap();
    let (bytes, end) = (std::fs::read(&last.file).unwrap(), last.bytes as usize);
    let header = bytes[..end].chunks(BLOCK_BYTES).rposition(|chunk| chunk.starts_with(b"TWR1")).unwrap();
    (last.file, ((header + 1) * BLOCK_BYTES).min(end - 1) as u64)
}

fn flip(path: &Path, at: u64, rng: &mut StdRng) {
    let bit: u32 = rng.random_range(0..8);
    eprintln!("flipping bit {bit} of byte {at} in {}", path.display());
    let file = std::fs::OpenOptions::new().read(true).write(true).open(path).unwrap();
    let mut byte = [0_u8];
    file.read_exact_at(&mut byte, at).unwrap();
    file.write_all_at(&[byte[0] ^ (1 << bit)], at).unwrap();
}
