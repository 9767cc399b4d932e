//! Stores the statuses of all queries in the mnode, in one record every few seconds at most.

use std::time::Duration;

use change_tasks::Signal;
use engine::Engine;
use mnode::{ContinuousStatus, ContinuousStatuses};
use model::{Clock as _, Result};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::timeout;

/// The least time between two records. After a crash, the runs of this long can be reported as missed.
const PERIOD_S: u8 = 5;
/// In one record. A status takes about a kilobyte at most.
const BATCH_MAX: usize = 512;

/// The statuses that have changed since they were stored.
#[derive(Default)]
pub(super) struct Statuses {
    changed: Mutex<ContinuousStatuses>,
    wanted: Notify,
}

impl Statuses {
    pub fn set(&self, id: u64, status: &ContinuousStatus) {
        self.changed.lock().insert(id, status.clone());
    }

    /// Has the changes stored soon.
    pub fn request_store(&self) {
        self.wanted.notify_one();
    }

    /// Stores the changes whenever that is requested, until `signal` stops it.
    pub async fn keep_storing(&self, engine: &Engine, signal: &Signal) {
        let work = async {
            loop {
                self.wanted.notified().await;
                let next_ns = engine.clock().now_ns().saturating_add(i64::from(PERIOD_S) * 1_000_000_000);
                if let Err(error) = self.store(engine).await {
                    tracing::debug!(%error, "cannot store the statuses of continuous queries");
                    self.request_store();
                }
                let _ =
                    timeout(Duration::from_secs(PERIOD_S.into()), engine.clock().sleep_until(next_ns)).await;
            }
        };
        tokio::select! {
            biased;
            () = signal.stopped() => {}
            () = work => {}
        }
    }

    /// A change stays until it is stored, even if this is cancelled.
    pub async fn store(&self, engine: &Engine) -> Result<()> {
        let changed = Vec::from_iter(self.changed.lock().clone());
        for batch in changed.chunks(BATCH_MAX) {
            let batch: ContinuousStatuses = batch.iter().cloned().collect();
            engine.mnode().store_continuous_statuses(batch.clone()).await?;
            self.changed.lock().retain(|id, status| batch.get(id) != Some(&*status));
        }
        Ok(())
    }
}
