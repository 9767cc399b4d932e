//! Compressed segments: they read like plain ones, damage stays within its piece, and no step loses a record.

use std::ops::Range;
use std::path::Path;

use bytes::Bytes;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use wal::{
    Damage, DumpFilter, ExportedLog, Fault, NewRecord, Options, ReadMode, Retention, SchemaKey, SegmentState,
    Version, Wal, WalError,
};
use wal_sim::{Op, SimDisk, SimFault};

use crate::common::*;

const ALL: Version = Version(u64::MAX);
const KEY: SchemaKey = SchemaKey { owner: 5, version: 1 };

fn options() -> Options {
    Options { segment_bytes_max: 1 << 20, piece_bytes: 1024, ..small() }
}

fn reopen(disk: &SimDisk) -> Wal {
    open_with(disk, options()).unwrap().0
}

/// The segments 0..40, 40..80 and 80..90. A record's time is its version.
fn fill(wal: &Wal) {
    for version in 0..90 {
        let new = NewRecord {
            time_ns: version as i64,
            ..with_schema(record(body(version)), KEY.owner, KEY.version)
        };
        wal.append(Version(version), &[new], 0).unwrap();
        if version % 40 == 39 {
            wal.roll(version as i64 * S).unwrap();
        }
    }
    wal.sync().unwrap();
}

fn plain_log() -> (SimDisk, Wal) {
    let disk = SimDisk::new();
    let wal = reopen(&disk);
    fill(&wal);
    (disk, wal)
}

fn compressed_log() -> (SimDisk, Wal) {
    let (disk, wal) = plain_log();
    assert_eq!(compress_all(&wal).unwrap(), [0, 40]);
    (disk, wal)
}

fn states(disk: &SimDisk, dir: &Path) -> Vec<(bool, bool)> {
    let reports = wal::verify(&sim(disk), dir).unwrap();
    reports
        .iter()
        .map(|report| (report.is_compressed, matches!(report.state, SegmentState::Intact)))
        .collect()
}

fn has_unreadable_records(disk: &SimDisk) -> bool {
    wal::verify(&sim(disk), dir()).unwrap().iter().any(|report| {
        !matches!(
            report.state,
            SegmentState::Intact
                | SegmentState::Bad(WalError::Damaged(Damage { what: Fault::Redundancy, .. }))
        )
    })
}

fn has_temp_file(disk: &SimDisk) -> bool {
    disk.files().iter().any(|(path, _)| path.to_string_lossy().ends_with(".compressed.tmp"))
}

fn dumped(disk: &SimDisk, from: Option<u64>) -> (Vec<u64>, usize) {
    let filter = DumpFilter { from: from.map(Version), ..DumpFilter::default() };
    let found: Vec<_> = wal::dump(&sim(disk), dir(), filter).unwrap().collect();
    let versions = found.iter().flatten().map(|found| found.record.version.0).collect();
    (versions, found.iter().filter(|found| found.is_err()).count())
}

/// Where the stored bytes of each piece are in a compressed file.
fn pieces(file: &[u8]) -> Vec<Range<usize>> {
    let number = |at: usize| u32::from_le_bytes(file[at..at + 4].try_into().unwrap()) as usize;
    let mut end = 192;
    let next = |_| {
        let start = end + 16;
        end = start + number(end + 4);
        start..end
    };
    (0..number(12)).map(next).collect()
}

