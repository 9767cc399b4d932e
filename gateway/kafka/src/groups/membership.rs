//! JoinGroup, SyncGroup, Heartbeat and LeaveGroup.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::try_join_all;
use model::LogLimit;
use model::cold::ColdCollect as _;
use tokio::time::Instant;

use super::active::new_member_id;
use super::consumer_protocol::{CONSUMER, subscribed_topics};
use super::member::Profile;
use super::registry::{Groups, in_time, topic_error};
use super::state::{Join, Joined, MEMBERS_MAX, Reply, Sender};
use crate::codec::{Decoded, Reader, Writer};
use crate::errors::ErrorCode;
use crate::request::{Client, Request};
use crate::topics::{self, Topic};

const SESSION_TIMEOUTS_MS: RangeInclusive<u64> = 1_000..=1_800_000;
/// Clients send their `max.poll.interval.ms` as the rebalance timeout. It is limited to a day.
const REBALANCE_TIMEOUT_MS_MAX: u64 = 86_400_000;
const PROTOCOLS_MAX: usize = 32;
const CLIENT_ID_BYTES_MAX: usize = 255;

/// The fields with which a member's request begins.
pub(super) struct MemberRequest<'a> {
    pub group: &'a str,
    generation: i32,
    member_id: &'a str,
    instance_id: Option<&'a str>,
}

impl<'a> MemberRequest<'a> {
    pub fn decode(has_instance_id: bool, r: &mut Reader<'a>) -> Decoded<Self> {
        let (group, generation, member_id) = (r.string()?, r.i32()?, r.string()?);
        let instance_id = if has_instance_id { instance_id(r)? } else { None };
        Ok(Self { group, generation, member_id, instance_id })
    }

    /// Of a client that is not a member.
    pub const fn from_outside(group: &'a str) -> Self {
        Self { group, generation: -1, member_id: "", instance_id: None }
    }

    pub fn sender(&self, request: &'a Request) -> Sender<'a> {
        let &Self { generation, member_id, instance_id, .. } = self;
        Sender { user: &request.client.session.user, member_id, instance_id, generation }
    }
}

/// Some clients send an empty string for none.
fn instance_id<'a>(r: &mut Reader<'a>) -> Decoded<Option<&'a str>> {
    Ok(r.nullable_string()?.filter(|id| !id.is_empty()))
}

pub(super) struct JoinGroup<'a> {
    group: &'a str,
    session_timeout_ms: i32,
    rebalance_timeout_ms: i32,
    member_id: &'a str,
    instance_id: Option<&'a str>,
    protocol_type: &'a str,
    protocols: Vec<(&'a str, &'a [u8])>,
}

impl<'a> JoinGroup<'a> {
    pub fn decode(version: i16, r: &mut Reader<'a>) -> Decoded<Self> {
        let (group, session_timeout_ms) = (r.string()?, r.i32()?);
        Ok(Self {
            group,
            session_timeout_ms,
            rebalance_timeout_ms: if version >= 1 { r.i32()? } else { session_timeout_ms },
            member_id: r.string()?,
            instance_id: if version >= 5 { instance_id(r)? } else { None },
            protocol_type: r.string()?,
            protocols: r.array(|r| Ok((r.string()?, r.bytes()?)))?,
        })
    }

