//! ListGroups, DescribeGroups and DeleteGroups. A group that the user may not see is answered like one that does not exist.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::Code;

use super::active::ActiveGroup;
use super::consumer_protocol::CONSUMER;
use super::registry::{Groups, group_error, in_time};
use super::state::{Group, Phase};
use crate::codec::Writer;
use crate::errors::ErrorCode;
use crate::request::{Client, Request};

/// The protocol type of a group with native members.
const NATIVE: &str = "tidemark";
/// In place of the authorized operations, which are not reported.
const OPERATIONS_OMITTED: i32 = i32::MIN;

/// The topics of each group.
type Stored = BTreeMap<String, BTreeSet<String>>;

/// The groups in the mnode, on the topics that the user may see. Those of integrations and queues are left out.
pub(super) async fn stored_groups(client: &Client) -> Result<Stored, ErrorCode> {
    let rows = in_time(client.engine.mnode().subscriptions(&client.session.user)).await?;
    let (metadata, mut groups) = (client.engine.metadata(), Stored::new());
    for row in rows.into_iter().filter(|row| !metadata.is_managed_group(&row.group)) {
        groups.entry(row.group).or_default().insert(row.topic);
    }
    Ok(groups)
}

/// The group, if it has Kafka members and the user may see it.
pub(super) fn visible(groups: &Groups, client: &Client, name: &str) -> Option<Arc<ActiveGroup>> {
    let group = groups.get(name).filter(|group| group.is_visible_to(&client.session.user))?;
    group.with(|group, _| !group.members().is_empty()).then_some(group)
}

/// Clients ask every broker and join the lists, so only the coordinator lists groups.
pub(super) async fn list(groups: &Groups, request: &Request, wanted: &[&str], out: &mut Writer) {
    let client = &*request.client;
    let known = match groups.engine.mnode().kafka_term() {
        Ok(_) => known_groups(client).await,
        Err(_) => Ok(Default::default()),
    };
    out.error(known.as_ref().err().copied().unwrap_or(ErrorCode::None));
    let (stored, with_members) = known.unwrap_or_default();
    let mut states = BTreeMap::new();
    for name in stored.into_keys() {
        let state = if with_members.contains(&name) { "Stable" } else { "Empty" };
        states.insert(name, state);
    }
    for name in groups.names() {
        if let Some(group) = visible(groups, client, &name) {
            states.insert(name, group.with(|group, _| state_of(group)));
        }
    }
    let wanted = BTreeSet::from_iter(wanted.iter().map(|state| state.trim().to_ascii_lowercase()));
    states.retain(|_, state| wanted.is_empty() || wanted.contains(&state.to_ascii_lowercase()));
    out.array(states, |out, (name, state)| {
        out.string(&name).string(CONSUMER);
        if request.version >= 4 {
            out.string(state);
        }
        out.tags();
    });
    out.tags();
}

/// The stored groups, and the names of those that have members.
async fn known_groups(client: &Client) -> Result<(Stored, BTreeSet<String>), ErrorCode> {
    let consumers = in_time(client.engine.mnode().consumers(&client.session.user)).await?;
    let with_members = BTreeSet::from_iter(consumers.into_iter().map(|row| row.group));
    Ok((stored_groups(client).await?, with_members))
}

pub(super) async fn describe(groups: &Groups, request: &Request, names: Vec<&str>, out: &mut Writer) {
    let client = &*request.client;
    let known = known_groups(client).await;
    out.array(distinct(names), |out, name| {
        let known = groups.check(name).and(known.as_ref().map_err(|code| *code));
        out.error(known.err().unwrap_or(ErrorCode::None)).string(name);
        match known.ok().and_then(|_| visible(groups, client, name)) {
            Some(group) => group.with(|group, _| write_group(out, request.version, group)),
            None => {
                let (state, protocol_type) = match known {
                    Ok((_, with_members)) if with_members.contains(name) => ("Stable", NATIVE),
                    Ok((stored, _)) if stored.contains_key(name) => ("Empty", CONSUMER),
                    _ => ("Dead", ""),
                };
                out.string(state).string(protocol_type).string("").count(0);
            }
        }
        if request.version >= 3 {
            out.i32(OPERATIONS_OMITTED);
        }
    });
}

fn state_of(group: &Group) -> &'static str {
    match group.phase() {
        Phase::Empty => "Empty",
        Phase::Joining { .. } => "PreparingRebalance",
        Phase::Syncing { .. } => "CompletingRebalance",
        Phase::Stable => "Stable",
    }
}

fn write_group(out: &mut Writer, version: i16, group: &Group) {
    out.string(state_of(group)).string(CONSUMER).string(group.protocol());
    out.array(group.members(), |out, (id, member)| {
        let profile = &member.profile;
        out.string(id);
        if version >= 4 {
            out.nullable_string(profile.instance_id.as_deref());
        }
        out.string(&profile.client_id).string(&format!("/{}", profile.peer.ip()));
        let subscription = profile.subscription(group.protocol()).cloned().unwrap_or_default();
        out.bytes(&subscription).bytes(&member.assignment);
    });
}

pub(super) async fn delete(groups: &Groups, request: &Request, names: Vec<&str>, out: &mut Writer) {
    let (client, names) = (&*request.client, distinct(names));
    let stored = stored_groups(client).await;
    out.count(names.len());
    for name in names {
        let topics = groups.check(name).and_then(|term| {
            let mut topics = stored.as_ref().map_err(|code| *code)?.get(name).cloned().unwrap_or_default();
            topics.extend(term.topics_of_removed_group(&client.session.user, name));
            Ok(topics)
        });
        let outcome = match topics {
            Ok(topics) => delete_group(groups, client, name, &topics).await,
            Err(code) => Err(code),
        };
        out.string(name).error(outcome.err().unwrap_or(ErrorCode::None));
    }
}

/// Runs DROP CONSUMER GROUP on each topic of the group, after checking that none would be refused.
async fn delete_group(
    groups: &Groups,
    client: &Client,
    name: &str,
    topics: &BTreeSet<String>,
) -> Result<(), ErrorCode> {
    let Client { engine, session, .. } = client;
    if !topics.iter().all(|topic| engine.topic(session, topic).is_ok_and(|it| it.may_drop)) {
        return Err(ErrorCode::GroupAuthorizationFailed);
    }
    if visible(groups, client, name).is_some() {
        return Err(ErrorCode::NonEmptyGroup);
    }
    if topics.is_empty() {
        return Err(ErrorCode::GroupIdNotFound);
    }
    if in_time(engine.mnode().consumers(&session.user)).await?.iter().any(|row| row.group == name) {
        return Err(ErrorCode::NonEmptyGroup);
    }
    for topic in topics {
        match engine.drop_consumer_group(session, topic.clone(), name.to_owned()).await {
            Ok(()) => {}
            Err(error) if error.code() == Code::GroupInUse => return Err(ErrorCode::NonEmptyGroup),
            Err(error) => return Err(group_error(error)),
        }
    }
    Ok(())
}

/// Keeps the order. A repeated name would multiply the size of the response.
fn distinct(mut names: Vec<&str>) -> Vec<&str> {
    let mut seen = BTreeSet::new();
    names.retain(|name| seen.insert(*name));
    names
}