#[test]
fn records_are_found_by_version_and_time_before_and_after_a_restart() {
    let (disk, wal) = compressed_log();
    let file_bytes: usize = segments(&disk).iter().map(|path| content(&disk, path).len()).sum();
    for wal in [wal, reopen(&disk)] {
        assert_eq!(wal.size().bytes, file_bytes as u64);
        assert!(!wal.has_compressible(0, ALL, 0));
        assert_holds(&wal, 0, 90);
        let mut copies = wal.copy_reader(Version(30));
        assert_eq!(copies.next_record().unwrap().unwrap().schemas[0].bytes, schema_bytes(KEY));
        for version in 0..90 {
            let found = wal.handle().get(Version(version)).unwrap().unwrap();
            assert_eq!((found.body.as_ptr().addr() % 64, &found.body), (0, &body(version)));
            assert_eq!(found.schema(KEY).unwrap(), Some(schema_bytes(KEY)));
            assert_eq!(wal.handle().version_at_time(version as i64).unwrap(), Version(version));
        }
    }
    assert_eq!(states(&disk, dir()), [(true, true), (true, true), (false, true)]);
    assert_eq!(dumped(&disk, None), (Vec::from_iter(0..90), 0));
    assert_eq!(dumped(&disk, Some(57)), (Vec::from_iter(57..90), 0));
}

#[test]
fn only_old_segments_below_the_limit_are_compressed_and_one_at_a_time() {
    let (_, wal) = plain_log();
    assert!(!wal.has_compressible(49 * S, ALL, 10));
    assert!(!wal.has_compressible(50 * S, Version(39), 10));
    let compression = wal.compress(50 * S, Version(40), 10).unwrap().unwrap();
    assert!(wal.compress(100 * S, ALL, 0).unwrap().is_none());
    let before = wal.size().bytes;
    let outcome = compression.finish(&wal).unwrap().unwrap();
    assert_eq!((outcome.first, wal.size().bytes), (Version(0), before - outcome.plain_bytes + outcome.bytes));
    assert!(!wal.has_compressible(50 * S, ALL, 10));
}

#[test]
fn the_size_limit_counts_bytes_on_disk() {
    let retention = Retention { period_s: -1, size_kb: 12 };
    assert!(plain_log().1.has_expired(0, ALL, retention));
    assert!(!compressed_log().1.has_expired(0, ALL, retention));
}

#[test]
fn open_readers_continue_in_both_read_modes() {
    for mode in [ReadMode::Pread, ReadMode::Mmap] {
        let dir = tempfile::tempdir().unwrap();
        // Few descriptors, so that the replaced file has to be pinned.
        let disk = std::sync::Arc::new(wal::disk::DescriptorCache::new(mode.disk(), 2));
        let (wal, _) = Wal::open(disk, dir.path(), options(), 0).unwrap();
        fill(&wal);
        let mut reader = wal.reader(Version(0));
        let mut found: Vec<_> = (0..20).map(|_| reader.next().unwrap().unwrap()).collect();
        assert_eq!(compress_all(&wal).unwrap(), [0, 40]);
        found.extend(std::iter::from_fn(|| reader.next().unwrap()));
        assert!(found.iter().map(|found| found.body.clone()).eq((0..90).map(body)));
        assert_eq!(found[0].schema(KEY).unwrap(), Some(schema_bytes(KEY)));
        assert_holds(&wal, 0, 90);
    }
}

#[test]
fn a_restart_reads_no_piece_and_a_seek_reads_one() {
    let (disk, _) = compressed_log();
    // Everything after the header.
    let (damaged, _) = compressed_log();
    damaged.damage(&segment(0), |bytes| bytes[192..].fill(0));
    assert_eq!(reopen(&damaged).next_version(), Version(90));

    let wal = reopen(&disk);
    wal.handle().get(Version(1)).unwrap();
    let before = disk.counts().of(Op::Read);
    wal.handle().get(Version(38)).unwrap();
    assert_eq!(disk.counts().of(Op::Read) - before, 4, "two for the header, the table and the piece");
}

