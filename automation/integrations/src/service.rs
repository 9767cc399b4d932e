//! The state of the service, and the lookup of integrations by their owners.

use std::sync::Arc;

use engine::{Engine, Session};
use mappings::SourceWriter;
use mnode::Metadata;
use model::integration::{Direction, Integration, IntegrationId};
use model::{Code, Error, Result};
use routing::relay::MqttRelay;
use system_logs::SystemLogs;

/// The integration service of one node.
#[derive(Debug)]
pub struct Integrations {
    pub(crate) engine: Arc<Engine>,
    pub(crate) logs: Arc<SystemLogs>,
    pub(crate) relay: Arc<MqttRelay>,
    pub(crate) sources_writer: Arc<SourceWriter>,
}

impl Integrations {
    /// `relay` knows the MQTT listeners of the cluster, to which a sink must not publish in a loop.
    #[must_use]
    pub const fn new(
        engine: Arc<Engine>,
        logs: Arc<SystemLogs>,
        relay: Arc<MqttRelay>,
        sources_writer: Arc<SourceWriter>,
    ) -> Self {
        Self { engine, logs, relay, sources_writer }
    }

    /// The integration or source called `name`, if the user owns it or is a super user.
    pub(crate) fn own_integration(&self, session: &Session, name: &str) -> Result<Arc<Integration>> {
        let metadata = self.engine.metadata();
        let found = metadata.integration(name).ok_or_else(|| {
            Error::text(Code::IntegrationNotExist, format!("integration or source does not exist: {name}"))
                .hint("SHOW INTEGRATIONS and SHOW SOURCES list them; for a queue, write FROM QUEUE")
        })?;
        require_owner(&metadata, session, found)
    }

    /// As [`Self::own_integration`], for a statement that says which of the two it means.
    pub(crate) fn own_named(
        &self,
        session: &Session,
        direction: Direction,
        name: &str,
    ) -> Result<Arc<Integration>> {
        let metadata = self.engine.metadata();
        let found = metadata.integration(name).ok_or_else(|| direction.missing(name))?;
        let found = require_owner(&metadata, session, found)?;
        if found.direction() == direction {
            return Ok(found);
        }
        let hint =
            format!("for {name}, write {} instead of {}", found.direction().keyword(), direction.keyword());
        Err(direction.missing(name).hint(hint))
    }

    /// The integration or source with this id, if the user owns it or is a super user.
    pub(crate) fn own_integration_by_id(
        &self,
        session: &Session,
        id: IntegrationId,
    ) -> Result<Arc<Integration>> {
        let metadata = self.engine.metadata();
        let found = metadata.integration_by_id(id);
        let found = found.ok_or_else(|| Error::with(Code::IntegrationNotExist, format_args!("id={id}")))?;
        require_owner(&metadata, session, found)
    }

    /// In order of creation, and without sources.
    pub(crate) fn own_integrations(&self, session: &Session) -> Vec<Arc<Integration>> {
        self.owned(session, Direction::Sink)
    }

    /// In order of creation.
    pub(crate) fn owned(&self, session: &Session, direction: Direction) -> Vec<Arc<Integration>> {
        let metadata = self.engine.metadata();
        let all = metadata.integrations().filter(|found| found.direction() == direction);
        all.filter_map(|found| require_owner(&metadata, session, found).ok()).collect()
    }
}

fn require_owner(
    metadata: &Metadata,
    session: &Session,
    found: &Arc<Integration>,
) -> Result<Arc<Integration>> {
    metadata.privileges(&session.user).require_owner(&found.owner).map(|()| Arc::clone(found))
}
