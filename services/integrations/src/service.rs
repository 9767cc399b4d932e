//! The state of the service, and the lookup of integrations by their owners.

use std::sync::Arc;

use engine::{Engine, Session};
use mnode::Metadata;
use model::integration::{Integration, IntegrationId};
use model::{Code, Error, Result};
use routing::relay::MqttRelay;
use system_logs::SystemLogs;

/// The integration service of one node.
#[derive(Debug)]
pub struct Integrations {
    pub(crate) engine: Arc<Engine>,
    pub(crate) logs: Arc<SystemLogs>,
    pub(crate) relay: Arc<MqttRelay>,
}

impl Integrations {
    /// `relay` knows the MQTT listeners of the cluster, to which a sink must not publish in a loop.
    #[must_use]
    pub const fn new(engine: Arc<Engine>, logs: Arc<SystemLogs>, relay: Arc<MqttRelay>) -> Self {
        Self { engine, logs, relay }
    }

    /// The integration called `name`, if the user owns it or is a super user.
    pub(crate) fn own_integration(&self, session: &Session, name: &str) -> Result<Arc<Integration>> {
        let metadata = self.engine.metadata();
        let found = metadata.integration(name).ok_or_else(|| Error::with(Code::IntegrationNotExist, name))?;
        require_owner(&metadata, session, found)
    }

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

    /// In order of creation.
    pub(crate) fn own_integrations(&self, session: &Session) -> Vec<Arc<Integration>> {
        let metadata = self.engine.metadata();
        metadata.integrations().filter_map(|found| require_owner(&metadata, session, found).ok()).collect()
    }
}

fn require_owner(
    metadata: &Metadata,
    session: &Session,
    found: &Arc<Integration>,
) -> Result<Arc<Integration>> {
    metadata.privileges(&session.user).require_owner(&found.owner).map(|()| Arc::clone(found))
}
