//! Gives a reason to clients whose request line or headers are too large or malformed.
//!
//! hyper answers those by itself, without a body, and has no hook for it. So its response is replaced on the way out.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf as _, Bytes};
use model::{Code, Error};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::response::refusal_body;

/// The request line and headers.
pub(crate) const HEAD_BYTES_MAX: usize = 64 << 10;
/// hyper's default. Setting it would cost an allocation for each request.
const HEADERS_MAX: usize = 100;
/// The headers of hyper's own responses, up to the date. Those of the routes have a content type.
const BARE_HEADERS: &str = "connection: close\r\ncontent-length: 0\r\n";
const BARE_BYTES_MAX: usize = 256;

/// The transport below hyper.
pub(crate) struct Explained<T> {
    inner: T,
    /// The last write was cut short, so the next may start anywhere in a body or frame.
    is_resuming: bool,
    /// What is left to send of a replacement.
    unsent: Bytes,
}

impl<T: AsyncWrite + Unpin> Explained<T> {
    pub fn new(inner: T) -> Self {
        Self { inner, is_resuming: false, unsent: Bytes::new() }
    }

    fn poll_unsent(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.unsent.is_empty() {
            match ready!(Pin::new(&mut self.inner).poll_write(cx, &self.unsent))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                sent => self.unsent.advance(sent),
            }
        }
        Poll::Ready(Ok(()))
    }
}

/// The replacement for `bytes`, if they are one of hyper's own responses.
fn explain(bytes: &[u8]) -> Option<String> {
    if bytes.len() > BARE_BYTES_MAX || !bytes.starts_with(b"HTTP/1.") {
        return None;
    }
    let (status_line, headers) = str::from_utf8(bytes).ok()?.split_once("\r\n")?;
    let date = headers.strip_prefix(BARE_HEADERS)?;
    let error = match status_line.split(' ').nth(1)? {
        "431" => Error::with(
            Code::RequestTooLarge,
            format!("the request line and at most {HEADERS_MAX} headers may take {HEAD_BYTES_MAX} bytes"),
        )
        .hint("send fewer or shorter headers, and put long text in the body instead of the URL"),
        "400" => Error::with(Code::BadRequest, "the request line or a header is not valid HTTP/1.1")
            .hint("percent-encode spaces and other special characters in the URL"),
        _ => return None,
    };
    let body = refusal_body(&error);
    Some(format!(
        "{status_line}\r\nconnection: close\r\ncontent-type: application/json; charset=utf-8\r\n\
         content-length: {}\r\n{date}{body}",
        body.len()
    ))
}

impl<T: AsyncRead + Unpin> AsyncRead for Explained<T> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_read(cx, buffer)
    }
}

impl<T: AsyncWrite + Unpin> AsyncWrite for Explained<T> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, data: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(data)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        data: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_unsent(cx))?;
        if let ([only], false) = (data, self.is_resuming)
            && let Some(response) = explain(only)
        {
            self.unsent = response.into();
            return Poll::Ready(Ok(only.len()));
        }
        let sent = ready!(Pin::new(&mut self.inner).poll_write_vectored(cx, data))?;
        self.is_resuming = sent < data.iter().map(|slice| slice.len()).sum::<usize>();
        Poll::Ready(Ok(sent))
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_unsent(cx))?;
        Pin::new(&mut self.inner).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_unsent(cx))?;
        Pin::new(&mut self.inner).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    const BARE: &str =
        "HTTP/1.1 431 Too Large\r\nconnection: close\r\ncontent-length: 0\r\ndate: today\r\n\r\n";

    /// What a client receives of `text` through a pipe that takes 8 bytes at a time.
    async fn received(text: &str) -> String {
        let (near, mut far) = tokio::io::duplex(8);
        let (mut transport, mut received) = (Explained::new(near), String::new());
        let write = async {
            transport.write_all(text.as_bytes()).await.unwrap();
            transport.shutdown().await.unwrap();
        };
        tokio::join!(write, far.read_to_string(&mut received)).1.unwrap();
        received
    }

    #[tokio::test]
    async fn a_bare_refusal_gets_a_body() {
        let response = received(BARE).await;
        let (head, body) = response.split_once("\r\n\r\n").unwrap();
        assert!(head.ends_with(&format!("content-length: {}\r\ndate: today", body.len())), "{head}");
        assert!(body.contains("65536 bytes"), "{body}");
    }

    #[tokio::test]
    async fn the_same_text_in_a_result_is_not_changed() {
        let text = format!("8 bytes:{BARE}");
        assert_eq!(received(&text).await, text);
    }
}
