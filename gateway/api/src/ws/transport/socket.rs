//! The task that serves one socket.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt as _, stream};
use gateway_http::Gateway;
use tokio::task::JoinError;
use tokio::time::{Instant, interval_at, sleep, sleep_until, timeout};
use yawc::Frame;
use yawc::close::CloseCode;

use super::Protocol;
use super::assembly::Message;
use super::link::{End, Link, Stream};
use super::scheduler::Scheduler;
use crate::ws::login::Login;
use crate::ws::reply::error_frame;
use crate::ws::request::Request;

/// The Node and Java connectors send no pings of their own.
const PING_INTERVAL: Duration = Duration::from_secs(54);
/// A socket with too many requests in flight is not read for this long after its last reply. Then further requests are
/// refused, so that pings and a close get through.
const BACKPRESSURE_MAX: Duration = Duration::from_secs(1);
/// How long requests may run after shutdown begins.
const SHUTDOWN_GRACE: Duration = Duration::from_millis(1_500);

pub(super) async fn serve<P: Protocol>(
    gateway: Gateway,
    login: Arc<Login>,
    mut stream: Stream,
    extension: Option<&str>,
) {
    let protocol = Arc::new(P::new(gateway.clone(), Arc::clone(&login)));
    let mut scheduler = Scheduler::new(Arc::clone(&protocol));
    let served = async {
        let link = Link::new(&gateway, &login, &mut stream, extension, P::MESSAGE_BYTES_MAX)?;
        exchange(&gateway, &login, &link, &*protocol, &mut scheduler).await?;
        while !scheduler.is_idle() {
            if let Some(frame) = scheduler.next_reply().await? {
                link.send(frame).await?;
            }
        }
        Ok(())
    };
    let grace = async {
        gateway.engine.shutting_down().await;
        sleep(SHUTDOWN_GRACE).await;
    };
    // At shutdown there is no close frame: connectors reconnect after a lost connection, but take a close for an error.
    let end = tokio::select! {
        served = served => served.err().unwrap_or(End::Disconnect),
        end = login_timeout(&login, gateway.settings.timeout) => end,
        () = grace => End::Disconnect,
    };
    tracing::debug!(peer = %login.peer, ?end, "WebSocket ended");
    drop(protocol);
    scheduler.close(end.is_orderly()).await;
    // Fails only if the client has left.
    let _ = end.send(stream).await;
}

/// Answers requests until shutdown begins.
async fn exchange<P: Protocol>(
    gateway: &Gateway,
    login: &Login,
    link: &Link<'_>,
    protocol: &P,
    scheduler: &mut Scheduler<P>,
) -> Result<(), End> {
    let mut messages = pin!(stream::repeat(()).then(|()| link.receive()));
    let mut shutdown = pin!(gateway.engine.shutting_down());
    let mut pings = interval_at(Instant::now() + PING_INTERVAL, PING_INTERVAL);
    let mut progressed = Instant::now();
    loop {
        // One request at a time before login, so that what a client pipelines behind its login finds the session.
        let awaits_login = !scheduler.is_idle() && !login.is_open();
        let is_throttled = scheduler.is_full() && progressed.elapsed() < BACKPRESSURE_MAX;
        let is_idle = scheduler.is_idle();
        let frame = tokio::select! {
            biased;
            () = &mut shutdown => return Ok(()),
            _ = pings.tick() => Some(Frame::ping("")),
            reply = scheduler.next_reply() => {
                progressed = Instant::now();
                reply?
            }
            () = login.opened(), if awaits_login => None,
            () = sleep_until(progressed + BACKPRESSURE_MAX), if is_throttled => None,
            Some(message) = messages.next(), if !awaits_login && !is_throttled => {
                if !scheduler.is_full() {
                    progressed = Instant::now();
                }
                submit(scheduler, message?)?
            }
            error = protocol.evicted(), if is_idle => {
                // As at shutdown, a close frame would keep connectors from reconnecting.
                tracing::warn!(peer = %login.peer, %error, "disconnecting a WebSocket consumer");
                return Err(End::Disconnect);
            }
        };
        if let Some(frame) = frame {
            link.send(frame).await?;
        }
    }
}

/// Returns the reply if the message is refused.
fn submit<P: Protocol>(scheduler: &mut Scheduler<P>, message: Message) -> Result<Option<Frame>, End> {
    let request = match (message.is_binary, &message.refusal) {
        (true, _) => Request::from_binary(message.payload),
        (false, None) => Request::from_json(message.payload),
        (false, Some(_)) => Request::from_json_excerpt(&message.payload),
    };
    match (request, message.refusal) {
        (Ok(request), None) => Ok(scheduler.submit(request)),
        (Ok(request), Some(refusal)) => Ok(Some(error_frame(&request, &refusal))),
        (Err(error), None) => Ok(Some(error_frame(&Request::default(), &error))),
        (Err(_), Some(refusal)) => Err(refusal.into()),
    }
}

/// Returns when the socket has had no open session for `limit`.
async fn login_timeout(login: &Login, limit: Duration) -> End {
    while timeout(limit, login.opened()).await.is_ok() {
        login.closed().await;
    }
    End::Close(
        CloseCode::Policy,
        format!("not logged in for http_timeout_ms={}: connect again", limit.as_millis()),
    )
}

impl From<JoinError> for End {
    fn from(error: JoinError) -> Self {
        tracing::error!(%error, "a WebSocket request did not finish");
        Self::Close(CloseCode::Error, "internal error: see the server's log".to_owned())
    }
}
