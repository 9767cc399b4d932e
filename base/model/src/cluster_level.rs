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

    /// A pending `DROP DNODE` is cancelled.
    CancelDropDnode,

    /// A backup's manifest names the vgroups that it lacks.
    PartialBackups,

    /// A lost vgroup is replaced while its dnode stays.
    DropVgroup,

    /// A vnode logs that a damaged data file is given up.
    DropDamagedFile,

    /// The fences of streams never evict the fence for the mnode's orders.
    LastingOrderFence,

    /// A replica asks the others for their keep version before it deletes WAL segments.
    PeerKeepVersions,

    /// The mnode accepts a replay of a super table that has several vgroups.
    ReplayAcrossVgroups,

    /// A resent call to the rule state is recognized.
    RuleStateCallIds,

    /// An alert sends activity events to the queue Main.
    ActivityEvents,

    /// The mnode stores the offsets of alerts, and a vnode logs which deleted records held nothing for a service.
    ServiceHolds,

    /// A consumer group without members and offsets is removed.
    EmptyGroupRemoval,

    /// The limits are 1,000 topics by default, and 1,000 groups a topic.
    MoreTopicsAndGroups,

    /// A vnode stores which row numbers it has served, and skips only those after a crash.
    DenseRowNumbers,

    /// The retained messages of a SUBSCRIBE wait in the queue of a persistent MQTT session.
    QueuedRetained,

    /// An MQTT, Kafka, Redis or RabbitMQ sink has a `payloadTemplate`.
    PayloadTemplate,

    /// An executor commits the start of a new Kafka source.
    KafkaSourceStart,

    /// The mnode remembers the sessions of MQTT sources.
    SourceSessions,

    /// A Kafka mapping and a topic have the same name.
    SharedKafkaNames,

    /// The queues of MQTT sessions refer to messages in `_mqtt.payloads`.
    SharedPayloads,

    /// The state of an MQTT session has the sizes of its messages.
    SessionQueueBytes,

    /// The change feed says which timestamps the server has generated.
    GeneratedChanges,

    /// The change feed says which tags have changed.
    ChangedTags,

    /// The change feed says where a power failure may have lost records.
    PowerLossChanges,

    /// A vnode's checkpoint has the last message of each topic before the ends of its WAL segments.
    TopicTails,

    /// A replica asks another one for a time bucket, or to verify its files.
    BucketRepair,

    /// A replica stores the last record that it may have acknowledged.
    DurableEnd,

    /// Old WAL segments are compressed.
    CompressedWal,

    /// The mnode stores the generation and the members of each Kafka group.
    KafkaGenerations,

    /// A node forwards the requests of Kafka groups to an mnode leader that has no Kafka listener.
    KafkaGroupForwarding,

    /// A database has a `WAL_UNREAD_PERIOD`, and a node asks a vgroup's leader what it keeps for its readers.
    UnreadPeriod,

    /// A stream's checkpoint has the rows that were dated in the future, and what its final windows have ignored.
    FutureRows,

    /// The results of a stream depend on rows outside their windows.
    StreamNeighbours,

    /// A node stores the progress of its scrub, and starts it or reports on it for another node.
    Scrub,

    /// A super table or table has its own KEEP.
    TableKeep,

    /// The mnode records whose tags SQL has changed, so that points look for their table by its tags. Points also set
    /// the tags that their table lacks.
    RetaggedSeries,

    /// A text column becomes a number.
    TextToNumber,

    /// A vnode logs expiry for single tables, stores what it has deleted, and reports that to other nodes.
    ExpiredRanges,

    /// An alert has a query, a tag filter, hours or a hold, or keeps its id when it is replaced.
    AlertOptions,

    /// An alarm is cleared at the time of a reading, is announced later than it was raised, or carries a summary.
    AlarmHistory,

    /// A dashboard has a time zone, a calendar range, bars, thresholds or an alarm panel.
    DashboardOptions,

    /// A transaction block claims a table at its vgroup's leader while it copies or restores it, and a write while it
    /// checks a guessed key.
    TableClaims,

    /// A database has a `DEFAULT_POLICY`.
    DefaultPolicy,

    /// A database has an `SS_KEEPLOCAL`, data files are in a cold store, and the mnode has a sweep token.
    Tiering,

    /// The metadata shows that a super table is being altered, and a node asks a vgroup's leader for its schema version.
    SchemaChecks,
}

