//! What peers send each other.

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use model::{Code, DnodeId, Error, Result};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// The receiver of a peer call other than Raft's. The numbers are on the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Service {
    Join = 1,
    Host = 3,
    Control = 4,
    Vnode = 5,
    Mnode = 6,
    Mqtt = 7,
    Leader = 8,
    Backup = 9,
    Sweep = 10,
}

/// The callee's side of a [`Service`]. A call's future is dropped when the caller goes away.
pub(crate) trait PeerHandler: Send + Sync {
    fn call(&self, from: DnodeId, body: Bytes) -> BoxFuture<'_, Result<Bytes>>;

    fn stream(
        &self,
        _from: DnodeId,
        _requests: BoxStream<'static, Result<Bytes>>,
    ) -> BoxFuture<'_, Result<BoxStream<'static, Result<Bytes>>>> {
        Box::pin(async move { Err(malformed("the service has no streams")) })
    }
}

pub(crate) fn encode<T: Serialize>(value: &T) -> Result<Bytes> {
    let encoded = postcard::to_vec(value);
    encoded.map(Bytes::from).map_err(|e| Error::internal("cannot encode a peer message").caused_by(e))
}

pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T> {
    postcard::from_bytes(bytes).map_err(malformed)
}

/// Decodes a message, and the value that is sent after its end. That is the default if nothing follows.
pub(crate) fn decode_with_trailer<T: DeserializeOwned, A: DeserializeOwned + Default>(
    bytes: &[u8],
) -> Result<(T, A)> {
    let (message, rest) = postcard::take_from_bytes(bytes).map_err(malformed)?;
    Ok((message, if rest.is_empty() { A::default() } else { decode(rest)? }))
}

pub(crate) fn malformed(cause: impl std::fmt::Display) -> Error {
    Error::with(Code::BadRequest, format_args!("peer message: {cause}"))
        .hint("run the same release on every node")
}
