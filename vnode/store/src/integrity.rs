//! The methods of a [`Store`] that list damaged and lost files.

use std::sync::Arc;

use futures::future::BoxFuture;
use model::{Code, Error, Result};

use super::Store;
use super::file::DataFile;

/// A data file that is known to be damaged, or whose object is known to be lost.
#[derive(Clone, Debug)]
pub struct DamagedFile {
    /// Name within the data directory.
    pub name: String,
    /// Its time bucket, as in [`FileMeta::bucket`](super::FileMeta::bucket).
    pub bucket: i64,
    /// What is wrong with it.
    pub error: Error,
}

impl DataFile {
    /// Why only a repair can make it readable: its damage, or else the loss of its object.
    pub(super) fn fault(&self) -> Option<Error> {
        self.damage().cloned().or_else(|| self.lost())
    }

    /// Like [`check_object`](Self::check_object), but only records a loss or a damaged stub.
    pub fn scrub_object(self: &Arc<Self>, read: bool) -> BoxFuture<'static, Result<()>> {
        let checked = self.check_object(read);
        Box::pin(async move {
            match checked.await {
                Err(error) if matches!(error.code(), Code::ColdObjectLost | Code::Damaged) => Ok(()),
                checked => checked,
            }
        })
    }
}

impl Store {
    /// The current files in which a read has found damage, or whose object it has found lost.
    pub fn damaged_files(&self) -> Vec<DamagedFile> {
        self.files_with(DataFile::fault)
    }

    /// The current files whose object is known to be lost.
    pub fn lost_files(&self) -> Vec<DamagedFile> {
        self.files_with(DataFile::lost)
    }

    fn files_with(&self, fault: fn(&DataFile) -> Option<Error>) -> Vec<DamagedFile> {
        let damaged = self.files.iter().filter_map(|file| {
            let error = fault(file)?;
            Some(DamagedFile { name: file.meta.name.clone(), bucket: file.meta.bucket, error })
        });
        damaged.collect()
    }

    /// The names of the files in which a read has failed with an I/O error since the last call.
    pub fn take_suspects(&self) -> Vec<String> {
        self.files.iter().filter(|file| file.take_read_failure()).map(|file| file.meta.name.clone()).collect()
    }

    /// The current file with this name. It is not deleted while the caller holds it.
    pub fn pin_file(&self, name: &str) -> Option<Arc<DataFile>> {
        self.files.iter().find(|file| file.meta.name == name).cloned()
    }
}
