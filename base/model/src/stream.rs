//! Streams as the catalog stores them.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::error::{Code, Error, Result};
use crate::horizon::{ExpiryHold, ExpiryWait};
pub use crate::ids::StreamId;
use crate::ids::{TableUid, Version, VgroupId};
use crate::time::Zone;

/// A continuous query that keeps a super table up to date.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stream {
    /// Assigned by the mnode.
    pub id: StreamId,
    /// Unique in the cluster.
    pub name: String,
    /// The user who created it. The stream runs with this user's privileges.
    pub owner: String,
    /// The CREATE STREAM statement, in the TDengine dialect.
    pub sql: String,
    /// The current database at creation, for unqualified names in `sql`.
    pub database: Option<String>,
    /// The name or offset of the session's time zone at creation. [`Self::time_zone`] looks it up.
    pub zone: String,
    /// The database that it reads.
    pub source_database: String,
    /// The super, child or normal table that it reads.
    pub source_table: String,
    /// The uid of `source_table` at creation.
    pub source_uid: TableUid,
    /// The super table of `source_table`, if that is a child table.
    pub source_parent: Option<TableUid>,
    /// The names of the source's columns and tags that the statement uses.
    pub source_columns: Vec<String>,
    /// The database that it writes.
    pub target_database: String,
    /// The super table that it writes.
    pub target_table: String,
    /// The uid of `target_table`.
    pub target_uid: TableUid,
    /// Without a TAGS clause, the target's tags that get the keys of PARTITION BY.
    pub key_tags: Vec<String>,
    /// Nanoseconds since the Unix epoch.
    pub created_ns: i64,
    /// Set by PAUSE STREAM.
    pub paused: bool,
    /// The fencing token. It rises when the stream is claimed, paused or resumed.
    pub epoch: u64,
    /// The last checkpoint.
    pub progress: StreamProgress,
    /// When the stream was created, or the KEEP of its source last changed. It differs after each change. The mnode sets it
    /// from level 12 on, and it is 0 until then.
    #[serde(skip)]
    pub keep_changed_ns: i64,
    /// Whether it reads the retention policies that its query would. Otherwise it reads all. The mnode sets it from level
    /// 13 on.
    #[serde(skip)]
    pub reads_default_policy: bool,
}

impl Stream {
    /// The super or normal table whose changes it reads.
    #[must_use]
    pub fn source_relation(&self) -> TableUid {
        self.source_parent.unwrap_or(self.source_uid)
    }

    /// The source, if that is a single child table.
    #[must_use]
    pub fn source_child(&self) -> Option<TableUid> {
        self.source_parent.map(|_| self.source_uid)
    }

    /// How long the expiry of its source waits for it.
    #[must_use]
    pub fn expiry_wait(&self) -> ExpiryWait {
        ExpiryWait {
            hold: self.progress.hold.filter(|hold| hold.keep_changed_ns == self.keep_changed_ns),
            is_running: !self.paused && (self.progress.last_error.is_none() || self.progress.goes_on),
            since_ns: self
                .progress
                .hold
                .map_or(self.created_ns, |hold| hold.checked_ns)
                .max(self.keep_changed_ns),
        }
    }

    /// The time zone of its query.
    ///
    /// # Errors
    /// [`Code::InvalidParameters`] if this node does not know the zone.
    pub fn time_zone(&self) -> Result<Zone> {
        Zone::parse(&self.zone).ok_or_else(|| {
            Error::with(Code::InvalidParameters, format_args!("unknown time zone {}", self.zone))
                .hint("update the time zone database of this node")
        })
    }
}

/// When a stream writes the result of a window.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trigger {
    /// After every change.
    AtOnce,
    /// When the watermark has passed the window's end.
    WindowClose,
    /// When the window closes, and at most this long after a change.
    MaxDelay {
        /// Greater than 0.
        ns: i64,
    },
}

impl fmt::Display for Trigger {
    /// As `ins_streams` shows it.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::AtOnce => "at once",
            Self::WindowClose => "window close",
            Self::MaxDelay { .. } => "max delay",
        })
    }
}

/// A stream's checkpoint. Times are in the source database's precision unless their name has a unit.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StreamProgress {
    /// The next version to read in each source vgroup. A new stream starts at the ends of the logs.
    pub offsets: BTreeMap<VgroupId, Version>,
    /// The newest source timestamp seen, except those of [future rows](FutureRows). Release 0.3.0 included them.
    pub max_time: Option<i64>,
    /// The oldest source timestamp processed. Without FILL_HISTORY, deletes and tag changes reach no further back.
    pub min_time: Option<i64>,
    /// Every window that still waits for its trigger lies after this time, except those of `stragglers`. `None` if none waits.
    pub closed_until: Option<i64>,
    /// Set while FILL_HISTORY or a recomputation is unfinished.
    pub backfill: Option<Backfill>,
    /// The latest error, and its time in nanoseconds since the Unix epoch.
    pub last_error: Option<(i64, String)>,
    /// What it has left out up to `offsets`. Work that is repeated after a failure therefore counts once.
    pub ignored: Ignored,
    /// Records that RESUME STREAM IGNORE UNTREATED has skipped, and whose rows are yet to be counted.
    pub untreated: Vec<Untreated>,
    /// The postcard form of this type is frozen, so only Protocol Buffers messages carry this value and the later ones.
    #[serde(skip)]
    pub future: FutureRows,
    /// What it has left undone because source rows had expired.
    #[serde(skip)]
    pub finals: FinalWindows,
    /// Only release 0.5.0 sets and reads it.
    #[serde(skip)]
    pub small_drop: Option<i64>,
    /// `None` until the stream has stored its first horizons.
    #[serde(skip)]
    pub hold: Option<ExpiryHold>,
    /// The latest stored horizon.
    #[serde(skip)]
    pub final_until: Option<i64>,
    /// Whether the stream runs in spite of `last_error`.
    #[serde(skip)]
    pub goes_on: bool,
    /// The latest time at which a source table had the readings of several counters.
    #[serde(skip)]
    pub mixture: Option<i64>,
    /// The windows that wait although they lie before `closed_until`.
    #[serde(skip)]
    pub stragglers: Vec<Straggler>,
}

