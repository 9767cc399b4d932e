//! Repeats the requests that fail while a store is overloaded or the network is down.
//!
//! The library's own retries take about a second. Longer ones would also apply to a mistyped endpoint, and to a request that
//! the store does not implement.

use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use model::Backoff;
use object_store::ClientOptions;
use object_store::client::{HttpClient, HttpConnector, HttpError, HttpRequest, HttpResponse, HttpService};
use tokio::time::{Instant, sleep};

const PAUSE_MIN: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(15);

/// Adds the retries to the clients of another connector.
#[derive(Clone, Debug)]
pub(crate) struct Connector {
    pub inner: Arc<dyn HttpConnector>,
    /// How long a request is repeated.
    pub patience: Duration,
}

/// Every request of the client is idempotent.
#[derive(Debug)]
struct Retrying {
    inner: HttpClient,
    patience: Duration,
    /// Until the first response, a network error more likely means a wrong endpoint.
    has_answered: AtomicBool,
}

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(Retrying {
            inner: self.inner.connect(options)?,
            patience: self.patience,
            has_answered: AtomicBool::new(false),
        }))
    }
}

#[async_trait]
impl HttpService for Retrying {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let deadline = Instant::now() + self.patience;
        let mut backoff = Backoff::new(PAUSE_MIN..=PAUSE_MAX, RandomState::new().hash_one(0_u8));
        loop {
            let result = self.inner.execute(request.clone()).await;
            let may_pass = match &result {
                Ok(response) => {
                    self.has_answered.store(true, Ordering::Relaxed);
                    matches!(response.status().as_u16(), 408 | 429 | 500 | 502..=504)
                }
                Err(_) => self.has_answered.load(Ordering::Relaxed),
            };
            if !may_pass || Instant::now() > deadline {
                return result;
            }
            drop(result);
            sleep(backoff.next_pause()).await;
        }
    }
}
