//! Task plumbing shared by the background services.

use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::task::JoinHandle;

/// A spawned task that can be joined through a shared reference.
#[derive(Debug, Default)]
pub(super) struct Task(Mutex<Option<JoinHandle<()>>>);

impl Task {
    pub(super) fn spawn(&self, future: impl Future<Output = ()> + Send + 'static) {
        *self.0.lock() = Some(tokio::spawn(future));
    }

    /// Waits for the task to end. Later calls return at once.
    pub(super) async fn join(&self) {
        let handle = self.0.lock().take();
        if let Some(handle) = handle {
            let _ended = handle.await;
        }
    }
}

/// Waits until `service` is woken. Returns `None` once the vnode is closing or was dropped.
pub(super) async fn next_wakeup<T>(
    service: &Weak<T>,
    wake: &Notify,
    closing: &mut watch::Receiver<bool>,
) -> Option<Arc<T>> {
    tokio::select! {
        biased;
        // Also completes if the vnode is dropped without being closed, which drops the sender.
        _ = closing.wait_for(|closing| *closing) => None,
        () = wake.notified() => service.upgrade(),
    }
}
