//! The disk of the mnode and the vnodes. It asks the [`DiskReserve`] before a file grows.

use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use wal::disk::{Access, DirEntry, DiskLock, FileIdentity, ReadBuffer, ReadRange, SimulatedWait};
use wal::{Disk, DiskFile};

use super::disk_reserve::{DiskReserve, Purpose, Room, SMALL_STEP_BYTES};

#[derive(Debug)]
pub(super) struct GuardedDisk {
    pub disk: Arc<dyn Disk>,
    pub reserve: Arc<DiskReserve>,
    /// The data directory.
    pub root: PathBuf,
}

#[derive(Debug)]
struct GuardedFile {
    file: Arc<dyn DiskFile>,
    reserve: Arc<DiskReserve>,
    purpose: Purpose,
    /// What is written or preallocated.
    allocated_bytes: AtomicU64,
}

impl GuardedDisk {
    fn purpose_of(&self, path: &Path) -> Purpose {
        let names = path.strip_prefix(&self.root).into_iter().flat_map(Path::iter);
        let names: Vec<&str> = names.filter_map(|name| name.to_str()).collect();
        match names.as_slice() {
            ["vnode", _, "data", ..] => Purpose::Bulk,
            ["vnode", _, "wal", name] if name.ends_with(".compressed.tmp") => Purpose::Bulk,
            ["vnode", _, "wal", _] => Purpose::VnodeLog,
            ["tmp", _, "data", ..] => Purpose::Bulk,
            // This may be a copy of the metadata, which a node that lags needs to learn of a DROP.
            ["tmp", _, "wal", ..] => Purpose::Copy,
            _ => Purpose::Control,
        }
    }

    fn guarded(&self, path: &Path, file: Arc<dyn DiskFile>, len: u64) -> Arc<dyn DiskFile> {
        let (reserve, purpose) = (Arc::clone(&self.reserve), self.purpose_of(path));
        Arc::new(GuardedFile { file, reserve, purpose, allocated_bytes: AtomicU64::new(len) })
    }
}

/// Repeats `attempt` once without the reserve, if another program has taken the space. Not for a sync, which must never
/// be repeated.
fn with_reserve<T>(reserve: &DiskReserve, attempt: impl Fn() -> io::Result<T>) -> io::Result<T> {
    match attempt() {
        Err(error) if error.kind() == io::ErrorKind::StorageFull => {
            reserve.release();
            attempt()
        }
        outcome => outcome,
    }
}

#[warn(clippy::missing_trait_methods, reason = "a default would bypass the wrapped disk")]
impl Disk for GuardedDisk {
    fn open(&self, path: &Path, access: Access) -> io::Result<Arc<dyn DiskFile>> {
        let file = self.disk.open(path, access)?;
        if access == Access::Read {
            return Ok(file);
        }
        let len = file.len()?;
        Ok(self.guarded(path, file, len))
    }

    fn open_uncached(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        self.disk.open_uncached(path)
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        Ok(self.guarded(path, with_reserve(&self.reserve, || self.disk.create(path))?, 0))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        with_reserve(&self.reserve, || self.disk.rename(from, to))
    }

    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.disk.link(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.disk.remove(path)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.disk.sync_dir(dir)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        self.disk.list(dir)
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        // Not repeated, because it syncs.
        self.reserve.take(0, Purpose::Control)?;
        self.disk.create_dir_all(dir)
    }

    fn remove_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.disk.remove_dir_all(dir)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn DiskLock>> {
        self.disk.lock(path)
    }

    fn identity(&self, path: &Path) -> io::Result<FileIdentity> {
        self.disk.identity(path)
    }

    fn simulated_size(&self) -> Option<(u64, u64)> {
        self.disk.simulated_size()
    }

    fn simulated_wait(&self, is_sync: bool) -> Option<SimulatedWait> {
        self.disk.simulated_wait(is_sync)
    }

    fn reserve_step(&self) -> u64 {
        if self.reserve.room().is_some_and(Room::is_tight) {
            SMALL_STEP_BYTES
        } else {
            self.disk.reserve_step()
        }
    }
}

impl GuardedFile {
    fn grow<T>(&self, end: u64, purpose: Purpose, attempt: impl Fn() -> io::Result<T>) -> io::Result<T> {
        let bytes = end.saturating_sub(self.allocated_bytes.load(Ordering::Relaxed));
        self.reserve.take(bytes, purpose)?;
        let grown = with_reserve(&self.reserve, attempt)?;
        self.allocated_bytes.fetch_max(end, Ordering::Relaxed);
        Ok(grown)
    }
}

impl DiskFile for GuardedFile {
    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<()> {
        self.file.read_at(buf, offset)
    }

    fn read(&self, range: ReadRange, buffer: &mut ReadBuffer) -> io::Result<Bytes> {
        self.file.read(range, buffer)
    }

    fn write_at(&self, bufs: &[IoSlice<'_>], offset: u64) -> io::Result<usize> {
        let end = offset.saturating_add(bufs.iter().map(|buf| buf.len() as u64).sum());
        // A WAL is refused when it preallocates. A failed append would stop its Raft group.
        let purpose = if self.purpose == Purpose::VnodeLog { Purpose::Control } else { self.purpose };
        self.grow(end, purpose, || self.file.write_at(bufs, offset))
    }

    fn sync(&self) -> io::Result<()> {
        self.file.sync()
    }

    fn reserve(&self, len: u64) -> io::Result<()> {
        self.grow(len, self.purpose, || self.file.reserve(len))
    }

    fn release(&self) -> io::Result<()> {
        self.file.release()?;
        self.allocated_bytes.store(self.file.len()?, Ordering::Relaxed);
        Ok(())
    }

    fn evict(&self, range: Range<u64>) {
        self.file.evict(range);
    }
}

#[cfg(test)]
mod tests {
    use vnode::DiskSize;
    use wal_sim::{Op, SimDisk, SimFault};

