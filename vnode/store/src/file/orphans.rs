//! Orphans are data files that the manifest does not list. An interrupted flush or compaction leaves them behind.
//! With a stale manifest, however, an orphan may be the only copy of its rows.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::path::Path;

use model::{Code, Error, Result};
use wal::Disk;

use super::error::io_error;
use crate::manifest::Manifest;

/// Fails if a file of `manifest` is gone and an orphan was compacted from it, or is the same file in the other tier. The
/// old file is only removed once a newer manifest is durable, so this one is stale.
pub fn check_manifest_is_current(disk: &dyn Disk, dir: &Path, manifest: &Manifest) -> Result<()> {
    let mut orphans = data_files(disk, dir)?;
    let missing: Vec<_> = manifest.files.iter().filter(|file| !orphans.remove(&file.local_name())).collect();
    for file in missing {
        let name = file.local_name();
        if let Some(moved) =
            orphans.iter().find(|orphan| stem(orphan).is_some_and(|s| Some(s) == stem(&name)))
        {
            return Err(Error::text(Code::Damaged, format!("{name} has been replaced by {moved}")));
        }
        if let Some(newer) = orphans.iter().find(|orphan| supersedes(orphan, &file.name)) {
            return Err(Error::text(Code::Damaged, format!("{} has been compacted into {newer}", file.name)));
        }
    }
    Ok(())
}

/// Whether `newer` is a later compaction of the bucket of `older`. A flush names its files `owner_bucket_generation`,
/// and a compaction appends `_number`.
fn supersedes(newer: &str, older: &str) -> bool {
    let numbers =
        |name: &str| -> Option<Vec<i128>> { stem(name)?.split('_').map(|part| part.parse().ok()).collect() };
    let (Some(newer), Some(older)) = (numbers(newer), numbers(older)) else { return false };
    newer.len() == 4 && newer.get(..2) == older.get(..2) && newer > older
}

/// What the names of a complete data file and of its stub begin with.
fn stem(name: &str) -> Option<&str> {
    name.strip_suffix(".parquet").or_else(|| Some(name.strip_suffix(".stub")?.rsplit_once('.')?.0))
}

/// The names of the data files, stubs and unfinished files in `dir`.
pub(crate) fn data_files(disk: &dyn Disk, dir: &Path) -> Result<BTreeSet<String>> {
    let entries = match disk.list(dir) {
        Err(e) if e.kind() == ErrorKind::NotFound => Vec::new(),
        listed => listed.map_err(|e| io_error("list data directory", dir, e))?,
    };
    let names = entries.into_iter().filter(|entry| !entry.is_dir).map(|entry| entry.name);
    Ok(names.filter(|name| stem(name).is_some() || name.ends_with(".parquet.tmp")).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_later_compaction_of_the_same_bucket_supersedes_a_file() {
        for (newer, older, expected) in [
            ("7_-3_10_12", "7_-3_9", true),
            ("7_-3_9_12", "7_-3_9", true),
            ("7_-3_9_12", "7_-3_9_11", true),
            ("7_-3_9_11", "7_-3_9_12", false),
            ("7_-3_10", "7_-3_9", false),
            ("7_3_10_12", "7_-3_9", false),
            ("7_-3_9_12_0", "7_-3_9", false),
            ("7_-3_9_13", "7_-3_9_12_0", true),
            ("export", "7_-3_9", false),
        ] {
            assert_eq!(
                supersedes(&format!("{newer}.parquet"), &format!("{older}.parquet")),
                expected,
                "{newer} {older}"
            );
        }
        assert!(supersedes("7_-3_9_12.a-b.stub", "7_-3_9.parquet"));
        assert!(!supersedes("7_-3_9_12.a-b.stub", "7_-3_9_12.parquet"));
    }
}
