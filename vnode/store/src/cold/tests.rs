//! Tests of stubs, the cache, shared fetches and the read pool.

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use model::{Code, Error, Result};
use rand::prelude::*;
use rand_chacha::ChaCha8Rng;
use wal::disk::{Access, Disk, DiskFile};
use wal_sim::SimDisk;

use super::client::Object;
use super::fetch::BLOCK_BYTES;
use super::*;
use crate::disk_size::{DiskSize, MeasureDisk};

const NAME: ObjectName = ObjectName { store: 0xab, number: 0xc1 };
const TAIL_START: u64 = 10 * BLOCK_BYTES + 8_192;
const FILE_BYTES: u64 = TAIL_START + 5_000;

/// A store that is not simulated, so that fetches are tasks and readers really wait.
#[derive(Debug)]
struct RealStore(MemoryStore);

impl ColdStore for RealStore {
    fn put(&self, key: &str, bytes: Bytes) -> BoxFuture<'static, Result<()>> {
        self.0.put(key, bytes)
    }

    fn get(&self, key: &str, range: Range<u64>) -> BoxFuture<'static, Result<Bytes>> {
        self.0.get(key, range)
    }

    fn length(&self, key: &str) -> BoxFuture<'static, Result<Option<u64>>> {
        self.0.length(key)
    }

    fn list(&self, prefix: &str) -> BoxFuture<'static, Result<Vec<ListedObject>>> {
        self.0.list(prefix)
    }

    fn delete(&self, key: &str) -> BoxFuture<'static, Result<()>> {
        self.0.delete(key)
    }
}

fn slice(content: &[u8], range: Range<u64>) -> &[u8] {
    &content[usize::try_from(range.start).unwrap()..usize::try_from(range.end).unwrap()]
}

fn encode_stub(content: &[u8], tail_start: u64) -> Vec<u8> {
    let object = Object { name: NAME, bytes: content.len() as u64 };
    let checksums: Vec<u32> = content.chunks(PIECE_BYTES).map(crc32fast::hash).collect();
    stub::encode(object, crc32fast::hash(content), slice(content, tail_start..object.bytes), &checksums)
}

fn open_stub(stub: &[u8], content: &[u8]) -> Result<Stub> {
    let (disk, path) = (SimDisk::new(), Path::new("/stub"));
    disk.put(path, stub);
    let remote = RemoteFile { object: NAME, stub_bytes: stub.len() as u64 };
    let of = StubOf { remote, file_bytes: content.len() as u64, file_checksum: crc32fast::hash(content) };
    Stub::open(disk.open(path, Access::Read).unwrap(), path, of)
}

struct Fixture {
    content: Bytes,
    store: MemoryStore,
    disk: SimDisk,
    /// The size of the cache's disk.
    capacity: Arc<AtomicU64>,
}

impl Fixture {
    fn new() -> Self {
        // No piece equals its neighbours, and no block another.
        let period: Vec<u8> = (0..=250).collect();
        let content = Bytes::copy_from_slice(slice(&period.repeat(11_000), 0..FILE_BYTES));
        let store = MemoryStore::default();
        store.replace(&NAME.key(0), Some(content.clone()));
        Self { content, store, disk: SimDisk::new(), capacity: Arc::new(AtomicU64::new(1 << 40)) }
    }

    fn options(cache_bytes: u64) -> TierOptions {
        TierOptions { cache_bytes, free_bytes_min: BLOCK_BYTES, ..TierOptions::new(Some(1), "/cache".into()) }
    }

    fn tier(&self, cache_bytes: u64) -> Arc<ColdTier> {
        let (disk, capacity) = (self.disk.clone(), Arc::clone(&self.capacity));
        let measure: MeasureDisk = Arc::new(move || {
            let total_bytes = capacity.load(Ordering::Relaxed);
            Some(DiskSize { free_bytes: total_bytes.saturating_sub(used_bytes(&disk)), total_bytes })
        });
        let (store, disk) = (Arc::new(self.store.clone()), Arc::new(self.disk.clone()));
        ColdTier::open(Self::options(cache_bytes), store, disk, Some(measure)).unwrap()
    }

    fn real_tier(&self, timeout: Duration) -> Arc<ColdTier> {
        let (store, disk) = (Arc::new(RealStore(self.store.clone())), Arc::new(self.disk.clone()));
        ColdTier::open(TierOptions { timeout, ..Self::options(1 << 30) }, store, disk, None).unwrap()
    }

    fn stub(&self) -> Stub {
        open_stub(&encode_stub(&self.content, TAIL_START), &self.content).unwrap()
    }

    fn reader(&self, tier: &Arc<ColdTier>) -> RemoteReader {
        RemoteReader::new(self.stub(), Some(Arc::clone(tier)), Arc::default())
    }

