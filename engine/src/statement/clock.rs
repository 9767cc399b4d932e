//! CONFIRM CLOCK, which ends the grace period after a clock jump.

use futures::future::{BoxFuture, join_all};
use model::{Code, DnodeId, Error, Result};

use crate::engine::Engine;
use crate::execution::outcome::Outcome;
use crate::session::Session;

impl Engine {
    /// Confirms the clock of one dnode, or of all. One that fails does not stop the others, and is named in the error.
    pub(super) fn confirm_clock<'a>(
        &'a self,
        session: &'a Session,
        only: Option<DnodeId>,
    ) -> BoxFuture<'a, Result<Outcome>> {
        Box::pin(async move {
            // It lets every database delete rows.
            if !self.cache.metadata().privileges(&session.user).is_super() {
                return Err(Error::of(Code::NoPrivilege).hint("ask root to run CONFIRM CLOCK"));
            }
            let mut dnodes = Vec::from_iter(self.dnodes().iter().map(|dnode| dnode.id));
            if let Some(only) = only {
                if !dnodes.contains(&only) {
                    return Err(Error::with(Code::DnodeNotExist, format_args!("dnode={only}")));
                }
                dnodes = vec![only];
            }
            let answers = join_all(dnodes.iter().map(|&dnode| self.cluster.confirm_clock(dnode))).await;
            let (mut was_waiting, mut failed, mut first_error) = (false, Vec::new(), None);
            for (dnode, answer) in dnodes.iter().zip(answers) {
                match answer {
                    Ok(false) => {}
                    Ok(true) => {
                        was_waiting = true;
                        tracing::info!(%dnode, user = %session.user, "clock confirmed");
                    }
                    Err(error) => {
                        failed.push(dnode.to_string());
                        first_error.get_or_insert(error);
                    }
                }
            }
            if let Some(error) = first_error {
                let (names, done) = (failed.join(","), dnodes.len() - failed.len());
                let text = format!("skipped dnodes={names} (completed: {done}): {}", error.message());
                let hint = "run the statement again when SHOW DNODES shows them as ready";
                // To a client, `Unreachable` means that it has lost this node.
                let code = if error.code() == Code::Unreachable { Code::DnodeOffline } else { error.code() };
                return Err(Error::text(code, text).hint(hint).caused_by(error));
            }
            Ok(if was_waiting {
                Outcome::Done
            } else {
                Outcome::Noted("no grace period was running".to_owned())
            })
        })
    }
}
