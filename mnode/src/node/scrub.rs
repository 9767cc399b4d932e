//! The methods of an [`Mnode`] that look for damage in its files. A file is named by its path in the mnode's directory.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future::BoxFuture;
use model::{Code, Error, Result};
use wal::disk::{Throttle, UncachedDisk};

use super::{Mnode, snapshot_file};

const LOG_DIR: &str = "wal";

impl Mnode {
    /// The sizes of the snapshot and the segments, by name. The open segment is included, because it can stay open for
    /// months.
    ///
    /// # Errors
    /// I/O errors.
    #[inline(never)]
    pub fn files_to_scrub(&self) -> BoxFuture<'_, Result<BTreeMap<String, u64>>> {
        let (disk, dir) = (Arc::clone(&self.inner.disk), self.inner.options.dir.clone());
        let list = move || -> Result<BTreeMap<String, u64>> {
            let listed = disk.list(&dir).map_err(|e| Error::with(Code::Io, e))?;
            let snapshot = listed.iter().find(|entry| entry.name == snapshot_file::FILE);
            let mut files =
                BTreeMap::from([(snapshot_file::FILE.to_owned(), snapshot.map_or(0, |entry| entry.len))]);
            let segments =
                wal::segment_sizes(&*disk, &dir.join(LOG_DIR)).map_err(|e| Error::with(Code::Io, e))?;
            files.extend(segments.into_iter().map(|(name, bytes)| (format!("{LOG_DIR}/{name}"), bytes)));
            Ok(files)
        };
        Box::pin(async move { tokio::task::spawn_blocking(list).await.map_err(raft::of_join)? })
    }

    /// Reads one file past the page cache, and records its [damage](Self::damage). A damaged snapshot is rewritten from
    /// memory instead.
    ///
    /// # Errors
    /// I/O errors other than a bad sector, which is damage.
    #[inline(never)]
    pub fn scrub_file<'a>(
        &'a self,
        name: &'a str,
        throttle: Option<Arc<dyn Throttle>>,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let inner = Arc::clone(&self.inner);
            let task = match name.split_once('/') {
                Some((LOG_DIR, name)) => {
                    let (disk, name) = (UncachedDisk::over(&inner.disk, throttle), name.to_owned());
                    tokio::task::spawn_blocking(move || {
                        let scrubbed =
                            inner.damaged_segments.scrub(&disk, &inner.options.dir.join(LOG_DIR), &name);
                        scrubbed.map_err(|e| Error::with(Code::Io, e))
                    })
                }
                // Spawned, so that its lock is held until the write ends.
                _ => tokio::spawn(async move { inner.scrub_snapshot().await }),
            };
            task.await.map_err(raft::of_join)?
        })
    }

    /// The names of the files that are known to be damaged.
    #[must_use]
    pub fn damaged_paths(&self) -> Vec<String> {
        let known = self.inner.damaged_segments.retained(self.positions().first);
        known.into_keys().map(|name| format!("{LOG_DIR}/{name}")).collect()
    }

    pub(super) fn segment_damage(&self) -> Option<Error> {
        let (_, damage) = self.inner.damaged_segments.retained(self.positions().first).pop_first()?;
        Some(Error::with(Code::Damaged, damage).hint(
            "a replicated mnode repairs itself; otherwise back up the databases and run tidemark verify",
        ))
    }
}

#[cfg(test)]
mod tests {
    use wal::StdDisk;

    use super::super::tests::Node;
    use super::*;

    async fn scrub(mnode: &Mnode) {
        for name in mnode.files_to_scrub().await.unwrap().into_keys() {
            mnode.scrub_file(&name, None).await.unwrap();
        }
    }

    #[tokio::test]
    async fn a_damaged_snapshot_is_rewritten_and_a_damaged_segment_is_recorded() {
        let dir = tempfile::tempdir().unwrap();
        let node = Node::start(dir.path()).await;
        node.database("d", 1).await.unwrap();
        node.mnode.inner.checkpoint().await.unwrap();
        let flip = |name: &str| {
            let path = dir.path().join(name);
            let mut bytes = wal::read_file(&StdDisk, &path).unwrap().unwrap().to_vec();
            bytes[20] ^= 1;
            wal::write_file_atomic(&StdDisk, &path, &bytes).unwrap();
        };

        flip(snapshot_file::FILE);
        scrub(&node.mnode).await;
        snapshot_file::verify(&StdDisk, dir.path(), true).unwrap();
        assert!(node.mnode.damage().is_none());

        let files = node.mnode.files_to_scrub().await.unwrap();
        let segment = files.into_keys().find(|name| name.starts_with(LOG_DIR)).unwrap();
        flip(&segment);
        scrub(&node.mnode).await;
        assert!(node.mnode.damage().unwrap().message().contains(&segment));
        assert_eq!(node.mnode.damaged_paths(), [segment]);
    }
}
