//! Scans of remote files return what those of local files do, with few requests in few rounds.

use std::ops::Range;

use bytes::Bytes;
use futures::TryStreamExt as _;
use futures::future::BoxFuture;
use model::{CacheModel, Code};
use parking_lot::Mutex;
use query::source::{LatestRow, Summary, SummedBlocks, TopN};
use rand::prelude::*;
use rand_chacha::ChaCha8Rng;
use tokio::sync::watch;

use super::*;
use crate::cold::{ColdStore, ColdTier, ListedObject, MemoryStore, StoreFault, TierOptions};

/// Rows of each table in each time bucket.
const ROWS: i64 = 600;
/// The table that has no rows in the newest bucket.
const STALE: TableUid = TableUid(1);
const DEVICE: TableUid = TableUid(3);
/// A block of the cold tier.
const BLOCK_BYTES: u64 = 256 << 10;

/// A store with only local files, and the same with those of all but the newest bucket in the cold tier.
struct Tiered {
    local: Fixture,
    objects: MemoryStore,
    manifest: Manifest,
    caches: Vec<TempDir>,
}

impl Tiered {
    async fn new(buckets: i64, tables: u64) -> Self {
        let (local, objects) = (Fixture::new(), MemoryStore::default());
        let mut this = Self { local, objects, manifest: Manifest::default(), caches: Vec::new() };
        this.local.store = this.cold();
        let (columns, mut rng) = (this.columns(), ChaCha8Rng::seed_from_u64(77));
        for bucket in 0..buckets {
            let first = if bucket + 1 == buckets { STALE.0 + 1 } else { STALE.0 };
            let rows = if bucket + 1 == buckets { ROWS / 10 } else { ROWS };
            let mut row = |at: i64| {
                // Most floats are scaled, and some are exceptions.
                let float = if at % 97 == 0 { rng.random() } else { f32::from(rng.random::<i16>()) / 4.0 };
                let text = format!("{:016x}", rng.random::<u64>());
                let cells = vec![
                    Cell::Float(float),
                    Cell::Int(rng.random()),
                    Cell::Text(text),
                    Cell::Bool(at % 3 == 0),
                ];
                (bucket * DURATION + at, cells)
            };
            let tables = (first..=tables).map(|table| (TableUid(table), (0..rows).map(&mut row).collect()));
            this.local.write(&Write { columns: columns.clone(), tables: tables.collect() });
        }
        this.local.flush();
        let mut moved = BTreeMap::new();
        for file in this.local.store.snapshot().files.iter() {
            if file.meta.first_tick < (buckets - 1) * DURATION {
                moved.insert(file.meta.name.clone(), file.upload().await.unwrap().into_file().meta.clone());
            }
        }
        this.manifest = this.local.store.manifest();
        for meta in &mut this.manifest.files {
            *meta = moved.remove(&meta.name).unwrap_or_else(|| meta.clone());
        }
        this
    }

    /// Updates a row of the first bucket in a local file, and deletes some of the second.
    fn change_old_rows(&mut self) {
        let i = self.local.catalogue.id("i");
        self.local.write(&Write::one(DEVICE.0, &[i], &[(5, &[Cell::Int(-1)])]));
        self.local.delete(&[DEVICE.0], DURATION + 10, DURATION + 20);
        self.local.flush();
        let mut manifest = self.local.store.manifest();
        for meta in &mut manifest.files {
            let known = self.manifest.files.iter().find(|known| known.name == meta.name);
            *meta = known.cloned().unwrap_or_else(|| meta.clone());
        }
        self.manifest = manifest;
    }

    fn columns(&self) -> Vec<ColumnId> {
        ["f", "i", "s", "b"].map(|name| self.local.catalogue.id(name)).to_vec()
    }

    fn plan(&self, tables: &[TableUid], order: ScanOrder) -> ScanPlan {
        let all = ScanPlan { order, ..self.local.plan(&self.columns()) };
        if tables.is_empty() { all } else { ScanPlan { tables: self.local.listed(tables), ..all } }
    }

    /// The store after a restart, with empty caches.
    fn cold(&mut self) -> Store {
        self.cold_over(Arc::new(self.objects.clone()))
    }

