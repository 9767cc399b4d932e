//! The form of each type of integration and source, as pure functions over the JSON of the REST API.
//!
//! `sinks`, `brokers`, `email`, `inbound` and `shared` are the tables of fields. `controls` renders them, and `submission` reads
//! them back. A field is written only if its text differs from what was shown, so every other value keeps its exact JSON.

mod brokers;
mod controls;
mod email;
mod field;
mod inbound;
mod shared;
mod sinks;
mod source;
mod submission;
#[cfg(test)]
mod tests;

pub(super) use self::controls::{render, type_links};
pub(super) use self::field::{Sink, named_template, text_of};
pub(super) use self::source::Source;
pub(super) use self::submission::apply;
