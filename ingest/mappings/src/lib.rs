//! Turns the messages of topics into rows by a mapping, for the MQTT listener, sources and Kafka producers.
//!
//! It stores no definition and connects to no broker. The rules for values and schemas are those of `ingest`.
//!
//! A module imports only those that are listed after it:
//!
//! 1. `source`: stores the packs of sources and the batches of producers.
//! 2. `check`: validates a definition before it is saved.
//! 3. `mapping`: templates, payload formats and table names.

mod check;
mod mapping;
mod source;

pub use check::{check_listener_mapping, check_producer_mapping, check_roles, check_source, template_note};
pub use mapping::{Claims, Envelope, Mapping, Record, decoded_bytes};
pub use source::{PendingOutcomes, ProducerWriter, SourceWriter};

#[cfg(test)]
mod tests {
    #[test]
    fn no_module_imports_a_higher_layer() {
        assert_eq!(layers::violations(env!("CARGO_MANIFEST_DIR")).unwrap(), [""; 0]);
    }
}
