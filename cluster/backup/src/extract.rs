//! Writes files of backups into a staging directory.

use std::collections::BTreeSet;
use std::io::Write as _;
use std::path::{Component, Path};

use futures::future::BoxFuture;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use model::{Code, Error, Result};

use crate::files::{blocking, create_dir, create_file, failed, sync_dir};
use crate::format::Object;
use crate::repository::{Backup, Progress, Repository};
use crate::staging::Staging;

const FILES_AT_ONCE: usize = 4;
/// Objects of one file that are read at once.
const READ_AHEAD: usize = 3;

/// One file to restore.
#[derive(Clone, Copy, Debug)]
pub struct Extraction<'a> {
    /// The backup that holds it.
    pub backup: &'a Backup,
    /// Its index in the backup's listing.
    pub file: usize,
    /// Where it goes, relative to the staging directory.
    pub path: &'a Path,
}

impl Repository {
    /// Writes and fsyncs `files`, checking every object.
    ///
    /// # Errors
    /// [`Code::BackupDamaged`], naming the object and the file that it belongs to, or [`Code::Io`].
    #[inline(never)]
    pub fn extract<'a>(
        &'a self,
        files: &'a [Extraction<'a>],
        staging: &'a Staging,
        progress: &'a dyn Progress,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let mut jobs = Vec::new();
            let mut dirs = BTreeSet::new();
            for file in files {
                let manifest = &file.backup.0;
                let is_inside = file.path.components().all(|part| matches!(part, Component::Normal(_)));
                let Some(objects) = manifest.objects.get(file.file).filter(|_| is_inside) else {
                    return Err(self
                        .store
                        .damaged(&manifest.id.path(), &format!("invalid path {:?}", file.path)));
                };
                dirs.extend(file.path.parent().map(|parent| staging.path().join(parent)));
                jobs.push((objects, file.path));
            }
            progress.start(jobs.iter().flat_map(|(objects, _)| *objects).map(|object| object.len).sum());
            let dirs =
                blocking(move || dirs.iter().try_for_each(|dir| create_dir(dir)).map(|()| dirs)).await?;
            let writes = stream::iter(jobs)
                .map(|(objects, path)| self.extract_file(objects, staging, path, progress))
                .boxed();
            writes.buffer_unordered(FILES_AT_ONCE).try_collect::<()>().await?;
            blocking(move || dirs.iter().try_for_each(|dir| sync_dir(dir))).await
        })
    }

    async fn extract_file(
        &self,
        objects: &[Object],
        staging: &Staging,
        name: &Path,
        progress: &dyn Progress,
    ) -> Result<()> {
        let path = staging.path().join(name);
        // Created on this thread, so that no file appears after a failed restore has deleted the directory.
        let mut output = (create_file(&path)?, path);
        let about = |error: Error| match error.code() {
            Code::BackupDamaged => error.about(format_args!("part_of={}", name.display())),
            _ => error,
        };
        let reads = stream::iter(objects).map(|object| self.read_object(object)).boxed();
        let mut contents = reads.buffered(READ_AHEAD);
        while let Some(content) = contents.try_next().await.map_err(about)? {
            let len = content.len() as u64;
            output = blocking(move || {
                output.0.write_all(&content).map_err(failed("write", &output.1))?;
                Ok(output)
            })
            .await?;
            progress.advance(len);
        }
        blocking(move || output.0.sync_data().map_err(failed("fsync", &output.1))).await
    }
}
