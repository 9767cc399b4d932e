//! The actions on positions and committed offsets.

use client::{Consumer, VgroupAssignment};
use model::{Code, Error, Result};
use serde::Deserialize;
use serde_json::json;

use super::member::Member;
use crate::ws::reply::Reply;
use crate::ws::request::Request;

/// [`Code::NoCommitted`] as TDengine's negative 32-bit code.
const NOT_COMMITTED: i64 = i32::MIN as i64 + Code::NoCommitted.number() as i64;

#[derive(Deserialize)]
struct Offset {
    topic: String,
    vgroup_id: u32,
    offset: i64,
}

#[derive(Deserialize)]
struct Vgroups {
    topic_vgroup_ids: Option<Vec<Vgroup>>,
}

#[derive(Deserialize)]
struct Vgroup {
    topic: String,
    vgroup_id: u32,
}

/// Commits what the client has received of all vgroups.
pub(super) async fn commit(member: &Member, request: &Request) -> Result<Reply> {
    // Naming the last message commits it even if it was not fetched. Any other id is ignored.
    let _ =
        member.delivery.lock().with_part(&member.consumer, request.resource, |held| held.is_received = true);
    member.consumer.commit_all_sync().await?;
    Ok(json!({ "message_id": request.resource }).into())
}

pub(super) async fn commit_offset(consumer: &Consumer, request: &Request) -> Result<Reply> {
    let Offset { topic, vgroup_id, offset } = request.args()?;
    if let Err(error) = consumer.commit_offset_sync(&topic, vgroup_id, offset).await {
        load_wal_ranges_after(error, consumer, &topic).await?;
        consumer.commit_offset_sync(&topic, vgroup_id, offset).await?;
    }
    Ok(json!({ "topic": topic, "vgroup_id": vgroup_id, "offset": offset }).into())
}

pub(super) async fn seek(consumer: &Consumer, request: &Request) -> Result<Reply> {
    let Offset { topic, vgroup_id, offset } = request.args()?;
    if let Err(error) = consumer.seek(&topic, vgroup_id, offset) {
        load_wal_ranges_after(error, consumer, &topic).await?;
        consumer.seek(&topic, vgroup_id, offset)?;
    }
    Ok(Reply::done())
}

/// Prepares a second attempt if `error` may come from a missing or stale WAL range, and otherwise returns `error`.
///
/// The Rust connector seeks right after it subscribes and ignores a failure, so no poll may be required first. Only the
/// server knows whether an offset below the WAL's start misses a message, and a poll does not ask it.
async fn load_wal_ranges_after(error: Error, consumer: &Consumer, topic: &str) -> Result<()> {
    if !matches!(error.code(), Code::NeedAssignment | Code::OffsetOutOfRange) {
        return Err(error);
    }
    match consumer.assignment(topic).await {
        // The ranges are loaded, and the vgroup in its snapshot may be another one.
        Err(error) if error.code() == Code::SnapshotMode => Ok(()),
        other => other.map(drop),
    }
}

pub(super) async fn committed(consumer: &Consumer, request: &Request) -> Result<Reply> {
    let mut offsets = Vec::new();
    for Vgroup { topic, vgroup_id } in request.args::<Vgroups>()?.topic_vgroup_ids.unwrap_or_default() {
        offsets.push(match consumer.committed(&topic, vgroup_id).await {
            Err(error) if error.code() == Code::NoCommitted => NOT_COMMITTED,
            other => other?,
        });
    }
    Ok(json!({ "committed": offsets }).into())
}

pub(super) async fn position(member: &Member, request: &Request) -> Result<Reply> {
    let mut positions = Vec::new();
    for Vgroup { topic, vgroup_id } in request.args::<Vgroups>()?.topic_vgroup_ids.unwrap_or_default() {
        if let Err(error) = member.consumer.position(&topic, vgroup_id) {
            load_wal_ranges_after(error, &member.consumer, &topic).await?;
        }
        positions.push(member.delivery.lock().position(&member.consumer, &topic, vgroup_id)?);
    }
    Ok(json!({ "position": positions }).into())
}

/// Each `offset` is the client's position. Like a message's offset, it follows the last message.
pub(super) async fn assignment(member: &Member, request: &Request) -> Result<Reply> {
    #[derive(Deserialize)]
    struct Args {
        topic: String,
    }
    let Args { topic } = request.args()?;
    let vgroups = member.consumer.assignment(&topic).await?;
    let describe = |assigned| {
        let VgroupAssignment { vgroup, current, begin, end } = assigned;
        // Meanwhile the vgroup may have been revoked, or a waiting poll may have passed `end`.
        let offset = member.delivery.lock().position(&member.consumer, &topic, vgroup).unwrap_or(current);
        json!({ "vgroup_id": vgroup, "offset": offset, "begin": begin, "end": end.max(offset) })
    };
    Ok(json!({ "assignment": Vec::from_iter(vgroups.into_iter().map(describe)) }).into())
}
