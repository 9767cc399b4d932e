//! Measures how long the calls to a disk have been waiting, without a lock that a stuck call could hold.

use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64};
use std::time::Duration;

use bytes::Bytes;

use super::{Access, DirEntry, Disk, DiskFile, DiskLock, FileIdentity, ReadBuffer, ReadRange, SimulatedWait};

/// A call that moves more than this is a bulk call.
const SMALL_BYTES_MAX: u64 = 16 << 20;
/// A bulk call may take this long on a healthy disk.
const BULK_ALLOWANCE: Duration = Duration::from_secs(55);

/// A disk that counts the calls in flight on another one.
#[derive(Debug)]
pub struct WatchedDisk {
    inner: Arc<dyn Disk>,
    calls: Arc<Calls>,
}

#[derive(Debug, Default)]
struct Calls {
    small: Generations,
    bulk: Generations,
}

/// The calls in flight, in two generations. New calls join the current one. The two swap once the other is empty, so
/// a call that never returns keeps the older generation from ending.
#[derive(Debug, Default)]
struct Generations {
    in_flight: [Arc<AtomicU64>; 2],
    is_second_current: AtomicBool,
    /// How many samples the older generation has outlived.
    samples: AtomicU32,
}

/// Counts one call until it is dropped.
struct InFlight(Arc<AtomicU64>);

impl WatchedDisk {
    /// Watches the calls that reach `inner` through the result and its files.
    #[must_use]
    pub fn new(inner: Arc<dyn Disk>) -> Self {
        Self { inner, calls: Arc::default() }
    }

    /// A lower bound of how long the oldest call has been waiting, if one caller samples every `interval`. A bulk call
    /// counts only after an allowance. Time is counted in samples, so a pause of the process adds nothing.
    pub fn sample(&self, interval: Duration) -> Duration {
        let bulk = interval.saturating_mul(self.calls.bulk.sample()).saturating_sub(BULK_ALLOWANCE);
        interval.saturating_mul(self.calls.small.sample()).max(bulk)
    }

    fn watched(&self, inner: Arc<dyn DiskFile>) -> Arc<dyn DiskFile> {
        Arc::new(WatchedFile { inner, calls: Arc::clone(&self.calls), unsynced_bytes: AtomicU64::new(0) })
    }
}

impl Calls {
    fn of_size(&self, bytes: u64) -> &Generations {
        if bytes > SMALL_BYTES_MAX { &self.bulk } else { &self.small }
    }
}

impl Generations {
    fn generation(&self, is_second: bool) -> &Arc<AtomicU64> {
        let [first, second] = &self.in_flight;
        if is_second { second } else { first }
    }

    fn begin(&self) -> InFlight {
        let count = self.generation(self.is_second_current.load(SeqCst));
        count.fetch_add(1, SeqCst);
        InFlight(Arc::clone(count))
    }

    fn during<T>(&self, call: impl FnOnce() -> T) -> T {
        let _in_flight = self.begin();
        call()
    }

    fn sample(&self) -> u32 {
        let is_second_older = !self.is_second_current.load(SeqCst);
        if self.generation(is_second_older).load(SeqCst) > 0 {
            return self.samples.fetch_add(1, SeqCst).saturating_add(1);
        }
        self.is_second_current.store(is_second_older, SeqCst);
        self.samples.store(0, SeqCst);
        0
    }
}

impl Drop for InFlight {
    fn drop(&mut self) {
        self.0.fetch_sub(1, SeqCst);
    }
}

// Copying and deleting take time in proportion to sizes that are not known here, so they are bulk calls.
#[warn(clippy::missing_trait_methods, reason = "a default would bypass the wrapped disk")]
impl Disk for WatchedDisk {
    fn open(&self, path: &Path, access: Access) -> io::Result<Arc<dyn DiskFile>> {
        Ok(self.watched(self.calls.small.during(|| self.inner.open(path, access))?))
    }

