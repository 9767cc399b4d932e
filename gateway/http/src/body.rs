//! Reads request bodies within the limits on size, time and memory.

use std::error::Error as _;
use std::io::{self, Read as _};
use std::time::Duration;

use axum::body::{Body, HttpBody as _};
use axum::http::HeaderMap;
use axum::http::header::CONTENT_ENCODING;
use bytes::Bytes;
use engine::RequestMemory;
use flate2::bufread::MultiGzDecoder;
use futures::future::BoxFuture;
use http_body_util::BodyExt as _;
use model::{Code, Error, Result};
use tokio::time::{Instant, timeout_at};

use crate::state::Gateway;

/// Each byte extends the deadline by this much, so a client must average 1,000 bytes a second.
const TIME_PER_BYTE: Duration = Duration::from_millis(1);
const INFLATE_STEP_BYTES: usize = 64 << 10;

/// The largest body, before and after decompression.
#[derive(Clone, Copy, Debug)]
pub struct BodyLimit {
    /// The setting that the error names.
    pub setting: &'static str,
    /// Its value.
    pub bytes_max: usize,
}

impl BodyLimit {
    fn of_port(gateway: &Gateway) -> Self {
        Self { setting: "http_body_bytes_max", bytes_max: gateway.settings.body_bytes_max }
    }

    fn check(self, bytes: usize) -> Result<()> {
        let Self { setting, bytes_max } = self;
        if bytes <= bytes_max {
            return Ok(());
        }
        Err(Error::with(Code::RequestTooLarge, format!("the body exceeds {setting}={bytes_max}"))
            .hint(format!("nothing was executed: send smaller batches, or raise {setting}")))
    }
}

/// Reads a whole body and undoes gzip. The bytes count against the memory budget until their last clone is dropped.
///
/// Authenticate first, so that anonymous clients cannot use up that budget. Snappy, which Prometheus declares as a
/// content encoding, is left to the caller.
#[inline(never)]
pub fn read_body<'a>(
    gateway: &'a Gateway,
    headers: &'a HeaderMap,
    body: Body,
) -> BoxFuture<'a, Result<Bytes>> {
    read_body_within(gateway, headers, body, BodyLimit::of_port(gateway))
}

/// Like [`read_body`], for a route that has a limit of its own. The lower limit applies.
#[inline(never)]
pub fn read_body_within<'a>(
    gateway: &'a Gateway,
    headers: &'a HeaderMap,
    body: Body,
    limit: BodyLimit,
) -> BoxFuture<'a, Result<Bytes>> {
    let limit = std::cmp::min_by_key(BodyLimit::of_port(gateway), limit, |limit| limit.bytes_max);
    Box::pin(async move {
        let is_gzip = is_gzip(headers)?;
        let mut buffer = receive(gateway, body, limit).await?;
        if is_gzip && !buffer.bytes.is_empty() {
            let plain = Buffer::new(gateway, 0, limit).await?;
            let inflated = tokio::task::spawn_blocking(move || inflate(buffer, plain));
            buffer = inflated.await.map_err(Error::internal)??;
        }
        Ok(Bytes::from_owner(buffer))
    })
}

/// Whether [`read_body`] failed because the connection did, so that the same request may succeed later.
pub fn is_broken_off(error: &Error) -> bool {
    let causes = || std::iter::successors(error.source(), |&cause| cause.source());
    let is_malformed =
        |cause: &io::Error| matches!(cause.kind(), io::ErrorKind::InvalidInput | io::ErrorKind::InvalidData);
    causes().any(|cause| cause.is::<axum::Error>())
        && !causes().filter_map(|cause| cause.downcast_ref()).any(is_malformed)
}

fn is_gzip(headers: &HeaderMap) -> Result<bool> {
    let encoding = headers.get(CONTENT_ENCODING).map(|value| String::from_utf8_lossy(value.as_bytes()));
    match encoding.unwrap_or_default().to_ascii_lowercase().as_str() {
        "" | "identity" | "snappy" => Ok(false),
        "gzip" | "x-gzip" => Ok(true),
        other => Err(Error::with(Code::BadRequest, format!("Content-Encoding={other} is not supported"))
            .hint("send the body uncompressed or with gzip")),
    }
}

async fn receive(gateway: &Gateway, mut body: Body, limit: BodyLimit) -> Result<Buffer> {
    let declared = usize::try_from(body.size_hint().lower()).unwrap_or(usize::MAX);
    let mut buffer = Buffer::new(gateway, declared, limit).await?;
    let timeout = gateway.settings.timeout;
    let mut deadline = Instant::now() + timeout;
    loop {
        let received = buffer.bytes.len();
        let frame = timeout_at(deadline, body.frame()).await.map_err(|_| {
            Error::with(
                Code::RequestTimeout,
                format!("received_bytes={received} http_timeout_ms={}", timeout.as_millis()),
            )
        })?;
        let Some(frame) = frame else { return Ok(buffer) };
        let frame = frame.map_err(|cause| {
            Error::with(
                Code::BadRequest,
                format!("the body broke off: received_bytes={received} cause={cause}"),
            )
            .hint("nothing was executed: send the request again")
            .caused_by(cause)
        })?;
        if let Some(data) = frame.data_ref() {
            buffer.push(data)?;
            let earned = TIME_PER_BYTE * u32::try_from(data.len()).unwrap_or(u32::MAX);
            deadline = (deadline + earned).min(Instant::now() + timeout);
        }
    }
}

fn inflate(compressed: Buffer, mut plain: Buffer) -> Result<Buffer> {
    let mut decoder = MultiGzDecoder::new(compressed.as_ref());
    let mut step = vec![0; INFLATE_STEP_BYTES];
    loop {
        let count = decoder.read(&mut step).map_err(|cause| {
            Error::with(Code::BadRequest, format!("the body is not valid gzip: cause={cause}"))
                .hint("compress the whole body with gzip, or omit Content-Encoding")
        })?;
        if count == 0 {
            return Ok(plain);
        }
        plain.push(&step[..count])?;
    }
}

/// Bytes and their memory reservation.
struct Buffer {
    bytes: Vec<u8>,
    limit: BodyLimit,
    memory: RequestMemory,
}

impl Buffer {
    async fn new(gateway: &Gateway, capacity: usize, limit: BodyLimit) -> Result<Self> {
        limit.check(capacity)?;
        let memory = gateway.engine.reserve_request(capacity).await?;
        Ok(Self { bytes: Vec::with_capacity(capacity), limit, memory })
    }

    fn push(&mut self, data: &[u8]) -> Result<()> {
        let length = self.bytes.len().saturating_add(data.len());
        self.limit.check(length)?;
        self.memory.grow_to(length)?;
        self.bytes.extend_from_slice(data);
        Ok(())
    }
}

impl AsRef<[u8]> for Buffer {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}
