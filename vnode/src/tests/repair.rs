//! Repair of time buckets between replicas that flush and compact at different times.

use std::collections::BTreeMap;

use model::{Code, DnodeId};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use store::{BucketKey, bucket_of};
use wal_sim::{Op, SimFault};

use super::cluster::{Cluster, NODES};
use super::power_loss::{lose_power, reopen};
use super::*;
use crate::record::SchemaChange;

const SEEDS: u64 = 3;
const ROUNDS: i64 = 4;
const TABLES: [&str; 3] = ["a", "b", "c"];

/// The first tick, after the start, that the tests use in the `age`th bucket from the newest.
fn tick_in(age: i64) -> i64 {
    -age * database(1).options.duration_ticks()
}

fn key_of(age: i64) -> BucketKey {
    (METER, bucket_of(START_MS + tick_in(age), database(1).options.duration_ticks()))
}

async fn delete(vnode: &Vnode, first: i64, last: i64) {
    let range = TimeRange { first: START_MS + first, last_inclusive: START_MS + last };
    let request = DeleteRequest {
        target: DeleteTarget::Stable(METER),
        range,
        origin: Origin::Client,
        fence: None,
        ack: crate::Ack::Durable,
    };
    vnode.delete(request).await.unwrap();
}

/// Flips a bit in the oldest file of a bucket, and lets the vnode find it.
async fn damage(vnode: &Vnode, dir: &Path, key: BucketKey) {
    let Some(file) = vnode.data_files().into_iter().find(|file| (file.owner, file.bucket) == key) else {
        return;
    };
    // Compaction may have removed it since.
    let Some(_pinned) = vnode.replica.state.read().store.pin_file(&file.name) else { return };
    let path = dir.join(checkpoint::DATA_DIR).join(&file.name);
    let mut bytes = std::fs::read(&path).unwrap();
    bytes[10] ^= 1;
    let file = std::fs::OpenOptions::new().write(true).open(&path).unwrap();
    std::os::unix::fs::FileExt::write_all_at(&file, &bytes[10..11], 10).unwrap();
    vnode.scrub_now().await.unwrap();
}

struct Model {
    cluster: Cluster,
    chance: ChaCha8Rng,
    rows: BTreeMap<(&'static str, i64), i32>,
}

impl Model {
    async fn steps(&mut self, count: usize) {
        for _ in 0..count {
            self.step().await;
        }
    }

    async fn step(&mut self) {
        let (_, leader) = self.cluster.leader().await;
        let replica = Arc::clone(&self.cluster.vnodes[&NODES[self.chance.random_range(0..NODES.len())]]);
        let table = TABLES[self.chance.random_range(0..TABLES.len())];
        let offset: i64 = self.chance.random_range(0..6);
        match self.chance.random_range(0..12) {
            0..=4 => {
                let v: i32 = self.chance.random_range(0..1_000);
                let written = [2, 1, 0].map(|age| (table, tick_in(age) + offset, v));
                let mut request = rows(&written, Some(1));
                // An older row then supplies the note.
                if self.chance.random() {
                    request.blocks[0].columns.truncate(2);
                }
                leader.write(request).await.unwrap();
                self.rows.extend(written.map(|(table, tick, v)| ((table, tick), v)));
            }
            5..=6 => {
                let age: i64 = self.chance.random_range(0..3);
                // The leader reads the rows to count them.
                if leader.damaged_buckets().contains(&key_of(age)) {
                    return;
                }
                let first = tick_in(age) + offset;
                delete(&leader, first, first + 1).await;
                self.rows.retain(|(_, tick), _| !(first..=first + 1).contains(tick));
            }
            7 => {
                leader.drop_tables(vec![DropTable { name: table.into(), if_exists: true }]).await.unwrap();
                self.rows.retain(|(name, _), _| *name != table);
            }
            8..=10 => replica.flush().await.unwrap(),
            _ => replica.compact(TimeRange::ALL, &Arc::default()).await.unwrap(),
        }
    }

