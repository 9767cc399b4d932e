//! The group coordinator. It runs on the mnode's leader, and stores each generation there for its successor. Other nodes answer
//! NOT_COORDINATOR, or `forward` the requests if the leader has no listener.
//!
//! For each topic of a group it holds a [`mnode::KafkaLease`], which makes it the only member of the Tidemark group, and commits
//! with that member's tokens. Generations fence clients, and the vgroups fence an old coordinator.
//!
//! `membership`, `offsets`, `offset_delete` and `admin` answer the requests. `registry` has the `active` groups, and each of
//! those runs the state machine in `state` and stores its `starts`. `unused` drops throw-away groups.

mod active;
mod admin;
mod consumer_protocol;
mod forward;
mod member;
mod membership;
mod offset_delete;
mod offsets;
mod outages;
mod registry;
mod stand_in;
mod starts;
mod state;
mod unused;

use self::membership::{JoinGroup, LeaveGroup, MemberRequest, SyncGroup};
use self::offset_delete::OffsetDelete;
use self::offsets::{OffsetCommit, OffsetFetch};
pub(crate) use self::registry::Groups;
use crate::api::Api;
use crate::codec::{Decoded, Malformed, Reader, Writer};
use crate::request::Request;

enum Call<'a> {
    Join(JoinGroup<'a>),
    Sync(SyncGroup<'a>),
    Heartbeat(MemberRequest<'a>),
    Leave(LeaveGroup<'a>),
    Commit(OffsetCommit<'a>),
    Offsets(OffsetFetch<'a>),
    DeleteOffsets(OffsetDelete<'a>),
    /// With the wanted states. None means all.
    List(Vec<&'a str>),
    Describe(Vec<&'a str>),
    Delete(Vec<&'a str>),
}

impl<'a> Call<'a> {
    fn decode(api: Api, version: i16, r: &mut Reader<'a>) -> Decoded<Self> {
        Ok(match api {
            Api::JoinGroup => Self::Join(JoinGroup::decode(version, r)?),
            Api::SyncGroup => Self::Sync(SyncGroup::decode(version, r)?),
            Api::Heartbeat => Self::Heartbeat(MemberRequest::decode(version >= 3, r)?),
            Api::LeaveGroup => Self::Leave(LeaveGroup::decode(version, r)?),
            Api::OffsetCommit => Self::Commit(OffsetCommit::decode(version, r)?),
            Api::OffsetFetch => Self::Offsets(OffsetFetch::decode(r)?),
            Api::OffsetDelete => Self::DeleteOffsets(OffsetDelete::decode(r)?),
            Api::ListGroups => Self::List(if version >= 4 { r.array(Reader::string)? } else { Vec::new() }),
            Api::DescribeGroups => Self::Describe(r.array(Reader::string)?),
            Api::DeleteGroups => Self::Delete(r.array(Reader::string)?),
            _ => return Err(Malformed("the request is not about groups")),
        })
    }

    /// The version from which the response begins with the throttle time.
    const fn throttled_since(&self) -> i16 {
        match self {
            Self::Delete(_) => 0,
            Self::Sync(_) | Self::Heartbeat(_) | Self::Leave(_) | Self::List(_) | Self::Describe(_) => 1,
            Self::Join(_) => 2,
            Self::Commit(_) | Self::Offsets(_) => 3,
            // It follows the error code.
            Self::DeleteOffsets(_) => i16::MAX,
        }
    }
}

impl Groups {
    /// Answers a request about a group or its offsets. JoinGroup and SyncGroup may be cancelled.
    pub async fn handle(&self, request: &Request, out: &mut Writer) -> Decoded<()> {
        // A malformed request fails on the leader, and then here, which closes its connection.
        let Some(response) = self.forward(request).await else {
            return self.handle_here(request, out).await;
        };
        out.raw(&response);
        Ok(())
    }

    async fn handle_here(&self, request: &Request, out: &mut Writer) -> Decoded<()> {
        let call = Call::decode(request.api, request.version, &mut request.reader())?;
        if request.version >= call.throttled_since() {
            out.i32(0);
        }
        match call {
            Call::Join(join) => join.answer(self, request, out).await,
            Call::Sync(sync) => sync.answer(self, request, out).await,
            Call::Heartbeat(member) => membership::heartbeat(self, request, &member, out).await,
            Call::Leave(leave) => leave.answer(self, request, out).await,
            Call::Commit(commit) => commit.answer(self, request, out).await,
            Call::Offsets(fetch) => fetch.answer(self, request, out).await,
            Call::DeleteOffsets(delete) => delete.answer(self, request, out).await,
            Call::List(states) => admin::list(self, request, &states, out).await,
            Call::Describe(names) => admin::describe(self, request, names, out).await,
            Call::Delete(names) => admin::delete(self, request, names, out).await,
        }
        Ok(())
    }
}

/// Decodes a request, and the subscriptions and assignments in it.
#[cfg(test)]
pub(crate) fn decode(api: Api, version: i16, body: &[u8]) -> Decoded<()> {
    match Call::decode(api, version, &mut Reader::with_layout(body, api.is_flexible(version)))? {
        Call::Join(join) => drop(join.topic_names()),
        Call::Sync(sync) => {
            for (_, assignment) in sync.assignments {
                consumer_protocol::assigned_partitions(assignment, "t");
            }
        }
        _ => {}
    }
    Ok(())
}
