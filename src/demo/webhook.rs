//! A minimal HTTP server on loopback that stands in for a user's webhook.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use model::Result;
use parking_lot::Mutex;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use crate::child::io_error;

/// Longer requests are cut off.
const REQUEST_BYTES_MAX: u64 = 64 << 10;

/// Answers 503 until [`Self::recover`]. Dropping it closes the port.
pub(super) struct Webhook {
    pub(super) url: String,
    state: Arc<State>,
    _task: JoinSet<()>,
}

#[derive(Default)]
struct State {
    is_up: AtomicBool,
    refused: AtomicU64,
    accepted: Mutex<BTreeSet<String>>,
}

impl Webhook {
    pub(super) async fn start() -> Result<Self> {
        let failed = |error| io_error("cannot start the webhook", error);
        let listener = TcpListener::bind("127.0.0.1:0").await.map_err(failed)?;
        let url = format!("http://{}/tape", listener.local_addr().map_err(failed)?);
        let (state, mut task) = (Arc::<State>::default(), JoinSet::new());
        let shared = Arc::clone(&state);
        task.spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                // The integration sends a failed request again.
                let _ = answer(stream, &shared).await;
            }
        });
        Ok(Self { url, state, _task: task })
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
async fn answer(mut stream: TcpStream, state: &State) -> Option<()> {
    let mut lines = BufReader::new((&mut stream).take(REQUEST_BYTES_MAX)).lines();
    let mut length = 0;
    while let Some(line) = lines.next_line().await.ok()?.filter(|line| !line.is_empty()) {
        if let Some(value) = line.to_ascii_lowercase().strip_prefix("content-length:") {
            length = value.trim().parse().ok()?;
        }
    }
    let mut body = String::new();
    lines.into_inner().take(length).read_to_string(&mut body).await.ok()?;
    let status = if state.is_up.load(Ordering::Relaxed) {
        state.accepted.lock().insert(body);
        "200 OK"
    } else {
        state.refused.fetch_add(1, Ordering::Relaxed);
        "503 Service Unavailable"
    };
    let response = format!("HTTP/1.1 {status}\r\nContent-Length: 0\r\nConnection: close\r\n\r\n");
    stream.write_all(response.as_bytes()).await.ok()
}
