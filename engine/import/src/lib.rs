//! Detects how a data file is written, and loads its rows into a table. `tidemark import` and the console's upload both
//! use it: open a [`Source`] as a [`DataFile`], then call [`DataFile::import`]. Line protocol is a [`PointFile`].
//!
//! This crate opens no connection and prints nothing. The caller supplies a [`Server`] and a [`Reporter`]. All calls
//! block. The input is read several times and never held in memory.
//!
//! Each layer imports only those below it:
//!
//! 1. `points`, `file`: the steps of an import.
//! 2. `other_device`, `report`, `sample`, `target`, `replicas`: what it tells the user, and what it asks of the server.
//! 3. `load`: rows to writes.
//! 4. `plan`: input columns to table columns, and the text of a plan.
//! 5. `detect`: the format, and what each column holds.
//! 6. `read`: bytes to blocks of rows.
//! 7. `options`, `table`, [`export_schema`]: the flags, the target's schema, and the schema that an export stores.
//! 8. `parse`, `message`: one cell, and quotations of it.

mod detect;
pub mod export_schema;
mod file;
mod load;
mod message;
mod options;
mod other_device;
mod parse;
mod plan;
mod points;
mod read;
mod replicas;
mod report;
mod sample;
mod table;
mod target;

pub use detect::exported::Sidecar;
pub use file::DataFile;
pub use load::{Batch, Child, Destination, Observer};
pub use message::excerpt;
pub use options::{Options, TableName};
pub use points::{PointFile, WriteLines};
pub use read::source::{Limits, Source};
pub use replicas::Dnodes;
pub use report::{Reporter, Summary};
pub use sample::{Sample, SampleColumn, SampleRow};
pub use table::Table;
pub use target::{Server, Writer, quoted_default_policy};

#[cfg(test)]
mod tests {
    #[test]
    fn no_module_imports_a_higher_layer() {
        assert_eq!(layers::violations(env!("CARGO_MANIFEST_DIR")).unwrap(), [""; 0]);
    }
}
