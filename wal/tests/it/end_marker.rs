//! The end of the log: a missing last segment is detected, and versions are not reused after a power loss.

use rand::{RngExt, SeedableRng};
use wal::repair::plan;
use wal::{Disk, Kind, Options, Version, Wal};
use wal_sim::{Op, SimDisk, SimFault};

use crate::common::*;

fn reserving(disk: &SimDisk) -> Wal {
    open_with(disk, Options { reserved_versions: 8, ..small() }).unwrap().0
}

/// Whether `verify` and `repair` find damage. They must agree.
fn is_damaged(disk: &SimDisk) -> bool {
    let verified = wal::verify(&sim(disk), dir()).unwrap().iter().any(|report| report.state.is_bad());
    assert_eq!(plan(&sim(disk), dir(), Version(0)).unwrap().is_needed(), verified);
    verified
}

#[test]
fn lost_last_segment_is_refused_until_repaired_and_its_versions_are_not_reused() {
    for how in ["removed", "emptied", "zeroed"] {
        let disk = SimDisk::new();
        let wal = reserving(&disk);
        append(&wal, 0, 3);
        wal.roll(0).unwrap();
        append(&wal, 3, 6);
        wal.sync().unwrap();
        drop(wal);
        match how {
            "removed" => disk.remove(&segment(3)).unwrap(),
            "emptied" => assert!(disk.damage(&segment(3), Vec::clear)),
            _ => assert!(disk.damage(&segment(3), |bytes| bytes.fill(0))),
        }
        let refused = open_with(&disk, small()).unwrap_err().to_string();
        assert!(
            refused.contains("last segment is missing") && refused.contains("0003.log"),
            "{how}: {refused}"
        );
        assert!(is_damaged(&disk), "{how}");

        plan(&sim(&disk), dir(), Version(0)).unwrap().carry_out(&disk).unwrap();
        assert!(!is_damaged(&disk), "{how}");
        let wal = reserving(&disk);
        assert_holds(&wal, 0, 3);
        wal.pad(2, "".into(), 0).unwrap();
        assert_eq!(wal.handle().padding_at(Version(6)), Some(Version(3)..wal.next_version()), "{how}");
    }
}

#[test]
fn last_segment_without_records_may_be_lost() {
    let disk = SimDisk::new();
    let (wal, _) = open(&disk);
    append(&wal, 0, 3);
    wal.roll(0).unwrap();
    drop(wal);
    disk.remove(&segment(3)).unwrap();
    assert!(!is_damaged(&disk));
    assert_holds(&open(&disk).0, 0, 3);
}

#[test]
fn schema_block_of_a_torn_record_is_not_damage() {
    let disk = SimDisk::new();
    let (wal, _) = open_with(&disk, small()).unwrap();
    append(&wal, 0, 3);
    wal.append(Version(3), &[with_schema(record(body(3)), 1, 1)], 0).unwrap();
    drop(wal);
    disk.damage(&segment(0), |bytes| bytes.truncate(bytes.len() - 70));
    let (wal, report) = open(&disk);
    assert!(report.torn.is_some());
    append(&wal, 3, 5);
    assert!(!is_damaged(&disk));
    assert_holds(&wal, 0, 5);
}

#[test]
fn clean_stop_needs_no_padding() {
    let disk = SimDisk::new();
    let wal = reserving(&disk);
    append(&wal, 0, 20);
    wal.release_versions().unwrap();
    disk.crash(1);
    let wal = reserving(&disk);
    wal.pad(2, "".into(), 0).unwrap();
    assert_holds(&wal, 0, 20);
}

#[test]
fn busy_log_reserves_seldom() {
    let disk = SimDisk::new();
    let (wal, _) = open_with(&disk, Options { reserved_versions: 8, ..Options::default() }).unwrap();
    append(&wal, 0, 5_000);
    let syncs = disk.counts().of(Op::Sync);
    assert!(syncs < 10, "{syncs}");
}

