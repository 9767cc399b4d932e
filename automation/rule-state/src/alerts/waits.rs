//! Lets the alerts that are at the same position of a vgroup share one wait, so that idle ones do no work.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{BoxFuture, Shared, WeakShared};
use model::{TableUid, Version, VgroupId};
use parking_lot::Mutex;
use routing::VnodeClient;
use tokio::time::Instant;
use vnode::changes::ChangesRequest;

/// A vnode ends a wait after some seconds even if nothing has happened, but not before this.
const SILENT_MIN: Duration = Duration::from_secs(1);

type Wait = BoxFuture<'static, ()>;

/// The latest wait in each vgroup, with its position.
#[derive(Default)]
pub(super) struct Waits(Mutex<BTreeMap<VgroupId, (Version, WeakShared<Wait>)>>);

impl Waits {
    /// Ends when a read from `next` may find something, or fail.
    pub fn join(&self, vgroup: VgroupId, vnode: Arc<dyn VnodeClient>, next: Version) -> Shared<Wait> {
        let mut waits = self.0.lock();
        let known = waits.get(&vgroup).filter(|(at, _)| *at == next).and_then(|(_, wait)| wait.upgrade());
        known.filter(|wait| wait.peek().is_none()).unwrap_or_else(|| {
            let wait = await_change(vnode, next).boxed().shared();
            waits.extend(wait.downgrade().map(|weak| (vgroup, (next, weak))));
            wait
        })
    }
}

async fn await_change(vnode: Arc<dyn VnodeClient>, next: Version) {
    // No table has this id, so the read only tells the state of the WAL.
    let request =
        ChangesRequest { relation: TableUid::default(), child: None, from: next, gap_ticks: i64::MAX };
    loop {
        let started = Instant::now();
        if vnode.await_changes(next).await.is_err() || started.elapsed() < SILENT_MIN {
            return;
        }
        if !vnode.read_changes(request).await.is_ok_and(|batch| batch.next == next && !batch.sealed) {
            return;
        }
    }
}