    fn cold_over(&mut self, objects: Arc<dyn ColdStore>) -> Store {
        let cache = tempfile::tempdir().unwrap();
        let options = TierOptions::new(Some(1), cache.path().join("cache"));
        self.caches.push(cache);
        let options = StoreOptions {
            dir: self.local.dir.path().to_owned(),
            precision: Precision::Ms,
            duration_ticks: DURATION,
            levels: CompressionLevels::default(),
            memory: Arc::default(),
            cold: Some(ColdTier::open(options, objects, Arc::new(StdDisk), None).unwrap()),
        };
        Store::new(options, Arc::new(StdDisk), self.manifest.clone()).unwrap()
    }

    fn gets(&self) -> u64 {
        self.objects.requests().gets
    }

    /// Runs `plan` on a cold store that answers nothing until it was asked for all that the scan needs. Returns those bytes.
    async fn scan_in_one_round(&mut self, plan: &ScanPlan) -> u64 {
        let (expected, before) = (self.local.scan(plan.clone()), self.objects.requests().get_bytes);
        let store = self.cold();
        assert!(rows(&batches(&store.snapshot(), plan.clone())) == expected);
        let needed = self.objects.requests().get_bytes - before;
        assert!(rows(&batches(&store.snapshot(), plan.clone())) == expected);
        assert_eq!(self.objects.requests().get_bytes - before, needed, "a repeated scan downloads nothing");

        let (asked, mut seen) = watch::channel(0);
        let store = self.cold_over(Arc::new(Watched { objects: self.objects.clone(), asked }));
        self.objects.set_fault(Some(StoreFault::Hang));
        let mut scan = tokio::spawn(store.snapshot().scan(plan.clone()).try_collect::<Vec<RecordBatch>>());
        tokio::select! {
            all = seen.wait_for(|bytes| *bytes >= needed) => assert!(all.is_ok()),
            ended = &mut scan => panic!("the scan waited before it had asked for everything: {:?}", ended.unwrap().err()),
        }
        self.objects.set_fault(None);
        assert!(rows(&scan.await.unwrap().unwrap()) == expected);
        needed
    }
}

/// Answers on the runtime like a real store, and publishes how many bytes it was asked for.
#[derive(Debug)]
struct Watched {
    objects: MemoryStore,
    asked: watch::Sender<u64>,
}

impl ColdStore for Watched {
    fn put(&self, key: &str, bytes: Bytes) -> BoxFuture<'static, Result<()>> {
        self.objects.put(key, bytes)
    }

    fn get(&self, key: &str, range: Range<u64>) -> BoxFuture<'static, Result<Bytes>> {
        self.asked.send_modify(|bytes| *bytes += range.end - range.start);
        self.objects.get(key, range)
    }

    fn length(&self, key: &str) -> BoxFuture<'static, Result<Option<u64>>> {
        self.objects.length(key)
    }

    fn list(&self, prefix: &str) -> BoxFuture<'static, Result<Vec<ListedObject>>> {
        self.objects.list(prefix)
    }

    fn delete(&self, key: &str) -> BoxFuture<'static, Result<()>> {
        self.objects.delete(key)
    }
}

fn drain(mut scan: Scan) -> Vec<Row> {
    rows(&Vec::from_iter(std::iter::from_fn(|| scan.next_batch().unwrap())))
}

#[tokio::test]
async fn a_scan_of_many_files_takes_one_round_in_every_order() {
    let mut tiered = Tiered::new(12, 4).await;
    tiered.change_old_rows();
    for order in [ScanOrder::Any, ScanOrder::Time, ScanOrder::TableTime] {
        for tables in [&[DEVICE][..], &[]] {
            let plan = tiered.plan(tables, order);
            assert!(tiered.scan_in_one_round(&plan).await > 0);
        }
    }
}

#[tokio::test]
async fn one_table_fetches_only_its_blocks_of_a_large_file() {
    let mut tiered = Tiered::new(2, 400).await;
    let (file_bytes, device) =
        (tiered.manifest.files.iter().map(|meta| meta.bytes).max().unwrap(), [TableUid(200)]);
    let wide = tiered.plan(&device, ScanOrder::Any);
    assert!(tiered.scan_in_one_round(&wide).await < file_bytes);
    let narrow = ScanPlan {
        tables: tiered.local.listed(&device),
        time: TimeRange { first: 100, last_inclusive: 200 },
        ..tiered.local.plan(&[tiered.local.catalogue.id("i")])
    };
    let fetched = tiered.scan_in_one_round(&narrow).await;
    assert!(fetched <= 4 * BLOCK_BYTES && 2 * fetched < file_bytes, "{fetched} of {file_bytes}");
}