    fn check(&self, reader: &RemoteReader, range: Range<u64>) {
        assert!(read(reader, range.clone()).unwrap() == slice(&self.content, range.clone()), "{range:?}");
    }

    async fn until_gets(&self, gets: u64) {
        while self.store.requests().gets < gets {
            tokio::task::yield_now().await;
        }
    }
}

fn used_bytes(disk: &SimDisk) -> u64 {
    disk.list(Path::new("/cache")).unwrap_or_default().iter().map(|entry| entry.len).sum()
}

fn read(reader: &RemoteReader, range: Range<u64>) -> Result<Vec<u8>> {
    let mut buffer = vec![0; usize::try_from(range.end - range.start).unwrap()];
    reader.read_at(&mut buffer, range.start).map_err(|e| e.downcast::<Error>().unwrap())?;
    Ok(buffer)
}

fn in_block(block: u64) -> Range<u64> {
    block * BLOCK_BYTES + 7..block * BLOCK_BYTES + 99
}

#[test]
fn stub_bytes_are_pinned_and_each_changed_one_is_damage() {
    const GOLDEN: &str = "544944455354554201000000ab00000000000000c1000000000000000000000000000000\
        0410000000000000e98ee5770010000000000000670496c89817879a7461696c11001cc75db4377c";
    let content = [[0; PIECE_BYTES].as_slice(), b"tail".as_slice()].concat();
    let stub = encode_stub(&content, PIECE_BYTES as u64);
    let digits: Vec<String> = stub.iter().map(|byte| format!("{byte:02x}")).collect();
    assert_eq!(digits.concat(), GOLDEN);
    open_stub(&stub, &content).unwrap().verify().unwrap();
    for at in 0..stub.len() {
        let mut changed = stub.clone();
        changed[at] ^= 1;
        for bad in [&changed[..], &stub[..at]] {
            let verified = open_stub(bad, &content).and_then(|stub| stub.verify());
            assert_eq!(verified.unwrap_err().code(), Code::Damaged, "{at}");
        }
    }
}

#[test]
fn reads_equal_the_file_and_the_cache_keeps_its_bound() {
    let (fixture, mut random) = (Fixture::new(), ChaCha8Rng::seed_from_u64(77));
    for cache_bytes in [0, 3 * BLOCK_BYTES, 1 << 30] {
        let tier = fixture.tier(cache_bytes);
        assert_eq!(used_bytes(&fixture.disk), 0, "a start empties the cache");
        let readers = [fixture.reader(&tier), fixture.reader(&tier), fixture.reader(&tier).uncached()];
        for _ in 0..100 {
            let start = random.random_range(0..FILE_BYTES);
            let range = start..(start + random.random_range(0..2 * BLOCK_BYTES)).min(FILE_BYTES);
            let reader = &readers[random.random_range(0..readers.len())];
            match random.random_range(0..8) {
                0 => reader.prefetch(std::slice::from_ref(&range)),
                1 => assert!(tier.shrink_cache(BLOCK_BYTES) < 2 * BLOCK_BYTES),
                2 => tier.cached.cache.remove(cache::BlockKey {
                    object: NAME,
                    reader: 0,
                    block: start / BLOCK_BYTES,
                }),
                _ => fixture.check(reader, range),
            }
            assert_eq!(used_bytes(&fixture.disk), tier.cache_bytes());
            assert!(tier.cache_bytes() <= cache_bytes);
        }
        fixture.check(&readers[0], 0..FILE_BYTES);
    }
}

#[test]
fn only_what_is_neither_cached_nor_in_the_stub_is_requested() {
    let fixture = Fixture::new();
    let tier = fixture.tier(1 << 30);
    let reader = fixture.reader(&tier);
    fixture.check(&reader, TAIL_START..FILE_BYTES);
    assert_eq!(fixture.store.requests().all, 0);
    fixture.check(&reader, in_block(3));
    fixture.check(&fixture.reader(&tier), in_block(3));
    let status = tier.status();
    assert_eq!((status.requests, status.downloaded_bytes), (1, BLOCK_BYTES));
    assert_eq!((status.cache_hits, status.cache_misses, status.cache_bytes), (1, 1, BLOCK_BYTES));

    // A reader that bypasses the cache neither uses nor fills it.
    let uncached = fixture.reader(&tier).uncached();
    fixture.check(&uncached, in_block(3));
    fixture.check(&uncached, in_block(6));
    assert_eq!((fixture.store.requests().gets, tier.cache_bytes()), (3, BLOCK_BYTES));

    // A block whose file was cut is a miss.
    let (path, _) = fixture.disk.files().remove(0);
    assert!(fixture.disk.damage(&path, Vec::clear));
    fixture.check(&reader, in_block(3));
    assert_eq!(fixture.store.requests().gets, 4);
}

