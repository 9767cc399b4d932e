//! Makes the TLS handshakes of the gRPC port. tonic's own cannot change their certificate, and hide why they fail.

use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use model::LogLimit;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::{AlertDescription, Error as TlsError};
use tonic::transport::server::{Connected, TcpConnectInfo};

const TIMEOUT: Duration = Duration::from_secs(20);
/// The least time between two log entries about callers that refuse the certificate.
const LOG_INTERVAL: Duration = Duration::from_mins(1);

/// The connections that are ready for HTTP/2. Each handshake uses the acceptor that is current when it begins.
pub(super) fn secure(
    mut connections: BoxStream<'_, TcpStream>,
    tls: Option<watch::Receiver<TlsAcceptor>>,
) -> BoxStream<'_, Socket> {
    let Some(tls) = tls else {
        return connections.map(|stream| Socket::new(stream.connect_info(), stream)).boxed();
    };
    let mut handshakes = JoinSet::<Result<Socket, Failure>>::new();
    let log_limit = LogLimit::new(1, LOG_INTERVAL);
    let sockets = stream::poll_fn(move |cx| {
        loop {
            match handshakes.poll_join_next(cx) {
                Poll::Ready(Some(Ok(Ok(socket)))) => return Poll::Ready(Some(socket)),
                Poll::Ready(Some(Ok(Err(failure)))) => failure.log(&log_limit),
                Poll::Ready(Some(Err(error))) => {
                    tracing::error!(%error, "the task of a TLS handshake failed")
                }
                Poll::Ready(None) | Poll::Pending => {
                    let Some(stream) = ready!(connections.poll_next_unpin(cx)) else {
                        return Poll::Ready(None);
                    };
                    let acceptor = tls.borrow().clone();
                    handshakes.spawn(handshake(acceptor, stream));
                }
            }
        }
    });
    sockets.boxed()
}

async fn handshake(acceptor: TlsAcceptor, stream: TcpStream) -> Result<Socket, Failure> {
    let info = stream.connect_info();
    match timeout(TIMEOUT, acceptor.accept(stream)).await.unwrap_or_else(|elapsed| Err(elapsed.into())) {
        Ok(stream) => Ok(Socket::new(info, stream)),
        Err(error) => Err(Failure { peer: info.remote_addr, error }),
    }
}

struct Failure {
    peer: Option<SocketAddr>,
    error: io::Error,
}

impl Failure {
    fn log(&self, limit: &LogLimit) {
        let peer = self.peer.map(tracing::field::display);
        match self.refusal().filter(|_| limit.allows(Instant::now().into_std())) {
            Some(cause) => {
                let hint =
                    "replace tls_cert and send SIGHUP, or correct the caller's CA file, address or clock";
                tracing::warn!(peer, cause, hint, "a client or node refuses the certificate of this server");
            }
            None => tracing::debug!(peer, error = %self.error, "no TLS handshake on the gRPC port"),
        }
    }

    /// What the caller's alert says about the certificate.
    fn refusal(&self) -> Option<&'static str> {
        let TlsError::AlertReceived(alert) = self.error.get_ref()?.downcast_ref::<TlsError>()? else {
            return None;
        };
        match alert {
            AlertDescription::CertificateExpired => Some("it has expired or is not valid yet"),
            AlertDescription::UnknownCA => Some("its issuer is unknown"),
            AlertDescription::BadCertificate
            | AlertDescription::CertificateUnknown
            | AlertDescription::UnsupportedCertificate => {
                Some("it is not trusted, or is for another name or purpose")
            }
            _ => None,
        }
    }
}

/// A plain or encrypted connection. With one type for both, the server is compiled once.
pub(super) struct Socket {
    info: TcpConnectInfo,
    stream: Box<dyn Transport>,
}

trait Transport: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Transport for T {}

impl Socket {
    fn new(info: TcpConnectInfo, stream: impl Transport + 'static) -> Self {
        Self { info, stream: Box::new(stream) }
    }
}

impl Connected for Socket {
    type ConnectInfo = TcpConnectInfo;

    fn connect_info(&self) -> TcpConnectInfo {
        self.info.clone()
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buffer)
    }
}

impl AsyncWrite for Socket {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