#[test]
fn a_damaged_piece_is_reported_and_costs_no_other() {
    let (disk, _) = compressed_log();
    for at in pieces(&content(&disk, &segment(0))).into_iter().flatten().step_by(23) {
        disk.damage(&segment(0), |bytes| bytes[at] ^= 4);
        let wal = reopen(&disk);
        let report = wal::verify(&sim(&disk), dir()).unwrap().remove(0);
        let SegmentState::Bad(WalError::Damaged(Damage {
            what: Fault::Piece { file_offset }, version, ..
        })) = report.state
        else {
            panic!("{at}: {report:?}")
        };
        assert!((file_offset..file_offset + 1024).contains(&(at as u64)));
        let (kept, lost): (Vec<u64>, Vec<u64>) =
            (0..90).partition(|at| wal.handle().get(Version(*at)).is_ok());
        assert!(lost.len() <= 8 && lost.iter().copied().eq((version.0..).take(lost.len())), "{lost:?}");
        // The schema block has a piece of its own.
        assert_eq!(
            wal.handle().get(Version(kept[0])).unwrap().unwrap().schema(KEY).is_err(),
            lost.is_empty()
        );
        assert_eq!(dumped(&disk, None), (kept, 1));
        disk.damage(&segment(0), |bytes| bytes[at] ^= 4);
    }
}

#[test]
fn damage_outside_the_pieces_is_reported_and_costs_no_record() {
    let intact = content(&compressed_log().0, &segment(0));
    let pieces = pieces(&intact);
    let check = |damage: &dyn Fn(&mut Vec<u8>)| {
        let (disk, _) = compressed_log();
        disk.damage(&segment(0), damage);
        assert_eq!(states(&disk, dir()), [(true, false), (true, true), (false, true)]);
        assert!(!has_unreadable_records(&disk));
        let wal = reopen(&disk);
        assert_holds(&wal, 0, 90);
        let file_bytes: usize = segments(&disk).iter().map(|path| content(&disk, path).len()).sum();
        assert_eq!(wal.size().bytes, file_bytes as u64);
        wal.export(Version(90), Path::new("/export")).unwrap();
        let exported = ExportedLog::open(&sim(&disk), Path::new("/export")).unwrap();
        assert_eq!(exported.closed[0].len, content(&disk, &segment(0)).len() as u64);
        exported.closed[0].verify(&sim(&disk)).unwrap();
        wal.compress_again(Version(0));
        assert_eq!(compress_all(&wal).unwrap().first(), Some(&0));
        assert_eq!(states(&disk, dir())[0], (true, true));
    };
    for at in (0..intact.len()).step_by(4).filter(|at| !pieces.iter().any(|piece| piece.contains(at))) {
        check(&|bytes| bytes[at] ^= 1);
    }
    check(&|bytes| bytes[..192].fill(0));
    check(&|bytes| bytes.truncate(pieces.last().unwrap().end));
}

#[test]
fn a_scrub_records_damage_but_no_io_error_and_no_deleted_segment() {
    for (disk, _wal) in [plain_log(), compressed_log()] {
        let (name, _) = wal::segment_sizes(&disk, dir()).unwrap().remove(0);
        let known = wal::DamagedSegments::default();
        let scrub = || known.scrub(&sim(&disk), dir(), &name).map(|()| known.retained(Version(0)).len());
        for (op, nth) in [Op::Open, Op::Read].into_iter().flat_map(|op| (0..8).map(move |nth| (op, nth))) {
            disk.fail_nth(op, nth, SimFault::Errno(24));
            assert_eq!(scrub().unwrap_or(0), 0);
            disk.clear_faults();
        }
        for damaged in [1, 0, 1] {
            disk.damage(&segment(0), |bytes| bytes[256 + 20] ^= 1);
            assert_eq!(scrub().unwrap(), damaged);
        }
        assert!(known.retained(Version(40)).is_empty());
        wal::Disk::remove(&disk, &segment(0)).unwrap();
        assert_eq!(scrub().unwrap(), 0);
    }
}