#[test]
fn the_cache_gives_way_and_reads_work_on_a_full_disk() {
    let fixture = Fixture::new();
    let tier = fixture.tier(1 << 30);
    let reader = fixture.reader(&tier);
    fixture.check(&reader, 0..4 * BLOCK_BYTES);
    assert_eq!(tier.shrink_cache(1), BLOCK_BYTES);
    fixture.capacity.store(3 * BLOCK_BYTES, Ordering::Relaxed);
    fixture.check(&reader, in_block(6));
    assert_eq!(used_bytes(&fixture.disk), 2 * BLOCK_BYTES, "one block's worth stays free");
    assert_eq!(tier.shrink_cache(u64::MAX), 2 * BLOCK_BYTES);
    fixture.disk.set_capacity(Some(0));
    fixture.check(&reader, 0..FILE_BYTES);
    assert_eq!((used_bytes(&fixture.disk), tier.cache_bytes()), (0, 0));
}

#[test]
fn a_failing_store_is_unavailable_until_it_recovers() {
    let fixture = Fixture::new();
    for fault in [StoreFault::Fail, StoreFault::Hang, StoreFault::Cut] {
        let tier = fixture.tier(1 << 30);
        let reader = fixture.reader(&tier);
        fixture.store.set_fault(Some(fault));
        assert_eq!(read(&reader, in_block(0)).unwrap_err().code(), Code::ColdStoreUnavailable, "{fault:?}");
        let status = tier.status();
        assert!(status.is_failing && status.failed_requests == 1, "{status:?}");
        assert!(status.last_error.unwrap().contains(&NAME.to_string()));
        fixture.store.set_fault(None);
        fixture.check(&reader, in_block(0));
        assert!(!tier.status().is_failing);
    }
}

#[tokio::test]
async fn a_prefetch_is_one_round_of_requests_that_readers_share() {
    let fixture = Fixture::new();
    let tier = fixture.real_tier(Duration::from_mins(10));
    let reader = Arc::new(fixture.reader(&tier));
    let blocks = [9, 0, 1, 1, 4, 7, 8];
    fixture.store.set_fault(Some(StoreFault::Hang));
    reader.prefetch(&blocks.map(in_block));
    // All are sent before any is answered: 0 and 1, 4, 7, and 8 and 9.
    fixture.until_gets(4).await;
    let tasks = blocks.map(|block| {
        let reader = Arc::clone(&reader);
        tier.run(move || read(&reader, in_block(block)))
    });
    fixture.store.set_fault(None);
    for (task, block) in tasks.into_iter().zip(blocks) {
        assert_eq!(task.await.unwrap(), slice(&fixture.content, in_block(block)));
    }
    let requests = fixture.store.requests();
    assert_eq!((requests.gets, requests.get_bytes), (4, 6 * BLOCK_BYTES));
}

#[tokio::test]
async fn a_read_of_a_hanging_store_ends_when_it_is_not_wanted() {
    let fixture = Fixture::new();
    fixture.store.set_fault(Some(StoreFault::Hang));
    let tier = fixture.real_tier(Duration::from_mins(10));
    let abandoned = Arc::new(AtomicBool::new(false));
    let start = |block: u64, abandoned: Arc<AtomicBool>| {
        let reader = RemoteReader::new(fixture.stub(), Some(Arc::clone(&tier)), abandoned);
        let (sender, outcome) = tokio::sync::oneshot::channel();
        (tier.run(move || Ok(sender.send(read(&reader, in_block(block))).is_ok())), outcome)
    };
    let (cancelled, dropped, closed) =
        (start(0, Arc::default()), start(2, Arc::clone(&abandoned)), start(4, Arc::default()));
    fixture.until_gets(3).await;
    drop(cancelled.0);
    assert_eq!(cancelled.1.await.unwrap().unwrap_err().code(), Code::ColdStoreUnavailable);
    abandoned.store(true, Ordering::Relaxed);
    assert_eq!(dropped.1.await.unwrap().unwrap_err().code(), Code::DatabaseDropping);
    tier.close();
    assert!(closed.1.await.unwrap().unwrap_err().message().contains("stopping"));
}

