//! Reading data files when file descriptors are scarce.

use model::Code;
use wal::disk::{DescriptorCache, Disk};
use wal_sim::{Op, SimDisk, SimFault};

use super::*;

const EMFILE: i32 = 24;

/// `files` overlapping files of one time bucket.
fn fixture(disk: Arc<dyn Disk>, files: i64, tables: u32) -> Fixture {
    let mut fixture = Fixture::new();
    let options = StoreOptions::clone(&fixture.store.options);
    fixture.store = Store::new(options, disk, Manifest::default()).unwrap();
    for file in 0..files {
        let ticks = (0..tables).flat_map(|_| (0..100).map(|row| row * files + file));
        let ticks: ArrayRef = Arc::new(TimestampMillisecondArray::from_iter_values(ticks));
        let runs =
            (1..=tables).map(|table| BlockRun { table: TableUid(table.into()), end: table * 100 }).collect();
        let (schema_version, columns) =
            (fixture.catalogue.schema.version, vec![(ColumnId::TIMESTAMP, ticks)]);
        let version = fixture.next_version();
        fixture
            .store
            .apply(version, RowBlock { owner: OWNER, schema_version, runs, columns, complete: false })
            .unwrap();
        fixture.flush();
    }
    fixture
}

fn start_scan(fixture: &Fixture) -> Scan {
    let plan = fixture.plan(&[]);
    let inputs = fixture.store.snapshot().inputs(&plan);
    Scan::new(plan, inputs)
}

fn count_rest(mut scan: Scan) -> Result<usize> {
    std::iter::from_fn(|| scan.next_batch().transpose()).map(|batch| Ok(batch?.num_rows())).sum()
}

#[test]
fn a_running_scan_survives_compaction_of_evicted_files() {
    let mut fixture = fixture(Arc::new(DescriptorCache::new(Arc::new(StdDisk), 2)), 4, 1_000);
    let mut scan = start_scan(&fixture);
    let first = scan.next_batch().unwrap().unwrap().num_rows();
    assert_eq!(fixture.compact(CompactionScope::All(TimeRange::ALL)), 1);
    assert!(first < 100_000);
    assert_eq!(first + count_rest(scan).unwrap(), 400_000);
    assert_eq!(fixture.file_names().len(), 1);
}

#[test]
fn emfile_at_any_open_or_read_is_not_damage() {
    for op in [Op::Open, Op::Read] {
        for nth in 0.. {
            let disk = Arc::new(SimDisk::new());
            let fixture = fixture(disk.clone(), 2, 2);
            disk.fail_nth(op, nth, SimFault::Errno(EMFILE));
            let Err(error) = count_rest(start_scan(&fixture)) else {
                assert!(nth > 1);
                break;
            };
            assert_eq!(error.code(), Code::Io, "{op:?} {nth}: {error}");
            assert!(error.help().contains("ulimit -n"), "{error}");
            assert_eq!(count_rest(start_scan(&fixture)).unwrap(), 400);
        }
    }
}
