//! Rows read out of kept pages are those that decoding them anew gives.

use std::sync::LazyLock;

use arrow_select::concat::concat;
use parquet::arrow::arrow_reader::ParquetRecordBatchReaderBuilder;
use rand::prelude::*;
use rand_chacha::ChaCha8Rng;

use super::*;
use crate::file::{Caching, ColumnReader, Decoded, ReadOptions, RowRange, RowReader};

/// So many that their rows need more than one row group.
const TABLES: u64 = 1_100;

/// A copy of [`flushed`], which takes seconds to write.
fn fixture() -> Fixture {
    static FLUSHED: LazyLock<(Manifest, Vec<u8>, u64)> = LazyLock::new(|| {
        let Fixture { dir, store, version, .. } = flushed();
        let manifest = store.manifest();
        let content = std::fs::read(dir.path().join(&manifest.files[0].name)).unwrap();
        (manifest, content, version)
    });
    let (manifest, content, version) = &*FLUSHED;
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join(&manifest.files[0].name), content).unwrap();
    let store = open(&dir, manifest.clone()).unwrap();
    Fixture { dir, store, catalogue: Catalogue::new(), version: *version }
}

/// A file of two row groups, each of many pages: numbers, texts and booleans, some of them NULL.
fn flushed() -> Fixture {
    let mut fixture = Fixture::new();
    let rows = || (0..i64::try_from(TABLES).unwrap() * DURATION).map(|row| i32::try_from(row).unwrap());
    let column = |name: &str| -> (ColumnId, ArrayRef) {
        let values: ArrayRef = match name {
            "ts" => Arc::new(TimestampMillisecondArray::from_iter_values(
                rows().map(|row| i64::from(row) % DURATION),
            )),
            "f" => Arc::new(
                rows().map(|row| (row % 11 != 0).then_some(row as f32 / 3.0)).collect::<Float32Array>(),
            ),
            "i" => Arc::new(Int32Array::from_iter_values(rows())),
            "s" => Arc::new(
                rows().map(|row| (row % 7 != 0).then(|| format!("{row:x}"))).collect::<StringArray>(),
            ),
            _ => Arc::new(rows().map(|row| (row % 5 != 0).then_some(row % 2 == 0)).collect::<BooleanArray>()),
        };
        (fixture.catalogue.id(name), values)
    };
    let columns = ["ts", "f", "i", "s", "b"].map(column).to_vec();
    let run = |table: u64| BlockRun { table: TableUid(table), end: u32::try_from(table).unwrap() * 1_000 };
    let runs = (1..=TABLES).map(run).collect();
    let schema_version = SchemaVersion(fixture.catalogue.schema.version.0);
    let version = fixture.next_version();
    fixture
        .store
        .apply(version, RowBlock { owner: OWNER, schema_version, runs, columns, complete: true })
        .unwrap();
    fixture.flush();
    fixture
}

/// All that is read, in one piece a column.
fn read(reader: RowReader, batch_rows: usize) -> Vec<ArrayRef> {
    let batches: Vec<Decoded> = reader.map(|batch| batch.unwrap()).collect();
    assert!(batches.iter().all(|batch| (1..=batch_rows).contains(&batch.rows)));
    let columns = batches.first().map_or(0, |batch| batch.columns.len());
    let column = |at: usize| {
        let pieces: Vec<&dyn Array> = batches.iter().map(|batch| &*batch.columns[at]).collect();
        concat(&pieces).unwrap()
    };
    (0..columns).map(column).collect()
}

#[test]
fn kept_pages_hold_the_rows_that_the_file_holds() {
    let fixture = fixture();
    let file = fixture.store.files[0].open().unwrap();
    let groups = file.metadata.metadata().row_groups().len();
    assert_eq!(groups, 2);
    let rows = TABLES * u64::try_from(DURATION).unwrap();
    let leaves: Vec<usize> = file.column_ids.iter().filter_map(|id| file.leaf(*id)).collect();
    let memory = &fixture.store.options.memory;
    let mut rng = ChaCha8Rng::seed_from_u64(5);
    for round in 0..rounds(10) {
        let mut ends: Vec<u64> =
            (0..2 * rng.random_range(1..6)).map(|_| rng.random_range(0..=rows)).collect();
        ends.sort_unstable();
        ends.dedup();
        let selected: Vec<RowRange> = ends
            .as_chunks::<2>()
            .0
            .iter()
            .map(|[start, end]| RowRange { table: TableUid(1), rows: *start..*end })
            .collect();
        let leaves: Vec<usize> = leaves.iter().copied().filter(|_| rng.random_bool(0.5)).collect();
        let batch_rows = [100, 3_000, 8_192, 50_000][round % 4];
        let [anew, kept] = [Caching::Bypass, Caching::Fill].map(|caching| {
            let read_options = ReadOptions { batch_rows, caching };
            read(RowReader::new(&file, &leaves, &selected, read_options).unwrap(), batch_rows)
        });
        assert_eq!(anew, kept, "round {round}: {selected:?} of {leaves:?}");
    }
    assert!(memory.page_cache_bytes() > 0);
}