#[test]
fn a_repair_keeps_the_whole_pieces_of_a_shortened_file() {
    let mut kept = Vec::new();
    for piece in pieces(&content(&compressed_log().0, &segment(40))) {
        let (disk, _) = compressed_log();
        disk.damage(&segment(40), |bytes| bytes.truncate(piece.end - 1));
        assert!(open_with(&disk, options()).unwrap_err().is_damage());
        let repair = wal::repair::plan(&sim(&disk), dir(), Version(0)).unwrap();
        repair.carry_out(&disk).unwrap();
        assert_holds(&reopen(&disk), 0, repair.next.0);
        kept.push(repair.next.0);
    }
    assert!(kept.is_sorted() && kept[0] == 40 && (72..80).contains(kept.last().unwrap()), "{kept:?}");
}

#[test]
fn any_damage_is_harmless_or_is_reported_and_repaired() {
    let len = content(&compressed_log().0, &segment(40)).len();
    for (at, truncates) in (0..len).step_by(7).chain([8]).flat_map(|at| [(at, false), (at, true)]) {
        let (disk, _) = compressed_log();
        disk.damage(&segment(40), |bytes| if truncates { bytes.truncate(at) } else { bytes[at] ^= 1 });
        let damaged = content(&disk, &segment(40));
        let repair = wal::repair::plan(&sim(&disk), dir(), Version(0)).unwrap();
        assert_eq!(repair.is_needed(), has_unreadable_records(&disk), "{at}");
        repair.carry_out(&disk).unwrap();
        if repair.is_needed() {
            assert_eq!(content(&disk, &segment(40).with_extension("log.damaged")), damaged);
        }
        // A compressed segment may now be the last one.
        let (wal, next) = (reopen(&disk), repair.next.0);
        assert!(next >= 40);
        wal.append(Version(next), &[NewRecord { time_ns: 100, ..record(body(next)) }], 0).unwrap();
        assert_holds(&reopen(&disk), 0, next + 1);
    }
}

#[test]
fn a_damaged_plain_segment_stays_as_it_is_and_holds_up_no_other() {
    // In a header, and in a body.
    for at in [256 + 20, 256 + 66] {
        let (disk, wal) = plain_log();
        disk.damage(&segment(0), |bytes| bytes[at] ^= 1);
        let damaged = content(&disk, &segment(0));
        assert!(compress_all(&wal).unwrap_err().is_damage());
        assert_eq!(compress_all(&wal).unwrap(), [40]);
        assert!(content(&disk, &segment(0)) == damaged && !has_temp_file(&disk));
    }
}

#[test]
fn a_full_disk_leaves_the_plain_segment_and_no_temporary_file() {
    let (disk, wal) = plain_log();
    disk.set_capacity(Some(disk.files().iter().map(|(_, bytes)| bytes.len() as u64).sum::<u64>() + 600));
    assert!(compress_all(&wal).unwrap_err().is_out_of_space());
    assert!(!has_temp_file(&disk));
    assert_holds(&wal, 0, 90);
    disk.set_capacity(None);
    assert_eq!(compress_all(&wal).unwrap(), [40, 0]);
}

#[test]
fn a_crash_at_any_step_leaves_one_whole_copy() {
    for op in [Op::Open, Op::Read, Op::Create, Op::Write, Op::Sync, Op::Rename, Op::Remove, Op::SyncDir] {
        let (disk, wal) = plain_log();
        let before = disk.counts().of(op);
        compress_all(&wal).unwrap();
        for (nth, seed) in
            (0..disk.counts().of(op) - before).flat_map(|nth| (0..8).map(move |seed| (nth, seed)))
        {
            let (disk, wal) = plain_log();
            disk.fail_nth(op, nth, SimFault::Errno(5));
            // A process that dies removes nothing.
            (0..4).for_each(|nth| disk.fail_nth(Op::Remove, nth, SimFault::Errno(5)));
            drop(compress_all(&wal));
            disk.clear_faults();
            disk.crash(seed);
            let wal = reopen(&disk);
            assert!(!has_temp_file(&disk));
            assert_holds(&wal, 0, 90);
            compress_all(&wal).unwrap();
            assert_eq!(states(&disk, dir()), [(true, true), (true, true), (false, true)]);
        }
    }
}

