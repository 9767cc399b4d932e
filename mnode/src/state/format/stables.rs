//! Every format stores a database's super tables as a map by name.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::cold::ColdCollect as _;
use model::{Result, StableInfo};
use stored_types::pb::common as pb;
use stored_types::{FromStored, ToStored};

use crate::state::Stables;

impl ToStored<BTreeMap<String, pb::StableInfo>> for Stables {
    fn to_stored(&self) -> BTreeMap<String, pb::StableInfo> {
        self.keys().zip(self.values()).map(|(name, stable)| (name.clone(), stable.to_stored())).cold_collect()
    }
}

impl<S> FromStored<BTreeMap<String, S>> for Stables
where
    StableInfo: FromStored<S>,
{
    fn from_stored(stored: BTreeMap<String, S>) -> Result<Self> {
        let mut stables = Self::default();
        for (name, stable) in stored {
            stables.insert(name, Arc::new(StableInfo::from_stored(stable)?));
        }
        Ok(stables)
    }
}
