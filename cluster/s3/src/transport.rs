//! The retry policy of every request to a bucket.
//!
//! A request is repeated until the store has made no progress for the timeout. The policy follows AWS's "Timeouts and
//! Retries for Latency-Sensitive Applications": back off after a 503, and repeat a slow request on another connection after
//! 2 s and then 4 s. The slow attempt keeps running, so a store that is merely slow still gets the whole timeout.
//!
//! `object_store` repeats nothing itself, because it gets no status and no kind of error that it would repeat. It only
//! resumes a download that breaks off, which needs a new signature.

use std::fmt;
use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::Poll;
use std::time::Duration;

use async_trait::async_trait;
use futures::future::{BoxFuture, poll_fn};
use futures::{FutureExt as _, StreamExt as _, stream};
use http::header::ETAG;
use http::{Method, StatusCode};
use http_body_util::{BodyExt as _, StreamBody};
use model::Backoff;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpResponseBody,
    HttpService,
};
use object_store::{BackoffConfig, ClientOptions, RetryConfig};
use tokio::time::{Instant, sleep_until, timeout};

use crate::failure::{Failure, Kind};

const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(15);
/// A request without an answer is first repeated after this long.
const STALL: Duration = Duration::from_secs(2);
/// A download is resumed after this long without a byte. That discards the bytes in transit, so it is above [`STALL`].
const BODY_STALL: Duration = Duration::from_secs(5);
/// Until the first response, a network error more likely means a wrong endpoint or certificate.
const FIRST_CONTACT: Duration = Duration::from_secs(3);
/// A store that cannot verify checksums may reject every upload, so these attempts are counted.
const REJECTIONS_MAX: u32 = 5;
/// An upload counts as stalled once it has taken this many times as long for each MiB as the previous one.
const UPLOAD_SLOWDOWN: u32 = 4;
/// Assumed until an upload has been measured.
const UPLOAD_MS_PER_MIB: u64 = 2_000;
const MIB: f64 = 1_048_576.0;

/// For the library. It needs no limit, because a download reaches it only with its first bytes, so each resumption has made
/// progress.
pub(crate) const RESUMPTIONS: RetryConfig = RetryConfig {
    backoff: BackoffConfig { init_backoff: PAUSE_MIN, max_backoff: Duration::from_millis(250), base: 2.0 },
    max_retries: usize::MAX,
    retry_timeout: Duration::MAX,
};

/// Adds the policy to the clients of another connector.
#[derive(Clone, Debug)]
pub(crate) struct Connector {
    pub inner: Arc<dyn HttpConnector>,
    pub timeout: Duration,
}

/// Every request of the client is idempotent.
#[derive(Debug)]
struct Retrying {
    inner: HttpClient,
    timeout: Duration,
    has_answered: AtomicBool,
    /// Of the latest large upload.
    upload_ms_per_mib: AtomicU64,
}

type Attempt<'a> = BoxFuture<'a, Result<HttpResponse, Failure>>;

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(Retrying {
            inner: self.inner.connect(options)?,
            timeout: self.timeout,
            has_answered: AtomicBool::new(false),
            upload_ms_per_mib: AtomicU64::new(UPLOAD_MS_PER_MIB),
        }))
    }
}

#[async_trait]
impl HttpService for Retrying {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        self.repeat(request).await.map_err(|failure| HttpError::new(HttpErrorKind::Unknown, failure))
    }
}

impl Retrying {
    async fn repeat(&self, request: HttpRequest) -> Result<HttpResponse, Failure> {
        // The library hides how much of an upload has been sent, so each MiB gets a timeout of its own. A connection that
        // stops sending fails sooner, by its `TCP_USER_TIMEOUT`.
        let (began, mib) = (Instant::now(), upload_mib(&request));
        let deadline = began + self.timeout.mul_f64(1.0 + mib);
        let pace = Duration::from_millis(self.upload_ms_per_mib.load(Ordering::Relaxed));
        let mut stall = STALL + pace.mul_f64(mib) * UPLOAD_SLOWDOWN;
        let stall_max = stall.max((deadline - began) / 4);
        let pauses = PAUSE_MIN..=PAUSE_MAX.min(self.timeout / 8);
        let mut backoff = Backoff::new(pauses, RandomState::new().hash_one(0_u8));

        let mut attempts: Vec<Attempt<'_>> = vec![self.attempt(request.clone()).boxed()];
        let mut next_attempt = began + stall;
        let (mut first_failure, mut rejections) = (None, 0);
        let mut failure = Failure::new(Kind::Network, "no answer");
        loop {
            let outcome = tokio::select! {
                biased;
                outcome = first_outcome(&mut attempts) => Some(outcome),
                () = sleep_until(deadline.min(next_attempt)) => None,
            };
            let now = Instant::now();
            match outcome {
                Some(Ok(response)) => return Ok(response),
                Some(Err(latest)) => {
                    failure = latest;
                    rejections += u32::from(failure.kind == Kind::Rejected);
                    if failure.kind == Kind::Permanent || rejections == REJECTIONS_MAX {
                        return Err(failure);
                    }
                    let since: Instant = *first_failure.get_or_insert(now);
                    if attempts.is_empty() && now - since >= self.patience() {
                        return Err(failure.after(now - began));
                    }
                    next_attempt = now + backoff.next_pause();
                }
                None if now >= deadline => return Err(failure.after(now - began)),
                None => {
                    if !attempts.is_empty() {
                        stall = (stall * 2).min(stall_max);
                    }
                    // Only the oldest attempt goes on beside the new one.
                    attempts.truncate(1);
                    attempts.push(self.attempt(request.clone()).boxed());
                    next_attempt = now + stall;
                }
            }
        }
    }

