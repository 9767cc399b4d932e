//! A store with many owners.

use rand::prelude::*;
use rand_chacha::ChaCha8Rng;

use super::*;

fn write_to(fixture: &mut Fixture, owner: u64, ticks: &[i64]) {
    let rows = ticks.iter().map(|tick| (*tick, Vec::new())).collect();
    let write = Write { columns: Vec::new(), tables: vec![(TableUid(100 + owner), rows)] };
    let block = RowBlock { owner: TableUid(owner), ..write.block(&fixture.catalogue.schema) };
    let version = fixture.next_version();
    fixture.store.apply(version, block).unwrap();
}

fn ticks_of_owner(fixture: &Fixture, owner: u64) -> Vec<i64> {
    let plan = ScanPlan { owner: TableUid(owner), ..fixture.plan(&[]) };
    fixture.scan(plan).into_iter().map(|(_, tick, _)| tick).collect()
}

#[test]
fn owners_keep_their_own_files_through_compaction_and_restart() {
    let mut fixture = Fixture::new();
    for round in 0..3 {
        for owner in [9, 3, 5] {
            write_to(&mut fixture, owner, &[round, DURATION + round]);
        }
        fixture.flush();
    }
    assert!(fixture.store.manifest().files.is_sorted_by_key(|file| file.generation));
    fixture.reopen();

    let (checkpoint, all) = (Version(fixture.version), CompactionScope::All(TimeRange::ALL));
    assert_eq!(fixture.store.compaction_size(checkpoint, all), CompactionSize { buckets: 6, rows: 18 });
    for (from, expected) in
        [((4, 0), Some((5, 0))), ((5, 1), Some((5, 1))), ((5, 2), Some((9, 0))), ((9, 2), None)]
    {
        let key = |(owner, bucket): (u64, i64)| (TableUid(owner), bucket);
        let job = fixture.store.compaction(checkpoint, all, Some(key(from)));
        assert_eq!(job.and_then(|job| job.bucket_key()), expected.map(key));
    }
    // Three files are enough only in a past bucket.
    assert_eq!(fixture.compact(CompactionScope::Automatic), 3);
    assert_eq!(fixture.file_names().len(), 3 + 9);
    for owner in [3, 5, 9] {
        assert_eq!(ticks_of_owner(&fixture, owner), [0, 1, 2, DURATION, DURATION + 1, DURATION + 2]);
    }
    assert!(ticks_of_owner(&fixture, 4).is_empty());
}

/// A store whose memtable has enough owners to be packed.
fn with_many_owners() -> Fixture {
    let mut fixture = Fixture::new();
    for owner in 1_000..1_064 {
        write_to(&mut fixture, owner, &[0]);
    }
    fixture
}

/// One record with a row for each of `owners`.
fn scrape(fixture: &mut Fixture, owners: impl IntoIterator<Item = u64>, tick: i64) {
    let version = fixture.next_version();
    for owner in owners {
        let block = Write::one(100 + owner, &[], &[(tick, &[])]).block(&fixture.catalogue.schema);
        fixture.store.apply(version, RowBlock { owner: TableUid(owner), ..block }).unwrap();
    }
}

/// A write of a row or two to some of three tables, mostly later than all before.
fn small_write(rng: &mut ChaCha8Rng, columns: &[ColumnId], step: i64) -> Write {
    let mut tables = Vec::new();
    for table in [70, 1, 2] {
        if table == 1 || rng.random_bool(0.6) {
            let first = if rng.random_bool(0.01) { rng.random_range(0..=step * 4) } else { step * 4 };
            let mut rows = Vec::new();
            for tick in first..first + rng.random_range(1..=2_i64) {
                let value: i32 = rng.random_range(0..100);
                let text = if value < 20 { Cell::Null } else { Cell::Text(format!("v{value}")) };
                let cells = [Cell::Float(value as f32), Cell::Int(value), text, Cell::Bool(value < 50)];
                rows.push((tick, cells[..columns.len()].to_vec()));
            }
            tables.push((TableUid(table), rows));
        }
    }
    Write { columns: columns.to_vec(), tables }
}

