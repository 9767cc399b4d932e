//! PostgreSQL's types, in the text and binary formats of its protocol.
//!
//! Each module imports only those after it:
//!
//! 1. `encoder`, `parameters`: rows that go out, and values that come in.
//! 2. `cells`: the values of one column.
//! 3. `columns`: a result and its description.
//! 4. [`bytea`], `float`, [`numeric`], [`time`]: the formats of single types.
//! 5. `types`, `format`: the types and formats themselves.

pub(crate) mod bytea;
mod cells;
mod columns;
mod encoder;
mod float;
mod format;
pub(crate) mod numeric;
mod parameters;
#[cfg(test)]
mod tests;
pub(crate) mod time;
mod types;

pub(crate) use self::cells::Cells;
pub(crate) use self::columns::{Column, Encoded, Rows};
pub(crate) use self::encoder::{Encoder, row_encoder, write_fields, write_rows};
pub(crate) use self::format::{Format, Style};
pub(crate) use self::parameters::Parameters;
pub(crate) use self::types::{Type, modifier, parameter_oid, parameter_type};
