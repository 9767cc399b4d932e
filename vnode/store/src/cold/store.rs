//! The interface to a bucket or a directory.

use std::fmt::Debug;
use std::ops::Range;

use bytes::Bytes;
use futures::future::BoxFuture;
use model::Result;

/// An entry of [`ColdStore::list`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedObject {
    /// Relative to the store's prefix.
    pub key: String,
    /// Its length.
    pub bytes: u64,
}

/// Stores immutable objects. Keys are relative to the configured prefix.
///
/// An error is `ColdObjectLost` if the store works but an object is missing or short, and otherwise
/// `ColdStoreUnavailable`. No error may contain a credential. Dropping a future abandons its request.
///
/// A real store repeats its requests and bounds their time itself, because only it sees their progress.
pub trait ColdStore: Send + Sync + Debug {
    /// Stores a whole object durably.
    fn put(&self, key: &str, bytes: Bytes) -> BoxFuture<'static, Result<()>>;

    /// Reads a range that is not empty.
    fn get(&self, key: &str, range: Range<u64>) -> BoxFuture<'static, Result<Bytes>>;

    /// The length of an object. `None` only if the store works and lacks the key.
    fn length(&self, key: &str) -> BoxFuture<'static, Result<Option<u64>>>;

    /// The objects whose keys begin with `prefix`.
    fn list(&self, prefix: &str) -> BoxFuture<'static, Result<Vec<ListedObject>>>;

    /// Deletes an object, if it exists. Only the sweeper calls it.
    fn delete(&self, key: &str) -> BoxFuture<'static, Result<()>>;

    /// How a simulated store is slow or hangs: a task awaits this before it hands reads to a thread. A thread that really
    /// waited would stop paused time, so its requests time out unless they are ready at once. Real stores return `None`,
    /// and a wrapper of a simulated store must forward the call.
    fn simulated_wait(&self) -> Option<BoxFuture<'static, ()>> {
        None
    }
}
