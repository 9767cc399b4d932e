//! Joining and leaving a consumer group, and heartbeats.

use std::net::SocketAddr;

use mnode::{ConsumerSpec, Heartbeat};
use model::{Code, ConsumerId, Error, Result, TopicId, VgroupId};
use proto::v1;

use super::wire;
use crate::engine::Engine;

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
    if request.topics.is_empty() {
        return if is_member { engine.mnode.unsubscribe(consumer).await } else { Ok(()) };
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
    let reset = engine.mnode.assignment(consumer).await?.offset_reset;
    let reports = request.progress.into_iter().map(|report| (VgroupId(report.vgroup), report)).collect();
    let checked = engine.router.scatter(reports, |vnode, reports: Vec<v1::Progress>| async move {
        let end = vnode.log_end().await?.0;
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
    consumer: ConsumerId,
    topic: TopicId,
    group: &str,
    vgroup: VgroupId,
) -> String {
    let assignment = engine.mnode.assignment(consumer).await.ok();
    let mut subscribed = assignment.iter().flat_map(|assignment| &assignment.topics);
    match subscribed.find(|assigned| assigned.topic.id == topic) {
        Some(assigned) => format!("topic={} group={group} vgroup={vgroup}", assigned.topic.name),
        None => format!("topic_id={topic} group={group} vgroup={vgroup}"),
    }
}
