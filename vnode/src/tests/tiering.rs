//! The life cycle of remote files.

use std::collections::BTreeSet;
use std::path::PathBuf;

use model::{Code, DnodeId};
use store::cold::{ColdTier, MemoryStore, StoreFault, TierOptions};
use store::{DiskSize, FileMeta, bucket_in_name, data_file_name};
use wal::Disk;

use super::cluster::eventually;
use super::table_keep::set_keep;
use super::*;
use crate::held_space::HeldSpace;

pub(super) const DAY_MS: i64 = 86_400_000;
/// With a DURATION of 10 days, its bucket is past the SS_KEEPLOCAL of a [`Site`].
const OLD_MS: i64 = -30 * DAY_MS;
const MINUTE_NS: i64 = 60_000_000_000;

/// A node with a cold store in memory, and a database whose files move after 10 days.
pub(super) struct Site {
    root: tempfile::TempDir,
    disk: Arc<dyn Disk>,
    pub(super) clock: Arc<ManualClock>,
    pub(super) database: DatabaseInfo,
    pub(super) store: MemoryStore,
    tier: Arc<ColdTier>,
    space: Arc<HeldSpace>,
}

impl Site {
    pub(super) fn new(disk: Arc<dyn Disk>, file_bytes_min: u64) -> Self {
        let (root, store, mut database) = (tempfile::tempdir().unwrap(), MemoryStore::default(), database(1));
        database.options.ss_keep_local_minutes = Some(10 * 1_440);
        let options = TierOptions { file_bytes_min, ..TierOptions::new(Some(1), root.path().join("cache")) };
        let tier = ColdTier::open(options, Arc::new(store.clone()), Arc::new(StdDisk), None).unwrap();
        Self { root, disk, clock: clock(), database, store, tier, space: Arc::default() }
    }

    fn dir(&self, name: &str) -> PathBuf {
        self.root.path().join(name)
    }

    pub(super) async fn open(&self, name: &str, vgroup: u32) -> Arc<Vnode> {
        // The checkpoint is there also if the disk is simulated.
        std::fs::create_dir_all(self.dir(name)).unwrap();
        let options = VnodeOptions {
            vgroup: VgroupId(vgroup),
            cold: Some(Arc::clone(&self.tier)),
            space: Arc::clone(&self.space),
            ..options(&self.dir(name), self.database.clone())
        };
        Vnode::open(options, Arc::clone(&self.disk), Arc::clone(&self.clock) as _).await.unwrap()
    }

    pub(super) async fn create(&self, name: &str) -> Arc<Vnode> {
        let vnode = self.open(name, 2).await;
        with_meter(&vnode).await;
        vnode
    }

    /// Opens a vnode again, with nothing in any cache.
    pub(super) async fn restart(&self, name: &str, vnode: Arc<Vnode>) -> Arc<Vnode> {
        vnode.discard().await;
        drop(vnode);
        self.tier.shrink_cache(u64::MAX);
        self.open(name, 2).await
    }

    /// Waits until the data directory has only what the manifest lists.
    pub(super) async fn assert_tidy(&self, name: &str, vnode: &Vnode) {
        let is_tidy = || {
            let listed = self.disk.list(&self.dir(name).join(checkpoint::DATA_DIR)).unwrap();
            BTreeSet::from_iter(listed.into_iter().map(|entry| entry.name))
                == BTreeSet::from_iter(vnode.data_files().iter().map(FileMeta::local_name))
        };
        eventually("the directory to match the manifest", || is_tidy().then_some(())).await;
    }

    /// A vnode with one remote file of [`old_rows`].
    async fn with_remote_file(&self, name: &str) -> Arc<Vnode> {
        let vnode = self.create(name).await;
        vnode.write(rows(&old_rows(), Some(1))).await.unwrap();
        assert_eq!(vnode.migrate(Direction::ToCold).await.unwrap().files, 1);
        vnode
    }
}

fn site() -> Site {
    Site::new(Arc::new(StdDisk), 0)
}

/// Enough for a file that is larger than its stub.
fn old_rows() -> Vec<(&'static str, i64, i32)> {
    let value = |n: i64| i32::try_from(n * n * 7_919 % 9_999_991).unwrap();
    let of = |table: &'static str, first: i64| (0..1_500).map(move |n| (table, OLD_MS + n, value(first + n)));
    of("a", 0).chain(of("b", 1_500)).collect()
}