    fn open_uncached(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        Ok(self.watched(self.calls.small.during(|| self.inner.open_uncached(path))?))
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        Ok(self.watched(self.calls.small.during(|| self.inner.create(path))?))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.calls.small.during(|| self.inner.rename(from, to))
    }

    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.calls.bulk.during(|| self.inner.link(from, to))
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.calls.bulk.during(|| self.inner.remove(path))
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.calls.small.during(|| self.inner.sync_dir(dir))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        self.calls.small.during(|| self.inner.list(dir))
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.calls.small.during(|| self.inner.create_dir_all(dir))
    }

    fn remove_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.calls.bulk.during(|| self.inner.remove_dir_all(dir))
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn DiskLock>> {
        self.calls.small.during(|| self.inner.lock(path))
    }

    fn identity(&self, path: &Path) -> io::Result<FileIdentity> {
        self.calls.small.during(|| self.inner.identity(path))
    }

    fn reserve_step(&self) -> u64 {
        self.inner.reserve_step()
    }

    fn simulated_size(&self) -> Option<(u64, u64)> {
        self.inner.simulated_size()
    }

    fn simulated_wait(&self, is_sync: bool) -> Option<SimulatedWait> {
        let wait = self.inner.simulated_wait(is_sync)?;
        let in_flight = self.calls.small.begin();
        Some(Box::pin(async move {
            wait.await;
            drop(in_flight);
        }))
    }
}

#[derive(Debug)]
struct WatchedFile {
    inner: Arc<dyn DiskFile>,
    calls: Arc<Calls>,
    /// What the next sync has to store.
    unsynced_bytes: AtomicU64,
}

impl DiskFile for WatchedFile {
    fn len(&self) -> io::Result<u64> {
        self.calls.small.during(|| self.inner.len())
    }

    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<()> {
        self.calls.of_size(buf.len() as u64).during(|| self.inner.read_at(buf, offset))
    }

    fn read(&self, range: ReadRange, buffer: &mut ReadBuffer) -> io::Result<Bytes> {
        self.calls.of_size(range.len as u64).during(|| self.inner.read(range, buffer))
    }

    fn write_at(&self, bufs: &[IoSlice<'_>], offset: u64) -> io::Result<usize> {
        let bytes: u64 = bufs.iter().map(|buf| buf.len() as u64).sum();
        self.unsynced_bytes.fetch_add(bytes, SeqCst);
        self.calls.of_size(bytes).during(|| self.inner.write_at(bufs, offset))
    }

    fn sync(&self) -> io::Result<()> {
        self.calls.of_size(self.unsynced_bytes.swap(0, SeqCst)).during(|| self.inner.sync())
    }

    fn reserve(&self, len: u64) -> io::Result<()> {
        self.calls.of_size(len).during(|| self.inner.reserve(len))
    }

    fn release(&self) -> io::Result<()> {
        self.calls.small.during(|| self.inner.release())
    }

    fn evict(&self, range: Range<u64>) {
        self.calls.bulk.during(|| self.inner.evict(range));
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;

    use super::*;
    use crate::disk::StdDisk;

    const SECOND: Duration = Duration::from_secs(1);

    /// Its sync meets the test once when it begins, and once more to return.
    #[derive(Debug)]
    struct HeldFile(Arc<Barrier>);

    impl DiskFile for HeldFile {
        fn len(&self) -> io::Result<u64> {
            Ok(0)
        }

        fn read_at(&self, _: &mut [u8], _: u64) -> io::Result<()> {
            Ok(())
        }

        fn write_at(&self, bufs: &[IoSlice<'_>], _: u64) -> io::Result<usize> {
            Ok(bufs.iter().map(|buf| buf.len()).sum())
        }

        fn sync(&self) -> io::Result<()> {
            self.0.wait();
            self.0.wait();
            Ok(())
        }

        fn reserve(&self, _: u64) -> io::Result<()> {
            Ok(())
        }

        fn release(&self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn a_blocked_sync_is_timed_while_other_calls_return_and_a_large_one_gets_an_allowance() {
        for (bytes, expected_s) in [(1 << 10, 60), (17 << 20, 5)] {
            let (disk, barrier) = (WatchedDisk::new(Arc::new(StdDisk)), Arc::new(Barrier::new(2)));
            let file = disk.watched(Arc::new(HeldFile(Arc::clone(&barrier))));
            assert_eq!(file.write_at(&[IoSlice::new(&vec![0; bytes])], 0).unwrap(), bytes);
            let mut wait = Duration::ZERO;
            std::thread::scope(|scope| {
                scope.spawn(|| file.sync().unwrap());
                barrier.wait();
                for _ in 0..=60 {
                    file.len().unwrap();
                    wait = disk.sample(SECOND);
                }
                barrier.wait();
            });
            assert_eq!((wait.as_secs(), disk.sample(SECOND)), (expected_s, Duration::ZERO));
        }
    }

    #[test]
    fn overlapping_short_calls_are_no_long_wait() {
        let generations = Generations::default();
        let mut call = generations.begin();
        for _ in 0..100 {
            assert!(generations.sample() <= 1);
            drop(std::mem::replace(&mut call, generations.begin()));
        }
    }
}
