//! Tells a wrong bucket or an unmounted directory from a lost object.
//!
//! The objects of each store id have the object `<store>/marker` beside them. Without it, a missing object proves nothing,
//! and nothing is uploaded. The mnode's leader writes it, but only while no node has a stub whose object must be in
//! another store. A restore writes that of its new store id.

use std::fmt;
use std::ops::Range;
use std::sync::{Arc, OnceLock, Weak};

use bytes::Bytes;
use futures::future::BoxFuture;
use model::{Code, Error, Result};
use store::cold::{ColdStore, ListedObject, ObjectName};

const MARKER: &str = "marker";
const MARKER_TEXT: &[u8] = b"Tidemark keeps data files here. Do not delete or change any of these objects.\n";
/// In a directory, follows the key in the name of a file that is being written.
pub(crate) const PARTIAL_SEPARATOR: char = '~';

/// Asks the mnode's leader for the marker.
pub(crate) trait MarkerSource: Send + Sync {
    fn request_marker(&self) -> BoxFuture<'_, Result<()>>;
}

/// A store whose answers about missing objects can be trusted.
#[derive(Clone)]
pub(crate) struct MarkedStore {
    /// The store without the checks.
    pub inner: Arc<dyn ColdStore>,
    pub url: Arc<str>,
    source: Arc<OnceLock<Weak<dyn MarkerSource>>>,
}

pub(crate) fn marker_key(store_id: u64) -> String {
    format!("{}{MARKER}", ObjectName::key_prefix(store_id))
}

pub(super) fn is_marker(key: &str) -> bool {
    key.split_once('/').is_some_and(|(_, name)| name == MARKER)
}

impl MarkedStore {
    pub fn new(inner: Arc<dyn ColdStore>, url: &str) -> Self {
        Self { inner, url: url.into(), source: Arc::default() }
    }

    /// Only the first call counts.
    pub fn set_source(&self, source: Weak<dyn MarkerSource>) {
        self.source.get_or_init(|| source);
    }

    pub async fn has_marker(&self, store_id: u64) -> Result<bool> {
        Ok(self.inner.length(&marker_key(store_id)).await?.is_some())
    }

    pub async fn put_marker(&self, store_id: u64) -> Result<()> {
        self.inner.put(&marker_key(store_id), Bytes::from_static(MARKER_TEXT)).await
    }

    pub async fn check_marker(&self, store_id: u64) -> Result<()> {
        if self.has_marker(store_id).await? { Ok(()) } else { Err(self.no_marker(store_id)) }
    }

    pub fn no_marker(&self, store_id: u64) -> Error {
        let marker = format!("{}/{}", self.url, marker_key(store_id));
        let detail =
            format!("the bucket, prefix or directory is wrong, or is not mounted: {marker} is missing");
        Error::with(Code::ColdStoreUnavailable, detail).hint(
            "give every node the tiering.url that the files were moved to; if it is right and that object was \
             deleted, create it again with any content",
        )
    }

    async fn ensure_marker(&self, store_id: u64) -> Result<()> {
        if self.has_marker(store_id).await? {
            return Ok(());
        }
        if let Some(source) = self.source.get().and_then(Weak::upgrade) {
            source.request_marker().await.map_err(|error| match error.code() {
                Code::ColdStoreUnavailable | Code::TieringNotConfigured => error,
                _ => {
                    let detail =
                        format!("cannot prepare {} for its first file: {}", self.url, error.message());
                    Error::with(Code::ColdStoreUnavailable, detail)
                        .hint("try again when every node is online")
                }
            })?;
        }
        // The leader may see another directory at this path.
        self.check_marker(store_id).await
    }
}

fn store_id_of(key: &str) -> Result<u64> {
    let name =
        ObjectName::from_key(key).ok_or_else(|| Error::internal(format_args!("not an object: key={key}")))?;
    Ok(name.store)
}

/// After a miss, the request is repeated, because a volume may have been mounted just before the marker was found.
impl ColdStore for MarkedStore {
    fn put(&self, key: &str, bytes: Bytes) -> BoxFuture<'static, Result<()>> {
        let (store, key) = (self.clone(), key.to_owned());
        Box::pin(async move {
            store.ensure_marker(store_id_of(&key)?).await?;
            store.inner.put(&key, bytes).await
        })
    }

    fn get(&self, key: &str, range: Range<u64>) -> BoxFuture<'static, Result<Bytes>> {
        let (store, key) = (self.clone(), key.to_owned());
        Box::pin(async move {
            let first = store.inner.get(&key, range.clone()).await;
            if !first.as_ref().is_err_and(|error| error.code() == Code::ColdObjectLost) {
                return first;
            }
            store.check_marker(store_id_of(&key)?).await?;
            store.inner.get(&key, range).await
        })
    }

    fn length(&self, key: &str) -> BoxFuture<'static, Result<Option<u64>>> {
        let (store, key) = (self.clone(), key.to_owned());
        Box::pin(async move {
            if let Some(length) = store.inner.length(&key).await? {
                return Ok(Some(length));
            }
            store.check_marker(store_id_of(&key)?).await?;
            store.inner.length(&key).await
        })
    }

    fn list(&self, prefix: &str) -> BoxFuture<'static, Result<Vec<ListedObject>>> {
        self.inner.list(prefix)
    }

    fn delete(&self, key: &str) -> BoxFuture<'static, Result<()>> {
        self.inner.delete(key)
    }

    fn simulated_wait(&self) -> Option<BoxFuture<'static, ()>> {
        self.inner.simulated_wait()
    }
}

impl fmt::Debug for MarkedStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MarkedStore").field("url", &self.url).finish_non_exhaustive()
    }
}
