//! The cluster level, and the features that wait for it.
//!
//! During a rolling upgrade, a node must store and send only what the previous release understands. Each change to stored
//! or sent data is therefore a [`Feature`], and its code asks [`ClusterLevel::has`] or [`ClusterLevel::require`].

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use crate::{Code, Error, Result};

/// What all nodes of a cluster understand. It is also the number of the data format and of the peer protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClusterLevel(u32);

/// A change that the previous release would misread.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Feature {
    /// The mnode stores a field or enum value that the previous format lacks. It checks each record for this by itself.
    NewerFields,

    /// Stored text or a plan has one of the [`NEWER_NAMES`](crate::NEWER_NAMES).
    NewerNames,

    /// A change is answered before its fsync, and its sender asks for the fsync later.
    DeferredSync,

    /// The text of a view or an alert has CLOSED LEFT.
    ClosedLeft,

    /// In a new view, topic or alert, the days of `time_bucket` follow the time zone.
    LocalDays,

    /// The mnode lists the copies that transaction blocks have saved.
    SavedCopies,

    /// A stream waits only for the changes of its source, and its lag counts only those.
    RelationWaits,

    /// A topic or an alert leaves out the series of other retention policies.
    DefaultPolicy,

    /// A backup's listing names the server's time zone.
    BackupZone,

    /// A new series takes a table that SQL or an import has made.
    TakenTables,

    /// A stream gets another statement.
    ReplaceStream,
}

impl Feature {
    /// The first level that has it, and its name in an error.
    const fn definition(self) -> (u32, &'static str) {
        match self {
            Self::NewerFields => (13, "storing a new kind of metadata"),
            Self::NewerNames => (13, "a new function or rule node"),
            Self::DeferredSync => (13, "an answer before the fsync"),
            Self::ClosedLeft => (13, "storing CLOSED LEFT"),
            Self::LocalDays => (13, "storing a query with time_bucket"),
            Self::SavedCopies => (13, "finishing a rollback after a crash"),
            Self::RelationWaits => (13, "waiting for the changes of one table"),
            Self::DefaultPolicy => (13, "a reader of the default retention policy"),
            Self::BackupZone => (13, "the time zone in a backup"),
            Self::TakenTables => (13, "taking a table for a new series"),
            Self::ReplaceStream => (13, "replacing a materialized view"),
        }
    }
}

impl ClusterLevel {
    /// The first level that the mnode stored, that of release 0.4.0. Stored data can have it for ever.
    pub const FIRST_STORED: Self = Self(11);
    /// The level of the previous release, and the lowest at which this one runs.
    pub const PREVIOUS: Self = Self(12);
    /// The level of this release.
    pub const NEWEST: Self = Self(13);

    /// The level with this number, if this release can read its data.
    #[must_use]
    pub fn from_number(number: u32) -> Option<Self> {
        Some(Self(number)).filter(|level| (Self::FIRST_STORED..=Self::NEWEST).contains(level))
    }

    /// Its number.
    #[must_use]
    pub const fn number(self) -> u32 {
        self.0
    }

    /// Whether `feature` may be used.
    #[must_use]
    pub const fn has(self, feature: Feature) -> bool {
        self.0 >= feature.definition().0
    }

    /// # Errors
    /// [`Code::UpgradeNotFinalized`] unless `feature` may be used.
    pub fn require(self, feature: Feature) -> Result<()> {
        if self.has(feature) {
            return Ok(());
        }
        let (needed, name) = feature.definition();
        let detail = format!("{name} needs cluster level {needed}, and the cluster has level {self}");
        Err(Error::with(Code::UpgradeNotFinalized, detail))
    }
}

impl fmt::Display for ClusterLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The level as a node knows it, for code that has no metadata. Clones share it, and it only rises.
#[derive(Clone, Debug)]
pub struct SharedLevel(Arc<AtomicU32>);

impl SharedLevel {
    /// Starts at `level`.
    #[must_use]
    pub fn new(level: ClusterLevel) -> Self {
        Self(Arc::new(AtomicU32::new(level.0)))
    }

    /// The current level.
    #[must_use]
    pub fn get(&self) -> ClusterLevel {
        ClusterLevel(self.0.load(Ordering::Acquire))
    }

    /// Raises it to `level`. A lower one changes nothing.
    pub fn raise(&self, level: ClusterLevel) {
        self.0.fetch_max(level.0, Ordering::AcqRel);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_feature_is_refused_by_name_until_its_level() {
        let error = ClusterLevel::PREVIOUS.require(Feature::NewerNames).unwrap_err();
        assert_eq!(error.code(), Code::UpgradeNotFinalized);
        assert!(error.to_string().contains("rule node needs cluster level 13"), "{error}");
        ClusterLevel::NEWEST.require(Feature::NewerNames).unwrap();
    }

    #[test]
    fn every_level_that_was_ever_stored_is_known() {
        let known =
            [10, 11, 12, 13, 14].map(|number| ClusterLevel::from_number(number).map(ClusterLevel::number));
        assert_eq!(known, [None, Some(11), Some(12), Some(13), None]);
    }

    #[test]
    fn a_shared_level_never_falls() {
        let level = SharedLevel::new(ClusterLevel::PREVIOUS);
        level.clone().raise(ClusterLevel::NEWEST);
        level.raise(ClusterLevel::PREVIOUS);
        assert_eq!(level.get(), ClusterLevel::NEWEST);
    }
}
