//! The privilege checks of commands.

use std::sync::Arc;

use model::{Code, ConsumerId, Error, Result, TopicId};

use super::privileges::{Privileges, no_topic};
use super::{Database, MnodeState, ROOT};
use crate::spec::Access;
use crate::vnode_control::TopicInfo;

impl MnodeState {
    /// What `user` may see and do.
    #[must_use]
    pub fn privileges(&self, user: &str) -> Privileges<'_> {
        Privileges { catalog: &self.catalog, user: self.users.get(user), table_grants: &self.table_grants }
    }

    /// The topic called `name`, if `by` may subscribe to it.
    ///
    /// # Errors
    /// As [`Privileges::topic`].
    pub(super) fn topic_to_subscribe(&self, by: &str, name: &str) -> Result<&Arc<TopicInfo>> {
        let topic = self.privileges(by).topic(name)?;
        if self.privileges(by).may_subscribe(topic) { Ok(topic) } else { Err(no_topic(&topic.name)) }
    }

    /// Whether consumer `id` of user `by` may read a topic now, and commit what it has read.
    ///
    /// # Errors
    /// 0x03E6 no such consumer of theirs; 0x4001 it has not subscribed to the topic; 0x0303 the right was taken.
    pub fn check_consume(&self, by: &str, id: ConsumerId, topic: TopicId) -> Result<()> {
        let consumer = self.consumer(id)?;
        if consumer.user != by {
            return Err(Error::of(Code::ConsumerNotExist));
        }
        let topic = self.catalog.topic_by_id(topic).filter(|topic| consumer.concerns(topic.id));
        let topic = topic.ok_or_else(|| Error::of(Code::ConsumerMismatch))?;
        if self.privileges(by).may_subscribe(topic) { Ok(()) } else { Err(no_topic(&topic.name)) }
    }

    /// Fails with `refusal` if there are any `topics`. It names those that `by` may know of and counts the others.
    pub(super) fn refuse_for_topics<'a>(
        &self,
        by: &str,
        topics: impl Iterator<Item = &'a Arc<TopicInfo>>,
        refusal: Error,
    ) -> Result<()> {
        let topics = Vec::from_iter(topics);
        self.refuse_for_alerts(by, &topics, refusal.code())?;
        if topics.is_empty() { Ok(()) } else { Err(self.naming_topics(by, topics.into_iter(), refusal)) }
    }

    pub(super) fn naming_topics<'a>(
        &self,
        by: &str,
        topics: impl Iterator<Item = &'a Arc<TopicInfo>>,
        error: Error,
    ) -> Error {
        let (seen, hidden): (Vec<_>, Vec<_>) =
            topics.partition(|topic| self.privileges(by).sees_topic(topic));
        let error = error.naming(seen.iter().map(|topic| topic.name.as_str()));
        match hidden.len() {
            0 => error,
            count => error.about(format_args!("({count} not visible to you: ask their owners or root)")),
        }
    }

    /// Whether `by` may drop a topic or stream of `reader` on `database`, because `by` owns that and `reader` lacks WRITE on
    /// it. Never for a record from before format 11.
    pub(super) fn may_drop_reader(&self, by: &str, database: &str, reader: &str) -> bool {
        self.has_stored_level()
            && self.catalog.database(database).is_ok_and(|database| {
                self.privileges(by).require_owner(&database.creator).is_ok()
                    && !self.privileges(reader).access(database).write
            })
    }

    /// Who owns what `creator` asked for: root, if they are gone by the time that it is made.
    pub(super) fn owner_of(&self, creator: String) -> String {
        if self.users.contains_key(&creator) { creator } else { ROOT.to_owned() }
    }

    pub(crate) fn require_super(&self, by: &str) -> Result<()> {
        if self.privileges(by).is_super() {
            Ok(())
        } else {
            Err(Error::of(Code::NoPrivilege).hint("only root can do this"))
        }
    }

    pub(super) fn require_createdb(&self, by: &str) -> Result<()> {
        let allowed = self.users.get(by).is_some_and(|u| u.super_user || u.createdb);
        if allowed {
            Ok(())
        } else {
            Err(Error::of(Code::NoPrivilege).hint(format!("ask root to run ALTER USER {by} CREATEDB 1")))
        }
    }

    pub(super) fn require_access(&self, by: &str, database: &Database, need: Access) -> Result<()> {
        let has = self.privileges(by).access(database);
        if (need.read && !has.read) || (need.write && !has.write) {
            return Err(Error::of(Code::NoPrivilege));
        }
        Ok(())
    }
}
