//! The rules of authorization, shared by the mnode and by the nodes that cache its metadata.
//!
//! A hidden object and a missing one give the same "permission denied" error, so that names cannot be probed. Only super
//! users, who see everything, are told that an object does not exist.

use std::sync::Arc;

use model::grant::TableGrant;
use model::mqtt::Filter;
use model::stream::Stream;
use model::{Code, Error, Result, TopicId, VgroupId};

use super::grant_list::TableGrants;
use super::{Catalog, Database, MqttCatalog, Token, User};
use crate::spec::Access;
use crate::vnode_control::TopicInfo;

/// What one user may see and do. A user who does not exist has no privileges.
#[derive(Clone, Copy, Debug)]
pub struct Privileges<'a> {
    pub(super) catalog: &'a Catalog,
    pub(super) user: Option<&'a User>,
    pub(super) table_grants: &'a TableGrants,
}

impl<'a> Privileges<'a> {
    /// Whether the user is a super user.
    #[must_use]
    pub fn is_super(self) -> bool {
        self.user.is_some_and(|user| user.super_user)
    }

    /// Whether the user is a super user or was granted CREATE INTEGRATION.
    #[must_use]
    pub fn may_create_integrations(self) -> bool {
        self.user.is_some_and(|user| user.super_user || user.create_integration)
    }

    /// Whether the user has SYSINFO: may see the nodes, vgroups, users and settings.
    #[must_use]
    pub fn sees_system(self) -> bool {
        self.user.is_some_and(|user| user.sysinfo)
    }

    fn owns(self, creator: &str) -> bool {
        self.user.is_some_and(|user| user.super_user || user.name == creator)
    }

    /// Checks that the user is `creator` or a super user.
    ///
    /// # Errors
    /// [`Code::NoPrivilege`].
    pub fn require_owner(self, creator: &str) -> Result<()> {
        if self.owns(creator) {
            Ok(())
        } else {
            Err(Error::of(Code::NoPrivilege).hint("only the owner or root can do this"))
        }
    }

    /// Full access for the database's owner, otherwise what was granted.
    #[must_use]
    pub fn access(self, database: &Database) -> Access {
        let Some(user) = self.user else { return Access::default() };
        if self.owns(&database.creator) {
            return Access { read: true, write: true };
        }
        let granted = user.databases.get(&database.info.id).copied().unwrap_or_default();
        Access { read: granted.read || user.everywhere.read, write: granted.write || user.everywhere.write }
    }

    /// Whether grants on tables, her own or PUBLIC's, are the user's only access to the database. They never count for
    /// [`Self::access`] and [`Self::sees_database`], so a check that does not know them refuses her.
    #[must_use]
    pub fn is_restricted(self, database: &Database) -> bool {
        self.stored_table_grants(database).next().is_some()
    }

    /// The user's and PUBLIC's grants on the database's tables, with her name for CURRENT_USER. Empty unless she
    /// [is restricted](Self::is_restricted).
    #[must_use]
    pub fn table_grants(self, database: &Database) -> Vec<TableGrant> {
        let Some(user) = self.user else { return Vec::new() };
        let bind = |grant: &TableGrant| TableGrant {
            grantee: grant.grantee.clone(),
            database: grant.database,
            object: grant.object.clone(),
            condition: grant.condition.as_ref().map(|condition| condition.for_user(&user.name)),
        };
        self.stored_table_grants(database).map(bind).collect()
    }

    /// A grant on tables is visible to the users that it applies to, and to the owner of its database.
    #[must_use]
    pub fn sees_table_grant(self, database: &Database, grant: &TableGrant) -> bool {
        self.owns(&database.creator)
            || grant.grantee.as_deref().map_or_else(|| self.is_restricted(database), |user| self.owns(user))
    }

