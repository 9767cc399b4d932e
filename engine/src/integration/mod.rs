//! The integration service: validates and saves integrations, reports their state and stores their events.
//!
//! It delivers nothing. Executors do that, and they alone understand a sink's configuration.

mod cleanup;
mod definition;
mod entity;
mod events;
mod executors;
mod lag;
mod offsets;
mod save;
mod settings;
mod statement;
mod status;

use std::fmt;
use std::sync::Arc;

use mnode::Metadata;
use model::integration::{Integration, IntegrationId};
use model::{Code, Error, Result};

pub(crate) use self::entity::to_entity;
pub use self::events::{EventFilter, EventPage};
pub(crate) use self::events::{EventLog, dead_letters_query, events_query};
pub use self::lag::{Backlog, IntegrationStatistics};
pub(crate) use self::lag::{ManagedGroup, PartitionBacklog, by_vgroup};
pub(crate) use self::offsets::skip_target;
pub(crate) use self::settings::to_settings;
pub(crate) use self::status::Condition;
use crate::engine::Engine;
use crate::session::Session;

impl Engine {
    /// The integration called `name`, if the user owns it or is a super user.
    pub(crate) fn own_integration(&self, session: &Session, name: &str) -> Result<Arc<Integration>> {
        let metadata = self.cache.metadata();
        let found = metadata.integration(name).ok_or_else(|| Error::with(Code::IntegrationNotExist, name))?;
        require_owner(&metadata, session, found)
    }

    fn own_integration_by_id(&self, session: &Session, id: IntegrationId) -> Result<Arc<Integration>> {
        let metadata = self.cache.metadata();
        let found = metadata.integration_by_id(id);
        let found = found.ok_or_else(|| Error::with(Code::IntegrationNotExist, format_args!("id={id}")))?;
        require_owner(&metadata, session, found)
    }

    /// In order of creation.
    pub(crate) fn own_integrations(&self, session: &Session) -> Vec<Arc<Integration>> {
        let metadata = self.cache.metadata();
        metadata.integrations().filter_map(|found| require_owner(&metadata, session, found).ok()).collect()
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
}

fn require_owner(
    metadata: &Metadata,
    session: &Session,
    found: &Arc<Integration>,
) -> Result<Arc<Integration>> {
    metadata.privileges(&session.user).require_owner(&found.owner).map(|()| Arc::clone(found))
}

/// An error about the member at a JSON path. `problem` must not quote the value, which may be a secret.
fn invalid(path: &str, problem: impl fmt::Display) -> Error {
    Error::with(Code::IntegrationConfig, format_args!("{path}: {problem}"))
}
