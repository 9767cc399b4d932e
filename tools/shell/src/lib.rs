//! `tidemark sql` and `tidemark subscribe`. They reach the server only through the SDK, and parse SQL only to split
//! scripts and to find what the client must do itself.
//!
//! Each layer imports only those below it:
//!
//! 1. `shell`: the prompt and scripts.
//! 2. `subscribe`: prints the rows of a topic, also for the shell's SUBSCRIBE statement.

mod shell;
mod subscribe;

use tool_common::CommandFuture;

pub use shell::SqlArgs;
pub use subscribe::SubscribeArgs;

/// Runs `tidemark sql`.
#[inline(never)]
pub fn sql(args: SqlArgs) -> CommandFuture {
    Box::pin(shell::run(args))
}

/// Runs `tidemark subscribe`.
#[inline(never)]
pub fn subscribe(args: SubscribeArgs) -> CommandFuture {
    Box::pin(subscribe::run(args))
}

#[cfg(test)]
mod tests {
    #[test]
    fn no_module_imports_a_higher_layer() {
        assert_eq!(layers::violations(env!("CARGO_MANIFEST_DIR")).unwrap(), [""; 0]);
    }
}
