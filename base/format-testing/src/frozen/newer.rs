//! What the frozen types have gained since the previous release.

use model::Feature;

/// The variants that were appended to a postcard enum, and the optional fields that were added to a JSON object, as
/// `Type::Name`. Each has the feature that its sender asks for.
pub(super) const NEWER: &[(&str, Option<Feature>)] = &[];
