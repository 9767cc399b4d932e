//! Changes the list of the copies that transaction blocks have saved.

use futures::future::BoxFuture;
use model::Result;

use super::Mnode;
use crate::state::{Command, CopiesChange};

impl Mnode {
    /// Only the server itself sends this.
    ///
    /// # Errors
    /// [`model::Code::BlockRolledBack`] if another node has taken the block over.
    #[inline(never)]
    pub fn change_saved_copies(&self, change: CopiesChange) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move { self.submit(Command::SavedCopies(change)).await.map(drop) })
    }
}
