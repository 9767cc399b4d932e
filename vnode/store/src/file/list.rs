//! A store lists its files by owner and then by generation, so that work on one owner does not grow with the others.

use std::ops::Range;
use std::sync::Arc;

use model::TableUid;

use super::data_file::DataFile;
use crate::manifest::FileMeta;

/// Restores the order of the list.
pub(crate) fn sort_files(files: &mut [Arc<DataFile>]) {
    files.sort_by_key(|file| (file.meta.owner, file.meta.generation));
}

/// Where the list has an owner's files, or would have them.
pub(crate) fn owner_range(files: &[Arc<DataFile>], owner: TableUid) -> Range<usize> {
    let start = files.partition_point(|file| file.meta.owner < owner);
    start..files.partition_point(|file| file.meta.owner <= owner)
}

/// An owner's files, oldest generation first.
pub(crate) fn owner_files(files: &[Arc<DataFile>], owner: TableUid) -> &[Arc<DataFile>] {
    files.get(owner_range(files, owner)).unwrap_or_default()
}

/// The entries of a manifest, which lists the oldest generation first.
pub(crate) fn manifest_entries(files: &[Arc<DataFile>]) -> Vec<FileMeta> {
    let mut entries: Vec<&FileMeta> = files.iter().map(|file| &file.meta).collect();
    entries.sort_by_key(|meta| meta.generation);
    entries.into_iter().cloned().collect()
}
