//! The bytes of format 1. A failure here means that the format has changed. That needs a new format number, and the
//! reader for this format must stay.

use wal::{Kind, NewRecord, Version};
use wal_sim::SimDisk;

use crate::common::*;

fn hex(bytes: &[u8]) -> String {
    bytes.chunks(16).map(hex::encode).collect::<Vec<_>>().join("\n")
}

#[test]
fn a_segment_and_its_index() {
    let disk = SimDisk::new();
    let (wal, _) = open_with(&disk, wal::Options { salt_seed: 1, ..exact() }).unwrap();
    let new = NewRecord {
        term: 2,
        time_ns: 1_700_000_000_000_000_000,
        kind: Kind::Data,
        flags: 0x80,
        body: "body".into(),
        schemas: vec![],
    };
    wal.append(Version(7), &[with_schema(new.clone(), 5, 3)], 1_700_000_000_000_000_001).unwrap();
    wal.sync().unwrap();
    wal.append(Version(8), &[NewRecord { kind: Kind::Noop, flags: 0, body: "".into(), ..new }], 0).unwrap();
    wal.roll(1_700_000_000_000_000_002).unwrap();
    assert_golden(&disk, include_str!("golden_v1.txt"));
}

fn assert_golden(disk: &SimDisk, expected: &str) {
    let files = disk.files();
    // Preallocated space is not part of the format.
    let files = files.iter().filter(|(path, _)| path.extension().is_none_or(|extension| extension != "tmp"));
    // The golden logs have no `end` file, as in release 0.1. Its bytes are pinned beside its encoder.
    let files = files.filter(|(path, _)| !path.ends_with("end"));
    let lines = files.map(|(path, content)| format!("{}\n{}\n", path.display(), hex(content)));
    let found: String = lines.collect();
    assert!(found == expected, "found:\n{found}");
}

/// A log of all kinds, with schema blocks of two owners, shortened by retention.
#[test]
fn every_kind_and_the_retained_file() {
    let disk = SimDisk::new();
    let (wal, _) = open_with(&disk, wal::Options { salt_seed: 2, ..exact() }).unwrap();
    append(&wal, 100, 102);
    wal.roll(5).unwrap();
    for (kind, version) in Kind::ALL.into_iter().zip(102..) {
        let new =
            NewRecord { kind, flags: version as u8, term: version, time_ns: version as i64, ..record("x") };
        let new = with_schema(with_schema(new, version / 4, 1), 7, 2);
        wal.append(Version(version), &[new], 6).unwrap();
    }
    wal.roll(7).unwrap();
    let retention = wal::Retention { period_s: 0, size_kb: 0 };
    wal.retain(8, Version(102), retention).unwrap();
    assert_golden(&disk, include_str!("golden_v1_kinds.txt"));
}

#[test]
fn old_bytes_of_every_kind_are_read() {
    let disk = golden_disk(include_str!("golden_v1_kinds.txt"));
    let (wal, report) = open(&disk);
    assert_eq!((report.torn, report.first, report.next), (None, Version(102), Version(111)));
    for (record, (kind, version)) in read_all(&wal).unwrap().iter().zip(Kind::ALL.into_iter().zip(102..)) {
        let found = (record.version.0, record.term, record.kind, u64::from(record.flags), &record.body[..]);
        assert_eq!(found, (version, version, kind, version, &b"x"[..]));
        for key in
            [wal::SchemaKey { owner: version / 4, version: 1 }, wal::SchemaKey { owner: 7, version: 2 }]
        {
            assert_eq!(record.schema(key).unwrap().unwrap(), schema_bytes(key));
        }
    }
    let reports = wal::verify(&sim(&disk), dir()).unwrap();
    assert!(reports.iter().all(|report| !report.state.is_bad()), "{reports:?}");
}

fn golden_disk(text: &str) -> SimDisk {
    let disk = SimDisk::new();
    let mut file = None;
    for line in text.lines() {
        if line.starts_with('/') {
            file = Some(std::path::PathBuf::from(line));
            disk.put(file.as_ref().unwrap(), b"");
            continue;
        }
        let bytes = hex::decode(line).unwrap();
        disk.damage(file.as_ref().unwrap(), |content| content.extend(bytes));
    }
    disk
}

#[test]
fn old_bytes_are_read() {
    let disk = golden_disk(include_str!("golden_v1.txt"));
    let (wal, report) = open(&disk);
    assert_eq!((report.torn, report.first, report.next), (None, Version(7), Version(9)));
    let records = read_all(&wal).unwrap();
    let kinds: Vec<_> = records.iter().map(|r| (r.version.0, r.term, r.kind, r.flags, &r.body[..])).collect();
    assert_eq!(kinds, [(7, 2, Kind::Data, 0x80, &b"body"[..]), (8, 2, Kind::Noop, 0, b"")]);
    let key = wal::SchemaKey { owner: 5, version: 3 };
    assert_eq!(records[0].schema(key).unwrap().unwrap(), schema_bytes(key));
}

/// Floats of every scale, which take the byte planes, and text that is larger than a piece.
fn compressed_bodies() -> [bytes::Bytes; 2] {
    let divisors = [1.0, 10.0, 100.0, 1_000.0, 10_000.0, 100_000.0];
    let floats = (0..480_i16).map(|at| f32::from(at * 7 - 1_000) / divisors[at.unsigned_abs() as usize / 80]);
    [floats.flat_map(f32::to_le_bytes).collect(), "some text, ".repeat(200).into()]
}

/// Another version of zstd may write other pieces, so this pins what is read, and only the header of what is written.
#[test]
fn a_compressed_segment() {
    let written = SimDisk::new();
    let options = wal::Options { salt_seed: 3, piece_bytes: 2048, ..exact() };
    let (wal, _) = open_with(&written, options).unwrap();
    wal.append(Version(7), &compressed_bodies().map(|body| with_schema(record(body), 5, 3)), 1).unwrap();
    wal.roll(2).unwrap();
    compress_all(&wal).unwrap();

    let golden = golden_disk(include_str!("golden_v2.txt"));
    let (new, old) = (content(&written, &segment(7)), content(&golden, &segment(7)));
    for fields in [0..32, 48..60, 64..192] {
        assert_eq!(new[fields.clone()], old[fields]);
    }
    let encodings: Vec<_> =
        old[old.len() - 192 - 4 * 16..].chunks(16).take(4).map(|entry| entry[12]).collect();
    assert_eq!(encodings, [1, 2, 1, 1]);

    let (wal, _) = open(&golden);
    let records = read_all(&wal).unwrap();
    assert!(records.iter().map(|record| record.body.clone()).eq(compressed_bodies()));
    let key = wal::SchemaKey { owner: 5, version: 3 };
    assert_eq!(records[1].schema(key).unwrap().unwrap(), schema_bytes(key));
    assert_eq!(golden.files().len(), 2, "its own index was accepted, so none was rebuilt");
}
