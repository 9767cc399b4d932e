//! `tidemark backup`, `integration`, `source` and `chain`: the commands that manage a running server through the SDK.
//!
//! The modules are independent of each other:
//!
//! 1. `chain`, `integration`, `backup`: one command each. `integration` also serves `source`.

pub mod backup;
mod chain;
mod integration;

use tool_common::CommandFuture;

pub use self::backup::BackupArgs;
pub use self::chain::ChainArgs;
pub use self::integration::{IntegrationArgs, SourceArgs};

/// Runs `tidemark backup`.
#[inline(never)]
pub fn backup(args: BackupArgs) -> CommandFuture {
    Box::pin(self::backup::run(args))
}

/// Runs `tidemark integration`.
#[inline(never)]
pub fn integration(args: IntegrationArgs) -> CommandFuture {
    Box::pin(args.run())
}

/// Runs `tidemark source`.
#[inline(never)]
pub fn source(args: SourceArgs) -> CommandFuture {
    Box::pin(args.run())
}

/// Runs `tidemark chain`.
#[inline(never)]
pub fn chain(args: ChainArgs) -> CommandFuture {
    Box::pin(chain::run(args))
}

#[cfg(test)]
mod tests {
    #[test]
    fn no_module_imports_a_higher_layer() {
        assert_eq!(layers::violations(env!("CARGO_MANIFEST_DIR")).unwrap(), [""; 0]);
    }
}
