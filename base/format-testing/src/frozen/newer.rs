//! What the frozen types have gained since the previous release.

use model::Feature;

/// The variants that were appended to a postcard enum, and the optional fields that were added to a JSON object, as
/// `Type::Name`. Each has the feature that its sender asks for.
pub(super) const NEWER: &[(&str, Option<Feature>)] = &[
    ("Call::AwaitRelation", Some(Feature::RelationWaits)),
    ("Call::RelationLag", Some(Feature::RelationWaits)),
    ("Call::CommitUnsynced", Some(Feature::DeferredSync)),
    ("Call::DeleteUnsynced", Some(Feature::DeferredSync)),
    ("Call::Sync", Some(Feature::DeferredSync)),
    ("Call::ChangeUnsynced", Some(Feature::DeferredSync)),
    ("End::edges", Some(Feature::NewerNames)),
    ("End::mixture", Some(Feature::NewerNames)),
    ("Open::UnsyncedWrites", Some(Feature::DeferredSync)),
    ("MetadataChange::SavedCopies", Some(Feature::SavedCopies)),
    ("TopicDefinition::has_local_days", Some(Feature::LocalDays)),
    ("MetadataChange::ReplaceStream", Some(Feature::ReplaceStream)),
    ("TopicDefinition::reads_default_policy", Some(Feature::DefaultPolicy)),
    ("Listing::zone", Some(Feature::BackupZone)),
    ("TableDdl::SetAbsentTags", Some(Feature::TakenTables)),
];

/// The released variants that hold a Protocol Buffers message. Only their numbers are frozen here, because the schema of
/// `stored-types` covers the message.
pub(super) const PROTOBUF: &[&str] = &[
    "Call::ChildrenByDigest",
    "Call::ConfirmDrop",
    "Call::DropLosses",
    "Call::IntactFrom",
    "Call::MatchingChildren",
    "MetadataChange::Continuous",
    "MetadataChange::TableGrant",
    "OffsetRecord::OwnerLost",
    "Order::SetOwnerWithStart",
    "Request::Abandon",
    "TableDdl::Replace",
];
