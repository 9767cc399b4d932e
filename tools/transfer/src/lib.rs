//! `tidemark import`, `export`, `replicate` and `compare`: the commands that read and write rows in bulk. They reach
//! Tidemark only through the SDK.
//!
//! Each layer imports only those below it:
//!
//! 1. `compare`, `replicate`, `import`, `export`: one command each.
//! 2. `login`, `query`, `table_keep`: shared flags and small requests.

mod compare;
mod export;
mod import;
mod login;
mod query;
mod replicate;
mod table_keep;

use std::process::ExitCode;

use tool_common::CommandFuture;

pub use self::import::ImportArgs;
pub use compare::CompareArgs;
pub use export::ExportArgs;
pub use replicate::ReplicateArgs;

/// Runs `tidemark import`.
#[inline(never)]
pub fn import(args: ImportArgs) -> CommandFuture {
    Box::pin(self::import::run(args))
}

/// Runs `tidemark export`.
#[inline(never)]
pub fn export(args: ExportArgs) -> CommandFuture {
    Box::pin(async { export::run(args).await.map(|()| ExitCode::SUCCESS) })
}

/// Runs `tidemark replicate`.
#[inline(never)]
pub fn replicate(args: ReplicateArgs) -> CommandFuture {
    Box::pin(async { replicate::run(args).await.map(|()| ExitCode::SUCCESS) })
}

/// Runs `tidemark compare`.
#[inline(never)]
pub fn compare(args: CompareArgs) -> CommandFuture {
    Box::pin(async { Ok(compare::run(args).await) })
}

#[cfg(test)]
mod tests {
    #[test]
    fn no_module_imports_a_higher_layer() {
        assert_eq!(layers::violations(env!("CARGO_MANIFEST_DIR")).unwrap(), [""; 0]);
    }
}