    pub fn topic_names(&self) -> BTreeSet<&'a str> {
        self.protocols.iter().flat_map(|&(_, subscription)| subscribed_topics(subscription)).cold_collect()
    }

    pub async fn answer(self, groups: &Groups, request: &Request, out: &mut Writer) {
        let client_id = request.client_id.as_str();
        let client_id =
            client_id.get(..client_id.floor_char_boundary(CLIENT_ID_BYTES_MAX)).unwrap_or_default();
        let new_id = new_member_id(client_id);
        let (code, joined) = match self.join(groups, request, client_id, &new_id).await {
            Ok(joined) => (ErrorCode::None, joined),
            Err(code) => {
                let code = groups.confirmed(code).await;
                let member_id =
                    if code == ErrorCode::MemberIdRequired { new_id } else { self.member_id.into() };
                (code, Joined { generation: -1, member_id, ..Joined::default() })
            }
        };
        out.error(code).i32(joined.generation).string(&joined.protocol).string(&joined.leader);
        out.string(&joined.member_id).array(joined.members, |out, (id, instance_id, subscription)| {
            out.string(&id);
            if request.version >= 5 {
                out.nullable_string(instance_id.as_deref());
            }
            out.bytes(&subscription);
        });
    }

    async fn join(
        &self,
        groups: &Groups,
        request: &Request,
        client_id: &str,
        new_id: &str,
    ) -> Result<Joined, ErrorCode> {
        groups.check(self.group)?;
        let (profile, topics) = self.profile(&request.client, client_id)?;
        let group =
            if self.member_id.is_empty() { groups.open(self.group) } else { groups.find(self.group) }?;
        group.check_privileges(&profile)?;
        if self.member_id.is_empty() && group.with(|group, _| group.generation() == 0) {
            groups.make_room();
        }
        // Before the client gets partitions, so that no earlier coordinator can still move their offsets.
        let mut leases = Vec::new();
        for topic in &topics {
            leases.push(in_time(group.lease(&topic.info)).await?);
        }
        in_time(try_join_all(Vec::from_iter(leases.iter().map(|lease| lease.ready())))).await?;
        let new_topics = group.new_topics_of(self.member_id);
        for topic in &topics {
            let is_shared = topic.metadata.kafka().mapping(&topic.info.name).is_some();
            // The member has read the name as an empty partition, so `latest` would skip the rows written since.
            if is_shared && new_topics.contains(&topic.info.id) {
                group.start_at_first_message(topic.info.id);
            }
        }
        let (member_id, new_id) = (self.member_id.to_owned(), new_id.to_owned());
        let waiting = group.join(Join { member_id, new_id, confirms_id: request.version >= 4, profile })?;
        group.store_starts(&request.client);
        match waiting.reply().await {
            Reply::Joined(joined) => group.store().await.map(|()| joined),
            Reply::Refused(code) => Err(code),
            Reply::Assigned(_) => Err(ErrorCode::UnknownServerError),
        }
    }

    fn profile(&self, client: &Client, client_id: &str) -> Result<(Profile, Vec<Topic>), ErrorCode> {
        let session_timeout_ms = u64::try_from(self.session_timeout_ms).unwrap_or(0);
        if !SESSION_TIMEOUTS_MS.contains(&session_timeout_ms) {
            return Err(ErrorCode::InvalidSessionTimeout);
        }
        if self.protocol_type != CONSUMER || !(1..=PROTOCOLS_MAX).contains(&self.protocols.len()) {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        let topics = readable_topics(client, &self.topic_names())?;
        let rebalance_timeout_ms = u64::try_from(self.rebalance_timeout_ms).unwrap_or(session_timeout_ms);
        let owned = |&(name, bytes): &(&str, &[u8])| (name.to_owned(), Bytes::copy_from_slice(bytes));
        let profile = Profile {
            user: Arc::clone(&client.session.user),
            client_id: client_id.to_owned(),
            peer: client.peer,
            instance_id: self.instance_id.map(str::to_owned),
            session_timeout_ms,
            rebalance_timeout_ms: rebalance_timeout_ms
                .clamp(*SESSION_TIMEOUTS_MS.start(), REBALANCE_TIMEOUT_MS_MAX),
            protocols: self.protocols.iter().map(owned).collect(),
            topics: topics.iter().map(|topic| topic.info.id).cold_collect(),
        };
        Ok((profile, topics))
    }
}

/// Clients also subscribe to topics that do not exist yet, so those are left out. A user who can read none is refused.
fn readable_topics(client: &Client, names: &BTreeSet<&str>) -> Result<Vec<Topic>, ErrorCode> {
    static LIMIT: LogLimit = LogLimit::new(1, std::time::Duration::from_secs(10));
    let mut readable = Vec::new();
    for name in names {
        match topics::readable(client, name).map_err(topic_error) {
            Ok(topic) => readable.push(topic),
            Err(ErrorCode::CoordinatorLoadInProgress) => return Err(ErrorCode::CoordinatorLoadInProgress),
            Err(_) => {}
        }
    }
    if readable.is_empty()
        && let Some(&name) = names.iter().find(|name| topics::mapping(client, name).is_some())
        && LIMIT.allows(Instant::now().into_std())
    {
        tracing::warn!(
            peer = %client.peer,
            name,
            "a Kafka client gets no messages from a mapping: run CREATE TOPIC on its table, and grant SUBSCRIBE"
        );
    }
    let is_allowed = !readable.is_empty()
        || client.engine.metadata().privileges(&client.session.user).is_super()
        // A pattern that matches no topic yet.
        || (names.iter().all(|name| topics::is_empty(client, name)) && !topics::all_readable(client).is_empty());
    if is_allowed { Ok(readable) } else { Err(ErrorCode::GroupAuthorizationFailed) }
}