#[test]
fn no_version_is_assigned_twice_across_power_losses_and_io_errors() {
    let mut truncations = 0;
    for seed in 0..300 {
        let mut rng = rand_chacha::ChaCha8Rng::seed_from_u64(seed);
        let disk = SimDisk::new();
        let mut assigned: Vec<Version> = Vec::new();
        for term in 1..8 {
            let wal = reserving(&disk);
            if rng.random_ratio(1, 2) {
                let op = [Op::Write, Op::Sync, Op::Rename, Op::SyncDir][rng.random_range(0..4)];
                disk.fail_nth(op, rng.random_range(0..4), SimFault::Errno(5));
            }
            let is_padded = wal.pad(term, "note".into(), 0).is_ok();
            for &version in assigned.iter().filter(|_| is_padded) {
                let is_lost = wal.handle().get(version).unwrap().unwrap().kind == Kind::Noop;
                let is_reported =
                    wal.handle().padding_at(version.next()).is_some_and(|range| range.contains(&version));
                assert_eq!(is_lost, is_reported, "seed {seed} version {version}");
                if let Some(padding) = wal.handle().padding_at(version) {
                    assert_eq!(wal.handle().get(padding.start).unwrap().unwrap().body, "note", "seed {seed}");
                }
                truncations += u32::from(is_lost);
            }
            for _ in 0..if is_padded { rng.random_range(0..30) } else { 0 } {
                let version = wal.next_version();
                if wal.append(version, &[record(body(version.0))], 0).is_ok() {
                    assert!(assigned.last() < Some(&version), "seed {seed} reuses {version}");
                    assigned.push(version);
                }
            }
            if rng.random_ratio(1, 4) {
                let _ = wal.release_versions();
            }
            disk.crash(rng.random());
            assert!(!is_damaged(&disk), "seed {seed}");
        }
    }
    assert!(truncations > 1_000, "{truncations}");
}

#[test]
fn versions_are_skipped_even_if_the_end_file_is_lost_too() {
    for is_repaired in [false, true] {
        let disk = SimDisk::new();
        append(&reserving(&disk), 0, 6);
        disk.damage(&segment(0), |bytes| bytes.truncate(256));
        if is_repaired {
            disk.damage(&dir().join("end"), |bytes| bytes[33] ^= 1);
            plan(&sim(&disk), dir(), Version(0)).unwrap().carry_out(&disk).unwrap();
        } else {
            disk.remove(&dir().join("end")).unwrap();
        }
        assert!(reserving(&disk).unpadded().contains(&Version(6)));
    }
}

#[test]
fn the_padding_of_a_restore_is_read_copied_and_compressed_as_two_records() {
    const NEXT: u64 = (1 << 50) + (1 << 14);
    for before in 1..24 {
        let disk = SimDisk::new();
        let wal = reserving(&disk);
        append(&wal, 0, before);
        wal.pad_to(Version(NEXT), 1, "note".into(), 0).unwrap();
        append(&wal, NEXT, NEXT + 3);
        wal.release_versions().unwrap();
        disk.crash(before);
        let expected = Vec::from_iter((0..=before).chain(NEXT - 1..NEXT + 3));
        let check = |wal: &Wal| {
            assert_eq!(
                Vec::from_iter(read_all(wal).unwrap().iter().map(|record| record.version.0)),
                expected
            );
            let log = wal.handle();
            for inside in [before + 1, before + 40_000, NEXT - 1] {
                let record = log.get(Version(inside)).unwrap().unwrap();
                assert_eq!((record.version.0, record.kind, record.body.len()), (NEXT - 1, Kind::Noop, 0));
                assert_eq!(log.padding_at(Version(inside)), Some(Version(before)..Version(NEXT)));
            }
            assert_eq!(log.count_records(Version(0)..wal.next_version()), before + 3);
            assert_eq!(log.version_at_time(1).unwrap(), Version(NEXT + 3));
        };
        let wal = reserving(&disk);
        check(&wal);
        let (copy, _) = open(&SimDisk::new());
        copy.extend_from(&wal, 0).unwrap();
        check(&copy);
        wal.roll(0).unwrap();
        compress_all(&wal).unwrap();
        check(&wal);
        assert!(!is_damaged(&disk));
        drop(wal);
        disk.remove(&dir().join("end")).unwrap();
        check(&reserving(&disk));
    }
}
