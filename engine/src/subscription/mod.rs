//! The subscription service: group membership, assignments, message delivery and commits.

mod pace;
mod reader;
mod schemas;
pub(crate) mod service;
pub(crate) mod streams;
