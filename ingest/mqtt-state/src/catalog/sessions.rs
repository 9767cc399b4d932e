//! SHOW MQTT SESSIONS and DROP MQTT SESSION.

use engine::service::{Cell, Kind, SystemTable};
use mnode::{MqttOwner, MqttSessionId, MqttSessionKey, MqttSessions};
use model::{Code, Error, Result};
use query::ast::SessionOwner;
use query::source::Relation;

use super::tables::MQTT;
use crate::service::MqttState;
use crate::sessions::table_name;

impl MqttState {
    /// The columns that only a session's owner knows are NULL if it does not answer.
    pub(super) async fn session_rows(&self) -> Result<Relation> {
        self.sessions().catalog().catch_up().await?;
        let statuses = self.sessions().statuses().await?;
        let mut table = SystemTable::new(&[
            ("client_id", Kind::Text),
            ("owner", Kind::Text),
            ("owner_type", Kind::Text),
            ("connected", Kind::Bool),
            ("subscriptions", Kind::Big),
            ("queued", Kind::Big),
            ("expire_time", Kind::Time),
            ("create_time", Kind::Time),
            ("table_name", Kind::Text),
        ]);
        for session in self.sessions().catalog().current().iter() {
            let (owner, kind) = match &session.key.owner {
                MqttOwner::Device(name) => (Some(&**name), "DEVICE"),
                MqttOwner::User(name) => (Some(&**name), "USER"),
                MqttOwner::Anonymous => (None, "ANONYMOUS"),
            };
            let status = statuses.get(&session.id);
            table.push([
                Cell::from(&*session.key.client_id),
                owner.into(),
                kind.into(),
                status.map(|status| Cell::Bool(status.is_connected)).into(),
                session.subscription_count().into(),
                status.map(|status| status.queued).into(),
                status.and_then(|status| status.expires_ms).map(Cell::TimeMs).into(),
                Cell::TimeMs(session.created_ms),
                table_name(session.id).into(),
            ]);
        }
        table.relation(MQTT)
    }

    pub(super) async fn drop_session(
        &self,
        if_exists: bool,
        client_id: &str,
        owner: Option<SessionOwner>,
    ) -> Result<()> {
        let catalog = self.sessions().catalog();
        catalog.catch_up().await?;
        match find_session(&catalog.current(), client_id, owner)? {
            Some(id) => catalog.end(vec![id]).await,
            None if if_exists => Ok(()),
            None => Err(Error::text(
                Code::MqttNotExist,
                format!("MQTT session does not exist: client_id={client_id}"),
            )
            .hint("SHOW MQTT SESSIONS lists them; quote a client id to keep its case")),
        }
    }
}

/// Without `owner`, only one session may have the client id.
fn find_session(
    sessions: &MqttSessions,
    client_id: &str,
    owner: Option<SessionOwner>,
) -> Result<Option<MqttSessionId>> {
    let owner = match owner {
        Some(SessionOwner::Device(name)) => MqttOwner::Device(name.into()),
        Some(SessionOwner::User(name)) => MqttOwner::User(name.into()),
        Some(SessionOwner::Anonymous) => MqttOwner::Anonymous,
        None => {
            let mut found = sessions.iter().filter(|session| &*session.key.client_id == client_id);
            return match (found.next(), found.next()) {
                (only, None) => Ok(only.map(|session| session.id)),
                _ => Err(Error::text(
                    Code::MqttDefinition,
                    format!("several MQTT sessions have the client id {client_id}"),
                )
                .hint("add FOR DEVICE name, FOR USER name or FOR ANONYMOUS")),
            };
        }
    };
    Ok(sessions.find(&MqttSessionKey { owner, client_id: client_id.into() }).map(|session| session.id))
}