    /// Returns the number of copies that it took.
    async fn repair(&mut self, node: DnodeId, source: DnodeId) -> usize {
        let [vnode, source] = [node, source].map(|node| Arc::clone(&self.cluster.vnodes[&node]));
        let mut copies = 0;
        while let Some(key) = vnode.damaged_buckets().pop_first() {
            assert!(copies == 0, "the copy has left damage in {key:?}");
            let (repair, staged) = (vnode.begin_repair(key).unwrap(), tempfile::tempdir().unwrap());
            self.steps(3).await;
            let copy = source.export_bucket(repair.request(), staged.path()).await.unwrap();
            self.steps(4).await;
            repair.install(copy, staged.path().to_owned()).await.unwrap();
            copies += 1;
        }
        copies
    }

    async fn check(&self, seed: u64) {
        self.cluster.converge().await;
        let expected = Vec::from_iter(self.rows.iter().map(|((table, tick), v)| row(table, *tick, *v)));
        let (_, leader) = self.cluster.leader().await;
        let version = leader.begin_check().await.unwrap();
        let mut hashes = Vec::new();
        for (node, vnode) in &self.cluster.vnodes {
            assert_eq!(scan(vnode).await, expected, "seed {seed}, dnode {node}");
            hashes.push(vnode.digest(version).await.unwrap().hash);
        }
        assert!(hashes.iter().all(|hash| *hash == hashes[0]), "seed {seed}: {hashes:?}");
    }
}

#[tokio::test]
async fn three_damaged_replicas_become_whole_while_rows_change() {
    let mut copies = 0;
    for seed in 0..SEEDS {
        let (cluster, chance) = (Cluster::start(database(1)).await, ChaCha8Rng::seed_from_u64(seed));
        let mut model = Model { cluster, chance, rows: BTreeMap::new() };
        for round in 0..ROUNDS {
            model.steps(12).await;
            for (age, node) in (round..).zip(NODES) {
                let dir = model.cluster.dir(node, model.cluster.vgroup);
                damage(&model.cluster.vnodes[&node], &dir, key_of(age % 3)).await;
            }
            for (at, node) in NODES.into_iter().enumerate() {
                copies += model.repair(node, NODES[(at + 1) % NODES.len()]).await;
            }
            model.check(seed).await;

            let (leader, _) = model.cluster.leader().await;
            let (follower, _) = model.cluster.other_than(leader);
            model.cluster.vnodes.remove(&follower).unwrap().discard().await;
            model.cluster.open(follower).await;
            model.check(seed).await;
        }
        model.cluster.stop().await;
    }
    assert!(copies >= 10, "{copies}");
}

/// Two flushed rows in the bucket of `age`, and a copy of it from the vnode itself.
async fn copied(vnode: &Arc<Vnode>, age: i64, into: &Path) -> (BucketRepair, BucketCopy) {
    vnode.write(rows(&[("a", tick_in(age), 1), ("a", tick_in(age) + 1, 2)], Some(1))).await.unwrap();
    vnode.flush().await.unwrap();
    let repair = vnode.begin_repair(key_of(age)).unwrap();
    let copy = vnode.export_bucket(repair.request(), into).await.unwrap();
    (repair, copy)
}

#[tokio::test]
async fn a_power_loss_at_any_step_leaves_the_old_files_or_the_new_one() {
    let mut outcomes = [0, 0];
    for op in [Op::Rename, Op::SyncDir, Op::Write, Op::Sync] {
        for nth in 0..4 {
            let dir = tempfile::tempdir().unwrap();
            let (vnode, disk) = on_a_small_disk(dir.path()).await;
            let staged = dir.path().join("staged");
            let (repair, copy) = copied(&vnode, 0, &staged).await;
            disk.fail_nth(op, nth, SimFault::Errno(5));
            outcomes[usize::from(repair.install(copy, staged).await.is_ok())] += 1;
            disk.clear_faults();
            lose_power(vnode, &disk, nth).await;
            let vnode = reopen(dir.path(), &disk).await;
            assert_eq!(scan(&vnode).await, [row("a", 0, 1), row("a", 1, 2)], "{op:?} {nth}");
            vnode.discard().await;
        }
    }
    assert!(outcomes.iter().all(|count| *count > 0), "{outcomes:?}");
}

#[tokio::test]
async fn a_copy_does_not_bring_back_a_row_that_only_the_memtable_had() {
    let [dir, source_dir, staged] = [(); 3].map(|()| tempfile::tempdir().unwrap());
    // Both get the same log.
    let (vnode, source) = (open(dir.path(), &clock()).await, open(source_dir.path(), &clock()).await);
    for replica in [&vnode, &source] {
        with_meter(replica).await;
        replica.write(rows(&[("a", 0, 1)], Some(1))).await.unwrap();
        replica.flush().await.unwrap();
        replica.write(rows(&[("a", 5, 2)], Some(1))).await.unwrap();
    }
    let repair = vnode.begin_repair(key_of(0)).unwrap();
    let copy = source.export_bucket(repair.request(), staged.path()).await.unwrap();
    // After the flush, no local file needs the tombstone.
    delete(&vnode, 5, 5).await;
    vnode.flush().await.unwrap();
    repair.install(copy, staged.path().to_owned()).await.unwrap();
    assert_eq!(scan(&vnode).await, [row("a", 0, 1)]);
    crash(vnode).await;
    let vnode = open(dir.path(), &clock()).await;
    assert_eq!(scan(&vnode).await, [row("a", 0, 1)]);
    vnode.close().await.unwrap();
    source.close().await.unwrap();
}

#[tokio::test]
async fn a_copy_does_not_undo_expiry_a_changed_type_or_a_drop() {
    for change in ["expiry", "type", "drop"] {
        let (dir, staged) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let vnode = open(dir.path(), &clock()).await;
        with_meter(&vnode).await;
        let (repair, copy) = copied(&vnode, 9, staged.path()).await;
        match change {
            "expiry" => {
                let mut shorter = database(1);
                shorter.options.keep_minutes = [shorter.options.duration_minutes * 3; 3];
                vnode.alter(Arc::new(shorter));
                vnode.tick().await.unwrap();
                assert_eq!(vnode.counts().files, 0);
            }
            "type" => {
                let (mut stable, data_type) = (meter(), DataType::BigInt);
                let schema = Arc::make_mut(&mut stable.schema);
                schema.columns[1] = schema.columns[1].modified(data_type).unwrap();
                schema.version.0 += 1;
                let change = SchemaChange::ModifyColumn { name: "v".into(), data_type };
                vnode.apply_stable(StableDdl::Alter { stable, change }, Origin::Client).await.unwrap();
            }
            _ => {
                vnode.apply_stable(StableDdl::Drop { uid: METER }, Origin::Client).await.unwrap();
            }
        }
        let before = vnode.digest(vnode.begin_check().await.unwrap()).await.unwrap();
        repair.install(copy, staged.path().to_owned()).await.unwrap();
        let after = vnode.digest(vnode.begin_check().await.unwrap()).await.unwrap();
        assert_eq!((after.hash, after.rows), (before.hash, before.rows), "{change}");
        assert_eq!(vnode.counts().files, usize::from(change == "type"), "{change}");
        vnode.close().await.unwrap();
    }
}

#[tokio::test]
async fn a_damaged_bucket_is_neither_sent_nor_installed() {
    let (dir, staged) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let vnode = open(dir.path(), &clock()).await;
    with_meter(&vnode).await;
    let (repair, copy) = copied(&vnode, 0, staged.path()).await;
    let (request, files) = (repair.request(), vnode.data_files());
    assert_eq!(vnode.begin_repair(key_of(1)).unwrap_err().code(), Code::Conflict);
    let received = std::fs::read_dir(staged.path()).unwrap().next().unwrap().unwrap().path();
    std::fs::write(received, b"PAR1").unwrap();
    assert_eq!(repair.install(copy, staged.path().to_owned()).await.unwrap_err().code(), Code::Damaged);
    assert_eq!(vnode.data_files(), files);

    damage(&vnode, dir.path(), key_of(0)).await;
    assert_eq!(vnode.export_bucket(request, staged.path()).await.unwrap_err().code(), Code::Damaged);
    vnode.close().await.unwrap();
}
