//! The client behind a socket, and its session.

use std::net::SocketAddr;

use engine::{ClientInfo, Credentials, Engine, Session};
use model::Result;
use serde::Deserialize;
use tokio::sync::watch;

use super::request::{given, protocol_error};

/// The arguments of `conn` and `subscribe` that describe the client.
#[derive(Deserialize)]
pub(super) struct Description {
    app: Option<String>,
    ip: Option<String>,
    connector: Option<String>,
}

impl From<Description> for ClientInfo {
    fn from(Description { app, ip, connector }: Description) -> Self {
        let [app, ip, connector] = [app, ip, connector].map(|text| given(&text).map(str::to_owned));
        Self { app, ip, connector }
    }
}

/// Credentials arrive in a message, so every socket starts without a session.
pub(super) struct Login {
    pub peer: SocketAddr,
    /// The URL has a cloud gateway's `token`, which turns bearer tokens off.
    has_url_token: bool,
    session: watch::Sender<Option<Session>>,
}

impl Login {
    pub fn new(peer: SocketAddr, has_url_token: bool) -> Self {
        Self { peer, has_url_token, session: watch::Sender::new(None) }
    }

    /// Checks the bearer token if there is one, and otherwise the password.
    pub async fn authenticate(
        &self,
        engine: &Engine,
        token: Option<&str>,
        password: Credentials<'_>,
    ) -> Result<Session> {
        let credentials = token.filter(|_| !self.has_url_token).map_or(password, Credentials::Token);
        engine.authenticate(credentials, Some(self.peer)).await
    }

    /// Sets what SHOW CONNECTIONS says about the client. One that names no address gets the socket's, as in TDengine.
    pub fn describe(&self, session: &Session, mut client: ClientInfo) {
        client.ip.get_or_insert_with(|| self.peer.ip().to_string());
        session.set_client(client);
    }

    /// Makes `session` the socket's own, which lifts the limits on anonymous sockets.
    pub fn accept(&self, session: Session) {
        self.session.send_replace(Some(session));
    }

    /// Whether a login has succeeded, even if its session has ended since.
    pub fn was_accepted(&self) -> bool {
        self.session.borrow().is_some()
    }

    pub fn is_open(&self) -> bool {
        self.session.borrow().as_ref().is_some_and(|session| session.check_open().is_ok())
    }

    /// The session, if it is still open.
    pub fn session(&self) -> Result<Session> {
        let session = self.session.borrow().clone().ok_or_else(|| protocol_error("server not connected"))?;
        session.check_open().map(|()| session)
    }

    /// Returns once the socket has an open session.
    pub async fn opened(&self) {
        let mut changes = self.session.subscribe();
        while !self.is_open() && changes.changed().await.is_ok() {}
    }

    /// Returns once the socket has no open session.
    pub async fn closed(&self) {
        let mut changes = self.session.subscribe();
        while let Ok(session) = self.session() {
            tokio::select! {
                () = session.closed() => return,
                _ = changes.changed() => {}
            }
        }
    }
}
