//! Tells whether a file is the one that an earlier process wrote, and whether its unsynced writes are still there.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::UNIX_EPOCH;
use std::{fs, io};

/// Numbers that a process stores, and a later one compares with its own.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct FileIdentity {
    /// Differs in a copy of the files, but not in a snapshot of the volume.
    pub inode: u64,
    /// Changes with every reboot and remount, which can lose unsynced writes. `None` if the system cannot tell, and
    /// for a file whose attributes were set after its last write, as `cp -a` and `rsync` do.
    pub cache: Option<u64>,
}

impl FileIdentity {
    pub(super) fn of(path: &Path) -> io::Result<Self> {
        let meta = fs::metadata(path)?;
        // A copy can get the inode number of its deleted original.
        let created = meta.created().ok().and_then(|created| created.duration_since(UNIX_EPOCH).ok());
        let created = created.map_or(0, |age| (age.as_secs() << 32) | u64::from(age.subsec_nanos()));
        let is_as_written =
            meta.is_dir() || (meta.mtime(), meta.mtime_nsec()) == (meta.ctime(), meta.ctime_nsec());
        let cache = cache::id(path, meta.dev()).filter(|_| is_as_written);
        Ok(Self { inode: meta.ino() ^ created.rotate_left(32), cache })
    }
}

#[cfg(target_os = "linux")]
mod cache {
    use std::fs;
    use std::hash::{DefaultHasher, Hash, Hasher};
    use std::os::unix::fs::MetadataExt;
    use std::path::Path;

    use rustix::fs::{AtFlags, CWD, StatxFlags, major, minor, statx};

    /// From Linux 6.8 on. Unlike the plain mount id, it is never reused before a reboot.
    const STATX_MNT_ID_UNIQUE: u32 = 0x4000;

    pub(super) fn id(path: &Path, device: u64) -> Option<u64> {
        let boot = fs::read("/proc/sys/kernel/random/boot_id").ok()?;
        // A restarted container has a new mount of the same superblock, so the mount is the second choice.
        let superblock = superblock(device);
        let mounted = superblock.or_else(|| mount(path))?;
        let mut hasher = DefaultHasher::new();
        (boot, superblock.is_some(), mounted).hash(&mut hasher);
        Some(hasher.finish())
    }

    /// These file systems create a directory in sysfs each time they are mounted, and sysfs numbers its inodes in sequence.
    fn superblock(device: u64) -> Option<u64> {
        let target = fs::read_link(format!("/sys/dev/block/{}:{}", major(device), minor(device))).ok()?;
        let name = target.file_name()?;
        let entry = |kind: &&str| fs::metadata(Path::new("/sys/fs").join(kind).join(name)).ok();
        ["ext4", "xfs"].iter().find_map(entry).map(|entry| entry.ino())
    }

    fn mount(path: &Path) -> Option<u64> {
        let found =
            statx(CWD, path, AtFlags::empty(), StatxFlags::from_bits_retain(STATX_MNT_ID_UNIQUE)).ok()?;
        (found.stx_mask & STATX_MNT_ID_UNIQUE != 0).then_some(found.stx_mnt_id)
    }
}

#[cfg(not(target_os = "linux"))]
mod cache {
    pub(super) fn id(_path: &std::path::Path, _device: u64) -> Option<u64> {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_keeps_its_identity_when_it_is_written_and_renamed() {
        let root = tempfile::tempdir().unwrap();
        let [first, renamed] = ["first", "renamed"].map(|name| root.path().join(name));
        fs::create_dir(&first).unwrap();
        let identity = FileIdentity::of(&first).unwrap();
        fs::write(first.join("file"), "content").unwrap();
        fs::rename(&first, &renamed).unwrap();
        assert_eq!(FileIdentity::of(&renamed).unwrap(), identity);

        fs::create_dir(&first).unwrap();
        let other = FileIdentity::of(&first).unwrap();
        assert!(other.inode != identity.inode && other.cache == identity.cache, "{other:?} {identity:?}");
    }

    #[test]
    fn a_file_that_was_put_back_is_not_the_cached_one() {
        let root = tempfile::tempdir().unwrap();
        let path = root.path().join("file");
        fs::write(&path, "content").unwrap();
        assert_eq!(FileIdentity::of(&path).unwrap().cache, FileIdentity::of(root.path()).unwrap().cache);
        fs::OpenOptions::new().write(true).open(&path).unwrap().set_modified(UNIX_EPOCH).unwrap();
        assert_eq!(FileIdentity::of(&path).unwrap().cache, None);
    }
}
