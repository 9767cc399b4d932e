//! Keeps a late order of the mnode from undoing a newer one.
//!
//! An order can arrive after its resend, or after its sender was deposed. By then it may drop a consumer group that was
//! created again, or bring back a dropped topic. So each attempt carries the version that the mnode's leader had applied,
//! and is refused if the vgroup has taken one with a higher version. A sender that still wants it tries again.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::{Error, Result, Version, VgroupId};
use tokio::sync::{Mutex, OwnedMutexGuard};

/// For each vgroup, the highest version of the orders that have reached this node since its start.
#[derive(Debug, Default)]
pub(super) struct OrderFence(parking_lot::Mutex<BTreeMap<VgroupId, Arc<Mutex<Version>>>>);

impl OrderFence {
    /// Admits an order. Later ones wait until the guard is dropped.
    pub(super) async fn admit(
        &self,
        vgroup: VgroupId,
        issued_at: Version,
    ) -> Result<OwnedMutexGuard<Version>> {
        let highest = Arc::clone(self.0.lock().entry(vgroup).or_default());
        let mut highest = highest.lock_owned().await;
        if issued_at < *highest {
            return Err(Error::not_leader(vgroup.0, None));
        }
        *highest = issued_at;
        Ok(highest)
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn an_order_is_refused_after_a_newer_one_for_its_vgroup() {
        let fence = OrderFence::default();
        let admit = |vgroup, version| fence.admit(VgroupId(vgroup), Version(version));
        let running = admit(2, 7).await.unwrap();
        assert!(admit(2, 8).now_or_never().is_none(), "it overtook a running order");
        drop(running);
        assert!(admit(2, 6).await.is_err());
        assert!(admit(2, 7).await.is_ok());
        assert!(admit(3, 6).await.is_ok());
    }
}
