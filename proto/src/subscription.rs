//! The `Subscription` service as a Rust trait, so that a consumer and a server can meet without gRPC.

use std::fmt;

use async_trait::async_trait;
use futures::stream::BoxStream;
use model::Result;

use crate::v1;

/// The HTTP/2 path of the `Consume` call.
pub const CONSUME_PATH: &str = "/tidemark.v1.Subscription/Consume";

/// The calls of a consumer, made on behalf of one authenticated user.
///
/// The engine implements this directly, and the SDK implements it over gRPC. Each method is one attempt of the RPC of
/// the same name in `tidemark.proto`. All are idempotent, and retries are up to the caller. An error ends a stream.
#[async_trait]
pub trait SubscriptionService: fmt::Debug + Send + Sync {
    /// Replaces the consumer's set of topics. An empty set leaves the group.
    async fn subscribe(&self, request: v1::SubscribeRequest) -> Result<()>;

    /// Keeps the consumer in its group and reports its positions.
    async fn heartbeat(&self, request: v1::HeartbeatRequest) -> Result<v1::HeartbeatResponse>;

    /// Yields the current assignment, then each change.
    async fn watch_assignment(
        &self,
        request: v1::WatchAssignmentRequest,
    ) -> Result<BoxStream<'static, Result<v1::Assignment>>>;

    /// Pushes messages within the credit that `requests` grants. The first request must be `Open`.
    async fn consume(
        &self,
        requests: BoxStream<'static, v1::ConsumeRequest>,
    ) -> Result<BoxStream<'static, Result<v1::ConsumeResponse>>>;

    /// Commits offsets and returns a result for each.
    async fn commit(&self, request: v1::CommitRequest) -> Result<v1::CommitResponse>;

    /// Confirms that the consumer has stopped processing its revoked vgroups.
    async fn release(&self, request: v1::ReleaseRequest) -> Result<()>;

    /// Returns committed offsets and WAL ranges.
    async fn offsets(&self, request: v1::OffsetsRequest) -> Result<v1::OffsetsResponse>;
}
