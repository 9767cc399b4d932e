//! Moves a file without piece checksums between the tiers, with faults of the store and of the disk.

use std::collections::HashMap;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use arrow_array::{Int64Array, RecordBatch};
use arrow_schema::{DataType, Field, Schema};
use bytes::{Bytes, BytesMut};
use model::{Code, Result};
use parquet::arrow::{ArrowWriter, PARQUET_FIELD_ID_META_KEY};
use parquet::file::properties::WriterProperties;
use wal::Disk;
use wal_sim::{Op, SimDisk, SimFault};

use super::testing::{file_meta, finish};
use super::{DataFile, check_manifest_is_current, data_files, open_remote, verify_file};
use crate::cache::PageCache;
use crate::cold::{ColdTier, MemoryStore, StoreFault, TierOptions};
use crate::manifest::{FileMeta, Manifest};

const ROWS: u64 = 5_000;
const DIR: &str = "/data";
const NAME: &str = "1_0_1.parquet";
/// Two pieces of the first page.
const PIECES: Range<u64> = 4_096..12_288;

fn parquet() -> Vec<u8> {
    let id = HashMap::from([(PARQUET_FIELD_ID_META_KEY.to_owned(), "1".to_owned())]);
    let schema = Arc::new(Schema::new(vec![Field::new("c", DataType::Int64, false).with_metadata(id)]));
    let values = Int64Array::from_iter_values(0..ROWS.cast_signed());
    let batch = RecordBatch::try_new(Arc::clone(&schema), vec![Arc::new(values)]).unwrap();
    let properties = WriterProperties::builder().set_dictionary_enabled(false).build();
    let mut writer = ArrowWriter::try_new(Vec::new(), schema, Some(properties)).unwrap();
    writer.write(&batch).unwrap();
    finish(writer, ROWS)
}

struct Fixture {
    content: Vec<u8>,
    sim: SimDisk,
    disk: Arc<dyn Disk>,
    store: MemoryStore,
    tier: Arc<ColdTier>,
}

impl Fixture {
    fn new() -> Self {
        let (content, sim, store) = (parquet(), SimDisk::new(), MemoryStore::default());
        sim.create_dir_all(Path::new(DIR)).unwrap();
        sim.put(&Path::new(DIR).join(NAME), &content);
        let disk: Arc<dyn Disk> = Arc::new(sim.clone());
        let options = TierOptions::new(Some(1), "/cache".into());
        let tier = ColdTier::open(options, Arc::new(store.clone()), Arc::clone(&disk), None).unwrap();
        Self { content, sim, disk, store, tier }
    }

    fn local(&self) -> Arc<DataFile> {
        let length = self.content[self.content.len() - 8..].first_chunk().unwrap();
        let footer_bytes = u32::from_le_bytes(*length) + 8;
        let meta = FileMeta {
            footer_bytes,
            footer_checksum: crc32fast::hash(&self.content[self.content.len() - footer_bytes as usize..]),
            ..file_meta(NAME, &self.content, ROWS)
        };
        self.handle(meta, Some(Arc::clone(&self.tier)))
    }

    fn handle(&self, meta: FileMeta, tier: Option<Arc<ColdTier>>) -> Arc<DataFile> {
        let pages = Arc::new(PageCache::new(0));
        Arc::new(DataFile::new(Arc::clone(&self.disk), Path::new(DIR), meta, &pages, tier))
    }

    /// Moves the file, and deletes the local one.
    async fn remote(&self) -> Arc<DataFile> {
        let local = self.local();
        let remote = local.upload().await.unwrap().into_file();
        local.mark_obsolete();
        remote
    }

    fn names(&self) -> Vec<String> {
        data_files(&*self.disk, Path::new(DIR)).unwrap().into_iter().collect()
    }

    fn read(&self, file: &DataFile) -> Result<()> {
        let (_, bytes) = file.open()?.pieces(&PIECES, BytesMut::new())?;
        assert!(bytes[..] == self.content[4_096..12_288]);
        Ok(())
    }
}