#[test]
fn a_file_that_goes_takes_its_pages_along() {
    let mut fixture = fixture();
    let column = fixture.catalogue.id("i");
    let all = fixture.all(&[column]);
    let memory = Arc::clone(&fixture.store.options.memory);
    assert_eq!(memory.page_cache_bytes(), 0, "many rows are cached only at their second read");
    assert_eq!(fixture.all(&[column]), all);
    let held = memory.page_cache_bytes();
    assert!(held > 0);
    assert_eq!(fixture.all(&[column]), all);
    assert_eq!(memory.page_cache_bytes(), held, "the same pages again");
    let version = fixture.next_version();
    fixture.store.drop_owner(OWNER, version);
    fixture.flush();
    assert_eq!(memory.page_cache_bytes(), 0);
}

#[test]
fn after_one_read_has_repeated_others_are_cached_at_once_unless_they_are_sparse() {
    let fixture = fixture();
    let cached_after = |name: &str, time: TimeRange| {
        batches(&fixture.store.snapshot(), ScanPlan { time, ..fixture.plan(&[fixture.catalogue.id(name)]) });
        fixture.store.options.memory.page_cache_bytes()
    };
    assert_eq!(cached_after("i", TimeRange::ALL), 0);
    let repeated = cached_after("i", TimeRange::ALL);
    assert_eq!(cached_after("s", TimeRange { first: 100, last_inclusive: 120 }), repeated);
    let first = cached_after("f", TimeRange::ALL);
    assert!(first > repeated + (1 << 20), "{first}");
    assert_eq!(cached_after("f", TimeRange::ALL), first);
}

#[test]
fn a_scan_that_is_larger_than_the_cache_leaves_it_alone() {
    let mut fixture = fixture();
    // The cache has 12 MiB. Each column has more than 4 MiB, so a query could add any one of them.
    let memory = Arc::new(VnodeMemory::new(96 << 20));
    let options = StoreOptions {
        dir: fixture.dir.path().to_owned(),
        precision: Precision::Ms,
        duration_ticks: DURATION,
        levels: CompressionLevels::default(),
        memory: Arc::clone(&memory),
        cold: None,
    };
    fixture.store = Store::new(options, Arc::new(StdDisk), fixture.store.manifest()).unwrap();
    let cached_after = |names: &[&str]| {
        let mut plan = fixture.plan(&[]);
        plan.columns = names.iter().map(|name| ScanColumn::Column(fixture.catalogue.id(name))).collect();
        plan.output = output_schema(&plan.schema, &plan.columns);
        batches(&fixture.store.snapshot(), plan);
        memory.page_cache_bytes()
    };
    assert_eq!([(); 3].map(|()| cached_after(&["ts", "f", "i", "s"])), [0; 3]);
    cached_after(&["i"]);
    assert!(cached_after(&["i"]) > 4_000_000, "a smaller one is cached when it repeats");
}

#[test]
fn the_tails_of_two_row_groups_hold_the_rows_of_their_blocks() {
    let fixture = fixture();
    let columns = ["f", "i", "s", "b"].map(|name| fixture.catalogue.id(name));
    let file = fixture.store.files[0].open().unwrap();
    let table = file.tables.get(file.tables.at_row(file.row_group(0).unwrap().1.end)).unwrap().table;
    let time = TimeRange { first: 900, ..TimeRange::ALL };
    let tables: Vec<TableUid> = (table.0 - 300..=TABLES).map(TableUid).collect();
    let scan = |tables: &[TableUid]| {
        fixture.scan(ScanPlan { time, tables: fixture.listed(tables), ..fixture.plan(&columns) })
    };
    // So few tables are read from blocks, and more from their tails.
    let expected: Vec<Row> = tables.chunks(7).flat_map(scan).collect();
    assert_eq!(expected.len(), tables.len() * 100);
    assert!(scan(&tables) == expected && scan(&tables) == expected);
}

#[test]
fn a_large_file_is_verified_only_where_it_is_read() {
    let mut fixture = fixture();
    let (path, meta) =
        (fixture.store.files[0].open().unwrap().path.clone(), fixture.store.files[0].meta.clone());
    let mut content = std::fs::read(&path).unwrap();
    let plain = ParquetRecordBatchReaderBuilder::try_new(std::fs::File::open(&path).unwrap()).unwrap();
    let (start, length) = plain.metadata().row_group(0).column(2).byte_range();
    assert_eq!(crc32fast::hash(&content), meta.checksum);
    content[usize::try_from(start + length / 2).unwrap()] ^= 1;
    std::fs::write(&path, content).unwrap();
    fixture.reopen();
    let file = fixture.store.files[0].open().unwrap();
    let read = |leaf| ColumnReader::new(&file, leaf, Caching::Bypass).unwrap().read(0..meta.rows);
    assert!(read(3).is_ok() && fixture.store.damage().is_none());
    let error = read(2).unwrap_err();
    assert!(
        error.message().contains("checksum mismatch") && error.message().contains("from 0 to 999"),
        "{error}"
    );
    assert_eq!(fixture.store.damage().map(|error| error.code()), Some(model::Code::Damaged));
    assert_eq!(fixture.store.snapshot().verify().len(), 1);
}
