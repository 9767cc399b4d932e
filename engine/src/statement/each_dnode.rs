//! Shared by the statements that go to one dnode or to all.

use model::{Code, DnodeId, Error, Result};

use crate::engine::Engine;

impl Engine {
    /// The dnode of `ON DNODE`, or else all.
    pub(super) fn chosen_dnodes(&self, only: Option<DnodeId>) -> Result<Vec<DnodeId>> {
        let dnodes = Vec::from_iter(self.dnodes().iter().map(|dnode| dnode.id));
        match only {
            None => Ok(dnodes),
            Some(only) if dnodes.contains(&only) => Ok(vec![only]),
            Some(only) => Err(Error::with(Code::DnodeNotExist, format_args!("dnode={only}"))),
        }
    }
}

/// The error of a statement that has `failed` on some of the `asked` dnodes, first with `error`.
pub(super) fn skipped(failed: &[String], asked: usize, error: Error) -> Error {
    let (names, done) = (failed.join(","), asked - failed.len());
    let text = format!("skipped dnodes={names} (completed: {done}): {}", error.message());
    let hint = "run the statement again when SHOW DNODES shows them as ready";
    // To a client, `Unreachable` means that it has lost this node.
    let code = if error.code() == Code::Unreachable { Code::DnodeOffline } else { error.code() };
    Error::text(code, text).hint(hint).caused_by(error)
}
