//! Remembers which tables repeat a timestamp in a set of files that overlap in time.

use std::collections::HashMap;

use model::TableUid;

use crate::cache::FileNumber;

/// The results for one set of files. Files never change, so neither do these.
#[derive(Debug, Default)]
pub(crate) struct Comparisons {
    files: Vec<FileNumber>,
    are_distinct: HashMap<TableUid, bool>,
}

impl Comparisons {
    /// Whether the table has no timestamp in two of `files`, if that is known.
    pub(crate) fn get(&self, files: &[FileNumber], table: TableUid) -> Option<bool> {
        self.are_distinct.get(&table).copied().filter(|_| self.files == files)
    }

    /// Forgets the results for any other set.
    pub(crate) fn extend(&mut self, files: &[FileNumber], results: &[(TableUid, bool)]) {
        if self.files != files && !results.is_empty() {
            *self = Self { files: files.to_vec(), are_distinct: HashMap::new() };
        }
        self.are_distinct.extend(results.iter().copied());
    }
}
