//! The methods of a [`Vnode`] that look for damage in its files.

use futures::future::BoxFuture;
use model::Result;

use super::Vnode;
use crate::blocking::blocking;
use crate::store::DamagedFile;

impl Vnode {
    /// Reads this replica's files without a rate limit. `Ok` means that it finished; [`damage`](Self::damage) and
    /// [`damaged_files`](Self::damaged_files) then tell what it found.
    ///
    /// # Errors
    /// I/O errors.
    #[inline(never)]
    pub fn scrub_now(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            for meta in self.data_files() {
                let file = self.replica.state.read().store.pin_file(&meta.name);
                blocking(move || file.map_or(Ok(()), |file| file.scrub())).await?;
            }
            Ok(())
        })
    }

    /// The data files that are known to be damaged.
    #[must_use]
    pub fn damaged_files(&self) -> Vec<DamagedFile> {
        self.replica.state.read().store.damaged_files()
    }
}
