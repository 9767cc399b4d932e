//! Power loss without an fsync before the answer: the disk keeps what was fsynced, and any part of the rest.

use model::Version;
use wal_sim::{Op, SimDisk, SimFault};

use super::*;
use crate::record::SchemaChange;

fn assert_synced(vnode: &Vnode, what: &str) {
    let positions = vnode.positions();
    assert_eq!(positions.durable, Some(positions.applied), "{what} was answered before its fsync");
}

pub(super) async fn lose_power(vnode: Arc<Vnode>, disk: &SimDisk, seed: u64) {
    disk.crash(seed);
    crash(vnode).await;
}

pub(super) async fn reopen(dir: &Path, disk: &SimDisk) -> Arc<Vnode> {
    Vnode::open(options(dir, database(1)), Arc::new(disk.clone()), clock()).await.unwrap()
}

pub(super) async fn write_each(vnode: &Arc<Vnode>, values: std::ops::Range<i32>) {
    for v in values {
        vnode.write(rows(&[("a", v.into(), v)], Some(1))).await.unwrap();
    }
}

fn values(subscription: &mut Subscription) -> Vec<i32> {
    drain(subscription).into_iter().flat_map(|(_, rows)| rows).filter_map(|row| row.2).collect()
}

#[tokio::test]
async fn control_records_are_fsynced_before_the_answer() {
    let dir = tempfile::tempdir().unwrap();
    let (vnode, _disk) = on_a_small_disk(dir.path()).await;
    assert_synced(&vnode, "CREATE STABLE");
    let stable = StableInfo { comment: Some("c".into()), ..meter() };
    vnode
        .apply_stable(StableDdl::Alter { stable, change: SchemaChange::Options }, Origin::Client)
        .await
        .unwrap();
    assert_synced(&vnode, "ALTER STABLE");
    vnode.apply_topic(TopicDdl::Create(topic(TopicKind::Database, TopicMeta::Without))).await.unwrap();
    assert_synced(&vnode, "CREATE TOPIC");
    own(&vnode, "g", ME, 1).await;
    assert_synced(&vnode, "an owner");
    subscribe(&vnode, OffsetReset::Latest).await;
    assert_synced(&vnode, "the start at latest");
    vnode.drop_group(T, "g").await.unwrap();
    assert_synced(&vnode, "DROP CONSUMER GROUP");
    vnode.apply_topic(TopicDdl::Drop(T)).await.unwrap();
    assert_synced(&vnode, "DROP TOPIC");
    vnode.apply_stable(StableDdl::Drop { uid: METER }, Origin::Client).await.unwrap();
    assert_synced(&vnode, "DROP STABLE");
}

#[tokio::test]
async fn control_record_survives_a_failed_fsync() {
    let dir = tempfile::tempdir().unwrap();
    let (vnode, disk) = on_a_small_disk(dir.path()).await;
    disk.fail_nth(Op::Sync, 0, SimFault::Errno(5));
    with_topic(&vnode, TopicKind::Database, TopicMeta::Without).await;
    lose_power(vnode, &disk, 1).await;
    assert!(reopen(dir.path(), &disk).await.replica.state.read().has_topic(T));
}

#[tokio::test]
async fn surviving_reader_is_told_of_a_truncation_and_gets_every_new_row() {
    let mut outcomes = [0, 0];
    for seed in 0..12 {
        let dir = tempfile::tempdir().unwrap();
        let (vnode, disk) = on_a_small_disk(dir.path()).await;
        with_topic(&vnode, TopicKind::Database, TopicMeta::Without).await;
        write_each(&vnode, 0..20).await;
        let position = vnode.positions().end();
        lose_power(vnode, &disk, seed).await;

        // On a full disk the padding has to wait for the first write that finds room.
        disk.set_capacity((seed % 2 == 0).then_some(0));
        let vnode = reopen(dir.path(), &disk).await;
        let lost = 20 - scan(&vnode).await.len() as u64;
        let resumed = SubscribeRequest { position: Some(position), ..request(OffsetReset::Earliest) };
        let mut survivor = vnode.subscribe(resumed).await.unwrap();
        disk.set_capacity(None);
        write_each(&vnode, 100..130).await;
        // The rows and the new term's first record.
        assert_eq!(vnode.behind(T, "g", Some(position)).lag, Some(31), "seed {seed}");
        if lost > 0 {
            let Read::Batch(notice) = survivor.read(i64::MAX).unwrap() else {
                panic!("seed {seed}: no notice")
            };
            assert!(notice.truncated && notice.rows() == 0, "seed {seed}");
            assert_eq!(notice.skipped, Some((Version(position.0 - lost), position)), "seed {seed}");
        }
        assert_eq!(values(&mut survivor), (100..130).collect::<Vec<_>>(), "seed {seed}");
        assert_eq!(vnode.behind(T, "g", Some(survivor.position())).skipped, lost, "seed {seed}");
        outcomes[usize::from(lost > 0)] += 1;
    }
    assert!(outcomes.iter().all(|count| *count > 0), "{outcomes:?}");
}

#[tokio::test]
async fn ddl_whose_append_fails_reports_the_disk_error() {
    let dir = tempfile::tempdir().unwrap();
    let (vnode, disk) = on_a_small_disk(dir.path()).await;
    disk.fail_nth(Op::Write, 0, SimFault::Errno(28));
    let drop = || vnode.apply_stable(StableDdl::Drop { uid: METER }, Origin::Client);
    assert_eq!(drop().await.unwrap_err().code(), model::Code::NoDiskSpace);
    drop().await.unwrap();
    assert!(vnode.stable(METER).is_none());
}
