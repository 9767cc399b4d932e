//! The zero filler after an append. It is an optimization and must have no other effect.

use wal::{OpenReport, Options, SegmentState, Version, Wal, verify};
use wal_sim::SimDisk;

use crate::common::*;

const STEP: u64 = 1024;

fn options() -> Options {
    Options { filler_bytes: STEP, ..Options::default() }
}

fn open(disk: &SimDisk) -> (Wal, OpenReport) {
    open_with(disk, options()).unwrap()
}

/// A record that takes 640 bytes.
fn large(version: u64) -> wal::NewRecord {
    record(vec![u8::try_from(version % 251).unwrap() | 1; 576])
}

fn append_large(wal: &Wal, from: u64, to: u64) {
    for version in from..to {
        wal.append(Version(version), &[large(version)], 0).unwrap();
    }
}

fn assert_holds_large(wal: &Wal, to: u64) {
    let found: Vec<_> = read_all(wal).unwrap().into_iter().map(|record| record.body).collect();
    assert_eq!(found, (0..to).map(|version| large(version).body).collect::<Vec<_>>());
}

fn file_len(disk: &SimDisk) -> u64 {
    content(disk, &segment(0)).len() as u64
}

#[test]
fn filler_is_overwritten_and_is_not_a_torn_tail() {
    let disk = SimDisk::new();
    let (wal, _) = open(&disk);
    append_large(&wal, 0, 7);
    assert!(wal.size().bytes < file_len(&disk), "there are zeros");
    assert_eq!(file_len(&disk) % STEP, 0);
    assert_holds_large(&wal, 7);
    drop(wal);

    let reports = verify(&sim(&disk), dir()).unwrap();
    assert!(reports.iter().all(|report| matches!(report.state, SegmentState::Intact)), "{reports:?}");

    let (wal, report) = open(&disk);
    assert_eq!(report.torn, None);
    append_large(&wal, 7, 12);
    assert_eq!(wal.size().segments, 1, "the segment goes on");
    assert_holds_large(&wal, 12);
}

#[test]
fn small_appends_write_filler_once_per_step() {
    let disk = SimDisk::new();
    let (wal, _) = open(&disk);
    append(&wal, 0, 5);
    assert_eq!(file_len(&disk), STEP);
    append(&wal, 5, 40);
    assert_eq!(file_len(&disk), wal.size().bytes.next_multiple_of(STEP));
    assert_holds(&wal, 0, 40);
}

#[test]
fn synced_appends_change_the_file_size_once_per_step() {
    let disk = SimDisk::new();
    let (wal, _) = open(&disk);
    for version in 0..40 {
        append(&wal, version, version + 1);
        wal.sync().unwrap();
        assert_eq!(file_len(&disk), wal.size().bytes.next_multiple_of(STEP));
    }
}

#[test]
fn the_zeros_grow_with_the_segment() {
    let disk = SimDisk::new();
    let (wal, _) = open_with(&disk, Options::default()).unwrap();
    let mut lengths = std::collections::BTreeSet::new();
    for version in 0..1_000 {
        append_large(&wal, version, version + 1);
        let (len, used) = (file_len(&disk), wal.size().bytes);
        assert!(len - used <= STEP.max(used / 4), "{len} {used}");
        lengths.insert(len);
    }
    assert!(lengths.len() < 50, "{lengths:?}");
}

#[test]
fn a_dump_finds_schemas_in_a_segment_that_ends_in_zeros() {
    let disk = SimDisk::new();
    let (wal, _) = open(&disk);
    wal.append(Version(0), &[with_schema(record("a"), 1, 1)], 0).unwrap();
    let dumped = wal::dump(&sim(&disk), dir(), wal::DumpFilter::default()).unwrap().next().unwrap().unwrap();
    let key = wal::SchemaKey { owner: 1, version: 1 };
    assert_eq!(dumped.record.schema(key).unwrap().unwrap(), schema_bytes(key));
}

#[test]
fn the_zeros_before_a_missing_segment_are_not_damage() {
    let disk = SimDisk::new();
    let (wal, _) = open_with(&disk, Options { filler_bytes: STEP, ..small() }).unwrap();
    append(&wal, 0, 60);
    drop(wal);
    let gone = segments(&disk)[1].clone();
    wal::Disk::remove(&disk, &gone).unwrap();
    let dumped = wal::dump(&sim(&disk), dir(), wal::DumpFilter::default()).unwrap().filter_map(Result::err);
    let verified = verify(&sim(&disk), dir()).unwrap().into_iter().filter_map(|report| match report.state {
        SegmentState::Bad(error) => Some(error),
        _ => None,
    });
    let errors = Vec::from_iter(dumped.chain(verified).map(|error| error.to_string()));
    let missing = format!("segment is missing file={}", gone.display());
    assert!(errors.len() == 2 && errors.iter().all(|error| error.contains(&missing)), "{errors:?}");
}

#[test]
fn batch_succeeds_without_space_for_filler() {
    let disk = SimDisk::new();
    append_large(&open(&disk).0, 0, 1);
    // The simulated disk does not count preallocated space, and a reopened log has none.
    let (wal, _) = open(&disk);
    let used: usize = disk.files().iter().map(|(_, content)| content.len()).sum();
    disk.set_capacity(Some(used as u64 + 640));
    append_large(&wal, 1, 2);
    assert_eq!(file_len(&disk), wal.size().bytes);
    assert_holds_large(&wal, 2);
    let refused = wal.append(Version(2), &[large(2)], 0).unwrap_err();
    assert!(refused.is_out_of_space());
}

#[test]
fn zeros_longer_than_filler_are_a_torn_tail() {
    for (zeros, torn) in [(64 << 10, false), ((64 << 10) + 64, true)] {
        let disk = SimDisk::new();
        let (wal, _) = open(&disk);
        append_large(&wal, 0, 2);
        let end = usize::try_from(wal.size().bytes).unwrap();
        drop(wal);
        disk.damage(&segment(0), |content| content.resize(end + zeros, 0));
        let (wal, report) = open(&disk);
        assert_eq!(report.torn.is_some(), torn);
        append_large(&wal, 2, 3);
        assert_holds_large(&wal, 3);
    }
}

#[test]
fn torn_block_before_filler_is_discarded() {
    let disk = SimDisk::new();
    let (wal, _) = open(&disk);
    append_large(&wal, 0, 3);
    let end = usize::try_from(wal.size().bytes).unwrap();
    drop(wal);
    disk.damage(&segment(0), |content| content[end - 100..].fill(0));
    let (wal, report) = open(&disk);
    assert_eq!(report.torn.unwrap().version, Version(2));
    append_large(&wal, 2, 3);
    assert_eq!(wal.size().segments, 2, "nothing is written behind it");
    assert_holds_large(&wal, 3);
}
