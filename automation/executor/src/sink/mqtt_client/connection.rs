//! The socket of a connection that a broker has accepted.

use std::io::{self, ErrorKind};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, ReadHalf, WriteHalf};

use super::decode::Limits;
use super::encode::DISCONNECT;

const READ_BYTES: usize = 64 << 10;
/// How long the broker has to close the connection after DISCONNECT.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// Its owner reads while it writes, so that neither side can block the other.
pub(crate) struct Connection {
    pub input: Input,
    pub output: Output,
    pub is_session_present: bool,
    pub limits: Limits,
    /// The broker's choice, or else the client's. `None` turns the pings off.
    pub keep_alive: Option<Duration>,
}

pub(crate) struct Input {
    socket: ReadHalf<Box<dyn Stream>>,
    chunk: Vec<u8>,
}

pub(crate) struct Output {
    socket: WriteHalf<Box<dyn Stream>>,
    /// Emptied when all of it is flushed.
    pub buffer: Vec<u8>,
    written: usize,
}

impl Connection {
    pub(super) fn new(
        stream: Box<dyn Stream>,
        is_session_present: bool,
        limits: Limits,
        keep_alive_sec: u16,
    ) -> Self {
        let (reader, writer) = tokio::io::split(stream);
        let seconds = limits.keep_alive_sec.unwrap_or(keep_alive_sec);
        Self {
            input: Input { socket: reader, chunk: vec![0; READ_BYTES] },
            output: Output { socket: writer, buffer: Vec::new(), written: 0 },
            is_session_present,
            limits,
            keep_alive: (seconds > 0).then(|| Duration::from_secs(seconds.into())),
        }
    }

    /// Sends the rest of the output and DISCONNECT. It then reads to the end, because closing a socket with unread input
    /// can discard output.
    pub(crate) async fn close(self) {
        let Self { mut input, mut output, .. } = self;
        output.buffer.extend(DISCONNECT);
        let closing = async {
            output.socket.write_all(output.buffer.get(output.written..).unwrap_or_default()).await?;
            output.socket.shutdown().await?;
            tokio::io::copy(&mut input.socket, &mut tokio::io::sink()).await
        };
        drop(tokio::time::timeout(CLOSE_TIMEOUT, closing).await);
    }
}

impl Input {
    /// The end of the stream is an error. It is cancel-safe.
    pub(crate) async fn read(&mut self) -> Result<&[u8], String> {
        match self.socket.read(&mut self.chunk).await.map_err(|error| error.to_string())? {
            0 => Err("the broker closed the connection".to_owned()),
            count => Ok(self.chunk.get(..count).unwrap_or_default()),
        }
    }
}

impl Output {
    /// Writes a part of the buffer, or flushes if all of it is written. Returns whether it has flushed. It is cancel-safe.
    pub(crate) async fn write(&mut self) -> Result<bool, String> {
        let unwritten = self.buffer.get(self.written..).unwrap_or_default();
        if unwritten.is_empty() {
            self.socket.flush().await.map_err(|error| error.to_string())?;
            self.buffer.clear();
            self.written = 0;
            return Ok(true);
        }
        match self.socket.write(unwritten).await.map_err(|error| error.to_string())? {
            0 => Err(io::Error::from(ErrorKind::WriteZero).to_string()),
            count => {
                self.written += count;
                Ok(false)
            }
        }
    }
}
