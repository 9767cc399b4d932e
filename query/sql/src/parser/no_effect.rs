//! The notes on syntax that is accepted only so that TDengine scripts run. `docs/sql.md` has the list for users.
//!
//! A rule that reads such syntax calls [`Parser::ignore`], unless the value is the default, asks for nothing, or asks for
//! what Tidemark does anyway.

use super::Parser;
use crate::lexer::is_blank;

/// Why an option has no effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum NoEffect {
    Ttl,
    Audit,
    DropProtection,
    SecureDelete,
    KeepTiers,
    ExpiryTime,
    SharedStorage,
    Compaction,
    Caches,
    FileFormat,
    TablePlacement,
    VgroupPlacement,
    Consistency,
    Schemaless,
    Rollup,
    Index,
    TrimBandwidth,
    ForcedSplit,
    StreamUpdates,
    StreamState,
    StreamLatency,
    StreamWithoutWindow,
    StreamCounters,
    TagComment,
    Hint,
    Explain,
    QueryCache,
}

impl NoEffect {
    /// What Tidemark does instead, and the remedy if there is one.
    const fn reason(self) -> &'static str {
        match self {
            Self::Ttl => {
                "tables do not expire; to expire rows, set KEEP on the table or super table, as in ALTER TABLE t KEEP 30d"
            }
            Self::Audit => "this is an ordinary database, and no audit records are written to it",
            Self::DropProtection => "the owner of a database can always drop it",
            Self::SecureDelete => {
                "deleted rows are not overwritten on disk; encrypt the file system of the data directory"
            }
            Self::KeepTiers => {
                "rows expire by the last value, and SS_KEEPLOCAL moves old files to a cold store"
            }
            Self::ExpiryTime => "expired rows are deleted at any time of day",
            Self::SharedStorage => "the cold store holds each data file as objects of 32 MiB",
            Self::Compaction => "compaction is automatic, and COMPACT DATABASE runs it on demand",
            Self::Caches => "BUFFER, CACHESIZE and the setting memory_bytes size the caches",
            Self::FileFormat => "data files choose their own layout, encodings and compression",
            Self::TablePlacement => "the whole name of a table decides its vgroup",
            Self::VgroupPlacement => "vgroups are placed automatically, and REDISTRIBUTE VGROUP moves one",
            Self::Consistency => "a write always waits for a majority of the replicas",
            Self::Schemaless => "every database accepts schemaless writes",
            Self::Rollup => "a table computes no rollups; use CREATE STREAM",
            Self::Index => "every tag is indexed at its first use, so named indexes are not stored",
            Self::TrimBandwidth => "TRIM deletes files and copies none",
            Self::ForcedSplit => "a split always keeps the backlog of consumers",
            Self::StreamUpdates => "an overwritten row replaces the old one, and never counts twice",
            Self::StreamState => "a stream keeps no window state",
            Self::StreamLatency => {
                "all streams have the same priority, and MAX_DELAY gives results of open windows"
            }
            Self::StreamWithoutWindow => "a stream without a window writes each row at once",
            Self::StreamCounters => "counter functions count late rows, so that no step is lost",
            Self::TagComment => "comments on tags are not stored",
            Self::Hint => "the planner reads no hints",
            Self::Explain => "EXPLAIN has one level of detail, and EXPLAIN ANALYZE runs the whole query",
            Self::QueryCache => "no cache can make a query see stale data",
        }
    }

    fn note(self, option: &str) -> String {
        format!("{option} has no effect: {}", self.reason())
    }
}

/// The note on a TTL above 0, for the protocols that take one outside SQL.
#[must_use]
pub fn ttl_note() -> String {
    NoEffect::Ttl.note("TTL")
}

impl Parser<'_> {
    /// Gives the statement a note on `option`, once however often it is written.
    pub(super) fn ignore(&mut self, option: &str, why: NoEffect) {
        self.ignored.insert((why, option.to_owned()));
    }

    /// Notes a `/*+ .. */` directly after the last token taken.
    pub(super) fn ignore_hint(&mut self) {
        let rest = self.sql.get(self.source_from(0).len()..).unwrap_or_default();
        if rest.trim_start_matches(is_blank).starts_with("/*+") {
            self.ignore("a hint", NoEffect::Hint);
        }
    }

    /// Gives the statement any other note, once.
    pub(super) fn remark(&mut self, note: String) {
        self.remarks.insert(note);
    }

    /// One line for each ignored option and each remark.
    pub(super) fn notes(&self) -> Vec<String> {
        self.ignored
            .iter()
            .map(|(why, option)| why.note(option))
            .chain(self.remarks.iter().cloned())
            .collect()
    }
}
