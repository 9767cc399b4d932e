//! Loads tables into the last cache after a miss. Each vnode runs one load at a time on a blocking thread. Queries
//! do not wait for it; they scan the missing tables.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};

use model::{Result, TableUid};
use parking_lot::Mutex;
use store::FileList;
use tokio::sync::{Notify, watch};

use super::task::{Task, next_wakeup};
use crate::blocking::blocking_and_release;
use crate::replica::Replica;
use crate::state::VnodeState;

/// Loads the last cache of one vnode.
pub(crate) struct LastCacheLoader {
    replica: Arc<Replica>,
    wake: Arc<Notify>,
    /// Owners that wait for a load.
    pending: Mutex<BTreeSet<TableUid>>,
    /// For each owner, how many tables its last load left out because of remote files, and the files of that time.
    /// Another load would find no more until those change.
    left_out: Mutex<BTreeMap<TableUid, (usize, FileList)>>,
    task: Task,
}

impl LastCacheLoader {
    pub(crate) fn start(replica: Arc<Replica>) -> Arc<Self> {
        let closing = replica.closing.subscribe();
        let loader = Arc::new(Self {
            replica,
            wake: Arc::default(),
            pending: Mutex::default(),
            left_out: Mutex::default(),
            task: Task::default(),
        });
        loader.task.spawn(run(Arc::downgrade(&loader), Arc::clone(&loader.wake), closing));
        loader
    }

    /// Queues a load of a normal table, or of the children of a super table.
    pub(crate) fn request(&self, owner: TableUid) {
        self.pending.lock().insert(owner);
        self.wake.notify_one();
    }

    /// Waits for the task to end. The vnode must be closing.
    pub(crate) async fn stop(&self) {
        self.task.join().await;
    }

    /// Loads as many uncached tables of `owner` as fit, and returns once queries can see them.
    pub(crate) async fn load_last_rows(&self, owner: TableUid) -> Result<()> {
        if self.misses_only_remote_tables(&self.replica.state.read(), owner) {
            return Ok(());
        }
        let load = {
            let mut state = self.replica.state.write();
            let Some(schema) = state.current_schema(owner).cloned() else { return Ok(()) };
            let tables = if state.tables.exists(owner) { vec![owner] } else { state.tables.children(owner) };
            state.store.begin_cache_load(owner, &schema, tables)
        };
        let Some(load) = load else { return Ok(()) };
        let (closing, files) = (self.replica.closing.subscribe(), load.snapshot.file_list());
        let loaded = blocking_and_release(move || load.run(|| !*closing.borrow())).await;
        let (loaded, failure) = loaded.map_or_else(|error| (None, Err(error)), |loaded| (loaded, Ok(())));
        if let Some(loaded) = loaded.as_ref().filter(|loaded| loaded.remote_tables > 0) {
            self.left_out.lock().insert(owner, (loaded.remote_tables, files));
        }
        self.replica.state.write().store.finish_cache_load(loaded);
        failure
    }

    fn misses_only_remote_tables(&self, state: &VnodeState, owner: TableUid) -> bool {
        let mut left_out = self.left_out.lock();
        left_out.retain(|_, (_, files)| files.is_of(&state.store.snapshot()));
        let Some((remote_tables, _)) = left_out.get(&owner) else { return false };
        let tables = if state.tables.exists(owner) { 1 } else { state.tables.child_count(owner) };
        state.store.last_rows(owner).is_some_and(|cached| cached.len() + remote_tables >= tables)
    }
}

async fn run(loader: Weak<LastCacheLoader>, wake: Arc<Notify>, mut closing: watch::Receiver<bool>) {
    while let Some(loader) = next_wakeup(&loader, &wake, &mut closing).await {
        loop {
            let Some(owner) = loader.pending.lock().pop_first() else { break };
            if let Err(error) = loader.load_last_rows(owner).await {
                tracing::warn!(vgroup = %loader.replica.vgroup, %owner, %error, "cannot load the last cache, queries will scan instead");
            }
        }
    }
}