fn expected(rows: &[(&str, i64, i32)]) -> Vec<Row> {
    rows.iter().map(|(table, tick, v)| row(table, *tick, *v)).collect()
}

fn first_key(vnode: &Vnode) -> String {
    vnode.data_files()[0].remote.unwrap().object.key(0)
}

async fn write_file(vnode: &Arc<Vnode>, written: &[(&str, i64, i32)]) {
    vnode.write(rows(written, Some(1))).await.unwrap();
    vnode.flush().await.unwrap();
}

#[tokio::test]
async fn the_timer_moves_only_old_quiet_and_large_buckets_by_a_trusted_clock() {
    let site = Site::new(Arc::new(StdDisk), 12 << 10);
    let vnode = site.create("v").await;
    let recent = Vec::from_iter(old_rows().into_iter().map(|(table, tick, v)| (table, tick - OLD_MS, v)));
    for written in [old_rows(), recent, vec![("a", 2 * OLD_MS, 1)]] {
        write_file(&vnode, &written).await;
    }
    let moved_after = async |minutes: i64| {
        site.clock.advance_ns(minutes * MINUTE_NS);
        vnode.mover.run_due().await.unwrap().files
    };
    assert_eq!([moved_after(0).await, moved_after(59).await], [0, 0]);
    write_file(&vnode, &[("c", OLD_MS, 1)]).await;
    assert_eq!([moved_after(1).await, moved_after(59).await], [0, 0], "a new file restarts the hour");

    site.clock.pause_expiry(true);
    assert_eq!(moved_after(1).await, 0);
    assert_eq!(vnode.migrate(Direction::ToCold).await.unwrap_err().code(), Code::ExpiryPaused);
    site.clock.pause_expiry(false);
    assert_eq!([moved_after(0).await, moved_after(60).await], [1, 0]);

    let (counts, files) = (vnode.counts(), vnode.data_files());
    let remote = files.iter().find(|file| file.remote.is_some()).unwrap();
    assert_eq!((remote.rows, counts.files, counts.remote_files), (3_001, 3, 1), "it was compacted first");
    assert_eq!(counts.remote_bytes, remote.bytes);
    assert!(counts.file_bytes < files.iter().map(|file| file.bytes).sum::<u64>());
    site.assert_tidy("v", &vnode).await;
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn the_maintenance_task_starts_a_move() {
    let site = site();
    let vnode = site.create("v").await;
    write_file(&vnode, &[("a", OLD_MS, 1)]).await;
    eventually("a remote file", || {
        site.clock.advance_ns(60 * MINUTE_NS);
        vnode.mover.skip_delay();
        vnode.maintenance.wake();
        (vnode.counts().remote_files == 1).then_some(())
    })
    .await;
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn ssmigrate_names_a_bucket_that_waits_for_a_repair_and_moves_the_others() {
    let site = site();
    let vnode = site.with_remote_file("v").await;
    let name = vnode.data_files().remove(0).name;
    site.store.replace(&first_key(&vnode), None);
    vnode.check_objects(false).await.unwrap();
    write_file(&vnode, &[("a", OLD_MS, 1), ("a", OLD_MS + 10 * DAY_MS, 1)]).await;
    let error = vnode.migrate(Direction::ToCold).await.unwrap_err();
    assert!(error.code() == Code::ColdObjectLost && error.message().contains(&name), "{error}");
    assert_eq!((vnode.counts().files, vnode.counts().remote_files), (3, 2));
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn compact_downloads_nothing_while_the_clock_is_in_doubt() {
    let site = site();
    let vnode = site.with_remote_file("v").await;
    write_file(&vnode, &[("c", OLD_MS, 1)]).await;
    site.clock.pause_expiry(true);
    let error = vnode.compact(TimeRange::ALL, &Arc::default()).await.unwrap_err();
    assert_eq!(error.code(), Code::ExpiryPaused);
    assert_eq!((vnode.counts().files, vnode.counts().remote_files), (2, 1));

    site.clock.pause_expiry(false);
    vnode.compact(TimeRange::ALL, &Arc::default()).await.unwrap();
    assert_eq!((vnode.counts().files, vnode.counts().remote_files), (1, 1));
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn to_local_leaves_the_headroom_of_the_disk() {
    let mut site = site();
    // Its headroom is 1 MiB.
    let disk = DiskSize { free_bytes: 1 << 20, total_bytes: 16 << 20 };
    site.space = Arc::new(HeldSpace::new(None, Arc::new(move || Some(disk))));
    let vnode = site.with_remote_file("v").await;
    assert_eq!(vnode.migrate(Direction::ToLocal).await.unwrap_err().code(), Code::NoDiskSpace);
    assert_eq!((vnode.counts().remote_files, site.store.requests().gets), (1, 0));
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn to_local_does_not_succeed_during_a_split() {
    let site = site();
    let vnode = site.with_remote_file("v").await;
    vnode.seal().await.unwrap();
    let error = vnode.migrate(Direction::ToLocal).await.unwrap_err();
    assert!(error.message().contains("is being split"), "{error}");
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn a_lone_file_without_piece_checksums_moves_and_its_object_is_checked() {
    let site = site();
    let vnode = site.with_remote_file("v").await;
    let key = first_key(&vnode);
    let object = site.store.objects()[&key].clone();
    assert!(!object.windows(8).any(|bytes| bytes == b"TIDECRC1"));

    site.store.replace(&key, Some(object.iter().map(|byte| byte ^ 1).collect()));
    vnode.scrub_now().await.unwrap();
    vnode.check_objects(false).await.unwrap();
    assert!(verify_files(&site.disk, &site.dir("v")).unwrap()[0].fault.is_none());
    assert_eq!((vnode.lost_files().len(), site.store.requests().gets), (0, 0));
    assert!(vnode.scan(request_all()).unwrap().try_collect::<Vec<_>>().await.is_err());
    vnode.check_objects(true).await.unwrap();
    assert_eq!(vnode.damaged_files()[0].error.code(), Code::ColdObjectLost);
    assert!(vnode.damage().is_none());

    site.store.replace(&key, Some(object));
    vnode.check_objects(false).await.unwrap();
    assert!(vnode.lost_files().is_empty());
    assert_eq!(scan(&vnode).await, expected(&old_rows()));
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn a_hanging_store_holds_up_no_flush_compaction_or_close() {
    for direction in [Direction::ToCold, Direction::ToLocal] {
        let site = site();
        let vnode = site.with_remote_file("v").await;
        vnode.write(rows(&[("a", 2 * OLD_MS, 1)], Some(1))).await.unwrap();
        site.store.set_fault(Some(StoreFault::Hang));
        let (requests, moving) = (site.store.requests().all, Arc::clone(&vnode));
        let migration = tokio::spawn(async move { moving.migrate(direction).await });
        eventually("a request", || (site.store.requests().all > requests).then_some(())).await;

        for tick in 0..2 {
            write_file(&vnode, &[("a", tick, 1)]).await;
        }
        vnode.compact(TimeRange::ALL, &Arc::default()).await.unwrap();
        assert_eq!(vnode.counts().files, 3);
        vnode.close().await.unwrap();
        assert_eq!(migration.await.unwrap().unwrap_err().code(), Code::ShuttingDown);
    }
}

#[tokio::test]
async fn a_backup_gets_a_local_checkpoint_and_to_local_waits_for_it_and_for_readers() {
    let site = site();
    let vnode = site.with_remote_file("v").await;
    let (backup, snapshot) = (site.dir("backup"), vnode.replica.state.read().store.snapshot());
    let file = vnode.export_for_backup(&backup).await.unwrap().files.remove(0);
    let refusal = async || vnode.migrate(Direction::ToLocal).await.unwrap_err().to_string();
    assert!(refusal().await.contains("a query"));
    drop(snapshot);
    assert!(refusal().await.contains("a backup"));

    let mut content = Vec::new();
    for range in [0..5_000, 5_000..file.bytes] {
        content.extend(vnode.read_remote(&file, range).await.unwrap());
    }
    std::fs::write(backup.join(checkpoint::DATA_DIR).join(&file.name), content).unwrap();
    let report = verify_files(&site.disk, &backup).unwrap().remove(0);
    assert!(report.meta.remote.is_none() && report.fault.is_none(), "{report:?}");

    std::fs::remove_dir_all(&backup).unwrap();
    vnode.migrate(Direction::ToLocal).await.unwrap();
    site.store.set_fault(Some(StoreFault::Fail));
    assert_eq!(scan(&vnode).await, expected(&old_rows()));
    site.assert_tidy("v", &vnode).await;
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn a_backup_reads_remote_files_after_its_replica_is_deleted() {
    let site = site();
    let vnode = site.with_remote_file("v").await;
    let key = first_key(&vnode);
    let file = vnode.export_for_backup(&site.dir("backup")).await.unwrap().files.remove(0);
    vnode.discard().await;
    std::fs::remove_dir_all(site.dir("v")).unwrap();
    let content = vnode.read_remote(&file, 0..file.bytes).await.unwrap();
    assert_eq!(content, site.store.objects()[&key]);

    site.store.replace(&key, None);
    assert_eq!(vnode.read_remote(&file, 0..file.bytes).await.unwrap_err().code(), Code::ColdObjectLost);
}

#[tokio::test]
async fn to_local_does_not_wait_for_a_check_that_nobody_reads() {
    let site = site();
    let vnode = site.with_remote_file("v").await;
    vnode.begin_check().await.unwrap();
    eventually("the view", || vnode.replica.state.read().checks.is_waiting().then_some(())).await;
    assert_eq!(vnode.migrate(Direction::ToLocal).await.unwrap().files, 1);
    site.assert_tidy("v", &vnode).await;
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn a_reader_of_the_old_local_file_does_not_delete_the_downloaded_one() {
    let site = site();
    let vnode = site.create("v").await;
    write_file(&vnode, &old_rows()).await;
    let snapshot = vnode.replica.state.read().store.snapshot();
    for direction in [Direction::ToCold, Direction::ToLocal] {
        assert_eq!(vnode.migrate(direction).await.unwrap().files, 1);
    }
    drop(snapshot);
    assert!(verify_files(&site.disk, &site.dir("v")).unwrap()[0].fault.is_none());
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn the_children_of_a_split_share_objects_until_compact() {
    let mut site = site();
    let parent = site.create("parent").await;
    let names = Vec::from_iter((0..16).map(|n| format!("t{n:02}")));
    let written = Vec::from_iter(names.iter().map(|name| (name.as_str(), OLD_MS, 1)));
    parent.write(rows(&written, Some(1))).await.unwrap();
    parent.migrate(Direction::ToCold).await.unwrap();
    let (shared, requests) = (first_key(&parent), site.store.requests());

    site.database = site.database.split(VgroupId(2), [VgroupId(3), VgroupId(4)]).unwrap();
    parent.seal().await.unwrap();
    let mut children = Vec::new();
    for (name, vgroup) in [("3", 3), ("4", 4)] {
        let after = Arc::new(site.database.clone());
        parent.fork(after, VgroupId(vgroup), &[DnodeId(1)], &site.dir(name)).await.unwrap();
        let child = site.open(name, vgroup).await;
        child.flush().await.unwrap();
        child.compactor.compact_automatically().await.unwrap();
        assert_eq!(first_key(&child), shared);
        children.push(child);
    }
    parent.release_rows().await.unwrap();
    site.assert_tidy("parent", &parent).await;
    assert_eq!((parent.counts().files, site.store.requests()), (0, requests));

    let mut found = Vec::new();
    for child in &children {
        let own = scan(child).await;
        child.compact(TimeRange::ALL, &Arc::default()).await.unwrap();
        assert_ne!(first_key(child), shared);
        assert_eq!(child.counts().file_rows, own.len() as u64);
        assert_eq!(scan(child).await, own);
        found.extend(own);
        child.close().await.unwrap();
    }
    found.sort();
    assert_eq!(found, expected(&written));
    parent.close().await.unwrap();
}

#[tokio::test]
async fn a_lost_object_is_not_exported_and_is_repaired_from_other_objects() {
    let site = site();
    // Both get the same log.
    let (vnode, source) = (site.with_remote_file("v").await, site.with_remote_file("source").await);
    let (export, staged) = (site.dir("export"), site.dir("staged"));
    vnode.export(&export, false).await.unwrap();
    vnode.confirm_objects(&export).await.unwrap();
    site.store.set_fault(Some(StoreFault::Fail));
    assert_eq!(vnode.confirm_objects(&export).await.unwrap_err().code(), Code::ColdStoreUnavailable);
    assert!(vnode.damaged_buckets().is_empty());

    site.store.set_fault(None);
    site.store.replace(&first_key(&vnode), None);
    assert_eq!(vnode.confirm_objects(&export).await.unwrap_err().code(), Code::ColdObjectLost);
    let repair = vnode.begin_repair(vnode.damaged_buckets().pop_first().unwrap()).unwrap();
    let refused = vnode.export_bucket(repair.request(), &staged).await;
    assert_eq!(refused.unwrap_err().code(), Code::ColdObjectLost);
    let copy = source.export_bucket(repair.request(), &staged).await.unwrap();
    repair.install(copy, staged).await.unwrap();

    site.store.set_fault(Some(StoreFault::Fail));
    assert_eq!(scan(&vnode).await, expected(&old_rows()));
    assert!(vnode.damaged_buckets().is_empty());
    site.assert_tidy("v", &vnode).await;
    vnode.close().await.unwrap();
    source.close().await.unwrap();
}

#[tokio::test]
async fn only_a_file_whose_object_is_lost_can_be_given_up() {
    let site = site();
    let vnode = site.with_remote_file("v").await;
    let meta = vnode.data_files().remove(0);
    assert_eq!([data_file_name(&meta.local_name()), data_file_name(&meta.name)], [meta.name.as_str(); 2]);
    let key = bucket_in_name(&meta.name).unwrap();
    assert!(vnode.inspect_bucket(key).await.unwrap()[0].lost.is_none());
    site.store.set_fault(Some(StoreFault::Fail));
    assert_eq!(vnode.inspect_bucket(key).await.unwrap_err().code(), Code::ColdStoreUnavailable);

    site.store.set_fault(None);
    site.store.replace(&first_key(&vnode), None);
    let InspectedFile { file, lost, .. } = vnode.inspect_bucket(key).await.unwrap().remove(0);
    assert_eq!(Vec::from_iter(lost.unwrap().iter().map(|rows| rows.count)), [Some(1_500); 2]);
    assert!(vnode.lost_files()[0].error.message().contains(&meta.name));
    vnode.discard_files(Discard { owner: METER, file, deleted_tables: None }).await.unwrap();
    assert!(scan(&vnode).await.is_empty() && vnode.lost_files().is_empty());
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn expiry_makes_no_request_and_leaves_one_tombstone_for_a_table() {
    let mut site = site();
    let vnode = site.create("v").await;
    let of = |table: &'static str| (0..4).map(move |bucket| (table, OLD_MS + (bucket - 3) * 10 * DAY_MS, 1));
    vnode.write(rows(&Vec::from_iter(of("a").chain(of("b"))), Some(1))).await.unwrap();
    assert_eq!(vnode.migrate(Direction::ToCold).await.unwrap().files, 4);
    let requests = site.store.requests();
    set_keep(&mut site.database, &vnode, "a", 70);
    for _ in 0..6 {
        site.clock.advance_ns(10 * 1_440 * MINUTE_NS);
        vnode.tick().await.unwrap();
        vnode.flush().await.unwrap();
        vnode.compactor.compact_automatically().await.unwrap();
    }
    assert_eq!(vnode.replica.state.read().store.manifest().tombstones.len(), 1);
    assert_eq!((vnode.counts().remote_files, site.store.requests()), (4, requests));
    set_keep(&mut site.database, &vnode, "a", 1_000);
    assert_eq!(scan(&vnode).await, expected(&Vec::from_iter(of("b"))));

    let requests = site.store.requests();
    site.clock.advance_ns(3_650 * 1_440 * MINUTE_NS);
    vnode.tick().await.unwrap();
    assert_eq!((vnode.counts().files, site.store.requests()), (0, requests));
    site.assert_tidy("v", &vnode).await;
    vnode.close().await.unwrap();
}
