//! Where streams, alerts, integrations and queues resume in this vnode.
//!
//! The metadata of each node has their positions, so no record sets or releases such a hold.

use std::collections::BTreeMap;

use model::{ServiceReader, TopicId, Version, WalHolder};
use query::topic::TopicDefinition;

use crate::record::Interest;
use crate::replica::Replica;
use crate::state::{Feed, Subject, VnodeState};

/// A reader that the metadata defines.
pub(crate) struct Service {
    pub(crate) holder: WalHolder,
    pub(crate) subject: Subject,
    /// Where it resumes.
    pub(crate) from: Version,
    /// Whether it has lost no message.
    pub(crate) is_intact: bool,
    /// The first retained version that may have a message for it.
    pub(crate) unread_from: Version,
}

/// An integration or a queue is listed until it has committed its start, and this position then takes the place of its
/// committed offset. Does no I/O, but locks the state.
pub(crate) fn services(replica: &Replica) -> Vec<Service> {
    let (listed, log) = (replica.service_readers(), replica.group.log());
    let mut feeds = replica.services.alert_feeds.lock();
    let (state, first) = (replica.state.read(), log.first_version());
    feeds.retain(|topic, _| state.has_topic(*topic));
    let service = |reader| {
        let (holder, subject, from) = resolve(&state, reader, &mut feeds)?;
        let from = from.max(state.split.origin.unwrap_or_default());
        let interest = match (&holder, subject) {
            (_, Subject::Feed(Feed { relation, child })) => Interest::Changes { relation, child },
            (WalHolder::Group { group, .. }, Subject::Topic(topic)) => {
                Interest::Group { topic, group: group.clone() }
            }
            (WalHolder::Stream(_) | WalHolder::Alert(_), Subject::Topic(_)) => return None,
        };
        let passed = state.skip_passed(&interest, from);
        // The service has read records that a truncation removed. Only the padding can tell it so.
        let is_truncated = from > first && log.padding_at(from).is_some_and(|padding| padding.start != from);
        let unread_from = if is_truncated {
            from
        } else {
            state.past_internal(state.unread_from(subject, passed.max(first), None))
        };
        Some(Service {
            holder,
            subject,
            from,
            is_intact: passed >= state.intact_from(subject, first),
            unread_from,
        })
    };
    listed.into_iter().filter_map(service).collect()
}

/// `None` if the reader needs no hold from here.
fn resolve(
    state: &VnodeState,
    reader: ServiceReader,
    feeds: &mut BTreeMap<TopicId, Feed>,
) -> Option<(WalHolder, Subject, Version)> {
    Some(match reader {
        ServiceReader::Stream { id, relation, child, from, .. } => {
            (WalHolder::Stream(id), Subject::Feed(Feed { relation, child }), from)
        }
        ServiceReader::Alert { topic, from } => {
            let parse = || {
                let parsed: TopicDefinition =
                    serde_json::from_str(&state.topics.get(topic)?.definition).ok()?;
                Some(Feed { relation: parsed.relation, child: parsed.child })
            };
            let feed = feeds.get(&topic).copied().or_else(parse)?;
            feeds.insert(topic, feed);
            (WalHolder::Alert(topic), Subject::Feed(feed), from)
        }
        ServiceReader::Group { topic, group, start } => {
            let committed = state.groups.get(topic, &group).and_then(|it| it.committed.as_ref());
            if !state.has_topic(topic) || committed.is_some_and(|committed| committed.offset >= start) {
                return None;
            }
            (WalHolder::Group { topic, group }, Subject::Topic(topic), start)
        }
    })
}
