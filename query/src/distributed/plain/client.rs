//! Sends a plain scan to another node.

use std::sync::Arc;

use arrow::record_batch::RecordBatch;
use futures::future::BoxFuture;
use futures::stream::{self, BoxStream};
use futures::{FutureExt as _, StreamExt as _, TryFutureExt as _};
use http::uri::PathAndQuery;
use model::{DnodeId, Result};
use tonic::client::Grpc;
use tonic::{Request, Status, Streaming};
use tonic_prost::ProstCodec;

use super::format::decode_reply;
use crate::distributed::encoding::Encodings;
use crate::distributed::{Dnodes as _, WorkerConnection, failure};

type Replies = BoxStream<'static, Result<Vec<u8>, Status>>;
/// Resolves when the node is unreachable.
type Lost = BoxFuture<'static, ()>;
/// A batch, and what is left of the scan.
type Step = (RecordBatch, (Replies, Lost));

/// The batches of the encoded `request`. Dropping them cancels the scan.
pub(super) fn scan(
    dnodes: Arc<Encodings>,
    dnode: DnodeId,
    path: &'static str,
    request: Vec<u8>,
) -> BoxStream<'static, Result<RecordBatch>> {
    let replies: Replies = match dnodes.connection(dnode) {
        Ok(connection) => open(connection, path, request).try_flatten_stream().boxed(),
        Err(error) => return stream::iter([Err(error)]).boxed(),
    };
    let lost = async move { dnodes.lost(dnode).await }.boxed();
    stream::try_unfold((replies, lost), move |(replies, lost)| next(dnode, replies, lost)).boxed()
}

async fn open(
    connection: WorkerConnection,
    path: &'static str,
    request: Vec<u8>,
) -> Result<Streaming<Vec<u8>>, Status> {
    let mut client = Grpc::new(connection).max_decoding_message_size(usize::MAX);
    client.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
    let (path, codec) = (PathAndQuery::from_static(path), ProstCodec::<Vec<u8>, Vec<u8>>::default());
    Ok(client.server_streaming(Request::new(request), path, codec).await?.into_inner())
}

async fn next(dnode: DnodeId, mut replies: Replies, mut lost: Lost) -> Result<Option<Step>> {
    let reply = tokio::select! {
        biased;
        reply = replies.next() => reply,
        () = &mut lost => return Err(failure::lost(dnode, "the node is unreachable")),
    };
    let reply = reply.ok_or_else(|| failure::lost(dnode, "a scan ended early"))?;
    let reply = reply.map_err(|status| failure::lost(dnode, status.message()))?;
    Ok(decode_reply(&reply)?.map(|batch| (batch, (replies, lost))))
}
