//! The keys of measurements.

use std::collections::{BTreeMap, BTreeSet};

use crate::scalar::Type;

/// The tags and fields of one or more measurements, by the names that they were written with. A name may be both.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Schema {
    pub tags: BTreeSet<String>,
    pub fields: BTreeMap<String, Type>,
}

impl Schema {
    /// Adds the keys of another measurement.
    pub fn merge(&mut self, other: &Self) {
        self.tags.extend(other.tags.iter().cloned());
        for (name, &data_type) in &other.fields {
            let merged = self.fields.entry(name.clone()).or_insert(data_type);
            *merged = data_type.max(*merged);
        }
    }
}
