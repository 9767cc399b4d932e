//! Remembers the highest row number that a client was told, so that recovery skips only numbers that a client may hold.
//!
//! Readers see rows before they are durable, and a repair can discard durable ones. Two [`marker`] files bound what they
//! have seen, whatever becomes of the WAL:
//!
//! - `served-limit` is durable, and is raised in large steps before any number beyond it is served.
//! - `served` has the exact number and is never synced. It counts only if the page cache has survived, as after `kill -9`.
//!
//! Without a valid `served-limit` nothing is known, and recovery makes a large jump. Removing it is therefore always safe.

use std::io::{self, ErrorKind, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use model::{Code, Error, Result};
use parking_lot::Mutex;
use store::io_error;
use wal::disk::FileIdentity;
use wal::{Disk, DiskFile};

use crate::blocking::blocking;
use crate::marker;

/// Holds its own [`file_id`], the id of the page cache, the served number when it was written, and the limit.
pub(crate) const LIMIT_FILE: &str = "served-limit";
const LIMIT_TEMP_FILE: &str = "served-limit.tmp";
/// Holds the served number.
const EXACT_FILE: &str = "served";

/// The smallest reservation.
pub(crate) const RESERVED_ROWS_MIN: u64 = 1 << 12;
/// The largest reservation, and so the most that the numbers jump beyond the served ones.
pub(crate) const RESERVED_ROWS_MAX: u64 = 1 << 19;
/// A reservation that is replaced sooner than this is followed by a larger one, any other by a smaller one.
const TARGET_LIFETIME_NS: u64 = 2_000_000_000;
/// A reservation is released after this time without a new number. The next new number then waits for the disk.
pub(crate) const QUIET_NS: i64 = 60_000_000_000;

/// The row numbers that one replica has served.
#[derive(Debug)]
pub(crate) struct ServedRows {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    identity: FileIdentity,
    /// Whether the vnode is still open. Held while a file is created or removed. Locked before `state`.
    is_open: Mutex<bool>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// Whether the limit file may exist.
    is_tracked: bool,
    /// The limit file has the id of an earlier page cache.
    has_old_cache: bool,
    /// The vgroup is about to get other replicas.
    is_growing: bool,
    /// The next reservation has been requested in the background.
    is_renewing: bool,
    /// While tracked, no client holds a higher number.
    served: u64,
    served_ns: i64,
    /// At most the durable limit.
    limit: u64,
    /// The size of the last reservation.
    rows: u64,
    reserved_ns: i64,
    /// The file with the exact number, while readers are active.
    exact: Option<Arc<dyn DiskFile>>,
}

/// Whether a replica can track the row numbers that its vgroup has served.
#[derive(Clone, Copy, Debug)]
pub(crate) enum TrackingMode {
    /// Another leader may serve higher numbers. A replicated WAL loses no row, and so needs no bound.
    Replicated,
    /// It is the only replica, but the padding that moves its row numbers may not be applied yet.
    AwaitingJump,
    /// It is the only replica, and earlier leaders have served no number above `next_row`.
    Alone { next_row: u64 },
}

/// What [`ServedRows::maintain`] has to do.
#[derive(Clone, Copy)]
enum TrackingAction {
    Start { next_row: u64 },
    Release,
    Forget,
}

impl ServedRows {
    /// Reads the files in `dir`, which must exist. Blocks.
    pub(crate) fn load(disk: Arc<dyn Disk>, dir: &Path, now_ns: i64) -> Result<Arc<Self>> {
        let identity = disk.identity(dir).map_err(|e| io_error("identify", dir, e))?;
        let path = dir.join(LIMIT_FILE);
        let mut state = State { served_ns: now_ns, ..State::default() };
        match read_limit(&*disk, identity, &path) {
            Ok(Some([cache, floor, limit])) => {
                let exact_path = dir.join(EXACT_FILE);
                let is_cached = disk.identity(&exact_path).is_ok_and(|exact| exact.cache == Some(cache));
                let exact = marker::read::<1>(&*disk, &exact_path).filter(|_| is_cached);
                state.served = exact.map_or(limit, |[exact]| exact.cast_unsigned().max(floor).min(limit));
                (state.is_tracked, state.limit) = (true, limit);
                state.has_old_cache = identity.cache.is_some_and(|current| current != cache);
            }
            // An invalid file stays invalid, so a read-only disk may keep it.
            Ok(None) => drop(disk.remove(&path)),
            Err(_) => disk.remove(&path).map_err(|e| io_error("remove", &path, e))?,
        }
        // The last process may have ended between a change of the file and its sync. A vnode must open on a read-only disk.
        if disk.sync_dir(dir).is_err() {
            state.limit = state.served;
        }
        let (dir, state) = (dir.to_owned(), Mutex::new(state));
        Ok(Arc::new(Self { disk, dir, identity, is_open: Mutex::new(true), state }))
    }

    /// A number that no client's position exceeds, if one is known.
    pub(crate) fn bound(&self) -> Option<u64> {
        let state = self.state.lock();
        state.is_tracked.then_some(state.served)
    }

    /// Whether the page cache is known to have been lost since the last opening. Ask before the first [`Self::maintain`].
    pub(crate) fn has_lost_cache(&self) -> bool {
        self.state.lock().has_old_cache
    }

    /// Whether [`Self::has_lost_cache`] is false only because the system has no id of its page cache.
    pub(crate) fn lacks_cache_id(&self) -> bool {
        self.state.lock().is_tracked && self.identity.cache.is_none()
    }

    /// Returns once the numbers up to `next_row` may be told to a client. It waits for the disk only if they are not
    /// reserved. Cancel safe.
    ///
    /// # Errors
    /// I/O errors, if the limit can be neither raised nor removed; [`Code::ShuttingDown`].
    pub(crate) async fn cover(self: &Arc<Self>, next_row: u64, now_ns: i64) -> Result<()> {
        let (is_covered, must_renew) = {
            let mut state = self.state.lock();
            (state.serve(next_row, now_ns), state.begin_renewal())
        };
        if is_covered && !must_renew {
            return Ok(());
        }
        let this = Arc::clone(self);
        if must_renew {
            // The task is not joined: `stop` either waits for it, or makes it do nothing.
            tokio::task::spawn_blocking(move || this.renew(now_ns));
        }
        if is_covered {
            return Ok(());
        }
        let this = Arc::clone(self);
        blocking(move || this.reserve_and_serve(next_row, now_ns)).await
    }

    fn reserve_and_serve(&self, next_row: u64, now_ns: i64) -> Result<()> {
        let is_open = self.is_open.lock();
        if !*is_open {
            return Err(Error::of(Code::ShuttingDown));
        }
        if self.state.lock().serve(next_row, now_ns) {
            return Ok(());
        }
        let must_reserve = next_row > self.state.lock().limit;
        let reserved = self
            .open_exact()
            .and_then(|()| if must_reserve { self.reserve(next_row, now_ns) } else { Ok(()) });
        if reserved.is_ok() && self.state.lock().serve(next_row, now_ns) {
            return Ok(());
        }
        // Consumers must be able to read from a full disk, because that is how its WAL is freed.
        let (dir, error) = (self.dir.display(), reserved.err());
        tracing::warn!(%dir, ?error, "cannot record served Kafka offsets, a crash now makes them jump by 2^32");
        self.forget()?;
        self.state.lock().serve(next_row, now_ns);
        Ok(())
    }

    /// After a failure, the reader that reaches the limit tries again.
    fn renew(&self, now_ns: i64) {
        let is_open = self.is_open.lock();
        let (is_wanted, served) = {
            let state = self.state.lock();
            (state.is_renewing, state.served)
        };
        if *is_open
            && is_wanted
            && let Err(error) = self.reserve(served, now_ns)
        {
            tracing::debug!(dir = %self.dir.display(), %error, "cannot reserve row numbers ahead");
        }
    }

    /// Raises the limit beyond `next_row`. Busy readers get large reservations, which need few syncs.
    fn reserve(&self, next_row: u64, now_ns: i64) -> Result<()> {
        let (rows, served, limit) = {
            let state = self.state.lock();
            let is_busy = now_ns.abs_diff(state.reserved_ns) < TARGET_LIFETIME_NS;
            let rows = if is_busy { state.rows * 4 } else { state.rows / 2 };
            let rows = rows.clamp(RESERVED_ROWS_MIN, RESERVED_ROWS_MAX);
            // Readers go on below the old limit meanwhile, so it must not fall.
            (rows, state.served, next_row.saturating_add(rows).max(state.limit))
        };
        self.store(served, limit)?;
        let mut state = self.state.lock();
        (state.limit, state.rows, state.reserved_ns, state.is_renewing) = (limit, rows, now_ns, false);
        Ok(())
    }

    fn open_exact(&self) -> Result<()> {
        let served = {
            let state = self.state.lock();
            if state.exact.is_some() {
                return Ok(());
            }
            state.served
        };
        let path = self.dir.join(EXACT_FILE);
        let created = self.disk.create(&path).and_then(|file| write_words(&*file, [served]).map(|()| file));
        let file = created.map_err(|e| io_error("write", &path, e))?;
        self.state.lock().exact = Some(file);
        Ok(())
    }

    fn store(&self, served: u64, limit: u64) -> Result<()> {
        let (disk, cache) = (&*self.disk, self.identity.cache.unwrap_or_default());
        let (temp, path) = (self.dir.join(LIMIT_TEMP_FILE), self.dir.join(LIMIT_FILE));
        // Like `wal::write_file_atomic`, but the content depends on the new file.
        let replace = || -> io::Result<()> {
            let file = disk.create(&temp)?;
            write_words(&*file, [file_id(disk, self.identity, &temp)?, cache, served, limit])?;
            file.sync()?;
            disk.rename(&temp, &path)?;
            disk.sync_dir(&self.dir)
        };
        replace().map_err(|e| io_error("write", &path, e))
    }

    /// Makes the limit equal to the served number, which is raised to `next_row` first.
    fn reset_limit(&self, next_row: u64) -> Result<()> {
        let (served, exact) = {
            let mut state = self.state.lock();
            // The limit falls in memory first, so that a reader with a higher number waits until the file is written.
            state.served = state.served.max(next_row);
            (state.limit, state.rows) = (state.served, 0);
            (state.is_tracked, state.is_renewing, state.has_old_cache) = (true, false, false);
            (state.served, state.exact.take())
        };
        drop(exact);
        self.store(served, served)
    }

    fn forget(&self) -> Result<()> {
        let path = self.dir.join(LIMIT_FILE);
        let removed = match self.disk.remove(&path) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
            _ => self.disk.sync_dir(&self.dir),
        };
        removed.map_err(|e| io_error("remove", &path, e))?;
        let mut state = self.state.lock();
        (state.is_tracked, state.is_renewing, state.exact) = (false, false, None);
        Ok(())
    }

    /// Starts or ends the tracking as `mode` demands, and releases a reservation that is not being used. After a failure
    /// the files are still safe.
    pub(crate) async fn maintain(self: &Arc<Self>, mode: TrackingMode, now_ns: i64) {
        if self.state.lock().next_action(mode, now_ns).is_none() {
            return;
        }
        let work = move |this: &Self| {
            let action = this.state.lock().next_action(mode, now_ns);
            match action {
                None => Ok(()),
                // Back to untracked, so that the next call tries again.
                Some(TrackingAction::Start { next_row }) => {
                    this.reset_limit(next_row).or_else(|error| this.forget().and(Err(error)))
                }
                Some(TrackingAction::Release) => this.reset_limit(0),
                Some(TrackingAction::Forget) => this.forget(),
            }
        };
        if let Err(error) = self.while_open(work).await {
            tracing::debug!(dir = %self.dir.display(), %error, "cannot update the limit of served rows");
        }
    }

    /// Must succeed with `true` before the only replica gets others, whose numbers it would not know.
    pub(crate) async fn set_growing(self: &Arc<Self>, is_growing: bool) -> Result<()> {
        self.state.lock().is_growing = is_growing;
        if is_growing { self.while_open(Self::forget).await } else { Ok(()) }
    }

    /// Releases the reservation at a clean stop, so that it causes no jump after a later crash.
    pub(crate) async fn release(self: &Arc<Self>) {
        let release = |this: &Self| {
            let is_reserved = this.state.lock().is_reserved();
            if is_reserved { this.reset_limit(0) } else { Ok(()) }
        };
        if let Err(error) = self.while_open(release).await {
            tracing::debug!(dir = %self.dir.display(), %error, "cannot release the reserved row numbers");
        }
    }

    /// Once this returns, the files are not changed any more.
    pub(crate) async fn stop(self: &Arc<Self>) {
        let this = Arc::clone(self);
        let stopped = blocking(move || {
            *this.is_open.lock() = false;
            this.state.lock().exact = None;
            Ok(())
        });
        drop(stopped.await); // Fails only if the runtime is shutting down.
    }

    async fn while_open(
        self: &Arc<Self>,
        work: impl FnOnce(&Self) -> Result<()> + Send + 'static,
    ) -> Result<()> {
        let this = Arc::clone(self);
        blocking(move || {
            let is_open = this.is_open.lock();
            if *is_open { work(&this) } else { Err(Error::of(Code::ShuttingDown)) }
        })
        .await
    }
}

