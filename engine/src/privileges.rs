//! Authorizes requests against the catalog cache. The rules are those of [`mnode::Privileges`].

use std::sync::Arc;

use mnode::{Access, Database, Metadata, TopicInfo};
use model::{Code, Error, Result};

use crate::engine::Engine;
use crate::session::Session;

impl Engine {
    pub(crate) fn require_visible(&self, session: &Session, database: &str) -> Result<()> {
        self.cache.metadata().privileges(&session.user).database(database).map(drop)
    }

    /// Fails unless the user has READ on `database`.
    pub fn require_read(&self, session: &Session, database: &str) -> Result<()> {
        require(&self.cache.metadata(), &session.user, database, "READ", |access| access.read).map(drop)
    }

    /// The options and super tables of a database.
    ///
    /// # Errors
    /// If it does not exist or the user lacks READ.
    pub fn readable_database(&self, session: &Session, database: &str) -> Result<Arc<Database>> {
        self.require_read(session, database)?;
        self.cache.catalog().database(database).cloned()
    }

    /// Fails unless the user has WRITE on `database`.
    pub fn require_write(&self, session: &Session, database: &str) -> Result<()> {
        writable(&self.cache.metadata(), &session.user, database).map(drop)
    }

    /// Fails unless the user has READ or WRITE. It guards schemas, which writers need too.
    pub fn require_read_or_write(&self, session: &Session, database: &str) -> Result<()> {
        require(&self.cache.metadata(), &session.user, database, "READ or WRITE", Access::any).map(drop)
    }

    pub(crate) fn require_owner(&self, session: &Session, database: &str) -> Result<()> {
        let metadata = self.cache.metadata();
        let privileges = metadata.privileges(&session.user);
        privileges.require_owner(&privileges.database(database)?.creator)
    }

    /// Checks that the user may create integrations, change their configuration and check their connections.
    ///
    /// # Errors
    /// If the user lacks CREATE INTEGRATION.
    pub fn require_create_integration(&self, session: &Session) -> Result<()> {
        if self.cache.metadata().privileges(&session.user).may_create_integrations() {
            return Ok(());
        }
        let hint = format!("ask root to run GRANT CREATE INTEGRATION TO {}", session.user);
        Err(Error::of(Code::NoPrivilege).hint(hint))
    }

    /// Checks that the user may see the nodes, vgroups, users and settings.
    ///
    /// # Errors
    /// If the user has `SYSINFO 0`.
    pub fn require_sysinfo(&self, session: &Session) -> Result<()> {
        if self.cache.metadata().privileges(&session.user).sees_system() {
            return Ok(());
        }
        Err(Error::with(Code::PermissionDenied, "system information")
            .hint(format!("ask root to run ALTER USER {} SYSINFO 1", session.user)))
    }

    pub(crate) fn visible_topic(&self, session: &Session, name: &str) -> Result<Arc<TopicInfo>> {
        self.cache.metadata().privileges(&session.user).topic(name).cloned()
    }

    /// The visible databases for which the user's access passes `filter`, in name order.
    pub fn visible_databases(&self, session: &Session, filter: fn(Access) -> bool) -> Vec<Arc<Database>> {
        let metadata = self.cache.metadata();
        let privileges = metadata.privileges(&session.user);
        let visible = metadata.catalog().databases().filter(|database| privileges.sees_database(database));
        visible.filter(|database| filter(privileges.access(database))).cloned().collect()
    }
}

/// The database called `name`, if `user` may write to it.
pub fn writable<'a>(metadata: &'a Metadata, user: &str, name: &str) -> Result<&'a Database> {
    require(metadata, user, name, "WRITE", |access| access.write)
}

fn require<'a>(
    metadata: &'a Metadata,
    user: &str,
    name: &str,
    privilege: &str,
    suffices: fn(Access) -> bool,
) -> Result<&'a Database> {
    let privileges = metadata.privileges(user);
    let database = privileges.database(name)?;
    if suffices(privileges.access(database)) {
        return Ok(database);
    }
    Err(Error::with(Code::PermissionDenied, name).hint(format!("ask root for {privilege} on {name}.*")))
}
