//! Finds the chain that a `rule chain` node names.

use std::cell::OnceCell;
use std::collections::BTreeMap;

use model::rules::{RuleCatalog, Uuid};

use super::shapes::Document;

/// The chains that the nodes of a file may enter.
pub(super) struct References<'a> {
    catalog: &'a RuleCatalog,
    user: &'a str,
    /// The chains of the file, by their ids in it and by their names.
    in_file: BTreeMap<String, Uuid>,
    /// The user's stored chains, by the ids that they had in their files. The newest one wins.
    by_external_id: OnceCell<BTreeMap<String, Uuid>>,
}

impl<'a> References<'a> {
    pub(super) const fn new(catalog: &'a RuleCatalog, user: &'a str) -> Self {
        Self { catalog, user, in_file: BTreeMap::new(), by_external_id: OnceCell::new() }
    }

    /// Adds a chain of the file. Of chains with the same key, the first one counts.
    pub(super) fn add<'k>(&mut self, keys: impl Iterator<Item = &'k str>, id: Uuid) {
        for key in keys {
            self.in_file.entry(key.to_owned()).or_insert(id);
        }
    }

    /// Like [`Self::find`], among the chains of the file.
    pub(super) fn find_imported(&self, key: &str) -> Option<Uuid> {
        self.in_file.get(key).copied()
    }

    /// `key` is an id or a name.
    pub(super) fn find(&self, key: &str) -> Option<Uuid> {
        let stored = || {
            let id = key.parse().ok();
            self.catalog
                .chains
                .iter()
                .find(|chain| Some(chain.id) == id || chain.name == key)
                .map(|chain| chain.id)
        };
        let external = || self.by_external_id.get_or_init(|| self.external_ids()).get(key).copied();
        self.find_imported(key).or_else(stored).or_else(external)
    }

    fn external_ids(&self) -> BTreeMap<String, Uuid> {
        let mut ids = BTreeMap::new();
        for chain in self.catalog.chains.iter().filter(|chain| chain.owner == self.user) {
            if let Ok(document) = Document::of_stored(chain) {
                ids.extend(document.foreign_ids().map(|id| (id.to_owned(), chain.id)));
            }
        }
        ids
    }
}
