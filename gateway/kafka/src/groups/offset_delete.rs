//! OffsetDelete.

use std::collections::{BTreeMap, BTreeSet};

use model::Code;

use super::admin::{stored_groups, visible};
use super::offsets::{clear, positions};
use super::registry::{Groups, group_error, topic_error};
use crate::codec::{Decoded, Reader, Writer};
use crate::errors::ErrorCode;
use crate::request::{Client, Request};
use crate::topics::{self, Topic};

pub(super) struct OffsetDelete<'a> {
    group: &'a str,
    /// The partitions of each topic.
    topics: BTreeMap<&'a str, BTreeSet<i32>>,
}

impl<'a> OffsetDelete<'a> {
    pub fn decode(r: &mut Reader<'a>) -> Decoded<Self> {
        let (group, mut topics) = (r.string()?, BTreeMap::<_, BTreeSet<i32>>::new());
        for (name, indexes) in r.array(|r| Ok((r.string()?, r.array(Reader::i32)?)))? {
            topics.entry(name).or_default().extend(indexes);
        }
        Ok(Self { group, topics })
    }

    pub async fn answer(self, groups: &Groups, request: &Request, out: &mut Writer) {
        let codes = self.delete(groups, request).await;
        out.error(codes.as_ref().err().copied().unwrap_or(ErrorCode::None)).i32(0); // throttle_time_ms
        out.array(self.topics.iter().zip(codes.unwrap_or_default()), |out, ((name, indexes), codes)| {
            out.string(name).array(indexes.iter().zip(codes), |out, (&index, code)| {
                out.i32(index).error(code);
            });
        });
    }

    /// The codes of each topic's partitions. Clients retry only an error of the whole request.
    async fn delete(&self, groups: &Groups, request: &Request) -> Result<Vec<Vec<ErrorCode>>, ErrorCode> {
        let client = &*request.client;
        groups.check(self.group)?;
        let is_stored = stored_groups(client).await?.contains_key(self.group);
        if !is_stored && visible(groups, client, self.group).is_none() {
            return Err(ErrorCode::GroupIdNotFound);
        }
        let mut codes = Vec::new();
        for (name, indexes) in &self.topics {
            codes.push(match topics::readable(client, name).map_err(topic_error) {
                Ok(topic) => {
                    let code = self.delete_in(groups, request, &topic, indexes).await?;
                    Vec::from_iter(indexes.iter().map(|&index| topic.partition(index).err().unwrap_or(code)))
                }
                Err(ErrorCode::CoordinatorLoadInProgress) => {
                    return Err(ErrorCode::CoordinatorLoadInProgress);
                }
                Err(_) if topics::is_empty(client, name) => vec![ErrorCode::None; indexes.len()],
                Err(code) => vec![code; indexes.len()],
            });
        }
        Ok(codes)
    }

    /// Returns the code for the partitions. If no offset is left, the group is dropped on the topic, so it holds no WAL.
    async fn delete_in(
        &self,
        groups: &Groups,
        request: &Request,
        topic: &Topic,
        indexes: &BTreeSet<i32>,
    ) -> Result<ErrorCode, ErrorCode> {
        let Client { engine, session, .. } = &*request.client;
        if !engine.topic(session, &topic.info.name).is_ok_and(|it| it.may_drop) {
            return Err(ErrorCode::GroupAuthorizationFailed);
        }
        if groups.get(self.group).is_some_and(|active| active.with(|group, _| group.reads(topic.info.id))) {
            return Ok(ErrorCode::GroupSubscribedToTopic);
        }
        let all = BTreeSet::from_iter(topic.partitions().into_iter().map(|(index, _)| index));
        let (mut deleted, mut keeps_some) = (Vec::new(), false);
        for (index, position) in positions(engine, self.group, Ok(topic.clone()), false, &all).await {
            match position? {
                Some(_) if indexes.contains(&index) => deleted.push(index),
                Some(_) => keeps_some = true,
                None => {}
            }
        }
        if keeps_some || deleted.is_empty() {
            return match clear(groups, request, self.group, topic, &deleted).await {
                Ok(()) => Ok(ErrorCode::None),
                Err(ErrorCode::UnknownMemberId) => Err(ErrorCode::NonEmptyGroup),
                Err(code) => Err(code),
            };
        }
        match engine.drop_consumer_group(session, topic.info.name.clone(), self.group.to_owned()).await {
            Ok(()) => Ok(ErrorCode::None),
            Err(error) if error.code() == Code::GroupInUse => Ok(ErrorCode::GroupSubscribedToTopic),
            Err(error) => Err(group_error(error)),
        }
    }
}
