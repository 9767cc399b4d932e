//! Finds what a repository already has of a server's files.

use std::collections::{BTreeMap, BTreeSet};

use model::Result;
use model::backup::File;

use crate::format::{Content, Manifest, OBJECTS, Object, Place};
use crate::repository::Repository;

/// The objects at the start of a backup. Its lock keeps them from being pruned.
pub(crate) struct Inventory {
    /// Those that have the right length.
    objects: BTreeSet<Object>,
    object_bytes: u64,
    /// The complete files of recent manifests. These also find the objects that are not named after their file's content.
    by_content: BTreeMap<Content, Vec<Object>>,
    /// The newest version of each path.
    by_path: BTreeMap<String, Vec<Object>>,
}

/// The pieces that the repository has of a file.
pub(crate) enum Found {
    /// All of them.
    Whole(Vec<Object>),
    /// The first ones, or none. The server has not verified them.
    Start(Vec<Object>),
}

impl Inventory {
    pub(crate) async fn list(repository: &Repository) -> Result<Self> {
        let entries = repository.store.list(OBJECTS).await?.into_iter();
        let objects =
            entries.filter_map(|entry| Object::parse(&entry.name).filter(|o| entry.len == Some(o.len)));
        Ok(Self {
            objects: objects.collect(),
            object_bytes: repository.object_bytes as u64,
            by_content: BTreeMap::new(),
            by_path: BTreeMap::new(),
        })
    }

    /// Adds the files of a manifest. Newer ones come first, because a full backup may have replaced a damaged object.
    pub(crate) fn add(&mut self, manifest: Manifest) {
        for (file, objects) in manifest.listing.files.into_iter().zip(manifest.objects) {
            if !objects.iter().all(|object| self.objects.contains(object)) {
                continue;
            }
            if let Some(content) = Content::of(&manifest.listing.server, &file) {
                self.by_content.entry(content).or_insert_with(|| objects.clone());
            }
            self.by_path.entry(file.path).or_insert(objects);
        }
    }

    /// Also finds what a failed run has stored, which no manifest names. A run stores the last piece of a file only after
    /// the file has passed its check, so that piece vouches for those that lead to it.
    pub(crate) fn find(&self, file: &File, content: &Content) -> Found {
        if let Some(objects) = self.by_content.get(content) {
            return Found::Whole(objects.clone());
        }
        let (mut pieces, mut left) = (Vec::new(), file.len);
        while left > 0 {
            let here = self.objects.range(Place::after(&pieces, &file.path, Some(content)).objects());
            let fitting = here.filter(|object| object.len == left.min(self.object_bytes));
            let Some(newest) = fitting.max_by_key(|object| object.number) else {
                // The server checks a file only if it is read from its start, so resuming needs the checksum.
                return Found::Start(if content.crc32.is_some() { pieces } else { Vec::new() });
            };
            left -= newest.len;
            pieces.push(newest.clone());
        }
        Found::Whole(pieces)
    }

    /// An object that may have the bytes of `new`, which is the piece `index` of a file.
    pub(crate) fn candidate(
        &self,
        new: &Object,
        index: usize,
        path: &str,
        content: Option<&Content>,
    ) -> Option<&Object> {
        let earlier =
            content.and_then(|content| self.by_content.get(content)).or_else(|| self.by_path.get(path));
        let earlier = earlier.and_then(|objects| objects.get(index)).filter(|object| object.resembles(new));
        self.objects.range(new.candidates()).next_back().or(earlier)
    }
}
