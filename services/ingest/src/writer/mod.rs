//! Binds series to their tables, and writes the rows of many callers together.
//!
//! The caller's task checks a message against its super table and extends that (`evolve`), so a bad or slow message
//! affects only that caller. The rows then join the queue of their vgroup (`tables`, `lane`), with the
//! timestamps that this node proposes (`times`, `time_queue`).

mod evolve;
mod lane;
mod tables;
mod tags;
mod time_queue;
mod times;

use std::fmt;
use std::sync::Arc;

use engine::Engine;

pub use self::evolve::Destination;
pub use self::lane::Reservation;
use self::tables::Tables;
pub use self::tables::{Table, is_child_of};
pub use self::tags::named_tags;
use crate::settings::IngestSettings;

/// The writer of one node. It acts as root, so callers check privileges first. It runs no task while nothing is queued.
pub struct RowWriter {
    pub(crate) engine: Arc<Engine>,
    pub(crate) settings: IngestSettings,
    tables: Tables,
}

impl RowWriter {
    /// A node needs exactly one, because it keeps the rows of each table in order.
    #[must_use]
    pub fn new(engine: Arc<Engine>, settings: IngestSettings) -> Self {
        Self { engine, settings, tables: Tables::default() }
    }
}

impl fmt::Debug for RowWriter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RowWriter").finish_non_exhaustive()
    }
}