#[tokio::test]
async fn a_cancelled_read_stops_its_requests_and_its_prefetches() {
    let fixture = Fixture::new();
    let tier = fixture.real_tier(Duration::from_mins(10));
    let reader = Arc::new(fixture.reader(&tier));
    let start = |block: u64| {
        let reader = Arc::clone(&reader);
        tier.run(move || read(&reader, in_block(block)))
    };
    fixture.store.fail_once(StoreFault::Hang);
    reader.prefetch(&[in_block(4)]);
    fixture.until_gets(1).await;
    fixture.store.fail_once(StoreFault::Hang);
    let cancelled = start(0);
    fixture.until_gets(2).await;
    drop(cancelled);
    // Each running fetch holds the fetcher.
    while Arc::strong_count(&tier.cached) > 1 {
        tokio::task::yield_now().await;
    }
    for block in [0, 4] {
        assert_eq!(start(block).await.unwrap(), slice(&fixture.content, in_block(block)));
    }
    assert_eq!(tier.status().failed_requests, 0);
}

#[tokio::test]
async fn a_slow_read_outlasts_the_timeout_unless_other_requests_fail() {
    let fixture = Fixture::new();
    let tier = fixture.real_tier(Duration::from_millis(10));
    let reader = fixture.reader(&tier);
    fixture.store.fail_once(StoreFault::Hang);
    let mut slow = tier.run(move || read(&reader, in_block(0)));
    fixture.until_gets(1).await;
    assert!(tokio::time::timeout(Duration::from_millis(200), &mut slow).await.is_err());

    fixture.store.set_fault(Some(StoreFault::Fail));
    tier.check_length(NAME, FILE_BYTES).await.unwrap_err();
    let error = slow.await.unwrap_err();
    assert!(error.code() == Code::ColdStoreUnavailable && error.message().contains("simulated"), "{error}");
}

#[tokio::test]
async fn cached_reads_get_a_thread_while_a_failing_store_fills_the_pool() {
    let fixture = Fixture::new();
    let tier = fixture.real_tier(Duration::from_mins(10));
    let reader = Arc::new(fixture.reader(&tier));
    let start = |block: u64| {
        let reader = Arc::clone(&reader);
        tier.run(move || read(&reader, in_block(block)))
    };
    start(0).await.unwrap();
    fixture.store.fail_once(StoreFault::Fail);
    assert_eq!(start(4).await.unwrap_err().code(), Code::ColdStoreUnavailable);
    fixture.store.set_fault(Some(StoreFault::Hang));
    let waiting: Vec<_> = (0..pool::THREADS_MAX).map(|_| start(4)).collect();
    assert_eq!(start(0).await.unwrap(), slice(&fixture.content, in_block(0)));

    fixture.store.set_fault(None);
    let outcomes = futures::future::join_all(waiting).await;
    let answered = outcomes.iter().filter(|outcome| outcome.is_ok()).count();
    assert!((client::LONG_WAITS_MAX..pool::THREADS_MAX).contains(&answered), "{answered}");
}

#[tokio::test]
async fn a_large_file_is_stored_and_read_in_parts() {
    let (fixture, path) = (Fixture::new(), Path::new("/file"));
    let content = fixture.content.repeat(13);
    let bytes = content.len() as u64;
    fixture.disk.put(path, &content);
    let (tier, file) = (fixture.tier(0), fixture.disk.open(path, Access::Read).unwrap());
    let mut upload = Upload::begin(&tier, bytes).unwrap();
    for _ in 0..2 {
        assert_eq!(upload.confirm().await.unwrap_err().code(), Code::ColdStoreUnavailable);
        let (number, part) = (upload.next_part(), upload.read_part(&*file).unwrap());
        fixture.store.fail_once(StoreFault::Fail);
        upload.put(part).await.unwrap_err();
        assert_eq!(upload.next_part(), number, "an upload goes on with the part that has failed");
        let part = upload.read_part(&*file).unwrap();
        upload.put(part).await.unwrap();
    }
    upload.confirm().await.unwrap();
    let stub = upload.stub(&*file, bytes - 10).unwrap();
    let of =
        StubOf { remote: upload.remote_file(&stub), file_bytes: bytes, file_checksum: upload.checksum() };
    assert_eq!(of.file_checksum, crc32fast::hash(&content));
    assert_eq!(tier.uploads(), [of.remote.object]);
    drop(upload);
    assert!(tier.uploads().is_empty());
    assert_eq!(fixture.store.objects()[&of.remote.object.key(0)].len() as u64, PART_BYTES);

    fixture.disk.put(path, &stub);
    let stub = Stub::open(fixture.disk.open(path, Access::Read).unwrap(), path, of).unwrap();
    let across = PART_BYTES - 5_001..PART_BYTES + 5_001;
    let read_whole = RemoteContent::new(&tier, &stub).unwrap().read(across.clone()).await.unwrap();
    assert!(read_whole[..] == *slice(&content, across.clone()));
    let reader = RemoteReader::new(stub, Some(tier), Arc::default());
    assert!(read(&reader, across.clone()).unwrap() == slice(&content, across));
}
