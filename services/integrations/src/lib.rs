//! The integration service: validates and saves integrations, and reports their state.
//!
//! It delivers nothing. Executors do that, and they alone understand a sink's configuration.
//!
//! A module imports only those that are listed after it:
//!
//! 1. `statement`, `show`, `tables`, `entity`, `events`, `executors`: SQL, the REST API and the calls of executors.
//! 2. `cleanup`, `skip`, `save`, `lag`: changes of integrations, and their backlog.
//! 3. `status`, `settings`, `definition`: pure functions on an integration.
//! 4. `service`: the shared state.

mod cleanup;
mod definition;
mod entity;
mod events;
mod executors;
mod lag;
mod save;
mod service;
mod settings;
mod show;
mod skip;
mod statement;
mod status;
mod tables;

pub use lag::IntegrationStatistics;
pub use service::Integrations;

#[cfg(test)]
mod tests {
    #[test]
    fn no_module_imports_a_higher_layer() {
        assert_eq!(layers::violations(env!("CARGO_MANIFEST_DIR")).unwrap(), [""; 0]);
    }
}
