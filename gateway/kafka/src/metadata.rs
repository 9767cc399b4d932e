//! Metadata and FindCoordinator: which topics exist, and which broker a client should ask.

use std::collections::BTreeSet;

use crate::brokers::{Broker, Brokers};
use crate::codec::{Decoded, Reader, Writer};
use crate::errors::ErrorCode;
use crate::request::{Client, Request};
use crate::topics::{self, Named, Topic};

/// Says that the authorized operations are not reported.
const NO_OPERATIONS: i32 = i32::MIN;
const GROUP_KEY: i8 = 0;

/// A topic in a response.
struct Entry {
    name: String,
    /// Of each partition.
    leaders: Result<Vec<i32>, ErrorCode>,
}

/// Answers Metadata. It creates no topic, whatever the request allows.
pub(crate) fn describe(request: &Request, out: &mut Writer) -> Decoded<()> {
    let (client, version) = (&*request.client, request.version);
    let brokers = Brokers::new(client);
    let entries = match topic_names(version, request.reader())? {
        Some(names) => names.into_iter().map(|name| named_entry(client, &brokers, name)).collect(),
        None => all_entries(client, &brokers),
    };
    if version >= 3 {
        out.i32(0); // throttle_time_ms
    }
    out.array(&brokers.list, |out, broker| {
        write_broker(broker, out);
        if version >= 1 {
            out.nullable_string(None); // rack
        }
    });
    if version >= 2 {
        out.string(&format!("tidemark-{:x}", client.engine.metadata().cluster_id().unwrap_or_default()));
    }
    if version >= 1 {
        out.i32(brokers.controller());
    }
    out.array(entries, |out, entry| entry.write(version, out));
    if version >= 8 {
        out.i32(NO_OPERATIONS);
    }
    Ok(())
}

/// `None` asks for all topics.
fn topic_names(version: i16, mut input: Reader<'_>) -> Decoded<Option<BTreeSet<&str>>> {
    let names = input.nullable_array(Reader::string)?;
    Ok(names.filter(|names| version >= 1 || !names.is_empty()).map(BTreeSet::from_iter))
}

fn all_entries(client: &Client, brokers: &Brokers<'_>) -> Vec<Entry> {
    let mut entries = Vec::new();
    for topic in topics::all_readable(client) {
        entries
            .push(Entry { name: topic.info.name.clone(), leaders: topic_leaders(client, brokers, &topic) });
    }
    let listed = BTreeSet::from_iter(entries.iter().map(|entry| entry.name.clone()));
    for mapping in topics::all_writable(client).into_iter().filter(|it| !listed.contains(&it.name)) {
        let leaders = Ok(vec![brokers.mapping_leader(&mapping.name)]);
        entries.push(Entry { name: mapping.name.clone(), leaders });
    }
    entries
}

fn named_entry(client: &Client, brokers: &Brokers<'_>, name: &str) -> Entry {
    let leaders = match topics::find(client, name) {
        Ok(Named::Topic(topic)) => topic_leaders(client, brokers, &topic),
        Ok(Named::Empty) => Ok(vec![brokers.mapping_leader(name)]),
        Err(ErrorCode::NotLeaderOrFollower) => Err(ErrorCode::LeaderNotAvailable),
        Err(code) => Err(code),
    };
    Entry { name: name.to_owned(), leaders }
}

/// A client that may write to a mapping of the same name gets that mapping's leader for all partitions. Its batches then
/// reach one node, which recognizes a resend also after a vgroup has changed its leader.
fn topic_leaders(client: &Client, brokers: &Brokers<'_>, topic: &Topic) -> Result<Vec<i32>, ErrorCode> {
    let of_mapping = topics::mapping(client, &topic.info.name).map(|it| brokers.mapping_leader(&it.name));
    let leader = |(_, vgroup)| of_mapping.unwrap_or_else(|| brokers.leader(vgroup));
    let leaders = Vec::from_iter(topic.partitions().into_iter().map(leader));
    if leaders.is_empty() { Err(ErrorCode::LeaderNotAvailable) } else { Ok(leaders) }
}

impl Entry {
    fn write(self, version: i16, out: &mut Writer) {
        out.error(self.leaders.as_ref().err().copied().unwrap_or(ErrorCode::None)).string(&self.name);
        if version >= 1 {
            out.bool(false); // is_internal
        }
        out.array((0..).zip(self.leaders.unwrap_or_default()), |out, (index, leader)| {
            out.error(ErrorCode::None).i32(index).i32(leader);
            if version >= 7 {
                out.i32(-1); // leader_epoch, which turns the clients' checks for truncation off
            }
            out.count(1).i32(leader).count(1).i32(leader); // replicas, and those in sync
            if version >= 5 {
                out.count(0); // offline replicas
            }
        });
        if version >= 8 {
            out.i32(NO_OPERATIONS);
        }
    }
}

/// Answers FindCoordinator.
pub(crate) fn find_coordinator(request: &Request, out: &mut Writer) -> Decoded<()> {
    let brokers = Brokers::new(&request.client);
    let found = match key_type(request.version, request.reader())? {
        GROUP_KEY => brokers
            .coordinator()
            .ok_or_else(|| (ErrorCode::CoordinatorNotAvailable, "the mnode has no leader".to_owned())),
        // Clients do not retry this code.
        _ => Err((ErrorCode::TransactionalIdAuthorizationFailed, "Tidemark has no transactions".to_owned())),
    };
    let (code, message) = found.as_ref().err().map(|(code, message)| (*code, message.as_str())).unzip();
    let code = code.unwrap_or(ErrorCode::None);
    if request.version >= 1 {
        out.i32(0).error(code).nullable_string(message);
    } else {
        out.error(code);
    }
    match found {
        Ok(broker) => write_broker(broker, out),
        Err(_) => {
            out.i32(-1).string("").i32(-1);
        }
    }
    Ok(())
}

fn key_type(version: i16, mut input: Reader<'_>) -> Decoded<i8> {
    input.string()?;
    if version >= 1 { input.i8() } else { Ok(GROUP_KEY) }
}

fn write_broker(broker: &Broker, out: &mut Writer) {
    out.i32(broker.id).string(&broker.address.host).i32(broker.address.port.into());
}

#[cfg(test)]
pub(crate) fn decode(api: crate::api::Api, version: i16, body: &[u8]) -> Decoded<()> {
    match api {
        crate::api::Api::Metadata => topic_names(version, Reader::new(body)).map(drop),
        _ => key_type(version, Reader::new(body)).map(drop),
    }
}
