//! Remembers that the object of a remote file is lost. Unlike damage, that can end: an operator may put the object back.

use std::ops::Range;
use std::sync::Arc;

use model::{Code, Error, Result};
use parking_lot::Mutex;

use crate::cold::ColdTier;
use crate::manifest::FileMeta;

#[derive(Debug)]
pub(super) struct Loss {
    /// The name of a remote file, which DROP DAMAGED FILE needs.
    name: String,
    /// Counts the lost files.
    tier: Option<Arc<ColdTier>>,
    lost: Mutex<Option<Lost>>,
}

#[derive(Debug)]
struct Lost {
    error: Error,
    /// The first read that failed. `None` if only the length was checked.
    bytes: Option<Range<u64>>,
}

impl Loss {
    pub(super) fn new(meta: &FileMeta, tier: Option<Arc<ColdTier>>) -> Self {
        Self {
            name: meta.remote.map_or_else(String::new, |_| meta.name.clone()),
            tier,
            lost: Mutex::new(None),
        }
    }

    pub(super) fn get(&self) -> Option<Error> {
        self.lost.lock().as_ref().map(|lost| lost.error.clone())
    }

    /// What must be read to show that the object is back.
    pub(super) fn suspect_bytes(&self) -> Option<Range<u64>> {
        self.lost.lock().as_ref()?.bytes.clone()
    }

    /// Records a `ColdObjectLost` error of a read of `bytes`, or of a check of the length.
    pub(super) fn record<T>(&self, bytes: Option<Range<u64>>, outcome: Result<T>) -> Result<T> {
        outcome.map_err(|error| {
            if error.code() != Code::ColdObjectLost {
                return error;
            }
            let error = error.about(format_args!("file={}", self.name));
            let mut lost = self.lost.lock();
            let known = lost.take();
            if known.is_none() {
                tracing::error!(%error, "the object of a data file is lost");
                self.count(true);
            }
            *lost = Some(Lost { error: error.clone(), bytes: known.and_then(|known| known.bytes).or(bytes) });
            error
        })
    }

    /// Ends the loss if `bytes`, which were read and verified, cover the read that failed.
    pub(super) fn note_read(&self, bytes: &Range<u64>) {
        if self.suspect_bytes().is_some_and(|failed| bytes.start <= failed.start && failed.end <= bytes.end) {
            self.clear();
        }
    }

    pub(super) fn clear(&self) {
        if self.lost.lock().take().is_some() {
            self.count(false);
        }
    }

    fn count(&self, is_lost: bool) {
        if let Some(tier) = &self.tier {
            tier.count_lost(is_lost);
        }
    }
}

impl Drop for Loss {
    fn drop(&mut self) {
        self.clear();
    }
}
