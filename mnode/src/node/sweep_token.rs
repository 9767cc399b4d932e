//! Reads and replaces the token of the cold store's sweep.

use futures::future::BoxFuture;
use model::Result;

use super::Mnode;
use crate::state::{Command, MnodeState, SweepToken};

impl Mnode {
    /// The latest token. When this returns, the node has applied all that was committed before the call.
    ///
    /// # Errors
    /// 0x090C on a replica that does not lead.
    #[inline(never)]
    pub fn sweep_token(&self) -> BoxFuture<'_, Result<SweepToken>> {
        Box::pin(async move {
            self.inner.lead()?;
            self.read_barrier().await?;
            Ok(self.inner.read(MnodeState::sweep_token))
        })
    }

    /// Stores `next` if the token is still `expected`.
    ///
    /// # Errors
    /// 0x03D3 if it is not; 0x090C on a replica that does not lead.
    #[inline(never)]
    pub fn replace_sweep_token(&self, expected: SweepToken, next: SweepToken) -> BoxFuture<'_, Result<()>> {
        Box::pin(
            async move { self.inner.submit(&Command::ReplaceSweepToken { expected, next }).await.map(drop) },
        )
    }
}
