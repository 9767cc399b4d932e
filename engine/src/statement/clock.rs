//! CONFIRM CLOCK, which ends the grace period after a clock jump.

use futures::future::{BoxFuture, join_all};
use model::{Code, DnodeId, Error, Result};

use super::each_dnode::skipped;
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
            // Only root may confirm, because deletion by age then resumes in every database.
            if !self.cache.metadata().privileges(&session.user).is_super() {
                return Err(Error::of(Code::NoPrivilege).hint("ask root to run CONFIRM CLOCK"));
            }
            let dnodes = self.chosen_dnodes(only)?;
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
                return Err(skipped(&failed, dnodes.len(), error));
            }
            Ok(if was_waiting {
                Outcome::Done
            } else {
                Outcome::Noted("no grace period was running".to_owned())
            })
        })
    }
}
