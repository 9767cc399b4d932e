//! The requests of admin clients about topics. Topics are changed only with SQL.

use std::collections::{BTreeMap, BTreeSet};

use crate::codec::{Decoded, Reader, Writer};
use crate::errors::ErrorCode;
use crate::request::{Client, Request};
use crate::topics::{self, Named};

const TOPIC_RESOURCE: i8 = 2;
/// Where a value comes from: it is set for the topic.
const TOPIC_SOURCE: i8 = 1;

/// By type and name, with the wanted keys. No keys means all.
type Resources<'a> = BTreeMap<(i8, &'a str), Vec<&'a str>>;

/// Answers CreateTopics. Many applications create their topics at each start, and go on if those already exist.
pub(crate) fn create_topics(request: &Request, out: &mut Writer) -> Decoded<()> {
    let names = new_topics(request.reader())?;
    if request.version >= 2 {
        out.i32(0); // throttle_time_ms
    }
    out.array(names, |out, name| {
        let (code, message) = match topics::find(&request.client, name) {
            Ok(_) => (ErrorCode::TopicAlreadyExists, "the topic already exists"),
            Err(_) => {
                (ErrorCode::PolicyViolation, "use the SQL statement CREATE TOPIC or CREATE KAFKA MAPPING")
            }
        };
        out.string(name).error(code);
        if request.version >= 1 {
            out.string(message);
        }
    });
    Ok(())
}

fn new_topics(mut input: Reader<'_>) -> Decoded<BTreeSet<&str>> {
    let names = input.array(|input| {
        let (name, _partitions, _replicas) = (input.string()?, input.i32()?, input.i16()?);
        let _assignments = input.array(|input| Ok((input.i32()?, input.array(Reader::i32)?)))?;
        let _configs = input.array(|input| Ok((input.string()?, input.nullable_string()?)))?;
        Ok(name)
    })?;
    Ok(BTreeSet::from_iter(names))
}

/// Refuses DeleteTopics.
pub(crate) fn delete_topics(request: &Request, out: &mut Writer) -> Decoded<()> {
    let names = request.reader().array(Reader::string)?;
    if request.version >= 1 {
        out.i32(0); // throttle_time_ms
    }
    out.array(names, |out, name| {
        out.string(name).error(ErrorCode::TopicDeletionDisabled);
    });
    Ok(())
}

/// Answers DescribeConfigs. Only topics have entries.
pub(crate) fn describe_configs(request: &Request, out: &mut Writer) -> Decoded<()> {
    out.i32(0).array(resources(request.reader())?, |out, ((kind, name), keys)| {
        let configs =
            if kind == TOPIC_RESOURCE { topic_configs(&request.client, name) } else { Ok(Vec::new()) };
        let code = configs.as_ref().err().copied().unwrap_or(ErrorCode::None);
        out.error(code).nullable_string(None).i8(kind).string(name);
        let wanted = configs.into_iter().flatten().filter(|(key, _)| keys.is_empty() || keys.contains(key));
        out.array(wanted, |out, (key, value)| {
            out.string(key).string(&value).bool(true); // read_only
            match request.version {
                0 => out.bool(false).bool(false),               // is_default, is_sensitive
                _ => out.i8(TOPIC_SOURCE).bool(false).count(0), // is_sensitive, synonyms
            };
        });
    });
    Ok(())
}

fn resources(mut input: Reader<'_>) -> Decoded<Resources<'_>> {
    let resources =
        input.array(|input| Ok(((input.i8()?, input.string()?), input.array(Reader::string)?)))?;
    Ok(BTreeMap::from_iter(resources))
}

fn topic_configs(client: &Client, name: &str) -> Result<Vec<(&'static str, String)>, ErrorCode> {
    let retention_s = match topics::find(client, name)? {
        Named::Topic(topic) => topic.database.info.options.wal.retention_period_s,
        Named::Empty => 0,
    };
    let retention_ms = retention_s.saturating_mul(1_000).max(-1);
    Ok(vec![("cleanup.policy", "delete".to_owned()), ("retention.ms", retention_ms.to_string())])
}

#[cfg(test)]
pub(crate) fn decode(api: crate::api::Api, _version: i16, body: &[u8]) -> Decoded<()> {
    match api {
        crate::api::Api::CreateTopics => new_topics(Reader::new(body)).map(drop),
        crate::api::Api::DescribeConfigs => resources(Reader::new(body)).map(drop),
        _ => Reader::new(body).array(Reader::string).map(drop),
    }
}