fn expected(model: &Model, columns: &[ColumnId], time: TimeRange) -> Vec<Row> {
    let rows = model.rows.iter().filter(|((_, tick, _), _)| time.contains(*tick));
    rows.map(|((table, tick, _), row)| {
        let cells = columns.iter().map(|id| row.get(id).cloned().unwrap_or(Cell::Null)).collect();
        (name_of(*table), *tick, cells)
    })
    .collect()
}

#[test]
fn packed_blocks_read_like_the_model() {
    let by_name = |mut rows: Vec<Row>| {
        rows.sort_by(|one, other| (&one.0, one.1).cmp(&(&other.0, other.1)));
        rows
    };
    for seed in 0..12 {
        let (mut fixture, mut rng) = (with_many_owners(), ChaCha8Rng::seed_from_u64(seed));
        let all = ["f", "i", "s", "b"].map(|name| fixture.catalogue.id(name));
        let (mut model, mut width) = (Model::default(), all.len());
        let mut held: Option<(StoreSnapshot, Vec<Row>)> = None;
        let first_version = Version(fixture.version + 1);
        for step in 0..300_i64 {
            let write = small_write(&mut rng, &all[..width], step);
            model.write(&write);
            fixture.write(&write);
            match rng.random_range(0..100) {
                0..2 if seed >= 4 => {
                    let range = TimeRange { first: step * 4 - 10, last_inclusive: step * 4 + 10 };
                    model.delete(Some(&[TableUid(1)]), range);
                    fixture.delete(&[1], range.first, range.last_inclusive);
                }
                2..4 if seed >= 8 => width = rng.random_range(2..=4),
                4..6 => held = Some((fixture.store.snapshot(), expected(&model, &all, TimeRange::ALL))),
                6..20 => {
                    if let Some((snapshot, then)) = held.take() {
                        assert_eq!(rows(&batches(&snapshot, fixture.plan(&all))), then, "seed {seed}");
                    }
                }
                20..26 => {
                    let first = rng.random_range(-200..=step * 4).max(0);
                    let time = TimeRange { first, last_inclusive: i64::MAX };
                    for order in [ScanOrder::TableTime, ScanOrder::Any] {
                        let found = fixture.scan(ScanPlan { time, order, ..fixture.plan(&all) });
                        assert_eq!(by_name(found), by_name(expected(&model, &all, time)), "seed {seed}");
                    }
                }
                _ => {}
            }
        }
        assert!(fixture.store.memtable_bytes() < fixture.store.active.unpacked_bytes, "seed {seed}");
        assert_eq!(fixture.store.active.memtable.summary(OWNER).unwrap().first_version, first_version);
        assert_eq!(fixture.all(&all), expected(&model, &all, TimeRange::ALL), "seed {seed}");
        // Flushing the other owners would only take time.
        for owner in 1_000..1_064 {
            let version = fixture.next_version();
            fixture.store.drop_owner(TableUid(owner), version);
        }
        fixture.flush();
        assert_eq!(fixture.all(&all), expected(&model, &all, TimeRange::ALL), "seed {seed}");
    }
}

#[test]
fn a_row_for_each_of_many_owners_takes_little_memory_but_bounds_the_replay() {
    let mut fixture = Fixture::new();
    for tick in 0..60 {
        scrape(&mut fixture, 1..=100, tick);
    }
    let (bytes, unpacked_bytes) = (fixture.store.memtable_bytes(), fixture.store.active.unpacked_bytes);
    assert!(bytes * 6 < unpacked_bytes, "{bytes} of {unpacked_bytes}");
    assert_eq!(ticks_of_owner(&fixture, 50), Vec::from_iter(0..60));
    fixture.store.buffer_bytes = unpacked_bytes * 2 / 3;
    assert!(!fixture.store.needs_flush());
    fixture.store.buffer_bytes = unpacked_bytes / 3;
    assert!(fixture.store.needs_flush());
}

