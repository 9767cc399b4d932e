//! A minimal HTTP server on loopback that stands in for a user's webhook.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use model::Result;
use parking_lot::Mutex;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tool_common::io_error;

/// Longer requests are cut off.
const REQUEST_BYTES_MAX: u64 = 64 << 10;
/// A client that stalls must not block the others for longer.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// Dropping it closes the port.
pub(super) struct Webhook {
    pub(super) url: String,
    _task: JoinSet<()>,
}

pub(super) struct Response {
    pub(super) status: &'static str,
    pub(super) body: &'static str,
}

impl Response {
    pub(super) const OK: Self = Self { status: "200 OK", body: "" };
}

impl Webhook {
    /// Listens on a free port. `respond` gets the body of each request.
    pub(super) async fn start(
        path: &str,
        respond: impl Fn(String) -> Response + Send + Sync + 'static,
    ) -> Result<Self> {
        let failed = |error| io_error("cannot start the webhook", error);
        let listener = TcpListener::bind("127.0.0.1:0").await.map_err(failed)?;
        let url = format!("http://{}/{path}", listener.local_addr().map_err(failed)?);
        let mut task = JoinSet::new();
        task.spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                // The integration sends a failed request again.
                let _ = tokio::time::timeout(REQUEST_TIMEOUT, answer(stream, &respond)).await;
            }
        });
        Ok(Self { url, _task: task })
    }
}

/// Answers 503 until [`Self::recover`].
pub(super) struct RecoveringWebhook {
    webhook: Webhook,
    state: Arc<State>,
}

#[derive(Default)]
struct State {
    is_up: AtomicBool,
    refused: AtomicU64,
    accepted: Mutex<BTreeSet<String>>,
}

impl State {
    fn respond(&self, body: String) -> Response {
        if self.is_up.load(Ordering::Relaxed) {
            self.accepted.lock().insert(body);
            Response::OK
        } else {
            self.refused.fetch_add(1, Ordering::Relaxed);
            Response { status: "503 Service Unavailable", body: "" }
        }
    }
}

impl RecoveringWebhook {
    pub(super) async fn start() -> Result<Self> {
        let state = Arc::<State>::default();
        let shared = Arc::clone(&state);
        Ok(Self { webhook: Webhook::start("tape", move |body| shared.respond(body)).await?, state })
    }

    pub(super) fn url(&self) -> &str {
        &self.webhook.url
    }

    /// Answers 200 from now on.
    pub(super) fn recover(&self) {
        self.state.is_up.store(true, Ordering::Relaxed);
    }

    /// How many requests got 503.
    pub(super) fn refused(&self) -> u64 {
        self.state.refused.load(Ordering::Relaxed)
    }

    /// The distinct bodies that got 200.
    pub(super) fn accepted(&self) -> BTreeSet<String> {
        self.state.accepted.lock().clone()
    }
}

/// Answers one request and closes the connection.
async fn answer(mut stream: TcpStream, respond: &impl Fn(String) -> Response) -> Option<()> {
    let mut lines = BufReader::new((&mut stream).take(REQUEST_BYTES_MAX)).lines();
    let mut length = 0;
    while let Some(line) = lines.next_line().await.ok()?.filter(|line| !line.is_empty()) {
        if let Some(value) = line.to_ascii_lowercase().strip_prefix("content-length:") {
            length = value.trim().parse().ok()?;
        }
    }
    let mut body = String::new();
    lines.into_inner().take(length).read_to_string(&mut body).await.ok()?;
    let Response { status, body } = respond(body);
    let response =
        format!("HTTP/1.1 {status}\r\nContent-Length: {}\r\nConnection: close\r\n\r\n{body}", body.len());
    stream.write_all(response.as_bytes()).await.ok()
}
