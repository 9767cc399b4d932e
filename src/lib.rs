//! The wiring of the `tidemark` binary: arguments, configuration, listeners and shutdown.
//!
//! It holds no database logic, and every command but `serve` is implemented in a crate under `tools/`. Each layer imports
//! only those below it:
//!
//! 1. `cli`: the list of commands, and their runtime and exit status.
//! 2. `server`: what `tidemark serve` starts.
//! 3. `log_filter`: the `log` setting.

pub mod cli;
mod log_filter;
mod server;

#[cfg(test)]
mod tests {
    #[test]
    fn no_module_imports_a_higher_layer() {
        assert_eq!(layers::violations(env!("CARGO_MANIFEST_DIR")).unwrap(), [""; 0]);
        assert_eq!(layers::module_violations(env!("CARGO_MANIFEST_DIR"), "server").unwrap(), [""; 0]);
    }
}
