//! The methods of a [`Vnode`] that look for damage in its files. A file is named by its path in the vnode's directory.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use model::{Code, Error, Result, Version};
use store::{DamagedFile, io_error};
use wal::disk::{Throttle, UncachedDisk};
use wal::{Fault, WalError};

use super::Vnode;
use crate::blocking::blocking;
use crate::checkpoint::{DATA_DIR, FILE};

const LOG_DIR: &str = "wal";
/// How long I/O errors must last to be damage of a data file, which is never read again afterwards.
const BAD_SECTOR_PAUSE: Duration = Duration::from_secs(2);

impl Vnode {
    /// Reads this replica's data files, checkpoint and closed segments without a rate limit. `Ok` means that it
    /// finished; [`damage`](Self::damage) and [`damaged_files`](Self::damaged_files) then tell what it found.
    ///
    /// # Errors
    /// I/O errors; [`Code::ShuttingDown`].
    #[inline(never)]
    pub fn scrub_now(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            for name in self.files_to_scrub().await?.into_keys() {
                self.scrub_file(&name, None).await?;
            }
            Ok(())
        })
    }

    /// The sizes of the checkpoint, the data files and the closed segments, by name.
    ///
    /// # Errors
    /// I/O errors.
    #[inline(never)]
    pub fn files_to_scrub(&self) -> BoxFuture<'_, Result<BTreeMap<String, u64>>> {
        let (disk, dir, data) = (Arc::clone(&self.replica.disk), self.dir.clone(), self.data_files());
        Box::pin(blocking(move || {
            let listed = disk.list(&dir).map_err(|e| io_error("list", &dir, e))?;
            let checkpoint_bytes =
                listed.iter().find(|entry| entry.name == FILE).map_or(0, |entry| entry.len);
            let mut segments = wal::segment_sizes(&*disk, &dir.join(LOG_DIR)).map_err(failed)?;
            segments.pop();
            let mut files = BTreeMap::from([(FILE.to_owned(), checkpoint_bytes)]);
            files.extend(
                data.into_iter().map(|file| (format!("{DATA_DIR}/{}", file.name), file.local_bytes())),
            );
            files.extend(segments.into_iter().map(|(name, bytes)| (format!("{LOG_DIR}/{name}"), bytes)));
            Ok(files)
        }))
    }

    /// Reads one file past the page cache, and records its damage. A damaged checkpoint is rewritten from memory
    /// instead. A file that the vnode no longer has is skipped. Of a remote file it reads only the stub.
    ///
    /// # Errors
    /// I/O errors other than a bad sector, which is damage; [`Code::ShuttingDown`].
    #[inline(never)]
    pub fn scrub_file<'a>(
        &'a self,
        name: &'a str,
        throttle: Option<Arc<dyn Throttle>>,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            self.check_open()?;
            let disk = UncachedDisk::over(&self.replica.disk, throttle);
            match name.split_once('/') {
                Some((DATA_DIR, name)) => {
                    let Some(file) = self.replica.state.read().store.pin_file(name) else { return Ok(()) };
                    let (first_try, same_disk) = (Arc::clone(&file), Arc::clone(&disk));
                    match blocking(move || first_try.verify_on(&same_disk)).await {
                        Ok(()) => return Ok(()),
                        Err(error) if error.code() == Code::Io => tokio::time::sleep(BAD_SECTOR_PAUSE).await,
                        Err(_) => {}
                    }
                    blocking(move || file.scrub(&disk)).await
                }
                Some((LOG_DIR, name)) => {
                    let (replica, name) = (Arc::clone(&self.replica), name.to_owned());
                    let dir = self.dir.join(LOG_DIR);
                    blocking(move || replica.damaged_segments.scrub(&disk, &dir, &name).map_err(failed))
                        .await?;
                    self.rewrite_readable_segments();
                    Ok(())
                }
                _ => match self.checkpoints.verify().await {
                    Err(error) if error.code() == Code::Damaged => {
                        self.check_open()?;
                        self.flush().await
                    }
                    verified => verified,
                },
            }
        })
    }

    /// The files in which a read has failed with an I/O error since the last call. A scrub tells whether that is damage.
    #[must_use]
    pub fn take_suspects(&self) -> Vec<String> {
        let files = self.replica.state.read().store.take_suspects();
        let segment = self.tracker.suspect.lock().take().map(|name| format!("{LOG_DIR}/{name}"));
        files.into_iter().map(|name| format!("{DATA_DIR}/{name}")).chain(segment).collect()
    }

    /// The version that a consumer has last failed to read, if one has since the last call.
    #[must_use]
    pub fn take_stopped_version(&self) -> Option<Version> {
        self.tracker.stopped_at.lock().take()
    }

    /// Whether this replica's WAL has the record at `version` intact.
    #[inline(never)]
    pub fn can_read(&self, version: Version) -> BoxFuture<'_, bool> {
        let log = self.replica.group.log();
        // Reading a bad sector through a memory map would raise SIGBUS.
        let read = blocking(move || log.reader(version).unmapped().next().map_err(failed));
        Box::pin(async move { matches!(read.await, Ok(Some(_))) })
    }

    /// The data files that are known to be damaged or [lost](Self::lost_files).
    #[must_use]
    pub fn damaged_files(&self) -> Vec<DamagedFile> {
        self.replica.state.read().store.damaged_files()
    }

    /// Where a scrub would find the known damage again. Each entry is the name of a file, or the start of several.
    #[must_use]
    pub fn damaged_paths(&self) -> Vec<String> {
        let first = self.replica.group.positions().first;
        let damaged = self.damaged_files().into_iter().filter(|file| file.error.code() == Code::Damaged);
        let files = damaged.map(|file| format!("{DATA_DIR}/{}", file.name));
        let segments = self.replica.damaged_segments.retained(first).into_keys();
        // A consumer knows only the version that it could not read.
        let segments = segments.chain(self.tracker.damage(first).map(|_| String::new()));
        files.chain(segments.map(|name| format!("{LOG_DIR}/{name}"))).collect()
    }

    /// The oldest recorded damage of a segment whose fault `counts`.
    pub(super) fn segment_damage(&self, counts: fn(Fault) -> bool) -> Option<Error> {
        let known = self.replica.damaged_segments.retained(self.replica.group.positions().first);
        let damage = known.into_values().find(|damage| counts(damage.what))?;
        Some(Error::with(Code::Damaged, damage).hint(
            "a replicated vgroup repairs itself; otherwise restore the file from a backup, or wait until \
             retention deletes it",
        ))
    }

    /// Has the background compression rewrite the damaged segments that have lost no record.
    fn rewrite_readable_segments(&self) {
        let known = self.replica.damaged_segments.retained(self.replica.group.positions().first);
        for damage in known.into_values().filter(|damage| damage.what == Fault::Redundancy) {
            self.replica.group.compress_again(damage.version);
        }
    }

    pub(super) fn check_open(&self) -> Result<()> {
        if *self.replica.closing.borrow() { Err(Error::of(Code::ShuttingDown)) } else { Ok(()) }
    }
}

fn failed(error: WalError) -> Error {
    Error::with(Code::Io, &error).caused_by(error)
}
