//! The methods of a [`Vnode`] that repair a time bucket from another replica. Neither replica has to lead or to be whole.

use std::collections::BTreeSet;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use model::{Code, Error, Result, TableUid, Version};
use serde::{Deserialize, Serialize};
use store::{BucketKey, CompactionJob, CompactionProgress, FileMeta, io_error};

use super::Vnode;
use crate::blocking::{blocking, blocking_and_release, uncancellable};

/// How long a replica may take to reach the version of the other one.
const APPLY_MAX: Duration = Duration::from_secs(10);

/// Asks a replica for one time bucket of a super table or a normal table.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct BucketRequest {
    owner: TableUid,
    bucket: i64,
    /// The copy must not be older.
    version_min: Version,
}

/// Describes the copy of a bucket.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct BucketCopy {
    /// It has the writes and deletions up to this version.
    version: Version,
    /// It may also reflect changed columns, dropped tables and expiry up to this version.
    applied: Version,
    /// `None` if the bucket has no rows.
    file: Option<FileMeta>,
}

/// A repair that waits for its copy. Dropping it changes nothing.
pub struct BucketRepair {
    vnode: Arc<Vnode>,
    request: BucketRequest,
}

impl Vnode {
    /// The buckets in which damage or a lost object has been found.
    #[must_use]
    pub fn damaged_buckets(&self) -> BTreeSet<BucketKey> {
        self.replica.state.read().store.damaged_buckets()
    }

    /// Starts to repair a bucket. Writes, flushes and compaction continue.
    ///
    /// # Errors
    /// [`Code::Conflict`] while another repair is running.
    pub fn begin_repair(self: &Arc<Self>, key: BucketKey) -> Result<BucketRepair> {
        let mut state = self.replica.state.write();
        let version_min = state.applied();
        state.store.begin_repair(key, version_min)?;
        let request = BucketRequest { owner: key.0, bucket: key.1, version_min };
        Ok(BucketRepair { vnode: Arc::clone(self), request })
    }

