//! The simulation's only uses of clock jumps, of metadata admission and of replica digests. To run it against a commit
//! that lacks these, replace this file.

use std::sync::Arc;

use model::Result;
use routing::{CatalogCache, SystemClock, VnodeClient};

/// A clock that shows `now_ns` and follows tokio's paused time.
pub fn clock(now_ns: i64) -> Arc<SystemClock> {
    Arc::new(SystemClock::simulated(now_ns))
}

/// Sets the wall clock forward, while no time passes.
pub fn jump(clock: &SystemClock, by_ns: i64) {
    clock.jump_ns(by_ns);
}

/// What CONFIRM CLOCK does on one node.
pub fn confirm(clock: &SystemClock) {
    clock.end_grace();
}

/// Runs a statement that reads the catalog cache, as the engine does.
pub async fn guard<T>(cache: &CatalogCache, statement: impl Future<Output = Result<T>>) -> Result<T> {
    cache.guard(statement).await
}

/// Resolves and locates the tables of a query, as the engine does.
pub async fn resolve<T, F: Future<Output = Result<T>>>(
    cache: &CatalogCache,
    attempt: impl Fn() -> F,
) -> Result<T> {
    loop {
        let admission = cache.admit().await?;
        match attempt().await {
            Err(error) => return Err(admission.explain(error).await),
            Ok(resolved) if !admission.is_outdated() => return Ok(resolved),
            Ok(_) => {}
        }
    }
}

/// Whether CHECK DATABASE finds three replicas of a vgroup equal.
pub async fn digests_agree(vgroup: &dyn VnodeClient) -> Result<bool> {
    let digests =
        vgroup.check().await?.into_iter().map(|replica| replica.digest).collect::<Result<Vec<_>>>()?;
    Ok(digests.len() == 3 && digests.windows(2).all(|pair| pair[0] == pair[1]))
}