/// A source table that has yet to pass windows of long ago, as one with a slow clock has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Straggler {
    /// Its name.
    pub table: String,
    /// The first waiting window start or row.
    pub first: i64,
    /// The last.
    pub last_inclusive: i64,
}

impl StreamProgress {
    /// Moves the offsets to `ends`, past records that will only be counted.
    pub fn skip_to(&mut self, ends: &BTreeMap<VgroupId, Version>) {
        let mut starts = std::mem::replace(&mut self.offsets, ends.clone());
        for vgroup in ends.keys() {
            starts.entry(*vgroup).or_insert(Version::ZERO);
        }
        let skipped = starts.into_iter().map(|(vgroup, from)| Untreated {
            vgroup,
            from,
            end: ends.get(&vgroup).copied(),
        });
        self.untreated.extend(skipped.filter(|skipped| skipped.end.is_none_or(|end| skipped.from < end)));
    }
}

/// What a stream has left out of its target since it was created.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ignored {
    /// Late source rows, which arrived after their window had closed. The name is that of the SQL column.
    pub expired_rows: u64,
    /// Source rows that RESUME STREAM IGNORE UNTREATED has skipped.
    pub untreated_rows: u64,
    /// Source rows whose results would be older than the target's KEEP.
    pub past_keep_rows: u64,
    /// How often a computed result could not be stored.
    pub skipped_results: u64,
}

impl Ignored {
    /// The source rows of all causes.
    #[must_use]
    pub const fn rows(&self) -> u64 {
        self.expired_rows.saturating_add(self.untreated_rows).saturating_add(self.past_keep_rows)
    }
}

/// The source rows that were dated too far ahead of the clock to move a stream's watermark.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FutureRows {
    /// How many there were since the stream was created.
    pub rows: u64,
    /// The table of the last one.
    pub table: Option<String>,
    /// The timestamp of the last one.
    pub time: Option<i64>,
    /// Stored rows from this time on may have yet to move the watermark.
    pub waiting_from: Option<i64>,
}

/// What a stream has left undone because source rows had expired.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FinalWindows {
    /// How often a final window has ignored a change, or got no result, since the stream was created.
    pub changes: u64,
    /// The source table of the last one, if partitions are tables.
    pub table: Option<String>,
    /// The start of its window.
    pub time: Option<i64>,
    /// Set if KEEP only hid the rows, so that another KEEP may show them. It identifies the KEEP of all source tables.
    pub keep_digest: Option<u64>,
    /// The latest clock by which it hid them, in nanoseconds since the Unix epoch.
    pub hidden_at_ns: Option<i64>,
    /// Kept like `steady_digest`.
    pub ignored_until: Option<i64>,
    /// From release 0.5.0 or earlier: earlier source rows may have been deleted by an expiry that left no record.
    pub missing_before: Option<i64>,
    /// From release 0.4.0: KEEP may have hidden the earlier rows of a source table that has been dropped.
    pub dropped_before: Option<i64>,
    /// Only release 0.4.0 uses it, so it is kept for a rollback.
    pub steady_digest: Option<u64>,
    /// Kept like `steady_digest`.
    pub steady_since_ns: Option<i64>,
    /// How many of [`Ignored::expired_rows`] a recomputation has applied since.
    pub applied_late_rows: u64,
    /// The same for [`Ignored::untreated_rows`].
    pub applied_untreated_rows: u64,
}

impl FinalWindows {
    /// Counts a change that the window `time` has missed. A source without child tables has the empty name.
    pub fn note(&mut self, table: Option<&str>, time: i64) {
        self.changes = self.changes.saturating_add(1);
        (self.table, self.time) = (table.filter(|table| !table.is_empty()).map(str::to_owned), Some(time));
    }
}

/// Skipped records of one source vgroup.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Untreated {
    /// The vgroup.
    pub vgroup: VgroupId,
    /// The first version.
    pub from: Version,
    /// The version after the last. `None` for the rest of a vgroup that was split.
    pub end: Option<Version>,
}

/// The position of a pass over the stored source rows. The default is its start.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backfill {
    /// The pass leaves out older source times. `None` for all.
    pub since: Option<i64>,
    /// The source time at which the pass continues.
    pub next_time: Option<i64>,
    /// The source table at which the pass continues, if it proceeds by table.
    pub next_table: Option<String>,
}