    fn stored_table_grants(self, database: &Database) -> impl Iterator<Item = &'a TableGrant> {
        let (grants, id) = (self.table_grants, database.info.id);
        let user = self.user.filter(|_| !self.access(database).any());
        let held = user.into_iter().flat_map(move |user| grants.of(Some(&user.name)).chain(grants.of(None)));
        held.filter(move |grant| grant.database == id)
    }

    /// Whether the user owns the topic or has SUBSCRIBE on it. Database privileges matter only when a topic is created.
    #[must_use]
    pub fn may_subscribe(self, topic: &TopicInfo) -> bool {
        self.owns(&topic.creator) || self.user.is_some_and(|user| user.topics.contains(&topic.id))
    }

    /// Whether the user is a super user or has an MQTT SUBSCRIBE grant that covers `filter`.
    pub(super) fn may_subscribe_mqtt(self, mqtt: &MqttCatalog, filter: &Filter) -> bool {
        let grants = self.user.and_then(|user| mqtt.user_grants(&user.name));
        self.is_super() || grants.is_some_and(|grants| grants.may_subscribe(filter))
    }

    /// A database is visible to users who may read or write it, or who own a topic on it.
    #[must_use]
    pub fn sees_database(self, database: &Database) -> bool {
        self.access(database).any()
            || self.catalog.topics_of(database.info.id).any(|topic| self.owns(&topic.creator))
    }

    /// A topic is visible to its subscribers, and to the owner of its database because it blocks DROP DATABASE.
    #[must_use]
    pub fn sees_topic(self, topic: &TopicInfo) -> bool {
        self.may_subscribe(topic)
            || self.catalog.database(&topic.database_name).is_ok_and(|database| self.owns(&database.creator))
    }

    /// A stream is visible to its owner, and to the owners of its databases because it blocks DROP DATABASE.
    #[must_use]
    pub fn sees_stream(self, stream: &Stream) -> bool {
        let owns_database =
            |name| self.catalog.database(name).is_ok_and(|database| self.owns(&database.creator));
        self.owns(&stream.owner)
            || owns_database(stream.source_database.as_str())
            || owns_database(stream.target_database.as_str())
    }

    /// A token is visible to its user and to super users, who may also alter and drop it.
    #[must_use]
    pub fn sees_token(self, token: &Token) -> bool {
        self.owns(&token.user)
    }

    /// The visible database called `name`.
    ///
    /// # Errors
    /// [`Code::PermissionDenied`], or [`Code::DatabaseNotExist`] for a super user.
    pub fn database(self, name: &str) -> Result<&'a Arc<Database>> {
        match self.catalog.database(name) {
            Ok(database) if self.sees_database(database) => Ok(database),
            Err(missing) if self.is_super() => Err(missing),
            Ok(_) | Err(_) => Err(Error::with(Code::PermissionDenied, name)),
        }
    }

    /// The visible topic called `name`.
    ///
    /// # Errors
    /// [`Code::NoPrivilege`], or [`Code::TopicNotExist`] for a super user.
    pub fn topic(self, name: &str) -> Result<&'a Arc<TopicInfo>> {
        match self.catalog.topic(name) {
            Ok(topic) if self.sees_topic(topic) => Ok(topic),
            Err(missing) if self.is_super() => Err(missing),
            Ok(_) | Err(_) => Err(no_topic(name)),
        }
    }

    /// Checks that the user may read a topic's offsets in `vgroup`.
    ///
    /// # Errors
    /// As [`Self::topic`], or [`Code::InvalidVgroup`] if the vgroup is not part of the topic.
    pub fn check_offsets(self, topic: TopicId, vgroup: VgroupId) -> Result<()> {
        match self.catalog.topic_by_id(topic) {
            Some(found) if self.may_subscribe(found) => {}
            None if self.is_super() => {
                return Err(Error::with(Code::TopicNotExist, format_args!("id={topic}")));
            }
            Some(_) | None => return Err(no_topic(&format!("id {topic}"))),
        }
        match self.catalog.topic_vgroups(topic).contains(&vgroup) {
            true => Ok(()),
            false => Err(Error::with(Code::InvalidVgroup, format_args!("vgroup={vgroup} topic={topic}"))),
        }
    }
}

/// The error for a topic that is missing, hidden or not readable.
pub(super) fn no_topic(name: &str) -> Error {
    Error::with(Code::NoPrivilege, format_args!("topic={name}"))
        .hint("ask the topic's owner or root to grant SUBSCRIBE; SHOW TOPICS lists the topics you can read")
}
