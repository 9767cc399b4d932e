//! The bytes of commands and snapshots. Format 2 is written; formats 1 and 2 are read.

mod command;
mod continuous;
mod documents;
mod kafka;
mod level;
mod mqtt;
mod mqtt_sessions;
mod rules;
mod saved_copies;
mod snapshot;
mod stables;
#[cfg(test)]
mod tests;
mod users;
mod v1;
mod v2;

pub(crate) use snapshot::Snapshot;
