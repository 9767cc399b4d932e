//! Sessions and their bearer tokens.

use std::collections::HashMap;
use std::sync::Arc;

use model::{Code, Error, Origin, Result, Zone};
use parking_lot::RwLock;
use query::ast::ObjectName;
use rand::CryptoRng;
use tokio::sync::watch;

/// What a client proves its identity with. It has no `Debug`, so that secrets cannot reach a log.
#[derive(Clone, Copy)]
pub enum Credentials<'a> {
    /// A user's password.
    Password {
        /// User name.
        user: &'a str,
        /// The password in plain text.
        password: &'a str,
    },
    /// A bearer token.
    Token(&'a str),
}

/// A logged-in user.
#[derive(Clone, Debug)]
pub struct Session {
    /// User name.
    pub user: Arc<str>,
    /// How the session's changes are marked in the WAL.
    pub origin: Origin,
    open: watch::Receiver<()>,
}

impl Session {
    /// Returns when the session ends. Long-lived streams select on this.
    pub async fn closed(&self) {
        let mut open = self.open.clone();
        while open.changed().await.is_ok() {}
    }

    /// Checks that the session has not ended.
    ///
    /// # Errors
    /// [`Code::AuthFailure`].
    pub fn check_open(&self) -> Result<()> {
        self.open.has_changed().map(drop).map_err(|_| not_logged_in())
    }
}

fn not_logged_in() -> Error {
    Error::of(Code::AuthFailure).hint("log in first")
}

/// The settings that a client sends with each statement, and its start time.
#[derive(Clone, Debug)]
pub struct StatementContext {
    /// The current database.
    pub database: Option<String>,
    /// The time zone of timestamps without an offset.
    pub zone: Zone,
    /// The value of `NOW` throughout the statement.
    pub now_ns: i64,
}

impl StatementContext {
    /// The database that `name` is qualified with, or else the current one.
    pub(crate) fn database_of<'a>(&'a self, name: &'a ObjectName) -> Result<&'a str> {
        let database = name.database.as_deref().or(self.database.as_deref());
        database.ok_or_else(|| Error::of(Code::DatabaseNotSpecified).or_at(name.at.0))
    }
}

/// Dropping this closes the session.
#[derive(Debug)]
struct Open {
    session: Session,
    _open: watch::Sender<()>,
}

/// The open sessions. They are not persisted: clients log in again after a restart.
#[derive(Debug, Default)]
pub struct Sessions {
    by_token: RwLock<HashMap<String, Open>>,
}

impl Sessions {
    const TOKEN_BYTES: usize = 32;
    /// At this many sessions, all are closed and clients log in again.
    const TOKENS_MAX: usize = 1 << 20;

    /// Opens a session for an authenticated user and returns its token.
    pub fn open(&self, user: &str, origin: Origin, rng: &mut impl CryptoRng) -> String {
        let mut token = [0; Self::TOKEN_BYTES];
        rng.fill_bytes(&mut token);
        let token: String = token.iter().map(|byte| format!("{byte:02x}")).collect();
        let mut tokens = self.by_token.write();
        if tokens.len() >= Self::TOKENS_MAX {
            tracing::warn!(sessions = tokens.len(), "too many sessions, all have to log in again");
            tokens.clear();
        }
        let (sender, open) = watch::channel(());
        let session = Session { user: user.into(), origin, open };
        tokens.insert(token.clone(), Open { session, _open: sender });
        token
    }

    /// Closes every session of `user`.
    pub fn close_user(&self, user: &str) {
        self.by_token.write().retain(|_, open| &*open.session.user != user);
    }

    /// The session of a token.
    pub fn get(&self, token: &str) -> Result<Session> {
        self.by_token.read().get(token).map(|open| open.session.clone()).ok_or_else(not_logged_in)
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use rand::SeedableRng as _;
    use rand::rngs::StdRng;

    use super::*;

    #[test]
    fn only_tokens_of_open_sessions_are_accepted() {
        let sessions = Sessions::default();
        let token = sessions.open("root", Origin::Client, &mut StdRng::seed_from_u64(1));
        assert_eq!(&*sessions.get(&token).unwrap().user, "root");
        for bad in ["", "short", &"0".repeat(64)] {
            assert_eq!(sessions.get(bad).unwrap_err().code(), Code::AuthFailure);
        }
        let session = sessions.get(&token).unwrap();
        assert!(session.closed().now_or_never().is_none());
        sessions.close_user("root");
        assert!(session.closed().now_or_never().is_some());
        assert!(sessions.get(&token).is_err());
    }
}
