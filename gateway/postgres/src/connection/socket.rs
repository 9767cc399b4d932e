//! A client's stream with its two buffers, which are small while the connection is idle.

use std::future::pending;
use std::mem;
use std::time::Duration;

use bytes::BytesMut;
use engine::ClientAccount;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;

use super::backend::Output;
use super::failure::{Failure, Handled};
use crate::errors::PgError;

const READ_BYTES_MIN: usize = 2 << 10;
const READ_BYTES_MAX: usize = 256 << 10;
/// The largest buffer that an idle connection keeps.
const IDLE_BYTES_MAX: usize = 8 << 10;
/// How long the last message may take to reach the client.
const LINGER: Duration = Duration::from_secs(1);

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// Reading and flushing can be dropped at any point without losing bytes.
pub(super) struct Socket {
    stream: Box<dyn Stream>,
    pub input: BytesMut,
    /// Holds whole messages, except that the first may be partly sent.
    pub output: Output,
    /// Doubles while reads fill it.
    read_bytes: usize,
    has_large_output: bool,
    account: ClientAccount,
}

impl Socket {
    pub fn new(stream: TcpStream, account: ClientAccount) -> Self {
        Self {
            stream: Box::new(stream),
            input: BytesMut::new(),
            output: Output::default(),
            read_bytes: READ_BYTES_MIN,
            has_large_output: false,
            account,
        }
    }

    /// Makes the TLS handshake. Both buffers must be empty.
    pub async fn start_tls(&mut self, tls: &TlsAcceptor) -> Handled {
        let plain = mem::replace(&mut self.stream, Box::new(tokio::io::empty()));
        self.stream = Box::new(tls.accept(plain).await?);
        Ok(())
    }

    /// Appends at least one byte to the input.
    pub async fn read(&mut self) -> Handled {
        self.input.reserve(self.read_bytes);
        match self.stream.read_buf(&mut self.input).await? {
            0 => return Err(Failure::Closed),
            count if count >= self.read_bytes => self.read_bytes = READ_BYTES_MAX.min(2 * self.read_bytes),
            _ => {}
        }
        Ok(())
    }

    /// Makes room for the rest of a message of `bytes`.
    pub fn make_room(&mut self, bytes: usize) {
        if bytes > IDLE_BYTES_MAX {
            self.read_bytes = bytes.clamp(self.read_bytes, READ_BYTES_MAX);
            self.input.reserve(bytes.saturating_sub(self.input.len()) + self.read_bytes);
        }
    }

    /// Sends all output. What the client does not read counts against the budget for clients.
    pub async fn flush(&mut self) -> Handled {
        self.has_large_output |= self.output.bytes.len() > IDLE_BYTES_MAX / 2;
        while !self.output.bytes.is_empty() {
            let (account, unsent) = (&self.account, self.output.bytes.len());
            // It does nothing unless the write blocks.
            let evicted = async move { account.hold_unread(unsent).await };
            let written = tokio::select! {
                biased;
                written = self.stream.write_buf(&mut self.output.bytes) => written?,
                reason = evicted => return Err(Failure::Fatal(reason.into())),
            };
            if written == 0 {
                return Err(Failure::Closed);
            }
        }
        Ok(self.stream.flush().await?)
    }

    /// Frees the buffers that a large message or result has left behind.
    pub fn shrink(&mut self) {
        if self.input.is_empty() && self.read_bytes > READ_BYTES_MIN {
            (self.input, self.read_bytes) = (BytesMut::new(), READ_BYTES_MIN);
        }
        if self.output.bytes.is_empty() && mem::take(&mut self.has_large_output) {
            self.output = Output::default();
        }
    }

    /// Returns when the client has left. That goes unnoticed behind a long pipeline.
    pub async fn closed(&mut self) {
        while self.input.len() < READ_BYTES_MAX {
            if self.read().await.is_err() {
                return;
            }
        }
        pending().await
    }

    /// Ends the connection, with an ErrorResponse unless the client expects none.
    pub async fn close(mut self, failure: Failure) {
        let error = match failure {
            Failure::Error(error) | Failure::Fatal(error) => Some(error),
            Failure::Closed => None,
        };
        // Whatever goes wrong now, the socket is closed.
        let _ = tokio::time::timeout(LINGER, self.say_last(error)).await;
    }

    async fn say_last(&mut self, error: Option<PgError>) -> Handled {
        if let Some(error) = &error {
            tracing::debug!(%error, "closing a PostgreSQL connection");
            self.output.error("FATAL", error);
        }
        self.flush().await?;
        self.stream.shutdown().await?;
        // Closing with unread input resets the connection, and the client could lose the error.
        while error.is_some() && self.read().await.is_ok() {
            self.input.clear();
        }
        Ok(())
    }
}