#[tokio::test]
async fn a_moved_file_opens_from_its_stub_and_comes_back_unchanged() {
    let fixture = Fixture::new();
    let remote = fixture.remote().await;
    let (meta, requests) = (remote.meta.clone(), fixture.store.requests());
    assert_eq!(fixture.names(), [meta.local_name()]);
    assert!(meta.local_bytes() < meta.bytes / 4);

    let without_tier = fixture.handle(meta.clone(), None);
    without_tier.check_at_start().unwrap();
    assert_eq!(without_tier.open().unwrap().tables.rows(), ROWS);
    assert_eq!(fixture.read(&without_tier).unwrap_err().code(), Code::TieringNotConfigured);
    assert!(without_tier.damage().is_none());
    verify_file(&fixture.disk, Path::new(DIR), &meta).unwrap();
    assert_eq!(fixture.store.requests(), requests);

    fixture.read(&remote.uncached()).unwrap();
    assert_eq!(fixture.tier.cache_bytes(), 0);
    fixture.read(&remote).unwrap();
    let stub = Path::new(DIR).join(meta.local_name());
    let content = open_remote(&fixture.tier, &fixture.disk, &stub, &meta).unwrap();
    assert!(content.read(0..u64::MAX).await.unwrap() == fixture.content);

    let local = remote.download().await.unwrap().into_file();
    remote.mark_obsolete();
    drop(remote);
    assert_eq!(fixture.names(), [NAME]);
    assert_eq!(local.meta, fixture.local().meta);
    local.verify().unwrap();
}

#[tokio::test]
async fn an_old_reader_does_not_delete_a_file_that_has_come_back() {
    let fixture = Fixture::new();
    let old = fixture.local();
    let remote = old.upload().await.unwrap().into_file();
    old.mark_obsolete();
    let back = remote.download().await.unwrap().into_file();
    drop(old);
    back.verify().unwrap();
    back.mark_obsolete();
    drop(back);
    assert_eq!(fixture.names(), [remote.meta.local_name()]);
}

#[tokio::test]
async fn a_file_that_came_back_and_was_compacted_stays_for_an_old_reader() {
    let fixture = Fixture::new();
    let old = fixture.local();
    let remote = old.upload().await.unwrap().into_file();
    old.mark_obsolete();
    remote.download().await.unwrap().into_file().mark_obsolete();
    fixture.read(&old).unwrap();
    drop(old);
    assert_eq!(fixture.names(), [remote.meta.local_name()]);
}

#[tokio::test]
async fn a_move_that_fails_or_is_not_installed_leaves_nothing() {
    let fixture = Fixture::new();
    let local = fixture.local();
    for fault in [StoreFault::Fail, StoreFault::Cut] {
        fixture.store.fail_once(fault);
        assert_eq!(local.upload().await.unwrap_err().code(), Code::ColdStoreUnavailable);
    }
    for op in [Op::Create, Op::Write, Op::Sync, Op::Rename, Op::SyncDir] {
        fixture.sim.fail_nth(op, 0, SimFault::Errno(28));
        assert_eq!(local.upload().await.unwrap_err().code(), Code::NoDiskSpace, "{op:?}");
    }
    drop(local.upload().await.unwrap());
    assert_eq!(fixture.names(), [NAME]);
    assert!(local.damage().is_none() && fixture.tier.uploads().is_empty());

    let remote = fixture.remote().await;
    drop(remote.download().await.unwrap());
    assert_eq!(fixture.names(), [remote.meta.local_name()]);
}

#[tokio::test]
async fn a_finished_move_survives_a_power_loss() {
    for seed in 0..4 {
        let fixture = Fixture::new();
        let local = fixture.local();
        let remote = local.upload().await.unwrap().into_file();
        local.mark_obsolete();
        fixture.sim.crash(seed);
        remote.verify().unwrap();

        // A manifest from before the move must not make the stub an orphan.
        let stale = Manifest { files: vec![local.meta.clone()], ..Manifest::default() };
        check_manifest_is_current(&*fixture.disk, Path::new(DIR), &stale).unwrap();
        drop(local);
        let refused = check_manifest_is_current(&*fixture.disk, Path::new(DIR), &stale);
        assert_eq!(refused.unwrap_err().code(), Code::Damaged);

        let back = remote.download().await.unwrap().into_file();
        fixture.sim.crash(seed);
        back.verify().unwrap();
    }
}

