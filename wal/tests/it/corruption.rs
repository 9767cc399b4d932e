//! Flips every bit and truncates at every length. The outcome must be intact data, a reported torn tail, or an error
//! that names file, offset and version. It must never be a wrong record, a panic or a silent loss.

use std::path::{Path, PathBuf};

use wal::{OpenReport, Version, Wal, WalError};
use wal_sim::SimDisk;

use crate::common::*;

const RECORDS: u64 = 14;

/// Two closed segments and an open one, with schemas, written and synced as a server does.
fn log() -> Vec<(PathBuf, Vec<u8>)> {
    let disk = SimDisk::new();
    let (wal, _) = open_with(&disk, wal::Options { segment_bytes_max: 1000, ..small() }).unwrap();
    for version in 0..RECORDS {
        let new = with_schema(record(body(version)), version / 4, 1);
        wal.append(Version(version), &[new], 0).unwrap();
        if version % 2 == 1 {
            wal.sync().unwrap();
        }
    }
    let files = disk.files();
    assert!(files.len() >= 5, "segments and indexes: {}", files.len());
    files
}

fn on_disk(files: &[(PathBuf, Vec<u8>)]) -> SimDisk {
    let disk = SimDisk::new();
    files.iter().for_each(|(path, content)| disk.put(path, content));
    disk
}

/// Opens and reads the log, and checks the invariants of every outcome.
fn outcome(disk: &SimDisk, case: &str) -> &'static str {
    let before = disk.files();
    let (wal, report) = match open_with(disk, small()) {
        Ok(opened) => opened,
        Err(refused) => {
            assert_names_position(&refused, case);
            assert_eq!(disk.files(), before, "{case}: a refusal changes nothing");
            return "refused at open";
        }
    };
    match read_all(&wal) {
        Ok(records) => {
            for (record, version) in records.iter().zip(0..) {
                assert_eq!((record.version.0, &record.body), (version, &body(version)), "{case}");
            }
            assert_eq!(wal.next_version().0, records.len() as u64, "{case}");
            if let Err(refused) = check_random_reads(&wal, case) {
                assert_names_position(&refused, case); // a schema block, which is read only on demand
                return "refused at read";
            }
            let is_reported = report.torn.is_some() || !report.ignored.is_empty();
            assert!(
                records.len() as u64 == RECORDS || is_reported,
                "{case}: silent loss, {} left",
                records.len()
            );
            still_works(&wal, disk, &report, case);
            if records.len() as u64 == RECORDS { "intact" } else { "torn tail" }
        }
        Err(refused) => {
            assert_names_position(&refused, case);
            "refused at read"
        }
    }
}

fn assert_names_position(refused: &WalError, case: &str) {
    let text = refused.to_string();
    assert!(refused.is_damage(), "{case}: {text}");
    assert!(text.contains("file=/data/"), "{case}: {text}");
    if !matches!(refused, WalError::NewerFormat { .. }) {
        assert!(text.contains("offset=") && text.contains("version="), "{case}: {text}");
    }
}

fn check_random_reads(wal: &Wal, case: &str) -> wal::Result<()> {
    for version in [0, 3, 7, wal.next_version().0.saturating_sub(1)] {
        if let Some(record) = wal.handle().get(Version(version))? {
            assert_eq!(record.body, body(version), "{case}");
            let key = wal::SchemaKey { owner: version / 4, version: 1 };
            assert_eq!(record.schema(key)?.unwrap(), schema_bytes(key), "{case}");
        }
    }
    Ok(())
}

fn still_works(wal: &Wal, disk: &SimDisk, report: &OpenReport, case: &str) {
    let next = report.next.0;
    append(wal, next, next + 2);
    let (again, report) = open_with(disk, small()).unwrap();
    assert_eq!(report.torn, None, "{case}");
    assert_holds(&again, 0, next + 2);
}

#[test]
fn every_bit_of_every_file() {
    let files = log();
    let mut outcomes = std::collections::BTreeMap::new();
    for (path, content) in &files {
        for bit in 0..content.len() * 8 {
            let disk = on_disk(&files);
            disk.damage(path, |bytes| bytes[bit / 8] ^= 1 << (bit % 8));
            let case = format!("{} bit {bit}", path.display());
            *outcomes.entry(outcome(&disk, &case)).or_insert(0) += 1;
        }
    }
    // Most bits are in a record's header or body and must be detected. Flips in padding and indexes may be harmless.
    assert!(outcomes["refused at open"] > 1000 && outcomes["refused at read"] > 1000, "{outcomes:?}");
    assert!(outcomes["intact"] > 1000 && outcomes["torn tail"] > 100, "{outcomes:?}");
}

#[test]
fn overwritten_ranges_are_detected_or_harmless() {
    use rand::{RngExt, SeedableRng};
    let mut rng = rand_chacha::ChaCha8Rng::seed_from_u64(1);
    let files = log();
    for round in 0..3000 {
        let disk = on_disk(&files);
        let (path, content) = &files[rng.random_range(0..files.len())];
        // Random bytes, or bytes from elsewhere in the same file.
        let from = rng.random_range(0..content.len());
        let to = rng.random_range(from..=content.len());
        let other = rng.random_range(0..=content.len() - (to - from));
        let moved = rng.random_ratio(1, 2);
        disk.damage(path, |bytes| match moved {
            true => bytes[from..to].copy_from_slice(&content[other..other + to - from]),
            false => rng.fill(&mut bytes[from..to]),
        });
        outcome(&disk, &format!("round {round}: {} {from}..{to} moved={moved}", path.display()));
    }
}

#[test]
fn every_length_of_every_file() {
    let files = log();
    let last_segment =
        files.iter().rfind(|(path, _)| path.extension().unwrap_or_default() == "log").unwrap().0.clone();
    for (path, content) in &files {
        for len in 0..content.len() {
            let disk = on_disk(&files);
            disk.damage(path, |bytes| bytes.truncate(len));
            let case = format!("{} length {len}", path.display());
            // A last segment that is truncated at a record boundary looks as if the rest had never been written. This
            // is the only loss that the log cannot detect.
            let seen = *path != last_segment || !ends_a_record(&files, path, len);
            if seen {
                outcome(&disk, &case);
            } else {
                let (wal, _) = open(&disk);
                read_all(&wal).unwrap();
            }
        }
    }
}

/// Whether the segment's first `len` bytes are intact by themselves.
fn ends_a_record(files: &[(PathBuf, Vec<u8>)], path: &Path, len: usize) -> bool {
    let disk = on_disk(files);
    disk.damage(path, |bytes| bytes.truncate(len));
    let reports = wal::verify(&sim(&disk), path).unwrap();
    matches!(reports[0].state, wal::SegmentState::Intact)
}
