//! The queues of persistent sessions, in the super tables `_mqtt.sessions` and `_mqtt.payloads`.
//!
//! The leader of a session's vgroup *owns* it: it numbers the messages, stores the progress and decides on expiry. Any
//! node publishes to a session or holds its connection through calls to that owner.
//!
//! A module imports only those that are listed after it:
//!
//! 1. `retained`, `service`: the entry points.
//! 2. `fan_out`, `link`, `lane`, `feeds`: the side of publishers and connections.
//! 3. `owners`, `reclaim`, `owner`: the owner's tasks.
//! 4. `node`, `payload_cache`, `payload_table`, `table`: calls and storage.
//! 5. `ledger`, `queue`, `watchers`: the owner's logic, without I/O.
//! 6. `protocol`, `format`, `spans`, `sequences`: what is sent and stored.

mod fan_out;
mod feeds;
mod format;
#[cfg(test)]
mod frozen_tests;
mod lane;
mod ledger;
mod link;
mod node;
mod owner;
mod owners;
mod payload_cache;
mod payload_table;
mod protocol;
mod queue;
mod reclaim;
#[cfg(test)]
mod reclaim_tests;
mod retained;
mod sequences;
mod service;
mod spans;
mod table;
#[cfg(test)]
mod tests;
mod watchers;

pub(crate) use self::fan_out::{FanOut, QueuedCopies};
pub use self::link::{QueuedMessage, SessionLink, SessionProgress};
pub use self::retained::RetainedCopy;
pub use self::service::{OpenSession, PersistentSessions, SessionTerms};
pub(crate) use self::table::table_name;
