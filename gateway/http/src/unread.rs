//! Counts the output that a client does not read against the node's budget for clients.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use engine::ClientAccount;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use model::Error;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The transport above TLS, where a write offers all that HTTP or a WebSocket has buffered. A blocked write fails if
/// its connection is evicted.
pub(crate) struct CountUnread<T> {
    inner: T,
    account: ClientAccount,
    /// The size of the blocked write.
    blocked: Option<(usize, BoxFuture<'static, Error>)>,
}

impl<T> CountUnread<T> {
    pub const fn new(inner: T, account: ClientAccount) -> Self {
        Self { inner, account, blocked: None }
    }
}

impl<T: AsyncRead + Unpin> AsyncRead for CountUnread<T> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_read(cx, buffer)
    }
}

impl<T: AsyncWrite + Unpin> AsyncWrite for CountUnread<T> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, data: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(data)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        data: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let Self { inner, account, blocked } = self.get_mut();
        let written = Pin::new(inner).poll_write_vectored(cx, data);
        if written.is_ready() {
            *blocked = None;
            return written;
        }
        let bytes: usize = data.iter().map(|slice| slice.len()).sum();
        blocked.take_if(|(counted, _)| *counted != bytes);
        let (_, evicted) = blocked.get_or_insert_with(|| (bytes, account.hold_unread(bytes)));
        let reason = ready!(evicted.poll_unpin(cx));
        *blocked = None;
        Poll::Ready(Err(io::Error::other(reason)))
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use engine::ClientMemory;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex};

    use super::*;

    const MIB: usize = 1 << 20;

    #[tokio::test]
    async fn output_counts_while_it_is_blocked_and_fails_past_the_budget() {
        let memory = ClientMemory::new(2 * MIB);
        let (server, mut client) = duplex(MIB);
        let mut server = CountUnread::new(server, memory.account("test"));
        let (response, mut received) = (vec![7; 4 * MIB], vec![0; MIB]);

        let mut write = Box::pin(server.write_all(&response[..2 * MIB]));
        assert!(write.as_mut().now_or_never().is_none());
        assert_eq!(memory.used_bytes(), MIB);
        client.read_exact(&mut received).await.unwrap();
        write.await.unwrap();
        assert_eq!(memory.used_bytes(), 0);

        let error = server.write_all(&response).await.unwrap_err();
        assert!(error.to_string().contains("limit_bytes"), "{error}");
        assert_eq!(memory.used_bytes(), 0);
    }
}
