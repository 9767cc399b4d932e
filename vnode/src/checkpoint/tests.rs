//! Migration and bit flips, on a checkpoint that release 0.1 wrote.

use std::path::Path;
use std::sync::Arc;

use format_testing::{crash_at_each_step, format_1_files};
use model::{Code, TopicId};
use wal::Disk as _;
use wal::disk::Access;
use wal_sim::SimDisk;

use super::file::decode;
use super::format::FORMAT;
use super::load::Loaded;
use super::memory_file::MemoryFile;
use super::overlay_file::OverlayFile;
use super::tables::{ABOUT, Contents, FORMAT_KEY};
use super::{CheckpointFile, FILE, Loading};
use crate::tests::{database, options};

const DIR: &str = "data/vnode/2";

fn format_1_disk() -> SimDisk {
    let disk = SimDisk::new();
    format_1_files(DIR).iter().for_each(|(path, content)| disk.put(path, content));
    disk
}

fn load(disk: &SimDisk) -> model::Result<Loaded> {
    let disk: Arc<dyn wal::Disk> = Arc::new(disk.clone());
    let mut loading = Loading::new(&options(Path::new(DIR), database(1)), &disk);
    loading.file = CheckpointFile::new(disk, Path::new(DIR));
    loading.load()
}

fn file_bytes(disk: &SimDisk) -> Vec<u8> {
    wal::read_file(disk, &Path::new(DIR).join(FILE)).unwrap().unwrap().into()
}

fn contents(disk: &SimDisk) -> Contents {
    decode(MemoryFile::new(file_bytes(disk))).unwrap().unwrap()
}

/// Everything but the format number and the row numbers, which a migration adds, in a form that can be compared.
fn describe(contents: &Contents) -> String {
    let Contents {
        format: _,
        header,
        shown_end,
        keep,
        rows: _,
        split,
        producers,
        change_ids,
        generated,
        fences,
        type_guards,
        passed,
        tails,
        expired,
        stables,
        tables,
        topics,
        groups,
    } = contents;
    let producers = (producers, change_ids, generated, type_guards, passed, tails, expired);
    let schemas: Vec<_> =
        stables.schemas.keys().map(|(uid, at)| (uid, stables.schemas.get(uid, at))).collect();
    let stables: Vec<_> = stables.uids().map(|uid| stables.entry(uid)).collect();
    let tables: Vec<_> = tables.uids().map(|uid| tables.entry(uid)).collect();
    format!(
        "{:?}",
        (header, shown_end, keep, split, producers, fences, stables, schemas, tables, topics, groups)
    )
}

#[test]
fn migration_survives_a_crash_at_each_step() {
    let original = format_1_disk();
    let expected = contents(&original);
    assert_eq!(expected.format, 1);
    assert!(!expected.tables.is_empty() && expected.groups.get(TopicId(1), "resumed").is_some());
    crash_at_each_step(
        &original.files(),
        |disk| drop(load(disk)),
        |disk| {
            load(disk).unwrap();
            let migrated = contents(disk);
            assert_eq!((migrated.format, describe(&migrated)), (FORMAT, describe(&expected)));
            assert_eq!(migrated.rows.map(|rows| rows.next()), Some(0));
            assert_eq!(disk.files().len(), original.files().len());
        },
    );
}

#[test]
fn later_format_is_refused_and_left_alone() {
    let disk = format_1_disk();
    let memory = MemoryFile::new(file_bytes(&disk));
    let database = redb::Database::builder().create_with_backend(memory.clone()).unwrap();
    let write = database.begin_write().unwrap();
    write.open_table(ABOUT).unwrap().insert(FORMAT_KEY, FORMAT + 1).unwrap();
    write.commit().unwrap();
    database.close().unwrap();
    disk.put(&Path::new(DIR).join(FILE), &memory.into_bytes());
    let before = disk.files();
    assert_eq!(load(&disk).unwrap_err().code(), Code::NewerFormat);
    assert!(disk.files() == before);
}

#[test]
fn bit_flips_in_format_1_are_detected_or_harmless() {
    check_bit_flips(&format_1_disk());
}

#[test]
fn bit_flips_in_the_current_format_are_detected_or_harmless() {
    let disk = format_1_disk();
    load(&disk).unwrap();
    check_bit_flips(&disk);
}

/// Flips every bit of redb's unchecksummed file header and of each page header, and a sample of the other bits.
/// `decode` does not catch panics.
fn check_bit_flips(disk: &SimDisk) {
    const PAGE_BYTES: usize = 4096;
    let (intact, expected) = (file_bytes(disk), describe(&contents(disk)));
    let is_chosen = |bit: &usize| match bit / 8 {
        // The file header, and the version bytes of the two commit slots.
        ..32 | 64 | 192 => true,
        32..320 => bit.is_multiple_of(17),
        at if at % PAGE_BYTES < 4 => matches!(intact[at - at % PAGE_BYTES], 1 | 2),
        at => !matches!(intact[at], 0 | 0xFF) && bit.is_multiple_of(211),
    };
    let mut detected = 0;
    for bit in (0..intact.len() * 8).filter(is_chosen) {
        let mut flipped = intact.clone();
        flipped[bit / 8] ^= 1 << (bit % 8);
        let (copy, path) = (SimDisk::new(), Path::new(DIR).join(FILE));
        copy.put(&path, &flipped);
        match decode(OverlayFile::new(copy.open(&path, Access::Read).unwrap()).unwrap()) {
            // The bit is in a free page or in padding.
            Ok(contents) => {
                assert_eq!(contents.as_ref().map(describe).as_ref(), Some(&expected), "bit {bit}")
            }
            Err(error) => {
                assert_eq!(error.code(), Code::Damaged, "bit {bit}: {error}");
                detected += 1;
            }
        }
    }
    assert!(detected > 300, "{detected}");
}
