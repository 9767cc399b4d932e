//! `tidemark wal`, `verify`, `restore` and `recover`: the commands that work on a data directory instead of a server.
//!
//! They use the storage crates, but not the engine. Each layer imports only those below it:
//!
//! 1. `recover`, `restore`, `verify`, `wal`: one command each.
//! 2. `replicas`: what the mnode's files say about the other replicas of a log.

mod recover;
mod replicas;
mod restore;
mod verify;
mod wal;

use node::local::tier::Tiering;
use tool_common::CommandFuture;

pub use self::recover::{RecoverArgs, run as recover};
pub use self::restore::RestoreArgs;
pub use self::verify::{VerifyArgs, run as verify};
pub use self::wal::{WalArgs, run as wal};

/// Runs `tidemark restore`. With `tiering`, old data files go to that cold store.
#[inline(never)]
pub fn restore(args: RestoreArgs, tiering: Option<Tiering>) -> CommandFuture {
    Box::pin(restore::run(args, tiering))
}

#[cfg(test)]
mod tests {
    #[test]
    fn no_module_imports_a_higher_layer() {
        assert_eq!(layers::violations(env!("CARGO_MANIFEST_DIR")).unwrap(), [""; 0]);
    }
}