impl State {
    /// Notes that `next_row` is served. Returns false if the files do not allow that yet.
    fn serve(&mut self, next_row: u64, now_ns: i64) -> bool {
        if next_row <= self.served {
            return true;
        }
        let note = |file: &Arc<dyn DiskFile>| write_words(&**file, [next_row]).is_ok();
        let is_allowed =
            !self.is_tracked || (next_row <= self.limit && self.exact.as_ref().is_some_and(note));
        if is_allowed {
            (self.served, self.served_ns) = (next_row, now_ns);
        }
        is_allowed
    }

    /// Returns true once for each reservation, when half of it is used. A steady reader then never waits.
    fn begin_renewal(&mut self) -> bool {
        let is_due = self.exact.is_some()
            && !self.is_renewing
            && self.limit.saturating_sub(self.served) < self.rows / 2;
        self.is_renewing |= is_due;
        is_due
    }

    fn is_reserved(&self) -> bool {
        self.is_tracked && (self.limit > self.served || self.exact.is_some())
    }

    fn next_action(&mut self, mode: TrackingMode, now_ns: i64) -> Option<TrackingAction> {
        match mode {
            TrackingMode::Replicated => {
                self.is_growing = false;
                self.is_tracked.then_some(TrackingAction::Forget)
            }
            TrackingMode::Alone { next_row } if !self.is_tracked && !self.is_growing => {
                Some(TrackingAction::Start { next_row })
            }
            TrackingMode::Alone { .. } | TrackingMode::AwaitingJump => {
                let is_quiet = now_ns.abs_diff(self.served_ns) >= QUIET_NS.unsigned_abs();
                // With the old id, a later `kill -9` would look like a power failure.
                let is_outdated = self.is_tracked && self.has_old_cache;
                (is_outdated || (is_quiet && self.is_reserved())).then_some(TrackingAction::Release)
            }
        }
    }
}

/// Differs in a copy of the limit file, also in one that is put back into the original directory.
fn file_id(disk: &dyn Disk, dir: FileIdentity, path: &Path) -> io::Result<u64> {
    Ok(dir.inode.rotate_left(16) ^ disk.identity(path)?.inode)
}

/// The words after the file's id. `None` if it is missing, damaged, or a copy whose original may have served more.
fn read_limit(disk: &dyn Disk, dir: FileIdentity, path: &Path) -> io::Result<Option<[u64; 3]>> {
    let words = wal::read_file(disk, path)?.and_then(|content| marker::decode::<4>(&content));
    let Some(words) = words else { return Ok(None) };
    let [id, rest @ ..] = words.map(i64::cast_unsigned);
    Ok((id == file_id(disk, dir, path)?).then_some(rest))
}

/// One write to the page cache.
fn write_words<const N: usize>(file: &dyn DiskFile, words: [u64; N]) -> io::Result<()> {
    let content = marker::encode(&words.map(u64::cast_signed));
    let written = file.write_at(&[IoSlice::new(&content)], 0)?;
    if written == content.len() { Ok(()) } else { Err(ErrorKind::WriteZero.into()) }
}
