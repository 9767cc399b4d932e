//! `COPY .. FROM STDIN` and `COPY .. TO STDOUT`, in text, CSV and binary. No file or program of the server is reachable.
//!
//! Each module imports only those after it:
//!
//! 1. `load`, `dump`, `new_tables`: the two directions, and the loads whose times would shift.
//! 2. `writer`, `decoder`: store batches, and make them from the client's bytes.
//! 3. `report`: what a load has stored and rejected.
//! 4. `builder`: converts values to the type of their column.
//! 5. `lines`, `tuples`, `split`: find the rows and fields of text and CSV, and of the binary format.
//! 6. `table`: resolves the table and its columns.
//! 7. `statement`, `options`: the syntax.

mod builder;
mod decoder;
mod dump;
mod lines;
mod load;
mod new_tables;
mod options;
mod report;
mod split;
mod statement;
mod table;
#[cfg(test)]
mod tests;
mod tuples;
mod writer;

pub(crate) use self::dump::CopyOut;
pub(crate) use self::load::CopyIn;
pub(crate) use self::new_tables::{NewTable, NewTables};
pub(crate) use self::statement::CopyStatement;
