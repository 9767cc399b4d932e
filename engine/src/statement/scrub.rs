//! SCRUB, which makes dnodes read all their files now.

use futures::future::{BoxFuture, join_all};
use model::{Code, DnodeId, Error, Result};

use super::each_dnode::skipped;
use crate::engine::Engine;
use crate::execution::outcome::Outcome;
use crate::session::Session;

impl Engine {
    /// Starts a pass on one dnode, or on all, and does not wait for it.
    pub(super) fn scrub<'a>(
        &'a self,
        session: &'a Session,
        only: Option<DnodeId>,
        reads_objects: bool,
    ) -> BoxFuture<'a, Result<Outcome>> {
        Box::pin(async move {
            if !self.cache.metadata().privileges(&session.user).is_super() {
                return Err(Error::of(Code::NoPrivilege).hint("ask root to run SCRUB"));
            }
            let dnodes = self.chosen_dnodes(only)?;
            let answers =
                join_all(dnodes.iter().map(|&dnode| self.cluster.start_scrub(dnode, reads_objects))).await;
            let (failed, errors): (Vec<String>, Vec<Error>) = (dnodes.iter().zip(answers))
                .filter_map(|(dnode, answer)| Some((dnode.to_string(), answer.err()?)))
                .unzip();
            match errors.into_iter().next() {
                Some(error) => Err(skipped(&failed, dnodes.len(), error)),
                None => Ok(Outcome::Noted("SHOW SCRUBS shows the progress".to_owned())),
            }
        })
    }
}