    /// Creates the directory `into`, and writes the requested bucket there as one file. It downloads remote files, so
    /// the copy never depends on an object that the other replica has lost.
    ///
    /// # Errors
    /// [`Code::Damaged`] if the bucket is damaged here too; [`Code::Conflict`] if this replica lags, or no longer has the
    /// table or its files; I/O errors; those of the cold store.
    #[inline(never)]
    pub fn export_bucket<'a>(
        &'a self,
        request: BucketRequest,
        into: &'a Path,
    ) -> BoxFuture<'a, Result<BucketCopy>> {
        Box::pin(async move {
            let key = (request.owner, request.bucket);
            let fault = self.replica.state.read().store.bucket_fault(key);
            match fault {
                Some(lost) if lost.code() == Code::ColdObjectLost => return Err(lost),
                Some(_) => return Err(Error::text(Code::Damaged, "the other replica's copy is damaged too")),
                None => {}
            }
            self.checkpoint_through(request.version_min).await?;
            let (version, job) = self.copy_job(key, into)?;
            let (replica, dir) = (Arc::clone(&self.replica), into.to_owned());
            let reads_objects = job.as_ref().is_some_and(CompactionJob::reads_objects);
            let write = move || -> Result<Option<FileMeta>> {
                replica.disk.create_dir_all(&dir).map_err(|e| io_error("create directory", &dir, e))?;
                let Some(job) = job else { return Ok(None) };
                let progress = CompactionProgress::default();
                let outcome = job.run(&replica.schemas(), &progress, |_| {
                    if *replica.closing.borrow() {
                        progress.stop();
                    }
                })?;
                let gone = || Error::text(Code::Conflict, "the table was dropped, or the replica is closing");
                Ok(outcome.ok_or_else(gone)?.output)
            };
            let tier = self.replica.state.read().store.tier().filter(|_| reads_objects);
            let file = match tier {
                Some(tier) => self.replica.until_closing(Box::pin(tier.run(write))).await?,
                None => blocking_and_release(write).await?,
            };
            let state = self.replica.state.read();
            // The file lacks the rows of a table that could not be read.
            state.tables.check()?;
            Ok(BucketCopy { version, applied: state.applied(), file })
        })
    }

    /// Replaces the contents of `into` by the leader's WAL and Raft state, for a replica that keeps its checkpoint and data
    /// files. They have everything that it may have acknowledged. The data files here may be damaged.
    ///
    /// # Errors
    /// [`Code::NotLeader`]; I/O errors.
    #[inline(never)]
    pub fn export_log<'a>(&'a self, into: &'a Path) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            self.replica.group.export_barrier().await?;
            let (checkpoints, replica) = (Arc::clone(&self.checkpoints), Arc::clone(&self.replica));
            let into = into.to_owned();
            uncancellable(async move { checkpoints.export_log(&replica, &into).await }).await
        })
    }

    fn copy_job(&self, key: BucketKey, into: &Path) -> Result<(Version, Option<CompactionJob>)> {
        let state = self.replica.state.read();
        if let Some(fault) = state.fault() {
            return Err(fault.clone());
        }
        // After a split has deleted this replica's files, the caller would take its time buckets for empty ones.
        if state.split.seal.as_ref().is_some_and(|seal| seal.rows_released) {
            return Err(Error::text(Code::Conflict, "the replica has deleted its data files after a split"));
        }
        // Read under the lock, so that no file has been compacted at a later checkpoint.
        let version = self.checkpoints.last().unwrap_or_default();
        Ok((version, state.store.copy_job(key, version, into)))
    }

    /// Returns once a checkpoint covers `version`.
    async fn checkpoint_through(&self, version: Version) -> Result<()> {
        let is_covered = || self.checkpoints.last() >= Some(version);
        if !is_covered() {
            self.await_applied(version).await?;
            self.flush().await?;
        }
        if is_covered() { Ok(()) } else { Err(self.lagging(version)) }
    }

    async fn await_applied(&self, version: Version) -> Result<()> {
        let applied = self.applied();
        let reached = applied.passed(version.prev().unwrap_or_default());
        tokio::time::timeout(APPLY_MAX, reached).await.map(drop).map_err(|_| self.lagging(version))
    }

    fn lagging(&self, version: Version) -> Error {
        let text = format!("the replica of vgroup={} has not applied version={version}", self.vgroup);
        Error::text(Code::Conflict, text)
    }
}

impl BucketRepair {
    /// What to pass to [`Vnode::export_bucket`] of another replica.
    #[must_use]
    pub const fn request(&self) -> BucketRequest {
        self.request
    }

    /// Replaces the bucket by `copy`, whose file is moved out of the directory `from`. After a crash the replica has its
    /// old files or the new one. Files that were flushed after the copy stay, also damaged ones.
    ///
    /// # Errors
    /// [`Code::Damaged`] if the copy is; [`Code::Conflict`] if this replica lags; I/O errors.
    #[inline(never)]
    pub fn install(self, copy: BucketCopy, from: PathBuf) -> BoxFuture<'static, Result<()>> {
        Box::pin(uncancellable(async move {
            let repair = self;
            let (vnode, BucketRequest { owner, bucket, version_min }) = (&repair.vnode, repair.request);
            if copy.version < version_min {
                return Err(Error::text(Code::BadRequest, "the copy of the time bucket is out of date"));
            }
            vnode.await_applied(copy.applied).await?;
            // Replay must not start before the copy's version: a manifest lists no file that is newer than its checkpoint.
            vnode.checkpoint_through(copy.version).await?;
            let job =
                vnode.replica.state.write().store.repair_job((owner, bucket), copy.version, copy.file)?;
            let Some(job) = job else { return Ok(()) };
            let outcome = blocking(move || job.run(&from)).await?;
            vnode.checkpoints.install_compaction(&vnode.replica, outcome, 0).await?;
            vnode.compactor.request();
            Ok(())
        }))
    }
}

impl Drop for BucketRepair {
    fn drop(&mut self) {
        self.vnode.replica.state.write().store.end_repair();
    }
}

impl fmt::Debug for BucketRepair {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BucketRepair").field("request", &self.request).finish_non_exhaustive()
    }
}
