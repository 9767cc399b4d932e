//! Functions of the dialect that are not implemented. They are reported as unsupported rather than unknown.

use super::registry::{Category, Registry};

pub(super) fn register(registry: &mut Registry) {
    registry.unsupported(Category::Scalar, &["forecast", "imputation"]);
}
