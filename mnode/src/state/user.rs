//! A user as the state stores it.

use std::collections::{BTreeMap, BTreeSet};

use model::{DatabaseId, TopicId, Version};

use crate::spec::Access;

/// The built-in super user.
pub const ROOT: &str = "root";

/// A user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct User {
    /// Name.
    pub name: String,
    /// Password hash in PHC form, with its salt and costs.
    pub hash: String,
    /// May do everything.
    pub super_user: bool,
    /// May log in.
    pub enable: bool,
    /// May see the nodes, vgroups, users and settings.
    pub sysinfo: bool,
    /// May create databases.
    pub createdb: bool,
    /// Nanoseconds since the epoch.
    pub create_time_ns: i64,
    /// Topics it was granted SUBSCRIBE on.
    pub topics: BTreeSet<TopicId>,
    /// Databases it was granted access to.
    pub databases: BTreeMap<DatabaseId, Access>,
    /// Access to every database.
    pub everywhere: Access,
    /// The command that last set the password or changed `enable`. Sessions opened under another version have ended.
    pub credential_version: Version,
    /// Was granted CREATE INTEGRATION.
    pub create_integration: bool,
}

impl User {
    pub(super) fn new(name: &str, hash: &str, time_ns: i64, credential_version: Version) -> Self {
        Self {
            name: name.to_owned(),
            hash: hash.to_owned(),
            super_user: false,
            enable: true,
            sysinfo: true,
            createdb: false,
            create_time_ns: time_ns,
            topics: BTreeSet::new(),
            databases: BTreeMap::new(),
            everywhere: Access::default(),
            credential_version,
            create_integration: false,
        }
    }
}
