//! The methods of a [`Store`] that list damaged files.

use std::sync::Arc;

use model::Error;

use super::Store;
use super::file::DataFile;

/// A data file that is known to be damaged.
#[derive(Clone, Debug)]
pub struct DamagedFile {
    /// Name within the data directory.
    pub name: String,
    /// Its time bucket, as in [`FileMeta::bucket`](super::FileMeta::bucket).
    pub bucket: i64,
    /// What is wrong with it.
    pub error: Error,
}

impl Store {
    /// The current files in which a read has found damage.
    pub(crate) fn damaged_files(&self) -> Vec<DamagedFile> {
        let damaged = self.files.iter().filter_map(|file| {
            let error = file.damage()?.clone();
            Some(DamagedFile { name: file.meta.name.clone(), bucket: file.meta.bucket, error })
        });
        damaged.collect()
    }

    /// The names of the files in which a read has failed with an I/O error since the last call.
    pub(crate) fn take_suspects(&self) -> Vec<String> {
        self.files.iter().filter(|file| file.take_suspicion()).map(|file| file.meta.name.clone()).collect()
    }

    /// The current file with this name. It is not deleted while the caller holds it.
    pub(crate) fn pin_file(&self, name: &str) -> Option<Arc<DataFile>> {
        self.files.iter().find(|file| file.meta.name == name).cloned()
    }
}
