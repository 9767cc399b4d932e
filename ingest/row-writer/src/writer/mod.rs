//! Binds series to their tables, and writes the rows of many callers together.
//!
//! The caller's task checks a message against its super table and extends that (`bind`), so a bad or slow message
//! affects only that caller. It also chooses their table (`series`). The rows then join the queue of their vgroup
//! (`tables`, `lane`), with the timestamps that this node proposes (`times`, `time_queue`).

mod backfill;
mod bind;
mod device_tables;
mod dry_run;
mod lane;
mod mapped_tags;
mod naming;
mod series;
mod settled;
mod tables;
mod tags;
mod time_queue;
mod times;

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use engine::{Engine, RejectedSource};
use ingest::messages::{Rejections, bad_payload};
use ingest::{RejectedValue, TimeRules};

pub use self::bind::{Binding, Destination};
pub use self::device_tables::DEVICE_TAG;
pub use self::dry_run::DryRun;
pub use self::lane::Reservation;
pub use self::naming::Naming;
use self::tables::Tables;
pub use self::tables::{Table, is_child_of};
pub use self::tags::{SavedTags, named_tags};
use crate::settings::IngestSettings;

/// The writer of one node. It acts as root, so callers check privileges first. It runs no task while nothing is queued.
pub struct RowWriter {
    pub(crate) engine: Arc<Engine>,
    pub(crate) settings: IngestSettings,
    tables: Tables,
    /// The number of DROP TABLE statements that this node has run.
    drops: AtomicU64,
}

impl RowWriter {
    /// A node needs exactly one, because it keeps the rows of each table in order.
    #[must_use]
    pub fn new(engine: Arc<Engine>, settings: IngestSettings) -> Self {
        Self { engine, settings, tables: Tables::default(), drops: AtomicU64::new(0) }
    }

    /// How the times of devices are read.
    #[must_use]
    pub const fn time_rules(&self) -> &TimeRules {
        &self.settings.time
    }

    /// Passes what a message has lost to the rejected log. The table of `source` stands in where none is known.
    pub fn record(&self, source: &RejectedSource<'_>, rejected: &Rejections) {
        if rejected.dropped_keys > 0 {
            metrics::counter!("tidemark_mqtt_dropped_keys_total").increment(rejected.dropped_keys);
        }
        for (table, value) in rejected.entries() {
            let table = if table.is_empty() { source.table } else { table };
            self.engine.record_rejected(&RejectedSource { table, ..*source }, value);
        }
        if rejected.omitted() > 0 {
            let reason = bad_payload(format_args!("more values are rejected: count={}", rejected.omitted()))
                .hint("the preceding entries of this log show the first rejected values");
            self.engine.record_rejected(source, &RejectedValue::new("", &[], reason));
        }
    }
}

impl fmt::Debug for RowWriter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RowWriter").finish_non_exhaustive()
    }
}
