//! The methods of a [`Vnode`] that compare its replicas.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use model::{Code, Error, Result, Version};

use super::Vnode;
use crate::blocking::blocking;
use crate::digest::{Digest, Digester};
use crate::propose;

/// How long a replica may take to apply the Check record.
const APPLY_MAX: Duration = Duration::from_secs(10);

impl Vnode {
    /// Logs a record at which every replica keeps a view of its tables and rows for a minute, and returns its version.
    ///
    /// # Errors
    /// [`Code::NotLeader`]; [`Code::VgroupSplit`]; WAL errors.
    #[inline(never)]
    pub fn begin_check(&self) -> BoxFuture<'_, Result<Version>> {
        Box::pin(async move {
            let proposer = &self.replica.proposer;
            let logged =
                proposer.pipelined(|state, context, _| propose::control::check(state, context)).await?;
            logged.ok_or_else(|| Error::internal("the check was not logged"))
        })
    }

    /// Reads all tables and rows that this replica had at `version`, the result of [`begin_check`](Self::begin_check).
    /// Works once for each version, on any replica. Writes continue meanwhile, and dropping the future stops it.
    ///
    /// # Errors
    /// [`Code::Conflict`] if this replica lags or no longer has the view; [`Code::ShuttingDown`]; I/O errors,
    /// corruption, and faults of the cold store. Remote files are downloaded without the block cache.
    #[inline(never)]
    pub fn digest(&self, version: Version) -> BoxFuture<'_, Result<Digest>> {
        Box::pin(async move {
            let unavailable = |why: &str| {
                Error::text(
                    Code::Conflict,
                    format!("the replica of vgroup={} {why} version={version}", self.vgroup),
                )
                .hint("repeat the check when SHOW VNODES shows no lag")
            };
            let applied = self.applied();
            let waited =
                tokio::time::timeout(APPLY_MAX, applied.passed(version.prev().unwrap_or_default())).await;
            waited.map_err(|_| unavailable("has not applied"))?;
            let view = self.replica.state.write().checks.take(version);
            let view = view.ok_or_else(|| unavailable("no longer has its rows as of"))?;
            let mut digester = Digester::new(Arc::clone(&self.replica.state), view);
            let mut closing = self.replica.closing.subscribe();
            loop {
                if *closing.borrow() {
                    return Err(Error::of(Code::ShuttingDown));
                }
                let tier = digester.tier().cloned();
                let step = move || digester.step().map(|digest| (digester, digest));
                let (stepped, digest) = match tier {
                    None => blocking(step).await?,
                    Some(tier) => {
                        let closed = async { closing.wait_for(|is_closing| *is_closing).await.is_ok() };
                        tokio::select! {
                            biased;
                            _ = closed => return Err(Error::of(Code::ShuttingDown)),
                            stepped = tier.run(step) => stepped?,
                        }
                    }
                };
                match digest {
                    Some(digest) => return Ok(digest),
                    None => digester = stepped,
                }
            }
        })
    }
}
