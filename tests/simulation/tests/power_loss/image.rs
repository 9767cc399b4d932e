//! What a power loss leaves of a data directory if it keeps nothing that was not synced.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::common::volume::{CHECKPOINT, SCRATCH, Volume};

/// The node writes and syncs this file without its disk.
const FORMAT: &str = "FORMAT";
const READS_MAX: usize = 100;

/// Paths are relative to the data directory.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Image {
    /// A new directory is durable at once.
    directories: BTreeSet<PathBuf>,
    files: BTreeMap<PathBuf, Arc<[u8]>>,
}

impl Image {
    /// Shares the memory of unchanged files with `previous`.
    pub fn take(volume: &Volume, previous: &Self) -> Self {
        let (root, mut files) = (&volume.root, BTreeMap::new());
        let mut add = |path: &Path, content: &[u8]| {
            let path = path.strip_prefix(root).unwrap();
            let unchanged = previous.files.get(path).filter(|old| old[..] == *content);
            files.insert(path.to_owned(), unchanged.map_or_else(|| Arc::from(content), Arc::clone));
        };
        volume.shadow.visit_durable_files(&mut |path, content| {
            if path.ends_with(CHECKPOINT) {
                add(path, &read_settled(path));
            } else if !path.starts_with(root.join(SCRATCH)) {
                add(path, content);
            }
        });
        let format = root.join(FORMAT);
        add(&format, &fs::read(&format).unwrap());
        Self { directories: directories(root), files }
    }

    /// Writes the files to the empty directory `root`.
    pub fn restore(&self, root: &Path) -> Volume {
        self.directories.iter().for_each(|dir| fs::create_dir_all(root.join(dir)).unwrap());
        self.files.iter().for_each(|(path, content)| fs::write(root.join(path), content).unwrap());
        Volume::new(root.to_owned())
    }
}

/// redb updates a checkpoint in the real file, and may be doing so now.
fn read_settled(path: &Path) -> Vec<u8> {
    let mut content = fs::read(path).unwrap();
    for _ in 0..READS_MAX {
        let again = fs::read(path).unwrap();
        if again == content {
            return content;
        }
        content = again;
    }
    panic!("{} keeps changing", path.display());
}

/// Looks at no file, because the running node may remove it meanwhile.
fn directories(root: &Path) -> BTreeSet<PathBuf> {
    let (mut unlisted, mut found) = (vec![PathBuf::new()], BTreeSet::new());
    while let Some(dir) = unlisted.pop() {
        for entry in fs::read_dir(root.join(&dir)).unwrap().map(Result::unwrap) {
            let path = dir.join(entry.file_name());
            if entry.file_type().is_ok_and(|kind| kind.is_dir()) && path != Path::new(SCRATCH) {
                unlisted.push(path);
            }
        }
        found.insert(dir);
    }
    found
}
