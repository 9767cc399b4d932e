//! The integration service: validates and saves integrations and sources, and reports their state.
//!
//! It delivers nothing. Executors do that, and they alone understand a sink's configuration.
//!
//! A module imports only those that are listed after it:
//!
//! 1. `statement`, `source_statement`, `named`, `show`, `tables`, `entity`, `events`, `executors`: SQL, REST and executors' calls.
//! 2. `cleanup`, `retry`, `skip`, `save`, `broker_session`, `lag`, `expiry`: changes of integrations, and their backlog.
//! 3. `status`, `settings`, `template_paths`, `definition`, `target`: pure functions on an integration.
//! 4. `service`: the shared state.

mod broker_session;
mod cleanup;
mod definition;
mod entity;
mod events;
mod executors;
mod expiry;
mod lag;
mod named;
mod retry;
mod save;
mod service;
mod settings;
mod show;
mod skip;
mod source_statement;
mod statement;
mod status;
mod tables;
mod target;
mod template_paths;

pub use lag::IntegrationStatistics;
pub use service::Integrations;

#[cfg(test)]
mod tests {
    #[test]
    fn no_module_imports_a_higher_layer() {
        assert_eq!(layers::violations(env!("CARGO_MANIFEST_DIR")).unwrap(), [""; 0]);
    }
}