#[tokio::test]
async fn the_first_rows_of_many_files_take_few_rounds() {
    let mut tiered = Tiered::new(24, 3).await;
    let top = |column, rows| TopN {
        column,
        descending: true,
        nulls_first: false,
        rows,
        with_ties: true,
        not_null: Vec::new(),
    };
    // By time, and by the column i.
    for top in [top(1, 12_000), top(3, 100)] {
        let all = tiered.plan(&[DEVICE], ScanOrder::Any);
        let best = |mut found: Vec<Row>| {
            let key = |row: &Row| match row.2[1] {
                Cell::Int(value) if top.column == 3 => (i64::from(value), row.1),
                _ => (row.1, row.1),
            };
            found.sort_by_key(|row| std::cmp::Reverse(key(row)));
            found.truncate(top.rows);
            found
        };
        let (plan, before) = (ScanPlan { top: Some(top.clone()), ..all.clone() }, tiered.gets());
        let inputs = tiered.cold().snapshot().inputs(&plan);
        let (mut scan, mut found, mut rounds) = (Scan::new(plan, inputs), Vec::new(), 0);
        while !scan.is_finished() {
            let gets = tiered.gets();
            found.extend(scan.step().unwrap());
            rounds += u64::from(tiered.gets() > gets);
        }
        assert!(best(rows(&found)) == best(tiered.local.scan(all)));
        assert!(rounds <= 6 && tiered.gets() - before > 2 * rounds, "{rounds} rounds for {top:?}");
    }
    let before = tiered.gets();
    let limited = ScanPlan { limit: Some(10), ..tiered.plan(&[DEVICE], ScanOrder::Any) };
    assert_eq!(rows(&batches(&tiered.cold().snapshot(), limited)).len(), 10);
    assert_eq!(tiered.gets() - before, 1, "a small limit reads only the first file");
}

#[tokio::test]
async fn recent_rows_and_block_sums_download_nothing() {
    let mut tiered = Tiered::new(4, 4).await;
    let (snapshot, i) = (tiered.cold().snapshot(), tiered.local.catalogue.id("i"));
    let all = tiered.plan(&[DEVICE], ScanOrder::Any);
    let recent = ScanPlan { time: TimeRange { first: 3 * DURATION, ..TimeRange::ALL }, ..all.clone() };
    assert_eq!(rows(&batches(&snapshot, recent)).len(), 60);

    let top = TopN {
        column: 1,
        descending: true,
        nulls_first: false,
        rows: 5,
        with_ties: true,
        not_null: Vec::new(),
    };
    let newest = rows(&batches(&snapshot, ScanPlan { top: Some(top), ..all.clone() }));
    assert_eq!(newest.iter().map(|row| row.1).max(), Some(3 * DURATION + 59));

    let summary = Summary { summands: Some(vec![Summand::of(i)]), latest: None };
    let (blocks, latest) = (Arc::<Mutex<Vec<SummedBlocks>>>::default(), Arc::default());
    let read = drain(snapshot.summing(all, &summary, None, (&blocks, &latest)).unwrap());
    let summed: u64 = blocks.lock().iter().flat_map(|blocks| &blocks.rows).sum();
    assert_eq!(summed + read.len() as u64, 3 * 600 + 60);
    assert_eq!(tiered.gets(), 0);
}