#[test]
fn a_record_stays_charged_while_one_of_its_blocks_is_not_packed() {
    let bytes = |is_shared: bool| {
        let mut fixture = with_many_owners();
        for tick in 0..30 {
            // This owner has one block, which is never packed.
            let rare = 2_000 + u64::try_from(tick).unwrap();
            scrape(&mut fixture, (1..=10).chain(is_shared.then_some(rare)), tick);
            scrape(&mut fixture, (!is_shared).then_some(rare), tick);
        }
        fixture.store.memtable_bytes()
    };
    assert!(bytes(true) > bytes(false));
}

#[test]
fn a_flush_of_many_owners_fails_if_one_sync_does_and_can_be_retried() {
    let (mut fixture, disk) = (Fixture::new(), Arc::new(wal_sim::SimDisk::new()));
    let options = StoreOptions::clone(&fixture.store.options);
    fixture.store = Store::new(options, disk.clone(), Manifest::default()).unwrap();
    for owner in 1..=70 {
        write_to(&mut fixture, owner, &[0, DURATION]);
    }
    let job = fixture.store.freeze().unwrap();
    disk.fail_nth(wal_sim::Op::Sync, 100, wal_sim::SimFault::Errno(5));
    assert_eq!(job.run(&fixture.catalogue).unwrap_err().code(), model::Code::Io);
    fixture.store.install(job.run(&fixture.catalogue).unwrap());
    assert_eq!(fixture.store.manifest().files.len(), 140);
    for owner in 1..=70 {
        assert_eq!(ticks_of_owner(&fixture, owner), [0, DURATION]);
    }
}

#[test]
fn a_scan_holds_and_opens_only_the_files_of_its_time_range() {
    let mut fixture = Fixture::new();
    write_to(&mut fixture, OWNER.0, &[0, DURATION, 2 * DURATION, 3 * DURATION]);
    fixture.flush();
    let plan = ScanPlan { time: TimeRange { first: 3 * DURATION, ..TimeRange::ALL }, ..fixture.plan(&[]) };
    assert_eq!(fixture.store.snapshot().inputs(&plan).files.len(), 1);
    assert_eq!(fixture.scan(plan).len(), 1);
    assert_eq!(fixture.store.files.iter().filter(|file| file.is_open()).count(), 1);
}

#[test]
fn the_files_that_were_unused_longest_are_closed_and_open_again() {
    let mut fixture = Fixture::new();
    write_to(&mut fixture, OWNER.0, &[0, DURATION, 2 * DURATION, 3 * DURATION]);
    fixture.flush();
    let all = fixture.all(&[]);
    assert!(fixture.store.idle_files().is_none(), "there is no limit");
    let bytes: usize = fixture.store.files.iter().map(|file| file.open_bytes()).sum();

    // Open files may take a quarter of this, which is room for two and a half.
    let options =
        StoreOptions { memory: Arc::new(VnodeMemory::new(bytes * 5 / 2)), ..fixture.store.options.clone() };
    fixture.store = Store::new(options, Arc::new(StdDisk), fixture.store.manifest()).unwrap();
    let open = |fixture: &Fixture| Vec::from_iter(fixture.store.files.iter().map(|file| file.is_open()));
    assert_eq!(fixture.all(&[]), all);
    fixture.store.idle_files().unwrap().close();
    assert_eq!(open(&fixture), [false, false, true, true]);
    assert!(fixture.store.idle_files().is_none());

    let reader = fixture.store.files[2].open().unwrap();
    assert!(fixture.store.idle_files().is_none());
    fixture.store.files[0].open().unwrap();
    fixture.store.files[1].open().unwrap();
    fixture.store.idle_files().unwrap().close();
    assert_eq!(open(&fixture), [true, true, false, false]);
    assert_eq!(reader.tables.rows(), 1);
    assert_eq!(fixture.all(&[]), all);
}