#[tokio::test]
async fn a_corrupt_file_gets_no_stub() {
    let fixture = Fixture::new();
    assert!(fixture.sim.damage(&Path::new(DIR).join(NAME), |bytes| bytes[5_000] ^= 1));
    let local = fixture.local();
    assert_eq!(local.upload().await.unwrap_err().code(), Code::Damaged);
    assert!(local.damage().is_some());
    assert_eq!(fixture.names(), [NAME]);
}

#[tokio::test]
async fn one_checksum_mismatch_is_fetched_again() {
    let fixture = Fixture::new();
    let remote = fixture.remote().await;
    fixture.store.fail_once(StoreFault::Corrupt);
    fixture.read(&remote).unwrap();
    assert_eq!(fixture.store.requests().gets, 2);

    fixture.read(&remote).unwrap();
    let (block, _) = fixture.sim.files().into_iter().find(|(path, _)| path.starts_with("/cache")).unwrap();
    assert!(fixture.sim.damage(&block, |bytes| bytes[5_000] ^= 1));
    fixture.read(&remote).unwrap();

    let gets = fixture.store.requests().gets;
    fixture.store.fail_once(StoreFault::Corrupt);
    remote.download().await.unwrap().into_file().verify().unwrap();
    assert_eq!(fixture.store.requests().gets, gets + 2);
    assert!(remote.lost().is_none() && remote.damage().is_none());
}

#[tokio::test]
async fn a_lost_object_is_no_damage_and_heals() {
    let fixture = Fixture::new();
    let remote = fixture.remote().await;
    let object = remote.meta.remote.unwrap().object;
    let (key, whole) = (object.key(0), Bytes::from(fixture.content.clone()));
    let mut corrupt = fixture.content.clone();
    corrupt[9_000] ^= 1;
    for bad in [None, Some(whole.slice(..5_000)), Some(corrupt.into())] {
        for heals_by_read in [true, false] {
            fixture.tier.shrink_cache(u64::MAX);
            fixture.store.replace(&key, bad.clone());
            let error = fixture.read(&remote).unwrap_err();
            assert_eq!(error.code(), Code::ColdObjectLost);
            assert!(error.message().contains(&object.to_string()), "{error}");
            assert_eq!(remote.check_object(false).await.unwrap_err().code(), Code::ColdObjectLost);
            assert_eq!(remote.download().await.unwrap_err().code(), Code::ColdObjectLost);
            assert!(remote.lost().is_some() && remote.damage().is_none());
            assert_eq!(fixture.tier.status().lost_files, 1);

            fixture.store.replace(&key, Some(whole.clone()));
            let healed = if heals_by_read { fixture.read(&remote) } else { remote.check_object(false).await };
            healed.unwrap();
            assert!(remote.lost().is_none());
            assert_eq!(fixture.tier.status().lost_files, 0);
        }
    }
    assert_eq!(fixture.names(), [remote.meta.local_name()]);
}

#[tokio::test]
async fn only_a_check_that_reads_finds_changed_content() {
    let fixture = Fixture::new();
    let remote = fixture.remote().await;
    let mut corrupt = fixture.content.clone();
    // Queries take the tail from the stub, but a download needs it from the object.
    *corrupt.last_mut().unwrap() ^= 1;
    fixture.store.replace(&remote.meta.remote.unwrap().object.key(0), Some(corrupt.into()));
    remote.check_object(false).await.unwrap();
    assert_eq!(fixture.store.requests().gets, 0);
    assert_eq!(remote.check_object(true).await.unwrap_err().code(), Code::ColdObjectLost);
    fixture.read(&remote).unwrap();
    assert!(remote.lost().is_some(), "a read of another place does not end the loss");
}
