//! The sessions that have a token. They are not persisted: clients log in again after a restart.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use model::cold::ColdSort as _;
use model::{Code, Error, Result};
use parking_lot::RwLock;

use crate::session::{Session, not_logged_in};

/// How often a login frees the sessions that have ended.
const SWEEP_INTERVAL_NS: u64 = 60_000_000_000;

pub(crate) struct SessionTable {
    idle_timeout_ns: i64,
    per_user_max: usize,
    entries: RwLock<Entries>,
}

#[derive(Default)]
struct Entries {
    by_token: HashMap<String, Session>,
    per_user: HashMap<Arc<str>, usize>,
    swept_ns: i64,
}

impl SessionTable {
    /// With an `idle_timeout` of zero, sessions never time out.
    pub fn new(idle_timeout: Duration, per_user_max: usize) -> Self {
        let idle_timeout_ns =
            i64::try_from(idle_timeout.as_nanos()).ok().filter(|ns| *ns > 0).unwrap_or(i64::MAX);
        Self { idle_timeout_ns, per_user_max, entries: RwLock::default() }
    }

    pub fn get(&self, token: &str, now_ns: i64) -> Result<Session> {
        let entries = self.entries.read();
        entries
            .by_token
            .get(token)
            .filter(|session| self.is_live(session, now_ns))
            .cloned()
            .ok_or_else(not_logged_in)
    }

    /// Adds a session. A user at the limit loses their own longest idle sessions.
    pub fn insert(&self, token: String, session: Session, now_ns: i64) -> Result<()> {
        let (mut entries, user) = (self.entries.write(), &session.user);
        let is_full = entries.count(user) >= self.per_user_max;
        if is_full || now_ns.abs_diff(entries.swept_ns) >= SWEEP_INTERVAL_NS {
            self.remove_ended(&mut entries, now_ns);
        }
        if is_full {
            // An eighth at a time, so that few logins scan the table.
            entries.evict(user, self.per_user_max * 7 / 8);
        }
        if entries.count(user) >= self.per_user_max {
            let text = format!("too many sessions in use: user={user} max={}", self.per_user_max);
            return Err(Error::text(Code::Overloaded, text).hint("close unused connections"));
        }
        *entries.per_user.entry(Arc::clone(user)).or_default() += 1;
        entries.by_token.insert(token, session);
        Ok(())
    }

    /// Frees the sessions that have ended.
    pub fn sweep(&self, now_ns: i64) {
        self.remove_ended(&mut self.entries.write(), now_ns);
    }

    fn remove_ended(&self, entries: &mut Entries, now_ns: i64) {
        entries.by_token.retain(|_, session| self.is_live(session, now_ns));
        entries.recount();
        entries.swept_ns = now_ns;
    }

    fn is_live(&self, session: &Session, now_ns: i64) -> bool {
        let idle_ns = session.idle_since_ns().map_or(0, |since_ns| now_ns.saturating_sub(since_ns));
        idle_ns < self.idle_timeout_ns && session.check_open().is_ok()
    }
}

impl Entries {
    fn count(&self, user: &str) -> usize {
        self.per_user.get(user).copied().unwrap_or(0)
    }

    fn recount(&mut self) {
        self.per_user.clear();
        for session in self.by_token.values() {
            *self.per_user.entry(Arc::clone(&session.user)).or_default() += 1;
        }
    }

    fn evict(&mut self, user: &str, keep: usize) {
        let own = self.by_token.iter().filter(|(_, session)| *session.user == *user);
        let mut idle: Vec<_> =
            own.filter_map(|(token, session)| Some((session.idle_since_ns()?, token.clone()))).collect();
        idle.cold_sort();
        idle.truncate(self.count(user).saturating_sub(keep));
        for (_, token) in &idle {
            self.by_token.remove(token);
        }
        self.recount();
        tracing::info!(user, evicted = idle.len(), "session limit reached");
    }
}
