//! Sends a Raft message as the whole body of a peer call, in place of its gRPC request.
//!
//! Encoding and decoding that request would copy every replicated record twice more. The headers and the response stay
//! those of gRPC, so credentials, relays and errors work as for any other call.

use std::convert::Infallible;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use hyper::body::{Body as _, Frame};
use model::Result;
use parking_lot::Mutex;
use proto::MESSAGE_BYTES_MAX;
use proto::status::from_status;
use tonic::body::Body;
use tonic::codegen::http::{self, HeaderValue};

use super::wire::malformed;

/// Marks a call whose body is a Raft message.
const HEADER: &str = "x-tidemark-raft";
/// A gRPC message of no bytes.
const EMPTY_REQUEST: &[u8] = &[0; 5];

/// The extension of a request that has the parts of the message to send.
#[derive(Clone)]
pub(super) struct Outgoing(pub Vec<Bytes>);

/// The extension of a request that has the unread message.
#[derive(Clone)]
pub(super) struct Incoming(Arc<Mutex<Body>>);

/// Makes the [`Outgoing`] message of a request its body, if it has one.
pub(super) fn attach(request: &mut http::Request<Body>) {
    if let Some(Outgoing(parts)) = request.extensions_mut().remove::<Outgoing>() {
        request.headers_mut().insert(HEADER, HeaderValue::from_static("1"));
        *request.body_mut() = Body::new(Parts(parts.into_iter()));
    }
}

/// Reverses [`attach`], and leaves an [`Incoming`]. Reads nothing, because the caller is not yet authenticated.
pub(super) fn detach(request: &mut http::Request<Body>) {
    if request.headers().contains_key(HEADER) {
        let empty = Body::new(Parts(vec![Bytes::from_static(EMPTY_REQUEST)].into_iter()));
        let body = std::mem::replace(request.body_mut(), empty);
        request.extensions_mut().insert(Incoming(Arc::new(Mutex::new(body))));
    }
}

impl Incoming {
    /// The message, in the parts in which it arrives.
    pub async fn read(self) -> Result<Vec<Bytes>> {
        let mut body = std::mem::replace(&mut *self.0.lock(), Body::empty());
        let (mut parts, mut bytes) = (Vec::new(), 0);
        while let Some(frame) = poll_fn(|context| Pin::new(&mut body).poll_frame(context)).await {
            let part = frame.map_err(|status| from_status(&status))?.into_data().unwrap_or_default();
            bytes += part.len();
            if bytes > MESSAGE_BYTES_MAX {
                return Err(malformed(format_args!("bytes={bytes} bytes_max={MESSAGE_BYTES_MAX}")));
            }
            if !part.is_empty() {
                parts.push(part);
            }
        }
        Ok(parts)
    }
}

struct Parts(std::vec::IntoIter<Bytes>);

impl hyper::body::Body for Parts {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        Poll::Ready(self.get_mut().0.next().map(|part| Ok(Frame::data(part))))
    }

    fn is_end_stream(&self) -> bool {
        self.0.as_slice().is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn transfer(parts: Vec<Bytes>) -> Result<Vec<Bytes>> {
        let mut request = http::Request::new(Body::empty());
        request.extensions_mut().insert(Outgoing(parts));
        attach(&mut request);
        detach(&mut request);
        request.extensions_mut().remove::<Incoming>().unwrap().read().await
    }

    #[tokio::test]
    async fn a_message_arrives_whole_unless_it_is_too_large() {
        let part = Bytes::from(vec![7; 1 << 20]);
        let parts = vec![Bytes::from("header"), part.clone()];
        assert_eq!(transfer(parts.clone()).await.unwrap(), parts);
        assert!(transfer(vec![part; (MESSAGE_BYTES_MAX >> 20) + 1]).await.is_err());
    }
}
