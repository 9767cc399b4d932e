//! What the frozen types have gained since the previous release.

use model::Feature;

/// The variants that were appended to a postcard enum, and the optional fields that were added to a JSON object, as
/// `Type::Name`. Each has the feature that its sender asks for.
pub(super) const NEWER: &[(&str, Option<Feature>)] = &[
    ("Alert::clear_condition", Some(Feature::AlertClauses)),
    ("Alert::column", Some(Feature::AlertClauses)),
    ("Call::ChildrenByDigest", Some(Feature::TagDigests)),
    ("Call::MatchingChildren", Some(Feature::TableGrants)),
    ("Call::IntactFrom", Some(Feature::LossCalls)),
    ("Call::DropLosses", Some(Feature::LossCalls)),
    ("Call::ConfirmDrop", Some(Feature::LossCalls)),
    ("DatabaseChange::SetPolicy", Some(Feature::RetentionPolicies)),
    ("DatabaseChange::DropPolicy", Some(Feature::RetentionPolicies)),
    ("DatabaseChange::UsePolicy", Some(Feature::RetentionPolicies)),
    ("OffsetRecord::OwnerLost", Some(Feature::GroupStarts)),
    ("MetadataChange::TableGrant", Some(Feature::TableGrants)),
    ("MetadataChange::Continuous", Some(Feature::ContinuousQueries)),
    ("Order::SetOwnerWithStart", Some(Feature::GroupStarts)),
    ("Request::Abandon", Some(Feature::GroupStarts)),
    ("Request::StoredStreams", Some(Feature::StreamHorizons)),
    ("SinkType::Email", Some(Feature::MailSink)),
    ("TableDdl::Replace", Some(Feature::HiddenKeys)),
];
