//! What the frozen types have gained since the previous release.

use model::Feature;

/// The variants that were appended to a postcard enum, and the optional fields that were added to a JSON object, as
/// `Type::Name`. Each has the feature that its sender asks for.
pub(super) const NEWER: &[(&str, Option<Feature>)] = &[
    // These two raise the level. They are sent only after every node has announced this release.
    ("ClusterChange::FinalizeUpgrade", None),
    ("HostRequest::RaiseFormat", None),
    ("ClusterChange::KillTransaction", Some(Feature::CancelDropDnode)),
    ("Alert::sends_activity", Some(Feature::ActivityEvents)),
    ("Alert::tag_filter", Some(Feature::AlertOptions)),
    ("Alert::hours", Some(Feature::AlertOptions)),
    ("Alert::query", Some(Feature::AlertOptions)),
    ("Alert::hold", Some(Feature::AlertOptions)),
    ("Operation::AlertStep", Some(Feature::AlarmHistory)),
    ("Listing::missing", Some(Feature::PartialBackups)),
    ("Listing::databases", Some(Feature::PartialBackups)),
    ("ClusterChange::DropVgroup", Some(Feature::DropVgroup)),
    ("Call::Discard", Some(Feature::DropDamagedFile)),
    ("Call::InspectBucket", Some(Feature::DropDamagedFile)),
    ("OffsetRecord::Discard", Some(Feature::DropDamagedFile)),
    ("DatabaseChange::WalUnreadPeriodS", Some(Feature::UnreadPeriod)),
    ("DatabaseChange::DefaultPolicy", Some(Feature::DefaultPolicy)),
    ("DatabaseChange::SsKeepLocalMinutes", Some(Feature::Tiering)),
    ("Call::UnreadHolds", Some(Feature::UnreadPeriod)),
    ("MetadataChange::SetTableKeeps", Some(Feature::TableKeep)),
    ("StoredLevel::WasText", Some(Feature::TextToNumber)),
    ("OffsetRecord::ExpireTables", Some(Feature::ExpiredRanges)),
    ("Call::Retention", Some(Feature::ExpiredRanges)),
    ("TableDdl::Claim", Some(Feature::TableClaims)),
    ("TableDdl::CreateClaimed", Some(Feature::TableClaims)),
    ("TableDdl::DropClaimed", Some(Feature::TableClaims)),
    ("Call::ReadPayload", Some(Feature::SharedPayloads)),
    ("Call::KeepUnneeded", Some(Feature::SharedPayloads)),
    ("HostRequest::Verify", Some(Feature::BucketRepair)),
    ("HostRequest::CanRead", Some(Feature::BucketRepair)),
    ("Action::RetainedEnd", Some(Feature::QueuedRetained)),
    ("Answer::RetainedEnd", Some(Feature::QueuedRetained)),
    ("Change::Generated", Some(Feature::GeneratedChanges)),
    ("HostRequest::WalHold", Some(Feature::PeerKeepVersions)),
    ("HostRequest::StartScrub", Some(Feature::Scrub)),
    ("HostRequest::ScrubStatus", Some(Feature::Scrub)),
    ("LeaderService::KafkaGroups", Some(Feature::KafkaGroupForwarding)),
    // Its sender asks for the feature of each option.
    ("MetadataChange::CreateDatabaseWithOptions", Some(Feature::UnreadPeriod)),
    ("Order::EmptyGroups", Some(Feature::EmptyGroupRemoval)),
    ("Order::ForgetGroups", Some(Feature::EmptyGroupRemoval)),
    ("OffsetRecord::PassGroups", Some(Feature::UnreadPeriod)),
    ("OffsetRecord::StreamFence", Some(Feature::LastingOrderFence)),
    ("OffsetRecord::Passed", Some(Feature::ServiceHolds)),
    ("Request::CheckpointAlerts", Some(Feature::ServiceHolds)),
];
