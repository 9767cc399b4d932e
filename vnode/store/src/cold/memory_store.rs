//! A cold store in memory, for tests and simulations.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use model::{Code, Error, Result};
use parking_lot::Mutex;
use tokio::sync::watch;

use super::store::{ColdStore, ListedObject};

/// How a [`MemoryStore`] misbehaves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoreFault {
    /// Requests fail.
    Fail,
    /// Requests wait until the fault is lifted.
    Hang,
    /// Reads return, and writes store, only half of the bytes.
    Cut,
    /// Reads return changed bytes.
    Corrupt,
}

/// What a [`MemoryStore`] was asked, failed requests included.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StoreRequests {
    /// Requests of any kind.
    pub all: u64,
    /// Writes.
    pub puts: u64,
    /// Reads.
    pub gets: u64,
    /// The bytes that reads asked for.
    pub get_bytes: u64,
    /// Deletions.
    pub deletes: u64,
}

/// A simulated store. Clones share their objects, fault and counters.
#[derive(Clone, Default)]
pub struct MemoryStore {
    state: Arc<Mutex<State>>,
    fault: watch::Sender<Option<StoreFault>>,
}

#[derive(Default)]
struct State {
    objects: BTreeMap<String, Bytes>,
    requests: StoreRequests,
    next_fault: Option<StoreFault>,
}

impl MemoryStore {
    /// Sets or lifts the fault of all requests.
    pub fn set_fault(&self, fault: Option<StoreFault>) {
        self.fault.send_replace(fault);
    }

    /// Sets the fault of the next request only. If that hangs, it does so forever.
    pub fn fail_once(&self, fault: StoreFault) {
        self.state.lock().next_fault = Some(fault);
    }

    /// The requests so far.
    #[must_use]
    pub fn requests(&self) -> StoreRequests {
        self.state.lock().requests
    }

    /// All objects by key. It does not count as a request.
    #[must_use]
    pub fn objects(&self) -> BTreeMap<String, Bytes> {
        self.state.lock().objects.clone()
    }

    /// Replaces or removes an object, and returns the old one. It does not count as a request.
    pub fn replace(&self, key: &str, bytes: Option<Bytes>) -> Option<Bytes> {
        let objects = &mut self.state.lock().objects;
        match bytes {
            Some(bytes) => objects.insert(key.to_owned(), bytes),
            None => objects.remove(key),
        }
    }

    fn request<T: Send + 'static>(
        &self,
        answer: impl FnOnce(&mut BTreeMap<String, Bytes>, Option<StoreFault>) -> Result<T> + Send + 'static,
    ) -> BoxFuture<'static, Result<T>> {
        let once = {
            let mut state = self.state.lock();
            state.requests.all += 1;
            state.next_fault.take()
        };
        let store = self.clone();
        Box::pin(async move {
            let lasting = store.until_responsive().await;
            match once.or(lasting) {
                Some(StoreFault::Hang) => std::future::pending().await,
                Some(StoreFault::Fail) => Err(Error::with(Code::ColdStoreUnavailable, "simulated fault")),
                fault => answer(&mut store.state.lock().objects, fault),
            }
        })
    }

    /// Waits while the store hangs, and returns the fault after that.
    async fn until_responsive(&self) -> Option<StoreFault> {
        let mut faults = self.fault.subscribe();
        loop {
            let fault = *faults.borrow_and_update();
            if fault != Some(StoreFault::Hang) || faults.changed().await.is_err() {
                return fault;
            }
        }
    }
}

fn distort(bytes: Bytes, fault: Option<StoreFault>) -> Bytes {
    match fault {
        Some(StoreFault::Cut) => bytes.slice(..bytes.len() / 2),
        Some(StoreFault::Corrupt) => bytes.iter().map(|byte| byte ^ 1).collect(),
        _ => bytes,
    }
}

impl ColdStore for MemoryStore {
    fn put(&self, key: &str, bytes: Bytes) -> BoxFuture<'static, Result<()>> {
        self.state.lock().requests.puts += 1;
        let key = key.to_owned();
        self.request(move |objects, fault| {
            objects.insert(key, distort(bytes, fault.filter(|fault| *fault == StoreFault::Cut)));
            Ok(())
        })
    }

    fn get(&self, key: &str, range: Range<u64>) -> BoxFuture<'static, Result<Bytes>> {
        self.state.lock().requests.gets += 1;
        self.state.lock().requests.get_bytes += range.end.saturating_sub(range.start);
        let key = key.to_owned();
        self.request(move |objects, fault| {
            let bytes = objects.get(&key).and_then(|object| {
                let range = usize::try_from(range.start).ok()?..usize::try_from(range.end).ok()?;
                Some(object.slice_ref(object.get(range)?))
            });
            let lost = || Error::with(Code::ColdObjectLost, format_args!("missing or short: key={key}"));
            Ok(distort(bytes.ok_or_else(lost)?, fault))
        })
    }

    fn length(&self, key: &str) -> BoxFuture<'static, Result<Option<u64>>> {
        let key = key.to_owned();
        self.request(move |objects, _| Ok(objects.get(&key).map(|object| object.len() as u64)))
    }

    fn list(&self, prefix: &str) -> BoxFuture<'static, Result<Vec<ListedObject>>> {
        let prefix = prefix.to_owned();
        self.request(move |objects, _| {
            let listed = objects.iter().filter(|(key, _)| key.starts_with(&prefix));
            Ok(listed
                .map(|(key, object)| ListedObject { key: key.clone(), bytes: object.len() as u64 })
                .collect())
        })
    }

    fn delete(&self, key: &str) -> BoxFuture<'static, Result<()>> {
        self.state.lock().requests.deletes += 1;
        let key = key.to_owned();
        self.request(move |objects, _| {
            objects.remove(&key);
            Ok(())
        })
    }

    fn simulated_wait(&self) -> Option<BoxFuture<'static, ()>> {
        let store = self.clone();
        Some(Box::pin(async move {
            store.until_responsive().await;
        }))
    }
}

impl fmt::Debug for MemoryStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemoryStore").field("requests", &self.requests()).finish_non_exhaustive()
    }
}
