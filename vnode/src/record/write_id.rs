//! The id by which a vnode recognizes a resent request.

use serde::{Deserialize, Serialize};

/// Identifies a write, DELETE or table DDL across its resends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriteId {
    /// The random id of the sender.
    pub producer: u64,
    /// Increases with each write of the producer. A vnode may see gaps.
    pub sequence: u64,
}
