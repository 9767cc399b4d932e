//! Writes the rows of many callers as one request for each vgroup.
//!
//! MQTT, sources and rule chains share it. It has queues, server timestamps and blocks; the rules for values, names and schemas are
//! those of `ingest`. It knows no topics and authorizes nothing. Its errors and metrics have the names of MQTT, which are
//! part of the released interface.
//!
//! A module imports only those that are listed after it:
//!
//! 1. `chains`: the writes of rule chains.
//! 2. `writer`: schema changes, server timestamps and group commit.
//! 3. `blocks`: builds the write request.
//! 4. `bound`, `receipt`, `settings`: checked rows, their outcomes, and the conversion rules.

mod blocks;
mod bound;
mod chains;
mod receipt;
mod settings;
mod writer;

pub use bound::{Bound, device_series, normal_owner};
pub use chains::{ChainTable, SchemaOwner, Telemetry, device_originator};
pub use receipt::{Receipt, Stored, Ticket, Written, is_bad_content};
pub use settings::IngestSettings;
pub use writer::{
    Binding, DEVICE_TAG, Destination, DryRun, Naming, Reservation, RowWriter, SavedTags, Table, is_child_of,
    named_tags,
};

#[cfg(test)]
mod tests {
    #[test]
    fn no_module_imports_a_higher_layer() {
        assert_eq!(layers::violations(env!("CARGO_MANIFEST_DIR")).unwrap(), [""; 0]);
    }
}
