//! Writes and deletes objects in the way that the store accepts. Stores differ in which parts of S3 they have.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use http::{Method, StatusCode};
use object_store::aws::{AmazonS3, AmazonS3Builder, Checksum};
use object_store::client::{HttpClient, HttpConnector as _, HttpRequestBody};
use object_store::path::Path;
use object_store::signer::Signer as _;
use object_store::{ClientOptions, ObjectStore, ObjectStoreExt as _, PutPayload, Result};
use tokio::sync::OnceCell;

use crate::failure::{Failure, Kind};
use crate::transport::Connector;

const PARALLEL_DELETES: usize = 16;
/// It outlasts the retries.
const SIGNATURE_LIFETIME: Duration = Duration::from_mins(15);

/// An object store, with its own ways to write and to delete.
#[async_trait]
pub trait Objects: Send + Sync {
    /// For reading and listing.
    fn store(&self) -> &dyn ObjectStore;

    /// Creates or replaces an object with one request.
    async fn write(&self, path: &Path, payload: PutPayload) -> Result<()>;

    /// Deletes the objects that exist.
    async fn remove(&self, paths: Vec<Path>) -> Result<()>;
}

/// The client of one bucket. It has no `Debug`, because it holds the secret key.
pub struct Client {
    /// Sends a checksum with each upload. A bucket with Object Lock requires that.
    checksummed: AmazonS3,
    /// Set by the first upload that succeeds: the client for a store that refuses checksums, or `None`.
    plain: OnceLock<Option<AmazonS3>>,
    builder: AmazonS3Builder,
    lacks_bulk_delete: AtomicBool,
    /// For single deletes, which the library does not make.
    http: OnceCell<HttpClient>,
    connector: Connector,
    options: ClientOptions,
}

impl Client {
    /// `options` are for the requests that do not go through the `builder`'s client.
    pub(crate) fn new(
        builder: AmazonS3Builder,
        connector: Connector,
        options: ClientOptions,
    ) -> Result<Self> {
        let builder = builder.with_http_connector(connector.clone());
        Ok(Self {
            checksummed: builder.clone().with_checksum_algorithm(Checksum::SHA256).build()?,
            plain: OnceLock::new(),
            builder,
            lacks_bulk_delete: AtomicBool::new(false),
            http: OnceCell::new(),
            connector,
            options,
        })
    }

    async fn delete_one(&self, path: Path) -> Result<()> {
        let client = self.http.get_or_try_init(|| async { self.connector.connect(&self.options) }).await?;
        let url = self.checksummed.signed_url(Method::DELETE, &path, SIGNATURE_LIFETIME).await?;
        let request = http::Request::delete(url.as_str()).body(HttpRequestBody::empty()).map_err(failure)?;
        let response = client.execute(request).await.map_err(failure)?;
        let status = response.status();
        if status.is_success() || status == StatusCode::NOT_FOUND {
            return Ok(());
        }
        let body = response.into_body().bytes().await.unwrap_or_default();
        Err(failure(format!("DELETE of {path}: {}", Failure::of_response(Kind::Permanent, status, &body))))
    }
}

#[async_trait]
impl Objects for Client {
    fn store(&self) -> &dyn ObjectStore {
        &self.checksummed
    }

    async fn write(&self, path: &Path, payload: PutPayload) -> Result<()> {
        if let Some(plain) = self.plain.get() {
            return plain.as_ref().unwrap_or(&self.checksummed).put(path, payload).await.map(drop);
        }
        let plain = match self.checksummed.put(path, payload.clone()).await {
            Ok(_) => None,
            Err(error) => {
                let plain = self.builder.clone().build()?;
                plain.put(path, payload).await.map_err(|_| error)?;
                Some(plain)
            }
        };
        self.plain.get_or_init(|| plain);
        Ok(())
    }

    async fn remove(&self, paths: Vec<Path>) -> Result<()> {
        if !self.lacks_bulk_delete.load(Ordering::Relaxed) {
            let deleted = self.checksummed.delete_stream(stream::iter(paths.clone()).map(Ok).boxed());
            // Stores without that request answer it in many ways, 404 among them.
            if deleted.try_collect::<Vec<_>>().await.is_ok() {
                return Ok(());
            }
        }
        let deletes = Vec::from_iter(paths.into_iter().map(|path| self.delete_one(path)));
        stream::iter(deletes).buffer_unordered(PARALLEL_DELETES).try_collect::<()>().await?;
        self.lacks_bulk_delete.store(true, Ordering::Relaxed);
        Ok(())
    }
}

fn failure(cause: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> object_store::Error {
    object_store::Error::Generic { store: "S3", source: cause.into() }
}
