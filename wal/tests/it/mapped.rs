//! Mapped reads on a real file system. Needs Linux 5.14 or later.

use std::assert_matches;
use std::io::ErrorKind;
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;

use tempfile::TempDir;
use wal::disk::{DescriptorCache, MappedDisk};
use wal::{Disk, Fault, Options, ReadMode, Record, Retention, Version, Wal, WalError};

use crate::common::*;

const MODES: [ReadMode; 2] = [ReadMode::Pread, ReadMode::Mmap];
const SEALED: u64 = 600;
const RECORDS: u64 = 650;

/// Three sealed segments of 200 records and several pages each, and an active one.
fn filled(disk: Arc<dyn Disk>) -> (TempDir, Wal) {
    let dir = tempfile::tempdir().unwrap();
    let options = Options { segment_bytes_max: 1 << 20, ..small() };
    let (wal, _) = Wal::open(disk, dir.path(), options, 0).unwrap();
    for first in (0..SEALED).step_by(200) {
        append(&wal, first, first + 200);
        wal.roll(0).unwrap();
    }
    append(&wal, SEALED, RECORDS);
    (dir, wal)
}

fn first_segment(dir: &TempDir) -> std::fs::File {
    let path = dir.path().join(segment(0).file_name().unwrap());
    std::fs::File::options().write(true).open(path).unwrap()
}

/// How many mappings of files in `dir` the kernel lists.
fn mappings(dir: &TempDir) -> usize {
    let name = dir.path().file_name().unwrap().to_str().unwrap();
    std::fs::read_to_string("/proc/self/maps").unwrap().matches(name).count()
}

fn assert_intact(records: &[Record]) {
    assert_eq!(records.len() as u64, RECORDS);
    for (record, version) in records.iter().zip(0..) {
        assert_eq!((record.version.0, &record.body), (version, &body(version)));
        assert_eq!(record.body.as_ptr().addr() % 64, 0, "alignment of {version}");
    }
}

#[test]
fn only_sealed_segments_are_mapped_and_only_while_in_use() {
    for (mode, expected) in [(ReadMode::Pread, 0), (ReadMode::Mmap, 3)] {
        let (dir, wal) = filled(mode.disk());
        let records = read_all(&wal).unwrap();
        assert_intact(&records);
        assert_eq!(mappings(&dir), expected, "{mode}");
        drop(records);
        assert_eq!(mappings(&dir), 0, "{mode}");
    }
}

#[test]
fn readers_of_one_segment_share_a_mapping() {
    let (dir, wal) = filled(ReadMode::Mmap.disk());
    let mut readers: Vec<_> = (0..50).map(|version| wal.reader(Version(version))).collect();
    for (reader, version) in readers.iter_mut().zip(0..) {
        assert_eq!(reader.next().unwrap().unwrap().body, body(version));
    }
    assert_eq!(mappings(&dir), 1);
}

#[test]
fn unmapped_reader_copies() {
    let (dir, wal) = filled(ReadMode::Mmap.disk());
    let mut reader = wal.reader(Version(0)).unmapped();
    let records: Vec<_> = std::iter::from_fn(|| reader.next().unwrap()).collect();
    assert_intact(&records);
    assert_eq!(mappings(&dir), 0);
}

#[test]
fn reads_past_the_mapping_limit_use_pread() {
    let (dir, wal) = filled(Arc::new(MappedDisk::new(2).unwrap()));
    // The second pass shows that dropped mappings no longer count.
    for _ in 0..2 {
        let records = read_all(&wal).unwrap();
        assert_intact(&records);
        assert_eq!(mappings(&dir), 2);
    }
}

#[test]
fn mapped_records_survive_cuts_and_a_reset() {
    let (_dir, wal) = filled(ReadMode::Mmap.disk());
    let held = read_all(&wal).unwrap();
    // A cut at 200 replaces a mapped file. The others move the end of one.
    for cut in [450, 200, 70] {
        let mut reader = wal.reader(Version(cut - 1));
        reader.next().unwrap().unwrap();
        wal.cut_from(Version(cut), 0).unwrap();
        wal.append(Version(cut), &[record("new")], 0).unwrap();
        wal.roll(0).unwrap();
        assert_eq!(reader.next().unwrap().unwrap().body, "new");
        assert_intact(&held);
    }
    wal.reset(Version(0), None, 0).unwrap();
    wal.append(Version(0), &[record("new")], 0).unwrap();
    assert_intact(&held);
}

#[test]
fn mapped_records_survive_retention_and_descriptor_eviction() {
    let (dir, wal) = filled(Arc::new(DescriptorCache::new(ReadMode::Mmap.disk(), 1)));
    let mut slow = wal.reader(Version(0));
    slow.next().unwrap().unwrap();
    let held = read_all(&wal).unwrap();
    assert!(mappings(&dir) >= 3);
    wal.retain(100 * S, Version(RECORDS), Retention { period_s: 1, size_kb: 0 }).unwrap();
    assert_eq!(wal.first_version(), Version(SEALED));
    assert_intact(&held);
    for version in 1..200 {
        assert_eq!(slow.next().unwrap().unwrap().body, body(version));
    }
    assert_matches!(slow.next(), Err(WalError::Purged { .. }));
    drop(held);
    assert_eq!(mappings(&dir), 0, "the disk space is free");
}

#[test]
fn damage_is_reported_and_mapped_records_survive_its_repair() {
    for mode in MODES {
        let disk = mode.disk();
        let (dir, wal) = filled(Arc::clone(&disk));
        let content = std::fs::read(dir.path().join(segment(0).file_name().unwrap())).unwrap();
        let at = content.windows(9).position(|bytes| bytes == b"record 5 ").unwrap();
        first_segment(&dir).write_all_at(b"?", at as u64).unwrap();
        let Err(WalError::Damaged(damage)) = read_all(&wal) else { panic!("{mode}: no damage") };
        assert_eq!((damage.version, damage.what), (Version(5), Fault::BodyCrc));

        let held = wal.handle().get(Version(199)).unwrap().unwrap();
        drop(wal);
        let repair = wal::repair::plan(&disk, dir.path(), Version(0)).unwrap();
        repair.carry_out(&*disk).unwrap();
        assert_eq!(repair.next, Version(5));
        assert_eq!(held.body, body(199));
    }
}

/// Touching a page past the end of a file raises SIGBUS, as touching one on a bad sector does.
#[test]
fn unreadable_page_is_an_io_error() {
    for mode in MODES {
        let (dir, wal) = filled(mode.disk());
        let mut reader = wal.reader(Version(0));
        reader.next().unwrap().unwrap();
        first_segment(&dir).set_len(0).unwrap();
        // This reader shares the mapping, which is now longer than the file.
        let error = wal.reader(Version(0)).next().unwrap_err();
        assert!(is_unexpected_eof(&error), "{mode}: {error}");
    }
}

#[test]
fn file_that_ends_inside_a_page_is_an_io_error() {
    for mode in MODES {
        let (dir, wal) = filled(mode.disk());
        first_segment(&dir).set_len(5_000).unwrap();
        let error = read_all(&wal).unwrap_err();
        assert!(is_unexpected_eof(&error), "{mode}: {error}");
    }
}

fn is_unexpected_eof(error: &WalError) -> bool {
    matches!(error, WalError::Io { source, .. } if source.kind() == ErrorKind::UnexpectedEof)
}