#[test]
fn a_segment_that_is_deleted_or_cut_meanwhile_is_not_replaced() {
    let retain = |wal: &Wal| drop(wal.retain(0, Version(40), Retention { period_s: 0, size_kb: 0 }));
    let cut = |wal: &Wal| wal.cut_from(Version(20), 0).unwrap();
    let cut_all = |wal: &Wal| wal.cut_from(Version(0), 0).unwrap();
    for (change, first, next) in [(retain as fn(&Wal), 40, 90), (cut, 0, 20), (cut_all, 0, 0)] {
        let (disk, wal) = plain_log();
        let mut compression = wal.compress(0, ALL, 0).unwrap().unwrap();
        assert!(compression.step().unwrap());
        change(&wal);
        assert_eq!(compression.finish(&wal).unwrap(), None);
        assert!(!has_temp_file(&disk));
        assert_holds(&reopen(&disk), first, next);
    }
}

#[test]
fn a_compressed_segment_can_be_cut_and_exported() {
    for next in [40, 41, 63, 80, 85] {
        let (disk, wal) = compressed_log();
        let into = Path::new("/export");
        wal.export(Version(next), into).unwrap();
        let exported = ExportedLog::open(&sim(&disk), into).unwrap();
        assert_eq!(exported.closed[0].len, content(&disk, &segment(0)).len() as u64);
        exported.closed[0].verify(&sim(&disk)).unwrap();
        assert_holds(&Wal::open(sim(&disk), into, options(), 0).unwrap().0, 0, next);

        wal.cut_from(Version(next), 0).unwrap();
        wal.append(Version(next), &[NewRecord { time_ns: 100, ..record(body(next)) }], 0).unwrap();
        assert_holds(&wal, 0, next + 1);
        assert_holds(&reopen(&disk), 0, next + 1);
        assert!(states(&disk, dir()).iter().all(|(_, is_intact)| *is_intact));
    }
}

/// An incremental backup reuses the bytes of a file with the same identity.
#[test]
fn an_export_keeps_its_bytes_and_the_kinds_have_different_identities() {
    let (disk, wal) = plain_log();
    let identity =
        |dir: &str| ExportedLog::open(&sim(&disk), Path::new(dir)).unwrap().closed.remove(0).identity;
    wal.export(Version(90), Path::new("/before")).unwrap();
    compress_all(&wal).unwrap();
    wal.export(Version(90), Path::new("/after")).unwrap();
    assert_eq!(states(&disk, Path::new("/before")), [(false, true); 3]);
    assert_ne!(identity("/before"), identity("/after"));
}

#[test]
fn sensor_rows_shrink_to_a_third_in_records_of_any_size() {
    for rows in [1, 1_000, 30_000] {
        let mut rng = ChaCha8Rng::seed_from_u64(rows);
        let (wal, _) = open_with(&SimDisk::new(), Options::default()).unwrap();
        let bodies = (0..(60_000 / rows).min(3_000)).map(|at| {
            let mut body =
                Vec::from_iter((0..rows).flat_map(|_| (1_700_000_000_000 + at * 1_000).to_le_bytes()));
            for (range, divisor) in [(2_000..18_000_i16, 1_000.0), (198..243, 1.0), (0..10_000, 10_000.0)] {
                body.extend(
                    (0..rows)
                        .flat_map(|_| (f32::from(rng.random_range(range.clone())) / divisor).to_le_bytes()),
                );
            }
            Bytes::from(body)
        });
        let records: Vec<_> = bodies.map(record).collect();
        wal.append(Version(0), &records, 0).unwrap();
        wal.roll(0).unwrap();
        let outcome = wal.compress(0, ALL, 0).unwrap().unwrap().finish(&wal).unwrap().unwrap();
        assert!(outcome.bytes * 3 <= outcome.plain_bytes, "{rows} rows: {outcome:?}");
        assert!(
            read_all(&wal).unwrap().iter().map(|found| &found.body).eq(records.iter().map(|new| &new.body))
        );
    }
}
