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

    /// The mnode tells a vgroup where a new group starts, and whether the start outlives the group's last member.
    GroupStarts,

    /// An alert has `CLEAR WHEN` or `NO DATA IN`, which the previous release would ignore.
    AlertClauses,

    /// An alert stores the alarms of late rows. The previous release would take one for its table's last alarm.
    LateAlarms,

    /// A vnode's checkpoint has tails for events and change feeds, so the leader no longer logs passes for them.
    AllTails,

    /// A node asks a vgroup's leader which messages retention has deleted, and which a DROP TABLE would.
    LossCalls,

    /// An integration, a check or an executor's report has the type `EMAIL`.
    MailSink,

    /// An HTTP integration has the key `successStatuses`, which the previous release would ignore.
    SuccessStatuses,

    /// A node asks a vgroup's leader for the children with some tags, so that writers share the table of a series.
    TagDigests,

    /// A database stores retention policies, whose durations the previous release would ignore.
    RetentionPolicies,

    /// A mapping has the option `updateTags`, which the previous release would ignore.
    UpdateTags,

    /// Streams store their horizons and read hidden rows, and expiry waits for them. Their checkpoints have new fields, so
    /// the mnode sends streams as it stores them.
    StreamHorizons,

    /// A table is replaced by one with a hidden key, which the previous release would neither compute nor hide.
    HiddenKeys,

    /// A chain is marked with its [level](crate::rules::Chain::level). With this level, its TBEL scripts divide as in
    /// ThingsBoard, response headers keep their case, and it gets nested values of rows as objects and arrays.
    ChainLevels,

    /// The stored text of a stream, view or alert has `CLOSED RIGHT`.
    ClosedRight,

    /// The mnode stores continuous queries, which the previous release would not run.
    ContinuousQueries,

    /// A stream stands for a materialized view, which the previous release could neither refresh nor drop.
    MaterializedViews,

    /// The mnode stores read grants on tables, and nodes send their conditions and the matching tables to each other.
    TableGrants,
}

impl Feature {
    /// The first level that has it, and its name in an error.
    const fn definition(self) -> (u32, &'static str) {
        match self {
            Self::NewerFields => (12, "storing a new kind of metadata"),

            Self::NewerNames => (12, "a new function or rule node"),

            Self::GroupStarts => (12, "storing a group's start at its assignment"),

            Self::AlertClauses => (12, "an alert with CLEAR WHEN or NO DATA IN"),

            Self::LateAlarms => (12, "storing the alarms of late rows"),

            Self::AllTails => (12, "storing the tails of events and change feeds"),

            Self::LossCalls => (12, "asking which messages a reader loses"),

            Self::MailSink => (12, "an integration of type EMAIL"),

            Self::SuccessStatuses => (12, "the key successStatuses"),

            Self::TagDigests => (12, "finding a series by its tags"),

            Self::RetentionPolicies => (12, "storing a retention policy"),

            Self::UpdateTags => (12, "the option updateTags"),

            Self::StreamHorizons => (12, "storing a stream's horizons"),

            Self::HiddenKeys => (12, "a hidden key"),

            Self::ChainLevels => (12, "marking a rule chain with its level"),

            Self::ClosedRight => (12, "storing a query with CLOSED RIGHT"),

            Self::ContinuousQueries => (12, "a continuous query"),

            Self::MaterializedViews => (12, "a materialized view"),

            Self::TableGrants => (12, "a grant on tables"),
        }
    }
}

impl ClusterLevel {
    /// The level of the previous release.
    pub const PREVIOUS: Self = Self(11);
    /// The level of this release.
    pub const NEWEST: Self = Self(12);

    /// The level with this number, if this release supports it.
    #[must_use]
    pub fn from_number(number: u32) -> Option<Self> {
        Some(Self(number)).filter(|level| (Self::PREVIOUS..=Self::NEWEST).contains(level))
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
        assert!(error.to_string().contains("rule node needs cluster level 12"), "{error}");
        ClusterLevel::NEWEST.require(Feature::NewerNames).unwrap();
    }

    #[test]
    fn only_this_level_and_the_previous_one_are_supported() {
        let supported = [10, 11, 12, 13].map(ClusterLevel::from_number);
        assert_eq!(supported, [None, Some(ClusterLevel::PREVIOUS), Some(ClusterLevel::NEWEST), None]);
    }

    #[test]
    fn a_shared_level_never_falls() {
        let level = SharedLevel::new(ClusterLevel::PREVIOUS);
        level.clone().raise(ClusterLevel::NEWEST);
        level.raise(ClusterLevel::PREVIOUS);
        assert_eq!(level.get(), ClusterLevel::NEWEST);
    }
}
