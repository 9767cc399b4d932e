//! KILL QUERY.

use model::{Code, Error, Result};

use crate::engine::Engine;
use crate::execution::outcome::Outcome;
use crate::execution::running_queries::KillId;
use crate::session::Session;

impl Engine {
    /// Cancels a query of this node. Another user's query appears not to exist, unless a super user asks.
    pub(super) fn kill_query(&self, session: &Session, kill_id: &str) -> Result<Outcome> {
        let id = KillId::parse(kill_id).ok_or_else(|| {
            Error::with(Code::InvalidParameters, "the kill_id is malformed")
                .hint("copy the kill_id column of SHOW QUERIES")
        })?;
        if id.dnode != self.cluster.id() {
            let (theirs, ours) = (id.dnode.0, self.cluster.id().0);
            let detail = format!("query {id} belongs to dnode {theirs}, and this is dnode {ours}");
            return Err(Error::with(Code::InvalidOperation, detail).hint(format!(
                "connect to dnode {theirs} and repeat the statement; SHOW DNODES lists the nodes"
            )));
        }
        let query = self.visible_queries(session).into_iter().find(|query| query.id == id.query);
        let query = query.ok_or_else(|| {
            Error::with(Code::InvalidParameters, format!("query {id} is not running"))
                .hint("SHOW QUERIES lists the running queries")
        })?;
        query.kill();
        tracing::info!(kill_id = %id, user = ?query.user, by = ?session.user, "killed a query");
        Ok(Outcome::Done)
    }
}
