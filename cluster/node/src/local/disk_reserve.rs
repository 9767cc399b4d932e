//! Shares out the last free space of the disk, and holds a part of it back in the file `DIR/RESERVE`.
//!
//! Reading and deleting need space too: for elections, commits, the records of DROP and expiry, and checkpoints. So each
//! kind of write stops at its own level. The levels are multiples of the reserve's size, and count the reserve as free:
//!
//! | Left | What stops |
//! |---|---|
//! | 5 | The cache of the cold store, which also gives its space back |
//! | 3/2 | New rows |
//! | 3/4 | Flushes, compaction, WAL compression and copies of data files |
//! | 1/2 | Large appends to a vgroup's WAL, as on a follower whose majority still takes rows |
//! | 1/4 | Copies of a WAL |
//! | 1/16 | Small appends to a vgroup's WAL. The rest is for the mnode, votes and checkpoints. |
//!
//! The file only keeps other programs from that space. It is deleted when a write needs it, and made again once rows fit.

use std::fmt;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use tokio::sync::Notify;
use vnode::{DiskSize, MeasureDisk};
use wal::Disk;
use wal::disk::Access;

const RESERVE_BYTES_MAX: u64 = 256 << 20;
/// The reserve is at most this part of the file system.
const RESERVE_SHARE: u64 = 16;
/// While more is free, the file holds only a part of the reserve.
pub(super) const AMPLE_BYTES: u64 = 8 << 30;
/// Above [`AMPLE_BYTES`], the file holds 1/n of the reserve. That is enough for elections, commits and deletions if another
/// program takes all the free space at once.
const AMPLE_SHARE: u64 = 4;
/// What a WAL preallocates at a time on a disk that is nearly full.
pub(super) const SMALL_STEP_BYTES: u64 = 64 << 10;

/// What disk space is taken for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// Data files and compressed segments.
    Bulk,
    /// The WAL of a replica in transit.
    Copy,
    /// Records of a vgroup.
    VnodeLog,
    /// Everything else.
    Control,
}

/// A measurement of the disk, less what was written since.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Room {
    pub total_bytes: u64,
    free_bytes: u64,
    /// What the file holds, or 0 without it.
    held_bytes: u64,
    /// The bytes that were written since the measurement.
    written_bytes: u64,
}

impl Room {
    fn reserve_bytes(self) -> u64 {
        RESERVE_BYTES_MAX.min(self.total_bytes / RESERVE_SHARE)
    }

    /// What the file should hold.
    fn wanted_bytes(self) -> u64 {
        if self.free_bytes < AMPLE_BYTES { self.reserve_bytes() } else { self.reserve_bytes() / AMPLE_SHARE }
    }

    fn left_bytes(self) -> u64 {
        self.free_bytes.saturating_add(self.held_bytes)
    }

    /// What is free beside the reserve. Deleting the file does not change it.
    pub fn available_bytes(self) -> u64 {
        self.left_bytes().saturating_sub(self.reserve_bytes())
    }

    /// Whether new rows are refused.
    pub fn is_full(self) -> bool {
        self.available_bytes() < self.reserve_bytes() / 2
    }

    /// Whether so little space is left that WALs should preallocate in small steps.
    pub fn is_tight(self) -> bool {
        self.available_bytes() < self.tight_bytes()
    }

    /// With less available, the disk is tight. The cache of the cold store leaves this much.
    pub fn tight_bytes(self) -> u64 {
        4 * self.reserve_bytes()
    }

    /// Whether to flush early. The WAL can be deleted only after a flush, so that must not be left until it cannot fit.
    pub fn needs_flush(self, memtable_bytes: u64) -> bool {
        memtable_bytes > 0
            && self.available_bytes()
                < memtable_bytes.saturating_mul(2).saturating_add(self.reserve_bytes() / 2)
    }

    fn is_outdated_by(self, bytes: u64) -> bool {
        self.written_bytes.saturating_add(bytes) > self.available_bytes().max(self.reserve_bytes()) / 16
    }

    fn allows(self, bytes: u64, purpose: Purpose, is_expiring: bool) -> bool {
        let sixteenths = match purpose {
            Purpose::Control => return true,
            Purpose::Bulk => 12,
            Purpose::Copy => 4,
            Purpose::VnodeLog if bytes > SMALL_STEP_BYTES && !is_expiring => 8,
            Purpose::VnodeLog => 1,
        };
        bytes == 0 || self.left_bytes().saturating_sub(bytes) >= self.reserve_bytes() / 16 * sixteenths
    }

    /// Whether `bytes` need the file's space. It is released early, because a checkpoint is written without asking.
    fn needs_release(self, bytes: u64) -> bool {
        self.free_bytes.saturating_sub(bytes) < self.reserve_bytes() / 4
    }
}

/// The space of one data directory. A file system that reports no size has no limits.
pub(super) struct DiskReserve {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    measure: MeasureDisk,
    /// Never held during I/O.
    room: Mutex<Option<Room>>,
    /// What was preallocated for the file, whose length does not show it. Held while the disk is measured or the file
    /// changes, so that the reserve is counted exactly once.
    allocated_bytes: Mutex<u64>,
    is_expiring: AtomicBool,
    /// Notified when writes have used a good part of what was left.
    pub shrunk: Notify,
}

impl DiskReserve {
    /// Releases the file at `path` if the disk is full, because a start needs space. Blocks.
    pub fn open(disk: Arc<dyn Disk>, path: PathBuf, measure: MeasureDisk) -> Self {
        let (room, allocated_bytes, is_expiring, shrunk) = Default::default();
        let reserve = Self { disk, path, measure, room, allocated_bytes, is_expiring, shrunk };
        if reserve.measure().is_some_and(|room| room.needs_release(0) || reserve.reallocate(room).is_err()) {
            reserve.release();
        }
        reserve
    }

