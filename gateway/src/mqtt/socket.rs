//! A plain or encrypted socket that holds no buffer while it is idle.

use std::io;
use std::mem::MaybeUninit;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _, ReadBuf};
use tokio::sync::OwnedSemaphorePermit;

const READ_BYTES: usize = 32 << 10;
/// How long closing waits for the client to take the last packets.
const LINGER: Duration = Duration::from_secs(1);

pub(super) trait Transport: AsyncRead + AsyncWrite + Send + Sync + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Sync + Unpin> Transport for T {}

pub(super) struct Socket {
    transport: Box<dyn Transport>,
    /// Read, and not consumed yet.
    input: Vec<u8>,
    needs_flush: bool,
    /// Set once a write has failed. What the client had sent can still be read.
    pub is_broken: bool,
    _slot: OwnedSemaphorePermit,
}

impl Socket {
    pub fn new(transport: Box<dyn Transport>, slot: OwnedSemaphorePermit) -> Self {
        Self { transport, input: Vec::new(), needs_flush: false, is_broken: false, _slot: slot }
    }

    pub fn input(&self) -> &[u8] {
        &self.input
    }

    pub fn consume(&mut self, bytes: usize) {
        discard_start(&mut self.input, bytes);
    }

    /// Appends to the input. Returns false at the end of the stream or on an error.
    pub fn poll_read(&mut self, cx: &mut Context<'_>) -> Poll<bool> {
        let mut memory = [MaybeUninit::uninit(); READ_BYTES];
        let mut buffer = ReadBuf::uninit(&mut memory);
        let result = ready!(Pin::new(&mut self.transport).poll_read(cx, &mut buffer));
        self.input.extend_from_slice(buffer.filled());
        Poll::Ready(result.is_ok() && !buffer.filled().is_empty())
    }

    /// Writes what the socket takes and removes it from `output`. Returns whether `output` has shrunk.
    pub fn write(&mut self, cx: &mut Context<'_>, output: &mut Vec<u8>) -> bool {
        let bytes = output.len();
        self.is_broken = self.is_broken || matches!(self.poll_write(cx, output), Poll::Ready(Err(_)));
        if self.is_broken {
            *output = Vec::new();
        }
        output.len() < bytes
    }

    fn poll_write(&mut self, cx: &mut Context<'_>, output: &mut Vec<u8>) -> Poll<io::Result<()>> {
        while !output.is_empty() {
            match ready!(Pin::new(&mut self.transport).poll_write(cx, output))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                bytes => discard_start(output, bytes),
            }
            self.needs_flush = true;
        }
        if self.needs_flush {
            ready!(Pin::new(&mut self.transport).poll_flush(cx))?;
            self.needs_flush = false;
        }
        Poll::Ready(Ok(()))
    }

    /// Writes `output` and waits for the client to close. Closing with unread input would reset the connection,
    /// and the client could lose the packet that says why.
    pub async fn close(mut self, output: Vec<u8>) {
        let close = async {
            self.transport.write_all(&output).await?;
            self.transport.shutdown().await?;
            while std::future::poll_fn(|cx| self.poll_read(cx)).await {
                self.input.clear();
            }
            io::Result::Ok(())
        };
        let _ = tokio::time::timeout(LINGER, close).await;
    }
}

fn discard_start(buffer: &mut Vec<u8>, bytes: usize) {
    if bytes < buffer.len() {
        buffer.drain(..bytes);
    } else {
        *buffer = Vec::new();
    }
}
