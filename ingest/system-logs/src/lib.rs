//! The logs that the server keeps in databases of its own, and that several services use.
//!
//! It creates those databases at first use, and checks that no user has taken their names. Only the
//! rejected log authorizes its readers itself.
//!
//! A module imports only those that are listed after it:
//!
//! 1. [`mqtt`]: the published and retained messages in `_mqtt`.
//! 2. `queues`, `alarms`: the log of each queue, and the table of alarms.
//! 3. `events`: the events and dead letters of integrations, sources and queues, in `_executor`.
//! 4. `rejected`: the values that were not stored as they were sent, in `_ingest`.
//! 5. `service`, `cells`: the shared state, and a reader of results.

mod alarms;
mod cells;
mod events;
#[cfg(test)]
mod frozen_tests;
pub mod mqtt;
mod queues;
mod rejected;
mod service;

pub use alarms::{ALARM_NAME_BYTES_MAX, ALARMS};
pub use cells::{CellBatch, Cells};
pub use events::{EventFilter, EventPage, Progress, Redeliver, Redelivered, Retry, events_query};
pub use queues::{find_queue, latest_queued_time_ns, queue_rows, read_queued};
pub use rejected::RejectedLog;
pub use service::SystemLogs;

#[cfg(test)]
mod tests {
    #[test]
    fn no_module_imports_a_higher_layer() {
        assert_eq!(layers::violations(env!("CARGO_MANIFEST_DIR")).unwrap(), [""; 0]);
    }
}