impl Feature {
    /// The first level that has it, and its name in an error.
    const fn definition(self) -> (u32, &'static str) {
        match self {
            Self::NewerFields => (11, "storing a new kind of metadata"),

            Self::NewerNames => (11, "a new function or rule node"),

            Self::CancelDropDnode => (11, "cancelling DROP DNODE"),

            Self::PartialBackups => (11, "a backup without some vgroups"),

            Self::DropVgroup => (11, "DROP VGROUP"),

            Self::DropDamagedFile => (11, "DROP DAMAGED FILE"),

            Self::LastingOrderFence => (11, "keeping the fence for the mnode's orders"),

            Self::PeerKeepVersions => (11, "asking other replicas for their keep version"),

            Self::ReplayAcrossVgroups => (11, "replaying several vgroups"),

            Self::RuleStateCallIds => (11, "recognizing a resent rule-state call"),

            Self::ActivityEvents => (11, "WITH ACTIVITY EVENTS"),

            Self::ServiceHolds => (11, "keeping the WAL for streams and alerts"),

            Self::EmptyGroupRemoval => (11, "removing an empty consumer group"),

            Self::MoreTopicsAndGroups => (11, "the higher limits on topics and groups"),

            Self::DenseRowNumbers => (11, "keeping Kafka offsets dense after a crash"),

            Self::QueuedRetained => (11, "queueing retained messages for an MQTT session"),

            Self::PayloadTemplate => (11, "payloadTemplate"),

            Self::KafkaSourceStart => (11, "committing the start of a Kafka source"),

            Self::SourceSessions => (11, "remembering the sessions of MQTT sources"),

            Self::SharedKafkaNames => (11, "a Kafka mapping with a topic's name"),

            Self::SharedPayloads => (11, "sharing a message among MQTT sessions"),

            Self::SessionQueueBytes => (11, "session_queue_bytes_max"),

            Self::GeneratedChanges => (11, "telling streams about generated timestamps"),

            Self::ChangedTags => (11, "telling streams which tags have changed"),

            Self::PowerLossChanges => (11, "telling streams about a power failure"),

            Self::TopicTails => (11, "remembering the last deleted message of a topic"),

            Self::BucketRepair => (11, "repairing a time bucket from another replica"),

            Self::DurableEnd => (11, "storing the durable end of a replica's log"),

            Self::CompressedWal => (11, "compressing WAL segments"),

            Self::KafkaGenerations => (11, "storing the members of a Kafka group"),

            Self::KafkaGroupForwarding => (11, "forwarding the requests of Kafka groups"),

            Self::UnreadPeriod => (11, "WAL_UNREAD_PERIOD"),

            Self::FutureRows => (11, "storing the future rows of a stream"),

            Self::StreamNeighbours => (11, "a stream that reads the rows next to its windows"),

            Self::Scrub => (11, "SCRUB"),

            Self::RetaggedSeries => (11, "finding a series by its changed tags"),

            Self::TableKeep => (11, "KEEP of a table"),

            Self::TextToNumber => (11, "changing a text column to a number"),

            Self::ExpiredRanges => (11, "recording what expiry has deleted"),

            Self::AlertOptions => (11, "this option of an alert"),

            Self::AlarmHistory => (11, "summarizing the alarms of old readings"),

            Self::DashboardOptions => (11, "this option of a dashboard"),

            Self::TableClaims => (11, "claiming a table for a transaction block"),

            Self::DefaultPolicy => (11, "DEFAULT_POLICY"),

            Self::Tiering => (11, "tiering"),

            Self::SchemaChecks => (11, "checking the schema of a query"),
        }
    }
}

impl ClusterLevel {
    /// The level of the previous release, and of a cluster that has stored none.
    pub const PREVIOUS: Self = Self(10);
    /// The level of this release.
    pub const NEWEST: Self = Self(11);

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

impl Default for ClusterLevel {
    fn default() -> Self {
        Self::PREVIOUS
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
        let error = ClusterLevel::PREVIOUS.require(Feature::CancelDropDnode).unwrap_err();
        assert_eq!(error.code(), Code::UpgradeNotFinalized);
        assert!(error.to_string().contains("cancelling DROP DNODE needs cluster level 11"), "{error}");
        ClusterLevel::NEWEST.require(Feature::CancelDropDnode).unwrap();
    }

    #[test]
    fn only_this_level_and_the_previous_one_are_supported() {
        let supported = [9, 10, 11, 12].map(ClusterLevel::from_number);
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
