//! Bringing tables back into the last cache that queries missed there: one load at a time a shard, on a thread that may
//! block. Queries do not wait for it, they read what they miss.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};

use model::{Result, TableUid};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::task::JoinHandle;

use crate::vnode::{Vnode, blocking};

/// Whose tables are to be loaded.
#[derive(Debug, Default)]
pub(crate) struct LastLoader {
    wanted: Arc<Notify>,
    owners: Mutex<BTreeSet<TableUid>>,
    task: Mutex<Option<JoinHandle<()>>>,
}

impl LastLoader {
    /// Has tables of a super table loaded, or a normal table.
    pub(crate) fn want(&self, owner: TableUid) {
        self.owners.lock().insert(owner);
        self.wanted.notify_one();
    }

    /// Answers once nothing is under way. The shard is closing: nothing begins again.
    pub(crate) async fn end(&self) {
        let task = self.task.lock().take();
        if let Some(task) = task {
            let _ended = task.await;
        }
    }
}

/// Starts the task that loads.
pub(crate) fn start(vnode: &Arc<Vnode>) {
    let loader = &vnode.last_loader;
    let (wanted, closing) = (Arc::clone(&loader.wanted), vnode.closing.subscribe());
    *loader.task.lock() = Some(tokio::spawn(run(Arc::downgrade(vnode), wanted, closing)));
}

async fn run(vnode: Weak<Vnode>, wanted: Arc<Notify>, mut closing: watch::Receiver<bool>) {
    loop {
        // A shard that is dropped without being closed takes the sender with it.
        let ended = tokio::select! {
            biased;
            ended = closing.wait_for(|closing| *closing) => Some(ended.is_ok()),
            () = wanted.notified() => None,
        };
        let Some(vnode) = vnode.upgrade().filter(|_| ended.is_none()) else { return };
        loop {
            let Some(owner) = vnode.last_loader.owners.lock().pop_first() else { break };
            if let Err(error) = vnode.load_last_rows(owner).await {
                tracing::warn!(vgroup = %vnode.vgroup(), %owner, %error, "last rows not loaded, queries read them");
            }
        }
    }
}

impl Vnode {
    /// Loads the last rows of those tables of `owner` that the cache does not hold, as far as there is room. Answers when
    /// queries find them there.
    pub(crate) async fn load_last_rows(&self, owner: TableUid) -> Result<()> {
        let load = {
            let mut state = self.state.write();
            let Some(schema) = state.current_schema(owner).cloned() else { return Ok(()) };
            let tables = if state.tables.exists(owner) { vec![owner] } else { state.tables.children(owner) };
            state.store.load_last(owner, &schema, tables)
        };
        let Some(load) = load else { return Ok(()) };
        let closing = self.closing.subscribe();
        let loaded = blocking(move || load.run(|| !*closing.borrow())).await;
        let (loaded, failure) = loaded.map_or_else(|error| (None, Err(error)), |loaded| (loaded, Ok(())));
        self.state.write().store.install_last(loaded);
        failure
    }
}
