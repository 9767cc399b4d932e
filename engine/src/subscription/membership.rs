//! Joining and leaving a consumer group, and heartbeats.

use std::net::SocketAddr;
use std::time::Duration;

use mnode::{ConsumerSpec, Heartbeat, OffsetReset};
use model::{Code, ConsumerId, Error, Result, TopicId, VgroupId};
use proto::v1;
use tokio::time::timeout;

use super::{start_offsets, wire};
use crate::engine::Engine;

/// How long a heartbeat waits for a vgroup's WAL end. A vgroup without a leader must not make the consumer time out.
const LOG_END_WAIT: Duration = Duration::from_millis(500);

/// A user can act only for their own consumers. Those of others appear not to exist.
pub(super) async fn require_owner(engine: &Engine, user: &str, consumer: ConsumerId) -> Result<()> {
    let owner = engine.mnode.consumer_owner(user, consumer).await?;
    if owner == user { Ok(()) } else { Err(Error::of(Code::ConsumerNotExist)) }
}

pub(super) async fn subscribe(
    engine: &Engine,
    user: &str,
    peer: Option<SocketAddr>,
    request: v1::SubscribeRequest,
) -> Result<()> {
    let consumer = ConsumerId(request.consumer);
    let is_member = match require_owner(engine, user, consumer).await {
        Ok(()) => true,
        Err(error) if error.code() == Code::ConsumerNotExist => false,
        Err(error) => return Err(error),
    };
    // Stored now, because the consumer cannot commit in a vgroup after giving it up.
    if is_member && let Some(starts) = engine.streams.starts(consumer) {
        start_offsets::store(engine, &starts).await;
    }
    if request.topics.is_empty() {
        return match (is_member, request.is_abandoned) {
            (true, true) => engine.mnode.abandon(consumer).await,
            (true, false) => engine.mnode.unsubscribe(consumer).await,
            (false, _) => Ok(()),
        };
    }
    let spec = ConsumerSpec {
        id: consumer,
        parameters: wire::parameters(&request),
        group: request.group,
        client_id: request.client_id,
        user: user.to_owned(),
        host: request.host,
        end_point: peer.map_or_else(String::new, |peer| peer.to_string()),
    };
    engine.mnode.subscribe(spec, request.topics).await
}

/// Forwards a heartbeat to the mnode, without the positions that lie past the end of their WAL.
pub(super) async fn heartbeat(
    engine: &Engine,
    user: &str,
    request: v1::HeartbeatRequest,
) -> Result<v1::HeartbeatResponse> {
    let consumer = ConsumerId(request.consumer);
    require_owner(engine, user, consumer).await?;
    // The reset policy is needed only to display the offset of a vgroup without a position.
    let reset = match request.progress.iter().any(|report| report.position.is_none()) {
        true => engine.mnode.assignment(consumer).await?.offset_reset,
        false => OffsetReset::default(),
    };
    let reports = request.progress.into_iter().map(|report| (VgroupId(report.vgroup), report)).collect();
    let checked = engine.router.scatter(reports, |vnode, reports: Vec<v1::Progress>| async move {
        let end = timeout(LOG_END_WAIT, vnode.log_end()).await.map_err(|_| Error::of(Code::NotLeader))??.0;
        let is_valid = |report: &v1::Progress| report.end <= end && report.position <= Some(end);
        Ok(reports
            .iter()
            .map(|report| is_valid(report).then(|| wire::position_report(reset, report)))
            .collect())
    });
    let places = checked.await.into_iter().flatten().flatten().collect();
    let reply = engine.mnode.heartbeat(Heartbeat { consumer, polled: request.polled, places }).await?;
    Ok(v1::HeartbeatResponse { denied_topics: reply.denied.iter().map(|topic| topic.0).collect() })
}

/// The `name=value` fields for a consumer's error. A topic that it has not subscribed to is given by id, because the user
/// may not be allowed to see its name.
pub(super) async fn error_context(
    engine: &Engine,
    user: &str,
    consumer: ConsumerId,
    topic: TopicId,
    group: &str,
    vgroup: VgroupId,
) -> String {
    let checked = engine.mnode.check_consume(user, consumer, &[topic]).await;
    let refusal = checked.and_then(|results| results.into_iter().collect::<Result<()>>()).err();
    let is_subscribed = refusal.is_none_or(|error| error.code() == Code::NoPrivilege);
    match engine.cache.catalog().topic_by_id(topic).filter(|_| is_subscribed) {
        Some(topic) => format!("topic={} group={group} vgroup={vgroup}", topic.name),
        None => format!("topic_id={topic} group={group} vgroup={vgroup}"),
    }
}
