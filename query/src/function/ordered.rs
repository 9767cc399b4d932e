//! TODO

pub(super) fn register(_: &mut super::registry::Registry) {}