    /// How long a request is repeated after its first failure.
    fn patience(&self) -> Duration {
        if self.has_answered.load(Ordering::Relaxed) { self.timeout } else { FIRST_CONTACT.min(self.timeout) }
    }

    /// Ends with the first bytes of a download, and with the last byte of any other response.
    async fn attempt(&self, request: HttpRequest) -> Result<HttpResponse, Failure> {
        let (began, mib) = (Instant::now(), upload_mib(&request));
        let is_object = request.method() == Method::GET && request.uri().query().is_none();
        let (head, body) = self.inner.execute(request).await?.into_parts();
        self.has_answered.store(true, Ordering::Relaxed);
        // The library resumes only what has an ETag.
        if is_object && head.status.is_success() && head.headers.contains_key(ETAG) {
            return Ok(HttpResponse::from_parts(head, watch(body, BODY_STALL.min(self.timeout)).await?));
        }
        let body = body.bytes().await?;
        if let Some(kind) = classify(head.status, &body) {
            return Err(Failure::of_response(kind, head.status, &body));
        }
        if head.status.is_success() && mib >= 1.0 {
            let pace = began.elapsed().div_f64(mib).as_millis();
            self.upload_ms_per_mib.store(u64::try_from(pace).unwrap_or(UPLOAD_MS_PER_MIB), Ordering::Relaxed);
        }
        Ok(HttpResponse::from_parts(head, body.into()))
    }
}

fn upload_mib(request: &HttpRequest) -> f64 {
    request.body().content_length() as f64 / MIB
}

/// Removes the first attempt that ends. Without attempts, it waits forever.
async fn first_outcome(attempts: &mut Vec<Attempt<'_>>) -> Result<HttpResponse, Failure> {
    poll_fn(|context| {
        let ended = attempts.iter_mut().enumerate().find_map(|(index, attempt)| {
            let Poll::Ready(outcome) = attempt.poll_unpin(context) else { return None };
            Some((index, outcome))
        });
        let Some((index, outcome)) = ended else { return Poll::Pending };
        drop(attempts.remove(index));
        Poll::Ready(outcome)
    })
    .await
}

/// Waits for the first bytes of `body`. The result fails once no more arrive for `limit`.
async fn watch(mut body: HttpResponseBody, limit: Duration) -> Result<HttpResponseBody, HttpError> {
    let Some(first) = body.frame().await.transpose()? else { return Ok(Vec::<u8>::new().into()) };
    let rest = stream::try_unfold(body, move |mut body| async move {
        let frame = timeout(limit, body.frame()).await;
        let frame = frame.map_err(|_| HttpError::new(HttpErrorKind::Timeout, Stalled))?.transpose()?;
        Ok::<_, HttpError>(frame.map(|frame| (frame, body)))
    });
    Ok(HttpResponseBody::new(StreamBody::new(stream::iter([Ok(first)]).chain(rest))))
}

/// `None` for a response that the library gets.
fn classify(status: StatusCode, body: &[u8]) -> Option<Kind> {
    let has_code = |code: &str| String::from_utf8_lossy(body).contains(&format!("<Code>{code}</Code>"));
    match status.as_u16() {
        408 | 429 | 500 | 502..=504 => Some(Kind::Overloaded),
        400 if has_code("RequestTimeout") || has_code("BadDigest") => Some(Kind::Rejected),
        _ => status.is_server_error().then_some(Kind::Permanent),
    }
}

#[derive(Debug)]
struct Stalled;

impl fmt::Display for Stalled {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the download has stalled")
    }
}

impl std::error::Error for Stalled {}