pub(super) struct SyncGroup<'a> {
    member: MemberRequest<'a>,
    pub assignments: Vec<(&'a str, &'a [u8])>,
}

impl<'a> SyncGroup<'a> {
    pub fn decode(version: i16, r: &mut Reader<'a>) -> Decoded<Self> {
        let member = MemberRequest::decode(version >= 3, r)?;
        Ok(Self { member, assignments: r.array(|r| Ok((r.string()?, r.bytes()?)))? })
    }

    pub async fn answer(self, groups: &Groups, request: &Request, out: &mut Writer) {
        let (code, assignment) = match self.sync(groups, request).await {
            Ok(assignment) => (ErrorCode::None, assignment),
            Err(code) => (groups.confirmed(code).await, Bytes::new()),
        };
        out.error(code).bytes(&assignment);
    }

    async fn sync(&self, groups: &Groups, request: &Request) -> Result<Bytes, ErrorCode> {
        let group = groups.find(self.member.group)?;
        let waiting = group.sync(self.member.sender(request), &self.assignments)?;
        match waiting.reply().await {
            Reply::Assigned(assignment) => group.store().await.map(|()| assignment),
            Reply::Refused(code) => Err(code),
            Reply::Joined(_) => Err(ErrorCode::UnknownServerError),
        }
    }
}

pub(super) async fn heartbeat(
    groups: &Groups,
    request: &Request,
    member: &MemberRequest<'_>,
    out: &mut Writer,
) {
    let outcome = groups.find(member.group).and_then(|group| {
        group.heartbeat(member.sender(request)).map(|()| group.store_starts(&request.client))
    });
    // Every refusal makes the member join again. Success needs no barrier, because a deposed leader soon steps down.
    let outcome = if outcome.is_ok() { outcome } else { groups.confirm().await.and(outcome) };
    out.error(outcome.err().unwrap_or(ErrorCode::None));
}

pub(super) struct LeaveGroup<'a> {
    group: &'a str,
    /// The id and instance id of each.
    members: Vec<(&'a str, Option<&'a str>)>,
}

impl<'a> LeaveGroup<'a> {
    pub fn decode(version: i16, r: &mut Reader<'a>) -> Decoded<Self> {
        let group = r.string()?;
        let members = match version {
            ..3 => vec![(r.string()?, None)],
            _ => r.array(|r| Ok((r.string()?, r.nullable_string()?)))?,
        };
        Ok(Self { group, members })
    }

    pub async fn answer(self, groups: &Groups, request: &Request, out: &mut Writer) {
        let (code, codes) = match self.leave(groups, &request.client.session.user).await {
            Ok(codes) => (ErrorCode::None, codes),
            Err(code) => (code, Vec::new()),
        };
        if request.version < 3 {
            out.error(codes.first().copied().unwrap_or(code));
            return;
        }
        out.error(code).array(self.members.into_iter().zip(codes), |out, ((id, instance_id), code)| {
            out.string(id).nullable_string(instance_id).error(code);
        });
    }

    async fn leave(&self, groups: &Groups, user: &str) -> Result<Vec<ErrorCode>, ErrorCode> {
        groups.check(self.group)?;
        if self.members.len() > MEMBERS_MAX {
            return Err(ErrorCode::InvalidRequest);
        }
        let Some(group) = groups.get(self.group).filter(|group| group.is_visible_to(user)) else {
            return Ok(vec![ErrorCode::UnknownMemberId; self.members.len()]);
        };
        let codes = Vec::from_iter(self.members.iter().map(|&(member_id, instance_id)| {
            let instance_id = instance_id.filter(|id| !id.is_empty());
            let sender = Sender { user, member_id, instance_id, generation: -1 };
            group.with(|group, now_ms| group.leave(sender, now_ms)).err().unwrap_or(ErrorCode::None)
        }));
        // Otherwise a restart would bring the members back for the length of their sessions.
        group.store().await.map(|()| codes)
    }
}