    use super::*;

    const TOTAL_BYTES: u64 = 16 << 20;
    const RESERVE_BYTES: u64 = 1 << 20;
    const ENOSPC: SimFault = SimFault::Errno(28);

    /// The simulated disk does not count preallocation, so the measurement adds that of the reserve.
    fn start(sim: &SimDisk) -> GuardedDisk {
        let measured = sim.clone();
        let measure = move || {
            let size = |(path, content): (PathBuf, Vec<u8>)| {
                if path.ends_with("RESERVE") { RESERVE_BYTES } else { content.len() as u64 }
            };
            let used: u64 = measured.files().into_iter().map(size).sum();
            Some(DiskSize { free_bytes: TOTAL_BYTES.saturating_sub(used), total_bytes: TOTAL_BYTES })
        };
        let disk: Arc<dyn Disk> = Arc::new(sim.clone());
        let reserve = Arc::new(DiskReserve::open(Arc::clone(&disk), "/d/RESERVE".into(), Arc::new(measure)));
        GuardedDisk { disk, reserve, root: "/d".into() }
    }

    /// Another program leaves `kib` free beside the reserve.
    fn leave(sim: &SimDisk, kib: u64) {
        let len = usize::try_from(TOTAL_BYTES - RESERVE_BYTES - (kib << 10)).unwrap();
        sim.put(Path::new("/other"), &vec![0; len]);
    }

    fn has_reserve(sim: &SimDisk) -> bool {
        sim.open(Path::new("/d/RESERVE"), Access::Read).is_ok()
    }

    /// Grows a file in steps as a WAL does, until that is refused. Returns the KiB that it took.
    fn fill(disk: &GuardedDisk, path: &str, step_kib: u64) -> u64 {
        let file = disk.create(Path::new(path)).unwrap();
        let zeros = vec![0; usize::try_from(step_kib << 10).unwrap()];
        for kib in (0..100).map(|step| step * step_kib) {
            if let Err(error) = file.reserve((kib + step_kib) << 10) {
                assert!(wal::is_out_of_space(&error), "{error}");
                return kib;
            }
            file.write_at(&[IoSlice::new(&zeros)], kib << 10).unwrap();
        }
        panic!("{path} is never refused");
    }

    #[test]
    fn each_kind_of_write_leaves_space_for_the_next_and_the_reserve_returns() {
        let sim = SimDisk::new();
        let disk = start(&sim);
        let files = [
            ("/d/vnode/2/data/a.tmp", 128, 768),
            ("/d/vnode/2/wal/1.compressed.tmp", 64, 0),
            ("/d/tmp/replica-0/data/a", 64, 0),
            ("/d/vnode/2/wal/1.log", 128, 256),
            ("/d/vnode/3/wal/1.log", 64, 448),
        ];
        leave(&sim, 512);
        for _ in 0..2 {
            assert!(!disk.reserve.restore().unwrap().is_full() && has_reserve(&sim));
            assert_eq!(disk.reserve_step(), SMALL_STEP_BYTES);
            for (path, step_kib, taken_kib) in files {
                assert_eq!(fill(&disk, path, step_kib), taken_kib, "{path}");
            }
            assert!(disk.reserve.restore().unwrap().is_full() && !has_reserve(&sim));
            wal::write_file_atomic(&disk, Path::new("/d/vnode/2/vote"), &[1; 100]).unwrap();
            disk.create(Path::new("/d/mnode/wal/1.log")).unwrap().reserve(32 << 10).unwrap();
            for path in files.map(|(path, ..)| path).into_iter().chain(["/d/vnode/2/vote"]) {
                disk.remove(Path::new(path)).unwrap();
            }
        }
    }

    #[test]
    fn a_write_that_finds_the_disk_full_is_repeated_without_the_reserve() {
        for op in [Op::Create, Op::Write, Op::Rename] {
            let sim = SimDisk::new();
            let disk = start(&sim);
            disk.reserve.restore();
            assert!(has_reserve(&sim));
            sim.fail_nth(op, 0, ENOSPC);
            wal::write_file_atomic(&disk, Path::new("/d/mnode/vote"), &[1; 100]).unwrap();
            assert!(!has_reserve(&sim), "{op:?}");
        }
    }

    #[test]
    fn a_start_without_a_free_byte_releases_the_reserve_but_not_for_rows() {
        let sim = SimDisk::new();
        start(&sim).reserve.restore();
        leave(&sim, 0);
        let disk = start(&sim);
        assert!(disk.reserve.restore().unwrap().is_full() && !has_reserve(&sim));
    }

    #[test]
    fn a_copied_reserve_that_gets_no_space_is_not_counted() {
        let sim = SimDisk::new();
        start(&sim).reserve.restore();
        assert!(start(&sim).reserve.room().is_some() && has_reserve(&sim));
        sim.fail_nth(Op::Reserve, 0, ENOSPC);
        assert!(start(&sim).reserve.room().is_some() && !has_reserve(&sim));
    }

    #[test]
    fn a_follower_may_use_the_reserve_to_reach_an_expiry() {
        let sim = SimDisk::new();
        leave(&sim, 0);
        let disk = start(&sim);
        disk.reserve.set_expiring(true);
        assert_eq!(fill(&disk, "/d/vnode/2/wal/1.log", 128), 896);
    }

    #[test]
    fn memtables_are_flushed_while_they_still_fit() {
        let sim = SimDisk::new();
        leave(&sim, 4 << 10);
        let room = start(&sim).reserve.room().unwrap();
        assert_eq!([0, 1 << 20, 2 << 20].map(|bytes| room.needs_flush(bytes)), [false, false, true]);
    }
}