#[tokio::test]
async fn the_last_cache_leaves_remote_rows_to_a_scan_of_their_newest_file() {
    let mut tiered = Tiered::new(6, 4).await;
    let (mut store, tables) = (tiered.cold(), Vec::from_iter((1..=4).map(TableUid)));
    store.set_options(&DatabaseOptions { cache_model: CacheModel::Both, ..DatabaseOptions::default() });
    let load = store.begin_cache_load(OWNER, &tiered.local.catalogue.schema, tables.clone()).unwrap();
    let loaded = load.run(|| true).unwrap().unwrap();
    assert_eq!((loaded.rows.len(), loaded.remote_tables, tiered.gets()), (3, 1, 0));
    store.finish_cache_load(Some(loaded));

    let plan = tiered.plan(&tables, ScanOrder::Any);
    let last_of = |rows: Vec<Row>| {
        let mut last = BTreeMap::<String, Row>::new();
        for row in rows {
            if last.get(&row.0).is_none_or(|known| known.1 < row.1) {
                last.insert(row.0.clone(), row);
            }
        }
        last
    };
    let expected = last_of(tiered.local.scan(plan.clone()));
    for with_value_of in [None, Some(tiered.local.catalogue.id("i"))] {
        for last in [store.last_rows(OWNER), None] {
            let requested = vec![LatestRow { with_value_of, columns: tiered.columns() }];
            let summary = Summary { summands: None, latest: Some(requested) };
            let (blocks, latest) = (Arc::default(), Arc::default());
            let mut found =
                drain(store.snapshot().summing(plan.clone(), &summary, last, (&blocks, &latest)).unwrap());
            found.extend(latest.lock().iter().flat_map(|latest| rows(std::slice::from_ref(&latest.rows))));
            assert_eq!(last_of(found), expected);
            assert_eq!(tiered.gets(), 1);
        }
    }
}

#[tokio::test]
async fn a_cached_scan_needs_the_read_pool_only_after_an_eviction() {
    let mut tiered = Tiered::new(2, 400).await;
    let (snapshot, plan) = (tiered.cold().snapshot(), tiered.plan(&[], ScanOrder::Any));
    let tier = snapshot.files.iter().find_map(|file| file.tier().cloned()).unwrap();
    let pool_steps = |evicts: bool| {
        let mut scan = Scan::new(plan.clone(), snapshot.inputs(&plan));
        let (mut found, mut steps) = (Vec::new(), 0);
        while !scan.is_finished() {
            if evicts && found.len() == 1 {
                tier.shrink_cache(u64::MAX);
            }
            let (is_in_pool, gets) = (scan.tier_of_next_step().is_some(), tiered.gets());
            found.extend(scan.step().unwrap());
            assert!(is_in_pool || tiered.gets() == gets, "a step outside the pool made a request");
            steps += usize::from(is_in_pool);
        }
        assert!(rows(&found) == tiered.local.scan(plan.clone()));
        steps
    };
    assert!(pool_steps(false) > 0);
    assert_eq!(pool_steps(false), 0);
    assert!(pool_steps(true) > 0);
}

#[tokio::test]
async fn a_fault_of_the_store_keeps_its_code_and_ends_with_it() {
    let mut tiered = Tiered::new(3, 4).await;
    let faults = [
        (StoreFault::Fail, &[Code::ColdStoreUnavailable][..]),
        (StoreFault::Cut, &[Code::ColdStoreUnavailable, Code::ColdObjectLost]),
        (StoreFault::Corrupt, &[Code::ColdObjectLost]),
    ];
    for (fault, codes) in faults {
        for order in [ScanOrder::Any, ScanOrder::Time, ScanOrder::TableTime] {
            let (snapshot, plan) = (tiered.cold().snapshot(), tiered.plan(&[], order));
            tiered.objects.set_fault(Some(fault));
            let failed = snapshot.scan(plan.clone()).try_collect::<Vec<_>>().await.unwrap_err();
            let failed = query::from_datafusion(failed);
            assert!(codes.contains(&failed.code()), "{fault:?}: {failed}");
            assert!(snapshot.files.iter().all(|file| file.damage().is_none()));
            tiered.objects.set_fault(None);
            let found: Vec<_> = snapshot.scan(plan.clone()).try_collect().await.unwrap();
            assert!(rows(&found) == tiered.local.scan(plan));
        }
    }
}

#[tokio::test]
async fn a_whole_scan_neither_uses_nor_fills_the_block_cache() {
    let mut tiered = Tiered::new(4, 4).await;
    let (snapshot, schema) = (tiered.cold().snapshot(), Arc::clone(&tiered.local.catalogue.schema));
    let count = || {
        let mut scan = BlockScan::whole(&snapshot, (OWNER, &schema), Vec::from_iter((1..=4).map(TableUid)));
        std::iter::from_fn(|| scan.next_block().unwrap()).map(|block| block.rows()).sum::<usize>()
    };
    let all = count();
    assert_eq!(tiered.gets(), 3);
    assert_eq!(rows(&batches(&snapshot, tiered.plan(&[], ScanOrder::Any))).len(), all);
    assert_eq!(tiered.gets(), 6);
    assert_eq!((count(), tiered.gets()), (all, 9));
}
