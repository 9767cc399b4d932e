//! Golden files, the format 1 fixture and crash injection for format tests.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

pub mod frozen;

use std::fmt::Debug;
use std::path::{Path, PathBuf};
use std::process::Command;

use wal_sim::{Op, SimDisk, SimFault};
// Cargo would report it as unused.
use workspace_hack as _;

/// One paragraph of a golden file: a type name, the value as `Debug` prints it, and one line of hex per format.
/// The line is `-` for a format that cannot hold the value.
#[derive(Debug)]
pub struct Golden<'a> {
    /// Name of the type.
    pub kind: &'a str,
    value: &'a str,
    formats: Vec<&'a str>,
}

impl<'a> Golden<'a> {
    /// The paragraphs of `text`, except for comments.
    pub fn parse(text: &'a str) -> impl Iterator<Item = Self> {
        text.split("\n\n").filter(|paragraph| !paragraph.starts_with('#')).map(|paragraph| {
            let mut lines = paragraph.lines();
            Self { kind: lines.next().unwrap(), value: lines.next().unwrap(), formats: lines.collect() }
        })
    }

    /// Asserts that every format decodes to the value, and that the value encodes to the last format.
    /// `decode` gets the format number.
    pub fn check<T: Debug>(&self, decode: impl Fn(u64, &[u8]) -> T, encode: impl Fn(&T) -> Vec<u8>) {
        let current = *self.formats.last().unwrap();
        for (format, digits) in (1..).zip(&self.formats).filter(|(_, digits)| **digits != "-") {
            let value = decode(format, &hex::decode(digits).unwrap());
            assert_eq!(format!("{value:?}"), self.value, "format {format}");
            assert_eq!(hex::encode(encode(&value)), current, "{}", self.value);
        }
    }
}

/// Paths and contents of the files below `folder` in the format 1 fixture, such as `data/mnode`.
#[must_use]
pub fn format_1_files(folder: &str) -> Vec<(PathBuf, Vec<u8>)> {
    let archive =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/fixtures/upgrade/format-1/data.tar.gz");
    let tar = |flags: &str, member: &str| {
        let output = Command::new("tar").arg(flags).arg(&archive).arg(member).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        output.stdout
    };
    let names = String::from_utf8(tar("-tzf", folder)).unwrap();
    names.lines().filter(|name| !name.ends_with('/')).map(|name| (name.into(), tar("-xzOf", name))).collect()
}

/// Runs `migrate` on a disk that holds `files`, once for each of its steps that changes the disk. That step fails and
/// the power is cut, with several outcomes for unsynced data. `check` then gets the disk.
pub fn crash_at_each_step(
    files: &[(PathBuf, Vec<u8>)],
    migrate: impl Fn(&SimDisk),
    check: impl Fn(&SimDisk),
) {
    const EIO: SimFault = SimFault::Errno(5);
    const SEEDS: u64 = 8;
    let new_disk = || {
        let disk = SimDisk::new();
        files.iter().for_each(|(path, content)| disk.put(path, content));
        disk
    };
    let counted = new_disk();
    migrate(&counted);
    for op in [Op::Create, Op::Write, Op::Sync, Op::Rename, Op::SyncDir] {
        let steps = counted.counts().of(op);
        assert!(steps > 0, "the migration has no {op:?}");
        // In the last round nothing fails: the power is cut after the migration.
        for step in 0..=steps {
            for seed in 0..SEEDS {
                let disk = new_disk();
                disk.fail_nth(op, step, EIO);
                // A crashed process cannot clean up.
                disk.fail_nth(Op::Remove, 0, EIO);
                migrate(&disk);
                disk.crash(seed);
                check(&disk);
            }
        }
    }
}