    /// Fails unless the file exists and holds its space. A copy of the data directory has it without the space.
    fn reallocate(&self, room: Room) -> io::Result<()> {
        let mut allocated_bytes = self.allocated_bytes.lock();
        self.disk.open(&self.path, Access::Write)?.reserve(room.wanted_bytes())?;
        *allocated_bytes = room.wanted_bytes();
        self.measure_locked(*allocated_bytes);
        Ok(())
    }

    /// The current estimate.
    pub fn room(&self) -> Option<Room> {
        *self.room.lock()
    }

    /// Renews the estimate. Blocks.
    pub fn measure(&self) -> Option<Room> {
        let allocated_bytes = self.allocated_bytes.lock();
        self.measure_locked(*allocated_bytes)
    }

    fn measure_locked(&self, allocated_bytes: u64) -> Option<Room> {
        let simulated =
            self.disk.simulated_size().map(|(free_bytes, total_bytes)| DiskSize { free_bytes, total_bytes });
        let room = simulated.or_else(|| (self.measure)()).map(|DiskSize { free_bytes, total_bytes }| {
            let has_file = allocated_bytes > 0 && self.disk.open(&self.path, Access::Read).is_ok();
            let held_bytes = if has_file { allocated_bytes } else { 0 };
            Room { total_bytes, free_bytes, held_bytes, written_bytes: 0 }
        });
        *self.room.lock() = room;
        room
    }

    /// Sets whether expired files wait for their record. A follower may then use the reserve to catch up with it.
    pub fn set_expiring(&self, is_expiring: bool) {
        self.is_expiring.store(is_expiring, Ordering::Relaxed);
    }

    /// Counts `bytes` that are about to be written, unless they would pass the level of `purpose`. Blocks.
    pub fn take(&self, bytes: u64, purpose: Purpose) -> io::Result<()> {
        let Some(mut room) = self.room() else { return Ok(()) };
        let is_expiring = self.is_expiring.load(Ordering::Relaxed);
        // The estimate knows nothing of deletions, so it never refuses by itself.
        if room.is_outdated_by(bytes) || !room.allows(bytes, purpose, is_expiring) {
            room = self.measure().unwrap_or(room);
            if !room.allows(bytes, purpose, is_expiring) {
                let text = "the remaining disk space is reserved for reading and deleting data";
                return Err(io::Error::new(io::ErrorKind::StorageFull, text));
            }
            self.shrunk.notify_one();
        }
        if room.held_bytes > 0 && room.needs_release(bytes) {
            self.release();
        }
        if let Some(room) = self.room.lock().as_mut() {
            room.free_bytes = room.free_bytes.saturating_sub(bytes);
            room.written_bytes = room.written_bytes.saturating_add(bytes);
        }
        Ok(())
    }

    /// Deletes the file, if it exists. Blocks.
    pub fn release(&self) {
        let allocated_bytes = self.allocated_bytes.lock();
        match self.disk.remove(&self.path) {
            Ok(()) => tracing::warn!("the disk is full: released its reserve"),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => tracing::debug!(%error, "cannot release the disk reserve"),
        }
        self.measure_locked(*allocated_bytes);
    }

    /// Renews the estimate, and makes or extends the file if there is room. Blocks.
    pub fn restore(&self) -> Option<Room> {
        let mut allocated_bytes = self.allocated_bytes.lock();
        let room = self.measure_locked(*allocated_bytes)?;
        if room.held_bytes >= room.wanted_bytes() || room.is_full() {
            return Some(room);
        }
        let reserved = self.disk.create(&self.path).and_then(|file| {
            file.reserve(room.wanted_bytes()).or_else(|error| self.disk.remove(&self.path).and(Err(error)))
        });
        match reserved {
            Ok(()) => *allocated_bytes = room.wanted_bytes(),
            Err(error) => tracing::debug!(%error, "cannot make the disk reserve"),
        }
        self.measure_locked(*allocated_bytes)
    }
}

impl fmt::Debug for DiskReserve {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DiskReserve").field("room", &self.room()).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::atomic::AtomicU64;

    use wal_sim::SimDisk;

    use super::*;

    #[test]
    fn a_disk_with_ample_space_has_a_part_of_the_reserve() {
        let (sim, free) = (SimDisk::new(), Arc::new(AtomicU64::new(AMPLE_BYTES)));
        let measured = Arc::clone(&free);
        let measure =
            move || Some(DiskSize { free_bytes: measured.load(Ordering::Relaxed), total_bytes: 1 << 40 });
        let reserve = DiskReserve::open(Arc::new(sim.clone()), "/d/RESERVE".into(), Arc::new(measure));
        let held_mib = |free_bytes: u64| {
            free.store(free_bytes, Ordering::Relaxed);
            reserve.restore().unwrap().held_bytes >> 20
        };
        assert_eq!(held_mib(AMPLE_BYTES), 64);

        // Another program takes everything between two measurements.
        assert_eq!(held_mib(0), 64);
        reserve.take(SMALL_STEP_BYTES, Purpose::VnodeLog).unwrap();
        assert!(sim.open(Path::new("/d/RESERVE"), Access::Read).is_err());

        assert_eq!([64 << 20, AMPLE_BYTES, AMPLE_BYTES - 1, AMPLE_BYTES].map(held_mib), [0, 64, 256, 256]);
    }
}
