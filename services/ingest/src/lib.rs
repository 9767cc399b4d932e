//! Turns loosely typed messages into rows, and writes the rows of many callers as one request for each vgroup.
//!
//! MQTT and rule chains share it. It creates tables, and adds and widens columns, as the values need. It knows no
//! topics and authorizes nothing. Its errors and metrics have the names of MQTT, which are part of the released
//! interface.
//!
//! A module imports only those that are listed after it:
//!
//! 1. `chains`: the writes of rule chains.
//! 2. `writer`: schema changes, server timestamps and group commit.
//! 3. `blocks`, `bind`: check values against a schema, and build the write request.
//! 4. [`json`], `datum`: decoded values.
//! 5. `receipt`, `limits`, `settings`: outcomes, limits and conversion rules.

mod bind;
mod blocks;
mod chains;
mod datum;
pub mod json;
mod limits;
mod receipt;
mod settings;
mod writer;

pub use bind::{Bound, ChildRows, Row, TIME, invalid_timestamp, normal_owner};
pub use chains::{ChainTable, SchemaOwner, Telemetry, device_originator};
pub use datum::{Datum, Field, Point, Series};
pub use limits::{MESSAGE_BYTES_MAX, MESSAGE_ROWS_MAX, bad_payload, check_size};
pub use receipt::{Receipt, Stored, Ticket};
pub use settings::IngestSettings;
pub use writer::{Destination, Reservation, RowWriter, Table, is_child_of, named_tags};

#[cfg(test)]
mod tests {
    #[test]
    fn no_module_imports_a_higher_layer() {
        assert_eq!(layers::violations(env!("CARGO_MANIFEST_DIR")).unwrap(), [""; 0]);
    }
}
