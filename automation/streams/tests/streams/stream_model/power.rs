//! A power loss on a real file system: the files return to an earlier state, and the page cache is a new one.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use wal::StdDisk;
use wal::disk::{Access, DirEntry, Disk, DiskFile, DiskLock, FileIdentity};

const READS_MAX: usize = 100;

/// The files below some directories at one moment.
#[derive(PartialEq, Eq)]
pub(super) struct Snapshot {
    dirs: Vec<PathBuf>,
    files: BTreeMap<PathBuf, Vec<u8>>,
}

impl Snapshot {
    /// The server is running, so this reads the files until two reads agree.
    pub fn take(dirs: &[PathBuf]) -> Self {
        let mut previous = None;
        for _ in 0..READS_MAX {
            match Self::read(dirs) {
                Ok(snapshot) if previous.as_ref() == Some(&snapshot) => return snapshot,
                other => previous = other.ok(),
            }
        }
        panic!("the files in {dirs:?} keep changing, or cannot be read");
    }

    fn read(dirs: &[PathBuf]) -> io::Result<Self> {
        let (mut files, mut unread) = (BTreeMap::new(), dirs.to_vec());
        while let Some(dir) = unread.pop() {
            for entry in std::fs::read_dir(dir)? {
                let path = entry?.path();
                if path.is_dir() {
                    unread.push(path);
                } else {
                    let content = std::fs::read(&path)?;
                    files.insert(path, content);
                }
            }
        }
        Ok(Self { dirs: dirs.to_vec(), files })
    }

    /// Takes some of its directories from `other`.
    pub fn with(mut self, other: Self) -> Self {
        self.files.retain(|path, _| !other.dirs.iter().any(|dir| path.starts_with(dir)));
        self.files.extend(other.files);
        self
    }

    /// Undoes all later changes. The server must be closed.
    pub fn put_back(self) {
        for path in Self::read(&self.dirs).unwrap().files.into_keys() {
            std::fs::remove_file(path).unwrap();
        }
        for (path, content) in self.files {
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, content).unwrap();
        }
    }
}

/// The real disk after some power losses. A file that was put back counts as the same file.
#[derive(Debug)]
pub(super) struct RebootedDisk {
    pub power_losses: u64,
}

impl Disk for RebootedDisk {
    fn identity(&self, _: &Path) -> io::Result<FileIdentity> {
        Ok(FileIdentity { inode: 0, cache: Some(1 + self.power_losses) })
    }

    fn open(&self, path: &Path, access: Access) -> io::Result<Arc<dyn DiskFile>> {
        StdDisk.open(path, access)
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        StdDisk.create(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        StdDisk.rename(from, to)
    }

    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        StdDisk.link(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        StdDisk.remove(path)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        StdDisk.sync_dir(dir)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        StdDisk.list(dir)
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        StdDisk.create_dir_all(dir)
    }

    fn remove_dir_all(&self, dir: &Path) -> io::Result<()> {
        StdDisk.remove_dir_all(dir)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn DiskLock>> {
        StdDisk.lock(path)
    }
}
